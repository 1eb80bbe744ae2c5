# SPDX-License-Identifier: Apache-2.0
"""See long_partition_faults.sh.

Each transaction adds a record and puts a key.  Adding is not idempotent, so a retry that took
effect twice leaves two records.
"""
import collections
import glob
import os
import random
import threading
import time

from kiln import Batch, InDoubtError, TimedOutError, connect
from routed_nodes import (ADDRESSES, ZONES, cluster_form, isolate, kill, kiln, mute, pause, soon,
                          status)

ROUNDS = int(os.environ.get("KILN_FAULT_ROUNDS", "100"))
RANDOM = random.Random(int(os.environ.get("KILN_SEED", "1")))
PARTITIONS, WRITERS = 12, 4
COUNTS = {"acknowledged": [1], "in doubt": [0, 1], "without effect": [0]}
CLIENT = connect("kiln://%s/shop" % cluster_form("abcabca"))


class Writer(threading.Thread):
    """Short timeouts make some outcomes unknown, and long ones make the client retry."""

    def __init__(self, first):
        super().__init__(daemon=True)
        self.next, self.running, self.outcomes = first, True, {}

    def run(self):
        while self.running:
            batch = Batch().add("ledger", {"n": self.next, "pad": "x" * 200})
            try:
                CLIENT.options(timeout=0.2 if self.next // WRITERS % 2 else 10).transact(
                    batch.key_put("marks", b"%d" % self.next, b""))
                self.outcomes[self.next] = "acknowledged"
            except InDoubtError:
                self.outcomes[self.next] = "in doubt"
            except TimedOutError:
                self.outcomes[self.next] = "without effect"
            self.next += WRITERS
            time.sleep(0.005)


def moves_in_flight():
    """Returns the status and its moving partitions.  If the plan is complete, it changes it."""
    seen = status(RANDOM.choice(list(ZONES)))
    if seen is None or not seen["databases"]:
        return None
    if seen["databases"][0]["moves_left"] == 0:
        node = RANDOM.choice(seen["nodes"])
        drained = [other["id"] for other in seen["nodes"] if other["draining"]]
        if drained:
            kiln("drain", drained[0], "--cancel", "--background")
        elif RANDOM.random() < 0.7:
            kiln("drain", node["id"], "--background")
        else:
            kiln("set", node["id"], "--weight", RANDOM.choice([30, 100, 300]), "--background")
            kiln("rebalance", "--background")
    moving = [partition for partition in seen["databases"][0]["partitions"] if partition["move"]]
    return (seen, moving) if moving else None


def round_run(tally):
    seen, moving = soon("a move begins", moves_in_flight)
    partition, zone = RANDOM.choice(moving), RANDOM.choice("abc")
    whom, nodes = RANDOM.choice([
        ("source", [partition["move"]["from"]]), ("target", [partition["move"]["to"]]),
        ("partition leader", [partition["leader"] or 1]), ("cluster leader", [seen["leader"] or 1]),
        ("zone", [node for node in ZONES if ZONES[node] == zone]),
        ("any three", RANDOM.sample(list(ZONES), 3)), ("all", list(ZONES))])
    fault = kill if whom == "all" else RANDOM.choice([kill, kill, pause, isolate, mute])
    tally[fault.__name__] += 1
    tally[whom] += 1
    end = fault(nodes)
    time.sleep(RANDOM.uniform(0.2, 1.5))
    end()


def settled():
    seen = status(1)
    shop = seen and seen["databases"] and seen["databases"][0]
    return (shop and (shop["moves_left"], shop["leaderless"], shop["degraded"]) == (0, 0, 0)
            and all(not partition["move"] for partition in shop["partitions"]) and shop)


def copy_read(partition, node):
    """The numbers of one copy's records, and its keys."""
    copy = CLIENT.options(stale=True, partition=partition, node=ADDRESSES[node])
    pairs, = copy.transact(Batch().operation("KEYRANGE", "marks", "-", "+", 100000))
    return [record["n"] for record in copy.query("ledger")], [int(key) for key, _ in pairs]


def verify(outcomes):
    stored = collections.Counter()
    for partition in soon("the cluster settles", settled)["partitions"]:
        number, planned = partition["number"], partition["planned"]
        assert sorted(ZONES[node] for node in planned) == ["a", "b", "c"], partition

        def agreed():
            copies = [copy_read(number, node) for node in planned]
            return copies.count(copies[0]) == 3 and copies[0]

        numbers, keys = soon("the copies of partition %d agree" % number, agreed)
        assert sorted(numbers) == sorted(keys), "a transaction is incomplete or duplicated"
        stored.update(numbers)
        soon("only the planned nodes have partition %d" % number, lambda: sorted(planned) == sorted(
            int(path.split("/")[0]) for path in glob.glob("*/databases/shop.%d.*" % number)))
    for n, outcome in outcomes.items():
        assert stored.pop(n, 0) in COUNTS[outcome], (n, outcome)
    assert not stored, stored


def main():
    assert kiln("create", "shop", "--partitions", PARTITIONS).returncode == 0
    CLIENT.transact(Batch().define_container("ledger").define_field("n", int)
                    .partition_key("ledger", "n"))
    writers, tally = [Writer(first) for first in range(WRITERS)], collections.Counter()
    for writer in writers:
        writer.start()
    for _ in range(ROUNDS):
        round_run(tally)
    for writer in writers:
        assert writer.is_alive(), "a writer has met an unexpected error"
        writer.running = False
    outcomes = {}
    for writer in writers:
        writer.join(120)
        outcomes.update(writer.outcomes)
    verify(outcomes)
    totals = collections.Counter(outcomes.values())
    assert totals["acknowledged"] >= ROUNDS, totals
    print("%d rounds: %s\ntransactions: %s" % (ROUNDS, dict(sorted(tally.items())), dict(totals)))


main()
