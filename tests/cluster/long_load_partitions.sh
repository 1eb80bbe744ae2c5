#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A load of many files into 8 partitions, each with a copy on three nodes, stores each row once.
# It survives the kill of a node.  Later it is killed itself, and continues while the node returns.
# KILN_LOAD_KEY names a partition key, such as customer:int; support/load_files.sh has the sizes.
# shellcheck source=/dev/null
set -u
. "$KILN_SRC/tests/cluster/support/nodes.sh"
. "$KILN_SRC/tests/cluster/support/load_files.sh"
declare rows generator # of load_files.sh
declare -a pids        # of nodes.sh
kiln=$KILN_BUILD/bin/kiln partitions=8

node_start 0 --new
node_start 1
node_start 2
nodes_join 0 1 2
db=kiln://$(address 0),$(address 1),$(address 2)/shop
"$kiln" cluster create "$(address 0)" shop --partitions $partitions --copies 3 >create.log 2>&1 ||
    fail "create"
if [ -n "${KILN_LOAD_KEY:-}" ]; then
    "$kiln" container define "$db" orders --partition-key "$KILN_LOAD_KEY" || fail "the key"
fi

watched_load "$((rows * 4 / 10)):${pids[1]},$((rows / 2))" "$db" --timeout 120s
wait "${pids[1]}" 2>/dev/null
node_start 1
watched_load '' "$db" --timeout 120s
for node in 0 1 2; do
    echo "node $node: peak memory" \
        "$(awk '/VmHWM/ { print int($2 / 1024) }' "/proc/${pids[$node]}/status") MiB," \
        "directory $(du -sm $node 2>/dev/null | cut -f1) MiB"
done

"$kiln" backup "$db" set --timeout 120s >backup.log 2>&1 || fail "the backup"
nodes_kill
count=0 checksum=0
for ((partition = 0; partition < partitions; partition++)); do
    "$kiln" restore copy "set/$partition.backup" >copy.log 2>&1 || fail "restoring $partition"
    read -r part_count part_checksum < <("$generator" stored copy orders) || fail "reading it"
    count=$((count + part_count)) checksum=$((checksum + 0x$part_checksum))
    rm -r copy
done
load_verify "$(printf '%d %016x' $count $checksum)"
