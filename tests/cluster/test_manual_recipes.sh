#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The recipes of docs/recipes.md run, and print what the page says.
#
# Each "python" block is saved under the name in its first line.  The "console" blocks form one
# script: a line that starts with "$ " is a command, and the other lines are its output.  Only the
# ports differ from the page.
set -u
# shellcheck source=tests/cluster/support/nodes.sh
. "$KILN_SRC/tests/cluster/support/nodes.sh"
export PATH=$KILN_BUILD/bin:$PATH KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
export PYTHONPATH=$KILN_SRC/bindings/python PYTHONDONTWRITEBYTECODE=1 no_proxy=127.0.0.1
page=$KILN_SRC/docs/recipes.md

if [ -n "${KILN_SANITIZE:-}" ]; then
    echo "Python is not built for a sanitizer: nothing to test"
    exit 77
fi

# Print a port that is free, together with the next one and its peer port.
port_choose() {
    local port
    for _ in $(seq 100); do
        port=$((6000 + RANDOM % 300))
        is_listening $port || is_listening $((port + 1)) || is_listening $((port + 10000)) || break
    done
    echo "$port"
}

port=$(port_choose)
awk '/^```/ { on = $0 == "```python"; file = ""; next }
     on { if (file == "") file = $2; print >file }' "$page"
awk '/^```/ { on = $0 == "```console"; next } on' "$page" >console.txt
sed '/^\$ /d' console.txt >expected
{
    cat <<'END'
trap 'echo "failed: $BASH_COMMAND" >&2; exit 1' ERR
trap 'exit 1' TERM
trap 'kill $(jobs -p) 2>/dev/null || :; wait' EXIT
END
    sed -n "s/:7379/:$port/g; s/:8000/:$((port + 1))/g; s/^\\$ //p" console.txt
} >commands.sh

[ -s expected ] || fail "the page shows no output"
timeout 180 bash commands.sh >actual </dev/null || fail "a command has failed, after: $(cat actual)"
diff -u expected actual || fail "the output differs from the page"
