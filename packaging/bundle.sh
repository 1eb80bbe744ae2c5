#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# packaging/bundle.sh DIR -- build the shared libraries, the SQLite extension and the commands into DIR.
#
# pip and npm run this script.  It installs nothing: if a tool or a library is missing, it names
# them and the Debian packages to install.  Environment: CC, OPT, JOBS, BUILD.
# With BUNDLE_LIBRARIES=1, DIR also gets the system's libraries: see bundle_libraries.sh.
# With BUNDLE_PYTHON=1, it gets the Python binding's accelerator: see mk/python.mk.
set -eu
case $1 in /*) target=$1 ;; *) target=$PWD/$1 ;; esac
cd "$(dirname "$0")/.."
CC=${CC:-gcc}

variable() { make -s --no-print-directory "print-$1"; }

# refuse MISSING PACKAGE...
refuse() {
    echo "kiln cannot be built: this system lacks$1." >&2
    shift
    echo "On Debian or Ubuntu, run: sudo apt-get install $*" >&2
    exit 1
}

links_with() {
    # shellcheck disable=SC2086 # CC and LDFLAGS may be several words
    echo 'int main(void) { return 0; }' | $CC -x c - -o "$probe" ${LDFLAGS:-} "$1" 2>/dev/null
}

command -v make >/dev/null || refuse " make" make gcc libc6-dev
probe=$(mktemp)
trap 'rm -f "$probe"' EXIT
missing=
if links_with -lc; then
    for flag in $(variable LIBS_PROGRAM) $(variable LIBS_AS_NEEDED) -larchive; do
        case $flag in -l*) links_with "$flag" || missing="$missing lib${flag#-l}" ;; esac
    done
    missing=${missing:+ the development files of$missing}
else
    missing=" a working C compiler ($CC)"
fi
if [ -n "${BUNDLE_PYTHON:-}" ] && [ ! -f "$(variable PYTHON_INCLUDE)/Python.h" ]; then
    missing="${missing:+$missing, and} the header Python.h of Python 3.11 or later"
fi
[ -z "$missing" ] || refuse "$missing" "$(variable DEPS_PRODUCT)"

case ${MAKEFLAGS:-} in *jobserver*) jobs= ;; *) jobs=-j$(variable JOBS) ;; esac
make -s --no-print-directory ${jobs:+"$jobs"} bundle BUNDLE_DIR="$target"
