#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# ALTER TABLE on a partitioned database, compared with a directory, and through kills and splits.
KILN_TEST_MODULE=test_partition_migrations exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
