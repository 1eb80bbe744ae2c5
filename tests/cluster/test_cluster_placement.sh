#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# A partitioned database on kilnd processes: add, drain, replace and recover, under writes.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/moving_partitions.py" "$KILN_BUILD/bin"
