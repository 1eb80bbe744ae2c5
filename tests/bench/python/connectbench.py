#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A connection for each request: connect, one statement, close.  README.md explains the rows."""
import argparse
import contextlib
import os
import sqlite3
import statistics
import tempfile
import time
from collections.abc import Iterator
from typing import Any

from engines import FORK, in_child, versions

ENGINES = ("kiln", "sqlite3", "wal")
SELECT, INSERT = "SELECT x FROM t WHERE id = 1", "INSERT INTO t(x) VALUES (7)"
# The statement, the requests of a round, and what else has the database open.
ROWS = {"select": (SELECT, 500, ""), "select-idle": (SELECT, 500, "process"),
        "select-held": (SELECT, 500, "connection"),
        "insert": (INSERT, 50, ""), "insert-idle": (INSERT, 50, "process")}
IDLE_SECONDS = 4.0  # by then an owner is dormant, and its threads have ended


def connect(engine: str, path: str) -> Any:
    import kiln.dbapi
    return (kiln.dbapi if engine == "kiln" else sqlite3).connect(path)


def request(engine: str, path: str, text: str) -> list[Any]:
    connection = connect(engine, path)
    rows = list(connection.execute(text).fetchall())
    if text is not SELECT:
        connection.commit()
    connection.close()
    return rows


def create(engine: str, path: str) -> Any:
    connection = connect(engine, path)
    if engine == "wal":
        connection.execute("PRAGMA journal_mode = WAL")
    connection.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x INTEGER)")
    connection.execute(INSERT)
    connection.commit()
    return connection


def stay(engine: str, path: str, pipe: Any) -> None:
    with contextlib.closing(connect(engine, path)) as connection:
        connection.execute(SELECT).fetchall()
        while pipe.recv():
            pipe.send(time.process_time())


@contextlib.contextmanager
def company(kind: str, engine: str, path: str) -> Iterator[Any]:
    """Yields a function that returns the CPU time of all processes."""
    if kind == "process":
        ours, theirs = FORK.Pipe()
        process = FORK.Process(target=stay, args=(engine, path, theirs))
        process.start()
        theirs.close()

        def both() -> float:
            ours.send(True)
            return float(ours.recv()) + time.process_time()

        try:
            both()
            yield both
        finally:
            ours.send(False)
            process.join()
    elif kind == "connection":
        with contextlib.closing(connect(engine, path)) as connection:
            connection.execute(SELECT).fetchall()
            yield time.process_time
    else:
        yield time.process_time


def bytes_written() -> int:
    with open("/proc/self/io") as counters:
        return int(dict(line.split(": ") for line in counters)["wchar"])


def measure(engine: str, row: str, scale: float) -> tuple[float, int]:
    """Microseconds of CPU time, and bytes written, for each request."""
    text, count, kind = ROWS[row]
    count = max(int(count * scale), 1)
    with tempfile.TemporaryDirectory() as directory:
        path = os.path.join(directory, engine)
        create(engine, path).close()
        with company(kind, engine, path) as cpu_seconds:
            assert request(engine, path, SELECT) == [(7,)]
            begun, before = cpu_seconds(), bytes_written()
            for _ in range(count):
                request(engine, path, text)
            written, seconds = bytes_written() - before, cpu_seconds() - begun
        rows = request(engine, path, "SELECT count(*) FROM t")
    assert rows == [(1 if text is SELECT else count + 1,)], rows
    return seconds / count * 1e6, written // count


def idle_measure(count: int, seconds: float) -> str:
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        for i in range(count):
            stack.callback(create("kiln", os.path.join(directory, str(i))).close)
        time.sleep(seconds)
        blocks = sum(os.lstat(os.path.join(folder, name)).st_blocks
                     for folder, _, names in os.walk(directory) for name in names)
        return (f"idle connections {count}: threads {len(os.listdir('/proc/self/task'))} "
                f"descriptors {len(os.listdir('/proc/self/fd'))} MiB {blocks / 2048:.0f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", help=f"of {', '.join(ROWS)} and idle; default: all")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--scale", type=float, default=1.0)
    options = parser.parse_args()
    if unknown := set(options.rows) - {*ROWS, "idle"}:
        parser.error(f"no such row: {min(unknown)}")
    print(f"{versions()}; µs of CPU time for each request, in the worst round")
    print(f"{'':20}{'kiln':>9}{'sqlite3':>9}{'worst':>7}{'median':>7}{'wal':>9}{'worst':>7}"
          f"{'written':>9}")
    for row in (row for row in ROWS if row in options.rows or not options.rows):
        rounds = [{engine: in_child(measure, engine, row, options.scale)
                   for engine in (ENGINES[::-1] if i % 2 else ENGINES)}
                  for i in range(options.rounds)]
        ratios = [each["kiln"][0] / each["sqlite3"][0] for each in rounds]
        worst = rounds[ratios.index(max(ratios))]
        wal = max(rounds, key=lambda each: each["kiln"][0] / each["wal"][0])
        print(f"request-{row:12}{worst['kiln'][0]:9.0f}{worst['sqlite3'][0]:9.0f}{max(ratios):7.2f}"
              f"{statistics.median(ratios):7.2f}{wal['wal'][0]:9.0f}"
              f"{wal['kiln'][0] / wal['wal'][0]:7.2f}{worst['kiln'][1]:9}", flush=True)
    if "idle" in options.rows or not options.rows:
        print(in_child(idle_measure, max(int(200 * options.scale), 1),
                       IDLE_SECONDS * min(options.scale, 1)))


if __name__ == "__main__":
    main()
