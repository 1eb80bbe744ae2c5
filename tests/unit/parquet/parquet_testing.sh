# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# For the tests that need the plug-in and pyarrow; they read it with the dot command.
python=${ARROW_PREFIX:-/nonexistent}/bin/python
if [ ! -x "$python" ] || [ ! -x "$KILN_BUILD/bin/kiln-parquet" ]; then
    echo "not run: this needs make parquet, and ARROW_PREFIX if Arrow is not in the build folder"
    exit 77
fi
