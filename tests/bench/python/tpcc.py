#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""TPC-C's five transactions through the DB-API: kiln against sqlite3.  See README.md."""
import argparse
import contextlib
import os
import shutil
import statistics
import tempfile
from collections import Counter
from functools import partial
from typing import Any

from engines import ENGINES, connect, in_child, in_turns, versions
from tpcc_clients import WAIT_SECONDS, Clients, Work, check
from tpcc_data import Size, load
from tpcc_transactions import Request, Terminal

TARGETS = {1: 1.5, 4: 2}  # kiln's rate divided by SQLite's, by the number of processes


def run(engine: str, loaded: str, requests: list[Request], processes: int,
        checked_size: Size | None) -> Work:
    """Run the requests on a copy of the loaded database."""
    with tempfile.TemporaryDirectory() as directory:
        source = os.path.join(loaded, engine)
        copy: Any = shutil.copytree if os.path.isdir(source) else shutil.copy
        copy(source, os.path.join(directory, engine))
        os.sync()
        opener = partial(connect, engine, directory, isolation_level=None, timeout=WAIT_SECONDS)
        work = Clients(opener, requests, processes).run()
        if checked_size:
            in_child(check, engine, opener, checked_size, work.committed)
    return work


def load_all(directory: str, size: Size) -> None:
    with contextlib.ExitStack() as stack:
        load([stack.enter_context(contextlib.closing(connect(engine, directory)))
              for engine in ENGINES], size)


def compare(loaded: str, requests: list[Request], processes: int, size: Size, rounds: int) -> None:
    results = []
    for index in range(rounds):
        work = {engine: run(engine, loaded, requests, processes, None if index else size)
                for engine in in_turns(index)}
        own, peer = work["kiln"], work["sqlite3"]
        if processes == 1 and own.checksum != peer.checksum:
            raise SystemExit("the transactions have other outputs on kiln than on sqlite3")
        results.append(((peer.end - peer.start) / (own.end - own.start), own, peer))
    worst, own, peer = min(results, key=lambda result: result[0])
    count, target = len(requests), TARGETS.get(processes)
    print(f"processes {processes}: transactions/s kiln {count / (own.end - own.start):.0f} "
          f"sqlite3 {count / (peer.end - peer.start):.0f} worst {worst:.2f} "
          f"median {statistics.median(result[0] for result in results):.2f}"
          + (f" target {target}{' MISSED' if worst < target else ''}" if target else ""))
    print(f"    {'CPU time, us':20}{own.cpu_seconds / count * 1e6:8.0f}"
          f"{peer.cpu_seconds / count * 1e6:8.0f}")
    for name, times in Counter(request[0].__name__ for request in requests).most_common():
        print(f"    {name + ', us':20}{own.seconds[name] / times * 1e6:8.0f}"
              f"{peer.seconds[name] / times * 1e6:8.0f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--processes", type=int, nargs="+", default=list(TARGETS))
    parser.add_argument("--transactions", type=int, default=6000, help="of all processes together")
    parser.add_argument("--warehouses", type=int, default=2)
    parser.add_argument("--scale", type=float, default=1, help="multiplies items and customers")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if min(*options.processes, options.transactions, options.warehouses, options.rounds) < 1:
        parser.error("every count must be positive")
    if not 0.001 <= options.scale <= 1:
        parser.error("--scale must be from 0.001 to 1")
    size = Size(options.warehouses, round(100_000 * options.scale), round(3000 * options.scale))
    print(f"{versions()}; {size.warehouses} warehouses, scale {options.scale:g}, "
          f"{options.transactions} transactions", flush=True)
    requests = Terminal(size, 2).requests(options.transactions)
    with tempfile.TemporaryDirectory() as loaded:
        in_child(load_all, loaded, size)
        for processes in options.processes:
            compare(loaded, requests, processes, size, options.rounds)
    print("The consistency conditions hold.")


if __name__ == "__main__":
    main()
