#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The benchmark of the cluster measures each of its rows, here of kiln alone and with tiny settings,
# and leaves nothing behind.  No figure is judged.
set -u
faults=0
rows=writes,reads,gaps,catch-up,snapshot,memory
lines=17
if command -v redis-benchmark >/dev/null 2>&1; then
    rows=$rows,pipelined
    lines=18
fi

mkdir nodes
python3 "$KILN_SRC/tests/bench/cluster/clusterbench.py" --build "$KILN_BUILD" --dir nodes \
    --no-peers --rows $rows --seconds 0.1 --kills 1 --keys 20k --cache 64m >table.txt || faults=1
cat table.txt
[ "$(grep -cE '  (over )?[0-9][0-9,.]*(/s| ms| s| MiB)' table.txt)" -eq $lines ] ||
    { echo "FAULT: the table has not $lines figures"; faults=1; }
[ -z "$(ls nodes)" ] || { echo "FAULT: files are left"; faults=1; }
exit $faults
