#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The tests of both dialects with conda-forge's SQLAlchemy 2.0 and its newest.  Arguments name other
# versions.  The first run installs each in $KILN_BUILD/sqlalchemy.
set -u
command -v micromamba >/dev/null || { echo "NOT RUN: there is no micromamba"; exit 77; }
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
[ $# -gt 0 ] || set -- sqlalchemy=2.0 sqlalchemy
faults=0
for wanted; do
    prefix=$KILN_BUILD/sqlalchemy/${wanted//[^a-z0-9.]/-}
    [ -x "$prefix/bin/python" ] || HOME=${KILN_TEST_USER_HOME:-$HOME} micromamba create -y -q \
        -p "$prefix" -c conda-forge 'python>=3.11' "$wanted" greenlet pandas || exit 1
    "$prefix/bin/python" -c 'import sqlalchemy; print("SQLAlchemy", sqlalchemy.__version__)'
    KILN_TEST_PYTHON=$prefix/bin/python \
        bash "$KILN_SRC/tests/unit/bindings/test_python_orms.sh" -p 'test_sqlalchemy*.py' || faults=1
done
exit $faults
