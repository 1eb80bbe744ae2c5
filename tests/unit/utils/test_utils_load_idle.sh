#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load --batch from a pipe: a batch is committed before more arrives, and other writers
# can run while the pipe is idle.
# shellcheck disable=SC2016,SC2059
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
mkfifo pipe

# load_start OPTION... -- load what is written to descriptor 3 into a new database
load_start() {
    rm -rf db
    "$kiln" record load db c - --create "$@" <pipe >load.out 2>load.err &
    loader=$!
    exec 3>pipe
}

# load_end STATUS
load_end() {
    local status=0
    exec 3>&-
    wait "$loader" || status=$?
    [ "$status" = "$1" ] || fault "the load ends with $status, not $1: $(cat load.err)"
}

count_await() {
    for _ in $(seq 600); do
        "$kiln" count db c >count.txt 2>&1
        [ "$(cat count.txt)" = "$1" ] && break
        sleep 0.1
    done
    prints count.txt "$1"
}

# other_writes WHEN -- the pause lets the load take the writer lock first, if it would
other_writes() {
    sleep 0.1
    timeout 60 "$kiln" put db other key value --create 2>err.txt ||
        fault "other writers wait $1: $(cat err.txt)"
}

# ---- a blank line or a part of a record begins no batch; a field may appear later
load_start --batch 1
echo '{"a":1}' >&3
count_await 1
other_writes "after a batch"
echo >&3
other_writes "after a blank line"
printf '{"b":' >&3
other_writes "inside a record"
echo '{"c":1.5}}' >&3
load_end 0
run 0 record get db c 2
prints out.txt '{"$id":2,"b":{"c":1.5}}'

# ---- compressed input, and added columns
load_start --batch 1000 --csv --source-columns
{ echo a,b; seq -f x,%g 1000; } | gzip >&3
count_await 1000
other_writes "after a compressed batch"
printf 'z,3\n' | gzip >&3
load_end 0
count_await 1001

# ---- a batch that ends with a refused row
load_start --batch 2 --csv --rejects refused.csv
printf 'a,b\nx,1\ny,2\nz,3\nw,4,5\n' >&3
count_await 3
other_writes "after a refused row"
printf 'v,6\n' >&3
load_end 0
count_await 4

# ---- an error after the wait keeps the earlier batches, and names its line
load_start --batch 1
echo '{"a":1}' >&3
count_await 1
echo '{"a":}' >&3
load_end 1
says load.err 'line 2, column 6'
count_await 1

# ---- the container is dropped during the wait
load_start --batch 1
echo '{"a":1}' >&3
count_await 1
timeout 60 "$kiln" container drop db c >out.txt 2>err.txt || fault "the drop fails: $(cat err.txt)"
echo '{"a":2}' >&3
load_end 1
run 0 check db

exit $((faults > 0))
