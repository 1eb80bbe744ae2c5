#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Random operands behind aliases, views and correlations, compared with SQLite.
KILN_TEST_MODULE=test_random_operands exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
