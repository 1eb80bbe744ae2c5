#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# mk/demo_partitions.sh BUILD COUNT -- load a partitioned database on six nodes.  During the load,
# kill one node and add a seventh.  Then verify every record on every copy.  Files go into TMPDIR.
set -eu
count=$2
# shellcheck source=mk/demo_nodes.sh
. "$(dirname "$0")/demo_nodes.sh"
options=(--cache 64m)

step() { printf '\n== %s\n' "$*"; }

# show PROGRAM ARGUMENT... -- print a command, and run it
show() {
    echo "\$ $*"
    "$bin/$1" "${@:2}"
}

step "Six nodes in three zones"
start_new --new "${options[@]}"
first=$address
show kiln cluster set "$first" 1 --zone a
for zone in b c a b c; do
    start_new "${options[@]}"
    "$bin/kiln" cluster add "$first" "$address" --zone $zone >/dev/null
    echo "$address has joined in zone $zone"
done
victim=$address
start_new "${options[@]}"
seventh=$address

step "A load into 24 partitions with 3 copies each"
show gigatest "$count" --cluster "$first" --partitions 24 --copies 3 --index name,age --interval 1 \
    >"$dir/load.txt" &
load=$!
await $load "$dir/load.txt" ' objects'
cat "$dir/load.txt"
shown=$(wc -l <"$dir/load.txt")

step "kill -9 of node 6, $victim"
node_kill "$victim"

step "A seventh node joins, and takes its share"
show kiln cluster add "$first" "$seventh" --zone a

step "Meanwhile, the load"
tail -n +$((shown + 1)) -s 0.1 -f --pid=$load "$dir/load.txt" &
follow=$!
wait $load
wait $follow

step "Node 6 starts again, and every copy is verified"
start "${victim#*:}" "${options[@]}"
show gigatest --verify --cluster "$first"
show kiln cluster status "$first"
