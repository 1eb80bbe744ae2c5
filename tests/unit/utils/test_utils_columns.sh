#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The samples of dictionary formats 4 and 5 and export format 7 keep their columns, also in copies.
# Loaded columns coexist with other containers, programs and SQL.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
golden=$KILN_SRC/tests/golden

# orders.note never had a value.  The dates of returns.day have become texts, and returns.code is
# declared.  The only record of docs no longer has `gone`.
mkdir -p sample/rfl
zcat "$golden/dict4/data.kdb.gz" >sample/data.kdb
for file in "$golden"/dict4/*.rfl.gz; do
    zcat "$file" >"sample/rfl/$(basename "$file" .gz)"
done
run 0 import imported "$golden/exports/version7" --create
run 0 rescue sample rescued
run 0 copy sample copied
for db in sample imported rescued copied; do
    run 0 export $db
    cmp -s out.txt "$golden/exports/version7" || fault "$db: the bytes of export format 7 have changed"
    run 0 sql $db "SELECT * FROM orders WHERE day = '2025-01-30'"
    prints out.txt '{"id":1,"day":"2025-01-30 00:00:00","note":null}'
    run 0 sql $db "SELECT * FROM returns WHERE day = '2025-01-30'"
    prints out.txt '{"id":1,"day":"2025-01-30","code":7}'
    run 0 sql $db 'SELECT * FROM docs'
    case $db in
    rescued | copied) prints out.txt '{"id":1,"tags":["a"],"home":{"city":"Oslo"}}' ;;
    *) prints out.txt '{"id":1,"tags":["a"],"home":{"city":"Oslo"},"gone":null}' ;;
    esac
    run 0 sql $db 'SELECT gone FROM docs'
    prints out.txt '{"gone":null}'

    printf 'id,code\n3,x\n' >in.txt
    run 1 record load $db returns --csv --create
    says err.txt "field 'code' is of type int"
    printf 'id,note,code\n2,1.5,x\n' >in.txt
    run 0 record load $db orders - --create
    : >in.txt
    run 0 sql $db 'SELECT note + 1 AS n, typeof(note) AS t, code FROM orders WHERE id = 2'
    prints out.txt '{"n":2.5,"t":"real","code":"x"}'
    run 0 check $db
done

# Dictionary format 5: `gone` is vacant, and "box.n" has a text although the column n has integers.
mkdir -p paths/rfl
zcat "$golden/dict5/data.kdb.gz" >paths/data.kdb
for file in "$golden"/dict5/*.rfl.gz; do
    zcat "$file" >"paths/rfl/$(basename "$file" .gz)"
done
run 0 sql paths "SELECT *, gone FROM t WHERE n = '7' AND \"box.n\" = 'x'"
prints out.txt '{"n":7,"box":{"n":"x"},"gone":null}'
run 0 check paths

# The same format: the column n has had integers and texts, so its 1 is no boolean.
tar -xzf "$golden/dict5/widened.tar.gz"
run 0 sql widened "SELECT n, n = 'true' AS b FROM t WHERE n = '1'"
prints out.txt '{"n":1,"b":0}'
run 0 check widened

# The same format: a and b were added with defaults.  Row 2 was written between, and row 3 after both.
tar -xzf "$golden/dict5/filled.tar.gz"
run 0 export filled
mv out.txt filled.export
run 0 import filled.imported filled.export --create
run 0 rescue filled filled.rescued
for db in filled{,.imported,.rescued}; do
    run 0 sql "$db" "SELECT group_concat(x || ifnull(a, '-') || ifnull(b, '-'), ' ') AS r FROM t"
    prints out.txt '{"r":"1a7 2-7 3a- 4c7 5a7"}'
    run 0 check "$db"
done

# The column `name` of c is from a CSV file, and `key` from JSON.  Only the first has a fixed case.
tar -xzf "$golden/dict4/tabular.tar.gz"
run 0 export tabular
mv out.txt tabular.export
run 0 import tabular.imported tabular.export --create
run 0 rescue tabular tabular.rescued
echo '{"Name":"b"}' >name.jsonl
echo '{"Key":2}' >key.jsonl
for db in tabular{,.imported,.rescued}; do
    run 1 record load "$db" c name.jsonl
    says err.txt "differs from the column 'name' only in case"
    run 0 record load "$db" c key.jsonl
done

# ADD COLUMN declares the table, so a later value cannot widen a column and void the declaration.
printf 'k,v\n1,1\n' >first.csv
printf 'k,v\n2,2.5\n' >in.txt
run 0 record load altered t first.csv
run 0 sql altered 'ALTER TABLE t ADD z INT DEFAULT 7 CHECK (z > 0)'
run 1 record load altered t --csv --create
run 1 record put altered t '{"v":"x"}' --create
run 1 sql altered 'UPDATE t SET z = -1'

# A row without a statement stores a date-time as the statement does.
for check in '' ', CHECK (1)'; do
    run 0 sql altered "DROP TABLE IF EXISTS u; CREATE TABLE u(a TIMESTAMP, b$check)"
    # shellcheck disable=SC2016
    printf '{"a":{"$datetime":"%s"},"b":{"$datetime":"2025-01-30"}}\n' 2025-01-30{,T01:02:03.5Z} >times.jsonl
    run 0 record load altered u times.jsonl
    run 0 record get altered u 2
    says out.txt '"a":"2025-01-30 01:02:03.500000","b":"2025-01-30 00:00:00"'
done

load() { printf '%s\n' "${@:2}" >rows && run 0 record load db "$1" rows; } # CONTAINER LINE...
gives() { run 0 sql db "$1" && prints out.txt "$2"; }

# ---- the shared field has the values, beside doubles and beside a key that is always null
load first '{"a":2.5,"b":null,"c":null,"d":null}'
load second a,b 1,2
run 0 field rename db a x
run 0 field rename db b y
gives 'SELECT * FROM second' '{"x":1,"y":2}'

# ---- names match in any case, and an empty cell is NULL despite a DEFAULT
load fees k,fee 1,1
load fees k,Fee 2,2
gives 'SELECT sum(fee) AS n FROM fees' '{"n":3}'
run 0 sql db 'CREATE TABLE sevens(k INTEGER, v INTEGER DEFAULT 7)'
load sevens k,v 1, 2,1 3,
gives 'SELECT sum(v) AS n FROM sevens' '{"n":1}'

# ---- a key that is always null has no type yet
run 0 field define db c:int
run 1 field define db y:bool
run 0 sql db 'INSERT INTO first(d) VALUES (9), (10)'
gives 'SELECT max(d) AS d FROM first' '{"d":10}'

# ---- an emptied column still takes fractions
run 0 sql db 'DELETE FROM first'
load first x 3
gives 'SELECT x / 2 AS x FROM first' '{"x":1.5}'

# ---- a load does not widen what ALTER TABLE has declared
run 0 sql db 'ALTER TABLE second ADD COLUMN z INTEGER DEFAULT 7'
printf 'x\n2.5\n' >rows
"$kiln" record load db second rows >out.txt 2>err.txt && fault "a declared column widens"
gives 'SELECT * FROM second' '{"x":1,"y":2,"z":7}'
run 0 check db

# ---- 0.3.0 has loaded the cells 2025-01-30 and "unknown", and so has widened the field to any
tar -xzf "$KILN_SRC/tests/golden/widened1/widened.tar.gz"
printf 'due,k\n2025-01-30,3\n' >rows
run 0 record load widened c rows
run 0 sql widened 'SELECT count(*) AS n, count(DISTINCT due) AS forms FROM c'
prints out.txt '{"n":3,"forms":2}'

# ---- 0.4.0 has stored 7, 1, true, an instant, its text, an object and its text in one column
rm -r widened
tar -xzf "$KILN_SRC/tests/golden/widened4/widened.tar.gz"
run 0 sql widened "SELECT group_concat(k) AS keys FROM t
    WHERE n IN ('7', 'true', '2024-01-05T13:00+01:00', '{\"a\": 1}')"
prints out.txt '{"keys":"1,3,4,6"}'

[ "$faults" -eq 0 ]
