#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The ways in and out of a cluster: copy, backup, restore, read replicas, stopped nodes, recovery.
# Arguments name the cases to run; the default is all.
set -u
here=$(dirname "$(realpath "$0")")
# shellcheck source=/dev/null
. "$here/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
pids=()

url() { echo "kiln://$(address "$1")${2:+/$2}"; }
run() { "$kiln" "$@" >out.log 2>err.log || fail "kiln $*"; }
prints() { [ "$("$kiln" "${@:2}" 2>err.log)" = "$1" ]; } # TEXT ARGUMENT...
expect() { prints "$@" || fail "kiln ${*:2} does not print $1"; }
refuses() { # TEXT ARGUMENT...
    "$kiln" "${@:2}" >out.log 2>err.log && fail "kiln ${*:2} succeeds"
    has_logged err "$1" || fail "kiln ${*:2} does not say: $1"
}
crash() { host_reap "${pids[$1]}"; unset "pids[$1]"; }
has_only() { [ "$(find "$1/databases" -mindepth 1 -maxdepth 1 | wc -l)" = "$2" ]; }
reads_locally() { [ "$(printf 'readonly\nget %s\n' "$2" | ask "$1" | sed -n 2p)" = "$3" ]; }
ends_with() { [[ $(printf '%s\n' "${@:3}" | ask "$2" | grep . | tail -n 1) == *"$1"* ]]; }

# More than one chunk of a stream, with an index.
shop_make() {
    seq 4000 | sed "s/.*/{\"n\":&,\"text\":\"$(printf '%0300d' 0)\"}/" >orders.json
    run record load shop orders orders.json --create
    run index define shop by_n orders n
}

backups_and_replicas() {
    shop_make
    node_start 0 --new
    node_start 1
    soon replies OK 0 set greeting hello
    run cluster join "$(address 0)" "$(address 1)" --read-replica
    run cluster status "$(address 1)"
    has_logged out '1 of 1 voters work' || fail "the read replica counts as a voter"
    has_logged out ' replica ' || fail "kiln cluster status does not show the role"
    refuses 'use kiln cluster promote' cluster join "$(address 0)" "$(address 1)"
    refuses 'is a read replica' cluster transfer "$(address 0)" 2
    soon reads_locally 1 greeting hello

    run copy shop "$(url 1 shop)"
    refuses 'already exists' copy shop "$(url 0 shop)"
    run put "$(url 0 shop)" notes first 1 --create
    # Until the replica has the database, the leader would give this backup in its place.
    soon "$kiln" cluster status "$(address 0)" >out.log 2>&1
    run backup "$(url 1 shop)" full --compress
    run put "$(url 0 shop)" notes second 2
    run backup "$(url 1 shop)" later --since full
    refuses 'another database' backup "$(url 0 shop)" wrong --since full
    refuses 'no database nothing' backup "$(url 1 nothing)" wrong
    [ -z "$(find . -name 'wrong*')" ] || fail "a failed backup leaves a file"
    run restore ordinary full later
    run put ordinary notes third 3
    expect 3 count ordinary notes
    expect 4000 index count ordinary by_n

    "$kiln" backup "$(url 0 shop)" - | run restore "$(url 0 twin)" -
    expect 4000 index count "$(url 0 twin)" by_n
    head -c 20000 full >short
    refuses 'truncated' restore "$(url 0 bad)" short
    refuses 'not a kiln backup' restore "$(url 0 bad)" orders.json
    refuses 'incremental' restore "$(url 0 bad)" later
    ends_with 'already has' 0 'kiln.backup redis' 'kiln.restore begin left' || fail "two streams"
    ends_with 'has no backup' 0 'kiln.restore begin left' 'kiln.backup next' || fail "no backup"
    { echo 'kiln.restore begin left' && head -c 9000 full | od -An -v -tx1 | tr -d '\n' |
        sed 's/ /\\x/g; s/.*/kiln.restore data "&"\n/'; } | ask 0 >left.log
    soon has_only 0 2

    run cluster promote "$(address 0)" 2
    run cluster demote "$(address 0)" 1
    refuses 'no quorum' cluster demote "$(address 0)" 2
    host_lose "${pids[0]}"
    soon replies OK 1 set alone yes
    run put "$(url 1 shop)" notes alone yes
    crash 0

    run backup "$(url 1)" redis
    mkdir 2
    run restore 2/db redis
    node_start 2 --new
    soon replies yes 2 get alone
    has_logged 2 'also had the database shop' || fail "the missing database is not named"
    run restore "$(url 2 shop)" full
    expect 1 get "$(url 2 shop)" notes first
}

survivor() {
    local long before
    long=$(printf '%02000d' 7)
    shop_make
    node_start 0 --new --election 2s
    node_start 1 --election 2s
    nodes_join 0 1
    run copy shop "$(url 0 shop)"
    # The copy returns when its first node has it.  A later commit needs both voters.
    soon has_logged 0 'database shop: node 2 has caught up'
    run put "$(url 0 shop)" notes late yes --create
    soon replies OK 0 -c set greeting hello ex 100000
    soon replies OK 0 -c set "$long" long
    soon replies 100001 0 -c setrange large 100000 x
    ask 0 -c kiln.put fruit apple red >put.log
    refuses 'is running' cluster recover 1 2
    crash 0
    crash 1

    before=$(find 1 -type f -exec cksum {} + | sort)
    refuses "later entries in the node's log" count 1/databases/shop orders
    expect 4000 count 1/databases/shop orders --stale
    run check 1
    [ "$(grep -c '^ok$' out.log)" = 2 ] || fail "kiln check does not cover both databases"
    run list 1 --stale
    has_logged err '1/databases/shop' || fail "kiln list does not name the database"
    run stat 1/databases/shop
    echo 'count orders' | expect 4000 shell 1/databases/shop --read-only --stale
    run backup 1/databases/shop stopped --stale
    run restore from_backup stopped
    run copy 1/databases/shop from_copy --stale
    run put from_backup notes k v --create
    run put from_copy notes k v --create
    # A database that a program has created by mistake must not hide the node's own.
    cp -a 1 mistaken
    for replica in mistaken/databases/shop*; do
        mv "$replica" mistaken/replica
    done
    mv mistaken/replica mistaken/databases/shop.0123456789abcdef
    run put mistaken/databases/shop notes k v --create
    expect 4000 count mistaken/databases/shop orders --stale
    run put mistaken notes k v --create
    refuses "is a node's directory" backup mistaken empty
    rm -rf mistaken
    run cluster recover 1 2
    has_logged out 'May be lost' || fail "no report"
    refuses 'already exists' cluster recover 1 2
    [ "$(find 1 -type f -exec cksum {} + | sort)" = "$before" ] || fail "the survivor was changed"
    refuses 'can only read it' put 1/databases/shop notes k v
    expect yes get 2/databases/shop notes late

    (umask 022 && run cluster extract 2 plain) || fail "kiln cluster extract has failed"
    [ -z "$(find plain -perm /077)" ] || fail "the extract of a private node is not private"
    expect hello get plain strings greeting
    expect 1 count plain expiry
    expect red get plain items.fruit apple
    expect "$long" get plain overflow 1.key
    [ "$("$kiln" get plain strings large --raw | tr -d '\0')" = x ] || fail "the large value"
    refuses 'does not hold the Redis data' cluster extract shop nothing

    # A survivor without its log must not become a cluster without its databases.
    mv 0/log lost
    timeout 20 "$KILN_BUILD/bin/kilnd" --dir 0 --listen "$(address 0)" --new 2>refused.log
    has_logged refused 'use kiln cluster recover' || fail "kilnd accepts a survivor's databases"
    rm -r 0/log
    refuses '--without-log' cluster recover 0 bare
    "$kiln" cluster recover 0 bare --without-log >out.log
    [ $? = 6 ] || fail "no exit status for losses"

    timeout 20 "$KILN_BUILD/bin/kilnd" --dir 2 --listen "$(address 0)" 2>refused.log
    has_logged refused 'recovered or restored, start it with --new' || fail "no advice for a recovered node"
    refuses "write $(url 0 shop)" list "$(address 0)/shop"
    refuses "write $(url 0 shop)" put "$(address 0)/shop" notes k v --create

    node_start 2 --new
    node_start 3
    nodes_join 2 3
    soon replies hello 2 -c get greeting
    run put "$(url 3 shop)" notes again yes
    node_stop 2
    node_start 2
    expect 2 count "$(url 2 shop)" notes
    soon prints 4000 index count "$(url 3 shop)" by_n --stale
    run cluster drop "$(address 2)" shop
    soon has_only 2 0
}

[ $# -gt 0 ] || set -- backups_and_replicas survivor
for name; do
    mkdir "$name" && cd "$name" || exit 1
    "$name"
    nodes_kill
    cd .. || exit 1
done
