#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Parquet and Arrow files through the plug-in kiln-parquet.
set -eu
# shellcheck source=tests/unit/parquet/parquet_testing.sh
. "$KILN_SRC/tests/unit/parquet/parquet_testing.sh"

# One case asks for more than the memory limit.
export ASAN_OPTIONS=${ASAN_OPTIONS:-}:allocator_may_return_null=1
export TSAN_OPTIONS=${TSAN_OPTIONS:-}:allocator_may_return_null=1
KILN_COMMAND=$KILN_BUILD/bin/kiln "$python" "$KILN_SRC/tests/unit/parquet/parquet_cases.py"
