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

"$kiln" put db c first one --create
mkfifo commands
"$kiln" shell db <commands >shell.txt &
shell=$!
exec 3>commands
printf 'put c second two\nput c third damaged-value\nget c third\n' >&3
for _ in $(seq 2000); do
    grep -q damaged-value shell.txt && break
    sleep 0.05
done
kill -KILL "$shell"
wait "$shell" 2>/dev/null || true

IFS=: read -r segment at _ < <(grep -a -b -o -H damaged-value db/rfl/*.rfl)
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
