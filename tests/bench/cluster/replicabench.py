#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Replicated databases compared with PostgreSQL, Berkeley DB HA and etcd.  See README.md."""

import argparse
import contextlib
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from typing import Callable

from cluster_harness import (PROGRAMS, Distant, Encrypted, Relay, Replicated, gigatest_rate, info,
                             running)
from cluster_peers import Berkeley, Postgres
from clusterbench import DEPTHS, MIB, Table, gaps, in_turns, note, number_of
from clusterbench_systems import Etcd, Failure, Node, run, until

Options = argparse.Namespace

WRITERS = (4, 16, 64)  # of the load
COMMIT_RATIOS = (2.2, 3, 3)
ROUND_TRIP_S = 0.1
# What a node of one database may hold in addition to its cache: docs/reference/nodes.md.
QUEUES_BYTES = 128 * MIB


def scaled(options: Options, number: float) -> int:
    return max(1000, int(number * options.scale))


def row_load(options: Options, table: Table) -> None:
    count = scaled(options, 500_000 * options.seconds)

    def local_rate(writers: int, *more: str) -> float:
        return gigatest_rate(options, count, writers, "--db", options.dir + "/local", "--cache",
                             options.cache, "--remove", *more)

    with contextlib.ExitStack() as stack:
        kiln = stack.enter_context(Replicated(options))
        peers: dict[str, tuple[float, Callable[[int], float]]] = {
            "one local database": (0.6, local_rate)}
        if options.peers:
            seconds = options.seconds * min(1, options.scale)
            postgres = stack.enter_context(Postgres(options))
            berkeley = stack.enter_context(Berkeley(options))
            peers["PostgreSQL"] = (5, lambda writers: postgres.load_rate(writers, seconds))
            peers["Berkeley DB HA"] = (3, lambda writers: berkeley.load_rate(writers, seconds / 2))
        for writers in WRITERS:
            own, *others = zip(*([kiln.load_rate(count, writers),
                                  *(rate(writers) for _, rate in peers.values())]
                                 for _ in range(options.rounds)))
            for (name, (asked, _)), rates in zip(peers.items(), others):
                table.add_rates(f"indexed records, {writers} writers", own, name, rates, asked)
            peers.pop("Berkeley DB HA", None)  # it is slow to start, and more writers do not help
        lazy = ("--durability", "lazy")
        own, *others = zip(*(
            [gigatest_rate(options, count, WRITERS[0], *kiln.load_options(), "--remove", *lazy),
             local_rate(WRITERS[0]), local_rate(WRITERS[0], *lazy)] for _ in range(options.rounds)))
        for name, rates in zip(("one local database", "a local one without syncs"), others):
            table.add_rates(f"asynchronous commits, {WRITERS[0]} writers", own, name, rates, None)


def row_tls(options: Options, table: Table) -> None:
    count = scaled(options, 500_000 * options.seconds)
    with Encrypted(options) as encrypted, Replicated(options) as plain:
        own, other = zip(*([system.load_rate(count, WRITERS[1]) for system in (encrypted, plain)]
                           for _ in range(options.rounds)))
        table.add_rates(f"indexed records with TLS, {WRITERS[1]} writers", own, "without TLS",
                        other, 0.9)


def row_commits(options: Options, table: Table) -> None:
    with contextlib.ExitStack() as stack:
        systems = [stack.enter_context(make(options))
                   for make in [Replicated] + [Etcd] * options.peers]
        for depth, asked in zip(DEPTHS, COMMIT_RATIOS):
            own, *others = zip(*(
                in_turns(options, systems, lambda system, time: system.rate(False, depth, time))
                for _ in range(options.rounds)))
            table.add_rates(f"single-record commits, {depth} writer{'s' * (depth > 1)}", own,
                            "etcd", others[0] if others else (), asked)


def embedded_rates(options: Options, mode: str, records: int, seconds: float) -> list[float]:
    with tempfile.TemporaryDirectory(dir=options.dir) as top:
        nodes = [Node(top, number) for number in range(3)]
        return [float(word) for word in run([
            "env", "-C", top, options.build + PROGRAMS + "replicabench_node", mode, records,
            seconds, *(node.peer_address for node in nodes)]).split()]


def row_reads(options: Options, table: Table) -> None:
    follower, embedded = zip(*(
        embedded_rates(options, "reads", scaled(options, 1e6), options.seconds / 2)
        for _ in range(options.rounds)))
    table.add_rates("random gets on a follower", follower, "embedded database", embedded, 0.9)


def row_follower(options: Options, table: Table) -> None:
    follower, leader = zip(*(embedded_rates(options, "writes", 1, options.seconds)
                             for _ in range(options.rounds)))
    table.add_rates("single-record commits on a follower, 1 writer", follower, "on the leader",
                    leader, 0.6)


def row_failover(options: Options, table: Table) -> None:
    found = gaps(Replicated(options), signal.SIGKILL, options.kills)
    median = statistics.median(found)
    table.add(f"pause after kill -9, median of {options.kills}", f"{median:.0f} ms",
              asked="< 100 ms", met=median < 100)
    table.add(f"pause after kill -9, worst of {options.kills}", f"{max(found):.0f} ms")


def add_memory(options: Options, table: Table, what: str, peak: int) -> None:
    limit = options.cache + QUEUES_BYTES
    table.add(what, f"{peak / MIB:.0f} MiB", ("its cache", f"{options.cache / MIB:.0f} MiB"),
              asked=f"< {limit // MIB} MiB", met=peak < limit)


def size_text(size: int) -> str:
    return f"{size / 2**30:.2g} GiB" if size >= 2**30 else f"{size / MIB:.0f} MiB"


def row_join(options: Options, table: Table) -> None:
    size = scaled(options, options.size)
    with Replicated(options) as system:
        load = [options.build + "/bin/gigatest", *system.load_options(), "--db", "bench",
                "--threads", WRITERS[1], "--quiet"]
        system.drop()
        with running([*load, "10b"]):
            until("the load", lambda: system.batch(system.nodes[0], "COUNT", "person")[0])
        system.created = True
        note(f"filling {size_text(size)}")
        system.ballast(size)
        leader, new = system.leader(), system.add_node()
        system.start(new)

        def rate(wait: Callable[[], object]) -> tuple[float, float]:
            begin, first = time.monotonic(), system.batch(leader, "COUNT", "person")[0]
            wait()
            added = system.batch(system.leader(), "COUNT", "person")[0] - first
            return added / (time.monotonic() - begin), time.monotonic() - begin

        with running([*load, "--resume"]):
            time.sleep(options.seconds)
            before, _ = rate(lambda: time.sleep(5 * options.seconds))
            during, seconds = rate(lambda: system.join(new))
        if info(new, "raft_snapshots_installed") == 0:
            raise Failure("the new member has received no snapshot")
        table.add(f"a fourth member joins {size_text(size)} under load", f"{seconds:.1f} s")
        table.add_rates("  the load meanwhile", [during], "the load before", [before], 0.75)
        add_memory(options, table, "  peak memory of a node",
                   max(node.memory("VmHWM") for node in system.nodes))


def row_delay(options: Options, table: Table) -> None:
    with Relay(options) as relay, Distant(options).through(relay) as system:
        relay.delay(1000 * ROUND_TRIP_S)
        source, new = system.nodes[:2]
        system.ballast(scaled(options, options.size / 8))
        system.checkpoint()
        with running(system.command("join", new.address, "--timeout", f"{options.patience}s"),
                     stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
            until("the first chunk", lambda: info(source, "raft_snapshot_bytes") > 65536)
            begin = time.monotonic()
            until("the snapshot", lambda: system.batch(new, "COUNT", "ballast")[0],
                  options.patience)
            rate = info(source, "raft_snapshot_bytes") / (time.monotonic() - begin) / MIB
    table.add(f"snapshot with a round trip of {1000 * ROUND_TRIP_S:.0f} ms", f"{rate:.0f} MiB/s",
              asked=">= 50 MiB/s", met=rate >= 50)


def row_memory(options: Options, table: Table) -> None:
    size = scaled(options, 2 << 30)
    with Embedding(options) as system:
        leader, *followers = system.nodes
        with running([options.build + PROGRAMS + "replicabench_node", "large", size, options.cache,
                      *(node.peer_address for node in system.nodes)],
                     cwd=system.dir, stdout=subprocess.PIPE) as leader.process:
            count = leader.process.stdout.readline()
            if not count:
                raise Failure("the large transaction has failed")
            for node in followers:
                until("the commit", lambda: system.batch(node, "COUNT", "item") == [int(count)],
                      options.patience)
            what = f"peak memory, a transaction of {size_text(size)}"
            add_memory(options, table, what + ": leader", leader.memory("VmHWM"))
            add_memory(options, table, what + ": follower",
                       max(node.memory("VmHWM") for node in followers))


class Embedding(Replicated):
    """Two kilnd that wait for an embedded node to add them."""

    def form(self) -> None:
        for node in self.nodes[1:]:
            self.start(node)


ROWS = {"load": row_load, "commits": row_commits, "follower": row_follower, "reads": row_reads,
        "failover": row_failover, "join": row_join, "delay": row_delay, "memory": row_memory,
        "tls": row_tls}


def options_parse() -> Options:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--build", default="build", help="where kiln was built")
    add("--dir", default="/var/tmp",
        help="for the nodes' files; if root runs this, the user nobody must be able to enter it")
    add("--rows", default=",".join(ROWS), help="which rows are measured")
    add("--scale", type=float, default=1, help="multiplies all counts and sizes")
    add("--size", type=number_of(1024), default="5g", help="of the database that a member joins")
    add("--seconds", type=float, default=3, help="for which each rate is measured, roughly")
    add("--rounds", type=number_of(1000), default=2, help="of the rates; the worst is shown")
    add("--kills", type=number_of(1000), default=15, help="of the leader")
    add("--cache", type=number_of(1024), default="256m", help="of each node")
    add("--patience", type=number_of(1000), default=600, help="seconds for a member to catch up")
    add("--no-peers", action="store_true", help="measure kiln alone")
    options = parser.parse_args()
    options.build = os.path.abspath(options.build)
    options.peers = not options.no_peers
    options.rows = options.rows.split(",")
    if not set(options.rows) <= set(ROWS) or options.scale <= 0:
        parser.error("the scale is above 0, and the rows are " + ", ".join(ROWS))
    return options


def main() -> int:
    options = options_parse()
    table = Table()
    table.lines[0] = ("what", "kiln", "compared with", "", "ratio", "asked", "")
    versions = [run([options.build + "/bin/kiln", "version"]).strip()]
    if options.peers:
        versions += ["PostgreSQL " + run([Postgres.program("postgres"), "-V"]).split()[2],
                     "Berkeley DB 5.3", "etcd " + run(["etcd", "--version"]).split()[2]]
    busy = os.getloadavg()[0]
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    with tempfile.TemporaryDirectory(prefix="replicabench-", dir=options.dir) as top:
        options.dir = os.path.abspath(top)
        os.chmod(top, 0o711)  # for PostgreSQL's user
        for name in options.rows:
            with table.attempt(name):
                ROWS[name](options, table)
    print(f"\n{', '.join(versions)}: three nodes and the client on {os.cpu_count()} processors\n"
          f"(load before: {busy:.1f}); the worst of {options.rounds} round(s).\n")
    table.print()
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main())
