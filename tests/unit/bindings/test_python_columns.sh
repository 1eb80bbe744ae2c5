#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The list of columns changes no answer: in a directory, on replicas and on partitions.
KILN_TEST_MODULE=test_columns exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
