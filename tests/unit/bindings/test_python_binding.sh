#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The package in bindings/python: its own tests with the system's Python, and its types.
# KILN_TEST_MODULE selects modules of the tests.  test_NAME.py is left to test_python_NAME.sh,
# if there is such a script.
set -u
package=$KILN_SRC/bindings/python
python=/usr/bin/python3
[ -x "$python" ] || python=python3
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln-cluster.so
export PYTHONPATH=$package PYTHONDONTWRITEBYTECODE=1
[ -f "$KILN_LIBRARY" ] || { echo "libkiln-cluster.so has not been built"; exit 1; }

case ${KILN_SANITIZE:-} in
'')
    # The check reads no installed package or stub, and no configuration file.  It has no cache,
    # because mypy 1.0 reports an unused "type: ignore" only when it first reads a file.
    # A mutant must be caught by its behaviour, not by its types.
    [ -n "${KILN_TEST_MODULE:-}${KILN_TEST_FAIL_FAST:-}" ] ||
        mypy --strict --no-site-packages --config-file= --cache-dir /dev/null "$package/kiln" || exit 1
    ;;
*address*)
    # shellcheck source=tests/support/sanitized_python.sh
    . "$KILN_SRC/tests/support/sanitized_python.sh"
    python_asan_export
    ;;
*thread*)
    echo "the interpreter's own locks are not built for this sanitizer"
    exit 77
    ;;
esac
modules=$(for module in $(basename -s .py "$package"/tests/test_*.py); do
    [ -e "$KILN_SRC/tests/unit/bindings/test_python_${module#test_}.sh" ] || echo "$module"
done)
modules=${KILN_TEST_MODULE:-$modules}
# shellcheck disable=SC2086
PYTHONPATH=$package:$package/tests exec "$python" -X faulthandler -m unittest \
    ${KILN_TEST_FAIL_FAST:+--failfast} $modules
