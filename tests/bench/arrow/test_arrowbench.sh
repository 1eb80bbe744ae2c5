#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The benchmark runs, gets its frames back, and prints every row.  No time is checked.
set -eu
[ -n "${ARROW_PREFIX:-}" ] || { echo "set ARROW_PREFIX to an environment with pyarrow"; exit 77; }
[ -z "${KILN_SANITIZE:-}" ] || { echo "these libraries are not built for a sanitizer"; exit 77; }
"$ARROW_PREFIX/bin/python" -B "$KILN_SRC/tests/bench/arrow/arrowbench.py" --rows 3000 --rounds 1 >table.txt
cat table.txt
[ "$(grep -c ' kiln .* DuckDB .* cost ' table.txt)" = 11 ]
[ "$(grep -c ' kiln .* SQLite .* cost ' table.txt)" = 4 ]
