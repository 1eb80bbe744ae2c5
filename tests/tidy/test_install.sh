#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# What `make install` leaves is what a user needs, and `make uninstall` takes all of it away.
set -u
faults=0
[ -f "$KILN_BUILD/lib/libkiln.so" ] || { echo "libkiln.so has not been built"; exit 1; }
stage=$PWD/stage
make_quietly() {
    # -o all: install what is there; another test may be reading it just now.
    make -C "$KILN_SRC" --no-print-directory -o all "$@" BUILD="${KILN_BUILD#"$KILN_SRC"/}" \
        DESTDIR="$stage" PREFIX=/usr \
        >make.txt 2>&1 || { cat make.txt; faults=1; }
}

# Without Python.h the Python package is refused by name, unless it is left out.
if (make_quietly install PYTHON_INCLUDE= >refused.txt; exit "$faults") || ! grep -q 'Python\.h' refused.txt; then
    echo "a missing Python.h is not reported"; faults=1
fi
make_quietly install PYTHON_INCLUDE= PYTHONDIR=
[ -z "$(find "$stage" -name '*.py')" ] || { echo "PYTHONDIR= installs the Python package"; faults=1; }

make_quietly install
for file in include/kiln.h lib/libkiln.a lib/libkiln.so lib/pkgconfig/kiln.pc \
    share/bash-completion/completions/kiln share/zsh/site-functions/_kiln; do
    [ -e "$stage/usr/$file" ] || { echo "$file was not installed"; faults=1; }
done
if [ -x "$KILN_BUILD/bin/kilnd" ]; then
    for file in bin/kilnd share/man/man8/kilnd.8 share/doc/kiln/kilnd.conf; do
        [ -e "$stage/usr/$file" ] || { echo "$file was not installed"; faults=1; }
    done
    grep -q '^ExecStart=/usr/bin/kilnd ' "$stage/usr/lib/systemd/system/kilnd.service" ||
        { echo "the unit does not start the kilnd that was installed"; faults=1; }
fi
[ -z "$(find "$stage" -xtype l)" ] || { echo "a link leads nowhere"; faults=1; }
grep -n '@[A-Z]*@' "$stage/usr/lib/pkgconfig/kiln.pc" && faults=1

# The installed headers need no other file of the tree.
[ -z "$(find "$stage" -name 'kiln_*frontend*')" ] || { echo "an internal header or its page is installed"; faults=1; }
"${KILN_CC:-gcc}" -std=c11 -fsyntax-only -include "$stage/usr/include/kiln.h" "$stage"/usr/include/*.h || faults=1

# Every public function has a page that describes it, and whose NAME section names it.
man3=$stage/usr/share/man/man3
sed -n 's/^KILN_API[^(]*\b\(kiln_[a-z0-9_]*\)(.*/\1/p' "$stage"/usr/include/*.h >functions.txt
grep -qx kiln_put functions.txt || { echo "the functions of the library were not found"; faults=1; }
find "$man3" -type f -exec lexgrog {} + >names.txt || { echo "a NAME section cannot be read"; faults=1; }
while read -r name; do
    grep -qsx ".Fo $name" "$man3/$name.3" || { echo "man $name does not describe it"; faults=1; }
    grep -q ": \"$name - " names.txt || { echo "apropos does not know $name"; faults=1; }
done <functions.txt
man -M "$stage/usr/share/man" -w 3 kiln_put | grep -q 'man3/kiln.*\.3$' ||
    { echo "man does not find kiln_put"; faults=1; }

# with_cmake PREFIX -- a project that asks for versions, and links a program with each library
with_cmake() {
    mkdir -p project
    cat >project/CMakeLists.txt <<'END'
cmake_minimum_required(VERSION 4.4)
project(user C)
find_package(kiln REQUIRED)
set(version ${kiln_VERSION})
set(found ${kiln_DIR})
find_package(kiln ${version} EXACT REQUIRED)
find_package(kiln 0...${version} REQUIRED)
foreach(asked ${version}.1 99 0...<${version})
    find_package(kiln ${asked} QUIET PATHS ${found} NO_DEFAULT_PATH)
    if(kiln_FOUND)
        message(FATAL_ERROR "${version} is taken for ${asked}")
    endif()
endforeach()
foreach(library kiln kiln_static)
    add_executable(with_${library} ${SOURCE})
    target_link_libraries(with_${library} PRIVATE kiln::${library})
endforeach()
END
    env -u MAKEFLAGS CC="${KILN_CC:-gcc}" cmake -S project -B made -DCMAKE_PREFIX_PATH="$1" \
        -DSOURCE="$KILN_SRC/examples/first.c" && env -u MAKEFLAGS cmake --build made &&
        made/with_kiln && made/with_kiln_static && ! readelf -d made/with_kiln_static | grep libkiln
}

if [ -z "${KILN_SANITIZE:-}${CFLAGS:-}" ]; then
    PYTHONPATH=$stage/usr/lib/python3/dist-packages /usr/bin/python3 -c \
        'import kiln; kiln.connect(kiln.open()).sql("SELECT 1"); kiln._library.lib.kiln_node_open' ||
        { echo "the Python package cannot be used"; faults=1; }
    PYTHONPATH=$stage/usr/lib/python3/dist-packages /usr/bin/python3 -c \
        'import sqlalchemy; sqlalchemy.create_engine("kiln://").connect(); import kiln.django.base' ||
        { echo "SQLAlchemy or Django does not find kiln"; faults=1; }
    PYTHONPATH=$stage/usr/lib/python3/dist-packages /usr/bin/python3 - <<'END' ||
import importlib.metadata, os, runpy, sqlalchemy
assert sqlalchemy.engine.make_url("kiln+aio://").get_dialect().is_async
entry, = importlib.metadata.distribution("kiln").entry_points.select(group="pyinstaller40")
hook = runpy.run_path(os.path.join(*entry.load()(), "hook-kiln.py"))
assert {os.path.basename(path).split(".")[0] for path, _ in hook["binaries"]} == {
    "libkiln", "libkiln-sql", "libkiln-client", "libkiln-cluster", "_accelerator", "libzstd", "libuv"}
assert {"kiln.aio", "kiln.dbapi", "kiln.django.base"} <= set(hook["hiddenimports"])
END
        { echo "the asynchronous dialect or PyInstaller's hook is incomplete"; faults=1; }
    cat >user.c <<'END'
#include <kiln.h>
int
main(void)
{
#ifdef KILN_VERSION_MAJOR
    return KILN_VERSION_MAJOR < 0;
#else
    return 1;
#endif
}
END
    flags() {
        PKG_CONFIG_PATH=$stage/usr/lib/pkgconfig PKG_CONFIG_SYSROOT_DIR=$stage pkg-config "$@" kiln
    }
    # shellcheck disable=SC2046 # words on purpose
    "${KILN_CC:-gcc}" -std=c11 -o user user.c $(flags --cflags --libs) &&
        LD_LIBRARY_PATH=$stage/usr/lib ./user || { echo "the shared library cannot be used"; faults=1; }
    rm -f "$stage"/usr/lib/libkiln.so*
    # shellcheck disable=SC2046
    "${KILN_CC:-gcc}" -std=c11 -o user user.c -Wl,--whole-archive "$stage/usr/lib/libkiln.a" \
        -Wl,--no-whole-archive $(flags --cflags --static --libs) && ./user ||
        { echo "the static library cannot be used"; faults=1; }
fi

make_quietly uninstall

# The CMake package, in the directory of the architecture, and moved elsewhere.
if [ -z "${KILN_SANITIZE:-}${CFLAGS:-}" ]; then
    libdir=/usr/lib/$("${KILN_CC:-gcc}" -print-multiarch)
    make_quietly install LIBDIR="$libdir"
    grep -rn '@[A-Z_]*@' "$stage$libdir/cmake" && faults=1
    mv "$stage/usr" moved
    with_cmake "$PWD/moved" >cmake.txt 2>&1 || { cat cmake.txt; echo "CMake cannot use it"; faults=1; }
    mv moved "$stage/usr"
    make_quietly uninstall LIBDIR="$libdir"
fi
left=$(find "$stage" ! -type d)
[ -z "$left" ] || { echo "uninstall leaves $left"; faults=1; }
exit $faults
