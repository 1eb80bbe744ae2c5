#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A program's random functions, stored NaNs, and the views and triggers that the extension inspects.
KILN_TEST_MODULE=test_sql_results exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
