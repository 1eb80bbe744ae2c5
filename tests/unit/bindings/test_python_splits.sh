#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Splits of partitions on kilnd processes, under load from the Python client.
KILN_TEST_MODULE=test_splits exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
