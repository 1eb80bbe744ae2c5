# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# mk/demo_nodes.sh -- kilnd processes for the demos.  $1 is the build directory, and files go into
# TMPDIR.
bin=$1/bin
dir=$(mktemp -d "${TMPDIR:-/var/tmp}/kiln-demo-XXXXXX")
declare -A pids

clean() {
    # shellcheck disable=SC2046 # one word for each process
    kill -9 $(jobs -p) 2>/dev/null || :
    wait 2>/dev/null
    rm -rf "$dir"
}
trap clean EXIT
trap 'exit 130' INT TERM HUP

# await PID FILE PATTERN -- fails if the process ends without writing it, or after a minute
await() {
    for _ in $(seq 6000); do
        grep -qs "$3" "$2" && return 0
        kill -0 "$1" 2>/dev/null || break
        sleep 0.01
    done
    grep -qs "$3" "$2"
}

# start PORT [OPTION...] -- the nodes share this machine, so none gets the default cache
start() {
    local port=$1
    shift
    rm -f "$dir/$port.log"
    "$bin/kilnd" --dir "$dir/$port" --listen "127.0.0.1:$port" --cache 256m \
        --peer-listen "127.0.0.1:$((port + 1))" "$@" 2>"$dir/$port.log" &
    pids[$port]=$!
    await $! "$dir/$port.log" 'ready to accept'
}

# Sets `address`.  The ports lie below those that the system gives to outgoing connections.
start_new() {
    for _ in 1 2 3 4 5 6 7 8; do
        port=$((12000 + RANDOM % 9000 * 2))
        # shellcheck disable=SC2034 # for the caller
        address=127.0.0.1:$port
        [ -e "$dir/$port.log" ] || ! start "$port" "$@" || return 0
    done
    cat "$dir/$port.log" >&2
    return 1
}

# node_kill ADDRESS
node_kill() {
    { kill -9 "${pids[${1#*:}]}" && wait "${pids[${1#*:}]}"; } 2>/dev/null || :
}
