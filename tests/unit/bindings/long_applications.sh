#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Applications run their own tests twice: on sqlite3, and with kiln.sqlite3 in its place.  kiln must
# pass 99 % of the tests that SQLite passes, apart from those that need what stays out.
#
# Arguments name applications; the default is all.  KILN_TEST_SIDES=kiln reuses the reports of an
# earlier run on sqlite3 in the same folder.  The first run installs the applications in
# $KILN_BUILD/applications: conda-forge has the libraries, and Debian's source packages the tests.
set -u
command -v micromamba >/dev/null || { echo "NOT RUN: there is no micromamba"; exit 77; }
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
[ $# -gt 0 ] || set -- datasette diskcache beets sqlite-utils peewee sqlalchemy django libraries
top=$KILN_BUILD/applications package=$KILN_SRC/bindings/python results=$PWD
own=$package/tests/applications python=$top/env/bin/python

libraries_install() {
    HOME=${KILN_TEST_USER_HOME:-$HOME} micromamba create -y -q -p "$top/env" -c conda-forge \
        python=3.12 datasette=0.65 django=4.2 sqlalchemy pytest pytest-timeout hypothesis mock \
        unittest-xml-reporting sqlite-fts4 tabulate python-dateutil cogapp numpy requests \
        responses confuse mediafile jellyfish munkres musicbrainzngs unidecode
}

# From Debian 13, with lists of its own, so that the system's stay as they are.
sources_install() (
    options=(-qq -o "Dir::Etc::sourcelist=$top/apt/sources.list" -o Dir::Etc::sourceparts=-
        -o "Dir::State::lists=$top/apt/lists" -o "Dir::Cache=$top/apt")
    # shellcheck disable=SC2016 # apt expands it
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
    rm -rf "$top/src" && mkdir -p "$top/apt/lists/partial" "$top/src" && cd "$top/src" &&
        echo "deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" \
            >"$top/apt/sources.list" && apt-get "${options[@]}" update &&
        apt-get "${options[@]}" source --only-source diskcache beets sqlite-utils peewee \
            python-django && touch complete
)

tests_run() {
    nice "$python" -m pytest -q -p no:cacheprovider -o addopts= --timeout 300 --tb=native \
        --continue-on-collection-errors --junitxml "$report" "$@"
}

# A copy, because the tests leave databases in it.
source_enter() {
    rm -rf tree && cp -a "$top/src/$1"-*/ tree && cd tree && PYTHONPATH=$PYTHONPATH:$PWD
}

# The apps of its suite that test the ORM, with Django's own backend for SQLite.
django_run() {
    printf '%s\n' 'from test_sqlite import *' "TEST_OUTPUT_DIR = '$results'" \
        "TEST_OUTPUT_FILE_NAME = '${report##*/}'" \
        "TEST_RUNNER = 'xmlrunner.extra.djangotestrunner.XMLTestRunner'" >django_settings.py
    PYTHONPATH=$PYTHONPATH:$results
    source_enter python-django && nice "$python" tests/runtests.py --settings django_settings \
        --parallel 1 aggregation annotations basic bulk_create constraints delete expressions \
        expressions_window indexes introspection lookup many_to_many model_fields ordering \
        queries schema transactions update
}

# Its tests come with a SQLite file for Django.  Each side creates that database again.
diskcache_run() {
    source_enter diskcache && rm tests/db.sqlite3 && "$python" -c 'import sqlite3
sqlite3.connect("tests/db.sqlite3").execute("CREATE TABLE tests_poll(id, question, answer, pub_date)")' &&
        tests_run tests
}

sqlalchemy_run() {
    cp "$package"/tests/sqlalchemy_suite/*.py .
    echo 'from sqlalchemy.testing.suite import *' >test_suite.py
    printf '%s\n' '[tool:pytest]' 'python_classes = *Test' '[db]' '[sqla_testing]' \
        'requirement_cls = requirements:Requirements' 'profile_file = profiles.txt' >setup.cfg
    tests_run --dburi sqlite:// test_suite.py
}

# shelve stores in SQLite from Python 3.13 on.
libraries_run() {
    local python=$top/newer/bin/python
    [ -x "$python" ] || HOME=${KILN_TEST_USER_HOME:-$HOME} sh "$KILN_SRC/mk/conda_install.sh" \
        "$top/newer" python=3.13 pytest pytest-timeout aiosqlite tortoise-orm=1.1 || return
    tests_run "$own/libraries.py"
}

application_run() (
    export KILN_TEST_SIDE=$2 KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so PYTHONPATH=$package:$own
    export PYTHONPYCACHEPREFIX=$top/bytecode
    unset PYTEST_DISABLE_PLUGIN_AUTOLOAD # only our own plug-ins are installed there
    report=$results/$1.$2.xml
    rm -f "$report"
    case $1 in
    datasette) mkdir -p pages && cd pages && tests_run "$own/datasette_pages.py" ;;
    diskcache) diskcache_run ;;
    beets) source_enter "$1" && tests_run test --ignore test/plugins ;;
    sqlite-utils) source_enter "$1" && KILN_TEST_IMPORT=directories tests_run tests ;;
    peewee) source_enter "$1" && tests_run tests/__init__.py ;;
    sqlalchemy) mkdir -p suite && cd suite && sqlalchemy_run ;;
    django) django_run ;;
    libraries) libraries_run ;;
    *) echo "unknown application $1" ;;
    esac
)

[ -x "$top/env/bin/datasette" ] || libraries_install || exit 1
[ -e "$top/src/complete" ] || sources_install || exit 1
faults=0
for name; do
    for side in ${KILN_TEST_SIDES:-sqlite kiln}; do
        application_run "$name" "$side" >"$name.$side.log" 2>&1 </dev/null
    done
    "$python" "$own/compare.py" "$name" || { tail -n 3 "$name".*.log; faults=1; }
done
exit $faults
