#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Generated keys, and an UPDATE of a primary key, on partitions.
KILN_TEST_MODULE=test_partition_keys exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
