#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln load: what mdb_dump and ldb write, with binary keys, several databases and truncation.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# holds COLLECTION FILE -- the file has a line KEY tab VALUE for each pair, in hexadecimal
holds() {
    "$kiln" scan db "$1" --hex | cmp -s - "$2" || fault "$1 is not $2: $("$kiln" scan db "$1" --hex | head -n 5)"
}

# lmdb_fill DIRECTORY NAME FILE [HEADER_LINE]
lmdb_fill() {
    mkdir -p "$1"
    {
        printf 'VERSION=3\nformat=bytevalue\ntype=btree\n%bHEADER=END\n' "${4:+$4\n}"
        sed 's/^/ /; s/\t/\n /' "$3"
        echo DATA=END
    } | mdb_load ${2:+-s "$2"} "$1" || fault "mdb_load has failed"
}

# truncations_are_refused -- every part of in.txt that lacks more than the last line feed
truncations_are_refused() {
    mv in.txt whole.txt
    for ((size = 1; size < $(wc -c <whole.txt) - 1; size += size < 50 ? 7 : 1)); do
        head -c $size whole.txt >in.txt
        run 1 load db truncated --create --durability lazy
    done
    run 1 count db truncated
}

for byte in {0..255}; do printf '%02x00\t0a%02x09\n' "$byte" "$byte"; done >bytes.txt
printf '20\t\n444154413d454e44\t20\n6b\t00ff0d\n' >small.txt # the second key is DATA=END
printf '6b\t01\n6b\t02\n' >twice.txt

# ---- LMDB
lmdb_fill plain '' bytes.txt
mdb_dump plain >in.txt
run 0 load db bytes --create
prints out.txt 256
holds bytes bytes.txt
mdb_dump -p plain >in.txt
run 1 load db printed --create
says err.txt 'dump without -p'
mdb_dump plain >in.txt
run 1 load db '*' --create
says err.txt 'has no name'

lmdb_fill named first small.txt
lmdb_fill named second bytes.txt dupsort=1
lmdb_fill named third /dev/null
mdb_dump named >in.txt
run 1 load db names --create
says err.txt "the names of LMDB's databases"
run 1 count db names
run 0 load db names --create --accept-loss
mdb_dump -p -s first named >in.txt
run 1 load db printed --create
says err.txt 'dump without -p'
run 1 count db printed
run 0 load db printed --create --accept-loss
holds printed small.txt
mdb_dump -a named | zstd >in.txt
run 1 load db all --create
says err.txt 'several databases, such as "first" and "second"'
run 1 count db all
run 0 load db 'old_*' --create --compress
holds old_first small.txt
holds old_second bytes.txt
run 0 count db old_third
run 1 count db 'old_*'
mdb_dump -s first named >in.txt
truncations_are_refused
cat whole.txt whole.txt >in.txt
run 1 load db '*' --create
says err.txt 'the database "first" twice'

lmdb_fill repeated tags twice.txt dupsort=1
mdb_dump -a repeated >in.txt
run 1 load db tags --create
says err.txt 'the key "k" has several values in the database "tags"'

# ---- RocksDB
rocks() { ldb --db=rocks "$@"; }
sed 's/^/0x/; s/\t/ ==> 0x/' bytes.txt | rocks load --hex --create_if_missing
rocks dump --hex >in.txt
run 0 load db rocks --create
holds rocks bytes.txt
rocks dump --hex | sed 7d >in.txt
run 1 load db truncated --create
says err.txt 'it has 255 keys'
rm -r rocks
sed 's/^/0x/; s/\t/ ==> 0x/' small.txt | rocks load --hex --create_if_missing
rocks dump --hex >in.txt
truncations_are_refused
rocks dump --hex | sed '$d; s/==>/:/' >in.txt # as ldb scan of RocksDB 7 writes it
run 0 load db scanned --create
holds scanned small.txt
says err.txt 'no end marker'
truncate -s -3 in.txt
run 1 load db truncated --create
for command in dump scan 'dump --key_hex' 'scan --key_hex' 'dump --value_hex' 'dump --count_only'; do
    # shellcheck disable=SC2086
    rocks $command >in.txt
    run 1 load db ambiguous --create
    grep -q -e '--hex\|another number' err.txt || fault "ldb $command: $(cat err.txt)"
done
rocks dump --hex --from=0xFF >in.txt
run 0 load db nothing --create
prints out.txt 0

exit $((faults > 0))
