#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# For the address of an encrypted node, the kiln command's temporary files hold no plain data.
set -u
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln
unset KILN_KEY_FILE KILN_PASSPHRASE_FILE
marker=needle-in-the-data
cc -D_GNU_SOURCE -shared -fPIC -o watch.so "$KILN_SRC/tests/cluster/preload/write_watch.c" || exit 1
mkdir tmp
export TMPDIR=$PWD/tmp

"$kiln" key create node.key >/dev/null || fail "key create"
node_start 0 --new
node_start 1 --new --key-file node.key
padding=$(printf '%0250d' 0) # so that the load needs several batches
seq 20000 | sed "s/.*/key&\t$marker $padding/" >pairs.txt
{
    echo 'CREATE TABLE t (id INTEGER PRIMARY KEY, note TEXT); BEGIN;'
    seq 3000 | sed "s/.*/INSERT INTO t VALUES (&, '$marker $(printf '%0800d' 0)');/"
    echo 'COMMIT;'
} >script.sql
sqlite3 source.sqlite <script.sql || fail "sqlite3"

# spooled FILE ARGUMENT... -- pipe the file into kiln; print the markers in its unfinished spool
spooled() {
    local link count=0
    mkfifo pipe
    "$kiln" "${@:2}" <pipe >out.txt 2>command.log &
    exec 3>pipe
    cat "$1" >&3
    for link in "/proc/$!/fd/"*; do
        [[ $(readlink "$link") != "$TMPDIR"/*deleted* ]] || count=$((count + 1))
        [[ $(readlink "$link") != "$TMPDIR"/*deleted* ]] || grep -caF $marker "$link"
    done
    exec 3>&-
    rm pipe
    wait $! && [ $count = 1 ] || echo failed
}

# watched ARGUMENT... -- print what was written to temporary databases: "clean", or also "found"
watched() {
    : >writes.txt
    WATCH_TEXT=$marker WATCH_LOG=writes.txt LD_PRELOAD=$PWD/watch.so \
        ASAN_OPTIONS=${ASAN_OPTIONS:-}:verify_asan_link_order=0 \
        "$kiln" "$@" >out.txt 2>command.log || echo failed
    grep -F " $TMPDIR/" writes.txt | cut -d' ' -f1 | sort -u | paste -sd' '
}

# The plain node shows that the search would find the marker.  The spool of a load is always encrypted.
for node in 0 1; do
    at=kiln://$(address $node)
    [ $node = 0 ] && writes='clean found' || writes=clean
    "$kiln" cluster create "$(address $node)" parts --partitions 2 --copies 1 >command.log 2>&1 ||
        fail "cluster create"
    [ "$(spooled pairs.txt load "$at/db" c --create --batch 30000)" = 0 ] || fail "the spool of load"
    [ "$("$kiln" get "$at/db" c key20000)" = "$marker $padding" ] || fail "the load"
    "$kiln" sql "$at/script" <script.sql >command.log 2>&1 || fail "a script that needs a spool"
    [ "$(watched import "$at/file" source.sqlite)" = "$writes" ] || fail "the import of a file"
    [ "$(watched import "$at/parts" source.sqlite)" = "$writes" ] || fail "the mirror of import"
    for name in script file parts; do
        [ "$("$kiln" count "$at/$name" t)" = 3000 ] || fail "the rows of $name"
    done
    [ "$(watched export "$at/parts")" = "$writes" ] || fail "the mirror of export"
    grep -qaF $marker out.txt || fail "the export is not plain"
    [ -z "$(ls tmp)" ] || fail "temporary files are left"
done
