# SPDX-License-Identifier: Apache-2.0
"""A kiln cluster with a named database, its peers, and a slow link.  See README.md."""

import argparse
import contextlib
import glob
import json
import os
import pwd
import queue
import shutil
import signal
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, BinaryIO, Iterator

from clusterbench_systems import (LIBC, PR_SET_PDEATHSIG, VALUE_BYTES, Failure, Kiln, Node, System,
                                  resp_request, run, spawn, until)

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


def gigatest_rate(options: argparse.Namespace, count: int, writers: int, *more: object) -> float:
    """Records per second.  Creating and closing a local database do not count."""
    report = json.loads(run([options.build + "/bin/gigatest", count, "--threads", writers,
                             "--quiet", "--json", "-", *more]))
    return count / float(report.get("load_seconds", report["seconds"]))


class Replicated(Kiln):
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
        """Reads use the node's own replica.  An error is an OSError, which `until` waits out."""
        parts = [word if isinstance(word, bytes) else str(word).encode()
                 for word in ("KILN.TXN", "bench", *words)]
        with socket.create_connection(("127.0.0.1", node.port), 60) as link:
            link.sendall(resp_request("READONLY") + b"*%d\r\n" % len(parts) +
                         b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts))
            with link.makefile("rb") as stream:
                reply_read(stream)
                return reply_read(stream)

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

    def info(self, node: Node, name: str) -> int:
        return int(node.ask("INFO", "all").split(f"\n{name}:")[1].split()[0])

    def add_node(self) -> Node:
        self.nodes.append(Node(self.dir, len(self.nodes) + 1))
        return self.nodes[-1]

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

    def load_options(self) -> list[object]:
        return ["--cluster", ",".join(node.address for node in self.nodes)]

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
    """One node, and one that waits to join.  They reach each other through delaying proxies."""

    def __init__(self, options: argparse.Namespace, round_trip_s: float) -> None:
        super().__init__(options)
        self.one_way_s = round_trip_s / 2
        self.listeners: list[socket.socket] = []

    def form(self) -> None:
        for node in self.nodes[:2]:
            listener = socket.create_server(("127.0.0.1", 0))
            self.listeners.append(listener)
            threading.Thread(target=self.accept, args=(listener, node), daemon=True).start()
            self.start(node, *(["--new"] if node is self.nodes[0] else []))
        self.create()

    def start(self, node: Node, *more: object) -> None:
        port = self.listeners[node.number - 1].getsockname()[1]
        super().start(node, "--peer-announce", f"127.0.0.1:{port}", "--election", "1s", *more)

    def checkpoint(self) -> None:
        """A snapshot is the last checkpoint, and a clean stop writes one."""
        self.nodes[0].process.terminate()
        self.nodes[0].process.wait()
        self.start(self.nodes[0])

    def leader(self) -> Node:
        until("a leader", lambda: self.leads(self.nodes[0]))
        return self.nodes[0]

    def __exit__(self, *details: object) -> None:
        for listener in self.listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()
        super().__exit__(*details)

    def accept(self, listener: socket.socket, node: Node) -> None:
        with contextlib.suppress(OSError):
            while True:
                ends = [listener.accept()[0],
                        socket.create_connection(("127.0.0.1", node.peer_port))]
                for source, target in (ends, ends[::-1]):
                    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    line: "queue.SimpleQueue[tuple[float, bytes]]" = queue.SimpleQueue()
                    for step, end in ((self.receive, source), (self.deliver, target)):
                        threading.Thread(target=step, args=(end, line), daemon=True).start()

    def receive(self, source: socket.socket,
                line: "queue.SimpleQueue[tuple[float, bytes]]") -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 18):
                line.put((time.monotonic() + self.one_way_s, data))
        line.put((0, b""))

    def deliver(self, target: socket.socket,
                line: "queue.SimpleQueue[tuple[float, bytes]]") -> None:
        with contextlib.suppress(OSError):
            for due, data in iter(line.get, (0, b"")):
                time.sleep(max(0.0, due - time.monotonic()))
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)


class Postgres(System):
    """A primary and two standbys.  A commit is synced on the primary and on either standby."""
    SETTINGS = ("listen_addresses=127.0.0.1", "unix_socket_directories=", "shared_buffers=256MB",
                "wal_buffers=16MB", "max_wal_size=8GB", "checkpoint_timeout=30min",
                "autovacuum=off", "synchronous_commit=on", "synchronous_standby_names=ANY 1 (*)")

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__(options)
        self.settings = list(self.SETTINGS)

    @staticmethod
    def program(name: str) -> str:
        found = sorted(glob.glob("/usr/lib/postgresql/*/bin/" + name))
        if not found:
            raise Failure("PostgreSQL is not installed")
        return found[-1]

    def spawn(self, name: str, *arguments: object) -> "subprocess.Popen[bytes]":
        """PostgreSQL refuses to run as root.  A change of user clears the parent-death signal, so
        that is set afterwards."""
        user = pwd.getpwnam("nobody") if os.getuid() == 0 else None
        if user:
            os.chown(self.dir, user.pw_uid, user.pw_gid)
        with open(self.dir + "/output.txt", "ab") as output:
            return subprocess.Popen(
                [self.program(name), *map(str, arguments)], cwd=self.dir, stdout=output,
                stderr=output, stdin=subprocess.DEVNULL, start_new_session=True,
                user=user and user.pw_uid, group=user and user.pw_gid,
                preexec_fn=lambda: LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGQUIT))

    def run(self, name: str, *arguments: object) -> None:
        if self.spawn(name, *arguments).wait() != 0:
            with open(self.dir + "/output.txt") as output:
                raise Failure(f"{name}: {output.read().strip()[-300:]}")

    def sql(self, text: str) -> str:
        try:
            return str(run([self.program("psql"), "-XAtq", "-d", self.target, "-c", text])).strip()
        except Failure as failure:
            raise OSError(str(failure)) from failure

    def form(self) -> None:
        self.target = f"host=127.0.0.1 port={self.nodes[0].port} user=bench dbname=postgres"
        self.run("initdb", "-D", self.nodes[0].dir, "-U", "bench", "-A", "trust", "--no-locale",
                 "--no-sync")
        for node in self.nodes:
            if node is not self.nodes[0]:
                self.run("pg_basebackup", "-d", self.target, "-D", node.dir, "-R", "-c", "fast",
                         "--no-sync")
            node.process = self.spawn("postgres", "-D", node.dir, "-p", node.port,
                                      *(f"--{setting}" for setting in self.settings))
            until("PostgreSQL answers", lambda: self.sql("SELECT 1"))
        self.settle()
        os.sync()

    def settle(self) -> None:
        until("two standbys", lambda: self.sql(
            "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum' "
            "AND replay_lsn >= pg_current_wal_flush_lsn()") == "2")

    def __exit__(self, *details: object) -> None:
        for node in self.nodes:
            if node.process:
                node.process.send_signal(signal.SIGQUIT)  # it ends the children too
                node.process.wait()
        super().__exit__(*details)

    def rate(self, method: str, writers: int, seconds: float) -> float:
        self.sql("CREATE TABLE person (id int8 PRIMARY KEY, first text, last text, age int4);"
                 "CREATE INDEX name ON person (last, first)")
        rate = float(run([self.options.build + PROGRAMS + "replicabench_peer", method, writers,
                          seconds, self.target]))
        self.sql("DROP TABLE person")
        self.settle()
        return rate

    def load_rate(self, writers: int, seconds: float) -> float:
        return max(self.rate(method, writers, seconds) for method in ("insert", "copy"))


class Berkeley(System):
    """Each load has a new group.  Its writers are threads of the master."""

    def form(self) -> None:
        pass

    def rate(self, writers: int, seconds: float) -> float:
        program = self.options.build + PROGRAMS + "replicabench_peer"
        master, *clients = self.nodes
        for node in self.nodes:
            os.mkdir(node.dir)
        try:
            for site, node in enumerate(clients, 1):
                node.process = spawn([program, "bdb-client", site, node.port, master.port],
                                     cwd=node.dir)
            return float(run(["env", "-C", master.dir, program, "bdb", writers, seconds,
                              master.port]))
        finally:
            for node in self.nodes:
                node.kill()
                shutil.rmtree(node.dir)

    def load_rate(self, writers: int, seconds: float) -> float:
        """Writers lock whole pages until they commit, so one can be faster than several."""
        return max(self.rate(count, seconds) for count in {1, writers})


@contextlib.contextmanager
def running(arguments: list[object], **options: Any) -> Iterator["subprocess.Popen[str]"]:
    process = spawn(arguments, text=True, **options)
    try:
        yield process
    finally:
        process.kill()
        process.communicate()
