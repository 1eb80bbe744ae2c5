# SPDX-License-Identifier: Apache-2.0
"""Expiry through the package, SQL and the client."""
import time
from datetime import datetime, timedelta, timezone
from itertools import islice

import kiln
from kiln import Batch
from nodes import Nodes
from support import Case
from test_cluster import free_addresses
from test_dbapi import TIMEOUT, start_kilnd

HOUR = timedelta(hours=1)


def expiry_of(db, name):
    with db.read() as txn:
        return txn.container(name).expiry()


class Expiry(Case):
    def await_rows(self, db, table, wanted):
        deadline = time.monotonic() + TIMEOUT
        while (found := [row[0] for row in db.sql(f"SELECT n FROM {table} ORDER BY n")]) != wanted:
            self.assertLess(time.monotonic(), deadline, found)
            time.sleep(0.05)

    def test_container(self):
        db = self.enterContext(kiln.open("db"))
        now = datetime.now(timezone.utc)
        with db.write() as txn:
            records = txn.container("r", create=True)
            records.compress()
            records.keep_versions()
            records.add_many([{"n": 1, "at": now - 2 * HOUR, "text": "x" * 100000},
                              {"n": 2, "at": now}, {"n": 3}])
            self.assertRaisesRegex(kiln.StateError, "index", records.expire, "at")
            txn.sql("CREATE INDEX by_at ON r(at)")
            self.assertRaises(kiln.NotFoundError, records.expire, "other")
            self.assertRaises(OverflowError, records.expire, "at", after=-HOUR)
            self.assertRaises(kiln.InvalidError, records.expire, "at", after=HOUR / 7)
            records.expire("at", after=HOUR)
            txn.accept_clock()
        self.assertEqual(expiry_of(db, "r"), kiln.Expiry("at", HOUR))
        self.await_rows(db, "r", [2, 3])
        db.sql("ALTER TABLE r RENAME COLUMN at TO seen")
        self.assertEqual(expiry_of(db, "r"), kiln.Expiry("seen", HOUR))
        with db.write() as txn:
            txn.container("r").expire(None)
        self.assertIsNone(expiry_of(db, "r"))

    def test_column_types(self):
        db = self.enterContext(kiln.open("db"))
        forms = [("DATETIME", "datetime"), ("TIMESTAMP", "unixepoch"), ("TEXT", "datetime"),
                 ("INTEGER", "unixepoch"), ("REAL", "julianday"), ("INSTANT", "datetime"),
                 ("", "julianday")]
        for i, (kind, form) in enumerate(forms):
            db.sql(f"""CREATE TABLE t{i}(n INTEGER PRIMARY KEY, at {kind});
                CREATE INDEX by_at{i} ON t{i}(at);
                INSERT INTO t{i} VALUES (1, {form}('now', '-121 minutes')),
                    (2, {form}('now', '-110 minutes')), (3, NULL);
                ALTER TABLE t{i} EXPIRE "AT" AFTER 2 hours""")
        for i in range(len(forms)):
            self.await_rows(db, f"t{i}", [2, 3])
        db.sql("ALTER TABLE t0 RENAME TO u; ALTER TABLE u RENAME at TO seen; REINDEX")
        self.assertEqual(expiry_of(db, "u"), kiln.Expiry("seen", 2 * HOUR))
        for text in ("DROP INDEX by_at0", "ALTER TABLE u DROP seen", "ALTER TABLE u EXPIRE",
                     "ALTER TABLE u EXPIRE other", "ALTER TABLE u EXPIRE seen AFTER -1",
                     "ALTER TABLE u EXPIRE seen AFTER 1.5", "ALTER TABLE u EXPIRE seen AFTER",
                     "ALTER TABLE u EXPIRE seen AFTER 1 MONTH",
                     "ALTER TABLE u EXPIRE seen AFTER 99999999999999 DAYS"):
            with self.subTest(text):
                self.assertRaises(kiln.Error, db.sql, text)
        self.assertEqual(expiry_of(db, "u"), kiln.Expiry("seen", 2 * HOUR))
        db.sql("ALTER TABLE u EXPIRE OFF; DROP INDEX by_at0; DROP TABLE t1")

    def test_times_in_a_smaller_unit(self):
        db, now = self.enterContext(kiln.open("db")), int(time.time())
        never = [10 ** 12, 9999999999999, 10 ** 15, 10 ** 18, 1 << 60, 1 << 62]
        due, early = ([(now + offset) * 1000 ** n for n in range(4)] for offset in (-3609, -9))
        for i, (kind, order) in enumerate((("INTEGER", ""), ("REAL", "DESC"), ("", ""),
                                           ("TEXT", ""))):
            db.sql(f"CREATE TABLE t{i}(n, at {kind}); CREATE INDEX by_at{i} ON t{i}(at {order})")
            db.sql(f"ALTER TABLE t{i} EXPIRE at AFTER 1 HOURS")
            with db.write() as txn:
                for n, at in enumerate(never + early + due):
                    txn.sql(f"INSERT INTO t{i} VALUES (?, ?)", (n, at))
        for i in range(4):
            def kept():
                return [n for n, in db.sql(f"SELECT n FROM t{i} ORDER BY n")]
            deadline = time.monotonic() + 60
            while len(kept()) > len(never + early) and time.monotonic() < deadline:
                time.sleep(0.05)
            self.assertEqual(kept(), list(range(len(never + early))))

    def test_a_number_that_has_become_a_date_in_1970_stays(self):
        db, now = self.enterContext(kiln.open("db")), int(time.time())
        with db.write() as txn:
            txn.define_field("until", kiln.Type.DATETIME)
            sessions = txn.container("sessions", create=True)
            txn.define_index("by_until", "sessions", ["until"])
            sessions.add_many([{"until": (now - 9) * 1000 ** n} for n in range(3)])
            self.assertEqual(sessions.expire("until"), kiln.ExpiryCount(due=1, unreadable=2))

    def test_counts(self):
        address, peer = free_addresses(2)
        self.addCleanup(self.enterContext(start_kilnd("node", address, peer, "--new")).kill)
        count = "SELECT kiln_expiry_count('t', 'at', 3600)"
        for target, parts in ("db", 0), (f"kiln://{address}/one", 0), (f"kiln://{address}/two", 2):
            with self.subTest(target), kiln.connect(target, timeout=TIMEOUT) as client:
                client.create(**({"partitions": parts, "copies": 1} if parts else {}))
                client.sql("CREATE TABLE t(at)")
                for _ in range(8):
                    client.sql("INSERT INTO t VALUES (1e9), (unixepoch() - 9000), (unixepoch() - 9)"
                               ", (NULL), (9999999999999), ('yesterday'), ('1/2/2026')")
                self.assertEqual(client.split(Batch().operation("EXPIRYCOUNT", "t", "at", 3600)),
                                 [[16, 24]])
                self.assertRaises(kiln.NotFoundError, client.split,
                                  Batch().operation("EXPIRYCOUNT", "t", "other", 0))
                if parts:
                    for text in (count, f"UPDATE t SET at = ({count})"):
                        with self.assertRaisesRegex(kiln.Error, "kiln_expiry_count"):
                            list(client.sql(text))
                    continue
                self.assertEqual([row[0] for row in client.sql(count)],
                                 ['{"due":16,"unreadable":24}'])
                for wrong in ("'u', 'at', 0", "'t', 'x', 0", "'t', 'at', -1", "NULL, 'at', 0",
                              "'t', 'at', '30d'", "'t', 'at', 1 << 62"):
                    self.assertRaises(kiln.Error, client.sql, f"SELECT kiln_expiry_count({wrong})")

    def test_triggers_and_foreign_keys(self):
        db = self.enterContext(kiln.open("db"))
        db.sql("""CREATE TABLE "a""b"(n INTEGER PRIMARY KEY, at INTEGER, x REFERENCES other);
            CREATE INDEX by_at ON "a""b"(at); CREATE TABLE other(n INTEGER PRIMARY KEY);
            CREATE TABLE quiet(s DEFAULT 'REFERENCES [a"b]' /* REFERENCES [a"b] */);
            CREATE TRIGGER "delete" AFTER INSERT ON "a""b" BEGIN DELETE FROM other; END""")
        for define, undo in (
                ('CREATE TABLE c(p REFERENCES/**/"A""B"(n) ON DELETE CASCADE)', "DROP TABLE c"),
                ('ALTER TABLE quiet ADD p REFERENCES [a"b]', "ALTER TABLE quiet DROP p"),
                ('CREATE TRIGGER g BEFORE DELETE ON `a"b` BEGIN SELECT 1; END', "DROP TRIGGER g")):
            with self.subTest(define):
                db.sql(define)
                with self.assertRaisesRegex(kiln.Error, "both expiry"), db.write() as txn:
                    txn.container('a"b').expire("at")
                db.sql(f'{undo}; ALTER TABLE "a""b" EXPIRE at')
                self.assertRaisesRegex(kiln.Error, "both expiry", db.sql, define)
                db.sql('ALTER TABLE "a""b" EXPIRE OFF')

    def test_client(self):
        address, peer = free_addresses(2)
        self.addCleanup(self.enterContext(start_kilnd("node", address, peer, "--new")).kill)
        for target in "db", f"kiln://{address}/one":
            with self.subTest(target), kiln.connect(target, timeout=TIMEOUT) as client:
                client.create()
                client.sql("CREATE TABLE t(n, at INTEGER); CREATE INDEX by_at ON t(at)")
                client.sql("INSERT INTO t VALUES (1, unixepoch() - 9000), (2, unixepoch() - 99), "
                           "(3, unixepoch() + 9000)")
                client.transact(Batch().expire("t", "at", after=HOUR))
                self.await_rows(client, "t", [2, 3])
                (row,), = (schema["containers"]
                           for schema in client.split(Batch().operation("SCHEMA")))
                self.assertEqual([row[f"expiry_{name}"] for name in ("field", "seconds", "lag")],
                                 [b"at", 3600, 0])
                client.transact(Batch().expire("t", "at"))
                self.await_rows(client, "t", [3])
                client.sql("ALTER TABLE t EXPIRE at AFTER 1 DAY")
                self.assertEqual(client.transact(Batch().accept_clock()), [False])
                client.transact(Batch().expire("t", None))
                client.sql("DROP INDEX by_at")


class Failover(Nodes):
    def test_a_new_leader_continues_and_the_feed_shows_each_delete(self):
        client = self.client
        client.create()
        client.sql("CREATE TABLE t(n INTEGER PRIMARY KEY, at); CREATE INDEX by_at ON t(at); "
                   "ALTER TABLE t EXPIRE at")
        client.transact(Batch().feed("t"))
        with client.watch("t", wait=TIMEOUT) as watcher:
            client.sql("INSERT INTO t VALUES (1, 1e9), (2, unixepoch() + 2), (3, NULL)")
            self.assertEqual([(change.op, change.id) for change in islice(watcher, 4)],
                             [("insert", 1), ("insert", 2), ("insert", 3), ("delete", 1)])
            self.lose(self.addresses.index(client.where(b"k").nodes[0]))
            change = next(watcher)
            self.assertEqual((change.op, change.id), ("delete", 2))
        self.assertEqual([row[0] for row in client.sql("SELECT n FROM t")], [3])
