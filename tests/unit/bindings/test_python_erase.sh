#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Erasing and VACUUM.
KILN_TEST_MODULE=test_erase exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
