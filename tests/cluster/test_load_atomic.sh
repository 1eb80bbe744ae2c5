#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A load or import that needs many requests is one transaction of a replicated database.  It has no
# effect after an error, and takes effect once if its leader is lost.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
declare -a pids # of nodes.sh
# shellcheck disable=SC2034 # node_start runs it
program=$KILN_BUILD/tests/cluster/planted_node
mkdir tmp && export TMPDIR=$PWD/tmp

node_start 0 --new
node_start 1
node_start 2
nodes_join 0 1 2
db=kiln://$(address 0),$(address 1),$(address 2)/db

run() { "$kiln" "$@" >out.log 2>err.log || fail "kiln $*"; }
refused() { # TEXT ARGUMENT...
    "$kiln" "${@:2}" >out.log 2>err.log && fail "kiln ${*:2} succeeds"
    has_logged err "$1" || fail "kiln ${*:2} does not say: $1"
}
counts() { # NAME COUNT
    run count "$db" "$1"
    [ "$(cat out.log)" = "$2" ] || fail "$1 does not have $2 items"
}

# Each input has over 5 MB, and a request has at most 2 MiB.
rows=5000 padding=$(printf '%01000d' 0)
{ echo n,text && seq $rows | sed "s/\$/,t$padding/"; } >rows.csv
seq $rows | sed "s/\$/\t$padding/" >pairs.txt
run load source pairs --create <pairs.txt
run record load source rows rows.csv
"$kiln" dump source pairs >pairs.dump || fail "dump"
"$kiln" export source >source.export || fail "export"

# ---- an error in the last request ----

run sql "$db" --create "CREATE TABLE t(n INTEGER PRIMARY KEY, text TEXT); INSERT INTO t(n) VALUES ($rows)"
refused "line $((rows + 1)): " record load "$db" t rows.csv
counts t 1
run put "$db" taken 999 other --create # the last key of the dump
refused "line $((rows + 1)): the key already exists" load "$db" taken <pairs.dump
counts taken 1
refused 'nothing was imported' import "$db" < <(head -c -1 source.export)
refused pairs count "$db" pairs

# The client finds this error while earlier records are in its spool.
run sql "$db" 'CREATE TABLE strict(n INTEGER, text TEXT)'
{ cat rows.csv && echo '1,"open'; } >bad.csv
refused '0 records are committed' record load "$db" strict - <bad.csv
counts strict 0
run container define "$db" typed
run field define "$db" --container typed amount:int
{ echo amount,text && seq $rows | sed "s/\$/,t$padding/" && echo many,t; } >typed.csv
refused amount record load "$db" typed typed.csv --batch $((rows + 2))
counts typed 0
# Here a commit follows the error, to record that the load has stopped.
{ cat rows.csv && printf '1,2,3\n4,5,6\n'; } >stopped.csv
refused '2600 records are committed' record load "$db" stopped stopped.csv --batch 2600 \
    --rejects rejected.jsonl --max-rejects 1
counts stopped 2600

# ---- a row ends the whole transaction ----

printf 'k\na\nb\na\n' >twice.csv
run sql "$db" "CREATE TABLE conflicts(k TEXT UNIQUE ON CONFLICT ROLLBACK);
    CREATE TABLE raises(k TEXT); CREATE TABLE endless(k TEXT);
    CREATE TRIGGER raise BEFORE INSERT ON raises WHEN new.k = 'b' BEGIN
        SELECT RAISE(ROLLBACK, 'no b');
    END;
    CREATE TRIGGER spin AFTER INSERT ON endless BEGIN
        SELECT (WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT max(n) FROM c);
    END"
refused 'line 4: UNIQUE' record load "$db" conflicts twice.csv
counts conflicts 0
refused 'line 3: no b' record load "$db" raises twice.csv --batch 1
counts raises 1
refused TIMEOUT record load "$db" endless twice.csv --timeout 2s # SQLite rolls back when it is stopped
run sql "$db" 'DELETE FROM raises'
counts endless 0
printf '%s\n' begin "sql 'INSERT INTO raises VALUES (1)'" 'record load conflicts twice.csv' commit |
    "$kiln" shell "$db" --keep-going >out.log 2>err.log && fail "the shell hides a rollback"
counts raises 0
grep -q 'has crashed' [012].log && fail "a rollback has crashed a node"

# ---- the client knows the declared types of a table ----

printf 'a,b,c,d\n007,1.50,9007199254740993,2025-01-31\n' >declared.csv
for place in local "$db"; do
    run sql "$place" --create 'CREATE TABLE Declared(a TEXT, b TEXT, c INTEGER, d TEXT)'
    run record load "$place" Declared declared.csv
    run sql "$place" 'SELECT * FROM Declared' --csv
    tr -d '\r' <out.log | cmp - declared.csv || fail "$place changes the cells of a table"
done

# ---- in a shell's transaction ----

# The first load fails in its last request, and is undone alone.
for ending in abort commit; do
    printf '%s\n' begin "sql 'CREATE TABLE nested(n INTEGER PRIMARY KEY, text TEXT)'" \
        'record load t rows.csv' 'record load nested rows.csv' 'count nested' $ending |
        "$kiln" shell "$db" --keep-going >out.log 2>err.log
    [ "$(tail -n 1 out.log)" = $rows ] || fail "the transaction does not see its load"
    counts t 1
    [ $ending = commit ] || refused nested count "$db" nested
done
counts nested $rows

# ---- an item that exceeds a batch ----

{ printf 'large\t' && head -c 20000000 /dev/zero | tr '\0' v && echo; } >large.txt
run load "$db" large --create <large.txt
[ "$("$kiln" dump "$db" large | sed -n 2p | cksum)" = "$(cksum <large.txt)" ] || fail "a large value"
{ printf 'key\ttext\n' && cat large.txt; } >large.tsv
run record load "$db" wide large.tsv
counts wide 1
rm large.txt large.tsv

# ---- the leader is lost in the last request ----

# planted_node.c stops at this key while the file "slow" exists, and removes that file.
printf 'planted_slow\tv\n' | run load source pairs
"$kiln" dump source pairs >pairs.dump || fail "dump"
"$kiln" export source >source.export || fail "export"
leader_find() {
    for leader in 0 1 2; do ask 0 KILN.DB LIST | grep -qxF "$(address $leader)" && return; done
    return 1
}
survives() { # INPUT ARGUMENT...
    local command
    : >slow
    "$kiln" "${@:2}" <"$1" >out.log 2>err.log &
    command=$!
    soon test ! -e slow
    soon leader_find
    { kill -9 "${pids[leader]}" && wait "${pids[leader]}"; } 2>/dev/null
    wait $command || fail "kiln ${*:2} has not survived its leader"
    node_start "$leader"
}
survives pairs.dump load "$db" again --create --insert
counts again $((rows + 1))
survives source.export import "$db"
counts rows $rows

# ---- a load that crashes its leader is not sent to the next one ----

printf 'planted_abort\tv\n' | "$kiln" load "$db" again >out.log 2>err.log && fail "it succeeds"
counts again $((rows + 1))
[ -z "$(ls tmp)" ] || fail "temporary files remain: $(ls tmp)"
