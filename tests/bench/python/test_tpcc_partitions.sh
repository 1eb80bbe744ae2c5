#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# TPC-C on partitions keeps its consistency conditions through a kill and a split.
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
exec python3 -B "$KILN_SRC/tests/bench/python/tpcc_partitions.py"
