#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Each row runs among a few tables, and gives the result of sqlite3.  No figure is checked.
set -eu
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
python3 -B "$KILN_SRC/tests/bench/schema/schemabench.py" --tables 8 --count 2 --rounds 1 | tee table.txt
grep -q '^drop ' table.txt || { echo "FAULT: the last row is missing"; exit 1; }
