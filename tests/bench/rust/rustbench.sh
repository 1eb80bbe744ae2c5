#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# rustbench.sh [KEYS [ROUNDS]] -- for `make bench-rust`: build rustbench.rs as a release, and run it.
set -eu
# shellcheck source=tests/support/rust_tools.sh
. "$KILN_SRC/tests/support/rust_tools.sh"
rust_enter bench
cargo build --quiet --release
ar rcs libloops.a "$KILN_BUILD/obj/tests/bench/rust/rustbench_loops.o"
rustc --edition 2021 -C opt-level=3 --extern kiln="$CARGO_TARGET_DIR/release/libkiln.rlib" \
    -L . -l static=loops "$KILN_SRC/tests/bench/rust/rustbench.rs"
rustc --version
./rustbench databases "$@"
