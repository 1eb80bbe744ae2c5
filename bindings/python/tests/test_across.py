# SPDX-License-Identifier: Apache-2.0
"""Transactions across the partitions of a database on three kilnd."""
import contextlib
import os
import random
import re
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import kiln
from kiln import Batch
from nodes import PROGRAMS, Nodes

ACCOUNTS = range(1, 13)
ROUNDS = 100 if os.environ.get("KILN_TEST_LONG") else 3
TELLER = """
import random, sys, kiln
client = kiln.connect(sys.argv[1])
for n in range(100000):
    a, b = random.sample(range(1, 13), 2)
    try:
        client.transact(kiln.Batch().increment("accounts", a, "n", -3, minimum=0)
                        .increment("accounts", b, "n", 3).add("log", {"a": a, "b": b}).across())
        print(flush=True)
    except (kiln.ConflictError, kiln.InDoubtError):
        pass
"""


def transfer(source, target, amount=3):
    return (Batch().increment("accounts", source, "n", -amount, minimum=0)
            .increment("accounts", target, "n", amount)
            .add("log", {"a": source, "b": target}).across())


def command(address, *words, first=()):
    """The reply to a command of the Redis protocol, on one line."""
    host, port = address.split(":")
    request = b""
    for each in filter(None, (first, words, ["QUIT"])):
        request += b"*%d\r\n" % len(each)
        request += b"".join(b"$%d\r\n%s\r\n" % (len(word), word.encode()) for word in each)
    with socket.create_connection((host, int(port)), timeout=60) as connection:
        connection.sendall(request)
        with connection.makefile("rb") as replies:
            return " ".join(replies.read().decode().split()[:-1])


def printed_sum(text):
    return sum(map(int, re.findall(r'"n":(\d+)', text)))


class Across(Nodes):
    def setUp(self):
        super().setUp()
        self.client.create(partitions=4, copies=3)
        self.client.transact(Batch().define_container("accounts").define_container("log"))
        batch = Batch().across()
        for account in ACCOUNTS:
            batch.put("accounts", account, {"n": 100})
        self.client.transact(batch)

    def balances(self):
        batch = Batch().across()
        for account in ACCOUNTS:
            batch.get("accounts", account)
        return [record["n"] for record in self.client.transact(batch)[1:]]

    def audit(self):
        expected = dict.fromkeys(ACCOUNTS, 100)
        balances = self.balances()
        for source, target in self.client.sql("SELECT a, b FROM log"):
            expected[source] -= 3
            expected[target] += 3
        self.assertEqual(balances, list(expected.values()))

    def test_replies_errors_and_request_ids(self):
        client = self.client
        left, right, id, _ = client.transact(transfer(1, 2))
        self.assertEqual((left, right, client.get("log", id)["b"]), (97, 103, 2))
        self.assertRaisesRegex(kiln.ConflictError, r"operation 1 .* -903, which is below 0",
                               client.transact, transfer(1, 2, 1000))
        self.assertRaisesRegex(kiln.NotFoundError, "operation 2 ", client.transact, transfer(1, 98))
        self.assertRaisesRegex(kiln.InvalidError, "CROSSPARTITION", client.transact,
                               transfer(1, 2).count("log"))
        self.assertEqual(client.transact(Batch().increment("accounts", 1, "visits").across()
                                         .increment("accounts", 2, "visits", 5)), [1, None, 5])
        large = Batch().across()
        for id in range(100, 1101):
            large.delete("accounts", id)
        client.transact(large)

        # A repetition returns the first reply, whether or not its prepare would succeed again.
        for sequence, condition in enumerate(["KEYEXPECT c {2}k ABSENT", "KEYGET c {2}other"], 1):
            words = f"""KILN.ONCE me {sequence} KILN.TXN bank ACROSS INCREMENT accounts 3 n -3 0
                INCREMENT accounts 4 n 3 0 ADD log {{"a":3,"b":4}} {condition} KEYPUT c {{2}}k v"""
            self.assertNotEqual(client.where(b"{2}k").partition, 3)
            replies = [command(address, *words.split()) for address in self.addresses[:3]]
            self.assertIn(f"*6 +OK :{100 - 3 * sequence} :{100 + 3 * sequence} ", replies[0])
            self.assertEqual(replies, replies[:1] * 3)

        # A part whose client has died is aborted without a further request.
        words = "KILN.TXN bank.1 DELETE accounts 1 PREPARE 0".split()
        self.eventually(lambda: any(command(address, *words).startswith("*2 :1 ")
                                    for address in self.addresses[:3]))
        self.assertEqual(client.get("accounts", 1)["n"], 97)
        self.audit()

    def test_totals_hold_under_contention_and_kills(self):
        def work(seed):
            choose = random.Random(seed)
            for _ in range(10):
                self.client.transact(transfer(*choose.sample(ACCOUNTS, 2)))
                self.assertEqual(sum(self.balances()), 1200)

        with ThreadPoolExecutor(4) as pool:
            done = pool.map(work, range(4))
            self.client.transact(Batch().define_field("a", int).define_index("log", "by_a", "a"))
            list(done)
        self.assertEqual(self.client.count("log"), 40)
        for number in range(ROUNDS):
            tellers = [self.enterContext(subprocess.Popen(
                [sys.executable, "-c", TELLER, self.url], stdout=subprocess.PIPE,
                env=dict(os.environ, PYTHONPATH=os.pathsep.join(sys.path)))) for _ in range(3)]
            for teller in tellers:
                self.addCleanup(teller.kill)
            for teller in tellers:
                self.assertEqual(teller.stdout.readline(), b"\n")
            self.lose(number % 3)
            for process in tellers:
                process.kill()
                process.wait()
            self.start(number % 3)
            self.assertEqual(sum(self.balances()), 1200)
        self.audit()

    @contextlib.contextmanager
    def transferring(self):
        def work(seed):
            choose = random.Random(seed)
            while not stop.is_set():
                with contextlib.suppress(kiln.ConflictError):
                    self.client.transact(transfer(*choose.sample(ACCOUNTS, 2)))

        stop = threading.Event()
        with ThreadPoolExecutor(3) as pool:
            done = pool.map(work, range(3))
            try:
                yield
            finally:
                stop.set()
            list(done)

    def run_kiln(self, *words):
        return subprocess.run([PROGRAMS + "kiln", *words], capture_output=True,
                              text=True, check=True).stdout

    def test_every_snapshot_balances(self):
        def gateway(*words):
            return command(self.addresses[1], *words)

        client, total = self.client, "SELECT sum(n) FROM accounts"
        self.client.transact(Batch().define_index("accounts", "by_n", "n"))
        gets = Batch()
        for account in ACCOUNTS:
            gets.get("accounts", account)
        # Two tables, each read several times: a balance is 100 plus what its transfers have moved.
        agreeing = """SELECT 100 * count(*) FROM accounts WHERE n = 100 + 3 * (
            (SELECT count(*) FROM log WHERE b = accounts.rowid) -
            (SELECT count(*) FROM log WHERE a = accounts.rowid))"""
        halves = f"{total} WHERE rowid < 7; {total} INDEXED BY by_n WHERE rowid >= 7"
        readers = [
            lambda: list(client.sql(total))[0][0],
            lambda: list(client.sql(agreeing))[0][0],
            lambda: sum(record["n"] for record in client.split(gets)),
            lambda: sum(record["n"] for record in client.transact(gets)),
            lambda: list(client.sql(total + " INDEXED BY by_n"))[0][0],
            lambda: sum(int(n) for n in re.findall(r"\d+", self.run_kiln("sql", self.url, halves))),
            lambda: sum(record["n"] for record in client.search("by_n")),
            lambda: sum(record["n"] for record in client.query("accounts")),
            lambda: printed_sum(gateway("KILN.TXN", "bank", "SCAN", "accounts", "1", "99")),
            lambda: int(re.search(r":(\d+)", gateway("KILN.SQL", "bank", total))[1]),
            lambda: int(self.run_kiln("sql", self.url, total, "--csv").split()[-1]),
            lambda: printed_sum(self.run_kiln("record", "dump", self.url, "accounts")),
        ]
        self.client.transact(transfer(1, 2))
        with self.transferring(), ThreadPoolExecutor(2) as pool:
            for _ in range(3 * ROUNDS):
                sums = list(pool.map(lambda read: read(), readers))
                self.assertEqual(sums, [1200] * len(readers))
        self.assertGreater(client.count("log"), 1)
        self.assertRaisesRegex(kiln.InvalidError, "cannot write",
                               client.options(snapshot=True).split,
                               Batch().get("accounts", 1).delete("accounts", 2))
        self.assertRaisesRegex(kiln.InvalidError, "cannot name a node", self.client.options(
            snapshot=True, stale=True, node=self.addresses[0]).count, "log")
        client.options(snapshot=True).transact(transfer(2, 1, 0))  # a write ignores the option
        self.check_cursors()

    def check_cursors(self):
        """The table is longer than a partition's page, and than a node's reply."""
        def fill(client):
            client.transact(Batch().define_container("big").define_field("v", str))
            for first in range(1, 201, 20):
                batch = Batch()
                for id in range(first, first + 20):
                    batch.put("big", id, {"v": "x" * 60000})
                client.split(batch)
            return client

        whole = self.enterContext(kiln.connect(self.url.replace("bank", "whole"), timeout=120))
        whole.create()
        local = self.enterContext(kiln.connect(self.db))
        for client in map(fill, (whole, local, self.client)):
            rows = client.sql("SELECT rowid, v FROM big")
            self.assertEqual(next(rows)[0], 1)
            client.delete("big", 200)
            self.assertEqual([id for id, _ in rows], list(range(2, 201)))
            client.key_put("c", b"k", b"v")
            self.assertEqual(list(client.key_scan("c")), [(b"k", b"v")])

        # A cursor whose nodes have restarted must not continue with a newer state.
        rows = client.sql("SELECT rowid, v FROM big")
        for number in range(3):
            self.nodes[number].kill()
            self.nodes[number].wait()
            self.start(number)
        self.assertEqual(client.count("big"), 199)
        self.assertRaisesRegex(kiln.ConflictError, "the snapshot has lost partition", list, rows)
