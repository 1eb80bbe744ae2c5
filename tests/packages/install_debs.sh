#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# install_debs.sh FIRST.C PACKAGE... -- install the Debian packages with dpkg, use them, and purge
# them.  It runs in a mount namespace of its own, where /usr, /etc and /var are overlays.
set -eux
[ "$(readlink /proc/self/ns/mnt)" != "$(readlink "/proc/$PPID/ns/mnt")" ]
first=$1
shift
mkdir layers
mount -t tmpfs layers layers
for folder in usr etc var; do
    mkdir "layers/$folder" "layers/$folder.work"
    mount -t overlay overlay "/$folder" \
        -o "lowerdir=/$folder,upperdir=$PWD/layers/$folder,workdir=$PWD/layers/$folder.work"
done
mount -t tmpfs run /run # the maintainer scripts must not reach this system's systemd
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
rm -f /var/lib/man-db/auto-update # rebuilding the index of all manual pages takes long

dpkg --install "$@"
# shellcheck disable=SC2046 # words on purpose
cc -std=c11 -o first "$first" $(pkg-config --cflags --libs kiln)
./first | grep -qx Oslo
kiln get first.db capitals Norway | grep -q Oslo
python3 -c 'import kiln; assert kiln.open("first.db").read().collection("capitals")[b"Norway"]'
[ "$(stat -c %U /var/lib/kilnd)" = kilnd ]
runuser -u kilnd -- kilnd --config /etc/kilnd.conf --version
# shellcheck disable=SC2046
dpkg --purge $(for package; do dpkg-deb --field "$package" Package; done)
[ ! -e /usr/bin/kiln ]
[ ! -e /usr/lib/python3/dist-packages/kiln ]
