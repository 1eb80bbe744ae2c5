# SPDX-License-Identifier: Apache-2.0
"""erase() and VACUUM leave no deleted data in the files."""
import contextlib
import sqlite3
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import kiln
import kiln.dbapi
from nodes import PROGRAMS
from support import Case
from test_cluster import free_addresses

MARK = "to be forgotten"
FILL = ("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT); CREATE INDEX by_v ON t(v);"
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) INSERT INTO t "
        f"SELECT i, iif(i % 100, printf('%d {MARK} %.200c', i, 'x'), 'kept') FROM n LIMIT 20000;")
DELETE = "DELETE FROM t WHERE v <> 'kept'"
# It writes and reads until its input ends.
BUSY = """
import select, sys, kiln.dbapi
db = kiln.dbapi.connect("db", isolation_level=None, timeout=60)
print(flush=True)
while not select.select([sys.stdin], [], [], 0.005)[0]:
    db.execute("UPDATE t SET v = 'kept' WHERE id = 100")
    assert db.execute("SELECT count(*) FROM t WHERE v = 'kept'").fetchall() == [(200,)]
"""


def holders():
    return [path.name for path in Path("db").rglob("*")
            if path.is_file() and MARK.encode() in path.read_bytes()]


class Erase(Case):
    def connect(self, target="db", **options):
        return self.enterContext(contextlib.closing(
            kiln.dbapi.connect(target, isolation_level=None, **options)))

    def deleted(self):
        connection = self.connect()
        connection.executescript(FILL + DELETE)
        self.assertTrue(holders())
        return connection

    def refused(self, connection: kiln.dbapi.Connection, cause: str) -> None:
        with self.assertRaisesRegex(sqlite3.DatabaseError, "cannot erase deleted.*" + cause):
            connection.execute("VACUUM")

    def test_each_way_erases(self):
        with kiln.open("db", create=True) as db:
            reports = []
            for way in (lambda: db.erase(progress=lambda *report: reports.append(report)),
                        lambda: self.assertEqual(list(db.sql("vacuum")), []),
                        lambda: db.sql('/* a */ VACUUM "main"; -- b')):
                db.sql("DROP TABLE IF EXISTS t;" + FILL + DELETE)
                self.assertTrue(holders())
                way()
                self.assertEqual(holders(), [])
                self.assertEqual(list(db.sql("SELECT count(*) FROM t")), [(200,)])
            self.assertEqual(reports[-1][0], reports[-1][1])
            db.sql("DELETE FROM t; -- vacuum")
            for text in "SELECT 1; VACUUM", "/* a */ SELECT 1; /* b */ VACUUM":
                self.assertRaisesRegex(kiln.Error, "within a transaction", db.sql, text)
            with db.write() as txn:
                self.assertRaisesRegex(kiln.Error, "within a transaction", txn.sql, "VACUUM")
                self.assertRaises(kiln.Error, db.sql, "VACUUM")

    def test_vacuum_keeps_unread_changes(self) -> None:
        connection = self.deleted()
        connection.execute("CREATE TABLE f(id INTEGER PRIMARY KEY, CONSTRAINT change_feed)")
        client = self.enterContext(kiln.connect("db"))
        db = self.enterContext(kiln.open("db", shared=True))
        watcher = self.enterContext(client.watch("f", wait=0))
        script = "import kiln.dbapi; kiln.dbapi.connect('db').execute('VACUUM')"
        for way in (lambda: connection.execute("VACUUM"), lambda: db.sql("VACUUM"),
                    lambda: subprocess.run([sys.executable, "-c", script], check=True, timeout=60)):
            connection.execute("INSERT INTO f DEFAULT VALUES")
            way()
            self.assertEqual(holders(), [])
            self.assertEqual([change.op for change in watcher], ["insert"])
        connection.execute("INSERT INTO f DEFAULT VALUES")
        db.erase()
        self.assertRaises(kiln.GapError, list, watcher)

    def test_vacuum_keeps_the_log_of_a_stopped_follower(self) -> None:
        connection = self.connect()
        connection.execute("CREATE TABLE first(n)")
        follow = [PROGRAMS + "kiln", "backup", "db", "copy", "--follow"]
        with subprocess.Popen(follow, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as follower:
            try:
                self.assertTrue(any(b"stored base" in line for line in follower.stdout))
            finally:
                follower.terminate()
        connection.executescript(FILL + DELETE)
        self.refused(connection, "until the continuous backup has sent it")
        self.assertEqual({Path(name).suffix for name in holders()} & {".rfl", ".kdb"}, {".rfl"})
        with kiln.open("db", shared=True) as db:
            db.erase()
        self.assertEqual(holders(), [])

    def test_vacuum_erases_the_log_that_a_follower_has_sent(self) -> None:
        connection = self.connect()
        connection.execute("CREATE TABLE t(v)")
        follow = [PROGRAMS + "kiln", "backup", "db", "copy", "--follow"]
        with subprocess.Popen(follow, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as follower:
            try:
                self.assertTrue(any(b"stored base" in line for line in follower.stdout))
                connection.executescript(f"INSERT INTO t VALUES ('{MARK}'); DELETE FROM t")
                for _ in range(20):  # a busy machine may delay the follower
                    with contextlib.suppress(sqlite3.OperationalError):
                        connection.execute("VACUUM")
                        break
                self.assertEqual(holders(), [])
            finally:
                follower.terminate()

    def test_vacuum_fails_if_the_feed_keeps_deleted_data(self) -> None:
        for number, removal in enumerate(("DELETE FROM f", "UPDATE f SET v = 1", "DROP TABLE f",
                                          "ALTER TABLE f DROP COLUMN v")):
            with self.subTest(removal):
                connection = self.connect(f"db{number}")
                connection.executescript("CREATE TABLE f(k, v, CONSTRAINT change_feed);"
                                         f"INSERT INTO f VALUES (1, '{MARK}'); VACUUM; {removal}")
                self.refused(connection, "change feed keeps.*--erase")

    def test_vacuum_succeeds_if_the_feed_has_only_live_data(self) -> None:
        for number, removal in enumerate(("put", "delete", "off")):
            with self.subTest(removal), kiln.open(f"db{number}", create=True) as db:
                db.sql(f"CREATE TABLE t(v); INSERT INTO t VALUES ('{MARK}')")
                with db.write() as txn:
                    txn.container("t").feed()
                    events = txn.collection("events", create=True)
                    events.feed()
                    events[b"a"] = events[b"b"] = b"live"
                db.sql("UPDATE t SET v = 'new'; INSERT INTO t VALUES ('more')")
                db.sql("VACUUM")
                self.assertNotIn(MARK.encode(), Path(f"db{number}/data.kdb").read_bytes())
                with db.write() as txn:
                    events = txn.collection("events")
                    if removal == "put":
                        events[b"a"] = b"newer"
                    elif removal == "delete":
                        del events[b"b"]
                    else:
                        events.feed(False)
                self.assertRaisesRegex(kiln.Error, "change feed keeps", db.sql, "VACUUM")

    def test_vacuum_returns_space(self):
        connection = self.deleted()
        before = Path("db/data.kdb").stat().st_size
        connection.execute("VACUUM main")
        self.assertEqual(holders(), [])
        self.assertLess(Path("db/data.kdb").stat().st_size, before / 2)
        self.assertEqual(connection.execute("SELECT count(*) FROM t").fetchall(), [(200,)])

    def test_vacuum_while_another_process_works(self):
        connection = self.deleted()
        with subprocess.Popen([sys.executable, "-c", BUSY], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE) as guest:
            guest.stdout.readline()
            connection.execute("VACUUM")
            self.assertEqual(holders(), [])
        self.assertEqual(guest.returncode, 0)

    def test_vacuum_in_a_guest(self):
        self.deleted()
        script = "import kiln.dbapi; kiln.dbapi.connect('db').execute('VACUUM')"
        subprocess.run([sys.executable, "-c", script], check=True)
        self.assertEqual(holders(), [])

    def test_vacuum_fails_while_another_connection_reads(self):
        connection = self.connect()
        connection.executescript(FILL)
        rows = self.connect().execute("SELECT v FROM t")
        rows.fetchone()
        connection.execute(DELETE)
        self.refused(connection, "a read transaction of thread")
        self.assertEqual(sum(MARK in v for v, in rows), 19799)
        connection.execute("VACUUM")
        self.assertEqual(holders(), [])

    def test_vacuum_waits_for_a_compaction(self):
        self.deleted().close()
        running, met = threading.Event(), threading.Event()

        def hold(done, total):
            running.set()
            met.wait(60)

        with kiln.open("db") as db, ThreadPoolExecutor() as pool:
            compaction = pool.submit(db.compact, progress=hold)
            running.wait(60)
            connection = self.connect(db, timeout=60)
            threading.Timer(0.3, met.set).start()
            connection.execute("VACUUM")
            compaction.result()
            self.assertEqual(holders(), [])

    def test_vacuum_fails_without_the_archive_of_the_log(self):
        Path("archive").mkdir()
        kiln.open("db", archive_dir="archive").close()
        self.refused(self.deleted(), "archive")

    def test_vacuum_fails_on_a_replica(self):
        with (kiln.open_node("node", *free_addresses(1), found=True) as node,
              node.database("d", create=True) as db):
            connection = self.connect(db)
            self.refused(connection, "replica.*kiln_compact")
            self.assertRaisesRegex(kiln.Error, "replica", db.erase)

    def test_refusals(self):
        connection = self.deleted()

        def refused(message, text="VACUUM", on=connection):
            self.assertRaisesRegex(sqlite3.OperationalError, message, on.execute, text)

        for begin in "BEGIN", "SAVEPOINT s":
            connection.execute(begin)
            refused("cannot VACUUM from within a transaction")
            connection.execute("ROLLBACK")
        rows = connection.execute("SELECT * FROM t, t AS u")
        refused("SQL statements in progress")
        rows.close()
        connection.execute("BEGIN IMMEDIATE")
        refused("database is locked", on=self.connect(timeout=0.01))
        connection.execute("ROLLBACK")
        refused("read-only", on=self.connect("file:db?mode=ro", uri=True))
        refused("kiln backup", "VACUUM INTO 'copy'")
        refused("kiln backup", "VACUUM [main] INTO 'copy'")
        refused("syntax error", "VACUUM main now")
        connection.execute("PRAGMA query_only = ON")
        refused("query_only")
        self.assertTrue(holders())

    def test_an_attached_file_is_left_to_sqlite(self):
        connection = self.deleted()
        connection.executescript("ATTACH 'other' AS other; CREATE TABLE other.o(v);"
                                 "INSERT INTO other.o VALUES (zeroblob(1000000));"
                                 "DELETE FROM other.o; VACUUM other; VACUUM temp")
        self.assertLess(Path("other").stat().st_size, 100000)
        self.assertTrue(holders())
