#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# examples/replicated.c in three processes.  The leader is killed, and no acknowledged record is
# lost.  A kilnd then takes over the killed node's directory, and gives the database its quorum.
set -eu
# shellcheck source=tests/cluster/support/lost_hosts.sh
. "$KILN_SRC/tests/cluster/support/lost_hosts.sh"
pids=()
trap 'kill -9 "${pids[@]}" 2>/dev/null || true' EXIT
mapfile -t ports < <(for _ in 0 1 2 3; do python3 "$KILN_SRC/tests/cluster/support/ports.py"; done)

# start N [new]
start() {
    local descriptor
    rm -f "in$1" "out$1"
    mkfifo "in$1" "out$1"
    "$KILN_BUILD/examples/replicated" "node$1" "127.0.0.1:${ports[$1]}" "${@:2}" <"in$1" >"out$1" &
    pids[$1]=$!
    exec {descriptor}>"in$1"
    inputs[$1]=$descriptor
    exec {descriptor}<"out$1"
    outputs[$1]=$descriptor
}

# ask N COMMAND -- sets $reply
ask() {
    echo "$2" >&"${inputs[$1]}"
    read -r -t 120 -u "${outputs[$1]}" reply
}

# await N COMMAND PATTERN -- repeat the command until the reply matches
await() {
    for _ in {1..600}; do
        ask "$1" "$2"
        # shellcheck disable=SC2053
        [[ $reply == $3 ]] && return
        sleep 0.1
    done
    echo "FAULT: node $1 answers '$2' with '$reply', not '$3'"
    exit 1
}

# sign N NAME -- a busy machine may cause an election at any time
sign() {
    for _ in {1..20}; do
        await "$1" lead ok
        ask "$1" "sign $2"
        [ "$reply" = ok ] && return
    done
    echo "FAULT: node $1 cannot commit: $reply"
    exit 1
}

crash() { host_reap "${pids[$1]}"; }

start 0 new
start 1
start 2
sign 0 Cleo
await 0 "join 127.0.0.1:${ports[1]}" ok
await 0 "join 127.0.0.1:${ports[2]}" ok
sign 0 Ada
host_lose "${pids[0]}"
sign 1 Bob
crash 0
await 2 list "Ada Bob Cleo ok"

"$KILN_BUILD/bin/kilnd" --dir node0 --listen "127.0.0.1:${ports[3]}" \
    --peer-listen "127.0.0.1:${ports[0]}" 2>kilnd.log &
pids[0]=$!
crash 2
sign 1 Dan

# The commands that only read work while an embedded node leads the cluster.  A join asks to lead.
await 1 "join 127.0.0.1:${ports[0]}" ok
cluster() { "$KILN_BUILD/bin/kiln" cluster "$1" "127.0.0.1:${ports[3]}" "${@:2}" --timeout 60s; }
[[ $(cluster where book key) = 'database book is not partitioned'* ]]
[[ $(cluster list) = book* ]]
crash 0
crash 1

start 0
start 2
await 2 list "Ada Bob Cleo Dan ok"
await 0 list "Ada Bob Cleo Dan ok"
