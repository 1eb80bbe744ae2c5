#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A cluster loses its majority for good, is recovered, and the old hosts return.
if [[ ${KILN_SANITIZE:-} == *thread* ]]; then
    echo "the interpreter's own locks are not built for this sanitizer"
    exit 77
fi
# shellcheck source=tests/support/sanitized_python.sh
. "$KILN_SRC/tests/support/sanitized_python.sh"
python_asan_export
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so PYTHONPATH=$KILN_SRC/bindings/python
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/lost_majority.py" "$KILN_BUILD/bin" "$@"
