#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln copy and kiln rescue on real files: what they write, their exit statuses, and that the damaged
# database is not changed.
set -u
kiln=$KILN_BUILD/bin/kiln
faults=0
fault() {
    echo "FAULT: $*"
    faults=1
}
# expect STATUS COMMAND ... -- its output is in out.txt
expect() {
    local wanted=$1
    shift
    "$@" >out.txt 2>&1
    [ $? = "$wanted" ] || fault "$* does not exit with $wanted: $(head -n 3 out.txt)"
}
has() {
    grep -q -e "$1" out.txt || fault "no '$1' in: $(head -n 3 out.txt)"
}

seq 10000 29999 | sed 's/.*/key&\tvalue of &/' >lines.txt
"$kiln" load old words --create <lines.txt >/dev/null || fault "load"

expect 0 "$kiln" copy old copy --compact --page-size 16K --progress
expect 0 "$kiln" check copy
"$kiln" dump copy words | grep '^key' | cmp -s - lines.txt || fault "the copy differs"
expect 0 "$kiln" stat copy
has 'page_bytes  *16'
expect 1 "$kiln" copy old copy
has EXISTS
expect 2 "$kiln" copy old other --page-size 1K

expect 0 "$kiln" rescue old whole
has '20000 keys.*nothing is lost'

at=$(grep -a -b -o 'value of 20000' old/data.kdb | cut -d: -f1)
printf X | dd of=old/data.kdb bs=1 seek="$at" conv=notrunc status=none
before=$(find old -type f | sort | xargs cksum)
expect 1 "$kiln" copy old refused
has CORRUPT
[ -e refused/data.kdb ] || [ -e refused/data.kdb.new ] && fault "a copy that failed has left its file"
expect 6 "$kiln" rescue old new
has '^keys: collection "words": from "key.*" to before "key.*", [0-9]* missing: page [0-9]* fails'
missing=$(sed -n 's/.*", \([0-9]*\) missing.*/\1/p' out.txt)
expect 6 "$kiln" rescue old new2 --json
has '^{"loss": "keys", "collection": 1, "name": "words", "low": "6b6579'
has "^{\"losses\": 1, \"collections\": 1, \"keys\": $((20000 - ${missing:-0})),"
expect 0 "$kiln" check new
"$kiln" dump new words | grep '^key' | diff lines.txt - >diff.txt
[ "$(grep -c '^<' diff.txt)" = "$missing" ] && ! grep -q '^>' diff.txt || fault "other keys are lost"
expect 1 "$kiln" rescue old old
expect 1 "$kiln" rescue nowhere new3
[ "$before" = "$(find old -type f | sort | xargs cksum)" ] || fault "the damaged database was changed"
exit $faults
