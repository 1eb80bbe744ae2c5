#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""kiln record load of files with ten mixed columns, against DuckDB and an earlier build.

$ARROW_PREFIX is an environment with pyarrow and DuckDB, and $EARLIER_BUILD the build directory
of another kiln.  Rows and peers that need a missing one are left out.
"""
import argparse
import contextlib
import os
import random
import re
import resource
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Iterator, NamedTuple, Sequence

from loadbench_files import BUILD, DATA

HERE = Path(__file__).resolve().parent
KILN = str(BUILD.resolve() / "bin/kiln")
INDEXED = {"created": "datetime", "customer": "int"}  # ascending, and in random order
MIXED_COLUMNS = ("id INTEGER PRIMARY KEY, created DATETIME NOT NULL, customer INTEGER, "
                 "quantity INTEGER, price REAL, latitude REAL, name TEXT, city TEXT, "
                 "paid BOOLEAN, note TEXT")
COMPARISONS = ["moved", "tables", "clusters", "partitions"]  # they run only if they are named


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
    for name in indexed:
        require(f"the count of by_{name}", output(kiln, "index", "count", "db", f"by_{name}"),
                summary.split()[0])
    # This comes last, because it upgrades the database of an earlier build.
    require("the count and checksum", output(DATA, "stored", "db", "orders"), summary)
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


def timed_load(kiln: str, database: str, container: str, path: str, node: int, stored: int) -> Run:
    """The CPU time includes that of the node, unless its process id is 0."""
    def clocks() -> tuple[float, float]:
        return time.perf_counter(), children_cpu_seconds() + (node_cpu_seconds(node) if node else 0)

    start = clocks()
    count = output(kiln, "record", "load", database, container, path, "--create")
    run = Run(*(end - begin for begin, end in zip(start, clocks())))
    require("the number of stored records", count, str(stored))
    return run


def moved_load(database: str, container: str, count: int, node: int) -> float:
    """The CPU seconds of a load that finds all of its files copied under new names."""
    for folder, name in ("first", "part-{}.csv"), ("second", "{:x}-copy.csv"):
        os.mkdir(folder)
        for number in range(count):
            Path(folder, name.format(number)).write_text(f"n,word\n{number},w{number}\n")
    output(KILN, "record", "load", database, container, "first", "--create")
    shutil.rmtree("first")
    seconds = timed_load(KILN, database, container, "second", node, 0).cpu_seconds
    shutil.rmtree("second")
    if not node:
        shutil.rmtree(database)
    return seconds


def spread(ratios: list[float]) -> str:
    return f"{statistics.median(ratios):.2f} x ({min(ratios):.2f} to {max(ratios):.2f})"


@contextlib.contextmanager
def targets(kiln: str, partitions: int = 3,
            wrapper: Sequence[str] = ()) -> Iterator[dict[str, tuple[str, int]]]:
    """Each kind of database, with the process id of its node or 0.  `wrapper` runs the node."""
    free = ("127.0.0.1", 0)
    with socket.create_server(free) as one, socket.create_server(free) as two:
        address, peer = (f"127.0.0.1:{probe.getsockname()[1]}" for probe in (one, two))
    with tempfile.TemporaryDirectory(dir=".") as folder, subprocess.Popen(
            [*wrapper, kiln + "d", "--dir", folder + "/node", "--listen", address,
             "--peer-listen", peer, "--new"], stderr=subprocess.DEVNULL) as node:
        try:
            while node.poll() is None and subprocess.run([kiln, "cluster", "status", address],
                                                         capture_output=True).returncode != 0:
                time.sleep(0.1)
            output(kiln, "cluster", "create", address, "parts", "--partitions", str(partitions),
                   "--copies", "1", "--timeout", "60s")
            yield {"directory": (folder + "/db", 0),
                   "replicas": (f"kiln://{address}/whole", node.pid),
                   "partitions": (f"kiln://{address}/parts", node.pid)}
        finally:
            node.terminate()


def moved_run(files: int, rounds: int) -> None:
    with targets(KILN) as databases:
        for title, (database, node) in databases.items():
            pairs = [[moved_load(database, f"t{turn}_{count}", count, node)
                      for count in (files, 10 * files)] for turn in range(rounds)]
            few, many = map(statistics.median, zip(*pairs))
            print(f"moved files, {title:11} CPU {few:.3f} s for {files:,}, {many:.3f} s for "
                  f"{10 * files:,}: {spread([many / few for few, many in pairs])}", flush=True)


def clusters_run(rows: int, rounds: int, earlier: str) -> None:
    output(sys.executable, "-B", str(HERE / "loadbench_files.py"), ".", "csv", "--rows", str(rows))
    runs: dict[str, list[Run]] = {}  # of this build and the earlier one in turn
    for kiln in [KILN, earlier] * rounds:
        with targets(kiln) as databases:
            for title, (database, node) in databases.items():
                runs.setdefault(title, []).append(
                    timed_load(kiln, database, "orders", "part-0000.csv", node, rows))
    for title, both in runs.items():
        pairs = list(zip(both[::2], both[1::2]))
        print(f"one CSV file, {title:11} against the earlier build: time "
              f"{spread([own.seconds / old.seconds for own, old in pairs])}, CPU "
              f"{spread([own.cpu_seconds / old.cpu_seconds for own, old in pairs])}", flush=True)


def callgrind(name: str) -> list[str]:
    return ["valgrind", "--tool=callgrind", f"--callgrind-out-file={name}.out",
            f"--log-file={name}.log"]


def codes_create(database: str, index: str) -> None:
    output(KILN, "sql", database, "--create",
           "CREATE TABLE codes(id INTEGER PRIMARY KEY, code TEXT, kind TEXT, value TEXT);"
           f"CREATE {index} by_code ON codes(code)")


def codes_time(target: str, index: str, rows: int) -> Run:
    with targets(KILN, 6) as databases:
        database, node = databases[target]
        codes_create(database, index)
        return timed_load(KILN, database, "codes", "codes.csv", node, rows)


def codes_instructions(target: str, index: str, rows: int) -> int:
    """Of the command and the node, until every partition has finished its last transaction."""
    with targets(KILN, 6, [*callgrind("node"), "--instr-atstart=no"]) as databases:
        database, node = databases[target]
        codes_create(database, index)
        output("callgrind_control", "--instr=on", str(node))
        output(*callgrind("command"), KILN, "record", "load", database, "codes", "codes.csv",
               "--timeout", "600s")
        require("the number of stored records", output(KILN, "count", database, "codes"), str(rows))
        output("callgrind_control", "--instr=off", str(node))
    logs = Path("node.log").read_text() + Path("command.log").read_text()
    node_count, command_count = map(int, re.findall(r"Collected : (\d+)", logs))
    return node_count + command_count


def partitions_run(rows: int, rounds: int, counts_instructions: bool) -> None:
    with open("codes.csv", "w") as file:
        print("code,kind,value", file=file)
        file.writelines(f"c{n * 7919 % 1000000007 * 48271 % 1000000007},k{n % 50},v{n}\n"
                        for n in range(rows))
    for index in "INDEX", "UNIQUE INDEX":
        title = f"six partitions against replicas, {index:12}"
        if counts_instructions:
            counts = [[codes_instructions(target, index, rows) // rows
                       for target in ("partitions", "replicas")] for _ in range(rounds)]
            print(f"{title} instructions {spread([parts / whole for parts, whole in counts])}, "
                  f"for a row {counts[0][0]:,} and {counts[0][1]:,}", flush=True)
            continue
        pairs = [[codes_time(target, index, rows) for target in ("partitions", "replicas")]
                 for _ in range(rounds)]
        print(f"{title} time {spread([parts.seconds / whole.seconds for parts, whole in pairs])}, "
              f"CPU {spread([parts.cpu_seconds / whole.cpu_seconds for parts, whole in pairs])}",
              flush=True)


def tables_run(rows: int, rounds: int) -> None:
    output(sys.executable, "-B", str(HERE / "loadbench_files.py"), ".", "csv", "--rows", str(rows))
    names, draw = [f"c{n}" for n in range(20)], random.Random(1).random
    for share in 0, 20:
        with open(f"{share}.csv", "w") as file:
            print(*names, sep=",", file=file)
            for row in range(rows):
                print(*("" if draw() * 100 < share else row for _ in names), sep=",", file=file)
    integers = ", ".join(f"{name} INTEGER" for name in names)
    for title, path, columns in (("ten mixed columns", "part-0000.csv", MIXED_COLUMNS),
                                 ("the same with a CHECK", "part-0000.csv",
                                  MIXED_COLUMNS + ", CHECK (quantity >= 0)"),
                                 ("20 integers", "0.csv", integers),
                                 ("20 integers, a fifth null", "20.csv", integers)):
        ratios = []
        for _ in range(rounds):
            output(KILN, "sql", "table", f"CREATE TABLE t({columns})", "--create")
            table, plain = (timed_load(KILN, db, "t", path, 0, rows) for db in ("table", "plain"))
            ratios.append(table.cpu_seconds / plain.cpu_seconds)
            shutil.rmtree("table")
            shutil.rmtree("plain")
        print(f"a table against a container, {title:26} CPU {spread(ratios)}", flush=True)


def program_find(variable: str, name: str) -> str:
    folder = os.environ.get(variable)
    return os.path.abspath(f"{folder}/bin/{name}") if folder else ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=", ".join([*CASES, *COMPARISONS]))
    parser.add_argument("--rows", type=int, default=5_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--files", type=int, default=1000, help="of the smaller load of moved")
    parser.add_argument("--instructions", action="store_true", help="of the case partitions")
    options = parser.parse_args()
    if not set(options.cases) <= {*CASES, *COMPARISONS}:
        parser.error("the cases are " + ", ".join([*CASES, *COMPARISONS]))
    python, earlier = program_find("ARROW_PREFIX", "python"), program_find("EARLIER_BUILD", "kiln")
    os.environ["KILN_BUILD"] = str(BUILD.resolve())
    if "clusters" in options.cases and not earlier:
        parser.error("the case clusters needs EARLIER_BUILD")
    cases = [CASES[name] for name in options.cases or CASES if name in CASES]
    if cases:
        print(f"{options.rows:,} rows, the worst of {options.rounds} rounds" + (
            "; DuckDB " + output(python, "-c", "import duckdb; print(duckdb.__version__)")
            if python else ""), flush=True)
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        if "moved" in options.cases:
            moved_run(options.files, options.rounds)
        if "tables" in options.cases:
            tables_run(options.rows, options.rounds)
        if "clusters" in options.cases:
            clusters_run(options.rows, options.rounds, earlier)
        if "partitions" in options.cases:
            partitions_run(options.rows, options.rounds, options.instructions)
        for case in cases:
            if python or case.format != "parquet":
                case_run(case, options.rows, options.rounds, python, earlier)
            else:
                print(f"{case.title}: not run without ARROW_PREFIX")


if __name__ == "__main__":
    main()
