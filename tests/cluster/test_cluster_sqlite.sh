#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# SQLite files, dumps and schemas on replicated and partitioned databases.
set -u
# shellcheck source=/dev/null
. "$KILN_SRC/tests/cluster/support/nodes.sh"
# shellcheck source=/dev/null
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"
# shellcheck source=/dev/null
. "$KILN_SRC/tests/unit/utils/sqlite_cases.sh"

node_start 0 --new
node_start 1
nodes_join 0 1
at=kiln://$(address 1)
export TMPDIR=$PWD/tmp
mkdir tmp

moves_check "$at/imported" "$at/dumped"
statements_check "$at/imported"
loads_check "$at/imported"
long_script_check "$at/long" 3
[ -z "$(ls tmp)" ] || fault "temporary files remain"

run 0 sql "$at/long" "CREATE VIEW wide(n, t) AS SELECT id, t FROM numbers, big WHERE big.rowid <= 4;
    CREATE TABLE numbers(id INTEGER PRIMARY KEY, day DATE, doc JSON, twice AS (2 * id), x);
    INSERT INTO numbers(id, day, doc, x) SELECT rowid - 3, '2024-03-01', '{\"k\":\"a\"}', 1.5 FROM big;
    CREATE TABLE dated(id INTEGER PRIMARY KEY, at INSTANT); INSERT INTO dated VALUES (-1, '2024-03-01');
    CREATE VIEW recent AS SELECT id FROM dated WHERE at >= '2024'"
run 0 cluster create "$(address 0)" parts --partitions 4 --copies 1
# shellcheck source=tests/support/sanitized_python.sh
. "$KILN_SRC/tests/support/sanitized_python.sh"
client() (
    [[ ${KILN_SANITIZE:-} != *thread* ]] || exit 0 # the interpreter is not built for TSan
    python_asan_export
    PYTHONPATH=$KILN_SRC/bindings/python KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so \
        /usr/bin/python3 -B - "$at"
)
client <<'END' || fault "the client"
import sys
import kiln


def rows(client, text):
    return [tuple(row) for row in client.sql(text)]


def refusal(client, text):
    try:
        return f"no error: {len(rows(client, text))}"
    except kiln.Error as error:
        return str(error)


with kiln.connect(sys.argv[1] + "/imported") as client:
    orphan = 'INSERT INTO "the ""book"(author, price) VALUES (78, 4) RETURNING twice'
    assert "FOREIGN KEY" in refusal(client, orphan)
    assert rows(client, "PRAGMA foreign_keys = OFF; " + orphan) == [(8,)]
    assert rows(client, "INSERT INTO author(name) VALUES ('Ada') ON CONFLICT DO UPDATE "
                        "SET born = 1 RETURNING id, born") == [(1, 1)]
    rows(client, "PRAGMA user_version = 12")
    assert rows(client, "PRAGMA user_version") == [(12,)]
    assert rows(client, "SELECT record FROM kiln_search('author', 'name', 'cy')") == [(4,)]

with kiln.connect(sys.argv[1] + "/long") as client:  # each result exceeds one request
    found = rows(client, "SELECT n, t FROM wide")
    assert sorted(n for n, _ in found) == sorted(4 * list(range(-2, 28))), len(found)
    found = rows(client, "SELECT recent.id, zeroblob(400000) FROM recent, numbers")
    assert [row[0] for row in found] == 30 * [-1], len(found)
    found = rows(client, "SELECT rowid, *, zeroblob(400000) FROM numbers ORDER BY id")
    assert [row[:-1] for row in found] == [
        (n, n, "2024-03-01", '{"k":"a"}', 2 * n, 1.5) for n in range(-2, 28)], found[0][:-1]
    found = rows(client, """SELECT id, zeroblob(400000) FROM numbers, sqlite_schema
        WHERE "doc.k" = 'A' COLLATE NOCASE AND type = 'view' AND name = 'wide' ORDER BY id""")
    assert [row[0] for row in found] == list(range(-2, 28)), len(found)
    found = rows(client, "SELECT zeroblob(400000) FROM kiln_search('big', 't', '0000001')")
    assert len(found) * 400000 > 8 << 20, len(found)
END

# ---- partitions get the rows, with their types ----

sqlite3 types.db "CREATE TABLE t(day DATE, n NUMERIC, x, note TEXT);
    INSERT INTO t VALUES ('2024-03-01', 9007199254740993, 7, 'red'), ('2024', 1.5, '7', 'fox'),
    (5, 2, x'37', 'red fox')"
run 0 import "$at/parts" types.db
rows "$at/parts" "SELECT sql LIKE '%n NUMERIC%' FROM sqlite_master WHERE name = 't'" 1
rows "$at/parts" 'SELECT day, n, quote(x) FROM t ORDER BY n' \
    "2024,1.5,'7' 5,2,X'37' 2024-03-01,9007199254740993,7"
rows "$at/parts" "SELECT count(*), max(n) FROM t WHERE x = 7 OR day = '2024-03-01'" 1,9007199254740993
rows "$at/parts" "SELECT b.note FROM t a JOIN t b ON a.x = b.x WHERE a.n = 1.5" fox
run 1 sql "$at/parts" "SELECT * FROM kiln_search('t', 'note', 'red')"
says err.txt 'cannot rank the records of several partitions'
run 0 sql "$at/parts" 'PRAGMA user_version = 1'

# ---- partitions keep documents as they were written ----

echo '{"when":"2024-03-01T10:00:00+01:00","k":1,"l":[null]}' >dates.jsonl
run 0 record load "$at/parts" dates dates.jsonl
run 0 record dump "$at/parts" dates
says out.txt '"when":"2024-03-01T10:00:00+01:00","k":1,"l":[null]}'
run 0 record load "$at/parts" kept dates.jsonl --type '*:any'
run 0 record put "$at/parts" kept '{"k":"1","l":[2,null]}' --create
[ ! -s err.txt ] || fault "a null in an array gets a warning"
run 0 record dump "$at/parts" kept
says out.txt '"when":"2024-03-01T10:00:00+01:00","k":1,"l":[null]}'
says out.txt '"k":"1","l":[2,null]}'

# ---- a client with another version of SQLite evaluates expressions itself ----

# Only that client has this sinh, so the result shows who has evaluated it.
cat >version.c <<'END'
const char *sqlite3_libversion(void) { return "3.999.0"; }
double sinh(double x) { return x < 2 ? 42 : 0; }
END
${CC:-cc} -shared -fPIC -o version.so version.c || fault "cannot compile version.c"
# The term uses a column: the client would decide a constant one without asking any partition.
expression="SELECT count(*) FROM t WHERE sinh(n) = 42"
rows "$at/parts" "$expression" 0
ASAN_OPTIONS=${ASAN_OPTIONS:-}:verify_asan_link_order=0 LD_PRELOAD=$PWD/version.so \
    rows "$at/parts" "$expression" 1

# shellcheck disable=SC2154 # of utils_testing.sh
[ "$faults" -eq 0 ]
