#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# tests/bench/node/nodebench.sh [ROWS [ROUNDS]] -- runs nodebench.js.
set -eu
# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install
node_peers_install
KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so node "$KILN_SRC/tests/bench/node/nodebench.js" "$@"
