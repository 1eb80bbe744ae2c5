#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""TPC-C's five transactions through the DB-API: kiln against sqlite3.  See README.md."""
import argparse
import contextlib
import os
import shutil
import statistics
import tempfile
import time
import zlib
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from typing import Any, NamedTuple

from engines import ENGINES, FORK, connect, in_child, in_turns, versions
from tpcc_conditions import violated
from tpcc_data import DISTRICTS, Size, load
from tpcc_transactions import Request, Terminal

WAIT_SECONDS = 300  # for the writer lock, and for the other processes
TARGETS = {1: 1.5, 4: 2}  # kiln's rate divided by SQLite's, by the number of processes


class Work(NamedTuple):
    """What one process has done, or all of them."""
    start: float
    end: float
    cpu_seconds: float
    seconds: Counter[str]    # by transaction
    committed: Counter[str]  # by transaction
    checksum: int            # of the transactions' outputs


class Run:
    """What the processes of a run inherit.  Each takes the next request until none is left."""
    engine: str
    directory: str
    requests: list[Request]
    taken: Any
    barrier: Any


def serve() -> Work:
    with contextlib.closing(connect(Run.engine, Run.directory, isolation_level=None,
                                    timeout=WAIT_SECONDS)) as db:
        cursor, outputs = db.cursor(), []
        seconds: Any = Counter()
        Run.barrier.wait()
        start, cpu_start = time.monotonic(), time.process_time()
        while True:
            with Run.taken.get_lock():
                index = Run.taken.value
                Run.taken.value = index + 1
            if index >= len(Run.requests):
                break
            transaction, arguments = Run.requests[index]
            since = time.monotonic()
            outputs.append((transaction.__name__, transaction(cursor, *arguments)))
            seconds[transaction.__name__] += time.monotonic() - since
        end = time.monotonic()
        Run.barrier.wait()  # a process may be doing work for the others
        return Work(start, end, time.process_time() - cpu_start, seconds,
                    Counter(name for name, output in outputs if output is not None),
                    zlib.crc32(repr(outputs).encode()))


def serve_or_abort(_: int) -> Work:
    try:
        return serve()
    except BaseException:
        Run.barrier.abort()
        raise


def check(size: Size, committed: Counter[str]) -> None:
    with contextlib.closing(connect(Run.engine, Run.directory)) as db:
        if numbers := violated(db, size):
            raise SystemExit(f"{Run.engine} violates the consistency conditions {numbers}")
        for table, name in ("orders", "new_order"), ("history", "payment"):
            count, = db.execute(f"SELECT count(*) FROM {table}").fetchone()
            expected = size.warehouses * DISTRICTS * size.customers + committed[name]
            if count != expected:
                raise SystemExit(f"{Run.engine} has {count} rows in {table}, not {expected}")


def run(engine: str, loaded: str, processes: int, size: Size, is_checked: bool) -> Work:
    """Run the requests on a copy of the loaded database."""
    with tempfile.TemporaryDirectory() as directory:
        source = os.path.join(loaded, engine)
        copy: Any = shutil.copytree if os.path.isdir(source) else shutil.copy
        copy(source, os.path.join(directory, engine))
        os.sync()
        Run.engine, Run.directory = engine, directory
        Run.taken, Run.barrier = FORK.Value("q", 0), FORK.Barrier(processes, timeout=WAIT_SECONDS)
        with ProcessPoolExecutor(processes, FORK) as pool:
            parts = list(pool.map(serve_or_abort, range(processes)))
        work = Work(min(part.start for part in parts), max(part.end for part in parts),
                    sum(part.cpu_seconds for part in parts),
                    sum((part.seconds for part in parts), Counter()),
                    sum((part.committed for part in parts), Counter()), parts[0].checksum)
        if is_checked:
            in_child(check, size, work.committed)
    return work


def load_all(directory: str, size: Size) -> None:
    with contextlib.ExitStack() as stack:
        load([stack.enter_context(contextlib.closing(connect(engine, directory)))
              for engine in ENGINES], size)


def compare(loaded: str, processes: int, size: Size, rounds: int) -> None:
    results = []
    for index in range(rounds):
        work = {engine: run(engine, loaded, processes, size, index == 0)
                for engine in in_turns(index)}
        own, peer = work["kiln"], work["sqlite3"]
        if processes == 1 and own.checksum != peer.checksum:
            raise SystemExit("the transactions have other outputs on kiln than on sqlite3")
        results.append(((peer.end - peer.start) / (own.end - own.start), own, peer))
    worst, own, peer = min(results, key=lambda result: result[0])
    count, target = len(Run.requests), TARGETS.get(processes)
    print(f"processes {processes}: transactions/s kiln {count / (own.end - own.start):.0f} "
          f"sqlite3 {count / (peer.end - peer.start):.0f} worst {worst:.2f} "
          f"median {statistics.median(result[0] for result in results):.2f}"
          + (f" target {target}{' MISSED' if worst < target else ''}" if target else ""))
    print(f"    {'CPU time, us':20}{own.cpu_seconds / count * 1e6:8.0f}"
          f"{peer.cpu_seconds / count * 1e6:8.0f}")
    for name, times in Counter(request[0].__name__ for request in Run.requests).most_common():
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
    Run.requests = Terminal(size, 2).requests(options.transactions)
    with tempfile.TemporaryDirectory() as loaded:
        in_child(load_all, loaded, size)
        for processes in options.processes:
            compare(loaded, processes, size, options.rounds)
    print("The consistency conditions hold.")


if __name__ == "__main__":
    main()
