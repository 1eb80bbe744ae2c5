#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# A cluster of the oldest supported release, 0.4.0, is upgraded one node at a time under load.
# The release is built from the git history, unless KILN_RELEASE_TREE names a built tree of it.
set -eu
release=52c0cdae

[ -z "${KILN_SANITIZE:-}" ] || { echo "NOT RUN: the release is not built for a sanitizer"; exit 77; }
if [ -z "${KILN_RELEASE_TREE:-}" ]; then
    if ! git -C "$KILN_SRC" cat-file -e "$release^{commit}" 2>/dev/null; then
        echo "NOT RUN: the git history does not have $release"
        exit 77
    fi
    export KILN_RELEASE_TREE="$PWD/release"
    mkdir -p release/build
    git -C "$KILN_SRC" archive $release | tar -x -C release
    cp -r "$KILN_BUILD/libraft" release/build/ 2>/dev/null || true # saves the download
    # The release expects {0} to clear a whole union.
    env -u MAKEFLAGS make -s -j2 -C release BUILD=build OPT='-O1 -fzero-init-padding-bits=all'
fi
export PYTHONPATH="$KILN_SRC/bindings/python" KILN_LIBRARY="$KILN_BUILD/lib/libkiln.so"
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/rolling_upgrade.py" "$KILN_BUILD/bin"
