#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Any spelling of a statement has the same effect in the Python binding.
KILN_TEST_MODULE=test_sql_text exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
