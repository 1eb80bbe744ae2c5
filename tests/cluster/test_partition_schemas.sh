#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Schema changes, backups and restores of a partitioned database on kilnd processes.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/partition_schemas.py" "$KILN_BUILD/bin"
