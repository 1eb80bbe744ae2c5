#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Compression in the kiln command: the setting, statistics, the suggestion, and export format 5.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# ratio_is LOW HIGH DIR [NAME] -- compression is on and finished, with a ratio in this range
ratio_is() {
    run 0 stat "${@:3}" --json
    python3 -c '
import json, sys
found = json.load(open("out.txt"))["compression"]
assert found["enabled"] == 1 and found["pending"] == 0, found
assert float(sys.argv[1]) <= found["ratio"] <= float(sys.argv[2]), found' "$1" "$2" ||
        fault "the ratio of ${*:3}"
}

uncompressed() {
    run 0 stat "$@"
    ! grep compression out.txt || fault "$* is compressed"
}

# export_has DIR FORMAT -- the export is DIR.export then
export_has() {
    run 0 export "$1"
    mv out.txt "$1.export"
    [ "$(od -An -tu1 -j8 -N1 "$1.export")" -eq "$2" ] || fault "the export of $1 is not format $2"
}

text='the parcel left the warehouse in the morning and was signed for at the door by'
seq 20000 | sed "s/.*/{\"n\":&,\"event\":\"$text customer &\",\"state\":\"delivered & on time\"}/" \
    >events.jsonl
sed 's/^{"n":\([0-9]*\)/key\1\t&/' events.jsonl >pairs.txt
python3 -c '
import base64, random
random.seed(1)
for _ in range(10000):
    print("{\"token\":\"%s\"}" % base64.b64encode(random.randbytes(240)).decode())' >random.jsonl

# ---- the suggestion
run 0 record load db events events.jsonl
says err.txt 'note: compression would shrink'
run 0 record load db random random.jsonl
! grep compression err.txt || fault "compression is suggested for random bytes"
run 0 record load db few <(head -n 100 events.jsonl)
! grep compression err.txt || fault "compression is suggested for a few records"
run 0 record load db events events.jsonl --dry-run --compress
uncompressed db
uncompressed db events
export_has db 7

# ---- existing data
run 0 record dump db events
mv out.txt events.dump
run 0 compress db events
says out.txt 'are stored in'
ratio_is 2 100 db events
ratio_is 2 100 db
uncompressed db random
run 0 stat db --human
says out.txt 'compression '
run 0 stat db
grep -q '^compression.ratio  *[0-9]*\.[0-9][0-9]$' out.txt || fault "stat has no line with the ratio"
run 0 compress db events --retrain
ratio_is 2 100 db events
run 0 record dump db events
cmp -s out.txt events.dump || fault "compression has changed the records"
run 1 compress db missing
run 2 compress db events --off --retrain

# ---- new data
run 0 record load new loaded events.jsonl --compress
! grep 'note: compression' err.txt || fault "compression is suggested although it is on"
run 0 container define new defined --compress
run 0 compress new created --create
cp events.jsonl in.txt
run 0 record load new defined --create
cp pairs.txt in.txt
run 0 load new created
run 0 load new pairs --create --compress
: >in.txt
run 0 put new plain k v --create
export_has new 7
run 0 import imported new.export
for db in new imported; do
    for name in loaded defined created pairs; do
        ratio_is 2 100 $db $name
    done
    uncompressed $db plain
    run 0 check $db
done
export_has imported 7
cmp -s new.export imported.export || fault "the export of the import differs"

# ---- in the shell, with another process beside it, and in a transaction that is aborted
printf '%s\n' begin 'load aborted --create --compress < pairs.txt' 'compress random' abort \
    'stat events' >in.txt
run 0 shell db
says out.txt compression.ratio
: >in.txt
uncompressed db random
mkfifo lines answers
"$kiln" shell db <lines >answers &
exec 3>lines 4<answers
echo 'count events' >&3
read -r -t 60 _ <&4
ratio_is 2 100 db
run 0 compress db events --off
exec 3>&- 4<&-
wait $! || fault "the shell has failed"
uncompressed db
run 0 record dump db events
cmp -s out.txt events.dump || fault "decompression has changed the records"
export_has db 7

# ---- the sample of export format 5
run 0 import sample "$KILN_SRC/tests/golden/exports/version5"
for name in pairs records; do
    run 0 stat sample $name
    grep -q '^compression.enabled  *1$' out.txt || fault "$name of the sample is not compressed"
done
uncompressed sample plain
exports_alike sample

exit $((faults > 0))
