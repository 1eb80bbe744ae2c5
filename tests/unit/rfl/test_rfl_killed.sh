#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# tests/golden/log4 has a plain and an encrypted database whose writer was killed, and an earlier
# backup of each.  Of their 200 keys, the last 71 are only in the mapped buffer.
set -eEu
trap 'echo "FAULT in line $LINENO, with the $db database"' ERR
kiln=$KILN_BUILD/bin/kiln
buffer=rfl/ffffffffffffffff.rfl

has() { [ "$("$kiln" count "$1" c)" = "$2" ]; } # DIR KEYS

tar -xzf "$KILN_SRC/tests/golden/log4/killed.tar.gz"
for db in plain encrypted; do
    [ $db = plain ] || export KILN_KEY_FILE=key
    cp -r $db $db.torn
    cp -r $db $db.missing
    has $db 200
    "$kiln" rescue $db $db.rescued
    has $db.rescued 200
    "$kiln" restore $db.restored $db.backup --lost-log $db/rfl
    has $db.restored 200
    cmp $db/$buffer $db.torn/$buffer
    "$kiln" recover $db
    [ ! -e $db/$buffer ]
    has $db 200
    "$kiln" check $db

    rm $db.missing/$buffer
    has $db.missing 129
done

unset KILN_KEY_FILE
db=plain.torn
at=$(grep -a -b -o value-150 $db/$buffer)
printf X | dd of=$db/$buffer bs=1 seek="${at%:*}" conv=notrunc status=none
has $db 150
"$kiln" rescue $db $db.rescued 2>&1 | grep 'with 49 intact commits after the gap'
