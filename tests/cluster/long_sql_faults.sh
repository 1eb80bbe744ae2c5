#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Concurrent and locking SQL transactions on replicas stay strictly serializable, in network
# namespaces, under faults of nodes, links and clients. KILN_FAULT_ROUNDS is 50 by default.
# shellcheck source=/dev/null
. "$KILN_SRC/tests/cluster/support/namespace.sh"
namespace_run sql_faults.py
