#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# tests/bench/node/nodebench.sh [ROWS [ROUNDS]] -- runs nodebench.js and nodebench_calls.js.
set -eu
# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install
node_peers_install
here=$KILN_SRC/tests/bench/node
npm_install_once "$KILN_BUILD/node-bench" "$here/nodebench_peers.json"
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so NODE_PATH=$NODE_PATH:$KILN_BUILD/node-bench/node_modules
node "$here/nodebench.js" "$@"
echo
node "$here/nodebench_calls.js" "$@"
