#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# gigatest --cluster completes a load whose leader is killed, and verifies it on all three nodes.
set -eu
mkdir stage
TMPDIR=$PWD/stage "$KILN_SRC/mk/demo_cluster.sh" "$KILN_BUILD" 20k | tee out.txt
grep -q 'loaded 20000 objects' out.txt
[ "$(grep -c '^verified on .*: 20000 records, 40000 index entries$' out.txt)" -eq 3 ]
[ -z "$(ls stage)" ]
