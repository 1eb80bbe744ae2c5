#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A million generated statements, most with keywords as names, give the results of native tables.
# If NEW_SQLITE names a folder with another libsqlite3.so.0, they also run with that version.
set -eu
unset KILN_TEST_LONG KILN_TEST_DIVISOR
first=${KILN_SEED:-1}

# 78,000, 24,000 and 38,400 statements
statements_run() {
    KILN_TEST_SCALE=26 "$KILN_BUILD/tests/unit/sql/test_sql_differential"
    KILN_TEST_SCALE=4 "$KILN_BUILD/tests/unit/sql/test_sql_comparisons"
    KILN_TEST_SCALE=4 "$KILN_BUILD/tests/unit/sql/test_sql_attach"
}

for step in {0..9}; do
    export KILN_SEED=$((first + step))
    statements_run
    [ -z "${NEW_SQLITE:-}" ] || LD_LIBRARY_PATH=$NEW_SQLITE statements_run
done
