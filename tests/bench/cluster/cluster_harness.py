# SPDX-License-Identifier: Apache-2.0
"""kiln clusters with replicated or partitioned databases, and their clients.  See README.md."""

import argparse
import contextlib
import ctypes
import json
import os
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, BinaryIO, Iterator, Self

from clusterbench_systems import (LIBC, VALUE_BYTES, Failure, Kiln, Node, resp_request, run, spawn,
                                  until)

COPIES = 3
PROGRAMS = "/tests/bench/cluster/"
BALLAST_BYTES = 1000  # of a record that only makes the database large


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def reply_read(stream: BinaryIO) -> Any:
    line = stream.readline().decode().strip()
    if not line.startswith(("+", ":", "$", "*")):
        raise OSError(line or "no reply")
    if line[0] == "+":
        return line[1:]
    number = int(line[1:])
    if line[0] == "*":
        return [reply_read(stream) for _ in range(number)]
    return number if line[0] == ":" else None if number < 0 else stream.read(number + 2)[:-2]


def call(node: Node, *words: object, replica: bool = False) -> Any:
    """Run a command.  With `replica`, reads use the node's own replica.

    An error is an OSError, which `until` waits out."""
    parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    with socket.create_connection(("127.0.0.1", node.port), 60) as link:
        link.sendall(resp_request("READONLY") * replica + b"*%d\r\n" % len(parts) +
                     b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts))
        with link.makefile("rb") as stream:
            if replica:
                reply_read(stream)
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


@contextlib.contextmanager
def running(arguments: list[object], **options: Any) -> Iterator["subprocess.Popen[str]"]:
    process = spawn(arguments, text=True, **options)
    try:
        yield process
    finally:
        process.kill()
        process.communicate()


def gigatest_command(options: argparse.Namespace, count: object, writers: int,
                     *more: object) -> list[object]:
    return [options.build + "/bin/gigatest", count, "--threads", writers, "--quiet", *more]


def gigatest_rate(options: argparse.Namespace, count: int, writers: int, *more: object) -> float:
    """Records per second.  Creating and closing a local database do not count."""
    report = json.loads(run(gigatest_command(options, count, writers, "--json", "-", *more)))
    return count / float(report.get("load_seconds", report["seconds"]))


class Relay:
    """delay_relay, for the time of a `with`.  It starts without delay."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.process = subprocess.Popen([options.build + PROGRAMS + "delay_relay"], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.ports: dict[int, int] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *details: object) -> None:
        self.process.kill()
        self.process.communicate()

    def ask(self, command: str, number: int) -> int:
        print(f"{command} {number}", file=self.process.stdin, flush=True)
        if not (reply := self.process.stdout.readline()):
            raise Failure("the relay has ended")
        return int(reply)

    def delay(self, round_trip_ms: float) -> None:
        self.ask("d", round(1000 * round_trip_ms))

    def port_to(self, port: int) -> int:
        if port not in self.ports:
            self.ports[port] = self.ask("p", port)
        return self.ports[port]

    def address_to(self, port: int) -> str:
        return f"127.0.0.1:{self.port_to(port)}"


class Cluster(Kiln):
    """`count` kilnd that live for the time of a `with`."""
    relay: Relay | None = None

    def __init__(self, options: argparse.Namespace, count: int = 3) -> None:
        super().__init__(options)
        while len(self.nodes) < count:
            self.add_node()

    def add_node(self) -> Node:
        """The caller starts it."""
        self.nodes.append(Node(self.dir, len(self.nodes) + 1))
        return self.nodes[-1]

    def through(self, relay: Relay) -> Self:
        """Nodes and clients reach each node through the relay.  `call` still goes directly."""
        self.relay = relay
        return self

    def start(self, node: Node, *more: object) -> None:
        if self.relay:
            more += ("--announce", self.relay.address_to(node.port),
                     "--peer-announce", self.relay.address_to(node.peer_port))
        super().start(node, *more)

    def addresses(self) -> str:
        return ",".join(self.relay.address_to(node.port) if self.relay else node.address
                        for node in self.nodes)

    def url(self, database: str = "bench") -> str:
        return f"kiln://{self.addresses()}/{database}"

    def load_options(self) -> list[object]:
        return ["--cluster", self.addresses()]


class Replicated(Cluster):
    """Three kilnd with the database "bench", whose leader is this system's leader."""
    WRITE = "record"
    PROBE = resp_request("KILN.TXN", "bench", "PUT", "item", 1,
                         json.dumps({"value": "x" * VALUE_BYTES}))
    PROBE_SUCCESS = b"*1"

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__(options)
        self.created = False

    def form(self) -> None:
        super().form()
        self.create()

    def create(self) -> None:
        run(self.command("create", "bench"))
        self.created = True
        self.batch(self.leader(), "CONTAINER", "item")

    def drop(self) -> None:
        self.created = False
        run(self.command("drop", "bench"))

    def join(self, node: Node) -> None:
        """Until the node votes in the database too."""
        run(self.command("join", node.address, "--timeout", f"{self.options.patience}s"))
        count = self.batch(self.leader(), "COUNT", "person")[0]
        until("the new replica", lambda: self.batch(node, "COUNT", "person")[0] >= count,
              self.options.patience)

    def batch(self, node: Node, *words: object) -> Any:
        return call(node, "KILN.TXN", "bench", *words, replica=True)

    def leads(self, node: Node) -> bool:
        try:
            return bool(self.batch(node, "CONTAINER", "item") if self.created else
                        super().leads(node))
        except OSError:
            return False

    def is_level(self) -> bool:
        mark = self.batch(self.leader(), "ADD", "item", '{"value":"mark"}')[0]
        for node in self.nodes:
            until("a replica", lambda: self.batch(node, "GET", "item", mark)[0])
        return True

    def ballast(self, size: int) -> None:
        """Add records of random bytes to the database "bench", 1 MB in each batch."""
        leader = self.leader()
        field = self.batch(leader, "FIELD", "ballast", "bytes", "CONTAINER", "ballast")[0]
        head = b"\0\1" + varint(field) + b"\5\0" + varint(BALLAST_BYTES)
        records = b"".join(head + os.urandom(BALLAST_BYTES) for _ in range(1000))
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda _: until("a batch", lambda: self.batch(leader, "LOAD", "ballast",
                                                                        records)),
                          range(size // (1000 * BALLAST_BYTES) + 1)))

    def load_rate(self, count: int, writers: int) -> float:
        return gigatest_rate(self.options, count, writers, *self.load_options(), "--remove")


class Encrypted(Replicated):
    """Three kilnd that use TLS with each other and with clients.  Only `load_rate` works."""

    def start(self, node: Node, *more: object) -> None:
        stem = self.dir + "/node-127.0.0.1"
        node.start([self.options.build + "/bin/kilnd", "--dir", node.dir, "--listen", node.address,
                    "--peer-listen", node.peer_address, "--cache", self.options.cache,
                    "--tls-ca", self.dir + "/ca.pem", "--tls-cert", stem + ".pem",
                    "--tls-key", stem + ".key", *more])
        until("kilnd listens", lambda: socket.create_connection(("127.0.0.1", node.port), 10))

    def form(self) -> None:
        kiln = self.options.build + "/bin/kiln"
        run([kiln, "cluster", "certs", self.dir, "127.0.0.1"])
        for node in self.nodes:
            self.start(node, *(["--new"] if node is self.nodes[0] else []))
        run([kiln, "cluster", "join", *(node.address for node in self.nodes),
             "--tls-ca", self.dir + "/ca.pem"])

    def load_options(self) -> list[object]:
        return [*super().load_options(), "--tls-ca", self.dir + "/ca.pem"]


class Distant(Replicated):
    """One node, and one that waits to join."""

    def form(self) -> None:
        for node in self.nodes[:2]:
            self.start(node, *(["--new"] if node is self.nodes[0] else []))
        self.create()

    def start(self, node: Node, *more: object) -> None:
        super().start(node, "--election", "1s", *more)

    def checkpoint(self) -> None:
        """A snapshot is the last checkpoint, and a clean stop writes one."""
        self.nodes[0].process.terminate()
        self.nodes[0].process.wait()
        self.start(self.nodes[0])

    def leader(self) -> Node:
        until("a leader", lambda: self.leads(self.nodes[0]))
        return self.nodes[0]


class Partitioned(Cluster):
    """A cluster in which node n has the id n.  With zones, the nodes take them in turn."""

    def __init__(self, options: argparse.Namespace, count: int, zones: int = 0) -> None:
        super().__init__(options, count)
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

    def layout(self, partitions: int, txn: int) -> list[object]:
        """gigatest creates the database.  With 0 partitions it is an unpartitioned one."""
        return [*self.load_options(), "--db", "bench", "--txn", txn,
                *(("--partitions", partitions, "--copies", COPIES) if partitions else ())]

    def load_command(self, count: object, partitions: int, txn: int) -> list[object]:
        return gigatest_command(self.options, count, self.options.writers,
                                *self.layout(partitions, txn))

    def load(self, count: int, partitions: int, txn: int, *more: object) -> float:
        return gigatest_rate(self.options, count, self.options.writers,
                             *self.layout(partitions, txn), *more)

    @contextlib.contextmanager
    def probed(self, container: str) -> Iterator[dict[str, float]]:
        """partitionbench_probe at work.  The dictionary has its results after the `with`."""
        results: dict[str, float] = {}
        with running([self.options.build + PROGRAMS + "partitionbench_probe", self.url(),
                      container], stdout=subprocess.PIPE) as probe:
            if not probe.stdout.readline():
                raise Failure("the probe cannot write")
            yield results
            probe.terminate()
            output = probe.stdout.read()
            if probe.wait() != 0:
                raise Failure("the probe cannot read its records back")
            results.update(json.loads(output))
