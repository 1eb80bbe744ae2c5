# SPDX-License-Identifier: Apache-2.0
"""Primary keys on partitions: generated ones, and an UPDATE that moves a row."""
import contextlib
import sqlite3

import kiln.dbapi
from nodes import OneNode
from test_partition_sql import outcome

STOCK = """
CREATE TABLE t(k TEXT PRIMARY KEY, n INTEGER UNIQUE);
INSERT INTO t VALUES ('a', 1), ('b', 2), ('c', 3), ('d', 4);
"""


class PartitionKeys(OneNode):
    def setUp(self):
        super().setUp()
        self.url = f"kiln://{self.address}/shop"
        self.client = self.database(self.url, 3)

    def connect(self, script="", module=kiln.dbapi):
        connection = self.enterContext(contextlib.closing(module.connect(
            ":memory:" if module is sqlite3 else self.url, isolation_level=None, timeout=120)))
        connection.executescript("PRAGMA foreign_keys = ON;" + script)
        return connection

    def compare(self, script, *texts):
        ours, theirs = self.connect(script), self.connect(script, sqlite3)
        for text in texts:
            self.assertEqual(outcome(ours, text, ()), outcome(theirs, text, ()), text)
            for name, in theirs.execute("SELECT name FROM sqlite_master WHERE type = 'table'"):
                query = f"SELECT * FROM {name}"
                self.assertCountEqual(ours.execute(query), theirs.execute(query), text)
            for key in theirs.execute("SELECT k FROM t"):  # it asks only the key's partition
                self.assertIn(key, ours.execute("SELECT k FROM t WHERE k = ?", key).fetchall())

    def test_constraints_and_triggers_follow_a_key(self):
        self.compare(
            STOCK + """
            CREATE TABLE lines(k TEXT REFERENCES t ON UPDATE CASCADE ON DELETE CASCADE, i INTEGER,
                               PRIMARY KEY (k, i));
            INSERT INTO lines VALUES ('a', 1), ('a', 2), ('b', 1); CREATE TABLE log(a, b);
            CREATE TRIGGER noted AFTER UPDATE ON t BEGIN
                INSERT INTO log SELECT old.k, k FROM t WHERE rowid = new.rowid; END""",
            "UPDATE t SET k = 'e' WHERE k = 'a' RETURNING *", "UPDATE t SET k = 'b' WHERE n = 1",
            "UPDATE t SET k = 'f', n = 2 WHERE k = 'e'", "UPDATE lines SET k = 'none' WHERE i = 2",
            "INSERT INTO t VALUES ('g', 1) ON CONFLICT(n) DO UPDATE SET k = excluded.k RETURNING *",
            "UPDATE OR REPLACE t SET k = 'b', n = 9 WHERE n = 1", "UPDATE OR IGNORE t SET k = 'c'",
            "BEGIN", "UPDATE t SET k = k || 'x'", "SAVEPOINT s", "UPDATE t SET k = k || 'y'",
            "ROLLBACK TO s", "UPDATE t SET k = substr(k, 1, 1)", "COMMIT",
            "UPDATE t SET k = t.k || 'z' FROM lines WHERE lines.k = t.k",
            "INSERT INTO t VALUES ('h', 9)")

    def test_a_statement_finds_the_rows_that_its_cascade_has_moved(self):
        self.compare("""
            CREATE TABLE t(k TEXT, id INTEGER, up INTEGER, n INTEGER, PRIMARY KEY (k, id),
                           FOREIGN KEY (k, up) REFERENCES t ON UPDATE CASCADE);
            INSERT INTO t VALUES ('a', 1, NULL, 0), ('a', 2, 1, 0), ('a', 3, 2, 0)""",
                     "UPDATE t SET k = 'b', n = n + 1 RETURNING id",
                     "UPDATE t SET k = x, n = 7 FROM (SELECT 'c' AS x UNION ALL SELECT 'c')")

    def test_a_statement_finds_the_rows_that_its_trigger_has_moved(self):
        self.compare(
            STOCK + """
            CREATE TRIGGER early BEFORE UPDATE OF n ON t BEGIN
                UPDATE t SET k = k || '+' WHERE k = old.k; END;
            CREATE TRIGGER late AFTER DELETE ON t BEGIN UPDATE t SET k = k || '-'; END""",
            "UPDATE t SET n = n + 10", "UPDATE t SET n = n + 10, k = k",
            "DELETE FROM t WHERE n < 24")

    def test_the_feed_has_a_delete_and_an_insert(self):
        connection = self.connect(STOCK)
        self.client.transact(kiln.Batch().operation("FEED", "t", "ON"))
        (old,), = connection.execute("SELECT rowid FROM t WHERE k = 'a'")
        with self.client.watch("t", wait=60) as watcher:
            (new,), = connection.execute("UPDATE t SET k = 'e' WHERE k = 'a' RETURNING rowid")
            self.assertCountEqual([next(watcher)[:3], next(watcher)[:3]],
                                  [("delete", "t", old), ("insert", "t", new)])

    def test_concurrent_moves_neither_copy_a_row_nor_share_a_key(self):
        first, second = self.connect(STOCK), self.connect()
        move = "UPDATE t SET k = ?2 WHERE k = ?1"
        for lost, won in ("ax", "ay"), ("bz", "cz"):
            first.execute("BEGIN").execute(move, tuple(lost))
            self.locks_release()
            second.execute(move, tuple(won))
            self.assertRaises(kiln.dbapi.RetryError, first.commit)
            first.rollback()
        first.execute("BEGIN").execute(move, ("d", "w"))
        self.locks_release()
        second.execute("UPDATE t SET n = 5 WHERE k = 'd'")
        first.commit()
        self.assertEqual(second.execute("SELECT * FROM t ORDER BY n").fetchall(),
                         [("y", 1), ("b", 2), ("z", 3), ("w", 5)])

    def test_a_later_key_is_higher(self):
        sessions = [self.connect() for _ in range(3)]
        for definition in ("id INTEGER PRIMARY KEY, n", "id INTEGER PRIMARY KEY AUTOINCREMENT, n",
                           "n", "n INTEGER CONSTRAINT partition_key",
                           "id INTEGER PRIMARY KEY, n INTEGER CONSTRAINT partition_key"):
            sessions[0].executescript(f"DROP TABLE IF EXISTS t; CREATE TABLE t({definition})")
            count = 0
            for turn in range(12):
                db, size = sessions[turn * turn % 5 % 3], (1, 4, 1, 9, 1)[turn % 5]
                values = ",".join(f"({n})" for n in range(count, count + size))
                insert = f"INSERT INTO t(n) VALUES {values}"
                db.executescript(f"BEGIN; {insert}; COMMIT" if turn % 2 else insert)
                count += size
            self.assertEqual([n for n, in db.execute("SELECT n FROM t ORDER BY rowid")],
                             list(range(count)), definition)

    def test_an_open_transaction_sees_later_commits(self):
        ours, theirs = self.connect("CREATE TABLE t(id INTEGER PRIMARY KEY, n)"), self.connect()
        ours.execute("BEGIN")
        ours.execute("INSERT INTO t(n) VALUES (1), (2), (3), (4)")
        key = theirs.execute("INSERT INTO t(n) VALUES (5)").lastrowid
        self.assertGreater(ours.execute("INSERT INTO t(n) VALUES (6)").lastrowid, key)
        ours.execute("COMMIT")

    def test_one_connection_leaves_no_gaps(self):
        db = self.connect("CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, n)")
        for size in 4, 1, 20, 2:
            db.execute("INSERT INTO t(n) VALUES " + ",".join(["(0)"] * size))
        self.assertEqual(db.execute("SELECT max(id), seq FROM t, sqlite_sequence").fetchall(),
                         [(27, 27)])
        for last, key in (0, 28), (90, 91):
            db.execute("UPDATE sqlite_sequence SET seq = ?", [last])
            self.assertEqual(db.execute("INSERT INTO t(n) VALUES (0)").lastrowid, key)
        db.executescript("DELETE FROM t; DELETE FROM sqlite_sequence")
        self.assertEqual(db.execute("INSERT INTO t(n) VALUES (0)").lastrowid, 1)

    def test_autoincrement_passes_every_key_that_was_used(self):
        ours = self.connect("CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, n);"
                            "INSERT INTO t(n) VALUES (1), (2), (3), (4)")
        theirs = self.connect()
        for given in 6, 500:  # the first lies in the block that `ours` has begun
            theirs.execute("INSERT INTO t VALUES (?, 0)", [given])
            theirs.execute("DELETE FROM t")
            self.assertGreater(ours.execute("INSERT INTO t(n) VALUES (0)").lastrowid, given)
        ours.executescript("BEGIN; SAVEPOINT s; DELETE FROM sqlite_sequence; ROLLBACK TO s; "
                           "DELETE FROM t; COMMIT; ALTER TABLE t RENAME TO u")
        self.assertGreater(self.connect().execute("INSERT INTO u(n) VALUES (0)").lastrowid, 501)
        self.assertGreater(self.client.add("u", {"n": 1}), 0)

    def test_a_key_is_higher_than_those_of_a_load(self):
        db = self.connect("CREATE TABLE t(id INTEGER PRIMARY KEY, n); INSERT INTO t(n) VALUES (0)")
        with open("rows.csv", "w") as file:
            file.write("id,n\n9000,1\n")
        self.client.load_files("t", "rows.csv")
        self.assertGreater(db.execute("INSERT INTO t(n) VALUES (0)").lastrowid, 9000)

    def test_autoincrement_passes_the_keys_of_a_load(self):
        db = self.connect()
        for extra in "", "CONSTRAINT partition_key":
            db.executescript('CREATE TABLE "t""t"("the id" INTEGER PRIMARY KEY AUTOINCREMENT, '
                             f'n INTEGER {extra}); INSERT INTO "t""t"(n) VALUES (0)')
            for number, text in enumerate(["the id,n\n9000,1\n-5,2\n", "n\n1\n2\n3\n"]):
                with open(path := f"{len(extra)}-{number}.csv", "w") as file:
                    file.write(text)
                self.client.load_files('t"t', path)
                (highest,), = db.execute('SELECT max("the id") FROM "t""t"')
                db.execute('DELETE FROM "t""t"')
                key = db.execute('INSERT INTO "t""t"(n) VALUES (0)').lastrowid
                self.assertGreater(key, highest)
            db.execute('DROP TABLE "t""t"')
