#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The kiln command on live definitions: builds in the background, renames, the drop of a field.
# shellcheck disable=SC2016
set -u
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
tab=$'\t'

seq 1000 | awk '{ printf "{\"n\":%d,\"half\":%d,\"note\":\"x\"}\n", $1, $1 / 2 }' >in.txt
run 0 record load db rows --create
: >in.txt

# ---- a build rests, goes on, and ends
run 0 index define db by_n rows n --unique --background
run 0 index status db by_n
prints out.txt "by_n${tab}building${tab}0 of 1000 records"
run 0 index suspend db by_n
run 1 index wait db by_n
says err.txt "is suspended"
run 0 index status db --json
says out.txt '"name":"by_n","state":"suspended","records_done":0,"records_total":1000'
run 0 index resume db by_n
run 0 index wait db by_n --progress
says err.txt "100 % of 1000 records"
run 1 index suspend db by_n
run 1 index status db absent

# ---- one fails, says why, and stays unfinished in a copy
run 0 index define db by_half rows half --unique --background
run 1 index wait db by_half
says err.txt "records 2 and 3 have the same values"
run 0 index status db
says out.txt "by_half${tab}failed${tab}index 'by_half' is unique"
says out.txt "by_n${tab}ready"
run 0 export db
mv out.txt in.txt
run 0 import copy --create
: >in.txt
run 0 index status copy
says out.txt "by_half${tab}building"
says out.txt "tasks left: 1"
run 0 index drop db by_half

# ---- beside an owner the wait watches: one that lets tasks rest, and then closes
cp -r copy watched
run 0 index drop watched by_half
run 0 put watched pairs key value --create
run 0 index define watched late rows half --background
mkfifo pipe
owner_begin() {
    "$kiln" "$@" <pipe >/dev/null &
    owner=$!
    exec 9>pipe
    for _ in $(seq 1200); do [ -s watched/data.kdb.status ] || sleep 0.05; done
}
owner_begin import watched
run 0 index wait watched by_n
run 1 index wait watched absent
run 3 index wait watched late --timeout 300ms
says err.txt "timed out"
echo "index wait late --timeout 100ms" | "$kiln" shell watched --read-only 2>err.txt 9>&-
says err.txt "continues the work"
run 3 index wait watched --timeout 100ms
"$kiln" index wait watched late --progress 2>watch.txt 9>&- &
watcher=$!
for _ in $(seq 1200); do grep -q % watch.txt && break; sleep 0.05; done
exec 9>&-
wait $owner && fault "the owner has imported an empty stream"
wait $watcher || fault "the wait did not go on behind the owner"
run 0 index status watched late
prints out.txt "late${tab}ready"

# ---- and one that builds, and stays
run 0 index define watched good rows note --background
run 0 index define watched bad rows half --unique --background
owner_begin shell watched --keep-going
"$kiln" index wait watched good --progress 2>watch.txt 9>&- &
watcher=$!
for _ in $(seq 1200); do grep -q % watch.txt && break; sleep 0.05; done
echo "index wait" >&9
wait $watcher || fault "the wait has not seen the owner's build"
says watch.txt "100 %"
run 1 index wait watched bad
says err.txt "records 2 and 3 have the same values"
run 0 index wait watched
exec 9>&-
wait $owner || fault "the shell has failed"

# ---- a container is counted and measured; a collection of its name comes first
run 0 count db rows
prints out.txt 1000
run 1 count db rows --from 5
says err.txt "is a container"
run 1 count db absent
says err.txt "no collection or container"
run 0 record put watched rows "{\"note\":\"$(printf '%0100000d' 0)\"}"
run 0 stat watched rows --json
says out.txt '"records": 1001'
grep -qE '"value_bytes": 1[0-9]{5}' out.txt || fault "the parts of a large record are not counted"
run 0 complete -- count watched ""
prints out.txt $'words\npairs\nrows'
run 0 put watched rows key value --create
run 0 count watched rows
prints out.txt 1

# ---- renames, and the drop of a field
run 0 index rename db by_n by_number
run 0 field rename db n number
run 1 field rename db half note
run 0 container rename db rows lines
run 1 field drop db number
says err.txt "index 'by_number' uses field 'number'"
run 0 field drop db note --background
run 0 record get db lines 3
prints out.txt '{"$id":3,"number":3,"half":1}'
run 0 index status db
says out.txt "tasks left: 1"
run 0 index wait db
run 0 field drop db half
run 0 index status db
prints out.txt "by_number${tab}ready"
run 0 check db

[ "$faults" -eq 0 ]
