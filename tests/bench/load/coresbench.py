#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Bulk loads and index builds against those of $EARLIER_BUILD, in alternating rounds.

Each line has the medians, and the median and range of the rounds' ratios.  Parquet needs
$ARROW_PREFIX.  Under `taskset -c 0` it shows one core.
"""
import argparse
import contextlib
import os
import shutil
import sys
import tempfile
import time
from statistics import median
from typing import Callable

from loadbench import (CASES, HERE, KILN, Run, children_cpu_seconds, kiln_load, output,
                       program_find, spread)

MILLIONS = {"os": 100, "text": 30, "compress": 30, "random": 100, "durable": 50,
            "index-sequential": 20, "index-random": 20, "csv": 5, "parquet": 5}
GIGATEST = {"os": "--durability os", "text": "--text", "compress": "--compress",
            "random": "--order random --durability os", "durable": ""}


def gigatest(kiln: str, count: int, options: str) -> list[str]:
    return [os.path.join(os.path.dirname(kiln), "gigatest"), str(count), "--quiet",
            *options.split()]


def timed(*command: str) -> Run:
    start, cpu_start = time.perf_counter(), children_cpu_seconds()
    output(*command)
    return Run(time.perf_counter() - start, children_cpu_seconds() - cpu_start)


def index_build(kiln: str, count: int) -> Run:
    shutil.copytree("records", "db")
    os.sync()
    run = timed(kiln, "index", "define", "db", "name", "person", "last", "first")
    if output(kiln, "index", "count", "db", "name") != str(count):
        sys.exit("the index lacks entries")
    return run


def case_prepare(name: str, count: int, earlier: str) -> Callable[[str], Run]:
    """Create the input.  The result runs the case with one kiln command."""
    if name in GIGATEST:
        return lambda kiln: timed(*gigatest(kiln, count, "--db db " + GIGATEST[name]))
    if name in CASES:
        python = program_find("ARROW_PREFIX", "python") or sys.executable
        summary = output(python, "-B", str(HERE / "loadbench_files.py"), ".", name, "--rows",
                         str(count))
        return lambda kiln: kiln_load(kiln, CASES[name], f"part-0000.{name}", summary)
    output(*gigatest(earlier, count, "--db records --index none --txn 10000 --durability os "
                     "--order " + name.removeprefix("index-")))
    return lambda kiln: index_build(kiln, count)


def case_run(name: str, count: int, rounds: int, earlier: str) -> None:
    run, runs = case_prepare(name, count, earlier), []
    for kiln in [KILN, earlier] * rounds:
        os.sync()
        runs.append(run(kiln))
        shutil.rmtree("db", ignore_errors=True)
    own, old = runs[::2], runs[1::2]
    sides = [f"{count / median(each.seconds for each in side):10,.0f}/s on "
             f"{median(each.cpu_seconds / each.seconds for each in side):.2f} cores"
             for side in (own, old)]
    print(f"{name:16} {count:11,} {sides[0]}, earlier {sides[1]}: "
          f"{spread([b.seconds / a.seconds for a, b in zip(own, old)])}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=", ".join(MILLIONS))
    parser.add_argument("--scale", type=float, default=1, help="of the number of records")
    parser.add_argument("--rounds", type=int, default=3)
    arguments, earlier = parser.parse_args(), program_find("EARLIER_BUILD", "kiln")
    if not earlier or not set(arguments.cases) <= set(MILLIONS):
        parser.error("set EARLIER_BUILD, and name only these cases: " + ", ".join(MILLIONS))
    for name in arguments.cases or MILLIONS:
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            case_run(name, round(MILLIONS[name] * 1e6 * arguments.scale), arguments.rounds, earlier)


if __name__ == "__main__":
    main()
