#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Compression of partitioned and replicated databases on kilnd processes.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/compressed_nodes.py" "$KILN_BUILD/bin" "$@"
