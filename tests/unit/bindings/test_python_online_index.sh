#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# CREATE INDEX on a cluster builds in the background.
KILN_TEST_MODULE=test_online_index exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
