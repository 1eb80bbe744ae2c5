#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# However a program links kiln's libraries, shared or static, all its calls reach one engine.
# Libraries of different builds refuse to work together.
set -u
export LC_ALL=C
faults=0
lib=$KILN_BUILD/lib
cc=("${KILN_CC:-gcc}" ${KILN_SANITIZE:+"-fsanitize=$KILN_SANITIZE"})
read -ra system < <(make -s --no-print-directory -C "$KILN_SRC" print-CLUSTER_LIBS print-CLIENT_LIBS | xargs)

fault() {
    echo "FAULT: $*"
    faults=1
}

# link LIBRARY... -- the program calls each interface that these libraries offer
link() {
    local uses=() word object needs=()
    for word in "$@"; do
        case $word in
        *client*) uses+=(-DCLIENT) ;;
        *cluster*) uses+=(-DCLUSTER -DENGINE) ;;
        *sql*) uses+=(-DSQL) ;;
        *kiln*) uses+=(-DENGINE) ;;
        esac
        [[ $word != *.a ]] || needs=('-Wl,--as-needed' "${system[@]}")
    done
    object=$(printf '%s\n' "${uses[@]}" | sort -u | tr -d '\n-').o
    [ -f "$object" ] ||
        "${cc[@]}" -I"$KILN_SRC/include" "${uses[@]}" -c -o "$object" "$KILN_SRC/tests/unit/bindings/one_engine.c"
    "${cc[@]}" -o program "$object" -Wl,-S,--export-dynamic-symbol='ftk_*' -L"$lib" \
        -Wl,--enable-new-dtags,-rpath,"$lib" "$@" "${needs[@]}"
}

# kiln_version may bind elsewhere: see mk/export_engine.sh.
nm -Dj --defined-only --without-symbol-versions "$lib/libkiln.so" | grep ^kiln_ |
    grep -v kiln_version >engine_symbols.txt

# engines -- run the program, and list each copy of the engine that it contains or binds a call to
engines() {
    LD_BIND_NOW=1 LD_DEBUG=bindings ./program 2>bindings.txt >&2 || echo "the program fails: $(grep false: bindings.txt)"
    nm program | sed -n 's|.* t ftk_free$|./program|p'
    grep -F ' symbol `kiln_' bindings.txt | grep -wFf engine_symbols.txt |
        sed 's/.* to \([^ ]*\) .*/\1/' | grep -vx ./program | sort -u
}

while read -ra libraries; do
    [[ ${libraries[*]} != *cluster* || -f $lib/libkiln-cluster.so ]] || continue
    if [[ ${libraries[0]} == -fuse-ld=* ]]; then
        [[ -z ${KILN_SANITIZE:-} && -n $(command -v "ld.${libraries[0]#*=}") ]] || continue
    fi
    link "${libraries[@]}" || { fault "${libraries[*]} does not link"; continue; }
    found=$(engines)
    [[ $found == ./program || $found == "$lib/libkiln.so.0" ]] || fault "${libraries[*]} uses: $found"
done <<'END'
-lkiln-cluster
-lkiln-client
-lkiln-sql -lkiln
-lkiln-sql -lkiln-cluster
-lkiln -lkiln-cluster -lkiln-client
-lkiln-client -lkiln-sql -lkiln-cluster -lkiln
-l:libkiln-cluster.a
-l:libkiln-client.a
-l:libkiln-client.a -l:libkiln.a
-l:libkiln.a -l:libkiln-client.a
-l:libkiln.a -l:libkiln-cluster.a
-l:libkiln-sql.a -l:libkiln.a
-l:libkiln-sql.a -l:libkiln-client.a -l:libkiln-cluster.a
-l:libkiln-sql.a -l:libkiln-cluster.a -l:libkiln-client.a
-l:libkiln-sql.a -lkiln
-l:libkiln-client.a -lkiln
-lkiln -l:libkiln-client.a
-l:libkiln-client.a -lkiln-cluster
-lkiln-cluster -l:libkiln-client.a
-lkiln-sql -l:libkiln.a
-lkiln-client -l:libkiln.a
-l:libkiln.a -lkiln-client
-lkiln-sql -lkiln-client -l:libkiln-cluster.a
-fuse-ld=lld -lkiln-sql -lkiln-client -l:libkiln.a
-fuse-ld=gold -lkiln-sql -lkiln-client -l:libkiln.a
-fuse-ld=lld -l:libkiln-client.a -lkiln-cluster
END

# Canary: a program that hides its own engine from the shared client has two.
link -l:libkiln.a -lkiln-client -Wl,--exclude-libs=libkiln.a || fault "canary: no program"
[ "$(engines | grep -cE '^(./program|/)')" = 2 ] || fault "canary: a second engine is not noticed"

# Another build: the same files, with another checksum in the private names.
mkdir other
build=$(nm -D "$lib/libkiln.so" | sed -n 's/.* A KILN_PRIVATE_BUILD_//p')
for file in libkiln.so.0 libkiln.a; do
    sed "s/_$build/_00000000/g" "$lib/$file" >"other/$file"
done
for library in client cluster; do
    [ -f "$lib/libkiln-$library.so" ] || continue
    link -lkiln-$library
    LD_LIBRARY_PATH=other ./program 2>said.txt && fault "libkiln-$library runs on another build"
    grep -q "KILN_PRIVATE_BUILD_$build. not found" said.txt || fault "the loader says: $(cat said.txt)"
done
link other/libkiln.a -l:libkiln-client.a 2>/dev/null && fault "archives of different builds link"

# Without the filter, as under a loader that ignores it, the cluster library forwards the calls.
if [ -f "$lib/libkiln-cluster.so" ] && [ -z "${KILN_SANITIZE:-}" ]; then
    mkdir plain
    python3 - "$lib/libkiln-cluster.so.0" plain/libkiln-cluster.so.0 <<'END'
import struct, subprocess, sys
data, filter_tag, needed_tag = open(sys.argv[1], "rb").read(), 0x7FFFFFFF, 1
listing = subprocess.check_output(["readelf", "-d", sys.argv[1]], text=True)
start = data.index(struct.pack("n", filter_tag), int(listing.split()[4], 16))
tag = struct.pack("n", needed_tag)
open(sys.argv[2], "wb").write(data[:start] + tag + data[start + len(tag):])
END
    link -lkiln-cluster
    LD_LIBRARY_PATH=plain:$lib engines >found.txt
    grep -q '^plain/' found.txt || fault "canary: the forwarding functions are not used"
    grep fails found.txt && fault "the forwarding functions do not work"
fi
exit $faults
