#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# kiln record load: prepared blocks give what single records give.  Small batches have no blocks.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

# rows COUNT [AWK] -- a row has two lines; the statement may change its `v` and `t`
rows() {
    awk -v count="$1" 'BEGIN { print "n,k,v,t"; for (n = 1; n <= count; n++) {
        v = n % 7; t = sprintf("%060d", n); '"${2:-}"'
        printf "%d,%d,%s,\"a\n%s\"\n", n, n * 7919 % 100003, v, t } }'
}

create() { # DATABASE
    rm -rf "$1"
    run 0 container define "$1" c --create
    run 0 field define "$1" n:int k:int
    run 0 index define "$1" by_n c n --unique
    run 0 index define "$1" by_k c k
}

same() {
    run 0 check db
    cmp -s <("$kiln" record dump db c) <("$kiln" record dump serial c) ||
        fault "line ${BASH_LINENO[*]}: the records differ"
}

# With --json the loader samples no records for compression, so blocks begin early.
alike() { # FILE THREADS [EARLIER_FILE]
    for database in serial db; do
        create $database
        [ $# -lt 3 ] || run 0 record load $database c "$3" --create
    done
    run 0 record load serial c "$1" --create --batch 30000
    run 0 record load db c "$1" --create --json --threads "$2"
    same
}

# ---- a record that is too large for a block; a late column, nulls, mixed types and given ids
mkdir -p in/year=2025
rows 30000 'if (n == 22000) while (length(t) < 99999) t = t t' >in/year=2025/a.csv
cp in/year=2025/a.csv large.csv
alike large.csv 1
alike in 2
awk 'BEGIN { for (n = 1; n <= 50000; n++)
    printf "{%s\"n\":%d,\"k\":%s,\"v\":%s,\"t\":\"x%060d\"}\n",
        n == 35000 ? "\"$id\":500000," : n == 28000 ? "\"late\":1," : "", n,
        (n > 15000 && n % 3 ? "null" : n % 99), n % 25000 ? n : "[true]", n }' >mixed.jsonl
alike mixed.jsonl 16

# ---- late in a pipe a column widens, while later blocks have its former type
rows 60000 't = t t t t t t t; if (n == 55000) v = 0.5' >wide.csv
create db && create serial
run 0 record load db c <(cat wide.csv) --create --threads 16
run 0 record load serial c <(cat wide.csv) --create --batch 30000
same

# ---- transactions keep their size.  The mark's line and digest let the load continue
rows 72000 'if (n == 70000) v = "x"' >bad.csv
create db && create serial
for _ in 1 2; do
    "$kiln" record load db c bad.csv --create --type v:int --batch 33001 --threads 1 >out.txt 2>err.txt
    says err.txt 'line 140000'
    run 0 count db c
    prints out.txt 66002
done
rows 72000 >bad.csv
run 0 record load db c bad.csv --type v:int --batch 33001
run 0 record load serial c bad.csv --create --batch 30000
same

# ---- a duplicate
{ cat bad.csv && echo 60000,1,1,a; } >twice.csv
create db
"$kiln" record load db c twice.csv --create >out.txt 2>err.txt && fault "a duplicate is loaded"
says err.txt "line 144002: index"
run 0 count db c
prints out.txt 0

# ---- Parquet, with the large record, and with a late value that widens its column
python=${ARROW_PREFIX:-/nonexistent}/bin/python
if [ -x "$python" ] && [ -x "$KILN_BUILD/bin/kiln-parquet" ]; then
    "$python" -c 'import pyarrow as a, pyarrow.parquet as p
ns = range(40000)
for name, size, v in ("large", 99999, 1), ("wide", 60, 2**60 + 1):
    p.write_table(a.table({"n": ns, "k": [n * 7919 % 100003 for n in ns],
        "v": [v if n == 22001 else n for n in ns],
        "t": [str(n).zfill(size if n == 22001 else 60) for n in ns]}), name + ".parquet")'
    alike large.parquet 1
    echo '{"v":0.5}' >half.jsonl
    alike wide.parquet 16 half.jsonl
fi

exit $((faults > 0))
