# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# The npm packages that the tests and the benchmark of the Node binding need, and the binding itself.

node_tools=$KILN_BUILD/node

# npm_install_once DIR PACKAGE_JSON [COMMAND...] -- the command finishes the installation
npm_install_once() {
    (
        flock 8 || exit
        cmp -s "$2" "$1/installed.json" && exit
        export HOME=${KILN_TEST_USER_HOME:-$HOME}
        rm -rf "$1" && mkdir -p "$1" && cd "$1" && cp "$2" package.json &&
            npm install --no-package-lock --no-audit --no-fund --ignore-scripts --include=dev \
                --engine-strict --loglevel=error && "${@:3}" && cp "$2" installed.json
    ) 8>"$1.lock"
}

# Installs koffi and TypeScript, and makes Node prefer them to any that the machine has.
node_tools_install() {
    export NODE_PATH=$node_tools/node_modules
    npm_install_once "$node_tools" "$KILN_SRC/bindings/node/package.json" && return
    echo "cannot install koffi and TypeScript: that needs Node 26 with npm, and the npm registry"
    return 1
}

# Installs node_peers.json, and adds it to NODE_PATH.
node_peers_install() {
    NODE_PATH=$NODE_PATH:$KILN_BUILD/node-peers/node_modules
    npm_install_once "$KILN_BUILD/node-peers" "$KILN_SRC/tests/support/node_peers.json" && return
    echo "cannot install better-sqlite3 and the query builders from the npm registry"
    return 1
}

# Unpacks the package in ./node_modules, as npm packs it.
node_package_install() {
    local archive
    archive=$(npm pack --silent "$KILN_SRC/bindings/node") && mkdir -p node_modules/kiln &&
        tar -xzf "$archive" -C node_modules/kiln --strip-components=1 &&
        ln -s kiln node_modules/kiln-db # the name in the README
    NODE_PATH=$PWD/node_modules:$NODE_PATH
}
