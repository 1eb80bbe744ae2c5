#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""CPU time of calls on keys and records, against py-lmdb and JSON in sqlite3.  See README.md."""
import argparse
import contextlib
import fnmatch
import statistics
import tempfile
import time

from callbench_keys import KilnKeys, LmdbKeys
from callbench_records import KilnRecords, SqliteRecords
from engines import in_child, versions

# kiln's side and the peer's, and for each size the count of items and their bytes or fields.
GROUPS = {"key": ((KilnKeys, LmdbKeys), {"small": (50000, 20), "large": (5000, 8000)}),
          "record": ((KilnRecords, SqliteRecords), {"small": (20000, 4), "large": (2000, 100)})}


def measure(side: type, call: str, count: int, size: int) -> tuple[float, object]:
    """Microseconds for each item, and a summary of the results."""
    with (tempfile.TemporaryDirectory() as directory,
          contextlib.closing(side(directory, count, size)) as store):
        start = time.process_time()
        result = getattr(store, call)()
        return (time.process_time() - start) / count * 1e6, result


def compare(name: str, sides: tuple[type, type], call: str, count: int, size: int,
            rounds: int) -> float:
    costs = []
    for index in range(rounds):
        measured = {side: in_child(measure, side, call, count, size)
                    for side in (sides[::-1] if index % 2 else sides)}
        (own, own_result), (peer, peer_result) = (measured[side] for side in sides)
        if own_result != peer_result:
            raise SystemExit(f"{name}: kiln returns {own_result}, and the peer {peer_result}")
        costs.append((own / peer, own, peer))
    ratio, own, peer = statistics.median_low(costs)
    print(f"{name:34}{own:10.2f}{peer:10.2f}{ratio:8.2f}  {min(costs)[0]:.2f}-{max(costs)[0]:.2f}",
          flush=True)
    return ratio


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", default=["*"], help="names or shell patterns")
    parser.add_argument("--scale", type=float, default=1, help="multiplies every count")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be positive")
    print(f"{versions()}; microseconds of CPU time for each item; scale {options.scale:g}")
    print(f"{'':34}{'kiln':>10}{'peer':>10}{'ratio':>8}  range")
    ratios = {}
    for group, (sides, sizes) in GROUPS.items():
        for label, (count, size) in sizes.items():
            for call in sides[0].CALLS:
                name = f"{group}-{label}-{call}"
                if any(fnmatch.fnmatch(name, pattern) for pattern in options.rows):
                    ratios[name] = compare(name, sides, call, max(round(count * options.scale), 20),
                                           size, options.rounds)
    if not ratios:
        parser.error("no row matches")
    worst = max(ratios, key=lambda name: ratios[name])
    print(f"{len(ratios)} calls: median {statistics.median(ratios.values()):.2f}, "
          f"worst {ratios[worst]:.2f} ({worst}), {sum(r > 1.5 for r in ratios.values())} above 1.5")


if __name__ == "__main__":
    main()
