# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Sets up Go in the working directory, and runs and counts cases.  Sourced by test_go_*.sh.
passed=0 failed=0
[ -z "${KILN_SANITIZE:-}" ] || { echo "Go does not link a library that has a sanitizer"; exit 77; }
! grep -q __gcov_init "$KILN_BUILD/lib/libkiln.a" || { echo "Go does not link gcov's runtime"; exit 77; }

# shellcheck source=tests/support/go_tools.sh
. "$KILN_SRC/tests/support/go_tools.sh"
go_setup "$PWD" || exit 1

# one_case COMMAND...
one_case() {
    if "$@"; then
        passed=$((passed + 1))
    else
        echo "$* failed, with exit code $?"
        failed=$((failed + 1))
    fi
}

# cases ARGUMENT... -- run `go test`.  A run that fails outside a test, or has none, is one failure.
cases() {
    local status good bad
    go test -v -count=1 -vet=off -timeout=280s "$@" >report.txt 2>&1
    status=$?
    good=$(grep -c '^--- PASS' report.txt) bad=$(grep -c '^--- FAIL' report.txt)
    if [ "$bad" -eq 0 ] && { [ "$status" -ne 0 ] || [ "$good" -eq 0 ]; }; then
        bad=1
    fi
    passed=$((passed + good)) failed=$((failed + bad))
    [ "$bad" -eq 0 ] || grep -v -E '^(=== | *--- PASS)' report.txt | head -n 150
}

# mk/run_tests.sh counts from the row of a CUnit summary: total, run, passed, failed, inactive.
summary() {
    echo "tests $((passed + failed)) $((passed + failed)) $passed $failed 0"
    [ "$failed" -eq 0 ]
}
