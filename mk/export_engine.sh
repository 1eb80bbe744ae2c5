#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# mk/export_engine.sh STEM WORDS -- give the engine's symbols private names for kiln's other
# libraries.  packaging/README.md explains why.
#
# STEM.o is the whole engine as one object.  Each public function, and each internal function or
# variable that is listed in the file WORDS, gets the alias kiln_internal_BUILD_NAME.  BUILD is a
# checksum of the object and the list.  Thread-locals get no alias, so a library that uses one fails
# to link.  The internal names become local.  The script also writes:
#
#   STEM.aliases     lines "NAME ALIAS", for objcopy --redefine-syms
#   STEM.map         the version script of libkiln.so
#   STEM.link.map    that of the copy that the other libraries are linked against
#   STEM.check.c     a reference that only this build of libkiln satisfies
#   STEM.forward.c   a definition of each public function that jumps to its alias
set -eu
stem=$1
export LC_ALL=C

objdump -t "$stem.o" | awk '
    NR == FNR { is_named[$1]; next }
    $2 == "g" && $3 ~ /^[FO]$/ && ($NF ~ /^kiln_/ || $NF in is_named) {
        print $NF, $4 ":0x" $1 ($3 == "F" ? ",function" : ",object")
    }
' "$2" - | sort >"$stem.symbols"
grep -q '^kiln_open ' "$stem.symbols" || { echo "$0: no functions in $stem.o" >&2; exit 1; }
build=$(cat "$stem.o" "$stem.symbols" | sha256sum | cut -c1-8)
prefix=kiln_internal_${build}_

# each TEXT -- print TEXT for each symbol, with \1 for its name and \2 for its address and type
each() { sed "s/\(.*\) \(.*\)/$1/"; }

each "--add-symbol=$prefix\1=\2,global" <"$stem.symbols" >"$stem.options"
objcopy --localize-hidden "@$stem.options" "$stem.o"

# kiln_status_text keeps its name, so it binds to the engine that the program calls.  A library
# compares it with ftk_status_text to detect a second engine.
grep -v '^kiln_status_text ' "$stem.symbols" | each "\1 $prefix\1" >"$stem.aliases"

{
    cat packaging/kiln.map
    echo "KILN_PRIVATE_BUILD_$build { global:"
    each "$prefix\1;" <"$stem.symbols"
    echo '};'
} >"$stem.map"

# One reference with a version makes the loader check the build.  The function has no state.
echo "KILN_PRIVATE_BUILD_$build { global: ${prefix}kiln_version; };" >"$stem.link.map"
echo "void ${prefix}kiln_version(void);
void (*const check_build)(void) = ${prefix}kiln_version;" >"$stem.check.c"

grep '^kiln_' "$stem.symbols" |
    each "void $prefix\1(void); void \1(void) { $prefix\1(); }" >"$stem.forward.c"
rm "$stem.symbols" "$stem.options"
