#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The same cases through pyarrow, with the files where a wheel has them.
set -eu
# shellcheck source=tests/unit/parquet/parquet_testing.sh
. "$KILN_SRC/tests/unit/parquet/parquet_testing.sh"
if [ -n "${KILN_SANITIZE:-}" ]; then
    echo "not run: Python cannot load a library with sanitizers"
    exit 77
fi

mkdir -p site/kiln bin
cp "$KILN_BUILD/bin/kiln" "$KILN_BUILD/lib/libkiln-parquet-host.so" \
    "$KILN_SRC/load/parquet/parquet_pyarrow.py" site/kiln/
sed "1s|.*|#!$python|" "$KILN_SRC/packaging/wheel_command.py" >bin/kiln
chmod +x bin/kiln
export PYTHONPATH=$PWD/site PATH=/usr/bin:/bin
KILN_COMMAND=$PWD/bin/kiln "$python" "$KILN_SRC/tests/unit/parquet/parquet_cases.py"

echo 'raise ImportError' >site/pyarrow.py
printf 'PAR1\025' >some.parquet
if bin/kiln record load db t some.parquet 2>err.txt || ! grep -q 'pip install -U pyarrow' err.txt; then
    echo "without pyarrow, the error does not say what to install:"
    cat err.txt
    exit 1
fi
