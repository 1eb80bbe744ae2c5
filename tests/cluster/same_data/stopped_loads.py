# SPDX-License-Identifier: Apache-2.0
"""Stops a load into a cluster before each of its writes in turn, repeats it, and compares the
result with that of one load into a directory.

Clients reach the node through a relay, which sends the signal.
"""
import contextlib
import itertools
import os
import signal
import socket
import subprocess
import threading
import unittest
from pathlib import Path

import kiln
from same_data import KILN, command
from test_cluster import free_addresses

WRITES_MAX = 100
WRITES = b"KILN.ONCE", b"KILN.SHELL"  # the requests that count
ROWS = "k,price,code,at,blank\n" + "".join(
    f"{k},{k}.5,00{k},2024-05-{k % 28 + 1:02},\n" for k in range(200))


class Relay:
    """It signals `victim` at a write, after `left` others.  With SIGKILL, that write is lost."""

    def __init__(self, node):
        self.node = node.split(":")
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]
        self.lock = threading.Condition()
        self.working = set()  # the connections to the node that await a reply
        self.victim, self.signal, self.left = None, 0, 0
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client, _ = self.listener.accept()
            threading.Thread(target=self.serve, args=[client], daemon=True).start()

    def serve(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(self.node) as node:
            for link in client, node:
                link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.answer, args=[node, client], daemon=True).start()
            while (data := client.recv(1 << 20)) and self.passes(node, data):
                node.sendall(data)
            node.shutdown(socket.SHUT_RDWR)

    def answer(self, node, client):
        with contextlib.suppress(OSError):
            while data := node.recv(1 << 20):
                self.note_reply(node)
                client.sendall(data)
        self.note_reply(node)

    def note_reply(self, node):
        with self.lock:
            self.working.discard(node)
            self.lock.notify_all()

    def passes(self, node, data):
        """Earlier requests end before the signal, so that none commits while the test reads."""
        with self.lock:
            self.left -= any(word in data for word in WRITES)
            if self.victim is not None and self.left < 0:
                self.lock.wait_for(lambda: self.working <= {node}, 60)
                if self.victim is not None:
                    self.victim.send_signal(self.signal)
                if self.signal == signal.SIGKILL:
                    return False
                self.victim = None
            self.working.add(node)
            return True

    def run(self, words, number, writes):
        """The program's messages; None if it has needed no more than so many writes."""
        with self.lock, open("script") as script:
            process = subprocess.Popen([KILN, *words], stdin=script, stdout=subprocess.DEVNULL,
                                       stderr=subprocess.PIPE, text=True)
            self.victim, self.signal, self.left = process, number, writes
        _, messages = process.communicate(timeout=120)
        with self.lock:
            self.victim = None
            return messages if self.left < 0 else None


def content(target):
    """The columns with their types, and the rows.  None without a container."""
    with kiln.connect(target) as client:
        tables = list(client.sql("SELECT sql FROM kiln_schema WHERE name = 'things'"))
        if not tables:
            return None
        return tables, sorted(map(repr, client.sql("SELECT * FROM things")))


class StoppedLoads(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        address, peer = free_addresses(2)
        cls.relay = Relay(address)
        node = cls.enterClassContext(subprocess.Popen(
            [KILN + "d", "--new", "--dir", "relayed", "--listen", address, "--peer-listen", peer,
             "--announce", cls.relay.address], stderr=subprocess.DEVNULL))
        cls.addClassCleanup(node.kill)
        cls.numbers = itertools.count()
        Path("script").write_text("record load things rows.csv\n")
        Path("rows.csv").write_text(ROWS)
        Path("other.csv").write_text("k,price,code,at,blank\n1,free,7,1.5,true\n")

    def load(self, target, file):
        loaded = command("record", "load", target, "things", file)
        self.assertEqual(loaded.returncode, 0, loaded.stderr)
        return content(target)

    def sweep(self, partitions, number, file="rows.csv"):
        """What each stopped load has left: nothing, columns or rows.  Then `file` is loaded."""
        wanted = self.load(os.path.abspath(f"whole{next(self.numbers)}"), file)
        left = set()
        for writes in range(WRITES_MAX):
            name = f"stopped{next(self.numbers)}"
            target = f"kiln://{self.relay.address}/{name}"
            with kiln.connect(target) as client:
                client.create(partitions, copies=1 if partitions else 0)
            words = "record", "load", target, "things", "rows.csv"
            if number == signal.SIGINT:  # only the shell catches it
                words = "shell", target
            if (messages := self.relay.run(words, number, writes)) is None:
                return left
            found = content(target)
            kind = "nothing" if found is None else "rows" if found[1] else "columns"
            if "IN_DOUBT" not in messages:  # the load cannot know what that has left
                left.add(kind)
            if kind != "rows" or file == "rows.csv":
                self.assertEqual(self.load(target, file), wanted, writes)
        self.fail("the load has too many writes")

    def test_replicas_have_all_or_nothing(self):
        self.assertEqual(self.sweep(0, signal.SIGKILL) - {"rows"}, {"nothing"})

    def test_the_same_load_continues_after_a_kill(self):
        self.assertEqual(self.sweep(2, signal.SIGKILL), {"nothing", "columns", "rows"})

    def test_the_columns_of_a_killed_load_convert_no_later_value(self):
        self.assertIn("columns", self.sweep(2, signal.SIGKILL, "other.csv"))

    def test_an_interrupted_load_leaves_no_columns_without_rows(self):
        self.assertNotIn("columns", self.sweep(2, signal.SIGINT))


if __name__ == "__main__":
    unittest.main()
