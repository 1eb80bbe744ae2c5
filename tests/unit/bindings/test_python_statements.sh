#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# One list of statements on a directory, a replicated database and a partitioned one.
# KILN_TEST_SECTION selects sections of bindings/python/tests/statements.txt.
KILN_TEST_MODULE=test_statements exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
