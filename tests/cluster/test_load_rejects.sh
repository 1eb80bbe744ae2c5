#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# With --rejects, each row is stored or listed once, also after kills: in a directory, as a guest,
# on replicas and on partitions.  KILN_SEED chooses the bad rows and the kills.
set -u
support=$(dirname "$(realpath "$0")")/support
# shellcheck source=/dev/null
. "$support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
cc -D_GNU_SOURCE -shared -fPIC -o killer.so "$KILN_SRC/tests/cluster/preload/rejects_killer.c" || exit 1
export KILL_PRELOAD=$PWD/killer.so ASAN_OPTIONS=${ASAN_OPTIONS:-}:verify_asan_link_order=0

node_start 0 --new
"$kiln" cluster create "$(address 0)" parts --partitions 3 --copies 1 >create.log 2>&1 || fail "create"

# The shell owns its database until its input ends.
mkfifo commands
"$kiln" shell guest --create <commands >shell.log 2>&1 &
owner=$!
exec 7>commands
echo "SELECT 'is open';" >&7
soon has_logged shell 'is open'

for mode in kinds kills; do
    python3 "$support/load_rejects.py" "$kiln" $mode directory guest "kiln://$(address 0)/whole" \
        "kiln://$(address 0)/parts" 7>&- || fail "$mode"
done
exec 7>&-
wait $owner || fail "the owner"
