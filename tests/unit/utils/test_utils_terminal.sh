#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# The kiln command, its shell and its completions at a pseudo-terminal.
exec python3 "$KILN_SRC/tests/unit/utils/utils_terminal.py"
