# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Installs the Node binding in the working directory, and runs and counts its cases.  Sourced by the
# scripts of this folder.
here=$KILN_SRC/tests/bindings
export KILN_LIBRARY=$KILN_BUILD/lib/libkiln-cluster.so
passed=0 failed=0
sanitized=()

# Node is not built for a sanitizer, so ASan's runtime is preloaded.  Node does not free its memory
# at the exit, so leaks are not reported.
case ${KILN_SANITIZE:-} in
'') ;;
*address*)
    runtime=$("${KILN_CC:-gcc}" -print-file-name=libasan.so)
    [ -f "$runtime" ] || { echo "the compiler has no shared runtime of ASan"; exit 77; }
    sanitized=(env "LD_PRELOAD=$runtime $("${KILN_CC:-gcc}" -print-file-name=libstdc++.so)"
        "ASAN_OPTIONS=${ASAN_OPTIONS:-}:detect_leaks=0:detect_stack_use_after_return=0")
    ;;
*) echo "node runs under no sanitizer but ASan"; exit 77 ;;
esac
for file in "$KILN_LIBRARY" "$KILN_BUILD/lib/kiln.node"; do
    [ -f "$file" ] || { echo "${file##*/} has not been built"; exit 1; }
done

# shellcheck source=tests/support/node_tools.sh
. "$KILN_SRC/tests/support/node_tools.sh"
node_tools_install && node_package_install || exit 1

run_node() {
    "${sanitized[@]}" node "$@"
}

# one_case COMMAND...
one_case() {
    if "$@"; then
        passed=$((passed + 1))
    else
        echo "$* failed, with exit code $?" >>failures.txt
        failed=$((failed + 1))
    fi
}

# cases FILE [NODE_OPTION...] -- runs a file of node:test, and counts its cases. A run that fails
# outside a case, or that has no case, counts as one failure.
cases() {
    local status good bad
    run_node --test-reporter=tap "${@:2}" "$here/$1" 2>&1 | tee report.txt
    status=${PIPESTATUS[0]}
    good=$(sed -n 's/^# pass //p' report.txt) bad=$(sed -n 's/^# fail //p' report.txt)
    if [ "${bad:-0}" -eq 0 ] && { [ "$status" -ne 0 ] || [ "${good:-0}" -eq 0 ]; }; then
        bad=1
    fi
    passed=$((passed + ${good:-0})) failed=$((failed + bad))
    if [ "$bad" -ne 0 ]; then
        echo "$1 failed, with exit code $status:"
        grep -A 30 '^ *not ok' report.txt || tail -n 30 report.txt
    fi >>failures.txt
    [ "$failed" -eq 0 ] || [ -z "${KILN_TEST_FAIL_FAST:-}" ] || exit 1
}

# The failures are repeated, because mk/run_tests.sh shows only the end of a test's output.
# It counts from the row of a CUnit summary: total, run, passed, failed, inactive.
summary() {
    [ ! -e failures.txt ] || cat failures.txt
    echo "tests $((passed + failed)) $((passed + failed)) $passed $failed 0"
    [ "$failed" -eq 0 ]
}
