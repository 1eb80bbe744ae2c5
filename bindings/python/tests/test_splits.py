# SPDX-License-Identifier: Apache-2.0
"""Splits of partitions on three kilnd, while clients read and write."""
import contextlib
import json
import os
import random
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import kiln
from kiln import Batch
from nodes import PROGRAMS, Nodes

ROUNDS = 30 if os.environ.get("KILN_TEST_LONG") else 2


class Splits(Nodes):
    def setUp(self):
        super().setUp()
        self.client.create(partitions=1, copies=3)
        self.client.transact(
            Batch().define_container("accounts").operation("VERSIONS", "accounts")
            .define_container("orders").define_field("customer", int).define_field("place", int)
            .define_field("n", int).define_field("text", str).partition_key("orders", "customer")
            .define_index("orders", "by_place", "customer", "place", unique=True))

    def kiln(self, *words, status=0):
        done = subprocess.run([PROGRAMS + "kiln", *words], capture_output=True, text=True,
                              timeout=240)
        self.assertEqual(done.returncode, status, done.stderr)
        return done.stdout + done.stderr

    def split(self, name, *options, status=0):
        return self.kiln("cluster", "split", ",".join(self.addresses[:3]), name, *options,
                         status=status)

    def partitions(self):
        with kiln.connect(self.url) as client:
            return client.partitions()

    def fill(self, count, size=100):
        with self.client.loader() as loader:
            for n in range(count):
                loader.add("orders", {"customer": n, "place": 0, "text": "x" * size})

    def orders(self, client=None):
        return list((client or self.client).sql("SELECT rowid, customer, place FROM orders"))

    @contextlib.contextmanager
    def meanwhile(self, *steps):
        """Repeat each step in a thread of its own.  Any error fails the test."""
        ended = threading.Event()

        def repeat(step, draw):
            for _ in range(1000000):
                step(draw)
                if ended.wait(0.001):
                    return

        with ThreadPoolExecutor(len(steps)) as pool:
            futures = [pool.submit(repeat, step, random.Random(n)) for n, step in enumerate(steps)]
            try:
                yield
            finally:
                ended.set()
        for future in futures:
            future.result()

    def test_no_request_fails_and_nothing_changes(self):
        client, keys, added, visits = self.client, {}, {}, [0]
        self.fill(10000)
        before = self.orders()
        client.split(Batch().put("accounts", 1, {"n": 0}))
        for id in range(2, 12):
            client.put("accounts", id, {"n": 100})
        pair = [client.add("orders", {"customer": -1, "place": place}) for place in (1, 2)]

        def transfer(draw):
            source, target = draw.sample(range(2, 12), 2)
            client.transact(Batch().across().increment("accounts", source, "n", -1)
                            .increment("accounts", target, "n", 1))

        def visit(_):
            visits[0] += 1
            self.assertEqual(client.transact(Batch().increment("accounts", 1, "n")), visits)

        def swap(_):
            places = [client.get("orders", id)["place"] for id in pair]
            client.transact(Batch().patch("orders", pair[0], {"place": 0})
                            .patch("orders", pair[1], {"place": places[0]})
                            .patch("orders", pair[0], {"place": places[1]}))

        def order(draw):
            customer = 100000 + len(added)
            added[client.add("orders", {"customer": customer, "place": 0})] = customer

        def change_keys(draw):
            batch, low = Batch(), b"%02d" % draw.randrange(100)
            if draw.random() < 0.2:
                batch.operation("KEYDELETERANGE", "keys", b"[" + low, b"(" + low + b"z")
                for key in [key for key in keys if key.startswith(low)]:
                    del keys[key]
            for _ in range(8):
                key = b"%03d" % draw.randrange(1000)
                keys[key] = b"%d" % draw.getrandbits(32)
                batch.key_put("keys", key, keys[key])
            client.split(batch)

        def read(_):
            self.assertEqual(list(client.sql(
                "SELECT count(*), sum(customer) FROM orders WHERE customer BETWEEN 0 AND 9999")),
                [(10000, 49995000)])
            self.assertEqual(list(client.options(snapshot=True).sql(
                "SELECT sum(n) FROM accounts WHERE rowid > 1")), [(1000,)])
            time.sleep(0.05)

        with self.meanwhile(transfer, transfer, visit, swap, order, change_keys, read):
            self.split("bank")
            client.transact(Batch().define_index("accounts", "by_n", "n"))
            self.assertIn("4 partitions", self.split("bank"))
            self.assertIn("5 partitions", self.split("bank.2"))
        after = {id: customer for id, customer, _ in self.orders()}
        self.assertEqual(after, {**{id: customer for id, customer, _ in before}, **added,
                                 **dict.fromkeys(pair, -1)})
        self.assertEqual(dict(client.key_scan("keys")), keys)
        self.assertEqual(client.get("accounts", 1).version, visits[0] + 1)
        self.assertEqual(len(list(client.search("by_n"))), 11)
        self.assertRaises(kiln.ExistsError, client.add, "orders", {"customer": 7, "place": 0})
        counts = [client.options(partition=n).count("orders") for n in range(5)]
        self.assertEqual(sum(counts), len(after))
        self.assertGreater(min(counts), len(after) / 10)

    def test_unique_values_stay_unique(self):
        client, winners, loaded = self.client, [], []
        client.transact(Batch().define_container("users").define_field("email", str)
                        .define_index("users", "by_email", "email", unique=True))
        self.fill(3000)
        movers = [client.add("users", {"email": f"moved{n}"}) for n in range(6)]

        def register(draw):
            email = f"won{len(winners) + draw.randrange(3)}"
            with contextlib.suppress(kiln.ExistsError):
                winners.append((client.add("users", {"email": email}), email))

        def move(draw):
            batch = Batch().across()
            for id in draw.sample(movers, draw.choice((1, 2))):
                batch.put("users", id, {"email": f"moved{draw.randrange(12)}"})
            with contextlib.suppress(kiln.ExistsError):
                client.transact(batch)

        def load(draw):
            batch = Batch()
            for _ in range(8):
                loaded.append(f"loaded{len(loaded)}")
                batch.add("users", {"email": loaded[-1]})
            if draw.random() < 0.5:
                client.split(batch)
            else:
                with client.loader() as loader:
                    loader.write(batch)
            time.sleep(0.02)

        with self.meanwhile(register, register, move, move, load):
            for _ in range(min(ROUNDS, 4)):
                self.split("bank")
        users = dict(map(tuple, client.sql("SELECT rowid, email FROM users")))
        moved = [users[id] for id in movers]
        self.assertCountEqual(users.values(), {*moved, *loaded, *dict(winners).values()})
        self.assertEqual(len(users), len(moved) + len(loaded) + len(winners))
        for email in moved + random.Random(1).sample(sorted(users.values()), min(len(users), 200)):
            self.assertRaises(kiln.ExistsError, client.add, "users", {"email": email})
        for email in {f"moved{n}" for n in range(12)} - {*moved}:  # no claim was left behind
            client.add("users", {"email": email})

    def test_a_unique_index_is_defined_during_splits(self):
        with self.client.loader() as loader:
            for n in range(20000):
                loader.add("accounts", {"n": n})
        for round in range(ROUNDS):
            self.split(f"bank.{round // 2}", "--background")
            time.sleep(0.03 * (round % 8))
            self.client.transact(Batch().define_index("accounts", "by_n", "n", unique=True))
            self.eventually(lambda: self.partitions() == round + 2)
            for n in range(round, 20000, 499):
                self.assertRaises(kiln.ExistsError, self.client.add, "accounts", {"n": n})
            self.client.transact(Batch().operation("DROPINDEX", "by_n"))

    def test_copies_keep_a_unique_index_that_sql_has_added(self):
        self.client.sql("CREATE TABLE users(id INTEGER PRIMARY KEY, email TEXT)")
        self.client.sql("INSERT INTO users(email) SELECT value FROM json_each('[1,2,3,4,5,6,7,8]')")
        self.client.sql("CREATE UNIQUE INDEX one ON users(email)")
        self.split("bank")
        self.kiln("backup", self.url, "saved")
        self.kiln("restore", self.url + "2", "saved")
        self.kiln("cluster", "create", self.addresses[0], "bank3", "--partitions", "4")
        subprocess.run([PROGRAMS + "kiln", "import", self.url + "3"], check=True,
                       input=subprocess.check_output([PROGRAMS + "kiln", "export", self.url]),
                       stdout=subprocess.DEVNULL)
        for suffix in "", "2", "3":
            with kiln.connect(self.url + suffix, timeout=120) as copy:
                for email in "12345678":
                    self.assertRaises(kiln.ExistsError, copy.add, "users", {"email": email})
                copy.sql("DELETE FROM users WHERE email = '3'")
                copy.sql("INSERT INTO users(email) VALUES ('3')")

    def test_stale_cursors_and_loaders_continue(self):
        self.fill(30000, 300)
        queries = ["SELECT rowid, text FROM orders", "SELECT text, customer FROM orders ORDER BY 2",
                   "SELECT customer, max(text) FROM orders GROUP BY customer"]
        expected = [list(self.client.sql(query)) for query in queries]
        cursors = [iter(self.client.options(stale=True).sql(query)) for query in queries]
        pinned = self.client.sql(queries[0])
        firsts = [next(cursor) for cursor in cursors]
        with self.client.loader() as loader:
            for n in range(20000):
                if n == 5000:
                    self.split("bank")
                    self.split("bank.1")
                loader.write(Batch().key_put("keys", b"%d" % (n % 3000), b"%d" % n)
                             .add("accounts", {"n": n}))
        for first, cursor, rows in zip(firsts, cursors, expected):
            self.assertEqual([first, *cursor], rows)
        self.assertEqual(list(pinned), expected[0])
        self.assertEqual(sorted(n for n, in self.client.sql("SELECT n FROM accounts")),
                         list(range(20000)))
        self.assertEqual(dict(self.client.key_scan("keys")),
                         {b"%d" % (n % 3000): b"%d" % n for n in range(20000)})

    def test_automatic_splits_and_backups(self):
        self.fill(1000)
        self.kiln("backup", self.url, "before")
        self.assertIn("at least 1 MiB", self.split("bank", "--above", "5k", status=1))
        self.assertIn("split above 1", self.split("bank", "--above", "1m"))
        with self.client.loader() as loader:
            for n in range(5000):
                loader.add("orders", {"customer": n, "place": 1, "text": "x" * 500})
        self.eventually(lambda: self.partitions() >= 3)
        self.split("bank", "--above", "0")
        self.kiln("backup", self.url, "after", "--since", "before")
        self.kiln("restore", self.url + "2", "before", "after")
        exported = subprocess.check_output([PROGRAMS + "kiln", "export", self.url])
        self.kiln("cluster", "split", self.addresses[0], "bank2.1")
        with kiln.connect(self.url + "2") as copy:
            self.assertEqual(self.orders(copy), self.orders())
            self.assertEqual(len(list(copy.search("by_place", {"customer": 5}))), 2)
            copy.put("accounts", 1, {})
        self.client.drop()
        self.client.create(partitions=2, copies=3)
        subprocess.run([PROGRAMS + "kiln", "import", self.url], input=exported, check=True,
                       capture_output=True)
        self.assertEqual(self.client.count("orders"), 6000)

    def test_a_snapshot_covers_both_halves(self):
        self.split("bank")
        with self.client.loader() as loader:
            for n in range(40):
                loader.write(Batch().key_put("keys", b"%d" % n, b"%d" % n))
        keys = [key for key, _ in self.client.options(partition=0).key_scan("keys")]
        reads, writes = Batch(), Batch().key_put("keys", keys[0], b"changed")
        for key in keys:
            reads.key_get("keys", key)
            writes.key_get("keys", key)
        with kiln.connect(self.url) as reader, kiln.connect(self.url) as writer:
            self.assertEqual([reader.partitions(), writer.partitions()], [2, 2])
            self.split("bank.0")  # their maps still have the keys in one partition
            with self.assertRaisesRegex(kiln.Error, "snapshot of several partitions cannot write"):
                writer.options(snapshot=True).split(writes)
            self.assertEqual(reader.options(snapshot=True).split(reads), keys)

    def test_a_token_outlives_a_split(self):
        for n in range(100):
            batch = Batch().key_put("keys", b"k", b"%d" % n).operation("TOKEN")
            _, old = self.client.transact(batch)
        self.split("bank")
        stale = self.client.options(stale=True, timeout=10)
        self.assertEqual(stale.transact(Batch().operation("AFTER", old).key_get("keys", b"k"))[1],
                         b"99")
        _, new = self.client.transact(Batch().key_put("keys", b"k", b"new").operation("TOKEN"))
        self.assertGreater(new, old)
        self.assertEqual(stale.transact(Batch().operation("AFTER", new).key_get("keys", b"k"))[1],
                         b"new")

    def test_a_golden_backup_of_split_partitions(self):
        golden = os.environ["KILN_SRC"] + "/tests/golden/backup_set2"
        self.kiln("restore", self.url + "2", golden)
        with kiln.connect(self.url + "2") as copy:
            orders = self.orders(copy)
            self.assertEqual((copy.partitions(), sorted(order[1] for order in orders)),
                             (3, list(range(20))))
            for id, customer, _ in orders:
                self.assertEqual(copy.get("orders", id)["customer"], customer)
            self.assertRaises(kiln.ExistsError, copy.add, "orders", {"customer": 7, "place": 0})

    def test_what_cannot_be_split_keeps_serving(self):
        self.fill(100)
        for id in (1, 2):  # one of them is not in the slot of its key
            self.client.put("orders", id, {"customer": 7, "place": id})
        self.assertRegex(self.split("bank", status=1),
                         "cancelled: the id and the partition key of record [12] in 'orders'")
        self.assertIn("no partition bank.1", self.split("bank.1", status=1))
        self.assertIn("no partitioned database", self.split("other", status=1))
        status = json.loads(self.kiln("cluster", "status", self.addresses[0], "--json"))
        self.assertEqual(status["placement"]["databases"][0]["partitions"], 1)
        self.assertEqual(self.client.split(Batch().delete("orders", 1).delete("orders", 2)), [1, 1])
        self.split("bank", "--background")
        self.split("bank", "--cancel")
        self.client.add("orders", {"customer": 7, "place": 1})
        self.split("bank.0")
        self.assertEqual(self.client.count("orders"), 101)

    def test_nodes_die_during_splits(self):
        self.fill(10000)
        draw, added = random.Random(1), {}

        def order(_):
            customer = 100000 + len(added)
            added[self.client.add("orders", {"customer": customer, "place": 0})] = customer

        before = {id: customer for id, customer, _ in self.orders()}
        with self.meanwhile(order):
            for round in range(ROUNDS):
                self.split(f"bank.{round // 2}", "--background")
                time.sleep(draw.random() / 2)
                self.lose(round % 3)
                self.start(round % 3)
                self.eventually(lambda: self.partitions() == round + 2)
        self.assertEqual({id: customer for id, customer, _ in self.orders()}, {**before, **added})
