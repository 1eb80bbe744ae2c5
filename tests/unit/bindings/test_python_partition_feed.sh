#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The feed and expiry of a partitioned database, on a kilnd process.
KILN_TEST_MODULE=test_partition_feed exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
