#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Everything that a release stored opens with this build.  Each release is a folder of tests/golden
# with a file data.tar.gz.
# shellcheck disable=SC2317 # functions are called through try
set -u
faults=0 releases=0
here=$KILN_SRC/tests/released
kiln=$KILN_BUILD/bin/kiln
# shellcheck source=tests/released/node.sh
. "$here/node.sh"
# shellcheck source=tests/released/features.sh
. "$here/features.sh"
# shellcheck source=tests/released/storage.sh
. "$here/storage.sh"
read -ra cc <<<"${KILN_CC:-cc} ${KILN_SANITIZE:+-fsanitize=$KILN_SANITIZE} -std=c11"

# try COMMAND...
try() {
    echo "$SECONDS s: $release: $*" # also tells the runner that the test makes progress
    "$@" >said.txt 2>&1 && return
    echo "$release: failed: $*"
    cat said.txt
    faults=1
}

# link SOURCE PROGRAM LIBRARY
link() {
    "${cc[@]}" -I"$KILN_SRC/include" "$1" -o "$2" -L"$KILN_BUILD/lib" -Wl,-rpath,"$KILN_BUILD/lib" \
        "-l$3" -pthread
}

# The commands that only read give the same results as after a write, and change no file.
commands_read() {
    cp -r "$1" before &&
        "$kiln" dump "$1" pairs >old.dump && "$kiln" check "$1" && "$kiln" stat "$1" &&
        "$kiln" copy "$1" copied && ../stored verify copied && diff -r before "$1" &&
        "$kiln" recover before && "$kiln" dump before pairs | cmp - old.dump && rm -r before copied
}

node_serves() {
    local said
    node_start "$KILN_BUILD/bin/kilnd" node || return
    node_await value300 GET key300
    said=$(for i in $(seq 300); do echo "GET key$i"; done | node_cli && node_cli DBSIZE)
    kill "$node_pid" && wait "$node_pid" && [ "$said" = "$(seq -f value%g 300 && echo 300)" ]
}

# prints FILE COMMAND... -- the command succeeds, and prints what the release printed
prints() {
    "${@:2}" >printed.txt && diff "$1" printed.txt
}

layers_work() {
    has_layers layered && commands_read layered && ../stored verify layered &&
        "$kiln" settle layered && ! has_layers layered && ../stored verify layered &&
        "$kiln" check layered
}

# features_work DIR -- an open for writing may rebuild indexes, so the results are compared twice
features_work() {
    prints features.txt database_read "$1" && "$kiln" check "$1" && "$kiln" index wait "$1" &&
        prints features.txt database_read "$1" && films_change "$1" && tables_change "$1" &&
        "$kiln" check "$1"
}

cluster_works() {
    local at=127.0.0.1:$node_port
    databases_await && prints cluster.txt cluster_read "$at" &&
        films_change "kiln://$at/whole" && tables_change "kiln://$at/whole" &&
        films_change "kiln://$at/split" &&
        ! "$kiln" record put "kiln://$at/split" orders '{"customer":7}'
}

# The cluster admits two nodes, which the example of a client needs.  Adds their processes to $pids.
client_runs() {
    local at=127.0.0.1:$node_port name
    for name in second third; do
        node_start "$KILN_BUILD/bin/kilnd" "$name" --election 2s && pids+=("$node_pid") &&
            "$kiln" cluster join "$at" "127.0.0.1:$node_port" || return
    done
    ../orders "kiln://$at/shop"
}

cluster_serves() {
    local status=0 pids pid
    node_start "$KILN_BUILD/bin/kilnd" cluster --election 2s || return
    pids=("$node_pid")
    cluster_works && client_runs || status=1
    kill "${pids[@]}"
    for pid in "${pids[@]}"; do wait "$pid" || status=1; done
    return "$status"
}

# storage_works EXPECTED DIR
storage_works() {
    prints "$1" storage_read "$2" && "$kiln" check "$2" && "$kiln" index wait "$2" &&
        prints "$1" storage_read "$2" && objects_change "$2" && compressed_change "$2" "$1" &&
        "$kiln" check "$2"
}

# storage_try NAME -- the killed database, its rescue, its backups and its export
storage_try() {
    local database
    try "$kiln" rescue "$1" "$1-rescued"
    try "$kiln" restore "$1-restored" "$1.full" "$1.more"
    try "$kiln" import "$1-imported" --create <"$1.export"
    for database in "$1" "$1"-{rescued,restored,imported}; do
        try storage_works "$1.txt" "$database"
    done
}

# parted_works NAME DATABASE... -- also restores the backups and imports the export of NAME
parted_works() {
    local at=127.0.0.1:$node_port database
    node_await OK SET key value && "$kiln" backup verify "$1.full" "$1.more" &&
        "$kiln" restore "kiln://$at/restored" "$1.full" "$1.more" &&
        "$kiln" cluster create "$at" imported --partitions 2 --copies 1 &&
        "$kiln" import "kiln://$at/imported" <"$1.export" || return
    for database in restored imported "${@:2}"; do
        node_await 300 KILN.TXN "$database" COUNT events &&
            prints "$1.txt" parted_read "kiln://$at/$database" &&
            members_change "kiln://$at/$database" || return
    done
}

# parted_serves NAME DATABASES [NODE_OPTION...]
parted_serves() {
    local status=0
    node_start "$KILN_BUILD/bin/kilnd" "$1" --election 2s "${@:3}" || return
    # shellcheck disable=SC2086 # a list
    parted_works "$1" $2 || status=1
    kill "$node_pid" && wait "$node_pid" && return "$status"
}

# loaded_works DIR -- its files are remembered, so a second load adds nothing
loaded_works() {
    buffered_read "$1" && "$kiln" record load "$1" parcels parcels &&
        prints loaded.txt columns_read "$1" && "$kiln" check "$1"
}

link "$here/stored.c" stored kiln || exit 1
[ ! -x "$KILN_BUILD/bin/kilnd" ] || link "$KILN_SRC/examples/orders.c" orders kiln-client || exit 1
for archive in "$KILN_SRC"/tests/golden/*/data.tar.gz; do
    release=$(basename "$(dirname "$archive")")
    releases=$((releases + 1))
    mkdir "$release" && cd "$release" || exit 1
    tar -xzf "$archive" || exit 1

    try commands_read killed
    for kind in closed killed; do
        try ../stored verify $kind
        try ../stored define $kind
        try ../stored verify $kind
    done
    try ../stored verify-huge huge
    if [ -e full.backup ]; then
        try "$kiln" restore restored full.backup
        try ../stored verify restored
        try "$kiln" import imported --create <all.export
        try ../stored verify imported
    fi
    if [ -d node ] && [ -x "$KILN_BUILD/bin/kilnd" ]; then
        try node_serves
    fi
    if [ -d features ]; then
        try layers_work
        try "$kiln" restore features-restored features.backup
        try "$kiln" import features-imported --create <features.export
        for database in features features-restored features-imported; do
            try features_work $database
        done
    fi
    if [ -d cluster ] && [ -x "$KILN_BUILD/bin/kilnd" ]; then
        try cluster_serves
    fi
    if [ -d compressed ]; then
        storage_try compressed
        KILN_KEY_FILE=test.key storage_try encrypted
        try prints <(echo value) "$kiln" get passphrase notes key --passphrase-file test.passphrase
    fi
    if [ -d parted ] && [ -x "$KILN_BUILD/bin/kilnd" ]; then
        try parted_serves parted parts
        KILN_KEY_FILE=test.key try parted_serves parted-encrypted '' --new --key-file test.key
    fi
    if [ -d followed ]; then
        try "$kiln" restore followed-restored followed.full
        for database in followed followed-restored; do
            try pages_change $database "$(cat followed.position)"
        done
        try loads_continue followed
    fi
    if [ -d loaded ]; then
        try loaded_works loaded
        try "$kiln" import loaded-imported --create <loaded.export
        try prints loaded.txt columns_read loaded-imported
    fi
    cd .. && rm -rf "$release"
done
[ $releases -ge 6 ] || { echo "only $releases releases were found"; faults=1; }
exit $faults
