#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Transactions in one partition and across two, in kiln and in PostgreSQL.  See README.md."""

import argparse
import contextlib
import os
import signal
import sys
import tempfile
from typing import NamedTuple

from cluster_harness import COPIES, PROGRAMS, Partitioned, cpu_seconds
from cluster_peers import Postgres
from clusterbench import Table, number_of
from clusterbench_systems import run

Options = argparse.Namespace

PARTITIONS = 8  # ACROSS_PARTITIONS of acrossbench.h
CLIENTS_MAX = 256  # THREADS_MAX of acrossbench_work.c
TURN_SECONDS = 0.5  # of one build, with --against
KILN, POSTGRES = "acrossbench", "acrossbench_postgres"


class Result(NamedTuple):
    rate: float
    slowest_share: float
    longest_ms: float


Results = dict[tuple[str, str], list[Result]]  # by program and row, one for each round


class PreparingPostgres(Postgres):
    def __init__(self, options: Options) -> None:
        super().__init__(options)
        self.settings += [f"max_prepared_transactions={options.clients}",
                          f"max_connections={options.clients + 20}"]


class OtherBuild(Partitioned):
    def program(self) -> str:
        return str(self.options.against)


def builds_compare(options: Options, table: Table) -> None:
    """One partition, with this build's client.  Short turns spread the machine's noise evenly."""
    def program(cluster: Partitioned, *arguments: object) -> str:
        return str(run([options.build + PROGRAMS + KILN, cluster.url(), *arguments]))

    def rate(cluster: Partitioned) -> float:
        return float(program(cluster, "one", options.clients, TURN_SECONDS).split()[0])

    def cpu(cluster: Partitioned) -> float:
        return float(sum(map(cpu_seconds, cluster.nodes)))

    turns = max(1, round(options.seconds / TURN_SECONDS))
    with Partitioned(options, options.nodes) as own, OtherBuild(options, options.nodes) as other:
        rates = {cluster: [0.0] * options.rounds for cluster in (own, other)}
        for cluster in rates:
            cluster.create(PARTITIONS)
            program(cluster, "fill")
            rate(cluster)  # warms up
        began = {cluster: cpu(cluster) for cluster in rates}
        for turn in range(options.rounds * turns):
            for cluster in (own, other) if turn % 2 else (other, own):
                rates[cluster][turn // turns] += rate(cluster) / turns
        costs = [1e6 * (cpu(cluster) - began[cluster]) / (sum(rounds) * turns * TURN_SECONDS)
                 for cluster, rounds in rates.items()]
    table.add_rates("one partition", rates[own], "the other kilnd", rates[other], 0.95)
    table.add("  CPU time of all nodes per commit", f"{costs[0]:.0f} us",
              ("the other kilnd", f"{costs[1]:.0f} us"), f"{costs[0] / costs[1]:.2f}")


def measure(options: Options) -> Results:
    """All systems run throughout, and one is under load at a time."""
    def program(name: str, *arguments: object) -> str:
        return str(run([options.build + PROGRAMS + name, targets[name], *arguments]))

    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Partitioned(options, options.nodes))
        cluster.create(PARTITIONS)
        targets = {KILN: cluster.url()}
        servers = [stack.enter_context(PreparingPostgres(options))
                   for _ in range(2 * options.peers)]
        if servers:
            targets[POSTGRES] = ";".join(server.target for server in servers)
        for name in targets:
            program(name, "fill")
            program(name, "two", options.clients, options.seconds / 3)  # warms up
        results: Results = {(name, row): [] for row in ("one", "two") for name in targets}
        results[KILN, "hot"] = []
        for _ in range(options.rounds):
            for (name, row), rounds in results.items():
                for server in servers:
                    server.settle()
                output = program(name, row, options.clients, options.seconds)
                rounds.append(Result(*map(float, output.split())))
        return results


def report(table: Table, results: Results) -> None:
    def rates(name: str, row: str) -> list[float]:
        return [result.rate for result in results.get((name, row), [])]

    table.add_rates("two partitions", rates(KILN, "two"), "one partition", rates(KILN, "one"), 0.35)
    if rates(POSTGRES, "two"):
        table.add_rates("two partitions", rates(KILN, "two"), "PostgreSQL, two servers",
                        rates(POSTGRES, "two"), 1)
        table.add_rates("one partition", rates(KILN, "one"), "PostgreSQL, one server",
                        rates(POSTGRES, "one"), None)
    hot = results[KILN, "hot"]
    table.add_rates("100 hot records", rates(KILN, "hot"), "one partition", rates(KILN, "one"),
                    None)
    share = min(result.slowest_share for result in hot)
    table.add("  the slowest client's share of the mean", f"{share:.2f}", asked="> 0",
              met=share > 0)
    table.add("  the longest commit", f"{max(result.longest_ms for result in hot):.0f} ms")


def options_parse() -> Options:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--build", type=os.path.abspath, default="build", help="where kiln was built")
    add("--dir", default="/var/tmp", help="for the nodes' files")
    add("--nodes", type=int, default=3, help="of kiln's cluster")
    add("--clients", type=number_of(1000), default=16, help="threads of each system's client")
    add("--seconds", type=float, default=3, help="of each row in each round")
    add("--rounds", type=number_of(1000), default=3, help="the worst ratio is shown")
    add("--cache", type=number_of(1024), default="256m", help="of each kiln node")
    add("--no-peers", dest="peers", action="store_false", help="measure only kiln")
    add("--against", metavar="KILND", type=os.path.abspath,
        help="measure only one partition, and compare with this kilnd of another build")
    parser.set_defaults(patience=60)
    options = parser.parse_args()
    if options.nodes < COPIES or options.clients > CLIENTS_MAX or options.seconds <= 0:
        parser.error(f"give at least {COPIES} nodes, at most {CLIENTS_MAX} clients, and more than "
                     "0 seconds")
    return options


def main() -> int:
    options = options_parse()
    table = Table()
    table.lines[0] = ("commits", "kiln", "compared with", "", "ratio", "asked", "")
    busy = os.getloadavg()[0]
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    versions = [run([options.build + "/bin/kiln", "version"]).strip()]
    with tempfile.TemporaryDirectory(prefix="acrossbench-", dir=options.dir) as top:
        options.dir = os.path.abspath(top)
        os.chmod(top, 0o711)  # for PostgreSQL's user
        with table.attempt("transactions"):
            if options.against:
                builds_compare(options, table)
            else:
                if options.peers:
                    versions.append(run([Postgres.program("postgres"), "--version"]).strip())
                report(table, measure(options))
    print(f"\n{', '.join(versions)}: all nodes and the client on {os.cpu_count()} processors\n"
          f"(load before: {busy:.1f}); {options.nodes} kiln nodes, {options.clients} clients; "
          f"the worst of {options.rounds} round(s).\n")
    table.print()
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main())
