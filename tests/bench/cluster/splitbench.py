#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The rate of commits while their partition is split.  See README.md."""

import argparse
import base64
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from typing import Callable

from acrossbench import KILN, Options, Result
from cluster_harness import COPIES, PROGRAMS, Partitioned
from clusterbench import Table, number_of
from clusterbench_systems import Failure, run, spawn

RECORD_BYTES = 800  # they fit into leaves
BASELINE_TIMES = 12  # a split takes minutes, and the rate of a few seconds varies by a third
CHECKSUM = "SELECT count(*), sum(rowid * n % 1000003) FROM bulk"


def fill(options: Options, url: str) -> None:
    draw = random.Random(1)
    command = [options.build + "/bin/kiln", "record", "load", url, "bulk", "-"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as loader:
        assert loader.stdin is not None
        for n in range(options.size // RECORD_BYTES):
            text = base64.b64encode(draw.randbytes(RECORD_BYTES * 3 // 4))
            loader.stdin.write(b'{"n":%d,"text":"x%b"}\n' % (n, text))
    if loader.returncode != 0:
        raise Failure("the load has failed")


def load_while(options: Options, url: str, goes_on: Callable[[], bool]) -> Result:
    """Runs of one second, so that the last one ends soon after the condition."""
    results: list[Result] = []
    while not results or goes_on():
        output = run([options.build + PROGRAMS + KILN, url, "one", options.clients, 1])
        results.append(Result(*map(float, output.split())))
    return Result(sum(result.rate for result in results) / len(results),
                  min(result.slowest_share for result in results),
                  max(result.longest_ms for result in results))


def measure(options: Options, table: Table) -> None:
    def usual(url: str, seconds: float) -> Result:
        end = time.monotonic() + seconds
        return load_while(options, url, lambda: time.monotonic() < end)

    with Partitioned(options, COPIES) as cluster:
        cluster.create(1)
        url = cluster.url()
        checksum = [options.build + "/bin/kiln", "sql", url, CHECKSUM]
        run([options.build + PROGRAMS + KILN, url, "fill"])
        fill(options, url)
        expected = run(checksum)
        usual(url, options.seconds)  # while the checkpoints of the fill end
        before = usual(url, BASELINE_TIMES * options.seconds)
        began = time.monotonic()
        split = spawn(cluster.command("split", "bench"), stdout=subprocess.DEVNULL)
        during = load_while(options, url, lambda: split.poll() is None)
        seconds = time.monotonic() - began
        after = usual(url, options.seconds)
        if split.returncode != 0 or run(checksum) != expected:
            raise Failure("the split has failed, or has changed the records")
        run(cluster.command("create", "new", "--partitions", 2, "--copies", COPIES))
        url = url.removesuffix("bench") + "new"
        run([options.build + PROGRAMS + KILN, url, "fill"])
        usual(url, options.seconds)  # while the removal of the split's source ends
        unsplit = usual(url, options.seconds)
    table.add_rates("during the split", [during.rate], "before", [before.rate], 0.7)
    table.add_rates("just after it", [after.rate], "before", [before.rate], 0.9)
    table.add("  the longest commit", f"{during.longest_ms:.0f} ms",
              ("before and after", f"{max(before.longest_ms, after.longest_ms):.0f} ms"))
    table.add("  the split takes", f"{seconds:.0f} s")
    table.add_rates("just after it", [after.rate], "two new partitions", [unsplit.rate], None)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--build", type=os.path.abspath, default="build", help="where kiln was built")
    add("--dir", default="/var/tmp", help="for the nodes' files")
    add("--size", type=number_of(1024), default="2g", help="of the partition's records")
    add("--clients", type=number_of(1000), default=16, help="threads of the client")
    add("--seconds", type=float, default=5, help="of the load just after the split")
    add("--cache", type=number_of(1024), default="256m", help="of each node")
    parser.set_defaults(patience=60)
    options = parser.parse_args()
    table = Table()
    table.lines[0] = ("commits", "kiln", "compared with", "", "ratio", "asked", "")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    with tempfile.TemporaryDirectory(prefix="splitbench-", dir=options.dir) as top:
        options.dir = os.path.abspath(top)
        with table.attempt("a split"):
            measure(options, table)
    table.print()
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main())
