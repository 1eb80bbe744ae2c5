#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Writes of records obey their SQL tables, on every kind of database.
KILN_TEST_MODULE=test_table_rules \
    exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
