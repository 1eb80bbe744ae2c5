# SPDX-License-Identifier: Apache-2.0
"""Compression, as an option of collections, containers and tables."""
import contextlib
import sqlite3

import kiln
from kiln import Batch
from support import Case
from test_cluster import free_addresses
from test_dbapi import TIMEOUT, start_kilnd

CLAUSE = ", \n\tCONSTRAINT compressed CHECK (1)\n"


def line(n):
    return f"order {n} was shipped from the central warehouse to customer {n % 97}, " * 3


def text_of(db, table):
    (text,), = db.sql("SELECT sql FROM sqlite_master WHERE name = ?", [table])
    return text


class Compression(Case):
    def test_collections_and_containers(self):
        db = self.enterContext(kiln.open("db"))
        with db.write() as txn:
            txn.collection("k", create=True).put_many(
                (b"%06d" % n, line(n).encode()) for n in range(5000))
            txn.container("r", create=True).add_many({"text": line(n)} for n in range(5000))
            self.assertEqual(txn.compression(), kiln.Compression(False, False, 0, 0, 0))
            self.assertRaises(TypeError, txn.collection("k").compress, "off")
            self.assertRaises(kiln.InvalidError, txn.container("r").compress, False, retrain=True)
        for enabled, retrain in (True, False), (True, True), (False, False):
            with db.write() as txn:
                for each in txn.collection("k"), txn.container("r"):
                    each.compress(enabled, retrain=retrain)
            db.wait_for_tasks(timeout=TIMEOUT)
            with db.read() as txn:
                found = [each.compression(exact=True)
                         for each in (txn.collection("k"), txn.container("r"))]
                for info in found:
                    self.assertEqual((info.enabled, info.pending), (enabled, False))
                    self.assertTrue(info.ratio > 3 if enabled else info.ratio == 1, info)
                self.assertEqual(txn.compression(exact=True).stored_bytes,
                                 enabled * sum(info.stored_bytes for info in found))
                self.assertEqual(txn.collection("k")[b"000007"], line(7).encode())
                self.assertRaises(kiln.ReadOnlyError, txn.container("r").compress)

    def is_compressed(self, table):
        with self.db.read() as txn:
            return txn.container(table).compression().enabled

    def test_the_text_of_a_table_follows_its_setting(self):
        for given, shown in (
                ("(a, CONSTRAINT compressed)", f"(a{CLAUSE})"),
                ('(a INT PRIMARY KEY, constraint "COMPRESSED" check(1), UNIQUE (a)) WITHOUT ROWID',
                 f"(a INT PRIMARY KEY, UNIQUE (a){CLAUSE}) WITHOUT ROWID"),
                ("(a -- note)\n, CONSTRAINT compressed)", f"(a{CLAUSE} -- note)\n)"),
                (f"(a{CLAUSE})", f"(a{CLAUSE})")):
            self.db.sql(f"DROP TABLE IF EXISTS t; CREATE TABLE t{given}")
            self.assertTrue(self.is_compressed("t"))
            self.assertEqual(text_of(self.db, "t"), f"CREATE TABLE t{shown}")
            with contextlib.closing(sqlite3.connect(":memory:")) as native:
                native.execute(text_of(self.db, "t"))
        self.db.sql("INSERT INTO t VALUES (1); ALTER TABLE t ADD b DEFAULT 2; "
                    "ALTER TABLE t RENAME a TO c; ALTER TABLE t DROP c; ALTER TABLE t RENAME TO u")
        self.assertTrue(self.is_compressed("u"))
        with self.db.write() as txn:
            txn.container("u").compress(False)
        self.assertNotIn("compressed", text_of(self.db, "u"))

    def test_alter_table(self):
        with self.db.write() as txn:
            txn.container("t", create=True).add({"a": 1})
        for action, expected in ("ADD", True), ("ADD", True), ("DROP", False), ("DROP", False):
            self.db.sql(f"ALTER TABLE t {action} CONSTRAINT compressed")
            self.assertEqual(self.is_compressed("t"), expected)
            self.assertEqual(CLAUSE in text_of(self.db, "t"), expected)
        self.db.sql("SAVEPOINT s; ALTER TABLE t ADD CONSTRAINT compressed CHECK (1); ROLLBACK TO s")
        self.assertFalse(self.is_compressed("t"))
        for text in ("CREATE TABLE u(a TEXT CONSTRAINT compressed)",
                     "CREATE TABLE u(CONSTRAINT compressed)",
                     "ALTER TABLE t ADD b TEXT CONSTRAINT compressed",
                     "ALTER TABLE t ADD CONSTRAINT compressed, b"):
            self.assertRaises(kiln.InvalidError, self.db.sql, text)

    def test_an_ordinary_constraint_may_have_the_name(self):
        self.db.sql("CREATE TABLE t(a, CONSTRAINT compressed CHECK (1 = a))")
        self.assertFalse(self.is_compressed("t"))
        self.assertRaises(kiln.ConstraintError, self.db.sql, "INSERT INTO t VALUES (2)")

    def test_through_a_client(self):
        address, peer = free_addresses(2)
        self.addCleanup(self.enterContext(start_kilnd("node", address, peer, "--new")).kill)
        for target, partitions in (("db", 0), (f"kiln://{address}/one", 0),
                                   (f"kiln://{address}/two", 2)):
            with self.subTest(target), kiln.connect(target, timeout=TIMEOUT) as client:
                def compressed():
                    schema, = client.split(Batch().operation("SCHEMA"))
                    return {row["name"] for row in schema["containers"] + schema["collections"]
                            if row.get("compressed")}

                client.create(partitions, min(partitions, 1))
                client.key_put("k", b"a", b"b")
                client.transact(Batch().define_container("r").compress("r").key_compress("k"))
                self.assertEqual(compressed(), {b"r", b"k"})
                client.transact(Batch().compress("r", False).key_compress("k", False))
                client.sql("CREATE TABLE t(a, CONSTRAINT compressed); CREATE TABLE u(a)")
                self.assertEqual(compressed(), {b"t"})
                self.assertEqual(text_of(client, "t"), f"CREATE TABLE t(a{CLAUSE})")
                client.sql("ALTER TABLE t DROP CONSTRAINT compressed; "
                           "ALTER TABLE u ADD CONSTRAINT compressed")
                self.assertEqual(compressed(), {b"u"})
