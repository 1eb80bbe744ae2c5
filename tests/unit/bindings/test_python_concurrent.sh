#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Concurrent transactions on a replicated database, and what ORMs send in them.
KILN_TEST_MODULE=test_concurrent exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
