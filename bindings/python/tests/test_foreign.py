# SPDX-License-Identifier: Apache-2.0
"""SQL finds and sorts the booleans, instants and objects that 0.4.0 has stored in its tables.

Each table t_NAME has such values, and u_NAME has what SQL shows for them.  With the package and
the node of 0.4.0, `python3 test_foreign.py ARCHIVE` records tests/golden/foreign4.
"""
import datetime
import os
import subprocess
import sys
import tempfile

import kiln
import kiln.dbapi
from nodes import KILND
from support import Case
from test_cluster import free_addresses

NOON = datetime.datetime(2024, 1, 5, 12, tzinfo=datetime.timezone.utc)
EARLY = datetime.datetime(1969, 12, 31, 23, 59, 59, 5, tzinfo=datetime.timezone.utc)
LONG = "y" * 20000
PAIRS = [(True, 1), (NOON, "2024-01-05 12:00:00"), ({"a": 1}, '{"a":1}'), (False, 0),
         (EARLY, "1969-12-31 23:59:59.000005"), ({"a": 2, "b": LONG}, f'{{"a":2,"b":"{LONG}"}}')]
PLAIN = [(value, value) for value in [1, 5, 0.5, "x", "2024-01-05 11:00:00", "2025", None]]
PADDING = [(value, value) for value in range(100, 400)]
# The type of the column n, and the keys of the table's index.
TABLES = {"bare": ("", ""), "first": ("DATETIME", "(n)"), "down": ("JSON", "(n DESC, g)"),
          "later": ("NUMERIC", "(g, n)"), "part": ("NUMERIC", "(g) WHERE n = 1"),
          "case": ("COLLATE NOCASE", "(n)"), "grams": ("", "(n COLLATE TRIGRAMS)")}
OPERANDS = [1, 0, 5, "x", "2024-01-05 12:00:00", "1969-12-31 23:59:59.000005", '{"a":1}']
QUERIES = [f"SELECT k FROM @ WHERE {condition} ORDER BY +k" for condition in [
    "n = ?1", "n < ?1", "n >= ?1", "n <> ?1", "n IN (?1, 5)", "g = 1 AND n = ?1",
    "g IN (0, 1) AND n <= ?1", "(n, k) > (?1, 0)"]] + [
    "SELECT count(*) FROM @ WHERE n = ?1", "SELECT n FROM @ WHERE n <= ?1 ORDER BY n LIMIT 4"]
OTHERS = [
    "SELECT n FROM @ ORDER BY n LIMIT 6", "SELECT n FROM @ ORDER BY n DESC LIMIT 9",
    "SELECT g, n FROM @ ORDER BY g, n LIMIT 5", "SELECT n FROM @ WHERE g = 1 ORDER BY n LIMIT 3",
    "SELECT min(n) FROM @", "SELECT max(n) FROM @", "SELECT n, count(*) FROM @ GROUP BY n",
    "SELECT k FROM @ WHERE n LIKE '%01-05 12%'",
    "SELECT k FROM @ WHERE n = 1 AND g = 1 ORDER BY +k",
    "SELECT a.k, b.k FROM @ a JOIN @ b ON a.n = b.n WHERE a.k < 20 ORDER BY 1, 2"]


def fill(client):
    for name, (kind, index) in TABLES.items():
        for table in f"t_{name}", f"u_{name}":
            client.sql(f"CREATE TABLE {table}(k INTEGER PRIMARY KEY, g, n {kind})")
            if index:
                client.sql(f"CREATE INDEX {table}_n ON {table}{index}")
        for key, (value, shown) in enumerate(PAIRS + PLAIN + PADDING, 1):
            if key <= len(PAIRS):
                client.put(f"t_{name}", key, {"k": key, "g": key % 2, "n": value})
            for table in "u" if key <= len(PAIRS) else "tu":
                client.sql(f"INSERT INTO {table}_{name} VALUES (?, ?, ?)", [key, key % 2, shown])
    client.sql("CREATE TABLE once(k INTEGER PRIMARY KEY, at DATETIME UNIQUE, hits INTEGER)")
    client.put("once", 1, {"k": 1, "at": NOON, "hits": 1})
    client.put("once", 2, {"k": 2, "at": True, "hits": 1})


def flexible_fill(db):
    db.sql("PRAGMA sqlite_defaults = ON")
    db.sql("CREATE TABLE texts(k INTEGER PRIMARY KEY, n TEXT)")
    db.sql("CREATE INDEX texts_n ON texts(n)")
    with db.write() as txn:
        for key, value in enumerate([True, 7, "1", "7", "07", NOON] + ["x"] * 200, 1):
            txn.container("texts").add({"k": key, "n": value})


def start(*options):
    address, peer = free_addresses(2)
    return address, subprocess.Popen(
        [KILND, "--dir", "node", "--listen", address, "--peer-listen", peer, "--cache", "64m",
         *options], stderr=subprocess.DEVNULL)


def record(archive):
    os.chdir(tempfile.mkdtemp())
    with kiln.open("directory") as db:
        flexible_fill(db)
    with kiln.connect("directory") as client:
        fill(client)
    address, node = start("--new")
    with kiln.connect(f"kiln://{address}/split", timeout=120) as client:
        client.create(partitions=2, copies=1)
        fill(client)
    node.terminate()
    node.wait()
    subprocess.run(["sh", "-ec", "tar -c --sparse --hole-detection=raw --sort=name --owner=0 "
                    '--group=0 --numeric-owner --mtime=@1 directory node | xz -9 >"$1"', "sh",
                    archive], check=True)


class Foreign(Case):
    def setUp(self):
        super().setUp()
        archive = f"{os.environ['KILN_SRC']}/tests/golden/foreign4/foreign.tar.xz"
        subprocess.run(["tar", "-xf", archive], check=True)

    def connect(self, url="directory"):
        connection = kiln.dbapi.connect(url, timeout=120)
        self.addCleanup(connection.close)
        return connection

    def partitions(self):
        address, node = start()
        self.enterContext(node)
        self.addCleanup(node.kill)
        return f"kiln://{address}/split"

    def compare(self, connection, names=TABLES, operands=OPERANDS):
        cases = [(text, [value]) for text in QUERIES for value in operands]
        for name in names:
            for text, given in cases + [(text, []) for text in OTHERS]:
                found, expected = (
                    connection.execute(text.replace("@", f"{table}_{name}"), given).fetchall()
                    for table in "tu")
                self.assertEqual(found, expected, (name, text, given))

    def plan(self, connection, text):
        return connection.execute("EXPLAIN QUERY PLAN " + text).fetchall()[0][3]

    def test_a_directory(self):
        connection = self.connect()
        self.compare(connection)
        connection.execute("REINDEX")
        self.compare(connection, ["first", "part"])
        with kiln.connect("directory") as client:
            self.assertIs(client.get("t_first", 1)["n"], True)

    def test_a_transaction_on_partitions(self):
        connection = self.connect(self.partitions())
        self.compare(connection, ["first"], OPERANDS[::4])
        for name in TABLES:  # a new transaction has fetched no rows yet
            for text, given in [(text, [value]) for text in QUERIES[::3]
                                for value in OPERANDS[::2]]:
                results = []
                for table in "tu":
                    connection.execute("DELETE FROM once WHERE k = 9")
                    results.append(connection.execute(text.replace("@", f"{table}_{name}"),
                                                      given).fetchall())
                    connection.rollback()
                self.assertEqual(*results, (name, text, given))

    def test_values_that_come_back(self):
        connection = self.connect()
        for name in "first", "part":
            for table in "tu":
                connection.execute(f"DELETE FROM {table}_{name} WHERE k <= {len(PAIRS)}")
            self.compare(connection, [name])
            connection.execute(f"REINDEX t_{name}")
            self.compare(connection, [name])
            connection.rollback()
            self.compare(connection, [name])

    def test_a_table_without_them_uses_its_indexes(self):
        connection = self.connect()
        later = "SELECT k FROM u_later WHERE g = 1 AND n < 2"
        partial = "SELECT k FROM u_part WHERE g = 1 AND n = 1"
        self.assertRegex(self.plan(connection, later), r"u_later_n \(g.*n")
        self.assertNotIn("u_part_n", self.plan(connection, partial))
        connection.execute("REINDEX")
        self.assertIn("u_part_n", self.plan(self.connect(), partial))

    def test_a_text_column_finds_its_numbers(self):
        connection = self.connect()
        connection.execute("REINDEX")
        for value, keys in [(1, [1, 3]), ("1", [1, 3]), (7, [2, 4]), ("7", [2, 4]), ("07", [5]),
                            ("2024-01-05 12:00:00", [6])]:
            for condition in "n = ?1", "n IN (?1, 'y')", f"n = {value!r} AND ?1 NOT NULL":
                rows = connection.execute(f"SELECT k FROM texts WHERE {condition}", [value])
                self.assertEqual(sorted(row[0] for row in rows), keys, (condition, value))
        joined = "SELECT count(*) FROM texts a CROSS JOIN texts b ON b.n = a.n || '' AND b.k < 7"
        self.assertEqual(connection.execute(joined).fetchall(), [(10,)])

    def test_a_unique_key_is_unique_as_it_is_shown(self):
        with kiln.connect("directory") as client:
            for twin in "2024-01-05 12:00:00", 1:
                with self.assertRaisesRegex(kiln.Error, "UNIQUE constraint failed: once.at"):
                    client.sql("INSERT INTO once(at) VALUES (?)", [twin])
                client.sql("INSERT INTO once(at) VALUES (?) ON CONFLICT (at) "
                           "DO UPDATE SET hits = hits + 1", [twin])
            with self.assertRaisesRegex(kiln.Error, "UNIQUE constraint failed: once.at"):
                client.put("once", 3, {"at": NOON})
        connection = self.connect()
        for _ in range(3):
            connection.execute("UPDATE once SET hits = hits + 1 WHERE at = ?", [1])
        self.assertEqual(connection.execute("SELECT k, hits FROM once").fetchall(),
                         [(1, 2), (2, 5)])


if __name__ == "__main__":
    record(os.path.abspath(sys.argv[1]))
