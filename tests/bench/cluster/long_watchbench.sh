#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The benchmark of the feed's readers measures each of kiln's rows briefly, and leaves no files.  No
# rate is judged.
set -eu -o pipefail
mkdir nodes
python3 -B "$KILN_SRC/tests/bench/cluster/watchbench.py" --build "$KILN_BUILD" --dir nodes \
    --no-peers --seconds 0.3 --rounds 1 | tee table.txt
[ "$(grep -c '[1-9][0-9,]*/s' table.txt)" -eq 3 ]
[ -z "$(ls nodes)" ]
