#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Named databases on three kilnd: batches, request ids across a failover, and kiln cluster.
exec /usr/bin/python3 "$KILN_SRC/tests/cluster/support/hosted_databases.py" "$KILN_BUILD/bin"
