#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln.dbapi keeps the memory of a closed database for the next connection.
KILN_TEST_MODULE=test_shelf exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
