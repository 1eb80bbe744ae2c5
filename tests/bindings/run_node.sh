#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# run_node.sh BUILD -- for `make test-node`: installs the Node binding below BUILD with what it needs
# from npm, runs its cases, and has TypeScript judge the README's program by the declarations.
set -eu
source=$(cd "$(dirname "$0")/../.." && pwd)
build=$(cd "$1" && pwd)
mkdir -p "$build/node"
cd "$build/node"

cp "$source/bindings/node/package.json" .
npm install --no-package-lock --no-audit --no-fund --ignore-scripts --include=dev --loglevel=error
npm pack --silent "$source/bindings/node" >packed.txt
rm -rf node_modules/kiln
mkdir node_modules/kiln
tar -xzf "$(cat packed.txt)" -C node_modules/kiln --strip-components=1
ln -sfn kiln node_modules/kiln-db # the name in the README

export NODE_PATH=$PWD/node_modules KILN_LIBRARY=$build/lib/libkiln-cluster.so
node --expose-gc "$source/tests/bindings/node_cases.js"
node "$source/tests/bindings/node_exits.js"
node "$source/tests/bindings/node_model.js"
node "$source/tests/bindings/node_sql.js"
node "$source/tests/bindings/node_cluster.js"
node "$source/tests/bindings/node_client.js"

sed -n '/^```js/,/^```$/{/^```/!p}' node_modules/kiln/README.md |
    sed 's/^const kiln = require/import kiln = require/' >readme.ts
node_modules/.bin/tsc --strict --noEmit --target es2022 --module node16 readme.ts
