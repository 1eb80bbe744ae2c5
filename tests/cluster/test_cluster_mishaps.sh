#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kilnd with a wrong directory, a wrong clock, a slow disk, and a log that is too short for a join.
# Arguments name the cases to run; the default is all.
set -u
here=$(dirname "$(realpath "$0")")
# shellcheck source=/dev/null
. "$here/support/nodes.sh"

sick=$PWD/sick
cc -D_GNU_SOURCE -shared -fPIC -o sick.so "$here/preload/sick_host.c" || exit 1
cat >"$sick" <<END
#!/bin/sh
ASAN_OPTIONS=\${ASAN_OPTIONS:-}:verify_asan_link_order=0 LD_PRELOAD='$sick.so' \\
    exec "\$KILN_BUILD/bin/kilnd" "\$@"
END
chmod +x "$sick"

embedded_database() {
    local before
    "$KILN_BUILD/bin/kiln" put embedded people ada lovelace --create || fail "kiln put"
    before=$(ls embedded)
    node_start 0 --new
    node_stop 0
    timeout 20 "$KILN_BUILD/bin/kilnd" --dir embedded --listen "$(address 0)" --new 2>refused.log &&
        fail "kilnd accepts an embedded database"
    has_logged refused 'holds an embedded database' || fail "kilnd does not name the cause"
    [ "$(ls embedded)" = "$before" ] || fail "kilnd changed the directory"
    # An earlier release may have founded a node there.
    cp embedded/data.kdb 0/
    node_start 0
    has_logged 0 'also holds an embedded database' || fail "no warning"
}

wrong_clock() {
    touch clock-ahead
    program=$sick node_start 0 --new
    soon replies OK 0 set kept 1 ex 3600
    node_stop 0
    node_start 0
    soon replies OK 0 set lock me px 300
    soon replies '' 0 get lock
    has_logged 0 'check the clocks' || fail "no warning"
    replies 1 0 get kept || fail "a key expired early"
}

write_until_logged() { fill 0 8; has_logged 0 "$1"; }

slow_leader() {
    program=$sick node_start 0 --new --election 1s
    node_start 1 --election 1s
    node_start 2 --election 1s
    nodes_join 0 1 2
    soon replies OK 0 -c set first 1
    # A busy machine may have moved the leadership.
    "$KILN_BUILD/bin/kiln" cluster transfer "$(address 0)" 1 >transfer.log 2>&1 || fail "transfer"
    touch disk-slow
    soon write_until_logged "this node's disk is slow"
    soon write_until_logged 'no longer leads group 1'
    soon replies 1 1 -c get first
}

short_log() {
    local joiner
    node_start 0 --new --log-max 64k --snapshot-rate 64k
    node_start 1
    soon fill 0 400
    "$KILN_BUILD/bin/kiln" cluster join "$(address 0)" "$(address 1)" --timeout 60s >join.log 2>&1 &
    joiner=$!
    soon has_logged 0 'a snapshot of group 1'
    soon write_until_logged 'raise --log-max or --snapshot-rate'
    "$KILN_BUILD/bin/kiln" cluster status "$(address 0)" >status.log
    has_logged status 'raise --log-max' || fail "kiln cluster status does not name the remedy"
    soon has_logged join 'raise --log-max'
    kill $joiner
}

[ $# -gt 0 ] || set -- embedded_database wrong_clock slow_leader short_log
for name; do
    mkdir "$name" && cd "$name" || exit 1
    "$name"
    nodes_kill
    cd .. || exit 1
done
