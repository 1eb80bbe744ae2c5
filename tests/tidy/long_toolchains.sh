#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# clang compiles the library and the programs without a warning.  So does gcc with musl's headers,
# and the examples run when the library is linked with musl.
#
# Debian has no libraries built for musl.  Its static libaio, xxHash and zlib serve for the library;
# the programs need more than these, so they are compiled but not linked.
set -u
cd "$KILN_SRC" || exit 1
sh mk/deps.sh clang-22 musl-tools || exit 1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
faults=0

fault() {
    echo "$1"
    faults=1
}

# The value of one of the build's variables, with these settings.
variable() {
    make -s --no-print-directory WERROR=1 SANITIZE= "${@:2}" --eval "show: ; @echo \$($1)" show
}

read -ra flags <<<"-std=c23 $(variable CPPFLAGS_ALL) $(variable WARN_C CC=gcc)"
read -ra clang <<<"$(variable WARN_C CC=clang-22)"
read -ra library <<<"$(variable LIB_SRC)"
# shellcheck disable=SC2034 # check uses it by name
read -ra programs <<<"$(variable UTILS_SRC) $(variable GIGA_SRC) $(variable KILND_SRC) $(variable REPL_SRC)"
flags+=(-isystem "$KILN_BUILD/libraft/include")

# check SOURCES_ARRAY COMMAND...
check() {
    local -n sources=$1
    shift
    printf '%s\n' "${sources[@]}" | xargs -P 2 -n 40 "$1" "${flags[@]}" "${@:2}" -fsyntax-only
}

check library clang-22 "${clang[@]}" || fault "clang does not accept the library"
check programs clang-22 "${clang[@]}" -include utils/base/kiln_streams.h ||
    fault "clang does not accept the programs"

# Only headers that do not belong to glibc.
arch=$(uname -m)-linux-gnu
mkdir "$work/include" "$work/obj"
for name in libaio.h xxhash.h utf8proc.h zlib.h zconf.h zstd.h zstd_errors.h zdict.h \
    linux asm-generic "$arch/asm" uv.h uv jansson.h \
    jansson_config.h hiredis curses.h ncurses.h ncurses_dll.h unctrl.h term.h histedit.h editline \
    archive.h archive_entry.h "$arch/curl" expat.h expat_external.h jemalloc microhttpd.h \
    sqlite3.h sqlite3ext.h; do
    ln -s "/usr/include/$name" "$work/include/"
done
cp -rs /usr/include/openssl "/usr/include/$arch/openssl" "$work/include/"
# Before 1.2.5, musl declares basename() there, which in C23 takes no argument.
grep -v 'basename();' "/usr/include/${arch%-gnu}-musl/string.h" >"$work/include/string.h"
export REALGCC=gcc # instead of Debian's
musl=(musl-gcc -isystem "$work/include")

check programs "${musl[@]}" -include utils/base/kiln_streams.h ||
    fault "the programs do not compile with musl"
# shellcheck disable=SC2016 # the inner shell expands it
printf '%s\n' "${library[@]}" | WORK=$work xargs -P 2 -I '{}' \
    sh -c '"$@" -c "$0" -o "$WORK/obj/$(echo "$0" | tr / _).o"' '{}' "${musl[@]}" "${flags[@]}" ||
    { echo "the library does not compile with musl"; exit 1; }

# Debian's static libraries call glibc's checked memcpy.
"${musl[@]}" -x c -c -o "$work/obj/checked.o" - <<'END'
#include <stdlib.h>
#include <string.h>
void *__memcpy_chk(void *to, const void *from, size_t size, size_t capacity)
{
    return size <= capacity ? memcpy(to, from, size) : (abort(), to);
}
END

read -ra applications <<<"$(variable APPLICATIONS)"
for source in examples/*.c; do
    name=$(basename "$source" .c)
    [[ " ${applications[*]} " != */"$name "* ]] || continue # they take arguments
    mkdir "$work/$name"
    if "${musl[@]}" -static -Iinclude -o "$work/$name/run" "$source" "$work"/obj/*.o \
        "/usr/lib/$arch"/lib{aio,xxhash,utf8proc,z}.a && (cd "$work/$name" && TMPDIR=. ./run >log); then
        echo "musl: $name passed"
    else
        fault "musl: $name failed"
    fi
done
exit $faults
