#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The benchmark of partitioned databases measures each row at a tiny size, loses no record, and
# leaves no files.  No time or rate is judged.
set -eu -o pipefail
mkdir nodes
python3 -B "$KILN_SRC/tests/bench/cluster/partitionbench.py" --build "$KILN_BUILD" --dir nodes \
    --nodes 3,4 --partitions 8 --scale 0.01 --seconds 0.2 --rounds 1 | tee table.txt
grep -q 'acknowledged records lost .* met$' table.txt
grep -q 'failed requests .* met$' table.txt
[ -z "$(ls nodes)" ]
