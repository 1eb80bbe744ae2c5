#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A client without cluster support keeps one address, a forwarding port, while the leader changes.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"

port=$((4000 + RANDOM % 900))
while is_listening $port; do port=$((port + 1)); done
plain() { timeout 60 redis-cli -p $port "$@" 2>&1; }
plain_replies() { [ "$(plain "${@:2}" | xargs)" = "$1" ]; }
lead() { soon "$KILN_BUILD/bin/kiln" cluster transfer "$(address 0)" $(($1 + 1)) >transfer.log; }

node_start 0 --new --election 2s
node_start 1 --election 2s --forward-listen 127.0.0.1:$port
node_start 2 --election 2s
nodes_join 0 1 2

for leader in 1 2 0; do
    lead $leader
    soon plain_replies OK set leader $leader
    replies $leader $leader get leader || fail "the leader lacks the write"
done
[[ $(ask 1 get leader) = MOVED* ]] || fail "the client port no longer redirects"

printf 'watch n\nmulti\nincr n\nincr n\nexec\n' | plain_replies 'OK OK QUEUED QUEUED 1 2' ||
    fail "a transaction"

# Far more than the relay buffers, in both directions.
seq 1000000 >large
plain -x set value <large >/dev/null
plain get value | head -c -1 | cmp - large || fail "a large value"

# A connection to a former leader is closed, so that the client reconnects.
exec 3<>/dev/tcp/127.0.0.1/$port
printf 'PING\r\n' >&3
read -r -t 60 reply <&3
[ "$reply" = $'+PONG\r' ] || fail "PING: $reply"
lead 2
timeout 60 cat <&3 >/dev/null || fail "the connection outlives its leader"

node_stop 2
soon plain_replies 2 get n

# The node stops cleanly with a relay open.
exec 3<>/dev/tcp/127.0.0.1/$port
soon plain_replies PONG ping
node_stop 1

# A node that is in no cluster has no leader to wait for.
node_start 3 --forward-listen 127.0.0.1:$port
[[ $(plain get n) = CLUSTERDOWN* ]] || fail "no error without a leader"
