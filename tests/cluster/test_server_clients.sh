#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# One kilnd with unchanged clients of Redis, beside redis-server, and with clients that misbehave.
# Debian's python3-redis is for Debian's interpreter, which need not be the first in PATH.
exec /usr/bin/python3 "$KILN_SRC/tests/cluster/support/redis_clients.py" \
    "$KILN_BUILD/bin/kilnd" "$@"
