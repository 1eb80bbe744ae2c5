#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The kiln command with an address: it prints what it prints for a directory, and survives failovers.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
declare -a pids # of nodes.sh

for node in 0 1 2; do
    [ $node = 0 ] && new=(--new) || new=()
    node_start $node "${new[@]}" --election 2s
done
nodes_join 0 1 2
nodes=kiln://$(address 1),$(address 2),$(address 0)

# ---- the same output ----

printf 'name;age;born\nAda;36;1815-12-10\n"Bo;b";41;1900-01-02\n' >people.csv
seq 30000 | sed 's/.*/key&\tvalue &/' >pairs.txt
seq 400000 >large.txt
printf 'few\t1\n' >few.txt
cat >script.txt <<'END'
begin
put c in-txn 1
savepoint
put c undone 1
rollback
record put p '{"name":"Eve"}'
record put p '{"name":"Ada"}'
container define inside
record put inside '{"name":"Gus"}'
INSERT INTO inside(name) VALUES ('Hal');
load c < few.txt
record dump inside
SELECT count(*) FROM inside;
get c in-txn
index wait
commit
commit
begin
delete c in-txn
abort
begin --read-only
put c no 1
scan c --keys
abort
record load q people.csv
load c < pairs.txt
delete c --from key11
dump c > shell.dump
count c
scan
version
begin
put c discarded 1
END

k() {
    echo "> $*"
    "$kiln" "${@/#DB/$db}" 2>&1
    echo "exit status $?"
}

commands() {
    k put DB c key value --create
    k put DB c key other --insert
    k put DB c --hex -- 2d00 ff0a
    k put DB missing key value
    k put DB c key
    k put DB big key --file large.txt --create
    k put DB big key --file absent.txt
    k get DB big key --raw | cksum
    k get DB c key
    k get DB c absent
    k get DB c --hex zz
    k scan DB c --json
    k scan DB c --reverse --limit 1
    k load DB many --create <pairs.txt
    { head -n 15000 pairs.txt && echo broken; } | k load DB part --create
    k count DB part
    k delete DB many --prefix key2
    k delete DB many absent
    "$kiln" dump "$db" many | tee many.dump | cksum
    k load DB again --create <many.dump
    head -n 100 many.dump | k load DB cut --create
    k delete DB again --from key11 # too many for a count under the lock
    k collection rename DB again twice
    k collection clear DB part
    k collection drop DB big
    k record load DB p people.csv --dry-run
    k record load DB p people.csv
    echo '{"name":"Cy","home":{"city":"Oslo"},"tags":["a","b"]}' | k record load DB p --create
    printf '{"name":"Di"}\n{"name":\n' | k record load DB p --batch 1
    k container define DB p --versions
    k field define DB note:text --container p
    k index define DB by_name p name --unique
    k index define DB by_city p home.city age:desc --background
    k index wait DB by_city
    k index status DB by_city
    k record put DB p '{"name":"Fay","note":"=1"}' --json
    k record patch DB p 1 age+=1 'tags[+]=x'
    k record patch DB p 1 age=1 --if-version 99
    k record get DB p 1 3 99
    k record show DB p 3
    k record delete DB p 2
    k index search DB by_name --from B --limit 1
    k index search DB by_city Oslo --human
    k index count DB by_name
    k record dump DB p --csv --fields name,age,note --escape-formulas
    k field rename DB age years
    k index drop DB by_city
    k shell DB --keep-going <script.txt
    cksum shell.dump
    echo 'put c a b' | k shell DB --read-only
    k list DB
    "$kiln" export "$db" | k import DB2 --create
    k import DB2 <pairs.txt
    k list DB2 --json
    k record dump DB2 p
    { "$kiln" dump "$db" c >/dev/full; } 2>&1
    { "$kiln" record put "$db" q '{}' >/dev/full; } 2>&1
    k record put DB p '{"name":"Ada"}'
}

# What partitions refuse: defaults, renames, any index, values beyond a request, and statistics.
# shellcheck disable=SC2016
beyond_partitions() {
    k put DB3 big huge --file - --create < <(seq 2600000)
    k put DB3 big a 1
    k put DB3 big z 2
    k put DB3 big huge 1 --insert
    k get DB3 big huge --raw | cksum
    k scan DB3 big --reverse | cksum
    k scan DB3 big --reverse --keys --to z
    seq 100000 | sed 's/.*/&\t&/' | k load DB3 pages --create
    k put DB3 pages 5 --file - < <(seq 100000)
    k put DB3 pages 6 ''
    k scan DB3 pages | cksum
    k scan DB3 pages --keys | cksum
    k scan DB3 pages --reverse --limit 70000 | cksum
    k get DB3 big huge --json | cksum
    k put DB3 big '' 1
    k get DB3 big absent
    k stat DB3 big --json | grep 'keys\|value_bytes'
    k stat DB3 absent
    k container define DB3 a --defaults '{"colour":"red"}'
    k container define DB3 a --defaults '{"colour":"red"}' --create --versions --compress
    k record put DB3 a '{"n":1,"a,b":2}' --create
    k record put DB3 b '{"n":1,"colour":"blue"}' --create
    k record put DB3 b '{"$id":"18446744073709551614","n":2}'
    k record put DB3 b '{"n":3}'
    k record put DB3 a '{"$id":9,"n":1}'
    k record patch DB3 a 9 colour-
    k record put DB3 a '{"$id":9,"$version":1}'
    k record dump DB3 a
    k record delete DB3 a 9
    k record get DB3 b 18446744073709551614
    k index define DB3 everywhere '' n colour:required:fold
    k index define DB3 odd a '"a,b"'
    k index define DB3 twice '' n --unique
    k index search DB3 everywhere --keys
    k index search DB3 everywhere --limit 1 --json
    k index define DB3 late '' n --unique --background
    k index wait DB3 late
    k index status DB3 late
    k index rename DB3 late failed
    k index drop DB3 failed
    k container rename DB3 b c
    k field define DB3 at:datetime gone:text --container c
    k field drop DB3 gone --container c
    k field drop DB3 n
    k index define DB3 by_time c at
    k expire DB3 c at --after 1d
    k expire DB3
    k feed DB3 c old
    k compress DB3 packed --create
    k sql DB3 'CREATE TABLE t(id INTEGER PRIMARY KEY, x NUMERIC, y TEXT); CREATE INDEX low ON t(lower(y));
        CREATE INDEX by_x ON t(x); INSERT INTO t VALUES (5, 7, 12), (-1, 1.5, NULL)'
    k record get DB3 t 5
    k record put DB3 t '{"x":1}'
    k record dump DB3 t
    printf '{"long":"%010000000d"}\n{"long":"short"}\n' 0 | k record load DB3 large --create
    k record patch DB3 large 1 colour=green
    k record dump DB3 large | cksum
    printf '%s\n' '{"v":1,"g":{"v":[],"old":2},"old":1}' '{"v":"x","g":null}' '{}' '{"v":[1.5,[true]]}' |
        k record load DB3 mixed --create
    k field drop DB3 old --container mixed
    k record dump DB3 mixed
    k index search DB3 by_x 007
    k index wait DB3
    k list DB3
    k export DB3 | cksum
    k expire DB3 --off --all
    k expire DB3
    k delete DB3 big huge
}

run() { { commands && beyond_partitions; } | sed "s|$db|DB|g; s/: commit: /: DB: /"; }
db=dir-db && run >dir.txt
db=$nodes/shop && run >address.txt
diff dir.txt address.txt || fail "an address and a directory differ"
grep -q '"name":"Fay"' address.txt || fail "the commands did not run"

# ---- what is refused ----

says() { # TEXT ARGUMENT...
    local output
    output=$("$kiln" "${@:2}" 2>&1) && fail "kiln ${*:2} succeeds"
    [[ $output = *"$1"* ]] || fail "kiln ${*:2}: $output"
}
says 'needs a directory, not an address' compact "$db"
says '--cache needs a directory' list "$db" --cache 8M
says 'there is no database absent' list "$nodes/absent"
says 'must end with /DATABASE' list "$nodes"
says 'is not an address' list kiln://host/shop

leader() { # [DATABASE] -- prints the node that leads it, or else shop
    local node
    for node in "${!pids[@]}"; do
        [[ $(ask "$node" kiln.db list) = *"${1:-shop}"$'\n'$(address "$node")* ]] && echo "$node" && return
    done
    return 1
}

# The kiln program of 0.4.0 sends its command line, and is told to upgrade.
for mode in read write; do
    [[ $(ask 0 kiln.shell $mode shop "$db" -1 0 get c key) = *'upgrade the kiln program'* ]] ||
        fail "a command line is not refused"
done
[[ $(ask "$(leader)" kiln.txn shop dictionary all) = *'only in the transaction of a session'* ]] ||
    fail "an operation of sessions runs outside one"
[[ $("$kiln" list "$db" --human) =~ [0-9]\ [KM]iB\ +many ]] || fail "list shows no size"
"$kiln" stat "$db" --json | grep -q '"page_bytes": [1-9]' || fail "stat"

# Request ids are out of a command's reach, and an import leaves out those of another database.
says 'is reserved' collection drop "$db" kiln.requests
says 'is reserved' collection rename "$db" c kiln.requests
"$kiln" backup "kiln://$(address "$(leader shop2)")/shop2" - 2>backup.log |
    "$kiln" restore restored - >restore.log || fail "restore"
"$kiln" export restored | "$kiln" import "${db}4" --create >import.log 2>&1 || fail "import"
[ "$("$kiln" list "${db}4")" = "$("$kiln" list "${db}2")" ] || fail "the import differs"

# A transaction that only reads has the snapshot of its begin.
mkfifo reading
"$kiln" shell "$db" <reading >reading.txt 2>&1 &
exec 3>reading
printf 'begin --read-only\nversion\n' >&3
soon grep -q kiln reading.txt
"$kiln" put "$db" c key newer || fail "put"
printf 'get c key\nabort\nget c key\n' >&3
exec 3>&-
wait $!
[ "$(tail -n 2 reading.txt | xargs)" = 'value newer' ] || fail "the snapshot: $(cat reading.txt)"

# ---- failovers ----

# restart_leader [COMMAND...] -- the command runs while the leader is frozen
restart_leader() {
    local node
    soon leader >/dev/null
    node=$(leader)
    [ $# -eq 0 ] || { host_lose "${pids[node]}" && "$@"; }
    host_reap "${pids[node]}"
    node_start "$node" --election 2s
}
has_records() { [ "$("$kiln" count "$db" events 2>/dev/null)" -gt "$1" ] 2>/dev/null; }

# A load from a pipe, through the address of a leader that dies, stores each record once.
seq 20000 | sed 's/.*/{"n":&}/' |
    "$kiln" record load "kiln://$(address "$(leader)")/shop" events --create --batch 50 \
        >load.txt 2>load.log &
load=$!
soon has_records 0
restart_leader soon has_records 0
wait $load || fail "the load failed"
[ "$(cat load.txt)" = 20000 ] || fail "the load reports $(cat load.txt) records"
"$kiln" record dump "$db" events --csv --fields n | tr -d '\r' | cmp - <(echo n && seq 20000) ||
    fail "records are missing or repeated"

# A transaction ends with its leader, and no later command of it takes effect.
mkfifo lines
"$kiln" shell "$db" --keep-going <lines >shell.txt 2>&1 &
shell=$!
exec 3>lines
printf 'begin\nput c lost 1\nget c lost\n' >&3
soon grep -q 1 shell.txt
restart_leader 3>&-
printf 'put c lost2 1\nput c lost3 1\ncommit\nput c after 1\n' >&3
exec 3>&-
wait $shell && fail "the shell reports no failure"
[ "$(grep -c 'transaction is lost' shell.txt)" = 3 ] || fail "$(cat shell.txt)"
[ "$("$kiln" count "$db" c --prefix lost)/$("$kiln" get "$db" c after)" = 0/1 ] || fail "lost writes"

# A node stops cleanly while a client holds a transaction and does not read.
(echo begin && echo 'dump many' && exec sleep 60) >lines &
holder=$!
# shellcheck disable=SC2216
"$kiln" shell "$db" <lines 2>/dev/null | { head -c 1 >begun.txt && exec sleep 60; } &
reader=$!
soon test -s begun.txt
node_stop "$(leader)"
kill $holder $reader

# ---- a batch that waits for the writer lock ----

nodes_kill
node_start 3 --new
db=kiln://$(address 3)/shop
"$kiln" put "$db" c key old --create || fail "put"
mkfifo held
"$kiln" shell "$db" >held.txt 2>&1 <held &
exec 3>held

# A node that stops does not wait for the transaction's idle limit of 60 seconds.
printf 'begin\nput c key held\nget c key\n' >&3
soon grep -q held held.txt
ask 3 kiln.txn shop keyput c key waiting >waiting.txt 3>&- &
has_batch() { [[ $(ask 3 client list) = *cmd=kiln.txn* ]]; }
soon has_batch
start=$SECONDS
node_stop 3
[ $((SECONDS - start)) -lt 50 ] || fail "the node has waited for the transaction"
exec 3>&-
