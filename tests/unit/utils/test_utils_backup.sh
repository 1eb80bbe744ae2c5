#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The kiln command: backup, backup info, backup prune, backup verify and restore.
set -u
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# same DIR -- it has what db has
same() {
    cmp -s <("$kiln" dump db c) <("$kiln" dump "$1" c) || fault "$1 is not what db is"
    run 0 check "$1"
}

seq 1 20000 | sed 's/.*/key&\tvalue &/' | "$kiln" load db c --create >/dev/null
run 0 backup db full --compress --threads 2 --rate 1g --progress
says out.txt "full backup of database"
run 1 backup db full
says err.txt EXISTS
run 2 backup db x --level 10
run 0 put db c late comer
head -c 4160 full >manifest
"$kiln" backup db - --since manifest >more || fault "a backup to standard output"
[ "$(wc -c <more)" -lt 40000 ] || fault "the incremental backup is large"
run 0 backup info more --json
says out.txt '"compressed": false'
txn=$(python3 -c 'import json; print(json.load(open("out.txt"))["txn_id"])')
time=$(python3 -c 'import json; print(json.load(open("out.txt"))["time"])')

# The manifest comes through a pipe, also in pieces.
(head -c 100 more; sleep 0.05; tail -c +101 more) | "$kiln" backup info - --json | cmp -s - out.txt ||
    fault "the manifest of standard input"
"$kiln" backup db again --since <(cat full) | grep -q incremental || fault "--since a pipe"
"$kiln" backup db again2 --since - <full | grep -q incremental || fault "--since standard input"
run 1 backup info <(head -c 4000 full)
says err.txt "is truncated"
run 1 backup info -
says err.txt FOREIGN

run 0 backup verify full more
says out.txt "verified: transaction $txn"
says out.txt "the input has no commits later than transaction $txn at $time;"
run 1 backup verify manifest
says err.txt "is truncated"
run 1 backup verify more full
run 1 backup info db/data.kdb
says err.txt FOREIGN

run 0 restore new full more --dry-run
[ -e new ] && fault "a dry run has made something"
mkdir -m 555 shut
unprivileged=()
[ "$(id -u)" -ne 0 ] || unprivileged=(setpriv --bounding-set -dac_override)
if "${unprivileged[@]}" sh -c '! mkdir shut/probe' 2>/dev/null; then
    for place in shut shut/new "new --rfl-dir shut/log"; do
        "${unprivileged[@]}" "$kiln" restore $place full --dry-run >out.txt 2>err.txt &&
            fault "a dry run into $place"
        says err.txt "Permission denied"
    done
fi
run 1 restore db full
says err.txt "a database already exists in db"
run 2 restore new full --to-time yesterday
run 2 restore new full --to-time "$time" --to-txn 1
run 2 restore new - -
for zoneless in 2001-01-01 2001-01-01T00:00:00 "2001-01-01 00:00:00.5 " 1969-01-01T00:00Z 978307200; do
    run 2 restore new full more --to-time "$zoneless"
    says err.txt "with its zone"
done
for zoned in "2001-01-01 01:00:00+01" 2001-01-01T01:00:00+0100 2001-01-01T01:00:00,123456789+01:00 \
    978307200000000 978307200000000000; do
    run 1 restore new full more --to-time "$zoned"
    says err.txt "use an earlier backup"
done
run 1 restore new full more --to-time 2001-01-01T00:00:00Z
says err.txt "use an earlier backup"
says out.txt "backups:  transaction $txn at $time"
run 0 restore new full more --to-txn "$txn" --json
says out.txt '"ok": true, "complete": true'
same new
"$kiln" restore piped <(cat full) - <more >/dev/null || fault "a restore from pipes"
same piped

# The directory of the database in the place of that of its log: its commits would be left out.
run 1 restore nolog full --lost-log db
says err.txt "has no log segments"

# A close ends the segment of a small database and lets it go, so each round leaves one to be kept.
mkdir archive
head -c 1500000 /dev/zero >value
for round in 1 2 3; do
    run 0 put busy c "key$round" --file value --create
    cp busy/rfl/*.rfl archive
done
run 0 backup busy busy.backup
count=$(ls archive | wc -l)
run 2 backup prune busy.backup
run 1 backup prune busy.backup --archive busy/rfl
says err.txt "not an archive"
run 0 backup prune full --archive archive --json
says out.txt '"removed": 0, "kept": 0'
run 0 backup prune busy.backup --archive archive --dry-run
says out.txt "$((count - 1)) would be removed, 1 kept"
[ "$count" -gt 1 ] && [ "$(ls archive | wc -l)" = "$count" ] || fault "a dry run of $count segments"
run 0 backup prune <(cat busy.backup) --archive archive
[ "$(ls archive)" = "$(cd busy/rfl && ls ./*.rfl | tail -n 1 | cut -c 3-)" ] || fault "what is pruned"

# The name of a later segment shows that there was more, also if nothing can be read under it.
identity=$("$kiln" backup info busy.backup --json | grep -o '[0-9a-f]\{32\}')
mkdir links
for suffix in .rfl .rfl.gz; do
    run 0 backup verify busy.backup --archive links
    ln -s nowhere "links/$identity-00000000000000ff$suffix"
    run 1 backup verify busy.backup --archive links
    says err.txt "ff$suffix is skipped"
    says err.txt "the segment with LSN"
    rm links/*
done

# A long path pushes neither the problem nor the remedy out of the message.
long=$(printf 'folder%.0s' {1..31})
mkdir "$long"
run 0 put busy c last --file value
cp busy/rfl/*.rfl "$long"
for segment in archive/*.rfl; do head -c 5000 "$segment" >"$long/${segment#*/}"; done
run 1 restore cut busy.backup --archive "$long"
says err.txt "is truncated"
says err.txt "nearest state"

# A signal cancels a restore whose stream stalls, and nothing is left.
mkfifo stalled
"$kiln" restore canceled stalled >/dev/null 2>err.txt &
restorer=$!
exec 3>stalled
head -c 9000 full >&3
for _ in $(seq 1 600); do
    [ -e canceled/data.kdb.new ] && break
    sleep 0.1
done
kill -TERM "$restorer"
timeout 60 tail -s 0.1 --pid "$restorer" -f /dev/null || fault "the restore goes on behind a signal"
exec 3>&-
wait "$restorer"
[ -z "$(find canceled -type f)" ] || fault "a canceled restore has left files"

# Every later build reads versions 1 and 2 of the stream.
run 0 restore golden2 "$KILN_SRC"/tests/golden/backup2/{full,more}.backup
run 0 check golden2
[ "$("$kiln" get golden2 c first) $("$kiln" get golden2 c second)" = "one two" ] ||
    fault "the golden backups of version 2 give other contents"
run 0 restore golden "$KILN_SRC"/tests/golden/backup1/{full,more}.backup
run 0 check golden
"$kiln" dump golden c | grep -a -e ^key -e ^large | cmp -s - <(seq 1000 1300 | sed 's/.*/key&\tvalue &/'; printf 'large\t%05000d\n' 7) ||
    fault "the golden backups give other contents"

# Records and their indexes, beside a process that has the database open.
seq 1 3000 | sed 's/.*/{"n":&,"text":"record &"}/' | "$kiln" record load db things --create >/dev/null
run 0 index define db by_n things n
mkfifo lines
"$kiln" load db c --batch 1 --wait 60s <lines >/dev/null &
loader=$!
exec 3>lines
printf 'beside\tthe owner\n' >&3
for _ in $(seq 1 600); do
    "$kiln" get db c beside >/dev/null 2>&1 && break
    sleep 0.1
done
run 0 backup db hot --since more
exec 3>&-
wait "$loader" || fault "the load has failed"
run 0 restore records full more hot
same records
cmp -s <("$kiln" record dump db things) <("$kiln" record dump records things) || fault "records differ"

[ "$faults" -eq 0 ]
