# SPDX-License-Identifier: Apache-2.0
"""A kiln cluster of any size with a partitioned database, and its clients.  See README.md."""

import argparse
import contextlib
import ctypes
import json
import os
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Iterator

from clusterbench_systems import LIBC, Failure, Kiln, Node, run, spawn, until
from replicabench_systems import PROGRAMS, reply_read

COPIES = 3


def call(node: Node, *words: object) -> Any:
    """Run a command.  An error is an OSError, which `until` waits out."""
    parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    with socket.create_connection(("127.0.0.1", node.port), 60) as link:
        link.sendall(b"*%d\r\n" % len(parts) +
                     b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts))
        with link.makefile("rb") as stream:
            return reply_read(stream)


def process_cpu_seconds(pid: int) -> float:
    clock = ctypes.c_int()
    if LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        raise Failure(f"the server process {pid} has ended")
    return time.clock_gettime(clock.value)


def cpu_seconds(node: Node) -> float:
    return process_cpu_seconds(node.process.pid)


def info(node: Node, *names: str) -> int:
    """The sum of these fields of INFO."""
    text = node.ask("INFO", "all")
    return sum(int(text.split(f"\n{name}:")[1].split()[0]) for name in names)


def received_bytes(node: Node) -> int:
    return info(node, "total_net_input_bytes", "raft_received_bytes")


def stored_bytes(node: Node) -> int:
    """The disk space of its databases, with what they have preallocated."""
    return sum(512 * os.stat(f"{folder}/{name}").st_blocks
               for folder, _, names in os.walk(node.dir + "/databases") for name in names)


class Partitioned(Kiln):
    """A cluster in which node n has the id n.  With zones, the nodes take them in turn."""

    def __init__(self, options: argparse.Namespace, count: int, zones: int = 0) -> None:
        super().__init__(options)
        self.nodes += [Node(self.dir, number) for number in range(4, count + 1)]
        self.zones = zones

    def form(self) -> None:
        self.start(self.nodes[0], "--new")
        for node in self.nodes[1:]:
            self.start(node)
            run(self.command("join", node.address))
        for node in self.nodes if self.zones else ():
            self.plan("NODE", node.number, "ZONE", f"zone{node.number % self.zones}")

    def plan(self, *words: object) -> None:
        until("a change of the plan", lambda: call(self.leader(), "KILN.CLUSTER", "PLAN", *words))

    def url(self) -> str:
        return "kiln://" + ",".join(node.address for node in self.nodes) + "/bench"

    def create(self, partitions: int) -> None:
        run(self.command("create", "bench", "--partitions", partitions, "--copies", COPIES))
        self.settle()

    def database(self) -> Any:
        return json.loads(call(self.leader(), "KILN.DB", "STATUS", "bench"))["databases"][0]

    def is_settled(self) -> bool:
        """No copy moves, all are alive, and each partition has its preferred leader."""
        database = self.database()
        return database["moves_left"] == 0 and all(
            partition["leader"] == partition["preferred"] and
            all(copy["alive"] for copy in partition["copies"])
            for partition in database["partitions"])

    def settle(self) -> None:
        until("a settled database", self.is_settled, self.options.patience)

    def copies(self) -> set[tuple[int, int]]:
        """The partition and the node of each copy."""
        return {(partition["number"], copy["node"]) for partition in self.database()["partitions"]
                for copy in partition["copies"]}

    def records(self) -> int:
        """Of gigatest's load, as the leaders count them."""
        def count(partition: Any) -> int:
            node = self.nodes[(partition["leader"] or 1) - 1]
            return int(call(node, "KILN.TXN", f"bench.{partition['number']}", "COUNT", "person")[0])
        with ThreadPoolExecutor(32) as pool:
            return sum(pool.map(count, self.database()["partitions"]))

    def load_command(self, count: object, partitions: int, txn: int) -> list[object]:
        """gigatest creates the database.  With 0 partitions it is an unpartitioned one."""
        return [self.options.build + "/bin/gigatest", count, "--db", "bench", "--quiet",
                "--cluster", ",".join(node.address for node in self.nodes),
                "--threads", self.options.writers, "--txn", txn,
                *(("--partitions", partitions, "--copies", COPIES) if partitions else ())]

    def load(self, count: int, partitions: int, txn: int, *more: object) -> float:
        """Records per second."""
        report = json.loads(run([*self.load_command(count, partitions, txn), "--json", "-", *more]))
        return count / float(report.get("load_seconds", report["seconds"]))

    @contextlib.contextmanager
    def probed(self, container: str) -> Iterator[dict[str, float]]:
        """partitionbench_probe at work.  The dictionary has its results after the `with`."""
        results: dict[str, float] = {}
        probe = spawn([self.options.build + PROGRAMS + "partitionbench_probe", self.url(),
                       container], stdout=subprocess.PIPE, text=True)
        try:
            if not probe.stdout.readline():
                raise Failure("the probe cannot write")
            yield results
            probe.terminate()
            output = probe.communicate()[0]
            if probe.returncode != 0:
                raise Failure("the probe cannot read its records back")
            results.update(json.loads(output))
        finally:
            probe.kill()
            probe.wait()
