#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The command builds and routes the rows of a load into partitions itself.  They obey their table,
# and equal those in a directory.  A large file is loaded into replicas in several transactions.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
mkdir tmp && export TMPDIR=$PWD/tmp

node_start 0 --new
whole=kiln://$(address 0)/whole parts=kiln://$(address 0)/parts
"$kiln" cluster create "$(address 0)" parts --partitions 3 --copies 1 >create.log 2>&1 || fail create

run() { "$kiln" "$@" >out.log 2>err.log || fail "kiln $*"; }
refused() { # TEXT ARGUMENT...
    "$kiln" "${@:2}" >out.log 2>err.log && fail "kiln ${*:2} succeeds"
    has_logged err "$1" || fail "kiln ${*:2} does not say: $1"
}
gives() { # DATABASE SQL ROWS
    run sql "$1" "$2" --csv
    [ "$(tail -n +2 out.log | tr -d '\r' | paste -sd ' ')" = "$3" ] || fail "$1: $2: not $3"
}

# ---- every kind of database stores the same rows ----

# Most rows are routed by the reader's threads.  An empty `note` with a DEFAULT is not.
rows=4000
seq $rows | awk 'NR == 1 { print "name,n,price,paid,day,amount,note" }
    { printf "w%d,%d,%d,%s,2024-03-%02d,%d.5,%s\n", $1, $1 - 5, $1 % 9, $1 % 2 ? "true" : "false",
             $1 % 28 + 1, $1, $1 % 7 ? "x" : "" }' >rows.csv
common='price REAL, paid BOOLEAN, day DATETIME, amount NUMERIC'
tables=("plain(n INTEGER PRIMARY KEY, name TEXT NOT NULL, $common, note TEXT DEFAULT 'none')"
    "filled(n INT, name TEXT UNIQUE, $common, note TEXT NOT NULL DEFAULT 'none')"
    "keyed(name TEXT PRIMARY KEY, n INT UNIQUE, $common, note TEXT)"
    "checked(n INTEGER PRIMARY KEY CHECK (n > -5), name TEXT, $common, note TEXT)"
    "wider(n INT, name TEXT, $common, note TEXT, more INT DEFAULT 3)")
for table in "${tables[@]}"; do
    name=${table%%(*}
    for db in local "$whole" "$parts"; do
        run sql "$db" --create "CREATE TABLE $table"
        run record load "$db" "$name" rows.csv --threads 3
        run sql "$db" "SELECT *, typeof(price), typeof(paid), typeof(amount), note IS NULL
                       FROM $name ORDER BY n" --csv
        [ "$db" = local ] && cp out.log expected.txt
        cmp -s out.log expected.txt || fail "$db has other rows in $name than a directory"
    done
done
gives "$parts" "SELECT name FROM plain WHERE n IN (-4, 0, 3000) ORDER BY n" 'w1 w5 w3005'
gives "$parts" "SELECT n FROM keyed WHERE name IN ('w7', 'w3999') ORDER BY n" '2 3994'
sed 's/,x$/,y/' rows.csv >newer.csv
run record load "$parts" plain newer.csv --replace
gives "$parts" "SELECT count(*), sum(note = 'x') FROM plain" $rows,0

# ---- a table's rules bind every row ----

count=0
refuses_row() { # COLUMNS ROW TEXT
    run sql "$parts" "CREATE TABLE t$((++count))($1)"
    { echo n,name && seq 3000 | sed 's/.*/&,w&/' && echo "$2" && echo 9999,last; } >bad.csv
    refused "$3" record load "$parts" t$count bad.csv
    has_logged err 'line 3002' || fail "$1: the error lacks its line"
    gives "$parts" "SELECT count(*) FROM t$count WHERE name IS NOT 'last'" 3000
}
refuses_row 'n INT, name TEXT NOT NULL' 5000, 'NOT NULL'
refuses_row "n INT, name TEXT CHECK (name < 'x')" 5000,z CHECK
refuses_row 'n INTEGER PRIMARY KEY, name TEXT' 9000000000000000000,z '2^62'
refuses_row 'n INTEGER PRIMARY KEY, name TEXT' 17,z EXISTS
refuses_row 'n INTEGER PRIMARY KEY, name TEXT UNIQUE' 5000,w17 unique
refuses_row 'n INTEGER PRIMARY KEY CHECK (n > 0), name TEXT' ,z 'lacks its INTEGER PRIMARY KEY'
# The claims of a load's rows are stored, and the failed rounds have left none.
refused UNIQUE sql "$parts" "INSERT INTO t5 VALUES (7000, 'w2999')"
run sql "$parts" "INSERT INTO t5 VALUES (7000, 'last')"

# ---- keys that a partition cannot generate ----

{ echo name && seq 400 | sed 's/^/a/'; } >first.csv
sed 's/^a/b/' first.csv >second.csv
run sql "$parts" "CREATE TABLE bounded(id INTEGER PRIMARY KEY, name TEXT, CHECK (id < 300));
    CREATE TABLE elsewhere(id INTEGER PRIMARY KEY, name TEXT CONSTRAINT partition_key)"
for file in first.csv second.csv; do run record load "$parts" elsewhere $file; done
gives "$parts" 'SELECT count(DISTINCT id) FROM elsewhere' 800
refused CHECK record load "$parts" bounded first.csv
gives "$parts" 'SELECT count(*) FROM bounded WHERE id >= 300' 0

# ---- replicas commit a large file in batches, so other writers get in ----

rows=1200 padding=$(printf '%010000d' 0)
{ echo n,boss,text && seq $rows | sed "s/\$/,$rows,t$padding/"; } >large.csv
run sql "$whole" "CREATE TABLE bosses(id INTEGER PRIMARY KEY); INSERT INTO bosses VALUES ($rows);
    CREATE TABLE large(n INT UNIQUE, boss INT REFERENCES bosses, text TEXT);
    INSERT INTO large(n) VALUES ($rows);
    CREATE TABLE staff(n INTEGER PRIMARY KEY, boss INT REFERENCES staff, text TEXT)"
refused ': 0 records are committed' record load "$whole" large large.csv --batch 1000000000
gives "$whole" 'SELECT count(*) FROM large' 1
refused "line $((rows + 1)): " record load "$whole" large large.csv
has_logged err 'repeat the command' || fail "the error does not say how to continue"
gives "$whole" "SELECT count(*) BETWEEN $rows / 2 AND $rows - 1 FROM large" 1
# Its stored rows would be doubled if a corrected file started over.
sed -i '2s/^1,/0,/' large.csv
refused 'are not those that are stored' record load "$whole" large large.csv
sed -i '2s/^0,/1,/; $d' large.csv
run record load "$whole" large large.csv
gives "$whole" 'SELECT count(*), count(DISTINCT n) FROM large' $rows,$rows
# The parent of every row is the last one, so this load is one transaction.
echo "$rows,$rows,t" >>large.csv
run record load "$whole" staff large.csv
gives "$whole" 'SELECT count(*) FROM staff' $rows
