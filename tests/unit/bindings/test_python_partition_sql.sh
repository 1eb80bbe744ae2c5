#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# SQL that writes to a partitioned database, compared with SQLite and with a directory.
KILN_TEST_MODULE=test_partition_sql exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
