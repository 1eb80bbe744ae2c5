# SPDX-License-Identifier: Apache-2.0
"""Test cases that run kilnd."""
import importlib
import json
import os
import subprocess
import tempfile
import time

import kiln
from support import Case
from test_cluster import free_addresses

PROGRAMS = os.path.dirname(os.environ["KILN_LIBRARY"]) + "/../bin/"
KILND = os.environ.get("KILN_TEST_KILND", PROGRAMS + "kilnd")
hosts = importlib.import_module("lost_hosts")  # on the path that test_cluster adds


class OneNode(Case):
    """All tests of the class share one node at `address`."""
    options = "--cache", "64m"

    @classmethod
    def setUpClass(cls):
        cls.address, peer = free_addresses(2)
        cls.node = cls.enterClassContext(subprocess.Popen(
            [KILND, "--dir", cls.enterClassContext(tempfile.TemporaryDirectory()), "--new",
             "--listen", cls.address, "--peer-listen", peer, *cls.options],
            stderr=subprocess.DEVNULL))
        cls.addClassCleanup(cls.node.kill)

    def database(self, url, partitions):
        """Create it for this test.  Returns its client."""
        client = self.enterContext(kiln.connect(url, timeout=120))
        client.create(partitions=partitions, copies=min(partitions, 1))
        self.addCleanup(client.drop)
        return client

    def locks_release(self):
        """Take their row locks from the transactions on partitions, as an election does."""
        command = [PROGRAMS + "kiln", "cluster", "transactions", self.address]
        listed = json.loads(subprocess.check_output([*command, "--json"]))
        for name in {row["id"] for row in listed if row["kind"] == "partition"}:
            subprocess.run([*command, "--cancel", name], check=True, capture_output=True)


class Nodes(Case):
    """A cluster of three nodes for each test, and a client of its database `bank`."""

    def setUp(self):
        super().setUp()
        self.addresses, self.nodes = free_addresses(6), {}
        for number in range(3):
            self.start(number, *["--new"] * (number == 0))
        for address in self.addresses[1:3]:
            self.add(address)
        self.url = f"kiln://{','.join(self.addresses[:3])}/bank"
        self.client = self.enterContext(kiln.connect(self.url, timeout=120))

    def add(self, address):
        for _ in range(600):
            self.assertEqual([node.poll() for node in self.nodes.values()], [None] * 3)
            run = subprocess.run([PROGRAMS + "kiln", "cluster", "add", self.addresses[0], address],
                                 capture_output=True, text=True)
            if run.returncode == 0:
                return
            time.sleep(0.1)
        self.fail(run.stderr)

    def lose(self, number):
        hosts.lose(self.nodes[number])

    def start(self, number, *options):
        if self.nodes.get(number) in hosts.FROZEN:
            hosts.reap(self.nodes[number])
        self.nodes[number] = self.enterContext(subprocess.Popen(
            [KILND, "--dir", f"node{number}",
             "--listen", self.addresses[number], "--peer-listen", self.addresses[3 + number],
             "--cache", "32m", *options],
            stderr=None if "KILN_TEST_KILND" in os.environ else subprocess.DEVNULL))
        self.addCleanup(self.nodes[number].kill)

    def eventually(self, condition):
        for _ in range(600):
            if condition():
                return
            time.sleep(0.1)
        self.fail("it never happened")
