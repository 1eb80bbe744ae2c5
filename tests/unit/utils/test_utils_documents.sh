#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Documents and fields of type any in the kiln command, and the samples of their formats.
# shellcheck disable=SC2016
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# load JSON [OPTION...]
load() {
    printf '%s\n' "$1" >f.jsonl
    run 0 record load db c f.jsonl --orient records "${@:2}"
}

# finds VALUE IDS -- the index by_n has the value for these records
finds() {
    run 0 index search db by_n "$1" --fields '$id'
    [ "$(tr -dc '0-9\n' <out.txt | paste -sd ' ')" = "$2" ] || fault "$1 does not find $2"
}

# ---- an inferred type is widened, and a declared one only on request
load '{"n":1}'
run 0 index define db by_n c n
run 0 field define db d:int
load '{"n":"1"}{"n":[1.0]}{"n":[[true],null]}{"n":{"n":1},"d":"7"}'
finds 1 '1 3'
finds '"1"' 2
finds true 4
echo '{"d":"x"}' >in.txt
run 1 record load db c --create
: >in.txt
says err.txt "field 'd' is of type int"
load '{"d":"x"}' --type d:any
run 0 record dump db c
prints out.txt '{"$id":1,"n":1}
{"$id":2,"n":"1"}
{"$id":3,"n":[1.0]}
{"$id":4,"n":[[true],null]}
{"$id":5,"n":{"n":1},"d":7}
{"$id":6,"d":"x"}'
run 0 record dump db c --fields n --limit 4
says out.txt '{"n":[[true],null]}'
run 0 check db

# ---- SQL shows arrays and objects as JSON, and names its limit of columns
echo '{"one":["a"],"g":{"x":null,"y":[]}}{"one":[]}{"one":null}' >f.jsonl
run 0 record load shown c f.jsonl
run 0 sql shown "SELECT quote(one) || quote(g) AS v FROM c" --csv
says out.txt "'[\"\"a\"\"]''{\"\"x\"\":null,\"\"y\"\":[]}'"
says out.txt "'[]'NULL"
says out.txt NULLNULL
{ seq -s, -f 'c%g' 2001 && seq -s, 2001; } >wide.csv
run 0 record load shown wide wide.csv
run 0 sql shown 'SELECT c1999 FROM wide'
run 1 sql shown 'SELECT * FROM wide'
says err.txt 'limit of 2000 columns'

# ---- a typed CSV dump keeps the types of the values
run 0 record dump db c --csv --types
mv out.txt typed.csv
run 0 record load copy c typed.csv
run 0 record dump copy c
for record in '1,"n":1}' '2,"n":"1"}' '3,"n":1.0}' '4,"n":true}' '5,"n":{"n":1},"d":7}'; do
    says out.txt "$record"
done

# ---- a pipe has another type after its sample
{ yes '{"p":1}' | head -n 20 && echo '{"p":"x"}'; } >in.txt
run 0 record load piped c - --batch 2
: >in.txt
run 0 record get piped c 21
prints out.txt '{"$id":21,"p":"x"}'

# ---- dictionary format 2 and export format 4
golden=$KILN_SRC/tests/golden
mkdir -p sample/rfl
zcat "$golden/dict2/data.kdb.gz" >sample/data.kdb
for file in "$golden"/dict2/*.rfl.gz; do
    zcat "$file" >"sample/rfl/$(basename "$file" .gz)"
done
cp "$golden/exports/version4" in.txt
run 0 import imported --create
: >in.txt
run 0 export imported
mv out.txt imported.export
run 0 rescue sample rescued
run 0 copy sample copied
for db in sample imported rescued copied; do
    run 0 check $db
    run 0 record dump $db c
    cmp -s out.txt "$golden/dict2/records.jsonl" || fault "$db has other records"
    run 0 index search $db by_n 1 --fields '$id'
    prints out.txt '{"$id":1}
{"$id":3}'
    "$kiln" export $db 2>err.txt | "$kiln" import $db.copy --create >out.txt 2>err.txt
    run 0 export $db.copy
    cmp -s out.txt imported.export || fault "$db: its export holds something else than that of format 4"
    run 1 record put $db computed '{}'
    says err.txt "computed field 'twice'"
done
exports_alike imported

# ---- objects of 0.4.0: a table with C's types of then, and views and a trigger of both dialects,
# which have no mark.  Only the view typo has one.
mkdir -p dialects/rfl
zcat "$golden/dialects1/data.kdb.gz" >dialects/data.kdb
zcat "$golden"/dialects1/*.rfl.gz >dialects/rfl/0000000000000002.rfl
run 0 export dialects
cp out.txt in.txt
run 0 import dialects_imported --create
: >in.txt
for db in dialects dialects_imported; do
    for dialect in 'PRAGMA sqlite_defaults = OFF' 'PRAGMA sqlite_defaults = ON'; do
        run 0 sql $db "$dialect; DELETE FROM log; UPDATE t SET n = n; SELECT * FROM toys, named, log"
        prints out.txt '{"n":1,"kind":"toy","a":1,"what":"changed"}'
        run 0 sql $db "$dialect; SELECT day, n / 2 AS half FROM t"
        prints out.txt '{"day":"2024-03-01 00:00:00","half":3.5}'
        run 1 sql $db "$dialect; SELECT * FROM typo"
        says err.txt "no such column: knid"
    done
done

# ---- a flexible table, and a document with a key that is the name of its column
mkdir -p flexible/rfl
zcat "$golden/flexible1/data.kdb.gz" >flexible/data.kdb
zcat "$golden"/flexible1/*.rfl.gz >flexible/rfl/0000000000000002.rfl
run 0 export flexible
cp out.txt in.txt
run 0 import flexible_imported --create
: >in.txt
for db in flexible flexible_imported; do
    run 0 sql $db "INSERT INTO loose VALUES (3, 'three', 3.5); SELECT group_concat(quote(n) || quote(s)) v FROM loose"
    prints out.txt "{\"v\":\"'one'X'FF',2'2','three''3.5'\"}"
    run 1 sql $db "INSERT INTO loose(n) VALUES ('bad')"
    says err.txt "CHECK constraint failed"
    run 0 sql $db 'SELECT address FROM people'
    prints out.txt '{"address":{"address":"1 Main St"}}'
done

# ---- a number widens a key of dates, although it could be read as one
for number in 20240229 9007199254740991; do
    printf '{"k":"2024-02-29"}\n' >f.jsonl
    run 0 record load "dated$number" c f.jsonl
    printf '{"k":%s}\n' $number >in.txt
    run 0 record load "dated$number" c --create
    : >in.txt
    run 0 record dump "dated$number" c
    prints out.txt '{"$id":1,"k":"2024-02-29"}
{"$id":2,"k":'$number'}'
done
printf '{"k":{"$datetime":"2024-02-29T00:00:00Z"}}\n' >f.jsonl
run 0 record load tagged c f.jsonl
printf '{"k":20240229}\n' >in.txt
run 0 record load tagged c --create
: >in.txt
run 0 record dump tagged c
prints out.txt '{"$id":1,"k":{"$datetime":"2024-02-29T00:00:00Z"}}
{"$id":2,"k":20240229}'

exit $((faults > 0))
