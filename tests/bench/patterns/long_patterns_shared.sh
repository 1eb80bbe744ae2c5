#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Each pattern gives the same results from a second process as alone.  No figure is checked.
set -u
status=0
for companion in idle owner handovers; do
    echo "--beside $companion"
    "$KILN_BUILD/tests/bench/patterns/patterns" --size toy --seconds 1000 --beside $companion ||
        status=1
    "$KILN_BUILD/tests/bench/patterns/patterns" --size small --seconds 2 --beside $companion \
        queue-first expiry counters readers churn load-get ordered-query || status=1
done
exit $status
