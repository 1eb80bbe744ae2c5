#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A node frees the locks, uploads and SQL transactions of clients that have died or are silent.
if [[ ${KILN_SANITIZE:-} == *thread* ]]; then
    echo "the interpreter's own locks are not built for this sanitizer"
    exit 77
fi
for name in sick_host short_waits; do
    cc -D_GNU_SOURCE -shared -fPIC -o $name.so "$KILN_SRC/tests/cluster/preload/$name.c" || exit 1
done
# shellcheck source=tests/support/sanitized_python.sh
. "$KILN_SRC/tests/support/sanitized_python.sh"
python_asan_export
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so PYTHONPATH=$KILN_SRC/bindings/python
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/abandoned_work.py" "$KILN_BUILD/bin" "$@"
