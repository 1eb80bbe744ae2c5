# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Run the commands that pages of the manual show.  Source this file after nodes.sh.
export PATH=$KILN_BUILD/bin:$PATH KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
export PYTHONPATH=$KILN_SRC/bindings/python PYTHONDONTWRITEBYTECODE=1 no_proxy=127.0.0.1

# blocks KIND PAGE... -- print the contents of the fenced blocks of this kind
blocks() {
    awk -v fence="\`\`\`$1" '/^```/ { on = $0 == fence; next } on' "${@:2}"
}

# Print a port that is free, together with the next one and its peer port.
port_choose() {
    local port
    for _ in $(seq 100); do
        port=$((6000 + RANDOM % 300))
        is_listening $port || is_listening $((port + 1)) || is_listening $((port + 10000)) || break
    done
    echo "$port"
}

# console_run SETUP PAGE... -- run the command SETUP and the "console" blocks as one script.
# A line that starts with "$ " is a command, and the other lines are its output.  Only the ports
# differ from the pages.
console_run() {
    local port
    port=$(port_choose)
    blocks console "${@:2}" >console.txt
    sed '/^\$ /d' console.txt >expected
    {
        cat <<'END'
trap 'echo "failed: $BASH_COMMAND" >&2; exit 1' ERR
trap 'exit 1' TERM
trap 'kill $(jobs -p) 2>/dev/null || :; wait' EXIT
END
        printf '%s\n' "$1"
        sed -n "s/:7379/:$port/g; s/:8000/:$((port + 1))/g; s/^\\$ //p" console.txt
    } >commands.sh

    [ -s expected ] || fail "the page shows no output"
    timeout 180 bash commands.sh >actual </dev/null ||
        fail "a command has failed, after: $(cat actual)"
    diff -u expected actual || fail "the output differs from the page"
}
