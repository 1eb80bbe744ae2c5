# SPDX-License-Identifier: Apache-2.0
"""Loads that outgrow the cache: kiln against RocksDB, and gigatest's two orders.

The environment overrides the settings of a section:
  LOADS_PUTS, LOADS_CACHE               random puts and their cache
  LOADS_OBJECTS, LOADS_OBJECTS_CACHE    gigatest's objects and its cache
  LOADS_BASELINE                        the gigatest program of an earlier release
  LOADS_PARTS                           the parts to run, separated by commas

A part that is not selected keeps its last raw results, if they have the same sizes.
"""
import json
import os
import sys
from pathlib import Path
from typing import Any, Callable, Optional

SECTIONS = {
    "loads": {"PUTS": "20m", "CACHE": "256M", "OBJECTS": "100m", "OBJECTS_CACHE": "1G",
              "PARTS": "writes,bulk,reads,ordered,random,baseline"},
    "largest": {"PUTS": "100m", "CACHE": "1G", "OBJECTS": "2b", "OBJECTS_CACHE": "1G",
                "PARTS": "load,bulk,ordered,random,baseline"},
}
WORKLOADS = ["writes", "load", "bulk", "reads"]  # parts that peerbench runs; "load" begins "writes"
Report = dict[str, Any]

# (title, part, metric, higher is better, target)
ROWS = [
    ("random puts/s", "writes", "rate", True, "lead 3"),
    ("the same; RocksDB with its bulk-load recipe", "bulk", "rate", True, "lead 1"),
    ("bytes written for each byte loaded", "writes", "load_write_amp", False, "lead 1"),
    ("bytes of files for each byte loaded", "writes", "load_files", False, "1.15"),
    ("p99.9 of transactions, µs", "writes", "txn_p999", False, "lead 1"),
    ("gets/s, settled", "writes", "gets", True, "lead 1.5"),
    ("scans of 100 keys/s, settled", "writes", "scans", True, "lead 1.5"),
    ("gets/s during the load", "reads", "gets", True, "lead 1"),
    ("scans of 100 keys/s during the load", "reads", "scans", True, "lead 0.7"),
    ("random updates/s", "writes", "updates", True, "lead 2"),
    ("random deletes and inserts/s", "writes", "deletes", True, "lead 2"),
    ("the same; kiln with blind deletes, like RocksDB's", "writes", "blind_deletes", True,
     "lead 2"),
    ("peak bytes of files for each live byte", "writes", "peak_files", False, "1.5"),
    ("peak memory, MiB", "writes", "rss_max", False, "cache + 64"),
]


def last_against_first(report: Report) -> float:
    """The rate of the last twentieth of the objects, divided by that of the first."""
    points = [(0.0, 0.0), *zip(report["series"]["objects"], report["series"]["seconds"])]
    total = report["objects_loaded"]

    def seconds_at(objects: float) -> float:
        for (count, start), (next_count, end) in zip(points, points[1:]):
            if next_count >= objects:
                return float(start + (end - start) * (objects - count) / (next_count - count))
        return float(report["open_seconds"] + report["load_seconds"])

    return seconds_at(total / 20) / (seconds_at(total) - seconds_at(total * 19 / 20))


class Loads:
    def __init__(self, section: str, run: Callable[[str], str], raw: Path,
                 short: Callable[[float], str]):
        settings = {name: os.environ.get(f"LOADS_{name}") or default
                    for name, default in SECTIONS[section].items()}
        self.run, self.raw, self.short = run, raw, short
        self.known = SECTIONS[section]["PARTS"].split(",")
        self.parts = settings["PARTS"].split(",")
        if not set(self.parts) <= set(self.known):
            sys.exit(f"LOADS_PARTS must list some of {','.join(self.known)}")
        self.workloads = [part for part in self.known if part in WORKLOADS]
        self.puts = f"--big-n {settings['PUTS']} --big-cache {settings['CACHE']}"
        self.objects = f"{settings['OBJECTS']} --cache {settings['OBJECTS_CACHE']} --durability os"

    def measure(self, part: str, name: str, command: str) -> Optional[Report]:
        file = "-".join(word.lstrip("-") for word in f"loads {name}".split()) + ".json"
        if part in self.parts:
            self.run(f"{command} --json BUILD/figures/{file}")
        path = self.raw / file
        return json.loads(path.read_text()) if path.exists() else None

    def peers(self) -> tuple[list[str], list[list[str]]]:
        """The head and the rows of the comparison with RocksDB."""
        metrics, version, rows = {}, "", []
        for part in self.workloads:
            report = self.measure(
                part, f"{part} {self.puts}",
                f"BUILD/bin/peerbench --engines kiln,rocksdb --workloads outgrow_{part} "
                f"{self.puts} --rounds 1 --seconds 3 --touch 0 --max-seconds 7200 --disk-max 100G")
            if report:
                version = report["engines"]["rocksdb"]
                metrics.update({("writes" if part == "load" else part, run["engine"]):
                                run["metrics"] for run in report["runs"]})
        for title, part, metric, higher, target in ROWS:
            own = metrics.get(("writes" if part == "bulk" else part, "kiln"), {}).get(metric)
            peer = metrics.get((part, "rocksdb"), {}).get(metric)
            if own and peer:
                unit = 2**20 if metric == "rss_max" else 1
                lead = own / peer if higher else peer / own
                rows.append([title, self.short(own / unit), self.short(peer / unit),
                             f"{lead:.2f}" if lead >= 1 else f"**{lead:.2f}**", target])
        return ["", "kiln", f"RocksDB {version}", "lead", "target"], rows

    def gigatest(self) -> tuple[list[str], list[list[str]]]:
        """The head and the rows of gigatest's runs."""
        runs = [("ordered", "name order", "BUILD/bin/gigatest"),
                ("random", "random order", "BUILD/bin/gigatest --order random --verify")]
        if baseline := os.environ.get("LOADS_BASELINE"):
            runs.append(("baseline", "baseline", os.path.abspath(baseline)))
        rows, ordered = [], None
        for part, title, program in runs:
            report = self.measure(part, f"{title} {self.objects}",
                                  f"{program} {self.objects} --quiet --remove")
            if not report:
                continue
            rate = report["objects_per_second"]
            if title == "name order":
                ordered = rate
            if title == "baseline":
                title = f"name order, build {report['machine']['commit'][:7]}"
            rows.append([title, f"{report['seconds']:.0f} s", self.short(rate),
                         f"{rate / ordered:.2f}" if ordered else "",
                         f"{last_against_first(report):.2f}", f"{report['bytes_per_object']:.1f}",
                         f"{report['engine']['io_write_bytes'] / 2**30:.1f} GiB",
                         f"{report['peak_rss_bytes'] / 2**20:.0f} MiB"])
        return ["", "time", "records/s", "against name order", "last 5% against first",
                "bytes per record", "pages written", "peak memory"], rows

    def lines(self, table: Callable[[list[str], list[list[str]]], list[str]]) -> list[str]:
        workloads = ",".join(f"outgrow_{part}" for part in self.workloads)
        return [f"    peerbench --engines kiln,rocksdb --workloads {workloads} {self.puts}", "",
                *table(*self.peers()), "", f"    gigatest {self.objects}", "",
                *table(*self.gigatest())]
