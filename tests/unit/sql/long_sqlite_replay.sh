#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The SQL of SQLite's own Tcl tests gives the same results in kiln as in the system's SQLite, except
# for replay/differences.txt.  Arguments name test files, such as "fkey2".  The first run unpacks
# Debian's source package in $KILN_BUILD/sqlite-tests, and leaves the system's package lists alone.
set -eu
for tool in tclsh apt-get; do
    command -v $tool >/dev/null || { echo "NOT RUN: there is no $tool"; exit 77; }
done
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
folder=$KILN_BUILD/sqlite-tests

source_unpack() {
    mkdir -p "$folder/apt/lists/partial" "$folder/apt/sources" "$folder/unpacked"
    cd "$folder/apt"
    # shellcheck disable=SC2016
    apt-get indextargets --format 'deb-src $(REPO_URI) $(RELEASE) main' 'Origin: Debian' |
        sort -u >sources.list
    local own=(-qq -o "Dir::Etc::sourcelist=$PWD/sources.list" -o "Dir::Cache=$PWD"
        -o "Dir::Etc::sourceparts=$PWD/sources" -o "Dir::State::lists=$PWD/lists")
    apt-get "${own[@]}" update || return
    apt-get "${own[@]}" source --download-only sqlite3 || return
    tar -xf sqlite3_*.orig.tar.* -C ../unpacked --strip-components=2 --wildcards '*/test/*.test' &&
        mv ../unpacked ../test
}

[ -d "$folder/test" ] || (source_unpack) ||
    { echo "NOT RUN: Debian's source package sqlite3 is not available"; exit 77; }
rm -rf "$folder/apt"
KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so PYTHONPATH=$KILN_SRC/bindings/python \
    exec python3 -B "$KILN_SRC/tests/unit/sql/replay/replay.py" "$folder/test" "$@"
