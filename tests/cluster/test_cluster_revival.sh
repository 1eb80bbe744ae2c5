#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Partitions lose most of their copies, are revived, and the lost nodes return.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/revival.py" "$KILN_BUILD/bin"
