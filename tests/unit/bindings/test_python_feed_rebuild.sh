#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A second database is built only from the feed, under kills, failovers and splits.
KILN_TEST_MODULE=test_feed_rebuild exec bash "$KILN_SRC/tests/unit/bindings/test_python_binding.sh"
