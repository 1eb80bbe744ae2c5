#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The Node binding with other packages: better-sqlite3, Kysely, Drizzle, Knex and esbuild.  The first run
# installs them from npm in $KILN_BUILD/node-peers.
set -u
# shellcheck source=tests/bindings/node_runner.sh
. "$KILN_SRC/tests/bindings/node_runner.sh"
node_peers_install || exit 1

# The package of the README, through which other packages find kiln.
mkdir node_modules/better-sqlite3
echo "module.exports = require('kiln-db/better-sqlite3');" >node_modules/better-sqlite3/index.js

cases node_better_sqlite3.js
cases node_query_builders.js
cases node_bundles.js
summary
