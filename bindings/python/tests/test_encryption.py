# SPDX-License-Identifier: Apache-2.0
"""Every way to open an encrypted database takes its secret, and none shows it."""
import asyncio
import contextlib
import copy
import glob
import os
import pickle
import sqlite3
import traceback
from pathlib import Path
from unittest import mock

import kiln
from kiln import BadSecretError, Secret, dbapi
from support import Case
from test_cluster import free_addresses
from test_dbapi import TIMEOUT, start_kilnd

MARKER = "a marker text"
KEY = bytes(range(100, 132))
RIGHT, WRONG = Secret(key=KEY), Secret(key=KEY[::-1])


def fill(db):
    """More than SQLite's cache, in transactions that partitions accept."""
    db.sql("CREATE TABLE big(v TEXT)")
    for first in range(0, 600, 150):
        db.sql(f"""WITH RECURSIVE n(i) AS (SELECT ? UNION ALL SELECT i + 1 FROM n LIMIT 150)
                   INSERT INTO big SELECT printf('%d {MARKER} %.8000c', i * 7919 % 600, 'x')
                   FROM n""", [first])


def value(db):
    return list(db.sql("SELECT v FROM t"))[0][0]


def files_with_marker():
    return [path for path in Path().rglob("*")
            if path.is_file() and MARKER.encode() in path.read_bytes()]


def nameless_files():
    contents = []
    for link in glob.glob("/proc/self/fd/*"):
        with contextlib.suppress(FileNotFoundError):
            if os.readlink(link).endswith("(deleted)") and os.path.isfile(link):
                contents.append(Path(link).read_bytes())
    return contents


class Encryption(Case):
    def create(self, path="db", secret=RIGHT, **options):
        db = self.enterContext(kiln.open(path, secret=secret, rfl_segment_bytes=2 << 20, **options))
        db.sql(f"CREATE TABLE t(v); INSERT INTO t VALUES ('{MARKER}')")
        return db

    def assert_needs(self, path, secret):
        for other in None, WRONG:
            self.assertRaises(BadSecretError, kiln.open, path, secret=other)
        with kiln.open(path, secret=secret) as db:
            self.assertEqual((value(db), db.stat()["encrypted"]), (MARKER, 1))

    def test_each_kind_of_secret(self):
        Path("key").write_text(KEY.hex())
        self.create().close()
        for secret in (Secret(key_file="key"), Secret(key=lambda: bytearray(KEY)),
                       Secret(key_file="missing", fallback=Secret(key=KEY[::-1], fallback=RIGHT))):
            self.assert_needs("db", secret)
        with self.assertRaises(ZeroDivisionError):
            kiln.open("db", secret=Secret(key=lambda: 1 / 0))
        with kiln.open("db", secret=RIGHT) as db:
            db.change_secret(Secret(passphrase="pässword"))
        self.assertRaises(BadSecretError, kiln.open, "db", secret=RIGHT)
        self.assert_needs("db", Secret(passphrase="pässword".encode()))
        self.assertEqual(files_with_marker(), [])
        self.assertRaises(kiln.StateError, self.db.change_secret, RIGHT)

    def test_backup_rescue_and_copy(self):
        other = Secret(key=bytes(range(1, 33)))
        with self.create() as db:
            self.assertTrue(db.backup("backup").encrypted)
            db.copy("same")
            db.copy("other", secret=other)
            self.assertEqual(files_with_marker(), [])
            db.copy("plain", decrypt=True)
        self.assertRaises(BadSecretError, kiln.restore, "restored", "backup")
        self.assertRaises(BadSecretError, kiln.verify_backup, "backup", secret=WRONG)
        self.assertRaises(BadSecretError, kiln.rescue, "db", "rescued", secret=WRONG)
        kiln.verify_backup("backup", secret=RIGHT)
        kiln.restore("restored", "backup", secret=RIGHT)
        self.assertEqual(kiln.rescue("db", "rescued", secret=RIGHT), [])
        for path in "same", "restored", "rescued":
            self.assert_needs(path, RIGHT)
        self.assert_needs("other", other)
        with kiln.open("plain") as db:
            self.assertEqual((value(db), db.stat()["encrypted"]), (MARKER, 0))

    def test_the_default_secret(self):
        Path("key").write_text(KEY.hex())
        script = f"CREATE TABLE t(v); INSERT INTO t VALUES ('{MARKER}')"
        address, = free_addresses(1)
        with mock.patch.dict(os.environ, KILN_KEY_FILE="key"):
            self.create("opened", secret=None).close()
            with kiln.connect("client") as client:
                client.create()
                client.sql(script)
            with contextlib.closing(dbapi.connect("dbapi")) as connection:
                connection.executescript(script)
            with kiln.open_node("node", address, found=True, timeout=TIMEOUT) as node:
                node.lead(timeout=TIMEOUT)
            for path in "opened", "client", "dbapi":
                with kiln.connect(path) as client:
                    self.assertEqual(value(client), MARKER)
        for path in "opened", "client", "dbapi":
            self.assert_needs(path, RIGHT)
        self.assertRaises(BadSecretError, kiln.open_node, "node", address)
        self.assertEqual(files_with_marker(), [])

    def test_a_secret_is_never_shown(self):
        word = "".join(reversed("2retnuh"))  # a traceback has the lines of this file
        secret = Secret(key_file="/key", fallback=Secret(passphrase=word, fallback=RIGHT))
        self.assertEqual(repr(secret), "kiln.Secret(key_file='/key', fallback=kiln.Secret("
                                       "passphrase=..., fallback=kiln.Secret(key=...)))")
        self.assertEqual(copy.deepcopy({"secret": secret}), {"secret": secret})
        files = Secret(key_file="new", fallback=Secret(key_file="old"))
        self.assertEqual(pickle.loads(pickle.dumps(files)), files)
        self.create().close()
        for mistake in (lambda: pickle.dumps(secret), lambda: kiln.open("db", secret=word),
                        lambda: Secret(key=word), lambda: Secret(key=word.encode()),
                        lambda: Secret(passphrase=word + "\0"), lambda: Secret(passphrase=""),
                        lambda: Secret(passphrase=word + "\ud800"), lambda: Secret(word),
                        lambda: Secret(key=KEY, passphrase=word),
                        lambda: kiln.open("db", secret=Secret(passphrase=word)),
                        lambda: dbapi.connect(f"file:db?key={word}", uri=True),
                        lambda: dbapi.connect(":memory:").execute(f"PRAGMA key = '{word}'")):
            with self.assertRaises((TypeError, kiln.Error, dbapi.NotSupportedError)) as caught:
                mistake()
            error = caught.exception
            self.assertNotIn(word, "".join(traceback.format_exception(error))
                             + repr((error, error.__context__)))

    def test_client(self):
        Path("key").write_bytes(KEY)
        with kiln.connect("db", secret=Secret(key_file="key")) as client:
            os.remove("key")
            client.create()
            client.sql(f"CREATE TABLE t(v); INSERT INTO t VALUES ('{MARKER}')")
            for secret in None, WRONG:  # although the process has it open
                self.assertRaises(BadSecretError, kiln.connect, "db", secret=secret)

            async def read():
                async with kiln.aio.connect("db", secret=RIGHT) as second:
                    return await second.count("t")

            self.assertEqual(asyncio.run(read()), 1)
        self.assertRaises(BadSecretError, kiln.connect, "db")
        self.assert_needs("db", RIGHT)
        self.assertRaises(kiln.InvalidError, kiln.connect, self.db, secret=RIGHT)
        with kiln.connect("plain") as client:
            client.create()
            self.assertRaises(kiln.Error, kiln.connect, "plain", secret=RIGHT)

    def test_dbapi(self):
        self.create().close()
        with contextlib.closing(dbapi.connect("db", TIMEOUT, secret=RIGHT)) as connection:
            for secret in None, WRONG:
                with self.assertRaises(sqlite3.DatabaseError) as caught:
                    dbapi.connect("db", secret=secret)
                self.assertIsInstance(caught.exception, BadSecretError)
                self.assertEqual(caught.exception.sqlite_errorname, "SQLITE_NOTADB")
            with contextlib.closing(dbapi.connect("db", secret=Secret(key=KEY))) as second:
                self.assertIs(second._session.database, connection._session.database)
            if (child := os.fork()) == 0:
                try:
                    connection.executescript("INSERT INTO t SELECT v FROM t")
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
            self.assertEqual(connection.execute("SELECT v FROM t").fetchall(), [(MARKER,)] * 2)
        self.assertRaises(dbapi.ProgrammingError, dbapi.connect, self.db, secret=RIGHT)
        self.assertEqual(files_with_marker(), [])

    def test_dbapi_refuses_a_replaced_secret(self):
        for name, old in ("key", RIGHT), ("passphrase", Secret(passphrase="old words")):
            kiln.open(name, secret=old).close()
            with self.subTest(name), contextlib.closing(dbapi.connect(name, secret=old)) as first:
                with mock.patch("kiln._database.open", wraps=kiln.open) as opens:
                    dbapi.connect(name, secret=old).close()
                self.assertEqual(opens.call_count, 1 if name == "key" else 0)
                first._session.database.change_secret(WRONG)
                for _ in range(2):
                    self.assertRaises(BadSecretError, dbapi.connect, name, secret=old)
                dbapi.connect(name, secret=WRONG).close()
                first.executescript("CREATE TABLE t (v)")

    def test_only_a_change_of_the_secret_alters_its_stamp(self):
        stamp = kiln._library.lib.kiln_secret_stamp
        kiln.open("plain").close()
        self.assertEqual([stamp(path) for path in (b"plain", b"missing", None)], [0] * 3)
        with kiln.open("stamped", secret=RIGHT) as db:
            first = stamp(b"stamped")
            with db.write() as txn:
                txn.collection("c", create=True)
            db.checkpoint()
            self.assertEqual(stamp(b"stamped"), first)
            db.change_secret(WRONG)
            self.assertEqual(len({0, first, stamp(b"stamped")}), 3)

    def test_node(self):
        self.create().backup("backup")
        address, = free_addresses(1)
        other = Secret(key=bytes(range(1, 33)))
        with kiln.open_node("node", address, found=True, secret=other, timeout=TIMEOUT) as node:
            node.lead(timeout=TIMEOUT)
            self.assertEqual(value(node.restore_database("shop", "backup", secret=RIGHT)), MARKER)
        self.assertRaises(BadSecretError, kiln.open_node, "node", address)
        self.assertEqual(files_with_marker(), [])

    def assert_spills_encrypted(self, rows):
        with contextlib.closing(rows):
            next(iter(rows))
            files = nameless_files()
            self.assertGreater(sum(map(len, files)), 1 << 20)
            self.assertFalse(any(MARKER.encode() in file for file in files))

    def test_a_sort_spills_no_plain_text(self):
        db = self.create()
        fill(db)
        self.assert_spills_encrypted(db.sql("SELECT v FROM big ORDER BY v || ''"))

    def test_a_client_of_partitions_spills_no_plain_text(self):
        address, peer = free_addresses(2)
        self.addCleanup(self.enterContext(start_kilnd("node", address, peer, "--new")).kill)
        url = f"kiln://{address}/shop"
        self.assertRaises(kiln.InvalidError, kiln.connect, url, secret=RIGHT)
        with kiln.connect(url, timeout=TIMEOUT) as client:
            client.create(partitions=2, copies=1)
            fill(client)
            self.assert_spills_encrypted(client.sql(
                "SELECT a.v FROM big a JOIN big b ON a.v = b.v ORDER BY a.v || b.v"))
            self.assertRaises(kiln.UnsupportedError, client.sql, "PRAGMA rekey = 'x'")
