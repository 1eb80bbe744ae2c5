#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The constants, layouts and prototypes of the Node binding are those of the headers; and the check
# can fail.  It needs no package of npm; test_node_binding.sh runs the binding itself.
set -u
faults=0
compiles() { "${KILN_CXX:-g++}" -std=c++17 -fsyntax-only -I"$KILN_SRC/include" "$1"; }

node "$KILN_SRC/tests/bindings/node_abi.js" >abi.cc && compiles abi.cc || faults=1
for change in 's/KILN_LAZY == 3/KILN_LAZY == 2/' 's/u64_>(kiln_record_prefetch)/u32_>(kiln_record_prefetch)/' \
    's/(kiln_token, sequence) == 8/(kiln_token, sequence) == 16/'; do
    sed "$change" abi.cc >changed.cc
    compiles changed.cc 2>/dev/null && { echo "canary: $change goes unnoticed"; faults=1; }
done
exit $faults
