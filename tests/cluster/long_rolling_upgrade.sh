#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A cluster of release 26080bd is upgraded one node at a time and loses no write. Snapshots pass
# between the releases in both directions. The release is built from the git history, unless
# KILN_RELEASE_KILND names its kilnd.
set -u
here=$(dirname "$(realpath "$0")")
# shellcheck source=/dev/null
. "$here/support/nodes.sh"

release=26080bd
old=${KILN_RELEASE_KILND:-$PWD/release/build/bin/kilnd}
if [ -z "${KILN_RELEASE_KILND:-}" ]; then
    if ! git -C "$here" cat-file -e "$release^{commit}" 2>/dev/null; then
        echo "NOT RUN: the git history does not have $release"
        exit 77
    fi
    mkdir -p release/build
    git -C "$here/../.." archive $release | tar -x -C release || exit 1
    cp -r "$KILN_BUILD/libraft" release/build/ 2>/dev/null # saves the download
    env -u MAKEFLAGS make -s -j2 -C release BUILD=build build/bin/kilnd >build.log 2>&1 ||
        fail "cannot build $release"
fi

round=0 pids=()

has_every_round() {
    local n
    for n in $(seq $round); do
        [ "$(printf 'readonly\nget kept%s\nexists gone%s\n' "$n" "$n" | ask "$1" | xargs)" = \
            "OK $n 0" ] || return 1
    done
}

# Each of the given nodes leads and writes in turn, and all of them must have every write.
lead_in_turn() {
    local leader node
    for leader; do
        soon "$KILN_BUILD/bin/kiln" cluster transfer "$(address "$leader")" $((leader + 1)) \
            >transfer.log
        round=$((round + 1))
        soon replies OK "$leader" -c mset "kept$round" $round
        soon replies OK "$leader" -c set "gone$round" 1
        soon replies '' "$leader" -c getdel "gone$round"
        for node; do soon has_every_round "$node"; done
    done
}

upgrade() {
    node_stop "$1"
    node_start "$1" --election 1s --log-max 64k
}

program=$old node_start 0 --new --election 1s --log-max 64k
soon fill 0 1000
program=$old node_start 1 --election 1s --log-max 64k
program=$old node_start 2 --election 1s --log-max 64k
nodes_join 0 1 2
lead_in_turn 1 2 0

node_start 3 --election 1s
nodes_join 0 3
has_logged 3 'installed a snapshot' || fail "the new release got no snapshot from the old one"
upgrade 0
lead_in_turn 1 2 3 0

program=$old node_start 4 --election 1s
nodes_join 0 4
has_logged 4 'installed a snapshot' || fail "the old release got no snapshot from the new one"
"$KILN_BUILD/bin/kiln" cluster demote "$(address 0)" 4 >demote.log 2>&1 &&
    fail "a read replica is accepted before every member is upgraded"
has_logged demote 'upgrade it' || fail "the refusal does not name the cause"
for node in 1 2 4; do
    if [ $node = 4 ]; then # the directory of an old node, after a crash
        { kill -9 "${pids[4]}" && wait "${pids[4]}"; } 2>/dev/null
        "$KILN_BUILD/bin/kiln" cluster recover 4 recovered >recover.log 2>&1 || fail "recover"
        has_logged recover "Redis data: $((1000 + round)) keys" || fail "keys were lost"
        program=$old node_start 4 --election 1s
    fi
    upgrade $node
    lead_in_turn 0 1 2 3 4
done
"$KILN_BUILD/bin/kiln" cluster demote "$(address 0)" 5 >demote.log 2>&1 || fail "demote"
lead_in_turn 0 1 2 3
for node in 0 1 2 3 4; do
    soon replies $((1000 + round)) "$node" -c dbsize
done
