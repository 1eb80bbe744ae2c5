#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Where the system's libraft is too old, its source comes from a Debian or an Ubuntu mirror, and
# only with the right checksum.  The mirrors are local directories.
set -u
file=raft_0.22.1.orig.tar.gz
source=$KILN_BUILD/libraft/$file
[ -f "$source" ] || { echo "skipped: this build uses the system's libraft"; exit 77; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"
faults=0

mkdir -p "$work/bin" "$work/ubuntu/pool/universe/r/raft" "$work/debian/pool/main/r/raft"
cp "$source" "$work/ubuntu/pool/universe/r/raft/"
cp "$source" "$work/debian/pool/main/r/raft/"
# An apt that knows one Ubuntu mirror, and a compiler that fails, so that nothing is built.
cat >"$work/bin/apt-get" <<END
#!/bin/sh
case "\$*" in *"Origin: Ubuntu"*) echo "copy:$work/ubuntu/" ;; esac
END
chmod +x "$work/bin/apt-get"

# fetched NAME DEBIAN_MIRROR
fetched() {
    PATH=$work/bin:$PATH CC=false DEBIAN_MIRROR=$2 sh "$KILN_SRC/replication/libraft.sh" \
        "$work/$1" 2>"$work/$1.log"
    [ -f "$work/$1/raft-0.22.1/include/raft.h" ]
}

fetched first "" || { echo "not fetched from Ubuntu's pool"; faults=1; }
echo other >"$work/ubuntu/pool/universe/r/raft/$file"
if fetched second "" || ! grep -q DEBIAN_MIRROR "$work/second.log"; then
    echo "a wrong file was not refused with advice"
    faults=1
fi
fetched third "copy:$work/debian" || { echo "not fetched from DEBIAN_MIRROR"; faults=1; }
exit $faults
