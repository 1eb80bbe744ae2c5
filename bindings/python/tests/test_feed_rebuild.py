# SPDX-License-Identifier: Apache-2.0
"""A second database is built only from the feed, under kills, failovers and splits.

The follower checks that each change replaces exactly the value that it has, so it fails if a change
is lost, repeated or out of order.  In the end both databases must be equal.
"""
import contextlib
import os
import signal
import subprocess
import sys
import time

import feed_actors
import kiln
from kiln import Batch
from nodes import PROGRAMS, Nodes
from support import Case

IS_LONG = bool(os.environ.get("KILN_TEST_LONG"))
ROUNDS = int(os.environ.get("KILN_FAULT_ROUNDS", "20")) if IS_LONG else 1


class Rebuild:
    """`url` and `client` are those of the source."""

    def begin(self):
        self.copy = self.enterContext(kiln.connect("copy", timeout=120))
        self.copy.create(exist_ok=True)
        for client in self.client, self.copy:
            client.transact(Batch().define_container("accounts").define_field("n", int)
                            .define_field("text", str))
        with self.client.loader() as loader:  # the snapshot has several parts
            for n in range(1, 1500):
                loader.write(Batch().put("accounts", n, {"n": n, "text": "x" * 1000})
                             .key_put("keys", b"%d" % n, b"old"))
        self.client.transact(Batch().operation("FEED", "accounts", "OLD")
                             .operation("KEYFEED", "keys", "OLD"))
        self.actors, self.faults, self.may_be_stale = {}, 0, self.url.startswith("kiln:")
        for name in "writer", "second writer", "follower":
            self.actor_start(name)

    def actor_start(self, name):
        stale = ["stale"] * (self.may_be_stale and self.random.random() < 0.3)
        words = (["follow", self.url, "copy", *stale] if name == "follower"
                 else ["write", self.url, str(self.random.getrandbits(32))])
        self.actors[name] = self.enterContext(
            subprocess.Popen([sys.executable, feed_actors.__file__, *words]))
        self.addCleanup(self.actors[name].kill)

    def actor_kill(self, name):
        actor = self.actors.pop(name)
        actor.kill()
        self.assertEqual(actor.wait(), -signal.SIGKILL, f"the {name} has failed")

    def count(self):
        return int(self.copy.key_get("progress", b"count") or 0)

    def advance(self):
        """Wait until the copy has more changes."""
        count = self.count()
        for _ in range(2400):
            for name, actor in self.actors.items():
                self.assertIsNone(actor.poll(), f"the {name} has failed")
            if self.count() > count:
                return time.sleep(self.random.uniform(0, 0.2))
            time.sleep(0.05)
        self.fail("the follower gets no change")

    def actor_restart(self, name):
        self.advance()
        self.actor_kill(name)
        self.actor_start(name)
        self.faults += 1

    def end(self):
        self.advance()
        for name in list(self.actors):
            self.actor_kill(name)
        for _ in range(2):  # the last request of a writer may still be running
            expected = feed_actors.contents(self.client)
            subprocess.run([sys.executable, feed_actors.__file__, "finish", self.url, "copy"],
                           check=True, timeout=600)
            if expected == feed_actors.contents(self.client):
                break
        self.assertTrue(feed_actors.contents(self.copy) == expected, "the databases differ")
        self.assertEqual(self.copy.key_get("progress", b"ready"), b"")
        print(f"{self.id()}: {self.faults} faults, {self.count()} changes", file=sys.stderr)


class Directory(Rebuild, Case):
    def test_kills(self):
        self.url = "source"
        self.client = kiln.connect(self.url, timeout=120)
        self.client.create(exist_ok=True)
        self.begin()
        self.client.close()  # so the owner of the database is killed too
        for _ in range(3 * ROUNDS):
            for name in self.random.sample(list(self.actors), 3):
                self.actor_restart(name)
        self.client = self.enterContext(kiln.connect(self.url, timeout=120))
        self.end()


class Cluster(Rebuild, Nodes):
    def leader(self):
        return self.addresses.index(self.client.where(b"%d" % self.random.randrange(99)).nodes[0])

    def node_kill(self, number):
        self.lose(number)
        self.faults += 1
        self.advance()
        self.start(number)

    def node_pause(self, number):
        self.nodes[number].send_signal(signal.SIGSTOP)
        self.faults += 1
        time.sleep(2)
        self.nodes[number].send_signal(signal.SIGCONT)

    def round(self):
        self.actor_restart("follower")
        self.node_kill(self.leader())
        self.actor_restart("writer")
        if IS_LONG:
            self.node_pause(self.leader())

    @contextlib.contextmanager
    def splitting(self, name):
        """The cluster continues a split by itself, also if the command loses its node."""
        wanted = self.partitions + (1 if "." in name else self.partitions)
        with subprocess.Popen([PROGRAMS + "kiln", "cluster", "split", ",".join(self.addresses[:3]),
                               name], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as command:
            yield
            said = command.stderr.read()
        end = time.monotonic() + 120
        while self.partitions < wanted and time.monotonic() < end:
            # The map is one node's view, and a node that has just started is behind.
            with kiln.connect(self.url, timeout=120) as client:
                self.partitions = max(self.partitions, client.partitions())
            time.sleep(0.05)
        self.assertLessEqual(self.partitions, wanted, said)
        if b"may have run" not in said and b"UNKNOWN" not in said:  # no fault has hit the request
            self.assertEqual((command.returncode, self.partitions), (0, wanted), said)
        self.faults += 1

    def test_failovers(self):
        self.client.create()
        self.begin()
        for _ in range(2 * ROUNDS):
            self.round()
        self.end()

    def test_splits(self):
        self.partitions = 1
        self.client.create(partitions=1, copies=3)
        self.begin()
        with self.splitting("bank"):  # the follower has only begun
            pass
        self.actor_kill("follower")  # it misses two generations
        for name in "bank.0", "bank.0":
            with self.splitting(name):
                pass
        self.actor_start("follower")
        for n in range(ROUNDS):
            with self.splitting(f"bank.{self.random.randrange(1, self.partitions)}"
                                if n > 0 else "bank.1"):
                self.round()
        self.end()
