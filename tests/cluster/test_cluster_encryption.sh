#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Encrypted kilnd processes.  Arguments select checks; long_cluster_encryption.sh runs the others.
[ $# -gt 0 ] || set -- an_encrypted_cluster a_wrong_key swapped another_key a_plain_leader golden
cc -D_GNU_SOURCE -shared -fPIC -o watch.so "$KILN_SRC/tests/cluster/preload/write_watch.c" || exit 1
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/encrypted_nodes.py" "$KILN_BUILD/bin" "$@"
