#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The errors of a cluster name their cause.
KILN_TEST_MODULE=test_error_causes exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
