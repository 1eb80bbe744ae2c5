#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Nodes on addresses other than loopback, in network and mount namespaces of the test's own.
if [[ ${KILN_SANITIZE:-} == *thread* ]]; then
    echo "the interpreter's own locks are not built for this sanitizer"
    exit 77
fi
# shellcheck source=tests/support/sanitized_python.sh
. "$KILN_SRC/tests/support/sanitized_python.sh"
python_asan_export
export PYTHONPATH=$KILN_SRC/bindings/python KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
unset KILN_USER KILN_PASSWORD KILN_PASSWORD_FILE KILN_TLS_CA KILN_TLS_CERT KILN_TLS_KEY
if ! unshare -rnm ip link add name near type veth peer name far; then
    echo "NOT RUN: this system does not permit network namespaces"
    exit 77
fi
exec unshare -rnm /usr/bin/python3 -B "$KILN_SRC/tests/cluster/support/exposed_nodes.py" \
    "$KILN_BUILD/bin" "$@"
