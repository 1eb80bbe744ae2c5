#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Each row runs at a small scale; no time is checked.
set -eu
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
python3 -B "$KILN_SRC/tests/bench/python/startbench.py" --scale 0.02 --rounds 1 | tee table.txt
[ "$(grep -c '^start-' table.txt)" -eq 11 ] || { echo "FAULT: a row is missing"; exit 1; }
