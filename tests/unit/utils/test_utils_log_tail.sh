#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The last commit in the log of a killed process is damaged: the open refuses the database, a rescue
# reports the loss, and kiln recover --accept-loss keeps the earlier commits.
set -eu
kiln=$KILN_BUILD/bin/kiln
# expect STATUS TEXT COMMAND ...
expect() {
    local wanted=$1 text=$2 status=0
    shift 2
    "$@" >out.txt 2>&1 || status=$?
    if [ "$status" != "$wanted" ] || ! grep -q -e "$text" out.txt; then
        echo "FAULT: $*: wanted status $wanted and '$text', got $status: $(cat out.txt)"
        exit 1
    fi
}

# crash DIR COMMAND... -- the last command stores damaged-value under the key "third".  Sets
# `segment` and `at` to its place in the log.
crash() {
    "$kiln" put "$1" c first one --create
    mkfifo "$1.commands"
    "$kiln" shell "$1" <"$1.commands" >"$1.txt" &
    local shell=$!
    exec 3>"$1.commands"
    printf '%s\n' "${@:2}" 'get c third' >&3
    for _ in $(seq 2000); do
        grep -qs damaged-value "$1.txt" && break
        sleep 0.05
    done
    kill -KILL "$shell"
    wait "$shell" 2>/dev/null || true
    IFS=: read -r segment at _ < <(grep -a -b -o -H damaged-value "$1"/rfl/*.rfl)
}

crash db 'put c second two' 'put c third damaged-value'
printf X | dd of="$segment" bs=1 seek="$at" conv=notrunc status=none
expect 1 'end of the log is damaged.*kiln recover --accept-loss' "$kiln" get db c first
expect 1 CORRUPT "$kiln" recover db
expect 6 '^commits' "$kiln" rescue db rescued
expect 0 'damaged end of the log are lost' "$kiln" recover db --accept-loss
expect 0 two "$kiln" get db c second
expect 0 'nothing is lost' "$kiln" recover db
if "$kiln" get db c third 2>/dev/null; then
    echo "FAULT: the damaged commit is there"
    exit 1
fi

# The damaged block also has the position of the last checkpoint, so the log cannot be continued.
crash small 'put c second two' checkpoint 'put c third damaged-value'
dd if=/dev/zero of="$segment" bs=4096 seek=$((at / 4096)) count=1 conv=notrunc status=none
expect 1 'move it away.*kiln recover --without-log --accept-loss' "$kiln" recover small --accept-loss
expect 6 '^commits' "$kiln" rescue small small-rescued
mv small/rfl damaged-rfl
expect 0 'are lost' "$kiln" recover small --without-log --accept-loss
expect 0 two "$kiln" get small c second
