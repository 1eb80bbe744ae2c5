#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Samples of real data sets are loaded, exported, imported and dumped, and come back identical.
exec python3 "$KILN_SRC/tests/bench/usable/usable_transfer.py" --samples
