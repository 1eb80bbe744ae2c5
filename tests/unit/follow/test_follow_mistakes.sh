#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# An operator's mistakes with a continuous backup are refused, with their cause.
exec python3 -B "$KILN_SRC/tests/unit/follow/follow_mistakes.py"
