#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Row locks on partitions and in the concurrent mode.
KILN_TEST_MODULE=test_row_locks exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
