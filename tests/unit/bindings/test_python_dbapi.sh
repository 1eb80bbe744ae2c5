#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln.dbapi, side by side with Python's module sqlite3.
KILN_TEST_MODULE=test_dbapi exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
