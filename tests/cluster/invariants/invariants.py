# SPDX-License-Identifier: Apache-2.0
"""Transfers keep the sum of all accounts, and a table's rules hold, whoever reads and writes.

Threads transfer throughout.  Each read is also interrupted after its first value by a transfer,
so a read that changes its state is found without luck.  While partitions split and leaders fail,
a call may fail too, but it must succeed when it is repeated.
"""
import contextlib
import random
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import kiln
from interfaces import ACCOUNTS, ERRORS, Command, interfaces
from kiln import Batch
from nodes import Nodes
from support import SEED, Case

BALANCE = 100
NOTE_SIZE = 4000  # so all rows exceed the 8 MiB of one reply
# A read of one value cannot be interrupted, so only the concurrent transfers disturb it.
REPEATS = {"a sum": 10, "a join": 2, "a batch": 5}
SCHEMA = """
CREATE TABLE accounts(id INTEGER PRIMARY KEY, n INTEGER NOT NULL, note TEXT);
CREATE INDEX by_n ON accounts(n);
CREATE TABLE users(id INTEGER PRIMARY KEY, email TEXT NOT NULL, role TEXT DEFAULT 'guest',
                   cents INTEGER CHECK (cents >= 0));
CREATE TABLE orders(id INTEGER PRIMARY KEY, who INTEGER REFERENCES users);
CREATE TABLE audit(who INTEGER);
CREATE TABLE notes(email TEXT, cents INTEGER);
CREATE TRIGGER audited AFTER INSERT ON users BEGIN INSERT INTO audit VALUES (new.id); END"""
FIRST_USER = """INSERT INTO users VALUES (1, 'a', 'admin', 5)
                ON CONFLICT DO UPDATE SET email = 'a', cents = 5"""

# What each breaks; the statement; the same write of a record.
FORBIDDEN = [
    ("NOT NULL", "INSERT INTO users(cents) VALUES (1)", ("add", "users", None, {"cents": 1})),
    ("NOT NULL in a row that exists", "UPDATE users SET email = NULL WHERE id = 1",
     ("put", "users", 1, {"id": 1, "role": "guest", "cents": 1})),
    ("CHECK", "INSERT INTO users(email, cents) VALUES ('b', -1)",
     ("add", "users", None, {"email": "b", "cents": -1})),
    ("CHECK in a row that exists", "UPDATE users SET cents = -1 WHERE id = 1",
     ("patch", "users", 1, {"cents": -1})),
    ("a foreign key", "INSERT INTO orders(who) VALUES (999999)",
     ("add", "orders", None, {"who": 999999})),
    ("a foreign key, from its parent", "DELETE FROM users WHERE id = 1",
     ("delete", "users", 1, None)),
    ("the list of columns", "INSERT INTO notes(emial) VALUES ('b')",
     ("add", "notes", None, {"emial": "b"})),
]
ALLOWED = {"add": {"cents": -1}, "put": {"cents": -1}, "patch": {"cents": -2}, "delete": None}
BROKEN_ROWS = {
    "a NULL in a NOT NULL column": "users WHERE email IS NULL",
    "a row that fails its CHECK": "users WHERE cents < 0",
    "a row without its DEFAULT": "users WHERE role IS NULL",
    "an orphan": "orders WHERE who NOT IN (SELECT id FROM users)",
    "a row that its trigger has missed": "users WHERE id NOT IN (SELECT who FROM audit)",
}


def transfer_text(source, target):
    return (f"UPDATE accounts SET n = n + CASE id WHEN {source} THEN -7 ELSE 7 END "
            f"WHERE id IN ({source}, {target})")


def key_batch(balances):
    batch = Batch()
    for id, n in balances.items():
        batch.key_put("balances", b"%05d" % id, b"%-200d" % n)
    return batch


def transfer_in_sql(client, draw):
    client.sql(transfer_text(*draw.sample(range(1, ACCOUNTS + 1), 2)))


def transfer_in_records(client, draw):
    source, target = draw.sample(range(1, ACCOUNTS + 1), 2)
    client.transact(Batch().increment("accounts", source, "n", -3)
                    .increment("accounts", target, "n", 3))


def transfer_in_keys(client, draw, id=None):
    """Keys form pairs, each of which keeps its sum."""
    id, amount = id or draw.randrange(1, ACCOUNTS + 1), draw.randrange(1, 1000000)
    client.transact(key_batch({id: BALANCE - amount, ACCOUNTS + 1 - id: BALANCE + amount}))


class Trial:
    """A mixin for test cases.  It collects all faults, so that one run shows each."""

    def prepare(self, target, **options):
        self.target, self.faults, self.is_calm = target, set(), True
        self.writer = self.enterContext(kiln.connect(target))
        self.writer.create(**options)
        self.writer.sql(SCHEMA)
        self.writer.sql(FIRST_USER)
        self.writer.sql("INSERT INTO orders(who) VALUES (1)")
        with self.writer.loader() as loader:
            for id in range(1, ACCOUNTS + 1):
                account = {"id": id, "n": BALANCE, "note": "x" * NOTE_SIZE}
                loader.write(key_batch({id: BALANCE}).put("accounts", id, account))
        self.interfaces = [self.enterContext(contextlib.closing(each))
                           for each in interfaces(target)]

    def must(self, title, work):
        """The call succeeds at once, or after a few failures if the cluster is disturbed."""
        for _ in range(8):
            was_calm = self.is_calm
            try:
                return work()
            except ERRORS as error:
                failure = error
                if was_calm and self.is_calm:
                    break
        self.faults.add(f"{title} fails: {str(failure)[:200]}")

    def sum_check(self, title, read):
        balances = iter(read())
        total = next(balances)
        self.must("a transfer", lambda: self.writer.sql(transfer_text(1, ACCOUNTS)))
        self.must("a batch of keys", lambda: transfer_in_keys(self.writer, self.random, 1))
        if total + sum(balances) != ACCOUNTS * BALANCE:
            self.faults.add(f"{title} has a wrong sum")

    def refusal_check(self, title, write):
        with contextlib.suppress(*ERRORS):
            write()
            self.faults.add(f"{title} is accepted")
            self.writer.sql(FIRST_USER)  # for the next check

    def writes_check(self, tested):
        pair = self.random.sample(range(1, ACCOUNTS + 1), 2)
        self.must(f"{tested.name}: a transfer", lambda: tested.sql(transfer_text(*pair)))
        self.must(f"{tested.name}: an INSERT",
                  lambda: tested.sql("INSERT INTO users(email) VALUES ('c')"))
        for rule, text, record in FORBIDDEN:
            self.refusal_check(f"{tested.name}: SQL that breaks {rule}", lambda: tested.sql(text))
            if tested.record:
                self.refusal_check(f"{tested.name}: a record that breaks {rule}",
                                   lambda: tested.record(*record))
        if not tested.record:
            return
        # This one gets its default and runs its trigger, or is refused.
        with contextlib.suppress(*ERRORS):
            tested.record("add", "users", None, {"email": "d"})
        # The refusals above prove something only if the same calls can succeed.
        for verb, fields in ALLOWED.items():
            def write():
                id = self.writer.add("notes", {"email": "a"})
                tested.record(verb, "notes", id, fields)
            self.must(f"{tested.name}: {verb} without rules", write)

    def steps(self):
        """Each read and the writes of each interface, in a random order."""
        def reading(tested, name):
            title = f"{tested.name}: {name}"
            return lambda: self.must(title, lambda: self.sum_check(title, tested.reads[name]))

        steps = [reading(tested, name) for tested in self.interfaces for name in tested.reads
                 for _ in range(REPEATS.get(name, 1))]
        steps += [lambda tested=tested: self.writes_check(tested) for tested in self.interfaces]
        self.random.shuffle(steps)
        return steps

    @contextlib.contextmanager
    def transfers(self):
        ended = threading.Event()

        def repeat(transfer):
            draw = random.Random(f"{SEED}{transfer.__name__}")
            with kiln.connect(self.target) as client:
                for _ in range(100000):
                    self.must(transfer.__name__, lambda: transfer(client, draw))
                    if ended.wait(0.005):
                        return

        with ThreadPoolExecutor() as pool:
            futures = [pool.submit(repeat, transfer)
                       for transfer in (transfer_in_sql, transfer_in_records, transfer_in_keys)]
            try:
                yield
            finally:
                ended.set()
        for future in futures:
            future.result()

    def trial_run(self, *disturbances):
        """Every step runs on a calm database, and again concurrently with a disturbance."""
        with self.transfers(), ThreadPoolExecutor(1) as pool:
            for step in self.steps():
                step()
            self.is_calm, steps = not disturbances, self.steps()
            for index, disturb in enumerate(disturbances):
                disturbed = pool.submit(disturb)
                for step in steps[index::len(disturbances)]:
                    step()
                disturbed.result()
        for name, rows in BROKEN_ROWS.items():
            count = self.must(name, lambda: list(self.writer.sql(f"SELECT count(*) FROM {rows}")))
            if count != [(0,)]:
                self.faults.add(f"the database has {name}")
        if self.faults:
            self.fail("\n".join([f"{len(self.faults)} faults", *sorted(self.faults)]))


class Directory(Trial, Case):
    def test_invariants(self):
        self.prepare("bank.db")
        self.trial_run()
        Command(self.target).run("check", self.target)


class Cluster(Trial, Nodes):
    def failover(self):
        """Lose the host that leads the first account, and start it again."""
        leader = self.client.where(id=1).nodes[0]
        number = self.addresses.index(leader)
        self.lose(number)
        self.must("a write after a failover", lambda: self.client.sql(transfer_text(1, 2)))
        self.start(number)

    def split(self):
        Command(self.target).run("cluster", "split", ",".join(self.addresses[:3]), "bank")

    def test_replicas(self):
        self.prepare(self.url)
        self.trial_run(self.failover, self.failover)

    def test_partitions(self):
        self.prepare(self.url, partitions=2, copies=3)
        self.trial_run(self.split, self.failover)
        self.assertEqual(self.client.partitions(), 4)


if __name__ == "__main__":
    unittest.main()
