#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The benchmark of transactions across partitions measures each of kiln's rows briefly, and leaves
# no files.  No rate is judged.
set -eu -o pipefail
mkdir nodes
python3 -B "$KILN_SRC/tests/bench/cluster/acrossbench.py" --build "$KILN_BUILD" --dir nodes \
    --no-peers --seconds 0.3 --rounds 1 | tee table.txt
[ "$(grep -c '[1-9][0-9,]*/s  one partition' table.txt)" -eq 2 ]
[ -z "$(ls nodes)" ]
python3 -B "$KILN_SRC/tests/bench/cluster/acrossbench.py" --build "$KILN_BUILD" --dir nodes \
    --against "$KILN_BUILD/bin/kilnd" --seconds 0.5 --rounds 1 | tee table.txt
[ "$(grep -c '[1-9][0-9,]*\(/s\| us\)  the other kilnd' table.txt)" -eq 2 ]
python3 -B "$KILN_SRC/tests/bench/cluster/splitbench.py" --build "$KILN_BUILD" --dir nodes \
    --size 8m --seconds 0.5 | tee table.txt
[ "$(grep -c '[1-9][0-9,]*/s  before' table.txt)" -eq 2 ]
[ -z "$(ls nodes)" ]
