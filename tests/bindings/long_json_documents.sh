#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# 100,000 generated JSON documents come back equal.
exec bash "$KILN_SRC/tests/bindings/test_json_documents.sh" 100000
