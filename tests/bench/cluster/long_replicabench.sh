#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The benchmark of replicated databases measures each row, for kiln alone and at a tiny size, and
# leaves no files.  No figure is judged.
set -eu -o pipefail
mkdir nodes
python3 -B "$KILN_SRC/tests/bench/cluster/replicabench.py" --build "$KILN_BUILD" --dir nodes \
    --no-peers --scale 0.01 --seconds 0.2 --rounds 1 --kills 1 --patience 120 | tee table.txt
[ "$(grep -cE '  [0-9][0-9,.]*(/s| ms| s| MiB)' table.txt)" -eq 19 ]
[ -z "$(ls nodes)" ]
