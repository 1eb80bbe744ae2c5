#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The tutorial runs in each of its languages, on a directory and on three nodes, and prints what
# the page says.
#
# The blocks of a language form the program.  The line of the "sh" block that ends with the name of
# the language defines the command that runs it.
set -u
# shellcheck source=tests/cluster/support/nodes.sh
. "$KILN_SRC/tests/cluster/support/nodes.sh"
# shellcheck source=tests/cluster/support/manual.sh
. "$KILN_SRC/tests/cluster/support/manual.sh"
page=$KILN_SRC/docs/start/tutorial.md

if [ -n "${KILN_SANITIZE:-}" ]; then
    echo "Python is not built for a sanitizer: nothing to test"
    exit 77
fi

# These stand for an installation.
# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install && node_package_install || exit 1
cc() { command "${KILN_CC:-gcc}" -std=c23 -Wall -Wextra -pedantic -Werror "$@"; }
pkg-config() { echo "-I$KILN_SRC/include -L$KILN_BUILD/lib -Wl,-rpath,$KILN_BUILD/lib -l$3"; }
export -f cc pkg-config

for language in python:py js:js c:c; do
    name=${language%:*}
    mkdir "$name"
    (
        cd "$name" || exit 1
        blocks "$name" "$page" >"shop.${language#*:}"
        console_run "$(blocks sh "$page" | grep "# $name\$")" "$page"
    ) || fail "the tutorial fails in $name"
    echo "ok: $name"
done
