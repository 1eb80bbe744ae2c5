#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A load into a cluster that is killed or interrupted at any write, and then repeated, stores what
# one load into a directory does.  The arguments are those of unittest.
set -u
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln-cluster.so
export PYTHONPATH=$KILN_SRC/bindings/python:$KILN_SRC/bindings/python/tests
exec /usr/bin/python3 -B -X faulthandler "$KILN_SRC/tests/cluster/same_data/stopped_loads.py" "$@"
