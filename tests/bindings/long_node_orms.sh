#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The Node binding with TypeORM and MikroORM.  The first run installs them from npm in
# $KILN_BUILD/node-orms, with kiln in place of the better-sqlite3 that they depend on.
set -u
# shellcheck source=tests/bindings/node_runner.sh
. "$KILN_SRC/tests/bindings/node_runner.sh"

# MikroORM imports the package, and an import does not search NODE_PATH.
# shellcheck disable=SC2317 # called through npm_install_once
replace_better_sqlite3() {
    rm -rf node_modules/{,@mikro-orm/sqlite/node_modules/}better-sqlite3 && mkdir node_modules/better-sqlite3 &&
        echo "module.exports = require('kiln-db/better-sqlite3');" >node_modules/better-sqlite3/index.js
}
npm_install_once "$KILN_BUILD/node-orms" "$KILN_SRC/tests/support/node_orms.json" replace_better_sqlite3 || exit 1
NODE_PATH=$NODE_PATH:$KILN_BUILD/node-orms/node_modules

cases node_orms.js
summary
