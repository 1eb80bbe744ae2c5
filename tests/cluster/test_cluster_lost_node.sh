#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# A node is lost for good, and all copies are restored with no command.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/lost_node.py" "$KILN_BUILD/bin"
