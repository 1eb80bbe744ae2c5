#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The Node binding with TypeORM and MikroORM.  The first run installs them from npm in
# $KILN_BUILD/node-orms, without the better-sqlite3 that they depend on.
set -u
# shellcheck source=tests/bindings/node_runner.sh
. "$KILN_SRC/tests/bindings/node_runner.sh"
node_runs_peers || { echo "the ORMs need Node 20"; exit 77; }
npm_install_once "$KILN_BUILD/node-orms" "$KILN_SRC/tests/support/node_orms.json" \
    rm -rf node_modules/{,@mikro-orm/better-sqlite/node_modules/}better-sqlite3 || exit 1
NODE_PATH=$NODE_PATH:$KILN_BUILD/node-orms/node_modules

mkdir node_modules/better-sqlite3
echo "module.exports = require('kiln-db/better-sqlite3');" >node_modules/better-sqlite3/index.js

cases node_orms.js
summary
