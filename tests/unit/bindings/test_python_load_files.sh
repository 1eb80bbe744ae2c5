#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# load_files, on every kind of database.
KILN_TEST_MODULE=test_load_files exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
