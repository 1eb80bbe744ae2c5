# SPDX-License-Identifier: Apache-2.0
"""CREATE INDEX on a large table of a cluster builds in the background, and returns when it ends."""
import contextlib
import functools
import os
import socket
import sqlite3
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import kiln.dbapi
from nodes import PROGRAMS, Nodes, OneNode
from support import Case

ROWS = 24000  # each of two partitions has enough for a build in the background
PROVISIONAL = "kiln$build$"


class Helpers:
    def connect(self):
        return self.enterContext(contextlib.closing(kiln.dbapi.connect(
            self.url, isolation_level=None, timeout=120, check_same_thread=False)))

    def kiln(self, *words):
        return subprocess.run([PROGRAMS + "kiln", *words], capture_output=True, text=True,
                              check=True, timeout=120).stdout

    def fill(self):
        """`twice` has one duplicate."""
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, n INT, twice INT)")
        self.client.sql("CREATE TABLE u(n)")
        self.client.sql(f"WITH c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT {ROWS}) "
                        f"INSERT INTO t SELECT n, -n, n % {ROWS - 2} FROM c")
        self.client.sql("UPDATE t SET twice = -1 WHERE id = 2")

    def status(self):
        return self.kiln("index", "status", self.url)

    def indexes(self, table="t"):
        return [name for name, in self.client.sql("SELECT name FROM pragma_index_list(?)", [table])]

    def assert_settles(self, names):
        for _ in range(600):
            if not any(word in self.status() for word in (PROVISIONAL, "building")):
                break
            time.sleep(0.1)
        self.assertNotRegex(self.status(), r"kiln\$build|building|failed")
        self.assertCountEqual(self.indexes(), names)

    def lock_during(self, create):
        """Call `create` on a thread, and take the writer lock while its index is provisional."""
        pool, writer = self.enterContext(ThreadPoolExecutor(1)), self.connect()
        self.addCleanup(writer.close)
        for _ in range(20):
            writer.execute("BEGIN IMMEDIATE")
            future = pool.submit(create)
            while not future.done():
                if PROVISIONAL in self.status():
                    return writer, future
                writer.execute("ROLLBACK")
                writer.execute("BEGIN IMMEDIATE")
            writer.execute("ROLLBACK")
            future.result()
            self.client.sql("DROP INDEX i")
        self.fail("no writer got the lock during a build")

    def check_a_duplicate(self):
        db = self.connect()
        with self.assertRaisesRegex(sqlite3.IntegrityError, "unique") as caught:
            db.execute("CREATE UNIQUE INDEX i ON t(twice)")
        self.assertNotIn(PROVISIONAL, str(caught.exception))
        self.assertEqual(self.indexes(), [])
        db.execute("INSERT INTO t(twice) VALUES (7)")
        db.execute("DELETE FROM t WHERE twice IN (1, 7)")
        db.execute("CREATE UNIQUE INDEX i ON t(twice)")
        self.assertRaises(sqlite3.IntegrityError, db.execute, "INSERT INTO t(twice) VALUES (9)")
        self.assert_settles(["i"])


class Replicas(Helpers, OneNode):
    def setUp(self):
        super().setUp()
        self.url = f"kiln://{self.address}/shop"
        self.client = self.enterContext(kiln.connect(self.url, timeout=120))
        self.client.create()
        self.addCleanup(self.client.drop)
        self.fill()

    def test_writers_continue(self):
        db, plain = self.connect(), "CREATE INDEX i ON t(n)"
        for create in (lambda: db.execute(plain + " WHERE twice > 5"),
                       lambda: self.client.sql(plain), lambda: self.kiln("sql", self.url, plain)):
            writer, future = self.lock_during(create)
            self.assertEqual(self.indexes(), [])
            writer.execute("INSERT INTO u VALUES (1)")
            writer.execute("UPDATE t SET n = n - 100000 WHERE id = 9")
            writer.execute("COMMIT")
            future.result()
            self.assertNotRegex(self.status(), "building")
            self.assertEqual(list(db.execute("SELECT id FROM t INDEXED BY i "
                                             "WHERE n < -100000 AND twice > 5")), [(9,)])
            db.execute("DROP INDEX i")

    def test_a_duplicate_leaves_nothing(self):
        self.check_a_duplicate()

    def test_it_follows_a_dropped_index(self):
        db = self.connect()
        for text in "CREATE INDEX a ON u(n)", "CREATE INDEX b ON u(n)", "DROP INDEX a":
            db.execute(text)
        db.execute("CREATE INDEX i ON t(n)")
        db.execute("DROP INDEX b")
        db.execute("CREATE INDEX j ON t(twice)")
        db.execute("DROP INDEX j")
        self.assertRaises(sqlite3.IntegrityError, db.execute, "CREATE UNIQUE INDEX j ON t(twice)")
        self.assert_settles(["i"])

    def fields(self):
        return self.kiln("list", self.url)

    def test_writers_continue_while_keys_are_computed(self):
        db = self.connect()
        db.executescript("ALTER TABLE t ADD doc JSON; UPDATE t SET doc = json_object('a', n)")
        for create, key in (("INDEX i ON t(n - 1)", "n - 1"),
                            ("UNIQUE INDEX i ON t(twice, abs(n))", "abs(n)"),
                            ("UNIQUE INDEX i ON t(n) WHERE twice > 5", "n"),
                            ('INDEX i ON t("doc.a")', '"doc.a"')):
            where = f"{key} IS NOT NULL AND twice > 5"
            query = f"SELECT count(*), sum({key}) FROM t WHERE {key} > -99999999 AND {where}"
            writer, future = self.lock_during(lambda: db.execute("CREATE " + create))
            self.assertEqual(self.indexes(), [])
            writer.execute("UPDATE t SET n = n - 100000, doc = json_object('a', n) WHERE id = 9")
            writer.execute("COMMIT")
            expected = writer.execute(query).fetchall()
            while not future.done():  # no query reads the keys that are still missing
                self.assertEqual(writer.execute(query).fetchall(), expected, create)
            future.result()
            self.assertEqual(db.execute(query).fetchall(), expected, create)
            self.assertEqual(expected[0][0], ROWS - 8)
            self.assertNotIn(PROVISIONAL, self.fields())
            self.assertIn("ok", self.kiln("check", self.url))
            db.execute("DROP INDEX i")

    def test_a_failed_expression_leaves_nothing(self):
        db = self.connect()
        before = self.fields()
        for create, error, words in (
                ("UNIQUE INDEX i ON t(twice + 0)", sqlite3.IntegrityError, "UNIQUE.*'i'"),
                ("UNIQUE INDEX i ON t(twice) WHERE id > 0", sqlite3.IntegrityError, "UNIQUE"),
                ("INDEX i ON t(json(iif(id = 20000, '{', 1)))", sqlite3.Error, "malformed")):
            self.assertRaisesRegex(error, words, db.execute, "CREATE " + create)
            self.assert_settles([])
            self.assertEqual(self.fields(), before)
            self.assertIn("ok", self.kiln("check", self.url))

    def test_a_change_of_the_table_restarts_the_build(self):
        db = self.connect()
        writer, future = self.lock_during(lambda: db.execute("CREATE INDEX i ON t(n - 1)"))
        writer.execute("ALTER TABLE t RENAME twice TO again")
        writer.execute("COMMIT")
        future.result()
        self.assert_settles(["i"])
        self.assertEqual(db.execute("SELECT id FROM t WHERE n - 1 = -8").fetchall(), [(7,)])

    def test_a_transaction_leaves_the_build_to_the_background(self):
        db = self.connect()
        db.executescript("BEGIN; CREATE INDEX j ON t(n); ROLLBACK")
        for create in "i ON t(n)", "j ON t(n) WHERE twice > 5":
            db.executescript("BEGIN; CREATE INDEX " + create)
            self.assertEqual(db.execute("SELECT id FROM t WHERE n = -7 AND twice > 5").fetchall(),
                             [(7,)])
            self.assertIn("SCAN", str(db.execute("EXPLAIN QUERY PLAN SELECT id FROM t WHERE "
                                                 "n = -7 AND twice > 5").fetchall()))
            db.execute("COMMIT")
            self.assert_settles([create[0]])
            db.execute("DROP INDEX " + create[0])

    def test_a_copy_lacks_the_computed_keys(self):
        db = self.connect()
        writer, future = self.lock_during(lambda: db.execute("CREATE INDEX i ON t(n - 1)"))
        with open("shop.export", "wb") as export:
            subprocess.run([PROGRAMS + "kiln", "export", self.url], stdout=export, check=True)
        writer.execute("ROLLBACK")
        future.result()
        self.url = "copy.db"
        self.kiln("import", self.url, "shop.export")
        self.client = self.enterContext(kiln.connect(self.url))
        self.client.sql("INSERT INTO t(n) VALUES (1)")
        self.assert_settles([])
        self.assertNotIn(PROVISIONAL, self.fields())
        self.assertIn("ok", self.kiln("check", self.url))

    def test_a_copy_lacks_the_provisional_index(self):
        db = self.connect()
        writer, future = self.lock_during(lambda: db.execute("CREATE UNIQUE INDEX i ON t(n)"))
        with open("shop.export", "wb") as export:
            subprocess.run([PROGRAMS + "kiln", "export", self.url], stdout=export, check=True)
        writer.execute("ROLLBACK")
        future.result()
        self.url = f"kiln://{self.address}/parts"
        self.client = self.database(self.url, 2)
        self.kiln("import", self.url, "shop.export")
        self.assert_settles([])

    def test_a_client_that_goes_away_leaves_nothing(self):
        clients = []

        def create():
            clients.append(subprocess.Popen([PROGRAMS + "kiln", "sql", self.url,
                                             "CREATE UNIQUE INDEX i ON t(n)"]))
            clients[-1].wait(120)

        writer, future = self.lock_during(create)
        clients[-1].kill()
        future.result()
        writer.execute("ROLLBACK")
        for _ in range(600):  # the node may finish the statement before it notices
            if PROVISIONAL not in self.status():
                break
            time.sleep(0.1)
        self.client.sql("DROP INDEX IF EXISTS i")
        self.assert_settles([])
        self.client.sql("INSERT INTO t(n) VALUES (-1)")


class Directory(Helpers, Case):
    def test_an_open_drops_a_provisional_index_that_is_ready(self):
        """A backup of a replicated database may have one."""
        self.url = "shop.db"
        self.connect().execute("CREATE TABLE t(n INT)").connection.close()
        self.kiln("index", "define", self.url, PROVISIONAL + "0" * 16, "t", "n", "--unique")
        self.client = self.enterContext(kiln.connect(self.url))
        self.client.sql("INSERT INTO t VALUES (1)")
        self.assert_settles([])
        self.client.sql("INSERT INTO t VALUES (1)")


class Partitions(Helpers, OneNode):
    def setUp(self):
        super().setUp()
        self.url = f"kiln://{self.address}/shop"
        self.client = self.database(self.url, 2)
        self.fill()

    def command(self, line):
        with socket.create_connection(self.address.split(":"), 120) as node:
            node.sendall(line.encode() + b"\r\nQUIT\r\n")
            return node.makefile(errors="replace").read()

    def builds(self):
        """Only the partition itself shows an index whose schema change is pending."""
        return "building" in self.command("KILN.TXN shop.0 SCHEMA")

    def test_writers_continue(self):
        pool, db = self.enterContext(ThreadPoolExecutor(1)), self.connect()
        for _ in range(20):
            future, has_written = pool.submit(db.execute, "CREATE INDEX i ON t(n)"), False
            while not future.done():
                if self.builds():
                    self.client.sql("INSERT INTO u VALUES (1), (2)")
                    has_written |= self.builds()
            future.result()
            self.assertFalse(self.builds())
            if has_written:
                return
            db.execute("DROP INDEX i")
        self.fail("no writer has committed during a build")

    def test_a_duplicate_leaves_nothing(self):
        self.check_a_duplicate()
        self.client.sql("ALTER TABLE t ADD m; CREATE INDEX j ON t(m)")
        self.assertNotIn("building", self.status())

    def test_an_alter_during_the_build_leaves_one_schema(self):
        pool, db = self.enterContext(ThreadPoolExecutor(1)), self.connect()
        future = pool.submit(db.execute, "CREATE INDEX i ON t(n)")
        while not future.done() and not self.builds():
            pass
        self.client.sql("ALTER TABLE t RENAME n TO m")
        self.assertFalse(self.builds())
        future.result()
        self.assert_settles(["i"])
        self.assertEqual(db.execute("SELECT id FROM t WHERE m = -7").fetchall(), [(7,)])

    def test_duplicates_in_one_partition(self):
        db = self.connect()
        db.execute("CREATE TABLE k(who INTEGER CONSTRAINT partition_key NOT NULL, n INT)")
        db.execute(f"WITH c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT {ROWS // 2}) "
                   "INSERT INTO k SELECT 7, n / 2 FROM c")
        for columns in "who, n", "n":  # the second is global, and its build fails in its backfill
            with self.assertRaisesRegex(sqlite3.IntegrityError, "same values|unique"):
                db.execute(f"CREATE UNIQUE INDEX i ON k({columns})")
            self.assertEqual(self.indexes("k"), [])
        self.assertNotRegex(self.command("KILN.DB ALTER shop BUILDUNIQUE k i who,n"), "^-")
        self.assertRegex(self.command("KILN.DB ALTER shop UNIQUE k i who,n"), "^-.*was undone")

    def check_a_session_outlasts_its_timeout(self):
        """The change waits for a part, which the cluster aborts after some seconds."""
        with mock.patch("kiln.connect", functools.partial(kiln.connect, timeout=1)):
            db = kiln.dbapi.connect(self.url, isolation_level=None, timeout=1)
        self.addCleanup(db.close)
        self.assertNotRegex(self.command("KILN.TXN shop.0 ADD u {} PREPARE 1"), "^-")
        db.execute("CREATE INDEX i ON t(n)")
        self.assert_settles(["i"])

    if os.environ.get("KILN_TEST_LONG"):  # its short timeout needs a quiet machine
        test_a_session_outlasts_its_timeout = check_a_session_outlasts_its_timeout


class Failover(Helpers, Nodes):
    def test_a_new_leader_builds_it_once(self):
        self.client.create()
        self.fill()
        db = self.connect()
        _, future = self.lock_during(lambda: db.execute("CREATE UNIQUE INDEX i ON t(n)"))
        self.nodes[self.addresses.index(self.client.where(id=1).nodes[0])].kill()
        future.result()
        self.assert_settles(["i"])
