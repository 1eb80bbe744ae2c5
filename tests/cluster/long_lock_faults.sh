#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Two holders of a row lock never both commit, on partitions and in the concurrent mode, in network
# namespaces, with frozen holders, faults of nodes and splits. KILN_FAULT_ROUNDS is 20 by default.
# shellcheck source=/dev/null
. "$KILN_SRC/tests/cluster/support/namespace.sh"
namespace_run lock_faults.py
