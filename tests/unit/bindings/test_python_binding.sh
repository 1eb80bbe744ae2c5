#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The package in bindings/python: its own tests with the system's Python, and its types.
# KILN_TEST_MODULE selects one module of the tests.  Some have scripts of their own.
set -u
package=$KILN_SRC/bindings/python
python=/usr/bin/python3
[ -x "$python" ] || python=python3
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln-cluster.so
export PYTHONPATH=$package PYTHONDONTWRITEBYTECODE=1
[ -f "$KILN_LIBRARY" ] || { echo "libkiln-cluster.so has not been built"; exit 1; }

case ${KILN_SANITIZE:-} in
'')
    [ -n "${KILN_TEST_MODULE:-}" ] ||
        mypy --strict --cache-dir "$KILN_BUILD/mypy" "$package/kiln" || exit 1
    ;;
*address*)
    # The runtime must be loaded first.  Python frees little at its exit, so leaks say nothing.
    LD_PRELOAD=$(ldd "$KILN_LIBRARY" | awk '/libasan/ { print $3 }')
    [ -n "$LD_PRELOAD" ] || { echo "the sanitizer has no shared runtime: nothing to test"; exit 0; }
    # greenlet throws C++ exceptions, and the runtime looks for their library only when it starts.
    LD_PRELOAD="$LD_PRELOAD libstdc++.so.6"
    export LD_PRELOAD PYTHONMALLOC=malloc ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0
    ;;
*thread*)
    echo "the interpreter's own locks are not built for this sanitizer: nothing to test"
    exit 0
    ;;
esac
modules=$(basename -s .py "$package"/tests/test_*.py |
    grep -v -x -e test_dbapi -e test_across -e test_splits -e test_partition_sql)
modules=${KILN_TEST_MODULE:-$modules}
# shellcheck disable=SC2086
PYTHONPATH=$package:$package/tests exec "$python" -X faulthandler -m unittest $modules
