#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# SQL finds and sorts the booleans, instants and objects that 0.4.0 has stored in its tables.
KILN_TEST_MODULE=test_foreign exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
