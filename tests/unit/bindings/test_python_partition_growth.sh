#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Statements and commands that keep working as partitions, tables and transactions grow.
KILN_TEST_MODULE=test_partition_growth exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
