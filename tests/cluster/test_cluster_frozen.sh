#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# New connections by every interface, while one host is frozen.
if [[ ${KILN_SANITIZE:-} == *thread* ]]; then
    echo "the interpreter's own locks are not built for this sanitizer"
    exit 77
fi
# shellcheck source=tests/support/sanitized_python.sh
. "$KILN_SRC/tests/support/sanitized_python.sh"
python_asan_export
export PYTHONPATH="$KILN_SRC/bindings/python" KILN_LIBRARY="$KILN_BUILD/lib/libkiln.so"
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/frozen_host.py" "$KILN_BUILD/bin"
