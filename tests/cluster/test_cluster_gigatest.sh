#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# gigatest --cluster completes a load whose leader is killed, and verifies it on all three nodes.
set -eu
mkdir stage
TMPDIR=$PWD/stage "$KILN_SRC/mk/demo_cluster.sh" "$KILN_BUILD" 20k | tee out.txt
grep -q 'loaded 20000 objects' out.txt
[ "$(grep -c '^verified on .*: 20000 records, 40000 index entries$' out.txt)" -eq 3 ]
[ -z "$(ls stage)" ]

# With asynchronous commits, each of two threads flushes during the load and at its end.
set -- "$KILN_BUILD"
# shellcheck source=mk/demo_nodes.sh
. "$KILN_SRC/mk/demo_nodes.sh"
start_new --new
load() { "$bin/gigatest" --cluster "$address" --threads 2 "$@"; }
for partitions in '' '--partitions 3 --copies 1'; do
    # shellcheck disable=SC2086 # words on purpose
    load 123456 --durability lazy $partitions --overwrite --verify | tee out.txt
    grep -q 'loaded 123456 objects' out.txt
    grep -q '^verified on .*: 123456 records, 123456 index entries$' out.txt
done
load --resume 2>&1 | grep 'cannot resume a load with --durability lazy'
load --resume --durability lazy 2>&1 | grep 'it needs --durability full'
load --durability os 2>&1 | grep 'it is full or lazy'
