#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Partitioned databases on real nodes.  See README.md.

The environment variable PARTITIONBENCH_X sets the default of the option --x.
"""

import argparse
import contextlib
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Callable, Sequence

from cluster_harness import (COPIES, Partitioned, call, cpu_seconds, process_cpu_seconds,
                             received_bytes, running, stored_bytes)
from clusterbench import MIB, Table, number_of
from clusterbench_systems import Failure, Node, run, until

Options = argparse.Namespace
Rounds = list[list[float]]  # each has a figure of this build, and one of --against if that is given

ELECTION_MS = 300  # kilnd's default
ZONES = 3
IDLE_COPIES = 64  # on each node
IDLE_RECORDS = 2000  # in each partition
TREE = os.path.abspath(__file__ + "/../../../..")
CLIENT = TREE + "/tests/bench/cluster/partitionbench_client.py"
ACCOUNTS = BATCH_RECORDS = 1000  # as in that client


def scaled(options: Options, number: float) -> int:
    return max(1000, int(number * options.scale))


def add_ratio(table: Table, what: str, pair: tuple[float, float], form: str, base: str,
              most: float | None) -> None:
    own, other = pair
    table.add(what, form.format(own), (base, form.format(other)), f"{own / other:.2f}",
              f"<= {most}" if most else "", own / other <= most if most else None)


def add_zero(table: Table, what: str, count: float, of: float) -> None:
    table.add(what, f"{count:,.0f}", ("of", f"{of:,.0f}"), asked="0", met=count == 0)


def add_pause(table: Table, what: str, pause_ms: float) -> None:
    table.add(what, f"{pause_ms:.0f} ms", asked=f"<= {2 * ELECTION_MS} ms",
              met=pause_ms <= 2 * ELECTION_MS)


def add_share(table: Table, what: str, values: Sequence[float], form: str) -> None:
    add_ratio(table, what, (max(values), statistics.mean(values)), form, "fair share", 1.25)


def load_size(options: Options, txn: int, most: float) -> int:
    """Small transactions are slower, so they get fewer records."""
    return scaled(options, most * min(1, 0.1 + txn / 1100))


def scale_measure(options: Options, table: Table, txn: int) -> None:
    count = load_size(options, txn, 6e6)
    costs = []
    for size in options.nodes:
        with Partitioned(options, size) as system:
            before = [(cpu_seconds(node), received_bytes(node)) for node in system.nodes]
            rate = system.load(count, options.partitions, txn)
            cpu, received = zip(*((cpu_seconds(node) - seconds, received_bytes(node) - got)
                                  for node, (seconds, got) in zip(system.nodes, before)))
            stored = [stored_bytes(node) for node in system.nodes]
        costs.append(1e6 * sum(cpu) / count)
        table.add(f"{size} nodes, {options.partitions} partitions, transactions of {txn}",
                  f"{rate:,.0f}/s")
        if txn == options.txn[0]:
            add_share(table, "  most stored by a node", [n / MIB for n in stored], "{:.0f} MiB")
            add_share(table, "  most received by a node", [n / MIB for n in received], "{:.0f} MiB")
            add_share(table, "  most CPU time of a node", cpu, "{:.2f} s")
        add_ratio(table, "  CPU time of all nodes per record", (costs[-1], costs[0]), "{:.2f} us",
                  f"{options.nodes[0]} nodes", 1.2 if len(costs) > 1 else None)


def row_scale(options: Options, table: Table) -> None:
    for txn in options.txn:
        scale_measure(options, table, txn)


def rate_measure(options: Options, table: Table, txn: int) -> None:
    count = load_size(options, txn, 4e6)
    with Partitioned(options, 3) as system:
        def once(partitions: int) -> tuple[float, float]:
            before = sum(map(cpu_seconds, system.nodes))
            rate = system.load(count, partitions, txn, "--remove")
            return rate, 1e6 * (sum(map(cpu_seconds, system.nodes)) - before) / count
        own, other = zip(*((once(8), once(0)) for _ in range(options.rounds)))
    table.add_rates(f"3 nodes, 8 partitions, transactions of {txn}", [rate for rate, _ in own],
                    "no partitions", [rate for rate, _ in other], 0.9)
    add_ratio(table, "  CPU time of all nodes per record",
              max(((a, b) for (_, a), (_, b) in zip(own, other)), key=lambda p: p[0] / p[1]),
              "{:.2f} us", "no partitions", None)


def row_rate(options: Options, table: Table) -> None:
    for txn in options.txn:
        rate_measure(options, table, txn)


def rate_during(system: Partitioned, wait: Callable[[], object]) -> tuple[float, float]:
    """The load's rate, and the seconds of the wait."""
    first, begin = until("the load", system.records), time.monotonic()
    wait()
    last = until("the load", system.records)
    seconds = time.monotonic() - begin
    return (last - first) / seconds, seconds


def row_grow(options: Options, table: Table) -> None:
    size = options.nodes[-1]
    with Partitioned(options, size) as system:
        def add() -> None:
            run(system.command("join", new.address))
            system.plan("NODE", new.number, "REBALANCE")
            while system.database()["moves_left"] > 0:
                if time.monotonic() > deadline:
                    raise Failure("the moves do not end")
                time.sleep(0.2)

        with running(system.load_command("10b", options.partitions, options.txn[0])) as load:
            rate_during(system, lambda: time.sleep(5 * options.seconds))
            before, _ = rate_during(system, lambda: time.sleep(3 * options.seconds))
            copies = system.copies()
            new = system.add_node()
            system.start(new)
            deadline = time.monotonic() + options.patience
            during, seconds = rate_during(system, add)
            received = received_bytes(new)
            data = COPIES * sum(partition["bytes"] for partition in system.database()["partitions"])
            failed = load.poll() is not None  # gigatest ends at the first request that fails
        table.add(f"a node joins {size} under load", f"{seconds:.1f} s")
        moved = len(system.copies() - copies)
        add_ratio(table, "  copies moved", (moved, len(copies) / (size + 1)), "{:.1f}",
                  "the minimum", 1.2)
        add_ratio(table, "  received by the new node", (received / MIB, data / (size + 1) / MIB),
                  "{:.0f} MiB", "its share of data", 1.2)
        table.add_rates("  the load meanwhile", [during], "the load before", [before], 0.7)
        table.add("  failed requests", "some" if failed else "0", asked="0", met=not failed)


def fault(system: Partitioned, victims: list[Node], how: signal.Signals,
          container: str) -> dict[str, float]:
    """The victims stay away until the probe has read every record back."""
    with system.probed(container) as results:
        time.sleep(1)
        for node in victims:
            node.process.send_signal(how)
        time.sleep(max(1, system.options.seconds))
    for node in victims:
        node.kill()
        system.start(node)
    system.settle()
    return results


def row_loss(options: Options, table: Table) -> None:
    runs: list[dict[str, float]] = []
    with Partitioned(options, 2 * ZONES, ZONES) as system:
        system.create(options.partitions)
        for what, count in (("a node", 1), ("a zone", 2)):
            for how, name in ((signal.SIGKILL, "kill -9"), (signal.SIGSTOP, "SIGSTOP")):
                for turn in range(options.rounds):
                    runs.append(fault(system, system.nodes[turn % ZONES::ZONES][:count], how,
                                      f"probe{len(runs)}"))
                add_pause(table, f"loss of {what} by {name}: longest pause of writes",
                          max(results["pause_ms"] for results in runs[-options.rounds:]))
    for what, bad, every in (("acknowledged records lost", "lost", "written"),
                             ("failed writes", "write_errors", "writes"),
                             ("failed stale reads", "read_errors", "reads")):
        add_zero(table, "  " + what, sum(results[bad] for results in runs),
                 sum(results[every] for results in runs))


def idle_failover_ms(system: Partitioned) -> tuple[int, float]:
    """Stop a node silently.  The number of partitions that it led, and the time until each of them
    has taken a write."""
    victim = system.nodes[-1]
    orphans = [partition for partition in system.database()["partitions"]
               if partition["leader"] == victim.number]
    count, begin = len(orphans), time.monotonic()
    victim.process.send_signal(signal.SIGSTOP)
    time.sleep(ELECTION_MS / 1000)

    def takes_write(partition: Any) -> bool:
        for copy in partition["copies"]:
            with contextlib.suppress(OSError):
                if copy["node"] != victim.number:
                    return bool(call(system.nodes[copy["node"] - 1], "KILN.TXN",
                                     f"bench.{partition['number']}", "ADD", "person", "{}"))
        return False

    def all_took_writes() -> bool:
        took = list(pool.map(takes_write, orphans))
        orphans[:] = [partition for partition, done in zip(orphans, took) if not done]
        return not orphans
    with ThreadPoolExecutor(8) as pool:
        until("new leaders", all_took_writes)
    return count, 1000 * (time.monotonic() - begin)


def row_idle(options: Options, table: Table) -> None:
    for size in sorted({options.nodes[0], options.nodes[-1]}):
        partitions = IDLE_COPIES * size // COPIES
        with Partitioned(options, size) as system:
            system.load(scaled(options, IDLE_RECORDS * partitions), partitions, options.txn[0])
            system.settle()
            time.sleep(2 * options.seconds)
            before, begin = [cpu_seconds(node) for node in system.nodes], time.monotonic()
            time.sleep(3 * options.seconds)
            share = max(cpu_seconds(node) - seconds for node, seconds in zip(system.nodes, before))
            share *= 100 / (time.monotonic() - begin)
            memory = max(node.memory("VmRSS") for node in system.nodes) / MIB
            table.add(f"{size} nodes, each with {IDLE_COPIES} idle copies: most CPU",
                      f"{share:.2f} %", asked="< 2 %", met=share < 2)
            table.add("  most memory", f"{memory:.0f} MiB", asked="< 128 MiB", met=memory < 128)
            count, pause_ms = idle_failover_ms(system)
            add_pause(table, f"  SIGSTOP to the leader of {count}: pause of writes", pause_ms)


class Client(subprocess.Popen[str]):
    """partitionbench_client.py, with the binding and the library of a build."""

    def __init__(self, build: str, url: str, job: str) -> None:
        tree = next(folder for folder in (os.path.dirname(build), TREE)
                    if os.path.isdir(folder + "/bindings"))
        environment = dict(os.environ, KILN_LIBRARY=build + "/lib/libkiln.so",
                           PYTHONPATH=tree + "/bindings/python")
        super().__init__([sys.executable, "-B", CLIENT, url, job], env=environment, text=True,
                         stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.reply()

    def begin(self, seconds: float) -> None:
        print(seconds, file=self.stdin, flush=True)

    def reply(self) -> str:
        if self.stdout is None or not (line := self.stdout.readline()):
            raise Failure("a client has ended")
        return line


def accounts_fill(build: str, url: str, count: int) -> None:
    """All balances differ."""
    sql = [build + "/bin/kiln", "sql", url]
    run([*sql, "--create", "CREATE TABLE accounts(id INTEGER PRIMARY KEY, n INTEGER)"])
    run([*sql, f"""
        WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < {count})
        INSERT INTO accounts SELECT i, i * 7919 % 1000003 FROM s"""])


def bank_open(stack: contextlib.ExitStack, options: Options, build: str, size: int,
              partitions: int) -> str:
    """The address of a new database with the tables of the clients.  Without nodes, a directory."""
    if size == 0:
        url = stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir)) + "/bank"
    else:
        own = Options(**{**vars(options), "build": build})
        system = stack.enter_context(Partitioned(own, size))
        layout = ("--partitions", partitions, "--copies", size) if partitions else ()
        run(system.command("create", "bench", *layout))
        if partitions:
            system.settle()
        url = system.url()
    accounts_fill(build, url, ACCOUNTS)
    run([build + "/bin/kiln", "sql", url, "CREATE TABLE plain(n INTEGER, s TEXT)"])
    with tempfile.NamedTemporaryFile("w", suffix=".csv", dir=options.dir) as file:
        print("n", *range(ACCOUNTS), sep="\n", file=file, flush=True)
        run([build + "/bin/kiln", "record", "load", url, "loaded", file.name, "--create"])
    return url


Bank = dict[str, list[Client]]  # by job


def banks_open(stack: contextlib.ExitStack, options: Options, size: int, partitions: int,
               clients: dict[str, int]) -> list[Bank]:
    """That of this build, and that of --against."""
    urls = {build: bank_open(stack, options, build, size, partitions)
            for build in (options.build, options.against) if build}
    return [{job: [stack.enter_context(Client(build, url, job)) for _ in range(count)]
             for job, count in clients.items()} for build, url in urls.items()]


def bank_rates(bank: Bank, jobs: list[str], seconds: float) -> dict[str, float]:
    for job in jobs:
        for client in bank[job]:
            client.begin(seconds)
    return {job: sum(float(client.reply()) for client in bank[job]) for job in jobs}


def banks_measure(options: Options, banks: list[Bank], jobs: list[str]) -> dict[str, Rounds]:
    """Within a round the banks take short turns, so that both meet the same machine."""
    rates: dict[str, Rounds] = {job: [] for job in jobs}
    for _ in range(options.rounds):
        turns = [[bank_rates(bank, jobs, options.seconds / 12) for bank in banks] for _ in range(3)]
        for job in jobs:
            rates[job].append([statistics.mean(turn[job] for turn in own) for own in zip(*turns)])
    return rates


def spread(values: Sequence[float], form: str) -> str:
    return f"{statistics.median(values):{form}} ({min(values):{form}} to {max(values):{form}})"


def add_rounds(table: Table, what: str, rounds: Rounds, least: float) -> None:
    own, *against = zip(*rounds)
    if not against:
        table.add(what, spread(own, ",.0f"))
        return
    ratios = [new / old for new, old in rounds]
    table.add(what, spread(own, ",.0f"), ("--against", spread(against[0], ",.0f")),
              spread(ratios, ".2f"), f">= {least}", statistics.median(ratios) >= least)


def row_readers(options: Options, table: Table) -> None:
    clients = {"sum": 8, "loaded": 8, "transfers": 3, "puts": 3}
    for size in COPIES, 1:
        with contextlib.ExitStack() as stack:
            banks = banks_open(stack, options, size, 4, clients)
            for jobs in ["sum"], ["loaded"], ["sum", "transfers"], ["sum", "puts"]:
                for job, rounds in banks_measure(options, banks, jobs).items():
                    what = f"{size} node(s), {' with '.join(jobs)}: {job}/s"
                    add_rounds(table, what, rounds, 0.8)


def row_single(options: Options, table: Table) -> None:
    for where, size, partitions in (("a directory", 0, 0), ("replicas", COPIES, 0),
                                    ("partitions", COPIES, 4)):
        with contextlib.ExitStack() as stack:
            banks = banks_open(stack, options, size, partitions, {"key": 1, "row": 1, "add": 1})
            for job, items in ("key", 1), ("row", 1), ("add", BATCH_RECORDS):
                rounds = banks_measure(options, banks, [job])[job]
                add_rounds(table, f"one client, {where}: {job}/s",
                           [[items * rate for rate in rates] for rates in rounds], 0.95)


def job_cpu_seconds(client: Client, nodes: list[Node]) -> float:
    def used() -> float:
        return process_cpu_seconds(client.pid) + sum(map(cpu_seconds, nodes))
    before = used()
    client.begin(0)
    client.reply()
    return used() - before


def row_groups(options: Options, table: Table) -> None:
    count = scaled(options, 200_000)
    with Partitioned(options, COPIES) as system:
        for where, url, nodes in (("a directory", system.dir + "/groups", []),
                                  ("replicas", system.url(), system.nodes)):
            accounts_fill(options.build, url, count)
            with (Client(options.build, url, "query") as query,
                  Client(options.build, url, "select") as select):
                rounds = [[job_cpu_seconds(client, nodes) for client in (query, select)]
                          for _ in range(options.rounds)]
            own, other = zip(*rounds)
            ratios = [cost / base for cost, base in rounds]
            table.add(f"{count:,} groups, {where}: CPU seconds of a query", spread(own, ".3f"),
                      ("its SELECT", spread(other, ".3f")), spread(ratios, ".2f"), "<= 1.5",
                      statistics.median(ratios) <= 1.5)


ROWS = {"scale": row_scale, "rate": row_rate, "grow": row_grow, "loss": row_loss, "idle": row_idle,
        "readers": row_readers, "single": row_single, "groups": row_groups}


def numbers(text: str) -> list[int]:
    return [int(word) for word in text.split(",")]


def options_parse() -> Options:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.ArgumentDefaultsHelpFormatter)

    def add(name: str, kind: Callable[[str], object], default: str, text: str) -> None:
        parser.add_argument("--" + name, type=kind, help=text,
                            default=os.environ.get("PARTITIONBENCH_" + name.upper(), default))
    add("build", os.path.abspath, "build", "where kiln was built")
    add("against", lambda path: path and os.path.abspath(path), "",
        "the build folder of another tree, for the rows readers and single")
    add("dir", str, "/var/tmp", "for the nodes' files")
    add("rows", lambda text: text.split(","), ",".join(ROWS), "which rows are measured")
    add("nodes", numbers, "3,6,12", "cluster sizes")
    add("partitions", number_of(1000), "24", "of the rows scale, grow and loss")
    add("writers", number_of(1000), "16", "gigatest's threads")
    add("txn", numbers, "1000,100", "records in a transaction; only scale and rate use all")
    add("scale", float, "1", "multiplies the numbers of records")
    add("seconds", float, "3", "the unit of the timed phases")
    add("rounds", number_of(1000), "2", "of the rows rate, loss, readers, single and groups")
    add("cache", number_of(1024), "256m", "of each node")
    add("patience", number_of(1000), "300", "seconds for moves and elections")
    options = parser.parse_args()
    if not set(options.rows) <= set(ROWS) or options.scale <= 0 or min(options.nodes) < COPIES:
        parser.error(f"the scale is above 0, a cluster has at least {COPIES} nodes, and the rows "
                     "are " + ", ".join(ROWS))
    return options


def main() -> int:
    options = options_parse()
    table = Table()
    table.lines[0] = ("what", "kiln", "compared with", "", "ratio", "asked", "")
    busy = os.getloadavg()[0]
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    with tempfile.TemporaryDirectory(prefix="partitionbench-", dir=options.dir) as top:
        options.dir = os.path.abspath(top)
        for name in options.rows:
            with table.attempt(name):
                ROWS[name](options, table)
    print(f"\n{run([options.build + '/bin/kiln', 'version']).strip()}: all nodes and the client on "
          f"{os.cpu_count()} processors (load before: {busy:.1f});\n{COPIES} copies, "
          f"{options.writers} writers.\n")
    table.print()
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main())
