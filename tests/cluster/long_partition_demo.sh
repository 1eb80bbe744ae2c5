#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The demo of a partitioned database survives a killed node, moves copies, and verifies all three.
set -eu
mkdir stage
TMPDIR=$PWD/stage "$KILN_SRC/mk/demo_partitions.sh" "$KILN_BUILD" 120k | tee out.txt
grep -q 'loaded 120000 objects' out.txt
grep -q '^8 moves done' out.txt
[ "$(awk '/^verified on / { nodes++; records += $4 } END { print nodes, records }' out.txt)" = '7 360000' ]
[ -z "$(ls stage)" ]
