#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Each release's own Python and Node tests, from the git history, pass with today's libraries and
# bindings.  The cases that fail must be exactly those in exceptions.txt.
#
# KILN_RELEASES lists the releases; the default is all of tests/golden.  KILN_RELEASED_FILES is a
# regular expression for the names of test files.  The tests of Arrow need ARROW_PREFIX.
set -u
shopt -s nullglob
[ -z "${KILN_SANITIZE:-}" ] || { echo "NOT RUN: the interpreters have no sanitizer"; exit 77; }
# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln-cluster.so PYTHONDONTWRITEBYTECODE=1
exceptions=$KILN_SRC/tests/released/exceptions.txt
recorded=$(dirname "$KILN_SRC"/tests/golden/*/interface.txt | sed 's,.*/,,')
faults=0 ran=0

# Its arguments are a module, and the lines "FILE: CASE" that must not run.
unittest='
import sys, unittest
module = __import__(sys.argv[1])
for file, case in (line.split(": ") for line in sys.argv[2].splitlines()):
    if file == sys.argv[1] + ".py":
        delattr(getattr(module, case.split(".")[0]), case.split(".")[1])
unittest.main(module, argv=sys.argv[:1])'

# tree_create -- the release's tree, with today's bindings and the headers that they must match
tree_create() {
    local part
    mkdir -p "$tree/bindings/python" && git -C "$KILN_SRC" archive "$release" | tar -x -C "$tree" ||
        return
    for part in include bindings/node bindings/python/{kiln,pyproject.toml}; do
        rm -rf "${tree:?}/$part" && cp -r "$KILN_SRC/$part" "$tree/$part" || return
    done
}

# file_run FILE -- as the release's scripts run it.  Returns 77 if this machine cannot.
file_run() {
    local python=/usr/bin/python3 package=$tree/bindings/python
    case $1 in
    */arrow/*)
        [ -n "${ARROW_PREFIX:-}" ] || return 77
        python=$ARROW_PREFIX/bin/python KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so
        ;;
    */orms/*) KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so ;;
    */node_better_sqlite3.js | */node_query_builders.js | */node_bundles.js)
        node_runs_peers || return 77
        node_peers_install node-peers -O0 || return
        ;;
    esac
    export KILN_SRC=$tree PYTHONPATH=$package:$package/tests:${1%/*}
    case $1 in
    *.py) "$python" -X faulthandler -c "$unittest" "$(basename "$1" .py)" "$(excepted 1)" ;;
    *.js) ln -s ../node_modules . && node --expose-gc --test-reporter=tap "$1" ;;
    *.sh) bash "$1" ;;
    esac
}

# failures STATUS -- the failed cases in report.txt.  A run that ends in another way is one too.
failures() {
    sed -nE 's/^(FAIL|ERROR): \w+ \(\w+\.([^)]*)\).*/\2/p; s/^ *not ok [0-9]+ - //p' report.txt |
        grep . && [ "$1" -eq 1 ] && grep -qE '^(FAILED \(|# fail )' report.txt && return
    [ "$1" -eq 0 ] || echo "exit status $1"
}

# excepted 0|1 -- "FILE: CASE" for each of the release's cases that must fail, or must not run
excepted() {
    awk -F ' [|] ' -v release="$release" -v omitted="$1" '
        /^[^#]/ && index($1, release) && ($4 ~ /^NOT RUN/) == omitted { print $2 ": " $3 }
    ' "$exceptions"
}

# release_check -- an exception whose file or case does not exist counts as one that passes
release_check() {
    local file name status
    excepted 0 | awk -F ': ' '$1 ~ ENVIRON["KILN_RELEASED_FILES"]' | sort >expected.txt
    : >failed.txt
    for file in "$tree"/bindings/python/tests/{,*/}test_*.py \
        "$tree"/tests/bindings/{node_*.js,test_json_documents*.sh,test_readers*.sh}; do
        name=${file##*/}
        [[ $name =~ ${KILN_RELEASED_FILES:-.} ]] || continue
        [[ $name != node_abi.js && $name != node_support.js ]] || continue # they have no cases
        mkdir run
        (cd run && file_run "$file") >report.txt 2>&1 </dev/null
        status=$?
        rm -rf run
        if [ $status -eq 77 ]; then
            echo "NOT RUN: $release $name"
            sed -i "/^$name: /d" expected.txt
            continue
        fi
        ran=$((ran + 1))
        echo "$SECONDS s: $release $name:" \
            "$(grep -E '^(Ran |OK|FAILED|# (pass|fail|skipped) [1-9])' report.txt | paste -sd ' ')"
        failures $status | sed "s/^/$name: /" | grep -vxFf <(excepted 1) | tee -a failed.txt |
            grep -vxFf expected.txt &&
            grep -vE '^ +[0-9]+ ?[:|]' report.txt | tail -n 300 # without long listings
    done
    ! sort -u failed.txt | diff expected.txt - |
        sed -n "s/^>/FAULT: $release fails/p; s/^</FAULT: $release needs no exception for/p" | grep .
}

awk -F ' [|] ' -v recorded="$recorded" '
    /^[^#]/ {
        known = NF == 4 && $4 != ""
        for (i = split($1, releases, " "); i > 0; i--) known = known && index(recorded, releases[i])
        if (!known) { print "malformed exception: " $0; exit 1 }
    }' "$exceptions" || exit 1
git -C "$KILN_SRC" cat-file -e "${recorded%%$'\n'*}^{commit}" 2>/dev/null ||
    { echo "NOT RUN: the git history does not have the releases"; exit 77; }
node_tools_install && node_package_install && mkdir node_modules/better-sqlite3 || exit 1
echo "module.exports = require('kiln-db/better-sqlite3');" >node_modules/better-sqlite3/index.js

for release in ${KILN_RELEASES:-$recorded}; do
    tree=$PWD/$release
    tree_create && release_check || faults=1
    rm -rf "$tree"
done
[ $ran -gt 0 ] || { echo "no test file has run"; faults=1; }
exit $faults
