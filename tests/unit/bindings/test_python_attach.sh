#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# ATTACH of a file that the program's own SQLite uses.
KILN_TEST_MODULE=test_attach exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
