#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Reads in pages, on every kind of database.
KILN_TEST_MODULE=test_cursors exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
