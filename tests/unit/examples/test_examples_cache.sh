#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# examples/cache: the copy stays equal through kills, and after the host is rebuilt from its backup.
set -u
export PATH=$KILN_BUILD/bin:$PATH KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
export PYTHONPATH=$KILN_SRC/bindings/python PYTHONDONTWRITEBYTECODE=1

if [ -n "${KILN_SANITIZE:-}" ]; then
    echo "Python is not built for a sanitizer: nothing to test"
    exit 77
fi
exec /usr/bin/python3 "$KILN_SRC/tests/unit/examples/cache_cases.py" -v "$@"
