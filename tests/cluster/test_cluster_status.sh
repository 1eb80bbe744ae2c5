#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln cluster status, /health, transfer and the log cover every database and partition, by name.
# shellcheck source=tests/cluster/support/nodes.sh
. "$(dirname "$(realpath "$0")")/support/nodes.sh"

http_ports=()
start() {
    local port
    while [ -z "${http_ports[$1]:-}" ]; do
        port=$((7400 + $1 * 200 + RANDOM % 200))
        is_listening $port || http_ports[$1]=$port
    done
    node_start "$@" --election 1s --log-max 64k --cache 16m \
        --http-listen "127.0.0.1:${http_ports[$1]}"
}
url() { echo "kiln://$(address 0)/$1"; }
run() { "$kiln" "$@" >out.log 2>&1 || fail "kiln $*"; }

# status_is NODE EXIT_STATUS PATTERN
status_is() {
    "$kiln" cluster status "$(address "$1")" "${@:4}" >status.log 2>&1
    [ $? = "$2" ] && grep -qE -e "$3" status.log
}

# serves NODE PATH PATTERN...
serves() {
    local pattern
    { printf 'GET %s HTTP/1.0\r\n\r\n' "$2" >&3 && cat <&3; } \
        3<>"/dev/tcp/127.0.0.1/${http_ports[$1]}" >http.txt || return 1
    for pattern in "${@:3}"; do grep -qE -e "$pattern" http.txt || return 1; done
}

load() {
    head -c 600000 /dev/urandom | base64 -w 8000 | nl -n ln -w 1 >pairs.txt
    run load "$(url "$1")" c --replace <pairs.txt
}

# The stops write checkpoints, so the next load compacts the log past the third node.
# An election between the stops adds an entry to the other logs, which may then need snapshots too.
lagging_replica_is_reported() {
    node_stop 2
    load shop
    load shop
    node_stop 0 && start 0 --snapshot-rate 1k
    node_stop 1 && start 1 --snapshot-rate 1k
    load shop
    start 2
    soon has_logged 2 'fetching a snapshot of database shop'
    status_is 0 4 'shop (fetching|lagging)' || fail "status hides a replica without its data"
    soon status_is 0 4 'fetching a snapshot \(.*shop fetching'
    soon status_is 0 4 '"state": "fetching"' --json
    soon serves 2 /health ' 503 ' '^shop: fetching'
    soon serves 2 /metrics '^kiln_replicas_behind [1-3]$' \
        '^kiln_database_degraded_partitions\{database="shop"\} 1$'
    soon serves 0 /health ' 200 '
    node_stop 0 && start 0
    node_stop 1 && start 1
    soon status_is 0 0 '3 of 3 voters work'
    soon serves 2 /health ' 200 '
}

steady_writes_are_healthy() {
    local writer
    ask 0 -c -r -1 -i 0.002 kiln.txn shop keyput c k v >/dev/null &
    writer=$!
    for _ in 1 2 3 4 5; do soon status_is 0 0 '3 of 3 voters work'; done
    soon serves 0 /metrics '^kiln_disk_free_bytes [1-9]' \
        '^kiln_request_duration_seconds_count\{kind="batch"\} [1-9]' \
        '^kiln_request_duration_seconds_bucket\{kind="batch",le="10"\} [1-9]'
    kill $writer
    wait $writer
}

leads() { # NODE: the number of partitions that it leads
    ask 0 kiln.db status parts | grep -o '"number":[0-9]*,"leader":[0-9]*' | grep -c ":$(($1 + 1))$"
}
leads_partitions() { [ "$(leads "$1")" = "$2" ]; }

transfer_moves_every_database() {
    local node
    for node in 0 1 2; do
        run cluster transfer "$(address 0)" $((node + 1))
        run cluster list "$(address $node)"
        [ "$(grep -cE "^(shop|notes)\s$(address $node)$" out.log)" = 2 ] ||
            fail "node $node does not lead all databases"
        [ $node = 0 ] || soon leads_partitions $((node - 1)) 0
    done
    has_logged 0 'transferring leadership of database notes to node 2' || fail "no name in the log"
    grep -q 'partition parts\.[0-2] is led by' 1.log || fail "no partition in the log"
    ! grep -E 'group [0-9]{3}' ./[012].log || fail "a log names a group by its number"
}

# Nothing listens at the addresses that the nodes announce.
follower_alone_names_the_leader() {
    local node
    for node in 0 1 2; do
        node_stop $node
        start $node --announce "127.0.0.1:$((node + 1))"
    done
    for node in 0 1 2; do soon status_is $node 4 'node [123] leads'; done
    node_stop 0
    node_stop 1
    soon status_is 2 5 'NO LEADER'
}

start 0 --new
start 1
start 2
nodes_join 0 1 2
run put "$(url shop)" c k v --create
run put "$(url notes)" c k v --create
lagging_replica_is_reported
steady_writes_are_healthy
run cluster create "$(address 0)" parts --partitions 3 --copies 3
soon status_is 0 0 '3 of 3 voters work'
transfer_moves_every_database
follower_alone_names_the_leader
