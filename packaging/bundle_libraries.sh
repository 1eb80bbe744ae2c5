#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# packaging/bundle_libraries.sh DIR RAFT_DIR -- make the files in DIR need only glibc and
# GCC's runtime libraries.
#
# Each library that they use is copied to DIR as kiln-SONAME, so that the loader never takes it for
# another copy in the process, or the reverse.  The licences go to DIR/licenses.  It needs patchelf,
# and libraries that come from Debian packages.  Environment: CC.
set -eu -o pipefail
raft=$(realpath -m "$2")
top=$(realpath "$(dirname "$0")/..")
cd "$1"
export LC_ALL=C
unset LD_LIBRARY_PATH LD_PRELOAD
# ftk/openssl.c, ftk/zstd_block.c and sql/django/sql_django.c load these at their first use, and try
# kiln-SONAME first.
# shellcheck disable=SC2086 # CC may be several words
openssl=$(echo OPENSSL_SHLIB_VERSION | ${CC:-gcc} -E -P -imacros openssl/opensslv.h - | tr -d '[:space:]')
loaded_later=("libcrypto.so.$openssl" libzstd.so.1 libpcre2-8.so.0)
# So does utils/kiln_deferred.c, for the kiln command.
[ ! -e kiln ] || loaded_later+=("libssl.so.$openssl" libedit.so.2)
# Every manylinux system has glibc and GCC's runtime libraries (PEP 600).  Copies of the latter,
# which jemalloc uses, would need a newer glibc than kiln does.
system='^(ld-linux.*|ld64|lib(c|m|dl|rt|pthread|resolv|gcc_s|stdc\+\+))\.so'

fail() {
    echo "kiln cannot bundle its libraries: $1" >&2
    exit 1
}

# package_of FILE -- dpkg may know a file of /usr/lib as one of /lib
package_of() {
    local file
    file=$(realpath "$1")
    { dpkg-query -S "$file" || dpkg-query -S "${file#/usr}"; } 2>/dev/null | sed -n '$s/: .*//p'
}

# library_add SONAME [FILE] -- FILE is bundled in place of the system's library
library_add() {
    local source package
    # shellcheck disable=SC2086 # CC may be several words
    source=$(${CC:-gcc} -print-file-name="$1")
    [ -f "$source" ] || fail "this system lacks $1"
    package=$(package_of "$source") || fail "no Debian package owns $source, so its licence is unknown"
    install -m 755 "${2:-$source}" "kiln-$1"
    install -m 644 "/usr/share/doc/${package%:*}/copyright" "licenses/${package%:*}.txt"
    dpkg-query -W -f "kiln-$1: \${Package}.txt; source package \${source:Package} \${source:Version}\n" \
        "$package" >>licenses/INDEX.txt
    patchelf --set-soname "kiln-$1" "kiln-$1"
    file_redirect "kiln-$1"
}

# file_redirect FILE -- bundle what it needs, and make it use that
file_redirect() {
    local names name
    names=$(patchelf --print-needed "$1")
    for name in $names; do
        [[ ! $name =~ $system && $name != libkiln* ]] || continue
        [ -e "kiln-$name" ] || library_add "$name"
        patchelf --replace-needed "$name" "kiln-$name" "$1"
    done
    # An RPATH, unlike a RUNPATH, comes before LD_LIBRARY_PATH.
    # shellcheck disable=SC2016 # the loader expands it
    patchelf --force-rpath --set-rpath '$ORIGIN' "$1"
}

# Debian's libarchive brings libxml2 and ICU, which are large, and needs a newer glibc than kiln does.
# The functions that the commands call need neither, so they are linked from its static library.
archive_add() {
    local name=libarchive.so.13 functions needed
    functions=$(sed -n 's/^ *F(\(archive_[a-z_]*\)).*/-Wl,-u,\1/p' "$top/load/source/kiln_archive.c")
    # shellcheck disable=SC2086 # CC and the lists are several words
    if needed=$(patchelf --print-needed "$(${CC:-gcc} -print-file-name=$name)" | sed 's/^/-l:/') &&
        ${CC:-gcc} -shared -s -o $name $functions -Wl,-Bsymbolic,-z,defs,--as-needed -l:libarchive.a $needed; then
        library_add $name $name
        rm $name
        echo "kiln-$name has only the part of its library that kiln uses." >>licenses/INDEX.txt
    else
        library_add $name
    fi
}

allocator_licence_add() {
    install -m 644 /usr/share/doc/libjemalloc-dev/copyright licenses/jemalloc.txt
    echo "jemalloc, inside kiln: jemalloc.txt; source package jemalloc" >>licenses/INDEX.txt
}

raft_licence_add() {
    local file=$raft/raft-0.22.1/LICENSE
    [ -f "$file" ] || file=/usr/share/doc/libraft-dev/copyright
    install -m 644 "$file" licenses/libraft.txt
    install -m 644 /usr/share/common-licenses/{LGPL-3,GPL-3} licenses/
    echo "libraft, inside kilnd and libkiln-cluster: libraft.txt; source package raft 0.22" \
        >>licenses/INDEX.txt
}

command -v patchelf >/dev/null || fail "this system lacks patchelf"
[ ! -e licenses ] || fail "$1 already has them; start with an empty folder"
own=(*)
mkdir licenses
cat >licenses/INDEX.txt <<END
These libraries come from $(sed -n 's/^PRETTY_NAME="\(.*\)"/\1/p' /etc/os-release), which publishes their sources.
Only their names and search paths were changed.  You may replace each kiln-*.so file with your own build.
The texts that the notices cite in /usr/share/common-licenses are in this folder too.

END
for file in "${own[@]}"; do
    file_redirect "$file"
done
for name in "${loaded_later[@]}"; do
    [ -e "kiln-$name" ] || library_add "$name"
done
[ ! -e kiln ] || archive_add
[ ! -e kiln ] || allocator_licence_add
[ ! -e kilnd ] || raft_licence_add
for file in /usr/share/common-licenses/*; do
    if grep -qF "$file" licenses/*.txt; then install -m 644 "$file" licenses/; fi
done
