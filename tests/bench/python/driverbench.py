#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""CPU time of everyday calls from Python: kiln on a directory against sqlite3.  See README.md."""
import argparse
import fnmatch
import statistics
import tempfile
import time
from typing import NamedTuple

from driverbench_work import WORKLOADS, Trial
from engines import in_child, in_turns, versions


class Cost(NamedTuple):
    """Microseconds of CPU time for each operation, and a summary of the results."""
    work: float
    with_close: float
    result: object


def measure(name: str, engine: str, scale: float) -> Cost:
    workload = WORKLOADS[name]
    count = max(round(workload.count * scale), 2)
    with tempfile.TemporaryDirectory() as directory:
        trial = Trial(engine, directory, count, scale)
        steps = workload.steps(trial)
        next(steps)
        start = time.process_time()
        next(steps)
        work = time.process_time() - start
        result = next(steps)
        start = time.process_time()
        trial.close()
        close = time.process_time() - start
    return Cost(work / count * 1e6, (work + close) / count * 1e6, result)


def compare(name: str, options: argparse.Namespace) -> None:
    rounds = []
    for index in range(options.rounds):
        costs = {engine: in_child(measure, name, engine, options.scale)
                 for engine in in_turns(index)}
        own, peer = costs["kiln"], costs["sqlite3"]
        if own.result != peer.result:
            raise SystemExit(f"{name}: kiln returns {own.result}, and sqlite3 {peer.result}")
        rounds.append((own.work / peer.work, own, peer))
    worst, own, peer = max(rounds, key=lambda each: each[0])
    median = statistics.median(each[0] for each in rounds)
    with_close = max(own.with_close / peer.with_close for _, own, peer in rounds)
    target = WORKLOADS[name].target
    verdict = "" if target is None else f"{target:7}{' MISSED' if worst > target else ''}"
    print(f"{name:18}{own.work:11.3f}{peer.work:11.3f}{worst:8.2f}{median:8.2f}{with_close:11.2f}"
          f"{verdict}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", default=["*"],
                        help="names or shell patterns: " + ", ".join(WORKLOADS))
    parser.add_argument("--scale", type=float, default=1, help="multiplies every count")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", choices=("kiln", "sqlite3"),
                        help="run one engine once, in this process, for a profiler")
    options = parser.parse_args()
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be positive")
    for pattern in options.rows:
        if not fnmatch.filter(WORKLOADS, pattern):
            parser.error(f"no row matches {pattern}; the rows are {', '.join(WORKLOADS)}")
    names = [name for name in WORKLOADS
             if any(fnmatch.fnmatch(name, pattern) for pattern in options.rows)]
    print(f"{versions()}; microseconds of CPU time for each operation; scale {options.scale:g}")
    if options.only:
        for name in names:
            print(f"{name:18}{measure(name, options.only, options.scale).work:11.3f}")
        return
    print(f"{'':18}{'kiln':>11}{'sqlite3':>11}{'worst':>8}{'median':>8}{'with close':>11}"
          f"{'target':>7}")
    for name in names:
        compare(name, options)


if __name__ == "__main__":
    main()
