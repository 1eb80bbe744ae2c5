#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# A new node gets only the copies that fit its disk, which is a private tmpfs.
mkdir disk
if ! unshare -rm mount -t tmpfs none disk; then
    echo "skipped: a tmpfs in a mount namespace is not permitted"
    exit 77
fi
exec unshare -rm /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/small_disk.py" "$KILN_BUILD/bin"
