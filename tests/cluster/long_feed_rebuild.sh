#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# test_python_feed_rebuild.sh with KILN_FAULT_ROUNDS (default 20) times as many faults, and pauses.
KILN_TEST_LONG=1 exec bash "$KILN_SRC/tests/unit/bindings/test_python_feed_rebuild.sh"
