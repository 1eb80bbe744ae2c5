#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The comparison program builds with whatever peers are installed, its tools are right, and every
# workload runs and verifies on few records.  Peers beyond kiln are not needed, nor tried.
set -eu

: "${KILN_BUILD:?the build directory}"
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
build=$PWD/build
mkdir -p "$build/lib"
cp "$KILN_BUILD/lib/libkiln.a" "$build/lib/"
make -C "$here" BUILD="$build" \
    CC="${KILN_CC:-gcc}" SANITIZE="${KILN_SANITIZE:-}" WERROR=1 OPT=-O1 >make.out 2>&1 || { cat make.out; exit 1; }

"$build/bin/peerbench" --selftest
"$build/bin/peerbench" --engines kiln --n 5k --big-n 5k --big-cache 32M --recovery-n 5k \
    --ckpt-bytes 1M --file-n 2k --file-updates 4k --cache 64M --seconds 1 --rounds 1 \
    --touch 16M --max-seconds 60 --disk-max 2G --dir "$PWD" --json out.json --html out.html \
    --workloads raw_sync_1t,seq,rand,get,scan,cold,commit,mixed,latency,paced,recovery,killed,file,big,single,outgrow_r

suite() { "$build/bin/peerbench" "$@" --engines kiln --seconds 0.02 --cache 64M --dir "$PWD"; }
suite ycsb --parts sync,nosync --data 512K --rounds 1 >suites.txt
suite ycsb --parts beyond --small-cache 8M --cells D:64K:3,F:64K:2 >>suites.txt
[ "$(grep -c '^run .* kiln: [1-9][0-9]* ops/s' suites.txt)" -eq 19 ] || { cat suites.txt; exit 1; }
read -r low median high < <(awk '/^run beyond F/ { print $5 }' suites.txt | sort -n | xargs)
suite ycsb --parts skewed --small-cache 8M --cells C:64K:2,A:64K:2 --rounds 1 --record-ranks >>suites.txt
suite ycsb --parts modify --small-cache 8M --cells RMW:256K:16 --rounds 2 >>suites.txt
suite calls --data 1M --rounds 1 >>suites.txt
suite sizes --sizes 16,1100,1M --data 1M >>suites.txt
suite footprint --data 1M --idle 0.1 --databases 3 >>suites.txt
suite service --data 1M --idle 0.001 --rounds 1 >>suites.txt
suite service --data 1M --parts updates,layers,load,drop --sizes 1000 --rounds 1 >>suites.txt
for line in {events,documents,blobs}{,:tenfold}' kiln written: [0-9]' 'blobs:untouched kiln upkeep: .* ratio' \
    'updates kiln live' 'layers kiln gets' 'load:1000:ascending kiln files' 'drop kiln longest wait' \
    "median beyond F:65536:2 kiln: $median ops/s, from $low to $high," \
    'median skewed A:65536:2 kiln' 'median modify RMW:262144:16 '{kiln,locking} 'receipts syncs' 'stream guest ratio' \
    'run 1048576 kiln: load' 'idle 100 kiln' 'small 3 databases'; do
    grep -q "^$line" suites.txt || { echo "the suites printed no line '$line'"; exit 1; }
done
for wrong in nosuch 'ycsb --cells '{G:100:1,A:100:17,A:100,A} 'ycsb --sizes 100' 'sizes --sizes 15' 'sizes --keep kept' \
    'service --parts sync' 'ycsb --parts drop' 'ycsb --cells RMW:100:1' 'ycsb --parts modify --cells A:100:1'; do
    # shellcheck disable=SC2086
    ! "$build/bin/peerbench" $wrong 2>/dev/null || { echo "'$wrong' passed"; exit 1; }
done

grep -q '"kiln"' out.json
grep -q '</html>' out.html
left=$(find . -maxdepth 1 -name 'peerbench.*' | wc -l)
[ "$left" -eq 0 ] || { echo "stores were left behind"; exit 1; }
! "$build/bin/peerbench" --engines nosuch 2>/dev/null || { echo "an unknown engine passed"; exit 1; }
! "$build/bin/peerbench" --workloads nosuch 2>/dev/null || { echo "an unknown workload passed"; exit 1; }
