# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# kilnd processes for shell tests. Node N lives in the directory N and logs to N.log.
# shellcheck source=tests/cluster/support/lost_hosts.sh
. "$(dirname "${BASH_SOURCE[0]}")/lost_hosts.sh"
kiln=$KILN_BUILD/bin/kiln
kilnd=$KILN_BUILD/bin/kilnd
pids=() ports=()

nodes_kill() {
    [ ${#pids[@]} -eq 0 ] || { kill -9 "${pids[@]}" && wait "${pids[@]}"; } 2>/dev/null
    pids=() ports=()
}
trap nodes_kill EXIT

fail() {
    echo "FAULT: $*"
    tail -n 15 ./*.log
    exit 1
}

# soon COMMAND... -- retries the command, and fails the test after a minute
soon() {
    local end=$((SECONDS + 60))
    until "$@"; do
        [ $SECONDS -lt $end ] || fail "timed out: $*"
        sleep 0.05
    done
}

address() { echo "127.0.0.1:${ports[$1]}"; }
ask() { timeout 60 redis-cli -p "${ports[$1]}" "${@:2}" 2>&1; }
replies() { [ "$(ask "${@:2}")" = "$1" ]; } # REPLY NODE COMMAND...
has_logged() { grep -qF -e "$2" "$1.log"; }
is_listening() { { : <>"/dev/tcp/127.0.0.1/$1"; } 2>/dev/null; }

# node_start NODE ARGUMENT... -- runs $program, or else kilnd; a restarted node keeps its port
node_start() {
    local port
    while [ -z "${ports[$1]:-}" ]; do
        port=$((5000 + RANDOM % 900))
        is_listening $port || is_listening $((port + 10000)) || ports[$1]=$port
    done
    "${program:-$kilnd}" --dir "$1" --listen "$(address "$1")" "${@:2}" 2>>"$1.log" &
    pids[$1]=$!
    soon replies PONG "$1" ping
}

node_stop() {
    kill "${pids[$1]}"
    wait "${pids[$1]}" || fail "node $1 exited with status $?"
    unset "pids[$1]"
}

# nodes_join NODE... -- to the cluster of the first one
nodes_join() {
    local node addresses=()
    for node; do addresses+=("$(address "$node")"); done
    "$kiln" cluster join "${addresses[@]}" --timeout 60s >join.log 2>&1 || fail "join $*"
}

# fill NODE COUNT -- writes COUNT keys of 8,000 bytes
fill() {
    seq "$2" | sed "s/.*/SET k& $(printf '%08000d' 0)/" | ask "$1" --pipe | grep -q 'errors: 0,'
}
