#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# No batch and no call leaves a SQL definition untrue.
KILN_TEST_MODULE=test_definitions \
    exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
