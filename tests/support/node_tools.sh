# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# The npm packages that bindings/node/package.json names: koffi and TypeScript.

node_tools=$KILN_BUILD/node

# Installs them in $node_tools once, and makes Node prefer them to any that the machine has.
node_tools_install() {
    local wanted=$KILN_SRC/bindings/node/package.json
    export NODE_PATH=$node_tools/node_modules
    (
        flock 8 || exit
        cmp -s "$wanted" "$node_tools/installed.json" && exit
        rm -rf "$node_tools" && mkdir -p "$node_tools" && cd "$node_tools" && cp "$wanted" . &&
            HOME=${KILN_TEST_USER_HOME:-$HOME} npm install --no-package-lock --no-audit --no-fund \
                --ignore-scripts --include=dev --loglevel=error &&
            cp "$wanted" installed.json
    ) 8>"$node_tools.lock" && return
    echo "cannot install koffi and TypeScript from the npm registry"
    return 1
}
