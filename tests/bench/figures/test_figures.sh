#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The generator turns sample output into the expected rows, and loses no run.  No benchmark runs.
set -eu
here=$KILN_SRC/tests/bench/figures
page=tree/docs/reference/performance.md
further=tree/docs/internals/benchmarks.md
fault() { echo "FAULT: $*"; exit 1; }
figures() { python3 -B "$here/figures.py" build --tree tree "$@"; }

# refused MESSAGE ARGUMENT... -- the generator fails with this message, and keeps the pages
refused() {
    cat $page $further >before.md
    if figures "${@:2}" 2>errors.txt; then fault "${*:2} is accepted"; fi
    grep -q "$1" errors.txt || fault "${*:2}: $(cat errors.txt)"
    cat $page $further | cmp - before.md
}

mkdir -p tree/docs/{reference,internals} build/tests/bench/client
cp "$KILN_SRC/README.md" tree
cp "$KILN_SRC/docs/reference/performance.md" tree/docs/reference
cp "$KILN_SRC/docs/internals/benchmarks.md" $further
echo sample-one >build/commit
figures summary
for file in README.md docs/reference/performance{.md,.svg,-sizes.svg,-clusters.svg}; do
    cmp "tree/$file" "$KILN_SRC/$file" || fault "$file is stale: run make figures FIGURES=summary"
done

mapfile -t sections < <(awk '
    /^== / { file = $2 ".txt"; for (i = 2; i <= NF; i++) print $i "=" file; next }
    /^\|/  { print > "expected.txt"; next }
    file   { print > file }' "$here/figures_samples.txt")
# In each cell of YCSB, kiln's lead over RocksDB is 8 divided by the threads.
for cell in {sync,nosync,beyond,skewed}' '{load,A,B,C,E}:{100,1024,4096}:{1,2,8}; do
    for rate in 'kiln: 8000' "rocksdb: ${cell##*:}000" 'mapping: 4000'; do
        [[ $rate == mapping* && $cell != nosync* ]] ||
            echo "median $cell $rate ops/s, from 900 to 9000, p99 10.0 us, 100.0 bytes/op"
    done
done >>ycsb-sync.txt
figures --partial "${sections[@]}"
if grep -v -x -F -f $page -f $further expected.txt; then fault "the pages lack the rows above"; fi
if grep -E 'MISSED|asked|target' $page $further; then fault "the pages have targets"; fi
grep -q '^All figures are from build sample-one' $page || fault "a section has no sample"
grep -q -F '| 400 k | 200 k (RocksDB 11.8.1) | 2.00 | 1 |' tree/README.md || fault "the README is stale"
grep -q -F '| 20 | 80 (PostgreSQL) | **0.25** |' tree/README.md || fault "the README lacks the delay"
grep -q '>635 k<' tree/docs/reference/performance-clusters.svg || fault "the chart lacks a sweep's point"
grep -q '^\*ycsb-sync\*.*(RocksDB 11.8.1)' $page || fault "the caption lacks the peer of a suite"

sed 's/11\.8\.1/7.8.3/' storage.txt >old.txt
refused 'too old' --partial storage=old.txt
refused 'no figure' --partial sql=client.txt
grep -v upsert sql.txt >short.txt
refused 'rows are missing' sql=short.txt

cp $further further.md
echo '<!-- sql -->' >>$further
refused 'exactly one' sql=sql.txt
mv further.md $further

# A failed run is saved, and keeps its build when it is read later.
printf '#!/bin/sh\ncat "%s"\nexit 3\n' "$PWD/client.txt" >build/tests/bench/client/clientbench
chmod +x build/tests/bench/client/clientbench
refused 'status 3' client --commit sample-two
figures "client=$(echo build/figures/client-*.txt)"
grep -q -F 'sample-two: *client*' $page || fault "the second build is not listed"
