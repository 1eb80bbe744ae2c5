#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Transactions across partitions, in network namespaces, while nodes and clients are killed, links
# are cut, and partitions are moved, split and backed up. KILN_FAULT_ROUNDS is 100 by default.
# shellcheck source=/dev/null
. "$KILN_SRC/tests/cluster/support/namespace.sh"
namespace_run bank_faults.py
