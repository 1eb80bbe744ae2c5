#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A shop goes from files to partitions as the manual advises, and stays equal to a twin in SQLite.
set -eu
[ -z "${KILN_SANITIZE:-}" ] || { echo "Python cannot load this build: nothing to test"; exit 77; }
# shellcheck source=tests/unit/parquet/parquet_testing.sh
. "$KILN_SRC/tests/unit/parquet/parquet_testing.sh"
shop=$KILN_SRC/tests/cluster/shop
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so PATH=$KILN_BUILD/bin:$PATH TMPDIR=$PWD
export PYTHONPATH=$KILN_SRC/bindings/python:$KILN_SRC/tests/cluster/support:$shop
export PYTHONDONTWRITEBYTECODE=1
exec "${KILN_TEST_PYTHON:-/usr/bin/python3}" -u "$shop/journey.py" "$KILN_BUILD/bin"
