#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Each pattern gives the same results with forced layers as with one tree, at a toy size, and the
# benchmark leaves no files.  No figure is checked.
set -u
patterns=$KILN_BUILD/tests/bench/patterns/patterns
faults=0 runs=()

mkdir databases
# Most of the time is spent waiting for syncs, so the patterns run concurrently.
# shellcheck disable=SC2016
"$patterns" --list | TMPDIR=databases xargs -P 9 -I {} \
    sh -c '"$0" --size toy --seconds 1000 "$1" >"$1.out"' "$patterns" {} || faults=1
cat ./*.out >table.txt
grep ' toy ' table.txt
for name in $("$patterns" --list); do
    grep -qE "^$name +toy +[0-9].* [0-9]+\$" table.txt || { echo "FAULT: no row for $name"; faults=1; }
done
grep -qE '^overwrites .* [1-9][0-9]*$' table.txt || { echo "FAULT: no layers were seen"; faults=1; }
# A second process gets the same results as one that is alone.
for companion in idle owner handovers; do
    TMPDIR=databases "$patterns" --size toy --seconds 1000 --beside $companion \
        queue-first expiry processes readers ordered-query >"$companion.txt" &
    runs+=($!)
done
for run in "${runs[@]}"; do
    wait "$run" || { cat idle.txt owner.txt handovers.txt; faults=1; }
done
[ -z "$(ls databases)" ] || { echo "FAULT: files are left"; faults=1; }
exit $faults
