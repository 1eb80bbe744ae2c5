#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Results for pyarrow, pandas, Polars and DuckDB, which the environment ARROW_PREFIX has.
set -u
package=$KILN_SRC/bindings/python
[ -n "${ARROW_PREFIX:-}" ] || { echo "set ARROW_PREFIX to an environment with pyarrow"; exit 77; }
[ -z "${KILN_SANITIZE:-}" ] || { echo "these libraries are not built for a sanitizer"; exit 77; }
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so PYTHONDONTWRITEBYTECODE=1
export PYTHONPATH=$package:$package/tests:$package/tests/arrow
exec "$ARROW_PREFIX/bin/python" -X faulthandler -m unittest test_arrow_export
