#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The change feed through Python, asyncio, SQL and the command, on every kind of database.
KILN_TEST_MODULE=test_watch exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
