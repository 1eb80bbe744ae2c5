# SPDX-License-Identifier: Apache-2.0
"""Statements and commands that keep working as partitions, tables and transactions grow."""
import contextlib
import socket
import sqlite3
import struct
import subprocess

import kiln
import kiln.dbapi
from kiln import Batch
from nodes import OneNode
from test_across import PROGRAMS

GREATER = 5  # KILN_OP_GT
NUMBERS = "WITH c(n) AS (SELECT ? UNION ALL SELECT n + 1 FROM c LIMIT ?) "
PEOPLE = """CREATE TABLE people(id INTEGER PRIMARY KEY, email TEXT UNIQUE, n INTEGER DEFAULT 0,
                                login TEXT UNIQUE COLLATE NOCASE, a INTEGER, b BLOB, UNIQUE (a, b));
            CREATE TABLE log(what TEXT)"""


def reply_read(replies):
    line = replies.readline()[:-2]
    if line[:1] == b"*":
        return [reply_read(replies) for _ in range(int(line[1:]))]
    if line[:1] == b"$":
        return replies.read(int(line[1:]) + 2)[:-2] if line != b"$-1" else None
    return int(line[1:]) if line[:1] == b":" else line.decode()


class Growth(OneNode):
    options = "--cache", "64m", "--election", "2s"

    def create(self, partitions):
        self.url = f"kiln://{self.address}/shop"
        self.client = self.database(self.url, partitions)

    def connect(self):
        return self.enterContext(contextlib.closing(
            kiln.dbapi.connect(self.url, isolation_level=None)))

    def rows(self, text, *values):
        return [tuple(row) for row in self.client.sql(text, values)]

    def ask(self, *words):
        host, port = self.address.split(":")
        words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        with socket.create_connection((host, int(port)), timeout=60) as connection:
            connection.sendall(b"*%d\r\n" % len(words)
                               + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
            with connection.makefile("rb") as replies:
                return reply_read(replies)

    def commands(self):
        return int(self.ask("INFO", "stats").split(b"total_commands_processed:")[1].split()[0])

    def requests(self, text, values_of):
        """The least number of commands that the node gets for one of several runs."""
        counts = []
        for run in range(5):
            before = self.commands()
            self.rows(text, *values_of(run))
            counts.append(self.commands() - before - 1)
        return min(counts)

    def fill(self, table, count, value):
        for first in range(1, count + 1, 500):
            self.client.sql(NUMBERS + f"INSERT INTO {table} SELECT n, 0, {value} FROM c",
                            [first, min(500, count + 1 - first)])

    def test_unique_values_cost_the_same_in_many_partitions(self):
        self.create(70)
        self.client.sql(PEOPLE)
        upsert = "INSERT INTO people(email) VALUES (?) ON CONFLICT(email) DO UPDATE SET n = n + 1"
        for text, values_of in [
            (upsert, lambda run: [f"{run}@x"]),
            (upsert, lambda run: [f"{run}@x"]),
            ("UPDATE people SET login = ?1, a = ?2, b = x'01' WHERE email = ?1",
             lambda run: [f"{run}@x", run]),
            ("UPDATE people SET n = n + 1 WHERE login = ?", lambda run: [f"{run}@X"]),
            ("UPDATE people SET n = n + 1 WHERE a = ? AND b = x'01'", lambda run: [run]),
            ("UPDATE people SET n = n + 1 WHERE email IN (?, 'none')", lambda run: [f"{run}@x"]),
            ("SELECT n FROM people WHERE email = ?", lambda run: [f"{run}@x"]),
            ("SELECT n FROM people WHERE login = ?", lambda run: [f"{run}@X"]),
            ("SELECT n FROM people WHERE email = ?", lambda run: ["none"]),
        ]:
            with self.subTest(text):
                self.assertLess(self.requests(text, values_of), 25)
        self.assertEqual(self.rows("SELECT count(*), min(n), max(n) FROM people"), [(5, 4, 4)])
        for condition, count in [("email = '3@x'", 1), ("email = '3@X'", 0), ("login = '3@X'", 1),
                                 ("email = '3@X' COLLATE NOCASE", 1), ("a = 3.0 AND b = x'01'", 1),
                                 ("a = '3' AND b = x'01'", 1), ("email IN ('1@x', '2@x', '')", 2),
                                 ("email = '1@x' OR login = '2@x'", 2), ("email = NULL", 0),
                                 ("login = '3@X' COLLATE BINARY", 0),
                                 ("email = '1@x' AND n = 0", 0)]:
            with self.subTest(condition):
                self.assertEqual(self.rows(f"SELECT count(*) FROM people WHERE {condition}"),
                                 [(count,)])
                self.assertEqual(
                    self.client.sql(f"UPDATE people SET n = n WHERE {condition}").changes, count)

        # These read or write every partition.
        self.assertEqual(self.client.sql("UPDATE people SET n = 0 WHERE n > 0").changes, 5)
        batch = Batch().across()
        for id in range(1001, 2501):
            batch.put("log", id, {"what": "x"})
        self.assertEqual(len(self.client.transact(batch)), 1501)

    def test_a_value_that_was_absent_must_stay_absent(self):
        self.create(4)
        self.client.sql(PEOPLE)
        ours = self.connect()
        for number in range(8):  # so that the owner is sometimes the partition that is written
            for write in "INSERT INTO log VALUES ('x')", "INSERT INTO people(email) VALUES (:e)":
                for other, conflicts in (f"{number}@x", True), ("other", False):
                    self.client.sql("DELETE FROM people")
                    ours.execute("BEGIN")
                    ours.execute("DELETE FROM people WHERE email = ?", [f"{number}@x"])
                    ours.execute(write, {"e": f"{number}@x"})
                    self.client.sql("INSERT INTO people(id, email) VALUES (-1, ?)", [other])
                    with (self.assertRaisesRegex(sqlite3.OperationalError, "conflicts") if conflicts
                          else contextlib.nullcontext()):
                        ours.execute("COMMIT")

    def test_a_large_read_conflicts_only_with_its_rows(self):
        self.create(2)
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, late INTEGER, v);"
                        "CREATE TABLE log(what TEXT)")
        self.fill("t", 1500, "NULL")
        ours = self.connect()
        for change, conflicts in [
            ("UPDATE t SET v = 1 WHERE id BETWEEN 10 AND 900", False),
            ("UPDATE t SET late = 1 WHERE id = 7; UPDATE t SET late = 0 WHERE id = 7", False),
            ("INSERT INTO log VALUES ('x')", False),
            ("UPDATE t SET late = 1 WHERE id = 7", True),
            ("UPDATE t SET late = 1 WHERE id IN (7, 8)", True),
            ("INSERT INTO t VALUES (9000, 1, 0)", True),
            ("UPDATE t SET late = 0 WHERE id = 2", True),
            ("DELETE FROM t WHERE id = 1", True),
        ]:
            with self.subTest(change):
                self.client.sql("DELETE FROM t WHERE late > 0;"
                                "REPLACE INTO t VALUES (1, 1, 0), (2, 1, 0), (7, 0, 0), (8, 0, 0)")
                ours.execute("BEGIN")
                # No replay can hide a conflict, because it keeps only 8 MiB of random values.
                ours.execute("SELECT " + "length(randomblob(1e6)), " * 9 + "random()")
                ours.execute("INSERT INTO log SELECT count(*) FROM t WHERE late > 0")
                self.client.sql(change)
                with (self.assertRaisesRegex(sqlite3.OperationalError, "conflicts") if conflicts
                      else contextlib.nullcontext()):
                    ours.execute("COMMIT")

    def test_a_large_read_is_checked_without_a_second_scan(self):
        self.create(1)
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, late INTEGER, v)")
        self.fill("t", 5000, "NULL")
        # The filter: the table's second field has a value above 0.
        field = next(number for number in range(1, 9) if self.ask(
            "KILN.TXN", "shop.0", "SQLREAD", "t", "", self.filter(number, -1), "") != [b""]
            and self.ask("KILN.TXN", "shop.0", "SQLREAD", "t", "", self.filter(number, 0),
                         "") == [b""])
        late = self.filter(field, 0)

        def examined(bookmark):
            return self.ask("KILN.TXN", "shop.0", "SQLREAD", "t", "", late, bytes(8) + bookmark,
                            "DELETE", "t", 99999)[0]

        records, rest, bookmark = self.ask("KILN.TXN", "shop.0", "SQLREAD", "t",
                                           struct.pack("<I", 1000), late, "")[0]
        self.assertEqual((records, rest, len(bookmark)), (b"", b"", 16))
        self.assertEqual(examined(bookmark), 0)
        for _ in range(12):  # more writes than a journal keeps for nothing
            batch = Batch()
            for id in range(1, 301):
                batch.increment("t", id, "v", 1)
            self.client.transact(batch)
        self.assertLess(examined(bookmark), 1000)
        self.assertGreaterEqual(examined(b""), 5000)
        self.client.transact(Batch().define_container("other"))  # a commit that is no batch
        self.assertGreaterEqual(examined(bookmark), 5000)

    @staticmethod
    def filter(field, bound):
        return struct.pack("<BBBBBBq", 1, GREATER, 0, 1, field, 2, bound)

    def test_reads_and_commands_take_pages(self):
        self.create(2)
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, late INTEGER, v BLOB);"
                        "CREATE TABLE log(what TEXT)")
        for id in range(1, 25):
            self.client.sql("INSERT INTO t VALUES (?, 0, zeroblob(800000))", [id])
        self.client.sql("INSERT INTO log SELECT count(*) || ' ' || sum(length(v)) FROM t")
        self.assertEqual(self.rows("SELECT what FROM log"), [("24 19200000",)])
        done = subprocess.run([PROGRAMS + "kiln", "record", "get", self.url, "t",
                               *map(str, range(1, 25))], capture_output=True, timeout=120)
        self.assertEqual((done.stderr, len(done.stdout.splitlines())), (b"", 24))
        self.assertEqual(self.client.sql("DELETE FROM t WHERE late = 0").changes, 24)

    def test_a_statement_may_bring_its_own_time_limit(self):
        self.create(1)
        self.assertIn("time limit of 30 ms", self.ask(
            "KILN.SQL", "shop.0", "/*within 30*/" + NUMBERS + "SELECT count(*) FROM c",
            "INT", 1, "INT", -1))

    def test_an_owner_takes_more_claims_than_a_batch_has_bytes(self):
        self.create(2)
        self.client.transact(Batch().define_container("c").define_field("k", int)
                             .define_index("c", "one_k", "k", unique=True))
        batch = Batch().across()
        for id in range(1, 161):
            batch.put("c", id, {"k": list(range(1000 * id, 1000 * id + 1000))})
        self.client.transact(batch)
        self.assertRaises(kiln.ExistsError, self.client.put, "c", 500, {"k": 160999})

    def test_a_part_above_the_limit_locks_nothing(self):
        self.create(2)
        self.client.transact(Batch().define_container("c").define_field("v", str))
        self.client.put("c", 1, {})
        for home, other in (1, 2), (2, 1):
            before = self.commands()
            with self.assertRaisesRegex(kiln.TooBigError, "the limit is 2 MiB"):
                self.client.transact(Batch().across().put("c", home, {"v": "x" * ((2 << 20) - 200)})
                                     .put("c", other, {}))
            self.assertEqual(self.commands(), before + 1)
