#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A database and an export of release b76a61b9, which has revision 1 of the word rules and accepts
# misspelled ICU tags.  Its unique index has values that only the current word rules make equal.
# The sample "upgrading" is that database with an unfinished conversion of its word index in place,
# as 0.2.0 to 0.4.0 can leave it.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# finds DIR PATTERN IDS -- the index and SQL give these ids, separated by spaces
finds() {
    run 0 index search "$1" by_word "$2" --fields id
    [ "$(tr -dc '0-9\n' <out.txt | paste -sd ' ')" = "$3" ] || fault "$1: '$2' does not find $3"
    [ "${4-}" = read-only ] && return
    run 0 sql "$1" --csv "SELECT id FROM notes WHERE body MATCH '$2' ORDER BY id"
    [ "$(tail -n +2 out.txt | tr -d '\r' | paste -sd ' ')" = "$3" ] || fault "$1: MATCH '$2'"
}

searches_work() {
    finds "$1" red '1 2' "${2-}"
    finds "$1" bahnhof 2 "${2-}"
    finds "$1" hof '' "${2-}"
    finds "$1" กาแฟ 3 "${2-}"
    finds "$1" 'oeuf OR usb3' '4 5 6 7' "${2-}"
    run 0 check "$1"
}

misspelled_tags_work() {
    run 0 sql "$1" "INSERT INTO people VALUES ('Mahler', 'Lund')"
    run 1 sql "$1" "INSERT INTO people VALUES ('Müller', 'Lund')"
    run 0 sql "$1" --csv "SELECT group_concat(name, ' ') FROM (SELECT name FROM people ORDER BY name)"
    says out.txt 'Mahler Muffler Müller'
    run 0 sql "$1" --csv "SELECT town FROM people ORDER BY town DESC LIMIT 1"
    says out.txt 'Åre'
    run 1 sql "$1" 'CREATE TABLE others(name TEXT COLLATE "icu-de-u-co-fonebk")'
}

golden=$KILN_SRC/tests/golden/words1
mkdir -p released/rfl upgrading/rfl
zcat "$golden/data.kdb.gz" >released/data.kdb
zcat "$golden/0000000000000002.rfl.gz" >released/rfl/0000000000000002.rfl
zcat "$golden/upgrading.kdb.gz" >upgrading/data.kdb
zcat "$golden/upgrading.rfl.gz" >upgrading/rfl/0000000000000002.rfl

for db in released upgrading; do
    searches_work $db read-only
    run 0 index status $db by_word
    says out.txt building
    run 0 rescue $db $db.rescued
    searches_work $db.rescued read-only
    run 0 sql $db "INSERT INTO notes(body) VALUES ('Bahn hof'); DELETE FROM notes WHERE id = 8"
    searches_work $db read-only
    for rebuilt in $db $db.rescued; do
        run 0 index wait "$rebuilt"
        run 0 index status "$rebuilt" by_word
        prints out.txt $'by_word\tready'
        searches_work "$rebuilt"
        misspelled_tags_work "$rebuilt"
    done
done

cp "$golden/export" in.txt
run 0 import imported --create
: >in.txt
searches_work imported
misspelled_tags_work imported

[ "$faults" -eq 0 ]
