# SPDX-License-Identifier: Apache-2.0
"""The feed and expiry of SQL tables, on a directory, as a guest, on replicas and on partitions."""
import contextlib
import subprocess
import sys
import time
from typing import Any

import kiln
import kiln.dbapi
from nodes import Nodes, OneNode
from support import Case
from test_dbapi import TIMEOUT

CLAUSE = 'CONSTRAINT "EXPIRE `at` AFTER 7200 SECONDS" CHECK (1)'
# It writes all the time, so that it stays the owner, but commits nothing.
OWNER = """
import select, sys, kiln
db = kiln.open("db", create=True, shared=True)
db.sql("CREATE TABLE first(n)")
print(flush=True)
while not select.select([sys.stdin], [], [], 0.05)[0]:
    db.write().abort()
"""


class Definitions:
    def connect(self, target: str | None = None) -> Any:
        return self.enterContext(contextlib.closing(
            kiln.dbapi.connect(target or self.target, TIMEOUT, isolation_level=None)))

    def definition(self, db: Any, table: str = "t") -> str:
        return db.execute("SELECT sql FROM sqlite_master WHERE name = ?", [table]).fetchall()[0][0]

    def await_count(self, db: Any, table: str, count: int) -> None:
        deadline = time.monotonic() + TIMEOUT
        while db.execute(f"SELECT count(*) FROM {table}").fetchall() != [(count,)]:
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)

    def test_the_constraint_needs_no_index(self) -> None:
        db = self.connect()
        db.execute('CREATE TABLE t(id INTEGER PRIMARY KEY, at, '
                   'CONSTRAINT "expire AT after 2 hours")')
        self.assertIn(CLAUSE, self.definition(db))
        self.assertEqual(db.execute("PRAGMA index_list(t)").fetchall(), [])
        self.assertEqual(db.execute("SELECT name FROM sqlite_master").fetchall()[-1], ("t",))
        db.execute("INSERT INTO t VALUES (1, 1e9), (2, unixepoch() - 60)")
        self.await_count(db, "t", 1)
        db.execute("CREATE INDEX by_at ON t(at)")
        self.assertRaisesRegex(kiln.dbapi.Error, "expir", db.execute, "DROP INDEX by_at")
        db.execute('ALTER TABLE t DROP CONSTRAINT "EXPIRE at"')
        db.execute("DROP INDEX by_at")
        self.assertNotIn("EXPIRE", self.definition(db))
        db.execute(f"ALTER TABLE t ADD {CLAUSE}")
        db.execute("ALTER TABLE t RENAME at TO seen")
        self.assertIn(CLAUSE.replace("`at`", "`seen`"), self.definition(db))
        db.execute("ALTER TABLE t EXPIRE OFF")
        db.execute("ALTER TABLE t DROP seen")

    def test_a_dump_keeps_the_settings(self) -> None:
        db = self.connect()
        db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, at, CONSTRAINT change_feed_old)")
        db.execute("CREATE INDEX by_at ON t(at)")
        db.execute("ALTER TABLE t EXPIRE at AFTER 2 HOURS")
        db.execute("ALTER TABLE t ADD CONSTRAINT compressed")
        db.execute("INSERT INTO t VALUES (1, 9000000000)")
        dump = list(db.iterdump())
        copy = self.connect("copy")
        copy.executescript("\n".join(dump))
        self.assertEqual(list(copy.iterdump()), dump)
        for clause in CLAUSE, "change_feed_old", "compressed":
            self.assertEqual(self.definition(copy).count(clause), 1)

    def test_the_feed_has_the_rows(self) -> None:
        db = self.connect()
        db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a TEXT ARRAY, d DOCUMENT ARRAY, "
                   "CONSTRAINT change_feed_old)")
        db.execute("ALTER TABLE t ADD b INT[]")
        client = self.enterContext(kiln.connect(self.target, timeout=TIMEOUT))
        watcher = self.enterContext(client.watch("t", old=True, wait=TIMEOUT))
        db.execute("""INSERT INTO t VALUES (1, '["x"]', '[{"p": 1}]', '[1]')""")
        db.execute("""UPDATE t SET a = '["x", "y"]', b = '[2]'""")
        row = {"id": 1, "a": ["x"], "d": [{"p": 1}], "b": [1]}
        after = row | {"a": ["x", "y"], "b": [2]}
        self.assertEqual([(change := next(watcher)).value, change.old], [row, None])
        self.assertEqual([(change := next(watcher)).value, change.old], [after, row])
        self.assertEqual(next(self.enterContext(client.watch("t", snapshot=True))).value, after)


class Unpartitioned(Definitions):
    def test_an_index_changes_no_row(self) -> None:
        db = self.connect()
        db.executescript("""CREATE TABLE t(id INTEGER PRIMARY KEY, e, j JSON, "g.h" AS (upper(e)),
            CONSTRAINT change_feed); INSERT INTO t VALUES (1, 'a', '{"p": 1}')""")
        client = self.enterContext(kiln.connect(self.target, timeout=TIMEOUT))
        watcher = self.enterContext(client.watch("t", wait=TIMEOUT))
        db.executescript("""BEGIN; CREATE INDEX i ON t(lower(e)); CREATE INDEX k ON t("J.p");
            CREATE UNIQUE INDEX p ON t(e) WHERE id > 0; UPDATE t SET e = 'b'; COMMIT""")
        row = {"id": 1, "e": "b", "j": '{"p": 1}', "g.h": "B"}
        self.assertEqual(((change := next(watcher)).value, change.last), (row, True))
        self.assertEqual(next(self.enterContext(client.watch("t", snapshot=True))).value, row)

    def test_expiry_conflicts_only_with_readers_of_its_table(self) -> None:
        db, other = self.connect(), self.connect()
        db.executescript('''CREATE TABLE stock(n); INSERT INTO stock VALUES (0);
            CREATE TABLE quiet(at, CONSTRAINT "EXPIRE at");
            CREATE TABLE t(at, CONSTRAINT "EXPIRE at")''')
        for read, between, conflicts in (
                ("SELECT * FROM stock, quiet, sqlite_master", None, False),
                ("SELECT * FROM kiln_each('stock', 'n')", None, False),
                ("SELECT * FROM t WHERE rowid = 1", None, True),
                ("SELECT * FROM kiln_each('t', 'at')", None, True),
                ("SELECT * FROM stock", "UPDATE stock SET n = 7", True)):
            with self.subTest(read):
                db.execute("INSERT INTO t VALUES (?)", [time.time() + 0.5])
                db.execute("BEGIN")
                db.execute(read).fetchall()
                is_in_time = other.execute("SELECT count(*) FROM t").fetchall() == [(1,)]
                if between:
                    other.execute(between)
                self.await_count(other, "t", 0)
                try:
                    db.execute("UPDATE stock SET n = n + 1")
                except kiln.dbapi.OperationalError:
                    self.assertTrue(conflicts)
                else:
                    self.assertFalse(conflicts and is_in_time)
                finally:
                    db.rollback()


class Directory(Unpartitioned, Case):
    target = "db"

    def test_odd_constraints(self) -> None:
        db = self.connect()
        for columns, message in (
                ('a, CONSTRAINT "EXPIRE b"', "no such column: b"),
                ('a CONSTRAINT "EXPIRE a"', "applies to a whole table"),
                ('a BOOLEAN, CONSTRAINT "EXPIRE a"', "cannot hold a time"),
                ('a, b, CONSTRAINT "EXPIRE a", CONSTRAINT "EXPIRE b"', "only one"),
                ('a PRIMARY KEY, b REFERENCES t, CONSTRAINT "EXPIRE b"', "both expiry")):
            self.assertRaisesRegex(kiln.dbapi.Error, message, db.execute,
                                   f"CREATE TABLE t({columns})")
        db.execute('CREATE TABLE plain(a, CONSTRAINT "EXPIRE a" CHECK (a > 0))')
        self.assertRaises(kiln.dbapi.IntegrityError, db.execute, "INSERT INTO plain VALUES (0)")
        for name in '[a "b` c]', "[off]", "x" * 255:
            db.executescript(f"CREATE TABLE t({name}); CREATE INDEX i ON t({name}); "
                             f"ALTER TABLE t EXPIRE {name} AFTER 1")
            text = self.definition(db)
            db.executescript(f"DROP TABLE t; {text}")
            self.assertEqual(self.definition(db), text)
            db.execute("ALTER TABLE t EXPIRE OFF")
            self.assertNotIn("EXPIRE", self.definition(db))
            db.execute("DROP TABLE t")

    def test_only_an_array_column_is_a_list(self) -> None:
        db = self.connect()
        db.executescript("""PRAGMA foreign_keys = OFF;
            CREATE TABLE t(a ARRAY, "b,(" /* , */ VARCHAR ARRAY NOT NULL,
                c INT REFERENCES array, d [INT] CHECK (d <> [array]), array INT, e INSTANT ARRAY,
                CONSTRAINT change_feed);
            INSERT INTO t VALUES (1, '["x"]', 3, 4, 5, '["2020-01-01T00:00:00Z"]');
            PRAGMA flexible_types = ON; CREATE TABLE f(a INT ARRAY, CONSTRAINT change_feed);
            INSERT INTO f VALUES (1)""")
        client = self.enterContext(kiln.connect("db"))
        changes = self.enterContext(client.watch("t", "f", snapshot=True))
        self.assertEqual(len((row := next(changes).value).pop("e")), 1)
        self.assertEqual([row, next(changes).value],
                         [{"a": 1, "b,(": ["x"], "c": 3, "d": 4, "array": 5}, {"a": 1}])

    def test_a_maybe_array_column_keeps_each_shape(self) -> None:
        self.connect().executescript("""
            CREATE TABLE t(a TEXT MAYBE ARRAY, b "TEXT MAYBE ARRAY", c "TEXT ARRAY",
                CONSTRAINT change_feed);
            INSERT INTO t VALUES ('x', 'y', '["z"]')""")
        client = self.enterContext(kiln.connect("db"))
        changes = self.enterContext(client.watch("t", snapshot=True))
        self.assertEqual(next(changes).value, {"a": "x", "b": "y", "c": ["z"]})

    def test_a_new_setting_is_counted(self) -> None:
        with kiln.open("db", create=True) as db, db.write() as txn:
            txn.sql("""CREATE TABLE t(at); CREATE INDEX i ON t(at);
                INSERT INTO t VALUES (1e9), (unixepoch() - 60), (NULL), ('no'), (0), (x'00')""")
            table = txn.container("t")
            self.assertEqual(table.expire("at", after=3600), kiln.ExpiryCount(1, 3))
            self.assertIsNone(table.expire("at", after=3600))
            self.assertEqual(table.expire("at"), kiln.ExpiryCount(2, 3))

    def test_a_dump_keeps_flexible_types(self) -> None:
        db, copy = self.connect(), self.connect("copy")
        db.executescript("""PRAGMA flexible_types = ON; CREATE TABLE a(n INTEGER, b BOOLEAN);
            INSERT INTO a VALUES ('seven', 'true');
            PRAGMA flexible_types = OFF; CREATE TABLE b(n INTEGER)""")
        copy.executescript("\n".join(db.iterdump()))
        self.assertEqual(copy.execute("SELECT * FROM a").fetchall(), [("seven", "true")])
        self.assertRaises(kiln.dbapi.IntegrityError, copy.execute, "INSERT INTO b VALUES ('x')")
        db.execute("PRAGMA flexible_types = ON")  # such a program gets the dump of sqlite3
        self.assertNotIn("PRAGMA", "".join(db.iterdump()))


class Guest(Unpartitioned, Case):
    target = "db"

    def setUp(self) -> None:
        super().setUp()
        owner = self.enterContext(subprocess.Popen([sys.executable, "-c", OWNER],
                                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.assertEqual(owner.stdout.readline(), b"\n")

    def test_a_backlog_that_the_guest_reads_from_the_files_is_no_conflict(self) -> None:
        db, other = self.connect(), self.connect()
        db.executescript('''CREATE TABLE stock(n);
            CREATE TABLE t(at, body, CONSTRAINT change_feed_old); CREATE INDEX by_at ON t(at);
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000)
            INSERT INTO t SELECT unixepoch() + 2, randomblob(4000) FROM n;
            ALTER TABLE t EXPIRE at; BEGIN; SELECT * FROM stock''')
        self.await_count(other, "t", 0)
        self.assertTrue(db.in_transaction)
        db.execute("INSERT INTO stock VALUES (1)")


class Replicas(Unpartitioned, Nodes):
    def setUp(self) -> None:
        super().setUp()
        self.target = self.url
        self.client.create()


class Partitions(Definitions, OneNode):
    def setUp(self) -> None:
        super().setUp()
        self.target = f"kiln://{self.address}/settings"
        client = self.enterContext(kiln.connect(self.target, timeout=TIMEOUT))
        client.create(partitions=2, copies=1)
        self.addCleanup(client.drop)
