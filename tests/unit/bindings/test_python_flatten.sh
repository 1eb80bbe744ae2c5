#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Queries over views, subqueries and WITH give the results of SQLite, with the plans of their tables.
KILN_TEST_MODULE=test_flatten exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
