#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Replicated and partitioned databases load and write Parquet as a directory does.
set -u
# shellcheck source=tests/unit/parquet/parquet_testing.sh
. "$KILN_SRC/tests/unit/parquet/parquet_testing.sh"
# shellcheck source=/dev/null
. "$(dirname "$(realpath "$0")")/support/nodes.sh"
kiln=$KILN_BUILD/bin/kiln

KILN_PARQUET_PLUGIN=/nonexistent node_start 0 --new # only the client needs the plug-in
"$kiln" cluster create "$(address 0)" parts --partitions 3 --copies 1 >create.log 2>&1 || fail create
"$python" - <<'END' || fail "write the files"
import pyarrow as pa, pyarrow.parquet as pq
table = pa.table({"n": range(5000), "word": [None if n % 3 else f"w{n}" for n in range(5000)],
                  "year": [2024 + n % 2 for n in range(5000)],
                  "day": pa.array(range(5000), pa.date32()),
                  "far": pa.array([(n - 2500) * 10 ** 12 for n in range(5000)], pa.timestamp("ms"))})
pq.write_table(table, "expected.parquet")
pq.write_to_dataset(table, "data", ["year"])
END

for name in whole parts; do
    url=kiln://$(address 0)/$name
    "$kiln" record load "$url" t data --create >load.log 2>&1 || fail "load $name: $(cat load.log)"
    "$kiln" record dump "$url" t --parquet >"dump-$name.parquet" || fail "dump $name"
    "$kiln" sql "$url" 'SELECT * FROM t' --parquet >"sql-$name.parquet" || fail "sql $name"
    "$kiln" sql "$url" 'SELECT day, far FROM t WHERE n < 0' --parquet >"none-$name.parquet" ||
        fail "no rows of $name"
done
"$python" - dump-*.parquet sql-*.parquet <<'END' || fail "the files differ"
import sys, pyarrow.parquet as pq
expected = pq.read_table("expected.parquet")
for name in sys.argv[1:]:
    table = pq.read_table(name, columns=expected.column_names).sort_by("n")
    assert table.cast(expected.schema) == expected and table["far"].type == expected["far"].type, name
for name in ("none-whole.parquet", "none-parts.parquet"):
    assert pq.read_table(name) == expected.select(["day", "far"])[:0], name
END

# A frame obeys the client's pragmas.  Its first row refers to one in a later request.
# pyarrow is not built for a sanitizer.
[ -n "${KILN_SANITIZE:-}" ] ||
    KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so PYTHONPATH=$KILN_SRC/bindings/python \
    "$python" -B - "kiln://$(address 0)/whole" <<'END' || fail "deferred foreign keys"
import sys, kiln, pyarrow as pa
client = kiln.connect(sys.argv[1])
client.sql("PRAGMA foreign_keys = ON")
client.sql("CREATE TABLE f(id INTEGER PRIMARY KEY, next INTEGER REFERENCES f DEFERRABLE "
           "INITIALLY DEFERRED, text TEXT)")
def frame(target):
    return pa.table({"id": range(1, 4001), "next": [target] * 4000, "text": ["t" * 1000] * 4000})
try:
    client.load("f", frame(4001))
    sys.exit("a missing parent is accepted")
except kiln.Error as error:
    assert "FOREIGN KEY" in str(error) and "0 rows are committed" in str(error), error
assert client.load("f", frame(4000)) == 4000
END
