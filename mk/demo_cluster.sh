#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/demo_cluster.sh BUILD COUNT -- load indexed records into three nodes, kill the leader during
# the load, and verify every record and index entry on every node.  Files go into TMPDIR.
set -eu
count=$2
# shellcheck source=mk/demo_nodes.sh
. "$(dirname "$0")/demo_nodes.sh"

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
for _ in $(seq 600); do
    leader=$("$bin/kiln" cluster list "$nodes" | cut -f 2)
    [ "$leader" = - ] || break # during an election
    sleep 0.1
done
kill -CONT $load 2>/dev/null || :
echo "kill -9 of the leader, $leader"
node_kill "$leader"
tail -n +1 -s 0.1 -f --pid=$load "$dir/load.txt" &
follow=$!
wait $load
wait $follow

echo "$leader starts again, and each node's own replica is verified"
start "${leader#*:}"
"$bin/gigatest" --verify --cluster "$nodes"
