#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The VALUE arguments of kiln sql, on every kind of database.
KILN_TEST_MODULE=test_words exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
