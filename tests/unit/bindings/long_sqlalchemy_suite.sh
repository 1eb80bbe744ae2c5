#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# SQLAlchemy's suite for dialects: kiln passes 98 % of the tests that SQLite passes, and
# docs/reference/orms.md names each of the others.  KILN_TEST_PYTHON selects another interpreter.
set -u
package=$KILN_SRC/bindings/python
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so PYTHONPATH=$package:$PWD
export PYTHONDONTWRITEBYTECODE=1
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }

cp "$package"/tests/sqlalchemy_suite/*.py .
echo 'from sqlalchemy.testing.suite import *' >test_suite.py
printf '%s\n' '[tool:pytest]' 'python_classes = *Test' '[db]' '[sqla_testing]' \
    'requirement_cls = requirements:Requirements' 'profile_file = profiles.txt' >setup.cfg

# passed URL NAME -- list the tests that pass, without the dialect's name
passed() {
    "${KILN_TEST_PYTHON:-/usr/bin/python3}" -m pytest -p no:cacheprovider -rpfE --tb=native \
        --dburi "$1" test_suite.py >"$2.log" 2>&1
    tail -n 1 "$2.log"
    sed -n -E 's/^PASSED test_suite.py::([A-Za-z0-9]+)[^:]*::/\1.::/p' "$2.log" |
        sed 's/\.::/./' | sort -u >"$2"
}
passed sqlite:// sqlite
total=$(wc -l <sqlite) faults=0
[ "$total" -ge 300 ] || { tail -n 30 sqlite.log; faults=1; }

for dialect in kiln kiln+aio; do
    passed "$dialect:///$dialect.db" "$dialect"
    comm -23 sqlite "$dialect" >missing
    lacking=$(wc -l <missing)
    echo "$dialect passes $((total - lacking)) of the $total tests that SQLite passes"
    [ $((lacking * 50)) -le "$total" ] || faults=1
    while read -r name; do
        grep -q -F "\`$name\`" "$KILN_SRC/docs/reference/orms.md" ||
            { echo "the manual does not list $name"; faults=1; }
    done < <(sed 's/\[.*//' missing | sort -u)
done
exit $faults
