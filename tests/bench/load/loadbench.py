#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""kiln record load of files with ten mixed columns, against DuckDB and an earlier build.

$ARROW_PREFIX is an environment with pyarrow and DuckDB, and $EARLIER_BUILD the build directory
of another kiln.  Rows and peers that need a missing one are left out.
"""
import argparse
import os
import resource
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from loadbench_files import BUILD, DATA

HERE = Path(__file__).resolve().parent
KILN = str(BUILD.resolve() / "bin/kiln")
INDEXED = {"created": "datetime", "customer": "int"}  # ascending, and in random order


class Case(NamedTuple):
    title: str
    format: str
    indexes: str  # when they are defined: none, first or afterwards


class Run(NamedTuple):
    seconds: float
    cpu_seconds: float


CASES = {"csv": Case("CSV", "csv", "none"),
         "zstd": Case("CSV with zstd", "csv.zst", "none"),
         "parquet": Case("Parquet, two indexes first", "parquet", "first"),
         "parquet-afterwards": Case("Parquet, two indexes afterwards", "parquet", "afterwards")}


def output(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)}: {done.stderr}")
    return done.stdout.strip()


def require(what: str, found: str, wanted: str) -> None:
    if found != wanted:
        sys.exit(f"{what} is {found}, not {wanted}")


def children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def kiln_load(kiln: str, case: Case, path: str, summary: str) -> Run:
    indexed = INDEXED if case.indexes != "none" else {}
    indexes = [["index", "define", "db", f"by_{name}", "orders", name] for name in indexed]
    commands = [["record", "load", "db", "orders", path, "--create"]]
    if case.indexes == "first":
        commands = [["container", "define", "db", "orders", "--create"],
                    *(["field", "define", "db", ":".join(pair)] for pair in indexed.items()),
                    *indexes, *commands]
    else:
        commands += indexes
    start, cpu_start = time.perf_counter(), children_cpu_seconds()
    for command in commands:
        output(kiln, *command)
    run = Run(time.perf_counter() - start, children_cpu_seconds() - cpu_start)
    require("the count and checksum", output(DATA, "stored", "db", "orders"), summary)
    for name in indexed:
        require(f"the count of by_{name}", output(kiln, "index", "count", "db", f"by_{name}"),
                summary.split()[0])
    shutil.rmtree("db")
    return run


def duckdb_load(python: str, case: Case, path: str, summary: str) -> Run:
    seconds, cpu_seconds, count = output(python, "-B", str(HERE / "loadbench_duckdb.py"), "duck.db",
                                         path, case.indexes, *INDEXED).split()
    require("DuckDB's count", count, summary.split()[0])
    os.remove("duck.db")
    return Run(float(seconds), float(cpu_seconds))


def case_run(case: Case, rows: int, rounds: int, python: str, earlier: str) -> None:
    path = f"part-0000.{case.format}"
    summary = output(python or sys.executable, "-B", str(HERE / "loadbench_files.py"), ".",
                     case.format, "--rows", str(rows))
    engines = {"kiln": (kiln_load, KILN)}
    if python:
        engines["DuckDB"] = (duckdb_load, python)
    if earlier and case.format == "csv":
        engines["earlier build"] = (kiln_load, earlier)
    runs: dict[str, list[Run]] = {name: [] for name in engines}
    for _ in range(rounds):
        for name, (load, program) in engines.items():
            os.sync()
            runs[name].append(load(program, case, path, summary))
    os.remove(path)
    if len(runs) == 1:
        own = max(runs["kiln"])
        print(f"{case.title:32} {rows / own.seconds:10,.0f}/s {'':33} CPU {own.cpu_seconds:.2f} s")
    for name in list(runs)[1:]:
        own, peer = max(zip(runs["kiln"], runs[name]),
                        key=lambda pair: pair[0].seconds / pair[1].seconds)
        print(f"{case.title:32} {rows / own.seconds:10,.0f}/s {name:14} "
              f"{rows / peer.seconds:10,.0f}/s {peer.seconds / own.seconds:5.2f} "
              f"CPU {own.cpu_seconds:.2f} s and {peer.cpu_seconds:.2f} s", flush=True)


def node_cpu_seconds(pid: int) -> float:
    return time.clock_gettime(~pid << 3 | 2)  # the id that clock_getcpuclockid(3) returns


def moved_load(database: str, container: str, count: int, node: int) -> float:
    """The CPU seconds of a load that finds all of its files copied under new names."""
    for folder, name in ("first", "part-{}.csv"), ("second", "{:x}-copy.csv"):
        os.mkdir(folder)
        for number in range(count):
            Path(folder, name.format(number)).write_text(f"n,word\n{number},w{number}\n")
    output(KILN, "record", "load", database, container, "first", "--create")
    shutil.rmtree("first")
    start = children_cpu_seconds() + (node_cpu_seconds(node) if node else 0)
    stored = output(KILN, "record", "load", database, container, "second")
    seconds = children_cpu_seconds() + (node_cpu_seconds(node) if node else 0) - start
    require("the number of records that are stored again", stored, "0")
    shutil.rmtree("second")
    if not node:
        shutil.rmtree(database)
    return seconds


def moved_run(files: int, rounds: int) -> None:
    free = ("127.0.0.1", 0)
    with socket.create_server(free) as one, socket.create_server(free) as two:
        address, peer = (f"127.0.0.1:{probe.getsockname()[1]}" for probe in (one, two))
    with subprocess.Popen([KILN + "d", "--dir", "node", "--listen", address, "--peer-listen", peer,
                           "--new"], stderr=subprocess.DEVNULL) as node:
        try:
            while node.poll() is None and subprocess.run([KILN, "cluster", "status", address],
                                                         capture_output=True).returncode != 0:
                time.sleep(0.1)
            output(KILN, "cluster", "create", address, "parts", "--partitions", "3",
                   "--copies", "1", "--timeout", "60s")
            for title, database in (("directory", "moved"), ("replicas", f"kiln://{address}/whole"),
                                    ("partitions", f"kiln://{address}/parts")):
                pid = node.pid if "//" in database else 0
                pairs = [[moved_load(database, f"t{turn}_{count}", count, pid)
                          for count in (files, 10 * files)] for turn in range(rounds)]
                ratios = [many / few for few, many in pairs]
                few, many = map(statistics.median, zip(*pairs))
                print(f"moved files, {title:11} CPU {few:.3f} s for {files:,}, {many:.3f} s for "
                      f"{10 * files:,}: {statistics.median(ratios):.1f} x "
                      f"({min(ratios):.1f} to {max(ratios):.1f})", flush=True)
        finally:
            node.terminate()


def program_find(variable: str, name: str) -> str:
    folder = os.environ.get(variable)
    return os.path.abspath(f"{folder}/bin/{name}") if folder else ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=", ".join([*CASES, "moved"]))
    parser.add_argument("--rows", type=int, default=5_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--files", type=int, default=1000, help="of the smaller load of moved")
    options = parser.parse_args()
    if not set(options.cases) <= {*CASES, "moved"}:
        parser.error("the cases are " + ", ".join([*CASES, "moved"]))
    python, earlier = program_find("ARROW_PREFIX", "python"), program_find("EARLIER_BUILD", "kiln")
    os.environ["KILN_BUILD"] = str(BUILD.resolve())
    if options.cases != ["moved"]:
        print(f"{options.rows:,} rows, the worst of {options.rounds} rounds" + (
            "; DuckDB " + output(python, "-c", "import duckdb; print(duckdb.__version__)")
            if python else ""), flush=True)
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        if "moved" in options.cases:
            moved_run(options.files, options.rounds)
        for case in (CASES[name] for name in options.cases or CASES if name != "moved"):
            if python or case.format != "parquet":
                case_run(case, options.rows, options.rounds, python, earlier)
            else:
                print(f"{case.title}: not run without ARROW_PREFIX")


if __name__ == "__main__":
    main()
