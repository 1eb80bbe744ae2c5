#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The constants, layouts and prototypes of the Rust crate are those of the headers; and the check
# can fail.  It needs no Rust compiler.
set -u -o pipefail
sys=$KILN_SRC/bindings/rust/src/sys.rs
faults=0

agrees() {
    python3 "$KILN_SRC/tests/bindings/rust_abi.py" "$1" |
        "${KILN_CC:-gcc}" -std=c23 -Werror=switch -fsyntax-only -I"$KILN_SRC/include" -x c -
}

agrees "$sys" || faults=1
if grep -n -E 'extern "C" \{|repr\(C\)' "${sys%/*}"/*.rs | grep -v '/sys.rs:'; then
    echo "these declarations belong in sys.rs"
    faults=1
fi
for change in 's/KILN_LAZY: u32 = 3/KILN_LAZY: u32 = 2/' '/KILN_GAP/d' '/pub merge_threads/d' \
    's/pub lazy_ms: u32/pub lazy_ms: c_int/' 's/timeout_ms: u32)/timeout_ms: u64)/' \
    's/kiln_txn_id(txn: \*const kiln_txn) -> u64/kiln_txn_id(txn: *const kiln_txn)/' \
    's/kiln_coll = u32/kiln_coll = u64/' 's/usize, kiln_slice) -> c_int/usize) -> c_int/' '/repr(C)/d'; do
    sed "$change" "$sys" >changed.rs
    agrees changed.rs 2>/dev/null && { echo "canary: $change goes unnoticed"; faults=1; }
done
exit $faults
