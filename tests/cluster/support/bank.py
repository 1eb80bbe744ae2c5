# SPDX-License-Identifier: Apache-2.0
"""The workload and checks of tests/sim/cluster/sim_bank.h, for real processes.

Accounts and lists are the objects, and each write raises an object's version by one.  Each
transaction that writes also adds its receipt.  A teller logs a transaction before it sends it, and
again with its outcome, so the history survives its death.
"""
import collections
import glob
import graphlib
import json
import math
import os
import random
import threading
import time

from kiln import Batch, ConflictError, InDoubtError, TimedOutError, connect

UNIT, OPENING = 100000, 50  # an account stores its balance times UNIT, plus its version
LISTS = ["l%d" % n for n in range(4)]


def bank_open(client, directory, accounts=8):
    """The directory gets the accounts' ids and the tellers' logs."""
    client.transact(Batch().define_container("item").define_container("note")
                    .define_field("owner", int).define_field("n", int).define_field("txn", str)
                    .partition_key("item", "owner"))
    batch = Batch()
    for owner in range(accounts):
        batch.add("item", {"owner": owner, "n": OPENING * UNIT})
    for name in LISTS:
        batch.key_put("lists", name.encode(), b"")
    os.mkdir(directory)
    with open(directory + "/accounts", "w") as file:
        json.dump(client.split(batch)[:accounts], file)


def accounts_of(directory):
    with open(directory + "/accounts") as file:
        return [str(id) for id in json.load(file)]


def state_of(name, stored):
    """The version and the value of an object."""
    if name in LISTS:
        return stored.count(b","), stored.decode()
    return divmod(stored, UNIT)[::-1]


class Teller:
    def __init__(self, url, name, directory, timeout):
        self.client, self.name, self.count = connect(url, timeout=timeout), name, 0
        self.directory, self.accounts = directory, accounts_of(directory)
        self.random = random.Random(os.environ.get("KILN_SEED", "1") + directory + name)
        self.file = os.open("%s/%s.log" % (directory, name), os.O_WRONLY | os.O_CREAT | os.O_EXCL)
        self.lists, self.seconds = dict.fromkeys(LISTS, ""), 0

    def log(self, txn):
        os.write(self.file, json.dumps(txn).encode() + b"\n")

    def batch_build(self, txn, used):
        """Returns the batch, and the object of each reply."""
        batch, objects = Batch(), []
        for name in used:
            if name in LISTS and name in txn["writes"]:  # no operation appends
                text = self.lists[name] + txn["name"] + ","
                batch.operation("KEYEQUALS", "lists", name, self.lists[name])
                batch.key_put("lists", name.encode(), text.encode())
                txn["states"][name] = state_of(name, text.encode())
                objects += [None, None]
                continue
            if name in LISTS:
                batch.key_get("lists", name.encode())
            elif name in txn["writes"]:
                batch.increment("item", int(name), "n", txn["writes"][name] * UNIT + 1, minimum=0)
            else:
                batch.get("item", int(name))
            objects.append(name)
        if txn["writes"] and len(used) > 1 and self.random.random() < 0.5:
            batch.add("item", {"owner": self.random.randrange(1 << 20), "txn": txn["name"]})
        elif txn["writes"]:
            batch.add("note", {"txn": txn["name"]})
        return batch.across() if len(used) > 1 else batch, objects

    def transact(self, used, written=()):
        """The written accounts exchange money.  Returns whether it has succeeded."""
        self.count += 1
        txn = {"name": "%s.%d" % (self.name, self.count), "outcome": "in doubt", "states": {},
               "writes": dict.fromkeys(written, 0), "end": math.inf, "begin": time.monotonic()}
        payers = [name for name in written if name not in LISTS]
        for name in payers[1:]:
            txn["writes"][name] = self.random.randint(-30, 30)
            txn["writes"][payers[0]] -= txn["writes"][name]
        batch, objects = self.batch_build(txn, self.random.sample(used, len(used)))
        self.log(txn)
        try:
            replies = self.client.transact(batch)
        except InDoubtError:
            return False
        except (ConflictError, TimedOutError) as error:
            self.log({**txn, "outcome": "timed out" if type(error) is TimedOutError else "refused"})
            return False
        txn.update(outcome="acknowledged", end=time.monotonic())
        self.seconds = txn["end"] - txn["begin"]
        for name, reply in zip(objects, replies):
            if name is not None:
                is_record = name not in LISTS and name not in written
                txn["states"][name] = state_of(name, reply["n"] if is_record else reply)
        self.lists.update({name: txn["states"][name][1] for name in used if name in LISTS})
        self.log({**txn, "receipt": replies[len(objects)]} if written else txn)
        return True

    def step(self):
        accounts = self.random.sample(self.accounts, self.random.randint(2, 3))
        lists = self.random.sample(LISTS, self.random.randint(1, 2))
        kind = self.random.randrange(8)
        if kind == 0:
            self.transact([self.random.choice(accounts + lists)])
        elif kind == 1:
            self.transact(accounts + lists)
        elif kind <= 3:
            self.transact(lists) and self.transact(lists + accounts[:1], lists)
        else:
            self.transact(accounts + lists[:kind % 2], accounts)

    def work(self, step, pause=0.06):
        """Until the file `closed` exists."""
        while not os.path.exists(self.directory + "/closed"):
            step()
            time.sleep(self.random.uniform(0, 2 * pause))

    def suffer(self, number):
        """Get this signal at some point of a transfer."""
        for _ in range(2):  # to connect, and to learn how long it takes
            self.transact(self.accounts[:4], self.accounts[:4])
        timer = threading.Timer(self.random.uniform(0.2, 0.9) * min(self.seconds, 0.03), os.kill,
                                (os.getpid(), number))
        timer.start()
        self.transact(self.accounts[:4], self.accounts[:4])
        timer.join()


# ---- checks ----

def census(client, directory, name, begin, end):
    """Read a database that does not change, as one transaction which ran from `begin` to `end`."""
    txn = {"name": name, "outcome": "acknowledged", "writes": {}, "begin": begin, "end": end}
    records = [*client.query("item"), *client.query("note")]
    stored = [(str(record.id), record["n"]) for record in records if "txn" not in record]
    stored += [(key.decode(), value) for key, value in client.key_scan("lists")]
    assert sorted(dict(stored)) == sorted(accounts_of(directory) + LISTS), (name, stored)
    txn["states"] = {each: state_of(each, value) for each, value in stored}
    txn["receipts"] = {record["txn"]: record.id for record in records if "txn" in record}
    assert len(records) + len(LISTS) == len(txn["states"]) + len(txn["receipts"]), "a duplicate"
    return txn


def balance_check(snapshot, book, last):
    """Each object shows exactly the transactions whose receipts the snapshot has."""
    assert snapshot["receipts"].items() <= last["receipts"].items(), "a receipt or its id changed"
    for name, (version, value) in snapshot["states"].items():
        amounts = [book[txn]["writes"][name] for txn in snapshot["receipts"]
                   if name in book[txn]["writes"]]
        assert version == len(amounts) and (name in LISTS or value == OPENING + sum(amounts)), (
            "%s does not balance" % snapshot["name"], name, version, value, amounts)


def order_check(history, last):
    """The versions of each object and real time must have no cycle together."""
    before = {txn["name"]: {other["name"] for other in history if other["end"] < txn["begin"]}
              for txn in history}
    for name, (_, final) in last["states"].items():
        users = sorted((txn["states"][name][0], name not in txn["writes"], txn["name"],
                        txn["states"][name][1], txn["writes"].get(name))
                       for txn in history if name in txn["states"])
        for index, (version, reads, txn, value, amount) in enumerate(users):
            assert final.startswith(value) if name in LISTS else value >= 0, (name, txn, value)
            before[txn].update(other[2] for other in users[:index] if other[:2] < (version, reads))
            previous = users[index - 1] if index > 0 else [-2]
            if previous[0] == version:
                assert reads and value == previous[3], (name, previous, users[index])
            elif previous[0] == version - 1 and not reads and name not in LISTS:
                assert value == previous[3] + amount, (name, previous, users[index])
    graphlib.TopologicalSorter(before).prepare()  # CycleError names the transactions


def history_check(url, directory, snapshots):
    """All tellers have ended.  Returns how many transactions had each outcome."""
    auditor = Teller(url, "auditor", directory, 60)
    for name in auditor.accounts + LISTS:  # a write waits for any lock
        assert auditor.transact([name]) and auditor.transact([name], [name]), "a lock is left"
    last = census(auditor.client, directory, "last", time.monotonic(), math.inf)
    auditor.client.close()
    os.close(auditor.file)
    book, tally = {}, collections.Counter()
    for path in glob.glob(directory + "/*.log"):
        with open(path) as file:
            book.update((txn["name"], txn) for txn in map(json.loads, file))
    for name, txn in book.items():
        found = last["receipts"].get(name)
        assert txn["outcome"] == "in doubt" or found == txn.get("receipt"), (txn, found)
        if txn["outcome"] == "in doubt":
            txn["outcome"] = "in doubt, and committed" if found else "in doubt, and lost"
        tally[txn["outcome"]] += 1
    for snapshot in [*snapshots, last]:
        balance_check(snapshot, book, last)
    order_check([txn for txn in book.values() if txn["outcome"] == "acknowledged"
                 or txn["name"] in last["receipts"]] + [*snapshots, last], last)
    return tally
