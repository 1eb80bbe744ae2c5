#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Backups of an encrypted, partitioned database that were changed without the key.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/sealed_sets.py" "$KILN_BUILD/bin" "$@"
