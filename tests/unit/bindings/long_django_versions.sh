#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The tests of the Django backend with conda-forge's Django 4.2, 5.2 and its newest.  Arguments
# name other versions, such as django=5.1.  The first run installs each in $KILN_BUILD/django.
set -u
command -v micromamba >/dev/null || { echo "NOT RUN: there is no micromamba"; exit 77; }
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
[ $# -gt 0 ] || set -- django=4.2 django=5.2 django
faults=0
for wanted; do
    prefix=$KILN_BUILD/django/${wanted//[^a-z0-9.]/-}
    [ -x "$prefix/bin/gunicorn" ] || HOME=${KILN_TEST_USER_HOME:-$HOME} \
        micromamba create -y -q -p "$prefix" -c conda-forge 'python>=3.11' "$wanted" gunicorn || exit 1
    echo "Django $("$prefix/bin/python" -m django --version)"
    KILN_TEST_PYTHON=$prefix/bin/python \
        bash "$KILN_SRC/tests/unit/bindings/test_python_orms.sh" -p 'test_django*.py' || faults=1
done
exit $faults
