#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The package in bindings/node, as npm packs it: its cases, its model test, and the
# README's examples. The first run installs koffi and TypeScript from npm in $KILN_BUILD/node.
set -u
export KILN_MODEL_RUNS=${KILN_MODEL_RUNS:-$((12 / ${KILN_TEST_DIVISOR:-1}))}
# shellcheck source=tests/bindings/node_runner.sh
. "$KILN_SRC/tests/bindings/node_runner.sh"

cases node_cases.js --expose-gc
cases node_exits.js
cases node_writers.js
cases node_sql.js
cases node_addon.js --expose-gc
cases node_records.js --expose-gc
cases node_cluster.js
cases node_client.js
cases node_targets.js
cases node_attached.js
cases node_sharing.js
cases node_watch.js
cases node_load_files.js
cases node_storage.js
one_case run_node "$here/node_model.js"

# shellcheck disable=SC2016 # Markdown's backquotes
sed -n '/^```js/,/^```$/{/^```/!p}' node_modules/kiln/README.md |
    sed 's/^const \(kiln\|Database\) = require/import \1 = require/' >readme.ts
typed() {
    "$node_tools/node_modules/.bin/tsc" --strict --noEmit --target esnext --module nodenext \
        --typeRoots "$node_tools/node_modules/@types" "$@"
}
one_case typed readme.ts

# The examples, except the one that needs a second machine.  A sanitizer does not let Node load libzstd.
examples_run() {
    local vault=vault
    [ -z "${KILN_SANITIZE:-}" ] || vault=
    { sed 's/^import /const /; /^main();/d' readme.ts &&
        echo "main().then(query).then(prepared).then(watch).then($vault).then(compatible).then(() => orders()).then(follow);"; } >readme.js &&
        run_node readme.js >readme.txt && grep -qxF '[{"visits":2}]' readme.txt && grep -qx 'tea 1' readme.txt
}
one_case examples_run

summary
