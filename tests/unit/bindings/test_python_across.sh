#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Transactions across partitions, on three nodes, while clients and nodes are killed.
KILN_TEST_MODULE=test_across exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
