#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The state that the SQL sessions of one Database share.
KILN_TEST_MODULE=test_sql_state exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
