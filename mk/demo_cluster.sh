#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/demo_cluster.sh BUILD COUNT -- load indexed records into three nodes, kill the leader during
# the load, and verify every record and index entry on every node.  Files go into TMPDIR.
set -eu
bin=$1/bin
count=$2
dir=$(mktemp -d "${TMPDIR:-/var/tmp}/kiln-demo-XXXXXX")
declare -A pids

clean() {
    # shellcheck disable=SC2046 # one word for each process
    kill -9 $(jobs -p) 2>/dev/null || :
    wait 2>/dev/null
    rm -rf "$dir"
}
trap clean EXIT
trap 'exit 130' INT TERM HUP

# await PID FILE PATTERN -- fails if the process ends without writing it, or after a minute
await() {
    for _ in $(seq 6000); do
        grep -qs "$3" "$2" && return 0
        kill -0 "$1" 2>/dev/null || break
        sleep 0.01
    done
    grep -qs "$3" "$2"
}

# start PORT [OPTION...]
start() {
    local port=$1
    shift
    rm -f "$dir/$port.log"
    "$bin/kilnd" --dir "$dir/$port" --listen "127.0.0.1:$port" \
        --peer-listen "127.0.0.1:$((port + 1))" "$@" 2>"$dir/$port.log" &
    pids[$port]=$!
    await $! "$dir/$port.log" 'ready to accept'
}

# Sets `address`.  The ports lie below those that the system gives to outgoing connections.
start_new() {
    for _ in 1 2 3 4 5 6 7 8; do
        port=$((12000 + RANDOM % 9000 * 2))
        address=127.0.0.1:$port
        [ -e "$dir/$port.log" ] || ! start "$port" "$@" || return 0
    done
    cat "$dir/$port.log" >&2
    return 1
}

start_new --new
nodes=$address
for _ in 2 3; do
    start_new
    "$bin/kiln" cluster join "$nodes" "$address"
    nodes=$nodes,$address
done

echo "gigatest $count --cluster $nodes --index name,age"
"$bin/gigatest" "$count" --cluster "$nodes" --index name,age --interval 0.5 >"$dir/load.txt" &
load=$!
await $load "$dir/load.txt" 'objects'
# The load is suspended while its leader is looked up, so that a short one cannot finish first.
kill -STOP $load 2>/dev/null || :
leader=$("$bin/kiln" cluster list "$nodes" | cut -f 2)
kill -CONT $load 2>/dev/null || :
echo "kill -9 of the leader, $leader"
{ kill -9 "${pids[${leader#*:}]}" && wait "${pids[${leader#*:}]}"; } 2>/dev/null || :
tail -n +1 -s 0.1 -f --pid=$load "$dir/load.txt" &
follow=$!
wait $load
wait $follow

echo "$leader starts again, and each node's own replica is verified"
start "${leader#*:}"
"$bin/gigatest" --verify --cluster "$nodes"
