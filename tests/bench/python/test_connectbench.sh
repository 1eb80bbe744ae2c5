#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Each row runs at a small scale.  A request that only reads writes nothing; no time is checked.
set -eu
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
python3 -B "$KILN_SRC/tests/bench/python/connectbench.py" --scale 0.02 --rounds 1 | tee table.txt
[ "$(grep -c '^request-select.* 0$' table.txt)" -eq 3 ] || { echo "FAULT: a reader has written"; exit 1; }
grep -q '^idle connections 4: ' table.txt || { echo "FAULT: the last row is missing"; exit 1; }
