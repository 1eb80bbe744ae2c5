#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# record_release.sh CHECKOUT NAME -- record a release in tests/golden/NAME. CHECKOUT is a built
# checkout of it. Run this once for each release; the files are not regenerated later.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
from=$(cd "$1" && pwd)
to=$here/../golden/$2
kiln=$from/build/bin/kiln
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
# shellcheck source=tests/released/node.sh
. "$here/node.sh"

# pack ARCHIVE DIR NAME...
pack() {
    tar -c --sort=name --owner=0 --group=0 --numeric-owner --mtime=@0 -C "$2" "${@:3}" |
        gzip -9n >"$to/$1"
}

mkdir -p "$to" "$scratch/data"
[ -e "$to/interface.txt" ] || "$here/interface.py" list "$from/include" "$from/build" >"$to/interface.txt"
pack sources.tar.gz "$from" include examples
cc -I"$from/include" "$here/stored.c" -o "$scratch/stored" -L"$from/build/lib" -Wl,-rpath,"$from/build/lib" -lkiln
cd "$scratch/data"
for kind in closed killed huge; do
    ../stored $kind $kind
done
if "$kiln" help | grep -qw backup; then
    "$kiln" backup closed full.backup
    "$kiln" export closed >all.export
fi
if [ -x "$from/build/bin/kilnd" ]; then
    node_start "$from/build/bin/kilnd" node --new
    for _ in $(seq 100); do # until it has elected itself
        [ "$(node_cli SET key1 value1)" = OK ] && break
        sleep 0.1
    done
    for i in $(seq 300); do echo "SET key$i value$i"; done | node_cli >/dev/null
    kill -KILL "$node_pid"
    wait "$node_pid" || true
fi
find . \( -name '*.spare' -o -name '*.status' -o -type s \) -delete
pack data.tar.gz . .
