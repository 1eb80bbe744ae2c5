#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Generated JSON documents come back equal; see json_documents.py.  The argument is their number.
set -eu
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln-cluster.so
export PYTHONPATH=$KILN_SRC/bindings/python PYTHONDONTWRITEBYTECODE=1

if [ -n "${KILN_SANITIZE:-}" ]; then
    echo "python and node are not built for a sanitizer: nothing to test"
    exit 77
fi
# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install || exit 1
python3 "$KILN_SRC/tests/bindings/json_documents.py" "${1:-2000}"
