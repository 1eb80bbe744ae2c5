#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Backups, restores and shells whose clients misbehave or stall: the node frees what they held.
set -u
here=$(dirname "$(realpath "$0")")
# shellcheck source=/dev/null
. "$here/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln

node_start 0 --new
db=kiln://$(address 0)/shop
seq 40000 | sed 's/.*/key&\tvalue &/' | "$kiln" load "$db" many --create >load.log || fail "load"
"$kiln" backup "$db" full >backup.log || fail "backup"

# ---- random pipelines and disconnects ----

python3 -B "$here/support/stream_mix.py" "$(address 0 | cut -d: -f2)" full 1000 || fail "the mix"
is_alone() { [[ $(ask 0 info clients) = *connected_clients:1$'\r'* ]]; }
has_only_shop() {
    ask 0 kiln.db drop twin >drop.log
    [ "$(find 0/databases -mindepth 1 -maxdepth 1 | wc -l)" = 1 ]
}
soon is_alone
soon has_only_shop
[ "$("$kiln" count "$db" many)" = 40000 ] || fail "the data has changed"
"$kiln" backup "$db" - | "$kiln" restore "$db-last" - >restore.log || fail "no stream is free"

# ---- a write transaction ends after 60 idle seconds ----

mkfifo lines
"$kiln" shell "$db" --keep-going >shell.log 2>&1 <lines &
shell=$!
exec 3>lines
printf 'begin\nput many idle held\nget many idle\n' >&3
soon has_logged shell held
timeout 200 "$kiln" put "$db" many next 1 3>&- || fail "the next writer still waits"
printf 'put many late 1\ncommit\n' >&3
exec 3>&-
wait $shell && fail "the shell reports no failure"
has_logged shell 'lost, and has no effect: the node has waited 60 seconds for the client' ||
    fail "no reason"
[ "$("$kiln" count "$db" many)" = 40001 ] || fail "the lost transaction has an effect"
node_stop 0
