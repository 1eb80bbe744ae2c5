#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# mk/aarch64_sysroot.sh DIR PACKAGE... -- unpack Debian's arm64 packages, and those that they need, in DIR.
#
# apt runs with a state of its own, so the machine gets no second architecture and root is not needed.
set -eu
mkdir -p "$1"
root=$(cd "$1" && pwd)
shift
state=$(mktemp -d)
trap 'rm -rf "$state"' EXIT
mkdir -p "$state/lists/partial" "$state/cache/archives/partial"
: >"$state/status"

apt() {
    apt-get -q -y -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o Dir::State="$state" \
        -o Dir::State::status="$state/status" -o Dir::Cache="$state/cache" -o Debug::NoLocking=1 \
        -o APT::Sandbox::User="$(id -un)" -o Acquire::Retries=3 "$@" >"$state/log" 2>&1 && return
    tail -n 20 "$state/log" >&2
    echo "aarch64: apt-get cannot download the arm64 packages" >&2
    exit 1
}

apt update
apt install --download-only --no-install-recommends "$@"
for package in "$state"/cache/archives/*.deb; do
    dpkg-deb --extract "$package" "$root"
done
# An absolute link would lead to this machine's files.
find "$root" -type l -lname '/*' -exec sh -c '
    root=$1
    shift
    for link; do ln -sfnr "$root$(readlink "$link")" "$link"; done' sh "$root" {} +
# Since Debian 13 the packages have their files only in /usr.
[ -e "$root/lib" ] || ln -s usr/lib "$root/lib"
