#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The kiln command beside a process that has the database open, and beside its own kind.
set -u
kiln=$KILN_BUILD/bin/kiln
faults=0

fault() {
    echo "FAULT: $*"
    faults=$((faults + 1))
}

# run STATUS ARGUMENT... -- output in out.txt, err.txt
run() {
    local wanted=$1 status=0
    shift
    "${as[@]}" "$kiln" "$@" >out.txt 2>err.txt </dev/null || status=$?
    [ "$status" -eq "$wanted" ] || { fault "kiln $*: exit status $status, not $wanted"; cat out.txt err.txt; }
}
as=()

says() { grep -q -e "$2" "$1" || { fault "$1 lacks \"$2\":"; head -c 600 "$1"; }; }
lacks() { ! grep -q -e "$2" "$1" || { fault "$1 has \"$2\":"; head -c 600 "$1"; }; }

# soon COMMAND... -- it succeeds within a minute
soon() {
    for _ in $(seq 1200); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.05
    done
    fault "waited in vain for: $*"
}

# commit KEY VALUE -- by the owner
commit() {
    printf '%s\t%s\n' "$1" "$2" >&9
    soon sh -c '"$0" stat db --json | grep -q "\"commits\": $1,"' "$kiln" $((++commits))
}
commits=0

# ---- an owner: it commits each line that it is given
umask 022
run 0 put --create db c zero 0
run 1 top db --samples 1
says err.txt 'no process'
run 0 checkpoint db
mkfifo pipe
exec 9<>pipe
"$kiln" load db c --batch 1 <pipe 9<&- >/dev/null &
owner=$!
trap 'kill -9 $owner 2>/dev/null' EXIT
soon test -s db/data.kdb.status
before_ms=$(date +%s%3N)
commit one 1

run 0 stat db
says out.txt "^owner.pid  *$owner\$"
says out.txt '^owner.source  *socket'
says out.txt '^page_bytes  *4.*KiB'
run 0 stat db --stale --json
says out.txt '"source": "page"'
says out.txt '"page_bytes": 4096'
run 0 get db c one
says out.txt '^1$'
run 1 get db c none
says err.txt 'no such key'
run 0 dump db c
says out.txt one
lacks err.txt .
run 0 dump db c --stale # none of those has needed a checkpoint
# An owner that has been idle for half a second writes one by itself.
[ $(($(date +%s%3N) - before_ms)) -ge 450 ] || lacks out.txt one
commit two 2
run 0 list db
says out.txt '^3'
run 0 backup db beside.backup
run 0 backup verify beside.backup
run 0 check db
says out.txt '^ok$'
run 0 stat db c
says out.txt '^keys  *3'
run 1 get db other one
says err.txt NOTFOUND
commit three 3
run 0 checkpoint db
run 0 get db c three --stale
run 0 top db --samples 3 --interval 10ms
[ "$(wc -l <out.txt)" -eq 4 ] || fault "top: a heading and three lines are wanted"
run 0 top db --samples 2 --interval 10ms --json
[ "$(grep -c '^{"owner":.*}$' out.txt)" -eq 2 ] || fault "top: two objects are wanted"
if command -v script >/dev/null; then
    TERM=xterm script -qec "'$kiln' top db --samples 2 --interval 10ms" /dev/null </dev/null >out.txt 2>&1
    says out.txt "process $owner"
fi
run 1 recover db --wait 50ms
says err.txt INUSE

# ---- a user with only read permission gets the status page, and reads every commit
commit four 4
if [ "$(id -u)" -eq 0 ] && setpriv --reuid 65534 --regid 65534 --clear-groups "$kiln" list --stale db >/dev/null 2>&1; then
    as=(setpriv --reuid 65534 --regid 65534 --clear-groups)
    run 0 stat db
    says out.txt '^owner.source  *page'
    run 0 dump db c
    says out.txt four
    lacks err.txt .
    run 1 put db c five 5
    says err.txt 'Permission denied'
    run 1 checkpoint db
    run 1 compact db
    as=()
fi

# ---- an owner that hangs
kill -STOP $owner
soon grep -q '^State:.T' /proc/$owner/status
run 0 stat db --timeout 50ms
says out.txt '^owner.source  *page'
run 0 dump db c --timeout 50ms
says out.txt four
lacks err.txt .
run 1 checkpoint db --timeout 50ms
says err.txt TIMEOUT
kill -CONT $owner

# ---- and one that has died
kill -9 $owner
wait $owner 2>/dev/null
trap - EXIT
run 1 top db
says err.txt "process $owner exited without closing"
run 0 get db c four
run 0 checkpoint db
[ ! -e db/data.kdb.socket ] && [ ! -e db/data.kdb.status ] || fault "a close leaves files"

# ---- of writers that wait each has its turn
pids=()
for i in 1 2 3 4 5 6 7 8; do
    "$kiln" put --create --wait 120 many c key$i $i &
    pids+=($!)
done
for pid in "${pids[@]}"; do wait "$pid" || fault "a put that waits has failed"; done
run 0 list many
says out.txt '^8'

# ---- a dump that takes long keeps no writer out, and sees nothing of it
seq 100000 | sed 's/$/\tvalue/' | "$kiln" load many c --batch 100k >/dev/null
mkfifo slow
"$kiln" dump many c >slow &
pid=$!
exec 8<slow
read -r _ <&8
run 0 put many c late 1
cat <&8 >dump.txt
wait $pid || fault "the dump has failed"
lacks dump.txt late
says dump.txt key8

[ "$faults" -eq 0 ]
