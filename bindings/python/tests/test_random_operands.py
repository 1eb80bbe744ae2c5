# SPDX-License-Identifier: Apache-2.0
"""A random operand that the text of a statement hides is drawn as in SQLite, or is refused."""
import contextlib
import sqlite3

import kiln.dbapi
from nodes import OneNode
from test_across import PROGRAMS

DRAW = "(1 + abs(random() % 20))"
SCHEMA = f"""
CREATE TABLE t(id INTEGER PRIMARY KEY, sku TEXT UNIQUE, n INTEGER, word TEXT);
CREATE TABLE one(x INTEGER);
CREATE VIEW renamed(key, code, number) AS SELECT id, sku, n FROM t;
CREATE VIEW drawing AS SELECT 's' || {DRAW} AS r FROM one;
INSERT INTO one VALUES (0);
INSERT INTO t VALUES {", ".join(f"({n}, 's{n}', 0, '0')" for n in range(1, 21))};
"""
# SQLite draws once, and finds one row.
SEARCHES = [
    f"SELECT sku AS s FROM t WHERE s = 's' || {DRAW}",
    f"SELECT 's' || {DRAW} AS r FROM t WHERE sku = r",
    f"SELECT * FROM (SELECT sku AS s FROM t) WHERE s = 's' || {DRAW}",
    f"WITH w(s) AS (SELECT sku FROM t) SELECT * FROM w WHERE s = 's' || {DRAW}",
    f"SELECT * FROM renamed WHERE code = 's' || {DRAW}",
    "SELECT id FROM drawing CROSS JOIN t ON sku = r",
    f"SELECT * FROM one CROSS JOIN t ON sku = (SELECT 's' || (x + {DRAW}))",
    f"SELECT * FROM t WHERE sku = 's' || {DRAW}",
    f"UPDATE t SET n = 0 WHERE id IN (SELECT key FROM renamed WHERE code = 's' || {DRAW})",
]
# SQLite draws for each row, and finds about half of them.
SCANS = [
    "SELECT * FROM renamed WHERE number = random() & 1",
    "SELECT random() & 1 AS r FROM t WHERE n = r",
    "SELECT word AS w FROM t WHERE w = '' || (random() & 1)",
    "SELECT * FROM t WHERE n = random() & 1",
]
# These find one row, and there is no reason to refuse them.
ACCEPTED = [
    f"SELECT * FROM renamed WHERE key = {DRAW}",
    f"SELECT {DRAW} AS r FROM t WHERE id = r",
    f"SELECT * FROM renamed WHERE code = (SELECT 's' || {DRAW})",
    f"SELECT * FROM renamed WHERE (SELECT 's' || {DRAW}) = code",
    "SELECT * FROM renamed WHERE code IN (SELECT sku FROM t ORDER BY random() LIMIT 1)",
    "SELECT * FROM (SELECT sku AS s FROM t ORDER BY random() LIMIT 1) CROSS JOIN t ON sku = s",
    f"WITH w AS MATERIALIZED (SELECT 's' || {DRAW} AS r FROM one) "
    "SELECT id FROM w JOIN t ON sku = r",
    f"SELECT * FROM one CROSS JOIN t ON sku = (SELECT 's' || (x + (SELECT {DRAW})))",
    "SELECT random() FROM one JOIN t ON n = x AND word = '' || x ORDER BY random() LIMIT 1",
]


def counts(connection, text):
    """The numbers of rows in 12 runs, or None if each run is refused."""
    found = set()
    for _ in range(12):
        try:
            cursor = connection.execute(text)
            found.add(len(cursor.fetchall()) if cursor.description else cursor.rowcount)
        except sqlite3.Error as error:
            if "with a random value" not in str(error):
                raise
            found.add(None)
    return None if found == {None} else found


def extension():
    native = sqlite3.connect(":memory:", isolation_level=None)
    native.enable_load_extension(True)
    native.load_extension(PROGRAMS + "../lib/kiln_sqlite")
    native.execute("SELECT kiln_attach('directory')")
    return contextlib.closing(native)


class RandomOperands(OneNode):
    def check(self, connection):
        for text in SEARCHES:
            with self.subTest(text):
                self.assertIn(counts(connection, text), (None, {1}))
        for text in SCANS:
            with self.subTest(text):
                found = counts(connection, text)
                self.assertTrue(found is None or found - {0, 20}, found)
        for text in ACCEPTED:
            with self.subTest(text):
                self.assertEqual(counts(connection, text), {1})

    def attached_counts(self, connection):
        connection.execute("ATTACH ':memory:' AS other")
        connection.execute("CREATE TABLE other.few(x)")
        connection.execute("INSERT INTO few VALUES (0)")
        connection.execute(f"CREATE VIEW other.far AS SELECT 's' || {DRAW} AS r FROM few")
        return counts(connection, "SELECT id FROM far CROSS JOIN t ON sku = r")

    def test_an_attached_view(self):
        with contextlib.closing(kiln.dbapi.connect("directory", isolation_level=None)) as db:
            db.execute(SCHEMA.strip().splitlines()[0])
            self.assertIsNone(self.attached_counts(db))

    def test_sqlite_gives_the_expected_counts(self):
        with contextlib.closing(sqlite3.connect(":memory:")) as native:
            native.executescript(SCHEMA)
            self.check(native)

    def test_partitions(self):
        url = f"kiln://{self.address}/shop"
        self.database(url, 4)
        with contextlib.closing(kiln.dbapi.connect(url, isolation_level=None)) as db:
            for text in SCHEMA.strip().splitlines():
                db.execute(text)
            self.check(db)
            db.execute("BEGIN")
            db.execute("UPDATE one SET x = 0")
            self.check(db)

    def test_a_directory(self):
        with contextlib.closing(kiln.dbapi.connect("directory", isolation_level=None)) as db:
            db.executescript(SCHEMA)
            self.check(db)
            db.execute(f"CREATE TEMP VIEW near AS SELECT 's' || {DRAW} AS r FROM one")
            self.assertIsNone(counts(db, "SELECT id FROM near CROSS JOIN t ON sku = r"))
            db.execute("CREATE TRIGGER picks AFTER INSERT ON one BEGIN UPDATE t SET n = 1 "
                       "WHERE id IN (SELECT id FROM drawing CROSS JOIN t ON sku = r); END")
            self.assertIsNone(counts(db, "INSERT INTO one VALUES (1)"))
            self.assertEqual(db.execute("SELECT count(*) FROM one").fetchall(), [(1,)])

    def test_the_extension_draws_once_or_for_each_row(self):
        with contextlib.closing(kiln.dbapi.connect("directory", isolation_level=None)) as db:
            db.executescript(SCHEMA)
        with extension() as native:
            for text in SEARCHES[:-1]:
                # Either way it finds one row on average.  Two draws for a row would find 0.05.
                rows = sum(len(native.execute(text).fetchall()) for _ in range(200))
                self.assertGreater(rows, 100, text)
            for text in SCANS:
                self.assertTrue(counts(native, text) - {0, 20}, text)
            for text in ACCEPTED:
                self.assertEqual(counts(native, text), {1}, text)
