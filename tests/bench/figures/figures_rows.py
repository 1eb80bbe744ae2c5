# SPDX-License-Identifier: Apache-2.0
"""Turn the output of a benchmark into the rows of a table.

A reader takes the output and returns cells.  It raises LookupError if a figure is missing.
"""
import json
import re
from typing import Any, Callable, Iterable, Optional, Union

ENGINES = {"kiln": "kiln", "lmdb": "LMDB", "rocksdb": "RocksDB", "leveldb": "LevelDB",
           "wiredtiger": "WiredTiger", "bdb": "Berkeley DB", "sqlite": "SQLite"}
UNITS = {"G": 1e9, "M": 1e6, "k": 1e3}
NUMBER = r"(\d+(?:,\d{3})*(?:\.\d+)?)"
VERSION = (r"(?:SQLite|sqlite3|RocksDB|SQLCipher|etcd|Redis|DuckDB|SQLAlchemy) \d+\.\d+\.\d+"
           r"|(?:PostgreSQL\)?|Berkeley DB) \d+\.\d\d?\b")  # a figure has three decimals
PATTERN_MEASURES = ("CPU time", "bytes written", "elapsed time")
Cells = list[str]


def short(value: float) -> str:
    for unit, size in UNITS.items():
        if value >= size * 0.9995:
            return f"{value / size:.3g} {unit}"
    return f"{value:.3g}"


def from_short(cell: str) -> float:
    """The number in a cell such as "1.5 k", "422 MB" or "0.4 s"."""
    number, _, unit = cell.partition(" ")
    return float(number) * UNITS.get(unit.removesuffix("B"), 1)


def amount(value: float, unit: str) -> str:
    """A size or a duration.  Only these are better when lower, so only these cells have a unit."""
    if unit == "B":
        return short(value) + ("B" if value >= 999.5 else " B")
    return f"{value:,.0f} {unit}" if value >= 100 else f"{value:.3g} {unit}"


def lead(ratio: float) -> str:
    """A comparison, in which more is better for kiln.  A loss is bold."""
    text = short(ratio) if ratio >= 10 else f"{ratio:.2f}" if ratio >= 0.01 else f"{ratio:.1g}"
    return f"**{text}**" if round(ratio, 2) < 1 else text


class Figure(float):
    """A number with the formats of a cell: {} is short, and {:lead} a comparison.

    {:inverse} is the comparison for a ratio of costs.
    """

    def __format__(self, form: str) -> str:
        if form == "inverse":
            return lead(1 / self)
        return lead(float(self)) if form == "lead" else (
            format(float(self), form) if form else short(float(self)))


class Output:
    """The text of a run, with single blanks and no indentation, and the JSON reports in it."""

    def __init__(self, text: str) -> None:
        self.text = "".join(" ".join(line.split()) + "\n" for line in text.splitlines())
        self.reports: list[dict[str, Any]] = []
        end = 0
        for start in re.finditer(r"^\{", text, re.M):
            if start.start() >= end:
                report, end = json.JSONDecoder().raw_decode(text, start.start())
                self.reports.append(report)

    def every(self, pattern: str) -> list[list[Figure]]:
        """Match a regular expression at the start of lines.  # is a number; ... skips lines."""
        expression = "^" + pattern.replace("#", NUMBER).replace(" ... ", r"(?s:.*?)^")
        found = [[Figure(number.replace(",", "")) for number in match.groups()]
                 for match in re.finditer(expression, self.text, re.M)]
        if not found:
            raise LookupError(f"no line matches {pattern!r}")
        return found

    def first(self, pattern: str) -> list[Figure]:
        return self.every(pattern)[0]

    def engines(self) -> dict[str, str]:
        """The name and version of each of peerbench's engines, kiln first."""
        return {key: name if key == "kiln" else f"{name} {report['engines'][key]}"
                for key, name in ENGINES.items() for report in self.reports
                if key in report.get("engines", {})}

    def versions(self) -> list[str]:
        """The peers that a text report names."""
        found = [] if self.reports else re.findall(VERSION, self.text)
        found += [f"{ENGINES[key]} {version}"
                  for key, version in re.findall(r"^engine (?!kiln)(\w+) (\S+)$", self.text, re.M)]
        return list(dict.fromkeys(version.replace(")", "") for version in found))


Reader = Callable[[Output], Cells]


def line(pattern: str, cells: Union[str, Callable[..., Cells]]) -> Reader:
    """`cells` is a format with | between the cells, or a function of the pattern's numbers."""
    def read(output: Output) -> Cells:
        figures = output.first(pattern)
        return cells.format(*figures).split("|") if isinstance(cells, str) else cells(*figures)
    return read


def results(pattern: str, formats: dict[str, str]) -> dict[str, Reader]:
    """Several rows from one pattern.  `formats` has the cells of each title."""
    return {title: line(pattern, cells) for title, cells in formats.items()}


def joined(readers: Iterable[Reader]) -> Reader:
    parts = list(readers)
    return lambda output: [cell for read in parts for cell in read(output)]


def rates(own: float, *peers: float) -> Cells:
    return [*map(short, (own, *peers)), lead(own / max(peers))]


def per_second(*microseconds: float) -> Cells:
    """The rates of operations that take these times; kiln's comes first."""
    return rates(*(1e6 / time for time in microseconds))


def amounts(unit: str, scale: float = 1) -> Callable[..., Cells]:
    """The cells for sizes or durations, of which the smallest is best."""
    return lambda own, *peers: [*(amount(value * scale, unit) for value in (own, *peers)),
                                lead(min(peers) / own)]


def reciprocals(*ratios: float) -> Cells:
    return rates(*(1 / ratio for ratio in ratios))


def compared(what: str, *baselines: str) -> Reader:
    """A workload's one rate, and its ratio to each baseline.  An empty name gives an empty cell.

    Each line of Table.add_rates in clusterbench.py has the round with the worst ratio, so kiln's
    rate can differ between them.  The row shows the lowest.
    """
    def read(output: Output) -> Cells:
        found = {name: output.first(f"{what} #/s {name} #/s #") for name in baselines if name}
        return [short(min(row[0] for row in found.values())),
                *(f"{found[name][2]:lead}" if name else "" for name in baselines)]
    return read


def engines_head(output: Output) -> Cells:
    return ["", *output.engines().values(), "lead"]


def metric(workload: str, name: str, cost: Optional[Callable[..., Cells]] = None,
           peer_workload: str = "") -> Reader:
    """One of peerbench's metrics, in the round with kiln's smallest lead.

    If less of it is better, `cost` formats its cells.
    """
    def read(output: Output) -> Cells:
        rounds: dict[int, dict[str, float]] = {}
        for run in (run for report in output.reports for run in report["runs"]):
            wanted = workload if run["engine"] == "kiln" else peer_workload or workload
            if run["workload"] == wanted and run["status"] == "done":
                rounds.setdefault(run["round"], {})[run["engine"]] = run["metrics"][name]
        if not rounds:
            raise LookupError(f"no JSON report has a complete run of {workload}")
        rows = [[values[engine] for engine in output.engines()] for values in rounds.values()]
        if cost:
            return cost(*min(rows, key=lambda row: min(row[1:]) / row[0]))
        return rates(*min(rows, key=lambda row: row[0] / max(row[1:])))
    return read


def last_against_first(report: dict[str, Any]) -> float:
    """The rate of the last twentieth of the objects, divided by that of the first."""
    points = [(0.0, 0.0), *zip(report["series"]["objects"], report["series"]["seconds"])]
    total = report["objects_loaded"]

    def seconds_at(objects: float) -> float:
        for (count, start), (next_count, end) in zip(points, points[1:]):
            if next_count >= objects:
                return float(start + (end - start) * (objects - count) / (next_count - count))
        return float(report["open_seconds"] + report["load_seconds"])

    return seconds_at(total / 20) / (seconds_at(total) - seconds_at(total * 19 / 20))


def gigatest(random: bool = False, encrypt: bool = False) -> Reader:
    def read(output: Output) -> Cells:
        for report in output.reports:
            options = report["options"]
            if (options["order"] == "random", options["encrypt"]) != (random, encrypt):
                continue
            if report["error"] or report["verified"] is False:
                raise LookupError("the load or its verification has failed")
            return [short(report["objects_loaded"]), f"{report['seconds']:.0f} s",
                    short(report["objects_per_second"]), f"{last_against_first(report):.2f}",
                    f"{report['bytes_per_object']:.1f} B",
                    f"{report['engine']['io_write_bytes'] / 2**30:.1f} GiB",
                    f"{report['peak_rss_bytes'] / 2**20:.0f} MiB"]
        raise LookupError("no JSON report has this load")
    return read


def shared_commits(row: str) -> Reader:
    """sharebench prints a line for each round, and then the name of the row."""
    pattern = rf"commits/s: kiln #, SQLite #, LMDB #\n(?=(?:commits/s.*\n)*{row} )"
    return lambda output: rates(*min(output.every(pattern), key=lambda r: r[0] / max(r[1:])))


def client_gets(kind: str) -> Reader:
    return lambda output: [lead(1 / max(row[3] for row in output.every(f"# {kind} # # #$")))]


def losses(title: str, row: str, costs: Callable[[Output], dict[str, float]]
           ) -> dict[Union[str, Reader], dict[str, Reader]]:
    """A table with a column for each case whose ratio of costs is above 1, if there is one."""
    def lost(output: Output) -> dict[str, str]:
        return {name: lead(1 / cost) for name, cost in costs(output).items() if cost > 1}

    def head(output: Output) -> Cells:
        try:
            return [title, *lost(output)]
        except LookupError:  # the row reports it
            return [title, ""]
    return {head: {row: lambda output: list(lost(output).values())}}


def query_costs(output: Output) -> dict[str, float]:
    return {f"Q{row[0]}": row[4] for row in output.every(r"# \D+ # # # #$")}


def pattern_costs(output: Output, measures: Iterable[str] = PATTERN_MEASURES) -> dict[str, float]:
    """The cost with layers divided by that of one tree, for each measure, pattern and size."""
    rows = re.findall(r"^(\S+) (small|large)" + r" \S+ \S+ ([\d.]+)\*?" * 3, output.text, re.M)
    if not rows or "FAILED" in output.text:
        raise LookupError("no pattern has run, or one has failed")
    return {f"`{name}` {size}, {measure}": float(costs[PATTERN_MEASURES.index(measure)])
            for measure in measures for name, size, *costs in rows}


def pattern_summary(measure: str) -> Reader:
    """The best and the median ratio of all patterns."""
    def read(output: Output) -> Cells:
        costs = sorted(pattern_costs(output, [measure]).values())
        return [lead(1 / costs[0]), lead(1 / costs[len(costs) // 2])]
    return read


def waiters(run: int) -> Reader:
    """The commands come in pairs: one with the queue of buffers, and one with a single buffer."""
    def read(output: Output) -> Cells:
        runs = output.every(r"any # MB/s.*\noldest # MB/s.*\nany/oldest #")
        (queue, oldest, _), (synchronous, _, _) = runs[2 * run], runs[2 * run + 1]
        return [*(f"{rate:,.0f}" for rate in (queue, synchronous, oldest)),
                lead(queue / synchronous), lead(queue / oldest)]
    return read
