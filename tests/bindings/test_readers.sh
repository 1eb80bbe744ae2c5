#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Each interface reads a database without changing a file, also if it has no write permission.
# A write then names that cause.
set -u
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install || exit 1
here=$KILN_SRC/tests/bindings
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so PYTHONPATH=$KILN_SRC/bindings/python
export PYTHONDONTWRITEBYTECODE=1
trap 'chmod -R u+w .' EXIT

unprivileged=()
if [ "$(id -u)" -eq 0 ]; then
    unprivileged=(setpriv --bounding-set -dac_override --inh-caps -dac_override)
    "${unprivileged[@]}" true || { echo "root cannot give up its permission to write"; exit 77; }
fi

# The times show any write, and a file that was created and removed.
listing() { find db -printf '%p %s %T@ %C@\n' | sort; }

# reads TEXT ARGUMENT... -- the command succeeds, and prints the text
reads() {
    "${unprivileged[@]}" "$kiln" "${@:2}" "${secret[@]}" >out.txt 2>err.txt <in.txt ||
        fault "$state: kiln ${*:2}: $(cat err.txt)"
    [ -z "$1" ] || says out.txt "$1"
}

refused() {
    "${unprivileged[@]}" "$kiln" "$@" "${secret[@]}" >out.txt 2>err.txt <in.txt &&
        fault "$state: kiln $* has succeeded"
    grep -Eq 'no write permission|no permission to write' err.txt ||
        fault "$state: kiln $*: $(cat err.txt)"
}

commands_try() {
    reads value get db pairs key
    reads value scan db pairs
    reads 42 sql db 'SELECT x FROM t'
    reads 42 record dump db t
    reads pairs list db
    reads '' stat db
    reads ok check db
    reads pairs export db
    echo 'get pairs key' >in.txt
    reads value shell db
    [[ $state = *crashed* ]] || reads '' backup db -
    [[ $state = *denied* ]] || return 0
    echo 'put pairs key other' >in.txt
    refused shell db
    refused put db pairs key other
    refused sql db 'INSERT INTO t VALUES (1)'
    refused compact db
}

run 0 key create key
for state in closed denied denied-crashed denied-crashed-encrypted; do
    secret=()
    [[ $state != *encrypted* ]] || secret=(--key-file key)
    /usr/bin/python3 "$here/readers.py" "$state" create || fault "$state: it was not created"
    [[ $state != *denied* ]] || chmod -R a-w db
    before=$(listing)
    commands_try
    [ "$(listing)" = "$before" ] || fault "$state: a command has changed the files"
    "${unprivileged[@]}" /usr/bin/python3 "$here/readers.py" "$state" || fault "$state: Python"
    [ "$(listing)" = "$before" ] || fault "$state: Python has changed the files"
    "${unprivileged[@]}" node "$here/readers.js" "$state" || fault "$state: Node"
    [ "$(listing)" = "$before" ] || fault "$state: Node has changed the files"
    chmod -R u+w db && rm -r db
done
exit $((faults > 0))
