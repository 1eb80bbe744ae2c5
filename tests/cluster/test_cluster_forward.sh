#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Clients without cluster support on every node, while the leader changes.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/forwarding.py" "$KILN_BUILD/bin"
