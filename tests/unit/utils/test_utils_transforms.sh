#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Text transforms in the commands, their golden files, and a database without its plug-in.
# shellcheck disable=SC2016 # $id is a column, not a variable
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# finds DIR INDEX VALUE IDS -- the search gives these ids, separated by spaces
finds() {
    run 0 index search "$1" "$2" "$3" --fields '$id'
    [ "$(tr -dc '0-9\n' <out.txt | paste -sd ' ')" = "$4" ] || fault "$1: $2 '$3' does not find $4"
}

searches_work() {
    finds "$1" by_title 'ZOE IN LODZ' 1
    finds "$1" by_word 'lodz OR "red f"*' '1 2'
    finds "$1" by_word 'fox red dog' ''
    run 1 index search "$1" by_word 'red fox' --keys
    says err.txt 'use a text search'
    run 0 index search "$1" by_word fox --keys
    [ ! -s err.txt ] || fault "$1: a key that exists gets a note"
    finds "$1" by_piece 'D FÖ' 2
    finds "$1" by_tag 'a B' 2
    run 0 check "$1"
}

# ---- golden files.  With other versions of utf8proc or ICU, the indexes are rebuilt first.

golden=$KILN_SRC/tests/golden
mkdir -p db/rfl
zcat "$golden/v6/text/data.kdb.gz" >db/data.kdb
zcat "$golden/v6/text/0000000000000002.rfl.gz" >db/rfl/0000000000000002.rfl
run 0 index wait db
searches_work db
finds db de 'The red fox' 2

cp "$golden/exports/version3" in.txt
run 0 import imported --create
searches_work imported
exports_alike imported
: >in.txt

run 0 rescue db rescued
searches_work rescued
finds rescued de 'The red fox' 2

# ---- definitions, counts and pages

run 0 list db
says out.txt 'by tags:casefold:desc'
run 1 index define db bad things title:fold:words
says err.txt 'at most one of'
run 1 index define db bad things title:icu-klingon
says err.txt 'no such language'
run 1 record put db things '{"title":"THE RED FÖX"}'
says err.txt "index 'by_title' is unique"
run 0 index count db by_word 'zoe OR fox'
prints out.txt 2
run 0 index search db by_word 'zoe OR fox' --limit 1 --fields title
run 0 index search db by_word 'zoe OR fox' --fields title --after "$(sed 's/.*--after //' err.txt)"
prints out.txt '{"title":"The red fox"}'
run 1 index search db by_word fox --reverse

# ---- without the plug-in

export KILN_ICU_PLUGIN=$PWD/absent.so
searches_work db
run 0 index status db
says out.txt "index 'de' is unusable without 'icu-de': the ICU plug-in cannot be loaded"
run 1 record put db things '{"title":"new"}'
says err.txt 'the ICU plug-in cannot be loaded'
run 0 index drop db de
run 0 record put db things '{"title":"new"}'

[ "$faults" -eq 0 ]
