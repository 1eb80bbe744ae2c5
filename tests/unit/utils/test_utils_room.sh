#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln import and kiln load on a small disk: what cannot fit is refused before it starts, what is
# larger than the disk only as a file is loaded, and a disk that fills up half way loses nothing.
set -u
if [ "${1:-}" != inside ]; then
    if [ "$(id -u)" -eq 0 ] && unshare -m true 2>/dev/null; then
        exec unshare -m bash "$0" inside
    elif unshare -rm true 2>/dev/null; then
        exec unshare -rm bash "$0" inside
    fi
    echo "skipped: no mount name space here"
    exit 77
fi
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
mkdir disk
# 16 MiB, and 1 MiB for data.kdb.ring
if ! mount -t tmpfs -o size=17400k none disk 2>/dev/null; then
    echo "skipped: cannot mount a small file system"
    exit 77
fi

# lines COUNT KEY_BYTES VALUE_BYTES
lines() { awk -v n="$1" -v k="$2" -v v="$3" 'BEGIN { for (value = "v"; length(value) < v;) value = value value
    for (i = 0; i < n; i++) printf "%0*d\t%s\n", k, i, substr(value, 1, v) }'; }
refused() {
    rm -rf disk/db
    run 1 "$@"
    says err.txt "needs at least"
}

# ---- 10 MB of values, which pages and log both must hold
lines 2500 8 4000 >in.txt
run 0 load pairs c --create --batch 1m --durability os
run 0 dump pairs c
mv out.txt in.txt
refused load disk/db c --create
says err.txt "half of it for the log"
says err.txt "0 lines are committed"
rm -rf disk/db
run 0 load disk/db c --create --rfl-dir "$PWD/log"
prints out.txt 2500
run 0 export pairs
mv out.txt in.txt
refused import disk/db --create
says err.txt "nothing was imported"

# ---- a pipe is not judged: it fails half way, and leaves the database as it was
run 0 put disk/db old key value --create
cat in.txt | "$kiln" import disk/db 2>err.txt && fault "it has fitted after all"
says err.txt "nothing was imported"
says err.txt NOSPACE
run 0 list disk/db
prints out.txt $'1\told'
run 0 check disk/db
run 0 compact disk/db

# ---- the same as records
lines 2500 8 4000 | sed 's/\(.*\)\t\(.*\)/{"n":1,"g":{"d":0.5,"b":true,"t":"\2"}}/' >in.txt
run 0 record load records r --create --durability os
run 0 export records
mv out.txt in.txt
refused import disk/db --create

# ---- 17 MB of keys with one beginning take little room in pages, and are imported
lines 17000 1000 1 >in.txt
run 0 load keys c --create --batch 1m --durability os
run 0 export keys
mv out.txt in.txt
rm -rf disk/db log
run 0 import disk/db --create --rfl-dir "$PWD/log"
prints out.txt 17000

# ---- a disk without space for data.kdb.ring still allows the commands that free some
rm -rf disk/db log
run 0 put disk/db c key value --create
fallocate -l $(($(df -k --output=avail disk | tail -1) - 800))K disk/filler
run 0 get disk/db c key
run 0 delete disk/db c key
run 0 compact disk/db
echo "put c key again" >in.txt
run 0 shell disk/db
run 0 get disk/db c key
prints out.txt again

[ "$faults" -eq 0 ]
