#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The shop's totals agree on a directory, and on partitions after a split and a killed node.
set -eu -o pipefail
[ -z "${KILN_SANITIZE:-}" ] || { echo "Python cannot load this build: nothing to test"; exit 77; }
TMPDIR=$PWD "$KILN_SRC/mk/demo_shop.sh" "$KILN_BUILD" 6 | tee out.txt
[ "$(grep -c '^[1-9][0-9]* customers, [1-9][0-9]* orders' out.txt)" = 2 ]
[ "$(grep -c '^0 items whose stock and orders disagree' out.txt)" = 2 ]
[ "$(grep -c '^0 repeated e-mail addresses' out.txt)" = 2 ]
grep -q '9 partitions' out.txt
