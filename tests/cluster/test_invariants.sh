#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# With no option set, every read is one state and every write obeys its table: through each
# interface, on a directory, replicas and partitions.  The arguments are those of unittest.
# KILN_TESTED_TREE names another built tree to test, such as that of a release.
set -u
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install || exit 1

here=$KILN_SRC/tests/cluster/invariants
tree=${KILN_TESTED_TREE:-$KILN_SRC}
build=$KILN_BUILD
[ "$tree" = "$KILN_SRC" ] || build=$tree/build

"${KILN_CC:-cc}" -std=c23 -D_GNU_SOURCE -I"$tree/include" -o worker "$here/invariants_worker.c" \
    -L"$build/lib" -Wl,-rpath,"$build/lib" -lkiln-client -lkiln || exit 1
export KILN_C_WORKER=$PWD/worker KILN_NODE_PACKAGE=$tree/bindings/node
export KILN_LIBRARY=$build/lib/libkiln-cluster.so
export PYTHONPATH=$tree/bindings/python:$KILN_SRC/bindings/python/tests
exec /usr/bin/python3 -B -X faulthandler "$here/invariants.py" "$@"
