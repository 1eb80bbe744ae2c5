#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Expiry through the Python package, SQL and the client.
KILN_TEST_MODULE=test_expiry exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
