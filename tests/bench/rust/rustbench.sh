#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# rustbench.sh [KEYS [ROUNDS]] -- for `make bench-rust`: build rustbench.rs as a release, and run it.
# A second run, with 20,000 keys under callgrind, counts the instructions of each side's loops.
set -eu -o pipefail
here=$KILN_SRC/tests/bench/rust
# shellcheck source=tests/support/rust_tools.sh
. "$KILN_SRC/tests/support/rust_tools.sh"
make -s --no-print-directory -C "$KILN_SRC" rust-deps
sh "$KILN_SRC/mk/deps.sh" valgrind
rust_enter bench
cargo build --quiet --release
"$CC" -std=c23 -O3 -fPIC -fno-plt -I"$KILN_SRC/include" -c "$here/rustbench_loops.c"
ar rcs libloops.a rustbench_loops.o
rustc --edition 2021 -C opt-level=3 --extern kiln="$CARGO_TARGET_DIR/release/libkiln.rlib" \
    -L . -l static=loops "$here/rustbench.rs"
rustc --version
./rustbench databases "$@"

valgrind -q --tool=callgrind --callgrind-out-file=calls.out ./rustbench databases 20000 1 >/dev/null
callgrind_annotate --inclusive=yes --threshold=100 --auto=no calls.out >counts.txt
instructions() { awk -v name=":$1 " 'index($0, name) { print $1; exit }' counts.txt; }
for loop in puts gets lone_gets writer_gets scan scan_back ranges; do
    echo "instructions of $loop: C $(instructions "c_$loop"), Rust $(instructions "Store::$loop")"
done
