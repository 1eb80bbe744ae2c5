#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The cache and large-value tests pass with simulated system pages of 16 and 64 KiB.
set -u
[ -z "${KILN_SANITIZE:-}" ] || { echo "skipped: sanitizers intercept the same calls"; exit 77; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
faults=0

runs=(cache/test_cache_pages "cache/test_cache_frames idle_frames kind_of_memory"
    "engine/open/test_engine_machines evicted_values")
[ -z "${KILN_TEST_LONG:-}" ] ||
    runs=(cache/test_cache_{faults,fork,frames,invariants,limit,pages,states,threads}
        engine/tree/test_engine_{values,value_parts,values_ahead}
        "engine/open/test_engine_machines evicted_values")

for bytes in 16384 65536; do
    "${KILN_CC:-cc}" -D_GNU_SOURCE -DSYSTEM_PAGE=$bytes -O1 -shared -fPIC -o "$work/shim.so" \
        "$KILN_SRC/tests/unit/cache/system_pages_shim.c" -ldl || exit 1
    for run in "${runs[@]}"; do
        read -ra words <<<"$run"
        if LD_PRELOAD=$work/shim.so "$KILN_BUILD/tests/unit/${words[0]}" "${words[@]:1}" \
            >"$work/log" 2>&1; then
            echo "$bytes: $run passed"
        else
            echo "$bytes: $run failed"
            tail -n 30 "$work/log"
            faults=1
        fi
    done
done
exit $faults
