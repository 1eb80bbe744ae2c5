#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The libraries that a wheel bundles need no newer glibc than kiln's own files, and suffice to run
# them.  A build that needs Python.h names it if it is missing.
set -eu -o pipefail
fault() { echo "FAULT: $*"; exit 1; }
[ -z "${KILN_SANITIZE:-}" ] || { echo "a package has no sanitizer"; exit 77; }
command -v dpkg-query >/dev/null || { echo "only Debian's libraries can be bundled"; exit 77; }

newest_glibc() {
    readelf --version-info --wide "$@" | grep -o 'GLIBC_2\.[0-9]*' | sort -uV | tail -n 1
}

mkdir bundle
install -s -m 755 "$KILN_BUILD"/bin/kiln "$KILN_BUILD"/lib/libkiln{,-sql,-client,-cluster}.so.0 bundle
# Under its own name it would need the licence of libraft, which may not have been unpacked here.
install -s -m 755 "$KILN_BUILD/bin/kilnd" bundle/server
own=$(newest_glibc bundle/*)
CC=${KILN_CC:-gcc} bash "$KILN_SRC/packaging/bundle_libraries.sh" bundle unused
for file in bundle/kiln-*; do
    needed=$(newest_glibc "$file" bundle/kiln bundle/server bundle/libkiln*)
    [ "$needed" = "$own" ] || fault "$file needs $needed, and kiln only $own"
done
env -i bundle/server --version
env -i bundle/kiln put --create db capitals Norway Oslo
printf 'Peru\tLima\n' | xz | env -i LD_DEBUG=libs bundle/kiln load db capitals 2>loaded.txt
grep -q 'calling init: .*/kiln-libarchive' loaded.txt || fault "the bundled libarchive is not used"
if compgen -G 'bundle/kiln-libicu*'; then fault "ICU is bundled"; fi

# The bundled SQLite is a second copy beside Python's own.
compgen -G 'bundle/kiln-libsqlite3*' || fault "SQLite is not bundled"
cp "$KILN_BUILD/lib/_accelerator.abi3.so" bundle
KILN_LIBRARY=$PWD/bundle/libkiln.so.0 PYTHONDONTWRITEBYTECODE=1 \
    PYTHONPATH=$KILN_SRC/bindings/python:$KILN_SRC/bindings/python/tests python3 -m unittest test_attach

if BUNDLE_PYTHON=1 PYTHON_INCLUDE=$PWD env -u MAKEFLAGS sh "$KILN_SRC/packaging/bundle.sh" refused \
    2>refused.txt; then
    fault "a wheel is built without Python.h"
fi
grep 'lacks the header Python\.h' refused.txt
grep 'apt-get install.* libpython3-dev' refused.txt
