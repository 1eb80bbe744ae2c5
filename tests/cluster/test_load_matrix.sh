#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Generated tables give the same answers, however and wherever they are loaded.
set -u
# shellcheck source=tests/unit/parquet/parquet_testing.sh
. "$KILN_SRC/tests/unit/parquet/parquet_testing.sh"
[ -z "${KILN_SANITIZE:-}" ] || { echo "these libraries are not built for a sanitizer"; exit 77; }
support=$(dirname "$(realpath "$0")")/support
# shellcheck source=/dev/null
. "$support/nodes.sh"

node_start 0 --new
node_start 1
node_start 2
nodes_join 0 1 2
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so PYTHONPATH=$KILN_SRC/bindings/python
"$python" -B -u "$support/load_matrix.py" "kiln://$(address 0),$(address 1),$(address 2)"
