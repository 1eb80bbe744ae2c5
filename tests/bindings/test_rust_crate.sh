#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The Rust crate: its tests, the README's programs, what must not compile, the example, and linters.
set -u -o pipefail
[ -z "${KILN_SANITIZE:-}" ] || { echo "Debian's Rust links no sanitizer's runtime"; exit 77; }
! grep -q __gcov_init "$KILN_BUILD/lib/libkiln.a" || { echo "Rust does not link gcov's runtime"; exit 77; }
scratch=$PWD rejected=$KILN_SRC/tests/bindings/rust_rejected.rs
passed=0 failed=0
# shellcheck source=tests/support/rust_tools.sh
. "$KILN_SRC/tests/support/rust_tools.sh"
rust_enter test || exit 1

# one_case COMMAND... -- its output is shown only if it fails
one_case() {
    if "$@" >"$scratch/output.txt" 2>&1; then
        passed=$((passed + 1))
    else
        cat "$scratch/output.txt"
        echo "failed: $*"
        failed=$((failed + 1))
    fi
}

# Count each test that has passed, and the run as one more case.
cargo_test() {
    cargo test --no-fail-fast 2>&1 | tee "$scratch/tests.txt"
    local status=$? count
    count=$(grep -c '^test .* \.\.\. ok$' "$scratch/tests.txt")
    passed=$((passed + count))
    [ "$status" -eq 0 ] && [ "$count" -gt 0 ]
}

# Compile a file against the crate, without generating code.
check_with() {
    "$@" --edition 2021 --emit metadata --out-dir "$scratch" --error-format short \
        --extern kiln="$CARGO_TARGET_DIR/debug/libkiln.rlib"
}

# is_rejected NAME ERROR
is_rejected() {
    local errors
    errors=$(check_with rustc --crate-type lib "$rejected" --cfg "$1" 2>&1 | grep '\.rs:.*: error')
    echo "$errors"
    [ -n "$errors" ] && ! grep -v -F "$2" <<<"$errors"
}

# service_answers REQUESTS REPLIES -- it starts the example, and kills it afterwards
service_answers() {
    local log pid address socket replies
    exec {log}< <(exec "$CARGO_TARGET_DIR/debug/examples/counter_service" "$scratch/counters" 127.0.0.1:0)
    pid=$!
    read -r -t 120 -u "$log" _ _ address && exec {socket}<>"/dev/tcp/127.0.0.1/${address##*:}" &&
        echo "$1" | tr , '\n' >&"$socket" &&
        replies=$(timeout 120 head -n "$(echo "$1" | tr , '\n' | wc -l)" <&"$socket" | paste -s -d ,)
    kill -KILL "$pid"
    wait "$pid"
    echo "the replies are: ${replies:-}"
    [ "${replies:-}" = "$2" ]
}

one_case cargo_test
one_case cargo build
one_case check_with rustc --crate-type lib "$rejected"
while read -r name error; do
    one_case is_rejected "$name" "$error"
done < <(sed -n 's|^ *#\[cfg(\(.*\))\] // |\1 |p' "$rejected")
one_case service_answers 'add a 5,add a 2,add a 9223372036854775807,get b' \
    '5,7,error: the counter would overflow,0'
one_case service_answers 'get a' 7
one_case cargo clippy --all-targets -- -D warnings
one_case check_with clippy-driver -D warnings "$KILN_SRC/tests/bench/rust/rustbench.rs"
one_case cargo fmt --check
one_case rustfmt --edition 2021 --check "$rejected" "$KILN_SRC/tests/bench/rust/rustbench.rs"
one_case cargo rustdoc -- -D warnings

# The row of a CUnit summary, which mk/run_tests.sh counts: total, run, passed, failed, inactive.
echo "tests $((passed + failed)) $((passed + failed)) $passed $failed 0"
[ "$failed" -eq 0 ]
