#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load is killed again and again, meets a second load, or fills its disk.  The same
# command must then end with every row stored once, in the order of the files.
set -u
if [ "${1:-}" != inside ]; then # for a small disk
    if [ "$(id -u)" -eq 0 ] && unshare -m true 2>/dev/null; then
        exec unshare -m bash "$0" inside
    elif unshare -rm true 2>/dev/null; then
        exec unshare -rm bash "$0" inside
    fi
fi
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# rows FORM FIRST LAST -- some texts span lines, and one amount of row 60000 is not whole
rows() {
    awk -v form="$1" -v first="$2" -v last="$3" 'BEGIN {
        if (form == "csv") print "n,amount,tag"
        for (n = first; n <= last; n++)
            printf form == "csv" ? "%d,%s,\"%d%s\"\n" : "{\"n\":%d,\"amount\":%s,\"tag\":\"%d%s\"}\n",
                n, n == 60000 ? "0.5" : 1, n * 7919 % 60013,
                n % 5 ? " of some text that makes the row longer" : form == "csv" ? "\n" : "\\n"
    }'
}
mkdir in
rows csv 1 20000 >in/a.csv
rows csv 20001 35000 | gzip -1 >in/b.csv.gz
rows json 35001 45000 >in/c.jsonl
for i in $(seq 10 59); do rows csv $((44001 + 100 * i)) $((44100 + 100 * i)) >"in/d$i.csv"; done
rows csv 50001 60000 >in/e.csv
rows csv 1 60000 >one.csv

secret=()
complete() {
    run 0 sql "$1" "SELECT count(*) AS a, sum(n = rowid) AS b, sum(amount) AS c,
        sum(CAST(tag AS INT) = n * 7919 % 60013) AS d FROM c" --json "${secret[@]}"
    prints out.txt '{"a":60000,"b":60000,"c":59999.5,"d":60000}'
    run 0 check "$1" "${secret[@]}"
}

stored() { "$kiln" count "$1" c "${secret[@]}" 2>/dev/null || echo 0; }

# killed STEPS ARGUMENT... -- kill a load once its progress line has grown so often after a commit
killed() {
    local steps=$1 line='' records first='' pid
    shift
    rm -f line
    mkfifo line
    "$kiln" record load "$@" --progress --durability os "${secret[@]}" >out.txt 2>line &
    pid=$!
    exec 3<line
    while [ "$steps" -gt 0 ] && read -r -d $'\r' line <&3; do
        [[ $line =~ ([0-9]+)\ records, ]] || continue
        records=${BASH_REMATCH[1]} first=${first:-${BASH_REMATCH[1]}}
        [ "$records" -le $((first + 700)) ] || steps=$((steps - 1))
    done
    kill -9 "$pid" 2>/dev/null
    wait "$pid" 2>/dev/null
    exec 3<&-
}

# survives DATABASE INPUT OPTION...
survives() {
    local halfway=0 count=0
    for round in $(seq 10); do
        killed $((1 + round % 2)) "$1" c "${@:2}" --batch 311
        count=$(stored "$1")
        [ "$count" -lt 60000 ] || break
        halfway=$((halfway + (count > 0)))
    done
    [ "$halfway" -gt 0 ] || fault "$1: no kill has come halfway"
    if [ "$count" -lt 60000 ] || [ "$2" != one.csv ]; then # a finished single file loads again
        run 0 record load "$1" c "${@:2}" --batch 311 --durability os "${secret[@]}"
    fi
    complete "$1"
    rm -r "$1"
}

survives plain in
survives single one.csv
survives compressed in --compress
run 0 field define indexed n:int tag:text --create
run 0 container define indexed c
run 0 index define indexed by_tag c tag --unique
survives indexed in
run 0 sql table --create 'CREATE TABLE c(n INTEGER PRIMARY KEY, amount REAL NOT NULL, tag TEXT UNIQUE)'
survives table in
run 0 key create key
secret=(--key-file key)
survives encrypted in
secret=()

# ---- a continued load surveys nothing again, and reads no finished file
killed 2 lazy c in --batch 311
run 0 record load lazy c in --progress
grep -q checking err.txt && fault "the files are surveyed again"
complete lazy
if [ -r /proc/$$/io ]; then
    read_bytes=$(bash -c '"$0" record load lazy c in >out.txt 2>err.txt; sed -n "s/^rchar: //p" /proc/$$/io' "$kiln")
    [ "$read_bytes" -lt "$(stat -c %s in/c.jsonl)" ] || fault "a finished load reads $read_bytes bytes"
fi

# ---- two loads at once, while a third process has the database open
for round in 1 2 3; do
    run 0 container define both c --create
    rm -f lines
    mkfifo lines
    "$kiln" shell both <lines >/dev/null &
    exec 4>lines
    "$kiln" record load both c in --batch 311 --durability os >/dev/null 2>first.txt 4>&- &
    "$kiln" record load both c in --batch $((200 * round)) --durability os >/dev/null 2>second.txt
    second=$?
    wait $! || [ "$second" -eq 0 ] || fault "both loads fail: $(tail -qn 1 first.txt second.txt)"
    exec 4>&-
    wait
    grep -h '^kiln' first.txt second.txt | grep -v 'another load is storing' && fault "another error"
    complete both
    rm -r both
done

# ---- a disk that fills up
mkdir disk
if [ "${1:-}" = inside ] && mount -t tmpfs -o size=6m none disk 2>/dev/null; then
    "$kiln" record load disk/db c in --batch 2000 >out.txt 2>err.txt && fault "it has fitted"
    says err.txt 'the same command continues the load (NOSPACE)'
    mount -o remount,size=100m disk
    [ "$(stored disk/db)" -gt 0 ] || fault "nothing has fitted: $(cat err.txt)"
    run 0 record load disk/db c in --batch 2000
    complete disk/db
    umount disk
fi

exit $((faults > 0))
