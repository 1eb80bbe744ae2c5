#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Snapshots, exports and imports of a partitioned database on kilnd processes.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/partition_snapshots.py" "$KILN_BUILD/bin"
