#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Nodes on addresses other than loopback, in network and mount namespaces of the test's own.
export PYTHONPATH=$KILN_SRC/bindings/python KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
unset KILN_USER KILN_PASSWORD KILN_PASSWORD_FILE KILN_TLS_CA KILN_TLS_CERT KILN_TLS_KEY
if ! unshare -rnm ip link add name near type veth peer name far; then
    echo "NOT RUN: this system does not permit network namespaces"
    exit 77
fi
exec unshare -rnm /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/exposed_nodes.py" \
    "$KILN_BUILD/bin" "$@"
