#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Each shape runs on small tables, and gives the result of sqlite3.  No figure is checked.
set -eu
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
for set in shapes tuned fresh; do
    python3 -B "$KILN_SRC/tests/bench/python/shapebench.py" --set $set --rows 400 --rounds 1 \
        --seconds 0 | tee table.txt
    grep -q ' shapes: median ' table.txt || { echo "FAULT: the summary is missing"; exit 1; }
done
