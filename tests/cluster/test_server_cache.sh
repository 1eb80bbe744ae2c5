#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A node has the library's default cache, or that of --cache, however many databases it opens.
# shellcheck source=tests/cluster/support/nodes.sh
. "$(dirname "$(realpath "$0")")/support/nodes.sh"

# limit_of TARGET [OPTION...]
limit_of() { "$kiln" stat "$@" --json | grep -o '"cache_limit_bytes": *[0-9]*' | grep -o '[0-9]*$'; }

printf 'a\tb\n' | "$kiln" load local c --create >out.log 2>&1 || fail "kiln load"
by_default=$(limit_of local) || fail "kiln stat"
[ "$(limit_of local --cache 8M)" = $((8 << 20)) ] || fail "the command's --cache"

node_start 0 --new
node_start 1 --new --cache 16m
for node in 0 1; do
    "$kiln" cluster create "$(address $node)" shop >out.log 2>&1 || fail "cluster create"
done
[ "$(limit_of "kiln://$(address 0)/shop")" = "$by_default" ] || fail "the default of kilnd"
[ "$(limit_of "kiln://$(address 1)/shop")" = $((16 << 20)) ] || fail "the --cache of kilnd"
