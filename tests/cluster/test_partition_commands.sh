#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# One script of kiln commands prints the same for a directory, replicas and partitions. The rest
# tests what only partitions do or refuse.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
declare -a ports # of nodes.sh
mkdir tmp && export TMPDIR=$PWD/tmp

node_start 0 --new --election 2s
node_start 1 --election 2s
nodes_join 0 1
nodes=kiln://$(address 0),$(address 1)
create() { "$kiln" cluster create "$(address 0)" "$1" --partitions "$2" --copies 1 >create.log 2>&1; }
{ create shop 3 && create other 2; } || fail "create"

# ---- the same output ----

# Records have ids of their own, because partitions choose other ids than a directory.
cat >people.csv <<'END'
$id;name;age;born;member
1;Ada;36;1815-12-10;true
2;"Bo;b";41;1900-01-02;false
END
seq 4500 | sed 's/.*/key&\tvalue &/' >pairs.txt
seq 4500 | awk '{ printf "{\"$id\":%d,\"n\":%d,\"text\":\"w%d all\"}\n", $1, $1 % 7, $1 % 50 }' >many.json
seq 100000 >large.txt

k() {
    echo "> $*"
    "$kiln" "${@/#DB/$db}" 2>&1
    echo "exit status $?"
}

# pages ARGUMENT... -- a search, continued with its tokens
pages() {
    local after=() output
    for _ in 1 2 3 4; do
        output=$("$kiln" index search "$db" "$@" --json "${after[@]}" 2>&1)
        grep -v after <<<"$output"
        [[ $output =~ after\":\"([0-9a-f]*) ]] || return
        after=(--after "${BASH_REMATCH[1]}")
    done
}

keys() {
    k put DB c key value --create
    k put DB c key other --insert
    k put DB c --hex -- 2d00 ff0a
    k put DB c empty ''
    k put DB missing key value
    k put DB c key
    k put DB c large --file - <large.txt
    k get DB c large --raw | cksum
    k delete DB c large
    k get DB c key --stale
    k get DB c empty --json
    k get DB c absent
    k get DB missing key
    k get DB c --hex zz
    k scan DB c --json
    k scan DB c --reverse --limit 2
    k load DB many --create <pairs.txt
    k scan DB many --reverse --keys | cksum
    k delete DB many --prefix key2
    k delete DB many absent
    k count DB many --from key3 --to key4
    k dump DB many | cksum
    k load DB none --create </dev/null
    k count DB none
    seq 60000 | sed 's/.*/more&\t/' | k load DB many
    k delete DB many --prefix more # too many for a count under the lock
    k collection clear DB many
    k count DB many
    k collection drop DB many
    k collection drop DB none
    k count DB many
}

# shellcheck disable=SC2016
records() {
    k record load DB p people.csv --dry-run
    k count DB p
    k record load DB p people.csv
    echo '{"$id":3,"name":"Cy","home":{"city":"Oslo"},"tags":["a","b"],"key":{"$bytes":"61"}}' |
        k record load DB p --create
    k record load DB many --create --insert <many.json
    k record put DB p '{"$id":4,"name":"Di","colour":"red"}'
    k record put DB p '{"$id":4,"name":"Di","colour":"=1"}' --create --json
    k record put DB p '{"$id":4}' --insert
    k record put DB q '{"$id":7,"name":"Ed"}' --create
    k record get DB q 7
    k container drop DB q
    k container define DB p --versions
    k field define DB mixed:any
    k field define DB note:text n:text --container p
    k field define DB age:text
    k field define DB colour:text # in a directory, its type was only inferred
    k record patch DB p 1 age+=1 'tags[+]=x' n=local
    k record patch DB p 1 age=1 --if-version 99
    k record patch DB p 99 age=1
    k record put DB p '{"$id":1,"$version":1}'
    k record get DB p 1 3 99
    k record show DB p 3
    k record delete DB many 3 6
    k record delete DB many 9 3
    k record dump DB p
    k record dump DB p --csv --types
    k record dump DB p --human --fields name,age --limit 3
    k record dump DB many | cksum
}

# shellcheck disable=SC2016
searches() {
    k index define DB by_name p name:fold
    k index define DB by_name p age
    k index define DB by_city p home.city age:desc --background
    k index define DB by_n many n:desc text
    k index define DB by_word many text:words
    k index wait DB by_city
    k index status DB
    k index search DB by_name --from b --to di
    k index search DB by_name --prefix c --csv
    k index search DB by_name --keys --json --reverse
    k index search DB by_city --keys
    k index search DB by_n --keys --reverse | cksum
    k index search DB by_n x
    k index search DB absent
    k index search DB by_name --from b --to $'c\xff' --keys
    k index count DB by_name --prefix $'\xc3'
    k record put DB many '{"$id":5000,"mixed":{"age":1}}'
    k index define DB by_mixed many mixed
    k index search DB by_mixed --keys
    k index search DB by_mixed --keys --json
    k index search DB by_mixed --keys --csv
    k index drop DB by_mixed
    k record delete DB many 5000
    pages by_n 3 --through w11 --limit 15 --reverse
    pages by_word 'all w7' --limit 45
    k index count DB by_n --from 5
    k index count DB by_word w7
    k sql DB 'SELECT name, colour, home, tags, n, key, age, born, member FROM p; SELECT n, count(*), avg(n) FROM many WHERE n > ? GROUP BY n' 4
    k sql DB 'SELECT name, :x FROM p WHERE age > :age' --parameters '{"age":40,"x":1.5}' --csv
    k sql DB 'SELECT name FROM p WHERE 0' --csv
    k sql DB 'SELECT ?'
    k sql DB 'SELECT * FROM absent'
    echo 'SELECT *, hex(zeroblob(200)) FROM many ORDER BY rowid' | k sql DB | cksum
    k index drop DB by_word
    k container drop DB many
    printf '%s\n' 'put c shell 1' 'get c absent' 'SELECT count(*) FROM p;' 'record get p 2' |
        k shell DB --keep-going
    echo 'put c a b' | k shell DB --read-only
    k list DB
}

run() { { keys && records && searches; } | sed "s|$db|DB|g"; }
db=dir-db && run >dir.txt
db=$nodes/replicas && run >replicas.txt
db=$nodes/shop && run >address.txt
diff dir.txt replicas.txt || fail "a replicated database and a directory differ"
diff dir.txt address.txt || fail "a partitioned database and a directory differ"
grep -qF '"values":[{}]' address.txt || fail "an entry of a group is not printed"
grep -q '"n":"local"' address.txt || fail "the commands did not run"

# ---- copies ----

says() { # TEXT ARGUMENT...
    local output
    output=$("$kiln" "${@:2}" 2>&1) && fail "kiln ${*:2} succeeds"
    [[ $output = *"$1"* ]] || fail "kiln ${*:2}: $output"
}
prints() { # TEXT ARGUMENT...
    local output
    output=$("$kiln" "${@:2}" 2>prints.log)
    [ "$output" = "$1" ] || fail "kiln ${*:2}: $output"
}
contents() { "$kiln" list "$1" && "$kiln" scan "$1" c && "$kiln" record dump "$1" p --csv; }

"$kiln" export dir-db >dir.export
"$kiln" export "$db" >shop.export
cmp dir.export shop.export || fail "the exports differ"
"$kiln" export "$nodes/replicas" | cmp dir.export - || fail "the export of replicas differs"
head -c -20 shop.export >cut.export
says 'nothing was imported' import "$nodes/other" <cut.export
prints '' list "$nodes/other"
"$kiln" export "$db" | prints 8 import "$nodes/other" --accept-loss || exit
says 'nothing was imported' import "$nodes/other" <shop.export
diff <(contents dir-db 2>&1) <(contents "$nodes/other" 2>&1) || fail "the copy differs"

# ---- partition keys ----

seq 40 | sed 's/.*/{"customer":&}/' | "$kiln" record load orders-db orders --create >load.log
"$kiln" export orders-db >orders.export
says 'needs a partitioned database' container define orders-db x --partition-key customer
says 'write NAME:TYPE' container define "$db" orders --partition-key customer
prints '' container define "$db" orders --partition-key customer:int
[[ $("$kiln" list "$db") = *'partition key customer'* ]] || fail "list lacks the partition key"
says '--new-ids renumbers the records, which breaks references' import "$db" <orders.export
says 'needs --new-ids' import "$db" --id-map ids.csv <orders.export
[[ $("$kiln" import "$db" --new-ids --id-map ids.csv <orders.export 2>renumbered.txt) = 40 ]] || fail "no import"
grep -q 'warning: the records of orders get new ids' renumbered.txt || fail "no warning about ids"
# Each record's customer is its old id.
"$kiln" sql "$db" 'SELECT customer, rowid FROM orders WHERE rowid > 40 ORDER BY 1' --csv >new.csv
diff <(tail -n +2 ids.csv | cut -d, -f2,3) <(tail -n +2 new.csv | tr -d '\r') || fail "wrong id map"
prints '' index define "$db" once orders customer --unique
id=$("$kiln" record put "$db" orders '{"customer":99,"age":0}')
says "is unique" record put "$db" orders '{"customer":99}'
says 'partition key' record patch "$db" orders "$id" customer=98

# Concurrent patches of a record without versions lose no update.
patches=()
for _ in 1 2 3; do
    yes "record patch orders $id age+=1" | head -n 10 | "$kiln" shell "$db" &
    patches+=($!)
done
wait "${patches[@]}"
prints "{\"\$id\":$id,\"customer\":99,\"age\":30}" record get "$db" orders "$id"

# ---- a unique index whose build has failed ----

prints '' container define "$db" twins --partition-key customer:int
first=$("$kiln" record put "$db" twins '{"customer":1}')
second=$("$kiln" record put "$db" twins '{"customer":1}')
prints '' index define "$db" failed twins customer --unique --background
says 'build has failed' index wait "$db" failed
says 'build has failed' index define "$db" failed twins customer --unique
"$kiln" put extra-db extra key value --create
"$kiln" export extra-db | prints 1 import "$db" || exit
prints "$("$kiln" record dump "$db" twins)" record get "$db" twins "$first" "$second"
"$kiln" record delete "$db" twins "$first" "$second" >delete.log 2>&1 || fail "delete duplicates"
prints 0 count "$db" twins

# A unique index may also fail for another reason than a duplicate.
prints '' container define "$db" wordy --partition-key word:text
prints '' field define "$db" xs:int ys:int
many=[$(seq -s , 400)]
"$kiln" record put "$db" wordy "{\"word\":\"a\",\"xs\":$many,\"ys\":$many}" >put.log || fail put
prints '' index define "$db" long wordy word xs ys --unique --background
says 'build has failed' index wait "$db" long
"$kiln" index status "$db" long --json | grep -q '"failure":"TOOBIG"' || fail "the cause of a failure"
prints '' container drop "$db" wordy

# ---- loads that fail ----

printf '{"customer":101}\n{"customer":102}\n{"age":1}\n' >keyless.json
says '2 records are committed: line 3: the partition key' record load "$db" orders <keyless.json
prints 43 count "$db" orders
says '0 records are committed, and any of the next 2 may be' record load "$db" orders \
    < <(head -n 2 keyless.json)
says '100 lines are committed' load "$db" part --create < <(head -n 100 pairs.txt && echo broken)
prints 100 count "$db" part

# ---- what is refused ----

says 'both the schema and rows' sql "$db" 'DELETE FROM p; CREATE TABLE x(y)'
says 'takes only SQL' shell "$db" <<<$'begin\nput c key value'
says 'cannot rename' field rename "$db" age years
says 'has no defaults' container define "$db" p --defaults '{"age":1}'
says ':required' index define "$db" x p age:required
says 'omit --insert' load "$db" c --insert <pairs.txt
{
    says 'too large' put "$db" c key --file -
    [ "$(wc -c)" -gt 0 ] || fail "put reads all of a value that is too large"
} < <(head -c 9000000 /dev/zero)
says 'adding .0' stat "$db"
says 'can only read a partition' put "$db.1" c key value
prints 4 count "$db" p
sum=0
for n in 0 1 2; do sum=$((sum + $("$kiln" count "$db.$n" part))); done
[ $sum = 100 ] || fail "the partitions have $sum keys"
[ -z "$(ls tmp)" ] || fail "temporary files remain"

# ---- TLS and users ----

nodes_kill
"$kiln" cluster certs tls 127.0.0.1 >certs.log || fail "certs"
ask() { timeout 60 redis-cli --tls --cacert tls/ca.pem -p "${ports[$1]}" "${@:2}" 2>&1; }
node_start 2 --new --tls-ca tls/ca.pem --tls-cert tls/node-127.0.0.1.pem \
    --tls-key tls/node-127.0.0.1.key
db=kiln://$(address 2)/shop
echo secret >password
root=(--tls-ca tls/ca.pem --user root --password-file password)
{ "$kiln" cluster create "$(address 2)" shop --partitions 2 --copies 1 --tls-ca tls/ca.pem &&
    "$kiln" cluster user add "$(address 2)" root @all=admin --tls-ca tls/ca.pem <password &&
    "$kiln" cluster user add "$(address 2)" reader shop=read "${root[@]}" <password; } \
    >users.log 2>&1 || fail "users"
prints 100 load "$db" c --create "${root[@]}" < <(head -n 100 pairs.txt)
prints 100 count "$db" c "${root[@]}" --user reader --stale
says reader put "$db" c key value "${root[@]}" --user reader
says 'requires a password' count "$db" c --tls-ca tls/ca.pem
