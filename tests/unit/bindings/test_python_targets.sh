#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The same cases on every kind of database, with and without asyncio.
KILN_TEST_MODULE=test_targets exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
