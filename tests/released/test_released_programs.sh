#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The programs of the last release work with this build.  names.txt has the release's public names,
# and sources.tar.gz its headers and examples.
set -u
faults=0
here=$KILN_SRC/tests/released
read -ra cc <<<"${KILN_CC:-cc} ${KILN_SANITIZE:+-fsanitize=$KILN_SANITIZE} -std=c11"

fault() {
    echo "FAULT: $*"
    faults=1
}

# link SOURCE PROGRAM -- with the release's headers and this build's libraries
link() {
    "${cc[@]}" -Iinclude "$1" -o "$2" -L"$KILN_BUILD/lib" -Wl,-rpath,"$KILN_BUILD/lib" -lkiln -pthread
}

if [ -z "${KILN_SANITIZE:-}" ]; then # Python cannot load a library that has a sanitizer
    "$here/names.sh" "$KILN_SRC" "$KILN_BUILD" >names.txt || fault "cannot list the names"
    LC_ALL=C comm -13 names.txt "$here/names.txt" | grep . &&
        fault "these names are gone; restore each, or give its upgrade step in CHANGELOG.md and delete its line"
fi

tar -xzf "$here/sources.tar.gz" || exit 1
"${cc[@]}" -fsyntax-only -I"$KILN_SRC/include" examples/*.c || fault "the C examples do not compile"
"${KILN_CXX:-c++}" -std=c++17 -fsyntax-only -I"$KILN_SRC/include" examples/*.cc ||
    fault "the C++ examples do not compile"

{ link "$here/stored.c" stored && ./stored killed db && ./stored verify db; } || fault stored.c
examples="first people cursors"
[ -z "${KILN_TEST_LONG:-}" ] || examples+=" batches snapshots large_values bulk_build"
for name in $examples; do
    echo "$name.c" # tells the runner that the test makes progress
    { mkdir "$name" && link "examples/$name.c" "$name/x" && (cd "$name" && ./x >said.txt); } || fault "$name.c"
done
exit $faults
