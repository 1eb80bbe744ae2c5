#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Loads of many files into a replicated database, into partitions, and into a directory that another
# process owns.  No row is lost or doubled by errors, kills, splits or a second command.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
declare -a pids # of nodes.sh
mkdir tmp data && export TMPDIR=$PWD/tmp

node_start 0 --new
node_start 1
node_start 2
nodes_join 0 1 2
nodes=kiln://$(address 0),$(address 1),$(address 2)
whole=$nodes/whole parts=$nodes/parts
"$kiln" cluster create "$(address 0)" parts --partitions 3 >create.log 2>&1 || fail "create"

run() { "$kiln" "$@" >out.log 2>err.log || fail "kiln $*"; }
refused() { # TEXT ARGUMENT...
    "$kiln" "${@:2}" >out.log 2>err.log && fail "kiln ${*:2} succeeds"
    has_logged err "$1" || fail "kiln ${*:2} does not say: $1"
}
# A node has five seconds to sample a container's columns, which a sanitized build can exceed.
answers_in_time() { # DATABASE SQL
    "$kiln" sql "$1" "$2" --csv >out.log 2>err.log && return
    [ -n "${KILN_SANITIZE:-}" ] && has_logged err 'exceeds the time limit' && return 1
    fail "kiln sql $*"
}
gives() { # DATABASE SQL ROWS
    soon answers_in_time "$1" "$2"
    [ "$(tail -n +2 out.log | tr -d '\r' | paste -sd ' ')" = "$3" ] || fail "$1: $2: not $3"
}

# The rows are numbered from 1.  Only the last files have fractions.
files=6 each=5000 total=30000
for ((i = 0; i < files; i++)); do
    seq $((i * each + 1)) $(((i + 1) * each)) | awk -v i=$i '
        NR == 1 && i != 2 { print i % 2 ? "n,amount,word" : "word,n,amount" }
        i == 2 { printf "{\"n\":%d,\"amount\":1,\"word\":\"w%d\",\"none\":null}\n", $1, $1; next }
        { amount = i < 4 ? 1 : 0.5; print i % 2 ? $1 "," amount ",w" $1 : "w" $1 "," $1 "," amount }
    ' >data/$i.csv
done
mv data/2.csv data/2.jsonl && gzip data/3.csv
is_exact() { # DATABASE CONTAINER
    gives "$1" "SELECT count(*), count(DISTINCT n), sum(n), CAST(sum(amount) AS INT),
                       sum(word = 'w' || n) FROM $2" \
        "$total,$total,$((total * (total + 1) / 2)),25000,$total"
}
has_at_least() { # DATABASE CONTAINER COUNT
    local count
    count=$("$kiln" count "$1" "$2" 2>count.log) && [ "$count" -ge "$3" ]
}

# ---- every kind of database ----

mkfifo lines
"$kiln" shell owned --create >shell.log 2>&1 <lines &
owner=$!
exec 3>lines
printf 'put c k held --create\nget c k\n' >&3
soon has_logged shell held

for db in owned "$whole" "$parts"; do
    run record load "$db" plain data/* --create
    is_exact "$db" plain
    run record load "$db" plain data
    is_exact "$db" plain
    run record load "$db" plain 'data/[01].csv' --restart
    gives "$db" 'SELECT count(*) FROM plain' $((total + 2 * each))
    run container drop "$db" plain
    run record load "$db" plain data
    is_exact "$db" plain
    run list "$db"
    has_logged out kiln.loads && fail "$db lists the progress"

    # The command is killed twice.
    for least in 3000 15000; do
        "$kiln" record load "$db" killed data --batch 700 >load.log 2>&1 &
        soon has_at_least "$db" killed $least
        { kill -9 $! && wait $!; } 2>/dev/null
    done
    run record load "$db" killed data --batch 1100
    is_exact "$db" killed
done
exec 3>&-
wait $owner || fail "the owner has failed"

for db in "$whole" "$parts"; do
    # A paused command has no effect once another has taken over.
    "$kiln" record load "$db" twice data --batch 700 >paused.log 2>&1 &
    soon has_at_least "$db" twice 1000
    kill -STOP $!
    "$kiln" record load "$db" twice data >out.log 2>err.log ||
        run record load "$db" twice data # a request of the first was still in flight
    kill -CONT $!
    wait $! || has_logged paused 'another command is loading' || fail "the paused command's error"
    is_exact "$db" twice

    # The records before a bad one are stored once, and the user can correct the file.
    rm -rf fixed && cp -r data fixed && sed -i '3000s/,1,/,one,/' fixed/1.csv
    run container define "$db" fixed
    run field define "$db" --container fixed amount:double
    refused 'fixed/1.csv' record load "$db" fixed fixed --batch 2000
    cp data/1.csv fixed/1.csv
    run record load "$db" fixed fixed
    is_exact "$db" fixed
done

# A copy of a loaded file is recognized by its records, also after a field was dropped.
mkdir renumbered && printf 'first,second\n"a",b\n' >renumbered/1.csv
run field define "$whole" dropped:int
run field drop "$whole" dropped
run record load "$whole" renumbered renumbered
cp -r renumbered copied && rm -r renumbered
run record load "$whole" renumbered copied
sed -i 's/"a",b/a,"b"/' copied/1.csv # other bytes, so that its records are compared
run record load "$whole" renumbered copied
gives "$whole" 'SELECT count(*) FROM renumbered' 1
sed -i 's/first,second/second,first/' copied/1.csv
refused 'are not those that are stored' record load "$whole" renumbered copied

# ---- types ----

printf 'item,price,stock\ntea,10,1\njam,20,2\n' >jan.csv
printf 'item,price,stock\ntea,10.5,3\n' >feb.csv
printf 'item,price,stock\ntea,1,many\n' >mar.csv
printf 'item,price,stock\n' >none.csv
for db in "$whole" "$parts"; do
    run record load "$db" sales jan.csv none.csv
    run index define "$db" by_price sales price
    run record load "$db" sales feb.csv none.csv
    gives "$db" 'SELECT sum(price) FROM sales' 40.5
    gives "$db" 'SELECT price FROM sales WHERE price > 10 ORDER BY price' '10.5 20'
    run field define "$db" stock:int
    refused stock record load "$db" sales mar.csv none.csv
    gives "$db" 'SELECT count(*) FROM sales' 3
done
{ echo late && seq 300 && echo 0.5; } | run record load "$parts" piped - --batch 100 || exit 1
gives "$parts" 'SELECT sum(late) FROM piped' 45150.5
printf 'code\n1\n' >code1.csv && printf 'code\n1.5\n' >code2.csv
run record load "$parts" codes code1.csv
run index define "$parts" one_code codes code --unique
refused "cannot widen field 'code': the unique index 'one_code'" record load "$parts" codes code2.csv
printf 'code,size\n2,1\n' >code3.csv && printf 'code,size,other\n2,0.5,1\n' >code4.csv
run record load "$parts" codes code3.csv
refused "values of 'size' stay converted" record load "$parts" codes code4.csv

# ---- tables ----

printf 'id,name\n1,a\n2,b\n' >t1.csv && printf 'name,age\nc,3\n' >t2.csv
printf 'name,age\nd,-1\n' >t3.csv && printf 'name\na\n' >t4.csv
for db in "$whole" "$parts"; do
    run sql "$db" 'CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT UNIQUE NOT NULL,
                                  age INT DEFAULT 7 CHECK (age >= 0))'
    run record load "$db" t t1.csv t2.csv
    gives "$db" 'SELECT name, age, id > 2 FROM t ORDER BY name' 'a,7,0 b,7,0 c,3,1'
    refused CHECK record load "$db" t t3.csv t1.csv
    has_logged err t3.csv || fail "the error names no file"
    refused name record load "$db" t t4.csv t1.csv
    gives "$db" 'SELECT count(*) FROM t' 3
    run sql "$db" 'CREATE TABLE u(id INT, name TEXT, age INT); CREATE TABLE seen(name TEXT);
                   CREATE TRIGGER note AFTER INSERT ON u BEGIN INSERT INTO seen VALUES (new.name); END'
done
for db in "$whole" "$parts"; do
    run record load "$db" u t1.csv t2.csv
    gives "$db" 'SELECT name FROM seen ORDER BY name' 'a b c'
done
run sql "$parts" 'CREATE TABLE r(k TEXT PRIMARY KEY DEFAULT (hex(randomblob(8))), name TEXT)'
refused "the partition key 'k' has only its default" record load "$parts" r t4.csv
run record load "$parts" r - < <(cat t4.csv)
gives "$parts" 'SELECT length(k), name FROM r' 16,a

# ---- foreign keys on partitions ----

run sql "$parts" "CREATE TABLE kinds(id INTEGER PRIMARY KEY, code TEXT UNIQUE);
    CREATE TABLE things(n INT CHECK (n > 0), kind TEXT REFERENCES kinds(code));
    CREATE TABLE staff(id INTEGER PRIMARY KEY, boss INT REFERENCES staff)"
run sql "$parts" "INSERT INTO kinds VALUES (1, 'a')"
{ echo n,kind && seq 6000 | sed 's/$/,a/; 100s/a/b/; 4500s/^/-/; 5000s/a/c/'; } >things.csv
refused 'line 101: FOREIGN KEY' record load "$parts" things things.csv
run sql "$parts" "INSERT INTO kinds VALUES (2, 'b')"
refused 'line 4501: CHECK' record load "$parts" things things.csv
sed -i 's/^-//' things.csv
refused 'line 5001: FOREIGN KEY' record load "$parts" things things.csv
sed -i 's/,c$/,a/' things.csv
for _ in 1 2; do run record load "$parts" things things.csv; done
gives "$parts" 'SELECT count(*), count(DISTINCT n) FROM things' 6000,6000
printf 'id,code\n2,z\n' >kinds.csv
refused 'FOREIGN KEY' record load "$parts" kinds kinds.csv --replace
refused 'FOREIGN KEY' record load "$parts" kinds - --csv --replace < <(cat kinds.csv)
printf 'id,boss\n1,2\n2,1\n' >staff.csv
run record load "$parts" staff staff.csv
# The rows commit with their tallies, so a kill doubles none.
{ echo n,kind && seq 6001 30000 | sed 's/$/,a/'; } >more.csv
"$kiln" record load "$parts" things more.csv >killed.log 2>&1 &
soon has_at_least "$parts" things 6001
kill -KILL $! 2>killed.log
wait $! 2>killed.log
run record load "$parts" things more.csv
gives "$parts" 'SELECT count(*), count(DISTINCT n) FROM things' 30000,30000

# ---- partitions that are ahead of the others ----

# A stored record conflicts with row 7000, so one part of that round fails and the others commit.
# With a global index the whole round fails, and the partitions are only ahead of the marks.
stop_halfway() { # CONTAINER COUNT
    run index define "$parts" "one_$1" "$1" n --unique
    run record put "$parts" "$1" '{"n":7000}'
    refused "one_$1" record load "$parts" "$1" data
    run sql "$parts" "DELETE FROM $1 WHERE n = 7000 AND word IS NULL"
    has_at_least "$parts" "$1" "$2" || fail "no partition is ahead"
}
partitions_are() { [ "$("$kiln" stat "$parts.$(($1 - 1))" 2>split.log | wc -l)" -gt 0 ]; }
run container define "$parts" keyed --partition-key n
run container define "$parts" spread
run container define "$parts" emptied --partition-key n
run container define "$parts" redone --partition-key n
for container in keyed emptied redone; do stop_halfway $container $((each + 1)); done
stop_halfway spread $each
run cluster split "$(address 0)" parts.1
soon partitions_are 4
run record load "$parts" keyed data
is_exact "$parts" keyed
mv data moved
run record load "$parts" spread moved
is_exact "$parts" spread
mv moved data
run sql "$parts" 'DELETE FROM emptied'
run record load "$parts" emptied data
is_exact "$parts" emptied

# The rows that some partitions have are known only by their numbers.
sed -i "2{h;d};\$G" data/1.csv
refused --restart record load "$parts" redone data
run sql "$parts" "DELETE FROM redone WHERE n > $each"
run record load "$parts" redone data/1.csv --restart
gives "$parts" "SELECT count(*) FROM redone WHERE n > $each" $each

# ---- records that are deleted before the command is repeated ----

# shellcheck source=tests/unit/utils/load_deletions.sh
. "$KILN_SRC/tests/unit/utils/load_deletions.sh"
for db in "$whole" "$parts"; do deletions_try "$db" || fail "$db: deleted records"; done

# shellcheck source=tests/unit/utils/load_identities.sh
. "$KILN_SRC/tests/unit/utils/load_identities.sh"
for db in "$whole" "$parts"; do identities_try "$db" || fail "$db: known files"; done

# No mark counts the rows of one file without --batch.  The second error must not lose them.
{ echo n && seq 300; } >ahead.csv
for rows in 'n > 0' 'n = 7'; do
    run sql "$parts" 'DROP TABLE IF EXISTS ahead'
    run sql "$parts" 'CREATE TABLE ahead(n INTEGER PRIMARY KEY)'
    run sql "$parts" 'INSERT INTO ahead VALUES (-1), (7)'
    for _ in 1 2; do refused committed record load "$parts" ahead ahead.csv; done
    run sql "$parts" "DELETE FROM ahead WHERE $rows; INSERT INTO ahead VALUES (-7)"
    run record load "$parts" ahead ahead.csv
    gives "$parts" 'SELECT count(*) FROM ahead' 302
done

# ---- a split and the loss of a node during a load ----

loads=()
for db in "$whole" "$parts"; do
    "$kiln" record load "$db" busy data --batch 150 --timeout 60s >"busy-${db##*/}.log" 2>&1 &
    loads+=($!)
    soon has_at_least "$db" busy 1000
done
run cluster split "$(address 0)" parts.0
host_lose "${pids[0]}"
for load in "${loads[@]}"; do wait "$load" || fail "a load has not survived"; done
is_exact "$whole" busy
is_exact "$parts" busy
host_reap "${pids[0]}"
unset 'pids[0]'
[ -z "$(ls tmp)" ] || fail "temporary files remain: $(ls tmp)"
