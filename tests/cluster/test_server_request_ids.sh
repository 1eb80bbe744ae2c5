#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# A schema change that is sent again with its request id never runs twice.
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/repeated_changes.py" "$KILN_BUILD/bin"
