#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The CPU time of starting: an open from C, a database in memory, an import and the command."""
import argparse
import functools
import os
import resource
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

from engines import BUILD, ROOT, in_child, in_turns, versions

SCHEMA = "CREATE TABLE t(id INTEGER PRIMARY KEY, x INTEGER); INSERT INTO t VALUES (1, 7)"
SELECT = "SELECT x FROM t WHERE id = 1"


# Each of these runs in an empty directory, and returns the microseconds for one repetition.
def visits(path: str, words: str, engine: str, count: int) -> float:
    return float(subprocess.check_output([BUILD / "tests/bench/client/visitbench", engine, path,
                                          str(count), *words.split()]))


def in_memory(engine: str, count: int) -> float:
    import kiln.sqlite3
    module, start = kiln.sqlite3 if engine == "kiln" else sqlite3, 0.0
    for index in range(count + 1):
        if index == 1:  # the first has loaded the libraries
            start = time.process_time()
        connection = module.connect(":memory:")
        connection.executescript(SCHEMA)
        assert connection.execute(SELECT).fetchall() == [(7,)]
        connection.close()
    return (time.process_time() - start) / count * 1e6


def processes(command: list[str], count: int) -> float:
    def children() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    subprocess.check_output(command)
    start = children()
    for _ in range(count):
        subprocess.check_output(command)
    return (children() - start) / count * 1e6


def imports(engine: str, count: int) -> float:
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # an installed package has its bytecode
    os.environ.update(PYTHONPYCACHEPREFIX=os.getcwd(), PYTHONPATH=str(ROOT / "bindings/python"))
    return processes([sys.executable, "-c", f"import {engine}"], count)


def program(engine: str) -> str:
    os.environ.pop("LD_LIBRARY_PATH", None)  # the sqlite3 command runs only with its own library
    return str(BUILD / "bin/kiln") if engine == "kiln" else "sqlite3"


def command_version(engine: str, count: int) -> float:
    return processes([program(engine), "--version"], count)


def command_select(engine: str, count: int) -> float:
    start = [program(engine), "sql", "db"] if engine == "kiln" else [program(engine), "db"]
    subprocess.check_output([*start, SCHEMA, *(["--create"] if engine == "kiln" else [])])
    return processes([*start, SELECT], count)


ROWS: dict[str, tuple[Callable[[str, int], float], int]] = {
    "c-read": (functools.partial(visits, "db", ""), 500),
    "c-read-shared": (functools.partial(visits, "db", "shared"), 500),
    "c-read-unmonitored": (functools.partial(visits, "db", "unmonitored"), 500),
    "c-write": (functools.partial(visits, "db", "write"), 100),
    "c-write-shared": (functools.partial(visits, "db", "write shared"), 100),
    "c-write-unmonitored": (functools.partial(visits, "db", "write unmonitored"), 100),
    "c-memory": (functools.partial(visits, ":memory:", "write"), 1000),
    "dbapi-memory": (in_memory, 300),
    "import": (imports, 15),
    "command-version": (command_version, 100),
    "command-select": (command_select, 100)}


def measure(row: str, engine: str, scale: float) -> float:
    function, count = ROWS[row]
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        return function(engine, max(round(count * scale), 1))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", help=f"of {', '.join(ROWS)}; default: all")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies every count")
    options = parser.parse_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"no such row: {min(unknown)}")
    print(f"{versions()}; microseconds of CPU time, in the median round")
    print(f"{'':28}{'kiln':>10}{'sqlite3':>10}{'ratio':>8}  range")
    for row in options.rows or ROWS:
        rounds = [{engine: in_child(measure, row, engine, options.scale)
                   for engine in in_turns(index)} for index in range(options.rounds)]
        costs = [(each["kiln"] / each["sqlite3"], each["kiln"], each["sqlite3"]) for each in rounds]
        ratio, own, peer = statistics.median_low(costs)
        print(f"start-{row:22}{own:10.0f}{peer:10.0f}{ratio:8.2f}  "
              f"{min(costs)[0]:.2f}-{max(costs)[0]:.2f}", flush=True)


if __name__ == "__main__":
    main()
