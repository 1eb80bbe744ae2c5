#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Parquet and Arrow files through the plug-in kiln-parquet.
set -eu
# shellcheck source=tests/unit/parquet/parquet_testing.sh
. "$KILN_SRC/tests/unit/parquet/parquet_testing.sh"

KILN_COMMAND=$KILN_BUILD/bin/kiln "$python" "$KILN_SRC/tests/unit/parquet/parquet_cases.py"
