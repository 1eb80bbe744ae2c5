#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Lists of records that exceed the limit of a reply, with and without partitions.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/large_pages.py" "$KILN_BUILD/bin"
