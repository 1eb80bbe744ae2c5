#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The benchmark of DB-API programs on a cluster measures each of kiln's rows briefly, and leaves no
# files.  No figure is checked.
set -eu -o pipefail
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
mkdir servers
python3 -B "$KILN_SRC/tests/bench/python/serverbench.py" --dir servers --no-peers --seconds 0.3 \
    --rounds 1 --clients 2 --warehouses 1 --scale 0.005 --partitions 4 2 | tee table.txt
[ "$(grep -c '^\(SELECT\|TPC-C\|upsert\).* [1-9][0-9,]*\(/s\| us\)' table.txt)" -eq 5 ]
/usr/bin/python3 -B "$KILN_SRC/tests/bench/python/serverbench.py" --delay --dir servers --no-peers \
    --seconds 0.3 --rounds 1 --clients 1 --warehouses 1 --scale 0.005 --partitions 4 2 |
    tee delay.txt
[ "$(cut -s -d: -f1 delay.txt | sort -u | wc -l)" -eq 13 ]
[ -z "$(ls servers)" ]
