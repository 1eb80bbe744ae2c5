#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# At least 100 kills of embedded nodes and 100 of kilnd, in network namespaces, under a
# transactional load on a replicated database.
KILN_DATABASE_KILLS=${KILN_DATABASE_KILLS:-100} exec "$KILN_BUILD/tests/cluster/test_cluster_kills" databases_
