#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln cluster demo shows what it promises, and leaves nothing behind however it ends.
set -u
kiln=$KILN_BUILD/bin/kiln
faults=0
fault() {
    echo "FAULT: $*"
    faults=1
}
export TMPDIR=$PWD/stage
mkdir stage

# soon COMMAND... -- it succeeds within a minute
soon() {
    for _ in $(seq 1200); do
        "$@" && return 0
        sleep 0.05
    done
    return 1
}

# The pattern comes from a file, or grep would find its own command line.
echo "$TMPDIR/kiln-demo" >pattern.txt
no_node_runs() {
    ! grep -qsaF -f pattern.txt /proc/[0-9]*/cmdline
}

"$kiln" cluster demo >out.txt 2>&1 || fault "the demonstration ends with $?"
cat out.txt
for words in 'writes/s' 'kill -9' 'is the new leader' 'gap of [0-9]* ms' 'has caught up' \
    'Lost: 0 of [1-9]' 'copies are equal'; do
    grep -q "$words" out.txt || fault "it does not say: $words"
done
[ "$(grep -c 'has \([0-9,]*\) of \1 ' out.txt)" -eq 3 ] || fault "three nodes were not read back"
no_node_runs || fault "a node is left"
[ -z "$(ls stage)" ] || fault "files are left"

# Only SIGKILL leaves it no time to remove its files; the nodes go even then.
for signal in INT TERM KILL; do
    : >out.txt
    "$kiln" cluster demo >out.txt 2>&1 &
    soon grep -q 'writes/s' out.txt || fault "no load begins"
    no_node_runs && fault "canary: running nodes are not seen"
    kill -$signal $!
    wait $! 2>/dev/null
    status=$?
    [ $status -eq $((128 + $(kill -l $signal))) ] || fault "status $status after SIG$signal"
    soon no_node_runs || fault "a node is left after SIG$signal"
    [ $signal = KILL ] || [ -z "$(ls stage)" ] || fault "files are left after SIG$signal"
done
rm -rf stage/*

"$kiln" cluster demo 2>/dev/null | head -n 1 >/dev/null
no_node_runs && [ -z "$(ls stage)" ] || fault "something is left when nobody reads the output"

mkdir alone
cp "$kiln" alone/
PATH=/nowhere alone/kiln cluster demo >out.txt 2>&1 && fault "it succeeds without kilnd"
grep -q 'cannot start .*kilnd' out.txt || fault "it does not say that kilnd is missing"
[ -z "$(ls stage)" ] || fault "files are left when kilnd is missing"
exit $faults
