#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""DB-API programs on a kiln cluster, and on PostgreSQL with quorum commit.  See README.md."""
import argparse
import contextlib
import os
import random
import signal
import sqlite3
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import NamedTuple

from engines import BUILD, in_child, versions
# It adds the folder of the next four modules to the path.
from servers import REQUESTS_PER_SECOND_MAX, Repeating, Server, in_turns
from cluster_harness import COPIES, Partitioned, Replicated
from cluster_peers import Postgres
from clusterbench import Table, note
from clusterbench_systems import Failure, run
from tpcc_clients import Clients, check
from tpcc_data import Size
from tpcc_transactions import Terminal

Options = argparse.Namespace

ROWS = ("select", "tpcc", "upsert")
DELAY_ROWS = ("orders", "queue", "neighbours", "tpcc", "frozen", "trips")
KEYS = 10_000  # of the table of `select`
KNOWN_EMAILS = 200
SELECT = "SELECT name, n FROM things WHERE id = ?"
UPSERT = ("INSERT INTO customers(email, name) VALUES (?, ?) "
          "ON CONFLICT(email) DO UPDATE SET name = excluded.name")


class Cost(NamedTuple):
    """Microseconds for one statement."""
    elapsed: float
    client: float   # CPU time
    servers: float  # likewise

    @property
    def cpu(self) -> float:
        return self.client + self.servers


def cost_of(server: Server, seconds: float, step: Callable[[], object]) -> Cost:
    """Repeat a step for so long, after a few that warm the caches."""
    for _ in range(5):
        step()
    servers, client, start = server.cpu_seconds(), time.process_time(), time.monotonic()
    count = 0
    while count == 0 or time.monotonic() < start + seconds:
        step()
        count += 1
    spent = time.monotonic() - start, time.process_time() - client, server.cpu_seconds() - servers
    return Cost(*(1e6 * each / count for each in spent))


def costs_add(table: Table, what: str, rounds: list[list[float]], peer: str,
              limit: float | None) -> None:
    """Of the rounds, that with the highest ratio of the first cost to the second."""
    own, *other = max(rounds, key=lambda costs: costs[0] / costs[-1])
    if not other:
        table.add(what, f"{own:,.0f} us")
        return
    ratio = own / other[0]
    table.add(what, f"{own:,.0f} us", (peer, f"{other[0]:,.0f} us"), f"{ratio:.2f}",
              *((f"<= {limit}", ratio <= limit) if limit else ()))


@contextlib.contextmanager
def replicated(options: Options) -> Iterator[list[Server]]:
    """kiln, and PostgreSQL if it is wanted.  Each is idle while the other is measured."""
    with contextlib.ExitStack() as stack:
        kiln = stack.enter_context(Replicated(options))
        servers = [Server.of(kiln, kiln.url("sql"))]
        if options.peers:
            postgres = Postgres(options)
            postgres.settings.append("deadlock_timeout=20ms")  # orders lock their stock unsorted
            servers.append(Server.of(stack.enter_context(postgres), postgres.target))
        yield servers


def things_fill(server: Server) -> None:
    with contextlib.closing(server.connect()) as db:
        db.execute("CREATE TABLE things(id INTEGER PRIMARY KEY, name TEXT, n INTEGER)")
        server.insert(db, "things", [(n, f"thing {n}", 3 * n) for n in range(1, KEYS + 1)])
        db.execute("ANALYZE")


def select_cost(server: Server, seconds: float, in_transaction: bool) -> Cost:
    def step() -> None:
        key = 1 + int(draw() * KEYS)
        if cursor.execute(SELECT, (key,)).fetchone() != (f"thing {key}", 3 * key):
            raise Failure(f"the row {key} is wrong")

    with contextlib.closing(server.connect()) as db:
        cursor, draw = db.cursor(), random.Random(1).random
        if in_transaction:
            cursor.execute("BEGIN")
        return cost_of(server, seconds, step)


def row_select(options: Options, table: Table, servers: list[Server]) -> None:
    for server in servers:
        in_child(things_fill, server)
    for in_transaction in False, True:
        rounds = in_turns(options, servers, lambda server, _: in_child(
            select_cost, server, options.seconds / 4, in_transaction))
        worst = max(rounds, key=lambda costs: costs[0].cpu / costs[-1].cpu)
        costs_add(table, f"SELECT by key{' in a transaction' * in_transaction}, CPU time",
                  [[cost.cpu for cost in worst]], "PostgreSQL", 1)
        for name, what in (("client", "of the client"), ("servers", "of the servers"),
                           ("elapsed", "elapsed time")):
            costs_add(table, "  " + what, [[getattr(cost, name) for cost in worst]], "PostgreSQL",
                      None)


class Turn(NamedTuple):
    rate: float
    cpu_us: float  # for a transaction, of the clients and the servers
    repetitions: float  # for a transaction


def row_tpcc(options: Options, table: Table, servers: list[Server]) -> None:
    def turn(server: Server, index: int) -> Turn:
        requests = Terminal(size, 2 + index).requests(
            round(REQUESTS_PER_SECOND_MAX * options.seconds))
        perform, began = Repeating(), server.cpu_seconds()
        work = Clients(server.connect, requests, options.clients, perform).run(
            lambda: time.sleep(options.seconds))
        committed[server.target] += work.committed
        time.sleep(0.1)  # until the processes of PostgreSQL's connections have ended
        cpu_seconds = work.cpu_seconds + server.cpu_seconds() - began
        return Turn(work.count / (work.end - work.start), 1e6 * cpu_seconds / work.count,
                    perform.repetitions.value / work.count)

    size = Size(options.warehouses, round(100_000 * options.scale), round(3000 * options.scale))
    committed = {server.target: Counter[str]() for server in servers}
    for server in servers:
        in_child(server.load_tpcc, size)
    rounds = in_turns(options, servers, turn)
    for server in servers:
        in_child(check, server.target, server.connect, size, committed[server.target])
    own, *peer = zip(*([each.rate for each in turns] for turns in rounds))
    table.add_rates(f"TPC-C, {options.clients} clients", own, "PostgreSQL", peer and peer[0], 1.5)
    worst = min(rounds, key=lambda turns: turns[0].rate / turns[-1].rate)
    costs_add(table, "  CPU time of a transaction", [[each.cpu_us for each in worst]], "PostgreSQL",
              None)
    note("repetitions of a transaction: " + " / ".join(f"{each.repetitions:.3f}" for each in worst))


def customers_fill(server: Server) -> None:
    with contextlib.closing(server.connect()) as db:
        db.execute("CREATE TABLE customers(id INTEGER PRIMARY KEY, email TEXT UNIQUE, name TEXT)")
        for n in range(KNOWN_EMAILS):
            db.execute("INSERT INTO customers(email) VALUES (?)", (f"known{n}@example.org",))


def upsert_cost(server: Server, seconds: float, index: int) -> Cost:
    """Each step has a known address and a new one."""
    def step() -> None:
        n = next(numbers)
        for email in f"known{n % KNOWN_EMAILS}@example.org", f"new{index}.{n}@example.org":
            if db.execute(UPSERT, (email, f"name {index}.{n}")).rowcount != 1:
                raise Failure(f"the upsert of {email} has changed no row")

    with contextlib.closing(server.connect()) as db:
        numbers = iter(range(sys.maxsize))
        return Cost(*(each / 2 for each in cost_of(server, seconds, step)))


def row_upsert(options: Options, table: Table) -> None:
    many, few = options.partitions
    with contextlib.ExitStack() as stack:
        servers = []
        for partitions in many, few:
            cluster = stack.enter_context(Partitioned(options, COPIES))
            cluster.create(partitions)
            servers.append(Server.of(cluster, cluster.url()))
            in_child(customers_fill, servers[-1])
        rounds = in_turns(options, servers, lambda server, index: in_child(
            upsert_cost, server, options.seconds / 2, index))
    for what, name in ("elapsed time", "elapsed"), ("CPU time", "cpu"):
        costs_add(table, f"upsert by e-mail on {many} partitions, {what}",
                  [[getattr(cost, name) for cost in costs] for costs in rounds],
                  f"on {few} partitions", 2)


@contextlib.contextmanager
def attempt(table: Table, what: str) -> Iterator[None]:
    with table.attempt(what):
        try:
            yield
        except sqlite3.Error as error:
            raise Failure(str(error)) from error


def rows_run(options: Options, table: Table) -> None:
    if {"select", "tpcc"} & set(options.rows):
        with replicated(options) as servers:
            for name, row in ("select", row_select), ("tpcc", row_tpcc):
                if name in options.rows:
                    with attempt(table, name):
                        row(options, table, servers)
    if "upsert" in options.rows:
        with attempt(table, "upsert"):
            row_upsert(options, table)


def delay_rows_run(options: Options, table: Table) -> None:
    """These rows print their own lines, so the table only records failures."""
    from serverbench_delay import Bench  # only they need SQLAlchemy
    from sqlalchemy import __version__
    print("SQLAlchemy", __version__, flush=True)
    with contextlib.ExitStack() as stack:
        bench = Bench(options, stack)
        for name in options.rows:
            with attempt(table, name):
                bench.run(name)


def options_parse() -> Options:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--delay", action="store_true", help="measure with delay on every link")
    add("--rows", type=lambda text: text.split(","),
        help=f"some of {','.join(ROWS)}; with --delay, of {','.join(DELAY_ROWS)}")
    add("--dir", default="/var/tmp", help="for the servers' files")
    add("--seconds", type=float, default=4, help="of a turn of TPC-C; other turns are shorter")
    add("--rounds", type=int, default=3, help="the worst is shown; with --delay, the median")
    add("--clients", type=int, default=8, help="processes of TPC-C and of the orders")
    add("--warehouses", type=int, default=8, help="of TPC-C")
    add("--scale", type=float, default=0.1, help="multiplies its items and customers")
    add("--partitions", type=int, nargs=2, default=(128, 8), help="of the upsert's two databases")
    add("--no-peers", dest="peers", action="store_false", help="measure only kiln")
    parser.set_defaults(build=str(BUILD), cache=256 << 20, patience=120)
    options = parser.parse_args()
    rows = DELAY_ROWS if options.delay else ROWS
    options.rows = options.rows or rows
    if not set(options.rows) <= set(rows):
        parser.error("the rows are " + ", ".join(rows))
    if min(options.seconds, options.rounds, options.clients, options.warehouses,
           *options.partitions) <= 0 or not 0.001 <= options.scale <= 1:
        parser.error("every number must be positive, and --scale from 0.001 to 1")
    return options


def main() -> int:
    options, table = options_parse(), Table()
    table.lines[0] = ("", "kiln", "compared with", "", "ratio", "asked", "")
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    names = [versions()]
    if options.peers:
        names.append(run([Postgres.program("postgres"), "--version"]).strip())
    with tempfile.TemporaryDirectory(prefix="serverbench-", dir=options.dir) as top:
        options.dir = os.path.abspath(top)
        os.chmod(top, 0o711)  # for PostgreSQL's user
        (delay_rows_run if options.delay else rows_run)(options, table)
    print(f"\n{', '.join(names)}\nAll servers and clients on {os.cpu_count()} processors; "
          f"the {'median and range' if options.delay else 'worst'} of {options.rounds} round(s).\n")
    if table.lines[1:]:
        table.print()
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main())
