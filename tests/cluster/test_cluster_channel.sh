#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# What the kiln command sends again after a failure, and to which node, against scripted nodes.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/scripted_nodes.py" "$KILN_BUILD/bin"
