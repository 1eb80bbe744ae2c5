#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# New connections by every interface, while one host is frozen.
export PYTHONPATH="$KILN_SRC/bindings/python" KILN_LIBRARY="$KILN_BUILD/lib/libkiln.so"
exec /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/frozen_host.py" "$KILN_BUILD/bin"
