#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Faults while the copies of a partitioned database move between nodes in network namespaces.
# KILN_FAULT_ROUNDS (default 100) counts only the faults that begin during a move.
# shellcheck source=/dev/null
. "$KILN_SRC/tests/cluster/support/namespace.sh"
namespace_run partition_faults.py
