#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The package in bindings/python: its own tests with the system's Python, and its types.
# KILN_TEST_MODULE selects modules of the tests.  Some have scripts of their own.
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
    # The compiler knows its path; ldd fails on libkiln-cluster.so, which is a filter library.
    runtime=libasan.so
    "${KILN_CC:-gcc}" --version | grep -q clang && runtime=libclang_rt.asan-$(uname -m).so
    LD_PRELOAD=$("${KILN_CC:-gcc}" -print-file-name="$runtime")
    [ -f "$LD_PRELOAD" ] || { echo "cannot find $runtime, the sanitizer's shared runtime"; exit 1; }
    # greenlet throws C++ exceptions, and the runtime looks for their library only when it starts.
    LD_PRELOAD="$LD_PRELOAD libstdc++.so.6"
    export LD_PRELOAD PYTHONMALLOC=malloc ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0
    ;;
*thread*)
    echo "the interpreter's own locks are not built for this sanitizer"
    exit 77
    ;;
esac
modules=$(basename -s .py "$package"/tests/test_*.py |
    grep -v -x -e test_dbapi -e test_across -e test_splits -e test_partition_sql)
modules=${KILN_TEST_MODULE:-$modules}
# shellcheck disable=SC2086
PYTHONPATH=$package:$package/tests exec "$python" -X faulthandler -m unittest $modules
