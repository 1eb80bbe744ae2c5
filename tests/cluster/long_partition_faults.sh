#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Faults while the copies of a partitioned database move between nodes in network namespaces.
# KILN_FAULT_ROUNDS (default 100) counts only the faults that begin during a move.
script=$KILN_SRC/tests/cluster/support/partition_faults.py
export PYTHONPATH=$KILN_SRC/bindings/python KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
for flags in --net '--net --map-root-user'; do
    # shellcheck disable=SC2086 # a list of flags
    unshare $flags true 2>/dev/null && exec unshare $flags python3 -B "$script" "$KILN_BUILD"
done
echo "NOT RUN: this system does not permit network namespaces"
