#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The same call stores the same data in a directory, on replicas and on partitions, through each
# interface.  The arguments are those of unittest.
set -u
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install || exit 1

here=$KILN_SRC/tests/cluster/same_data
"${KILN_CC:-cc}" -std=c23 -D_GNU_SOURCE -I"$KILN_SRC/include" -o adder "$here/same_data_adder.c" \
    -L"$KILN_BUILD/lib" -Wl,-rpath,"$KILN_BUILD/lib" -lkiln-client -lkiln || exit 1
export KILN_C_ADDER=$PWD/adder KILN_LIBRARY=$KILN_BUILD/lib/libkiln-cluster.so
export PYTHONPATH=$KILN_SRC/bindings/python:$KILN_SRC/bindings/python/tests
exec /usr/bin/python3 -B -X faulthandler "$here/same_data.py" "$@"
