#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A backup, copy, export or count of a cluster has every acknowledged commit, or fails.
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
keys_load() { seq "$2" "$3" | sed "s/.*/&\t$(printf '%0500d' 0)/" | run load "$1" keys --create; }
holds() { # BACKUP... COUNT
    run restore restored "${@:1:$#-1}"
    expect "${!#}" count restored keys
    rm -r restored
}

members_that_lag() {
    node_start 0 --new --election 2s
    node_start 1 --election 2s
    node_start 2 --election 2s
    nodes_join 0 1 2
    run cluster create "$(address 0)" shop
    keys_load "$(url 0 shop)" 1 10
    run backup "$(url 2 shop)" full
    holds full 10

    crash 2
    refuses 'kiln cluster recover' count 2/databases/shop keys
    keys_load "$(url 0 shop)" 11 20000
    soon replies OK 0 set late yes
    node_start 2 --election 2s
    run backup "$(url 2 shop)" later --since full
    holds full later 20000
    run backup "$(url 2)" redis --redis
    run restore redis.db redis
    run cluster extract redis.db plain
    expect yes get plain strings late
    refuses 'belongs to a running node' count 2/databases/shop keys
    refuses 'belongs to a running node' backup 2/db wrong

    # A member that has stopped cleanly does not know what the others have acknowledged since.
    node_stop 2
    keys_load "$(url 0 shop)" 20001 20001
    refuses 'other members' count 2/databases/shop keys
    expect 20000 count 2/databases/shop keys --stale

    # The member looks fresh for some seconds after the others have gone.
    crash 0
    crash 1
    node_start 2 --election 2s
    refuses '--stale' backup "$(url 2 shop)" wrong --timeout 1s
    run backup "$(url 2 shop)" old --stale
    holds old 20000
    [ -z "$(find . -name 'wrong*')" ] || fail "a failed backup leaves a file"
}

# Node 1 stays up, so that only a confirmation by a quorum can show what it may lack.
member_without_a_quorum() {
    node_start 0 --new --election 2s
    node_start 1 --election 2s
    nodes_join 0 1
    run cluster create "$(address 0)" shop
    keys_load "$(url 0 shop)" 1 10
    run backup "$(url 1 shop)" full
    crash 0
    # The node itself refuses, and not only the command.
    ask 1 KILN.BACKUP DATABASE shop >reply.log
    grep -qE '^(NOTLEADER|TRYAGAIN|CLUSTERDOWN) ' reply.log || fail "it replies $(cat reply.log)"
    refuses 'no member can confirm' backup "$(url 1 shop)" wrong --timeout 3s
}

directory_of_a_single_node() {
    node_start 0 --new
    soon replies OK 0 set greeting hello
    run cluster create "$(address 0)" shop
    keys_load "$(url 0 shop)" 1 10
    crash 0
    for command in 'count 0/databases/shop keys' 'export 0/databases/shop' \
        'copy 0/databases/shop wrong' 'backup 0/databases/shop wrong' 'scan 0/databases/shop keys' \
        "backup $(echo 0/databases/shop.*) wrong --keep 1d"; do
        # shellcheck disable=SC2086
        refuses 'kiln cluster recover' $command
    done
    refuses 'kiln cluster recover' rescue 0/databases/shop wrong
    run rescue 0/databases/shop rescued --stale
    refuses 'kiln cluster recover' sql 0/databases/shop 'SELECT 1'
    cp -a 0/databases/shop.* alone
    refuses "without its node's log" count alone keys
    run check 0
    run cluster recover 0 recovered
    expect 10 count recovered/databases/shop keys

    node_start 0
    soon prints 10 count "$(url 0 shop)" keys
    node_stop 0
    expect 10 count 0/databases/shop keys
    refuses 'several databases' backup 0 wrong
    refuses 'several databases' copy 0 wrong
    refuses 'several databases' export 0
    run backup 0/db redis
}

whole_cluster() {
    node_start 0 --new
    soon replies OK 0 set greeting hello
    run backup "$(url 0)" no_database
    [ -f no_database ] || fail "the backup of Redis data alone is no file"
    run cluster create "$(address 0)" shop
    run cluster create "$(address 0)" parts --partitions 3 --copies 1
    run cluster create "$(address 0)" again
    keys_load "$(url 0 shop)" 1 100
    keys_load "$(url 0 parts)" 1 200
    run backup "$(url 0)" full
    refuses 'already exists' backup "$(url 0)" full
    refuses 'is a directory' backup "$(url 0)" -
    refuses 'not a backup of a cluster' backup "$(url 0)" wrong --since no_database
    refuses 'must end with /DATABASE' export "$(url 0)"

    keys_load "$(url 0 shop)" 101 110
    keys_load "$(url 0 parts)" 201 220
    run cluster drop "$(address 0)" again
    run cluster create "$(address 0)" again
    run cluster create "$(address 0)" late
    keys_load "$(url 0 again)" 1 3
    keys_load "$(url 0 late)" 1 4
    soon replies OK 0 set greeting goodbye
    run backup "$(url 0)/" later --since full
    has_logged out 'database shop, incremental' || fail "shop is saved in full"
    run backup verify full later --json
    has_logged out '"verified": true' || fail "no JSON"
    refuses 'is not based on' backup verify later full
    refuses 'is incremental' restore "$(url 0)" later
    refuses 'already exists' restore "$(url 0)" full
    refuses 'several databases' restore wrong full
    refuses 'has no database late' restore "$(url 0 late)" full
    holds full/databases/shop 100
    node_stop 0

    mkdir 1
    run restore 1/db full later
    node_start 1 --new
    soon replies goodbye 1 get greeting
    run restore "$(url 1)" full later
    for pair in shop:110 parts:220 again:3 late:4; do
        expect "${pair#*:}" count "$(url 1 "${pair%:*}")" keys
    done
    node_stop 1

    node_start 2 --new
    refuses 'also has Redis keys or users' restore "$(url 2)" full
    expect '' cluster list "$(address 2)"
    run restore "$(url 2)" full --accept-loss
    expect 200 count "$(url 2 parts)" keys
    run restore "$(url 2 late)" full later
    expect 4 count "$(url 2 late)" keys

    cp -a full damaged && rm -r damaged/databases/parts
    refuses 'parts' backup verify damaged
    rm -r damaged && cp -a full damaged && cp later/databases/again damaged/databases/again
    refuses 'not the backup that the manifest lists' backup verify damaged
    rm -r damaged && cp -a full damaged && truncate -s -9 damaged/databases/shop
    refuses 'truncated' backup verify damaged
    truncate -s -1 damaged/manifest
    refuses 'is damaged' backup info damaged
    [ -z "$(find . -name 'wrong*')" ] || fail "a failed command leaves a file"
}

users_of_a_cluster() {
    echo the-password-of-the-nodes >password && chmod 600 password
    local -x KILN_PASSWORD_FILE=password REDISCLI_AUTH=the-password-of-the-nodes
    node_start 0 --new --password-file password
    soon replies 0 0 dbsize
    run cluster create "$(address 0)" shop
    run cluster user add "$(address 0)" first shop=write <password
    run backup "$(url 0)" full
    run cluster user add "$(address 0)" second shop=read <password
    run backup "$(url 0)" later --since full
    node_stop 0

    node_start 1 --new --password-file password
    refuses 'also has Redis keys or users' restore "$(url 1)" full
    node_stop 1

    mkdir 2 3
    run restore 2/db full
    node_start 2 --new --password-file password
    refuses 'not founded on this backup' restore "$(url 2)" full later
    run restore "$(url 2)" full
    node_stop 2

    run restore 3/db full later
    node_start 3 --new --password-file password
    run restore "$(url 3)" full later
    expect $'first\tshop=write\nsecond\tshop=read' cluster user list "$(address 3)"
}

golden_bundle() {
    local golden=$KILN_SRC/tests/golden/bundle1
    run backup verify "$golden/full" "$golden/more"
    mkdir 0
    run restore 0/db "$golden/full" "$golden/more"
    node_start 0 --new
    soon replies hello 0 get greeting
    run restore "$(url 0)" "$golden/full" "$golden/more"
    expect 2 count "$(url 0 shop)" notes
    expect 2 count "$(url 0 parts)" notes
}

import_that_would_change_data() {
    node_start 0 --new
    soon replies OK 0 set greeting hello
    run cluster create "$(address 0)" parts --partitions 2 --copies 1
    run container define source orders --create --versions
    run record put source orders '{"n":1}' --create
    run record patch source orders 1 n=2
    "$kiln" export source >source.export
    refuses 'cannot keep their versions' import "$(url 0 parts)" source.export
    refuses 'no collection or container' count "$(url 0 parts)" orders
    run import "$(url 0 parts)" source.export --accept-loss
    expect 1 count "$(url 0 parts)" orders

    run record put loaded altered '{"a":1}' --create
    run sql loaded 'ALTER TABLE altered ADD COLUMN b INT NOT NULL DEFAULT 3 CHECK (b > 0)'
    "$kiln" export loaded >loaded.export
    run cluster create "$(address 0)" tables --partitions 2 --copies 1
    run import "$(url 0 tables)" loaded.export
    refuses 'CHECK' sql "$(url 0 tables)" 'UPDATE altered SET b = -1'
    run sql "$(url 0 tables)" 'INSERT INTO altered(a) VALUES (2)'
    run sql "$(url 0 tables)" 'SELECT sum(b) AS total FROM altered' --json
    has_logged out '"total":6' || fail "the default is lost"
}

[ $# -gt 0 ] || set -- members_that_lag member_without_a_quorum directory_of_a_single_node \
    whole_cluster users_of_a_cluster golden_bundle import_that_would_change_data
for name; do
    mkdir "$name" && cd "$name" || exit 1
    "$name"
    nodes_kill
    cd .. || exit 1
done
