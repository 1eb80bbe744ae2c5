# SPDX-License-Identifier: Apache-2.0
"""ALTER TABLE on partitions.  A directory gives the expected results."""
import contextlib
import itertools
import json
import os
import random
import sqlite3
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import kiln
import kiln.dbapi
from nodes import PROGRAMS, Nodes, OneNode

SCHEMA = """
CREATE TABLE users(id INTEGER PRIMARY KEY, email TEXT UNIQUE, age INTEGER, note,
                   CHECK (age IS NOT NULL));
CREATE TABLE orders(id INTEGER PRIMARY KEY,
                    who INTEGER CONSTRAINT partition_key NOT NULL REFERENCES users, item TEXT);
CREATE TABLE unused(id INTEGER PRIMARY KEY);
CREATE INDEX by_age ON users(age);
CREATE VIEW buyers AS SELECT email, item FROM users JOIN orders ON who = users.id;
CREATE TRIGGER aged AFTER INSERT ON orders
    BEGIN UPDATE users SET age = age + 1 WHERE id = new.who; END;
WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 20)
    INSERT INTO users SELECT i, 'u' || i, i, iif(i % 2, NULL, i / 4.0) FROM n;
INSERT INTO orders SELECT id, id, 'tea' FROM users;
"""
STEPS = """
ALTER TABLE users ADD level INTEGER NOT NULL DEFAULT 3 CHECK (level < 9)
ALTER TABLE users ADD CONSTRAINT compressed
ALTER TABLE users ADD city TEXT DEFAULT 'Oslo' COLLATE NOCASE
ALTER TABLE users ADD absent DEFAULT NULL CHECK (absent > 0)
ALTER TABLE users ADD share REAL DEFAULT (1 + 2)
ALTER TABLE users ADD seen INSTANT DEFAULT '2024-03-01'
ALTER TABLE users ADD kept BOOLEAN DEFAULT 'true'
ALTER TABLE users ADD image BLOB DEFAULT x'00ff'
ALTER TABLE users ADD tags TEXT ARRAY DEFAULT '["a","b"]'
ALTER TABLE users ADD none TEXT ARRAY DEFAULT '[]'
ALTER TABLE users ADD bad TEXT NOT NULL
ALTER TABLE users ADD bad INTEGER DEFAULT 9 CHECK (bad < 9)
ALTER TABLE users ADD bad INTEGER DEFAULT 'nine'
ALTER TABLE unused ADD needed TEXT NOT NULL
ALTER TABLE unused ADD drawn DEFAULT (random()) CHECK (drawn <> id)
UPDATE users SET city = NULL, level = 5 WHERE id = 2
UPDATE users SET level = 9 WHERE id = 3
INSERT INTO users(id, age) VALUES (30, 1)
SELECT id FROM users WHERE city = 'OSLO' AND level = 3
ALTER TABLE users RENAME email TO mail
ALTER TABLE users RENAME age TO years
ALTER TABLE users RENAME id TO number
ALTER TABLE orders RENAME who TO buyer
ALTER TABLE users RENAME city TO note
INSERT INTO users(number, mail, years) VALUES (31, 'u1', 1)
INSERT INTO orders VALUES (40, 4, 'jam')
SELECT * FROM orders WHERE buyer = 4
SELECT email FROM users
ALTER TABLE users DROP years
ALTER TABLE users DROP mail
ALTER TABLE users DROP note
ALTER TABLE users ADD note INTEGER
ALTER TABLE users DROP none
BEGIN
SELECT city FROM users WHERE number = 1
ALTER TABLE users RENAME city TO other
ALTER TABLE users RENAME share TO city
ALTER TABLE users RENAME other TO share
ALTER TABLE users DROP image
ALTER TABLE users ADD plain TEXT
ALTER TABLE users ADD image TEXT DEFAULT 'new'
ALTER TABLE users ADD brief DEFAULT 1
ALTER TABLE users DROP brief
SAVEPOINT s
ALTER TABLE users ADD undone DEFAULT 2
ALTER TABLE users DROP seen
ROLLBACK TO s
CREATE TABLE later(a)
ALTER TABLE orders ADD count DEFAULT 1
ALTER TABLE orders RENAME count TO amount
CREATE INDEX by_amount ON orders(amount)
SELECT * FROM users WHERE image = 'new'
COMMIT
SELECT id FROM orders WHERE amount = 1
ALTER TABLE users RENAME TO people
ALTER TABLE people RENAME TO orders
INSERT INTO people(number, mail, years) VALUES (32, 'u2', 1)
CREATE TABLE users(id INTEGER PRIMARY KEY)
INSERT INTO orders(id, buyer) VALUES (41, 5)
""".strip().splitlines()


def outcome(connection, text):
    try:
        cursor = connection.execute(text)
        return sorted(map(repr, cursor)), [each[0] for each in cursor.description or ()]
    except sqlite3.Error as error:
        return type(error), str(error)


def connect(case, url, **options):
    return case.enterContext(contextlib.closing(
        kiln.dbapi.connect(url, isolation_level=None, timeout=120, **options)))


def run(*words):
    done = subprocess.run([PROGRAMS + "kiln", *words], capture_output=True, timeout=300)
    assert done.returncode == 0, done.stderr
    return done.stdout


class Statements(OneNode):
    def setUp(self):
        super().setUp()
        self.url = f"kiln://{self.address}/shop"
        self.client = self.database(self.url, 3)
        self.ours = connect(self, self.url)
        self.ours.executescript(SCHEMA)

    def test_migrations_give_the_results_of_a_directory(self):
        theirs, other = connect(self, "directory"), connect(self, self.url)
        theirs.executescript(SCHEMA)
        checks = [f"SELECT * FROM {name}" for name in ("users", "people", "orders", "buyers")]
        for step in STEPS:
            self.assertEqual(outcome(self.ours, step), outcome(theirs, step), step)
            for check in [] if theirs.in_transaction else checks[:2]:
                self.assertEqual(outcome(other, check), outcome(theirs, check), (step, check))
        run("backup", self.url, "saved")
        run("restore", self.url + "2", "saved")
        self.addCleanup(self.enterContext(kiln.connect(self.url + "2")).drop)
        with open("exported", "wb") as file:
            file.write(run("export", self.url))
        self.database(self.url + "3", 2)
        run("import", self.url + "3", "exported")
        for each in other, connect(self, self.url + "2"), connect(self, self.url + "3"):
            for check in checks + ["SELECT type, name, sql FROM sqlite_master"]:
                self.assertEqual(outcome(each, check), outcome(theirs, check), check)

    def test_one_time_is_the_default_of_all_partitions(self):
        self.ours.execute("ALTER TABLE users ADD at DEFAULT (strftime('%s.%f'))")
        self.assertEqual(self.ours.execute(
            "SELECT count(at), count(DISTINCT at) FROM users").fetchall(), [(20, 1)])

    def test_refusals_name_their_cause_and_change_nothing(self):
        self.client.sql("CREATE TABLE docs(id INTEGER PRIMARY KEY, d DOCUMENT, a)")
        self.client.sql("INSERT INTO docs VALUES (1, '{\"a\":1}', 2)")
        self.client.transact(kiln.Batch().define_container("loose"))
        self.client.add("loose", {"x": 1, "y": 2})
        before = outcome(self.ours, "SELECT * FROM sqlite_master")
        for text, cause in [
                ("ALTER TABLE users ADD x DEFAULT (random())", "random default.*has rows"),
                ("ALTER TABLE users ADD x DEFAULT 1 CHECK (x < age)", "CHECK on other columns"),
                (f"ALTER TABLE users ADD x DEFAULT '{'x' * 3000}'", "2,048 bytes"),
                ("ALTER TABLE docs ADD x DOCUMENT DEFAULT '{\"k\":1}'", "document with members"),
                ("PRAGMA foreign_keys = ON; ALTER TABLE orders ADD x DEFAULT 1 REFERENCES users",
                 "a default and a foreign key"),
                ("ALTER TABLE users ADD x DEFAULT 1; CREATE UNIQUE INDEX x ON users(x)",
                 "unique index; create that afterwards"),
                ("DROP VIEW buyers; DROP TRIGGER aged; ALTER TABLE orders DROP who",
                 "dropping the partition key"),
                ("ALTER TABLE docs RENAME a TO b", "next to a DOCUMENT column"),
                ("ALTER TABLE loose DROP x", "SQL has not defined"),
                ("ALTER TABLE loose ADD z DEFAULT 1", "SQL has not defined")]:
            with self.subTest(text[:70]), self.assertRaisesRegex(kiln.Error, cause):
                self.client.sql(text)
        self.assertEqual(outcome(self.ours, "SELECT * FROM sqlite_master"), before)

    def test_a_failed_change_leaves_no_column(self):
        with self.assertRaises(kiln.ExistsError):
            self.client.sql("ALTER TABLE orders ADD x DEFAULT 1; "
                            "CREATE UNIQUE INDEX one ON orders(item)")
        self.ours.executescript("ALTER TABLE orders ADD x; INSERT INTO orders VALUES (50, 1, 0, 7)")
        self.assertEqual(self.ours.execute("SELECT sum(x) FROM orders").fetchall(), [(7,)])

    def test_a_column_that_is_dropped_and_added_again_is_another(self):
        self.ours.executescript("ALTER TABLE users ADD x INTEGER; UPDATE users SET x = 1")
        self.client.sql("ALTER TABLE users DROP x")
        self.client.sql("ALTER TABLE users ADD x INTEGER")
        self.client.sql("UPDATE users SET x = 2 WHERE id = 1")
        self.assertEqual(self.ours.execute("UPDATE users SET x = 3 WHERE x = 2").rowcount, 1)

    def test_a_cursor_never_continues_in_another_column(self):
        self.client.sql("CREATE TABLE wide(id INTEGER PRIMARY KEY, a TEXT, b TEXT)")
        for first in range(0, 6000, 500):
            self.client.sql("WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500) "
                            "INSERT INTO wide SELECT ? + i, printf('%.2000c', 'a'), 'b' FROM n",
                            [first])
        pinned = self.client.sql("SELECT a FROM wide")
        rows = iter(self.client.options(stale=True).sql("SELECT a FROM wide"))
        next(rows)
        self.client.sql("ALTER TABLE wide RENAME a TO c; ALTER TABLE wide RENAME b TO a")
        self.assertEqual([row[0][0] for row in pinned], ["a"] * 6000)
        with self.assertRaisesRegex(kiln.Error, "renamed or dropped after the read began"):
            for row in rows:
                self.assertEqual(row[0][0], "a")


class Faults(Nodes):
    def write(self, number, stop):
        """Returns the last n that each of its rows is known to have."""
        rng, known = random.Random(number), {}
        with contextlib.closing(kiln.dbapi.connect(self.url, isolation_level=None, timeout=120,
                                                   check_same_thread=False)) as db:
            for n in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
                key = 2 * rng.randrange(1, 3100) + number
                known.pop(key, None)
                with contextlib.suppress(kiln.dbapi.InDoubtError):
                    db.execute(rng.choice([
                        "INSERT OR REPLACE INTO t(id, n) VALUES (?1, ?2)",
                        "INSERT INTO t(id, n) VALUES (?1, ?2) ON CONFLICT DO UPDATE SET n = ?2",
                    ]), [key, n])
                    known[key] = n
        return known

    def test_writers_continue_through_migrations_kills_and_splits(self):
        self.client.create(partitions=2, copies=3)
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER, c0 INTEGER DEFAULT 0)")
        for first in range(0, 6000, 1000):
            self.client.sql("WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000) "
                            "INSERT INTO t(id, n) SELECT ? + i, 0 FROM n", [first])
        stop, rounds = threading.Event(), 9 if os.environ.get("KILN_TEST_LONG") else 2
        with ThreadPoolExecutor(3) as pool:
            self.addCleanup(stop.set)
            writers = [pool.submit(self.write, number, stop) for number in range(2)]
            try:
                for k in range(1, rounds + 1):
                    change = pool.submit(self.client.sql, f"""
                        ALTER TABLE t ADD new INTEGER NOT NULL DEFAULT {k};
                        ALTER TABLE t DROP c{k - 1}""")
                    if k % 2 == 0:
                        run("cluster", "split", ",".join(self.addresses[:3]), "bank.0")
                    else:
                        self.lose(k // 2 % 3)
                        self.start(k // 2 % 3)
                    change.result()
                    self.client.sql(f"ALTER TABLE t RENAME new TO c{k}")
                    self.assertEqual(list(map(tuple, self.client.sql(
                        f"SELECT DISTINCT c{k} FROM t"))), [(k,)])
            finally:
                stop.set()
        rows = dict(map(tuple, self.client.sql("SELECT id, n FROM t")))
        for known in (each.result() for each in writers):
            self.assertTrue(known)
            self.assertEqual({key: rows[key] for key in known}, known)
        record = json.loads(run("record", "get", self.url, "t", "1"))
        self.assertEqual(set(record) - {"$id"}, {"id", "n", f"c{rounds}"})
