#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Each workload runs at a small scale, and gives the result of sqlite3.  No figure is checked.
set -eu
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
python3 -B "$KILN_SRC/tests/bench/python/driverbench.py" --scale 0.002 --rounds 1 | tee table.txt
grep -q '^key-get-batch ' table.txt || { echo "FAULT: the last row is missing"; exit 1; }
