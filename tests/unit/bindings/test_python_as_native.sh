#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Names of the rowid, and aggregates in an UPDATE with FROM, against native tables.
KILN_TEST_MODULE=test_as_native exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
