#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Hot rows, generated keys and large transactions on a partitioned database.
KILN_TEST_MODULE=test_partition_writes exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
