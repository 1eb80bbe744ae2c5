#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Faults while the copies of a partitioned database move between nodes in network namespaces.
# KILN_FAULT_ROUNDS (default 100) counts only the faults that begin during a move.
script=$(dirname "$(realpath "$0")")/support/partition_faults.py
for flags in --net '--net --map-root-user'; do
    # shellcheck disable=SC2086 # a list of flags
    unshare $flags true 2>/dev/null && exec unshare $flags python3 -B "$script" "$KILN_BUILD"
done
echo "NOT RUN: this system does not permit network namespaces"
