#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# 200,000 generated statements give the results of native tables.  If NEW_SQLITE names a folder with
# another libsqlite3.so.0, they also run with that version.
set -eu
export SQL_WRITES_SEEDS=1-1000
"$KILN_BUILD/tests/unit/sql/test_sql_writes"
[ -z "${NEW_SQLITE:-}" ] || LD_LIBRARY_PATH=$NEW_SQLITE "$KILN_BUILD/tests/unit/sql/test_sql_writes"
