#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The package in bindings/node, as npm packs it: its cases, its model test, and the
# README's examples. The first run installs koffi and TypeScript from npm in $KILN_BUILD/node.
set -u
package=$KILN_SRC/bindings/node
here=$KILN_SRC/tests/bindings
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln-cluster.so
export KILN_MODEL_RUNS=${KILN_MODEL_RUNS:-$((12 / ${KILN_TEST_DIVISOR:-1}))}
passed=0 failed=0

if [ -n "${KILN_SANITIZE:-}" ]; then
    echo "node and koffi are not built for a sanitizer"
    exit 77
fi
[ -f "$KILN_LIBRARY" ] || { echo "libkiln-cluster.so has not been built"; exit 1; }

package_install() {
    local archive
    archive=$(npm pack --silent "$package") && mkdir -p node_modules/kiln &&
        tar -xzf "$archive" -C node_modules/kiln --strip-components=1 &&
        ln -s kiln node_modules/kiln-db # the name in the README
}

# one_case COMMAND...
one_case() {
    if "$@"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
}

# cases FILE [NODE_OPTION...] -- runs a file of node:test, and counts its cases. A run that fails
# outside a case, or that has no case, counts as one failure.
cases() {
    local status good bad
    node --test-reporter=tap "${@:2}" "$here/$1" 2>&1 | tee report.txt
    status=${PIPESTATUS[0]}
    good=$(sed -n 's/^# pass //p' report.txt) bad=$(sed -n 's/^# fail //p' report.txt)
    passed=$((passed + ${good:-0})) failed=$((failed + ${bad:-0}))
    if [ "${bad:-0}" -eq 0 ] && { [ "$status" -ne 0 ] || [ "${good:-0}" -eq 0 ]; }; then
        failed=$((failed + 1))
    fi
}

# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install || exit 1
NODE_PATH=$PWD/node_modules:$NODE_PATH
package_install || exit 1

cases node_cases.js --expose-gc
cases node_exits.js
cases node_sql.js
cases node_cluster.js
cases node_client.js
cases node_targets.js
cases node_attached.js
cases node_sharing.js
cases node_storage.js
one_case node "$here/node_model.js"

# shellcheck disable=SC2016 # Markdown's backquotes
sed -n '/^```js/,/^```$/{/^```/!p}' node_modules/kiln/README.md |
    sed 's/^const kiln = require/import kiln = require/' >readme.ts
one_case "$node_tools/node_modules/.bin/tsc" --strict --noEmit --target es2022 --module node16 \
    --typeRoots "$node_tools/node_modules/@types" readme.ts

# The examples, except the one that needs a second machine.
examples_run() {
    { sed 's/^import kiln/const kiln/; /^main();/d' readme.ts &&
        echo 'main().then(query).then(prepared).then(watch).then(vault).then(() => orders());'; } >readme.js &&
        node readme.js >readme.txt && grep -qxF '[{"visits":2}]' readme.txt && grep -qx 'tea 1' readme.txt
}
one_case examples_run

# The row of a CUnit summary, from which mk/run_tests.sh counts: total, run, passed, failed, inactive.
echo "tests $((passed + failed)) $((passed + failed)) $passed $failed 0"
[ "$failed" -eq 0 ]
