#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Generated files load with the expected checksum, which notices a changed row.  No rate is checked.
set -eu
here=$KILN_SRC/tests/bench/load
kiln=$KILN_BUILD/bin/kiln
data=$KILN_BUILD/tests/bench/load/loadbench_data
fault() { echo "FAULT: $*"; exit 1; }

ARROW_PREFIX='' EARLIER_BUILD=$KILN_BUILD python3 -B "$here/loadbench.py" --rows 20000 --rounds 1 csv |
    tee table.txt
grep -q '^CSV .*/s earlier build .*/s' table.txt || fault "the row is missing"
python3 -B "$here/loadbench.py" moved --files 2 --rounds 1 | tee table.txt
grep -q '^moved files, partitions .* x ' table.txt || fault "the row of moved files is missing"
EARLIER_BUILD=$KILN_BUILD python3 -B "$here/loadbench.py" tables clusters partitions --rows 200 --rounds 1 | tee table.txt
[ "$(grep -c 'CPU [0-9.]* x' table.txt)" -eq 9 ] || fault "a row of tables, clusters or partitions is missing"
EARLIER_BUILD=$KILN_BUILD python3 -B "$here/coresbench.py" durable index-random --scale 0.0001 --rounds 1 | tee table.txt
[ "$(grep -c 'cores: [0-9.]* x' table.txt)" -eq 2 ] || fault "a row of coresbench is missing"

expected=$(python3 -B "$here/loadbench_files.py" parts csv --rows 1001 --files 2 --seed 7)
"$kiln" record load db orders parts/part-0001.csv
"$kiln" record load db orders parts/part-0000.csv
[ "$("$data" stored db orders)" = "$expected" ] || fault "two files differ from their checksum"
"$data" csv 7 0 1001 | sed '500s/^499,/498,/' >changed.csv
"$kiln" record load db changed changed.csv
found=$("$data" stored db changed)
[[ $found = '1001 '* && $found != "$expected" ]] || fault "a changed row gives $found"
