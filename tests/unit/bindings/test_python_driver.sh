#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The C code of kiln.dbapi: signals, threads, forks and misuse.
KILN_TEST_MODULE=test_driver exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
