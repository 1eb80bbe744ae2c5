#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Eighteen kilnd processes: the 17th raises the cluster version, and five of them vote.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/large_cluster.py" "$KILN_BUILD/bin"
