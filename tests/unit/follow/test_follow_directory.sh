#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Continuous backup of a directory into a folder, and its restore.
exec python3 -B "$KILN_SRC/tests/unit/follow/follow_cases.py"
