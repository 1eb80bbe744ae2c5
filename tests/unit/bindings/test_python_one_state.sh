#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Reads and transactions on partitions see one state, with no option set.
KILN_TEST_MODULE=test_one_state exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
