#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Continuous backup of replicated and partitioned databases.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/followed_nodes.py" "$KILN_BUILD/bin" "$@"
