#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# packaging/make_deb.sh DIR -- build the Debian packages from a copy of the tree, into DIR.
#
# Environment: DEBFULLNAME and DEBEMAIL name the maintainer; OPT, JOBS and RAFT_DIR as for make.
set -eu
mkdir -p "$1"
target=$(cd "$1" && pwd)
cd "$(dirname "$0")/.."
unset MAKEFLAGS MFLAGS MAKELEVEL
variable() { make -s --no-print-directory "print-$1"; }

version=$(variable VERSION)
maintainer="${DEBFULLNAME:-kiln maintainers} <${DEBEMAIL:-kiln@packages.invalid}>"
depends=$(variable DEPS_PRODUCT | tr ' ' '\n' | grep -vx 'gcc\|make\|binutils\|libc6-dev' | paste -sd,)
changed=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
tree=$target/kiln-$version

rm -rf "$tree"
mkdir "$tree"
sh packaging/source_files.sh | tar -cf - -T - | tar -xf - -C "$tree"
cp -R packaging/debian "$tree/debian"
cd "$tree"
{
    printf 'Source: kiln\nMaintainer: %s\n' "$maintainer"
    printf 'Build-Depends: debhelper-compat (= 13),%s\n' "$depends"
    cat debian/control.in
} >debian/control
cat >debian/changelog <<END
kiln ($version) unstable; urgency=medium

  * Build of kiln $version.  CHANGELOG.md in kiln-tools lists the changes.

 -- $maintainer  $(date -uR -d "@$changed")
END
dpkg-buildpackage --build=binary --no-sign --jobs="${JOBS:-auto}"
cd ..
rm -rf "$tree"
ls "$target"/*.deb
