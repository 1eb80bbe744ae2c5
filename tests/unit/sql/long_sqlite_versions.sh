#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The SQL tests with conda-forge's builds of SQLite: the oldest that kiln supports, one with default
# options, in which patterns match blobs, and the newest.  Arguments name other packages.
# The first run installs each in $KILN_BUILD/sqlite.
set -u
command -v micromamba >/dev/null || { echo "NOT RUN: there is no micromamba"; exit 77; }
unset KILN_TEST_LONG KILN_TEST_DIVISOR
[ $# -gt 0 ] || set -- sqlite=3.38 libsqlite=3.47 libsqlite
faults=0
for wanted; do
    prefix=$KILN_BUILD/sqlite/${wanted//[^a-z0-9.]/-}
    [ -e "$prefix/lib/libsqlite3.so.0" ] || HOME=${KILN_TEST_USER_HOME:-$HOME} \
        sh "$KILN_SRC/mk/conda_install.sh" "$prefix" "$wanted" || exit 1
    # Only SQLite is replaced, and not the compiler's libraries that come with it.
    mkdir -p "$prefix/only" && ln -sf ../lib/libsqlite3.so.0 "$prefix/only/"
    for test in "" _differential _comparisons _casts _rewriting _partial _writes _direct_writes \
        _attach; do
        LD_LIBRARY_PATH=$prefix/only "$KILN_BUILD/tests/unit/sql/test_sql$test" ||
            { echo "test_sql$test fails with $wanted"; faults=1; }
    done
done
exit $faults
