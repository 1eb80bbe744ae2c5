#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The benchmark's queries give SQLite's results at a small scale, with each set of indexes.
# No figure is checked.
set -eu
for indexes in 0 1 2; do
    mkdir "$indexes"
    "$KILN_BUILD/tests/bench/sql/sqlbench" "$KILN_SRC/tests/bench/sql" "$indexes" \
        --scale 0.003 --rounds 1 --indexes "$indexes" | tee table.txt
    [ "$(grep -c '^[0-9]' table.txt)" = 22 ] || { echo "FAULT: a query is missing"; exit 1; }
    rm -r "$indexes"
done
