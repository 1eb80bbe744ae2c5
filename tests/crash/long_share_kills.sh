#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Processes that share a database transfer money under 1,000 kills and stops.
set -u
KILN_TEST_SCALE=10 KILN_TEST_DIVISOR=1 exec "$KILN_BUILD/tests/crash/test_share_kills"
