#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The engine's model test again, through a guest of a steady owner and with frequent handovers.
set -u
export KILN_TEST_DIVISOR=2
status=0
for sharing in guest handovers; do
    echo "KILN_TEST_SHARING=$sharing"
    KILN_TEST_SHARING=$sharing "$KILN_BUILD/tests/sim/test_engine_model" || status=1
done
KILN_TEST_SCALE=10 "$KILN_BUILD/tests/unit/engine/share/test_share_full" || status=1
KILN_TEST_SCALE=20 "$KILN_BUILD/tests/unit/engine/share/test_share_model" || status=1
exit "$status"
