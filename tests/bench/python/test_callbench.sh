#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Each call runs on a few items, and gives the peer's result.  No figure is checked.
set -eu
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
/usr/bin/python3 -c 'import lmdb' 2>/dev/null || { echo "python3-lmdb is not installed"; exit 77; }
/usr/bin/python3 -B "$KILN_SRC/tests/bench/python/callbench.py" --scale 0.01 --rounds 1 | tee table.txt
grep -q ' calls: median ' table.txt || { echo "FAULT: the summary is missing"; exit 1; }
