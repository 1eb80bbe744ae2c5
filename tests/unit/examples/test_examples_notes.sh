#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# examples/notes under gunicorn: four workers on a directory, and three replicas.
set -u
export PATH=$KILN_BUILD/bin:$PATH KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
export PYTHONPATH=$KILN_SRC/bindings/python:$KILN_SRC/examples/notes PYTHONDONTWRITEBYTECODE=1

[ "$(wc -l <"$KILN_SRC/examples/notes/notes.py")" -lt 150 ] || { echo "the example has grown long"; exit 1; }
if [ -n "${KILN_SANITIZE:-}" ]; then
    echo "Python is not built for a sanitizer: nothing to test"
    exit 77
fi
exec /usr/bin/python3 "$KILN_SRC/tests/unit/examples/notes_cases.py" -v "$@"
