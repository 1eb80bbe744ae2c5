#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The change feed of a replicated database, compared with etcd's watch.  See README.md."""

import argparse
import os
import signal
import sys
import tempfile

from cluster_harness import PROGRAMS, Replicated
from clusterbench import Table, number_of
from clusterbench_systems import Etcd, run

# The title, when the readers run, the writers, and the puts of a commit.
ROWS = (("commits of one put", "live", 16, 1),
        ("commits of 100 puts", "live", 4, 100),
        ("a backlog", "backlog", 4, 100))


def rates(options: argparse.Namespace, name: str, address: str) -> list[float]:
    return [float(run([options.build + PROGRAMS + "watchbench", name, address, mode,
                       options.readers, writers, puts, options.seconds]))
            for _, mode, writers, puts in ROWS]


def measure(options: argparse.Namespace, table: Table) -> None:
    own, peer = [], []
    for _ in range(options.rounds):
        with Replicated(options) as kiln:
            kiln.batch(kiln.leader(), "KEYFEED", "keys", "ON")
            own.append(rates(options, "kiln", kiln.url()))
        if not options.no_peers:
            with Etcd(options) as etcd:
                peer.append(rates(options, "etcd", etcd.leader().address))
    for n, (title, *_) in enumerate(ROWS):
        table.add_rates(title, [row[n] for row in own], "etcd", [row[n] for row in peer], 2)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--build", type=os.path.abspath, default="build", help="where kiln was built")
    add("--dir", default="/var/tmp", help="for the nodes' files")
    add("--readers", type=number_of(1000), default=16, help="each has a connection")
    add("--seconds", type=float, default=2, help="for which the writers of a row run")
    add("--rounds", type=number_of(1000), default=2, help="the worst is shown")
    add("--cache", type=number_of(1024), default="256m", help="of each node")
    add("--no-peers", action="store_true", help="measure kiln alone")
    parser.set_defaults(patience=60)
    options = parser.parse_args()
    table = Table()
    table.lines[0] = (f"changes to {options.readers} readers", "kiln", "compared with", "",
                      "ratio", "asked", "")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    with tempfile.TemporaryDirectory(prefix="watchbench-", dir=options.dir) as top:
        options.dir = os.path.abspath(top)
        with table.attempt("the feed"):
            measure(options, table)
    if not options.no_peers:
        print("etcd " + run(["etcd", "--version"]).split()[2])
    table.print()
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main())
