#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Generated JSON documents come back equal; see json_documents.py.  The argument is their number.
# The first run installs koffi from npm in $KILN_BUILD/node-documents, unless Node finds it.
set -eu
tools=$KILN_BUILD/node-documents
export NODE_PATH=${NODE_PATH:+$NODE_PATH:}$tools/node_modules
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln-cluster.so
export PYTHONPATH=$KILN_SRC/bindings/python PYTHONDONTWRITEBYTECODE=1

if [ -n "${KILN_SANITIZE:-}" ]; then
    echo "python and node are not built for a sanitizer: nothing to test"
    exit 77
fi
if ! node -e "require('koffi')" 2>/dev/null; then
    mkdir -p "$tools"
    cp "$KILN_SRC/bindings/node/package.json" "$tools/"
    (cd "$tools" && npm install --no-package-lock --no-audit --no-fund --ignore-scripts --omit=dev \
        --loglevel=error)
fi
python3 "$KILN_SRC/tests/bindings/json_documents.py" "${1:-2000}"
