#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""CPU time of the statements that ORMs write: kiln against sqlite3.  See README.md."""
import argparse
import fnmatch
import random
import re
import sqlite3
import statistics
import tempfile
import time
from typing import Any, NamedTuple

from engines import ENGINES, ROOT, connect, in_turns, versions

SMALL_ROWS = 20
RUNS_MAX = 2000
SPELLINGS = ("plain", "view", "subquery", "with")
# A table after FROM or JOIN, and its alias unless that is a keyword.
SOURCE = re.compile(r'\b(FROM|JOIN) "?(\w+)"?(?!\(|\w)( (?:AS )?(?!WHERE|ON|ORDER|GROUP|LIMIT|LEFT|'
                    r'INNER|CROSS|JOIN|UNION|EXCEPT|INTERSECT|USING|WINDOW)"?\w+"?)?')


class Shape(NamedTuple):
    """A line of shapes.txt."""
    name: str
    text: str
    values: str

    @property
    def writes(self) -> bool:
        return not self.text.startswith(("SELECT", "WITH"))

    @property
    def runs_once(self) -> bool:
        return self.writes and not self.values


def wide_table() -> list[Shape]:
    """A table of 300 columns, with a row for every 25 of the largest tables."""
    columns = ", ".join(f"c{n} {'INTEGER' if n % 3 else 'TEXT'}" for n in range(1, 301))
    values = ", ".join(f"i * {n} % 1009" if n % 3 else f"'v' || (i * {n} % 997)"
                       for n in range(1, 301))
    return [Shape("table", f"CREATE TABLE wide(id INTEGER PRIMARY KEY, {columns})", ""),
            Shape("rows", "WITH s(i) AS (SELECT ?1 UNION ALL SELECT i + 1 FROM s WHERE i < ?2) "
                  f"INSERT INTO wide SELECT i / 25, {values} FROM s WHERE i % 25 = 0", "")]


def set_read(name: str) -> list[Shape]:
    if name == "shapes":
        return shapes_read("tests/unit/sql/shapes.txt")
    return [*shapes_read("tests/bench/python/features_schema.txt"), *wide_table(),
            *shapes_read(f"tests/bench/python/features_{name}.txt")]


def shapes_read(path: str) -> list[Shape]:
    shapes = []
    for line in (ROOT / path).read_text().splitlines():
        if line and not line.startswith("#"):
            name, _, rest = line.partition(": ")
            text, _, values = rest.partition(" -- ")
            shapes.append(Shape(name, text, values))
    return shapes


def tables_of(lines: list[Shape]) -> list[str]:
    return [line.text.split()[2].partition("(")[0] for line in lines
            if line.text.startswith("CREATE TABLE") and line.name == "table"]


def respell(shape: Shape, spelling: str, tables: list[str]) -> Shape:
    """The query reads each of its tables through a view, a subquery or a table of WITH."""
    commons: list[str] = []

    def source(match: re.Match[str]) -> str:
        keyword, table, alias = match.groups()
        if table not in tables:
            return match[0]
        name = f"all_{table}"
        if spelling == "subquery":
            name = f"(SELECT * FROM {table})"
        elif spelling == "with":
            name = f"common{len(commons)}"
            commons.append(f"{name} AS (SELECT * FROM {table})")
        return f"{keyword} {name}{alias or ' ' + table}"

    if spelling == "plain":
        return shape
    text = SOURCE.sub(source, shape.text)
    if commons:
        head = re.match("WITH (RECURSIVE )?", text)
        rest = ", " + text[head.end():] if head else " " + text
        text = (head[0] if head else "WITH ") + ", ".join(commons) + rest
    return shape._replace(text=text)


class Sides:
    """The same tables in both engines."""

    def __init__(self, directory: str, sqlite_defaults: bool, cached: int) -> None:
        self.connections = {engine: connect(engine, directory, sqlite_defaults,
                                            isolation_level=None, cached_statements=cached)
                            for engine in ENGINES}
        self.calculator = sqlite3.connect(":memory:")
        self.random = random.Random(1)
        self.rows = 0

    def execute(self, text: str, *values: int) -> None:
        for connection in self.connections.values():
            connection.execute(text, values)

    def grow(self, shapes: list[Shape], rows: int) -> None:
        for shape in shapes:
            if shape.name == "rows":
                self.execute(shape.text, self.rows + 1, rows)
        self.rows = rows

    def values_draw(self, shape: Shape) -> Any:
        if not shape.values:
            return ()
        return self.calculator.execute(f"SELECT {shape.values} FROM (SELECT ? AS n, ? AS r)",
                                       (self.rows, self.random.randint(1, self.rows))).fetchone()

    def measure(self, shape: Shape, runs: int, turn: int = 0) -> dict[str, float]:
        """Seconds for each run.  Writes share one transaction, whose commit counts."""
        arguments = [self.values_draw(shape) for _ in range(runs)]
        seconds, results = {}, []
        for engine in in_turns(turn):
            connection = self.connections[engine]
            start = time.process_time()
            if shape.writes:
                connection.execute("BEGIN")
            for values in arguments:
                rows = connection.execute(shape.text, values).fetchall()
            if shape.writes:
                connection.execute("COMMIT")
            seconds[engine] = (time.process_time() - start) / runs
            results.append(sorted(map(repr, rows)))
        if results[0] != results[1]:
            raise SystemExit(f"{shape.name}: the results differ")
        return seconds

    def compare(self, shape: Shape, options: argparse.Namespace) -> float:
        rounds = [self.measure(shape, 20 if shape.writes and shape.values else 1)]
        if not shape.runs_once:
            slower = max(self.measure(shape, 20 if shape.writes else 1).values())
            runs = max(1, min(RUNS_MAX, round(options.seconds / slower)))
            rounds = [self.measure(shape, runs, turn) for turn in range(options.rounds)]
        own, peer = (statistics.median(each[engine] for each in rounds) for engine in ENGINES)
        print(f"{shape.name:24}{own * 1e6:12.1f}{peer * 1e6:12.1f}{own / peer:9.2f}", flush=True)
        return own / peer


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shapes", nargs="*", default=["*"], help="names or shell patterns")
    parser.add_argument("--set", choices=("shapes", "tuned", "fresh"), default="shapes",
                        help="the statements of ORMs, or one of two sets of other features")
    parser.add_argument("--rows", type=int, default=50000, help="of the largest tables")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=0.02, help="of one round of one shape")
    parser.add_argument("--sqlite-defaults", action="store_true", help="use kiln.sqlite3")
    parser.add_argument("--uncached", action="store_true", help="each run compiles its statement")
    parser.add_argument("--spelling", choices=SPELLINGS, default="plain",
                        help="how queries name their tables; all but plain omit the writes")
    options = parser.parse_args()
    lines = set_read(options.set)
    shapes = [shape for shape in lines if shape.name not in ("table", "rows")
              and any(fnmatch.fnmatch(shape.name, pattern) for pattern in options.shapes)]
    if options.spelling != "plain":
        shapes = [respell(shape, options.spelling, tables_of(lines)) for shape in shapes
                  if not shape.writes]
    if not shapes or options.rounds < 1 or options.rows <= SMALL_ROWS:
        parser.error(f"it needs a shape of the set, a round, and more than {SMALL_ROWS} rows")
    print(f"{versions()}; microseconds of CPU time for each statement; {options.rows} rows")
    print(f"{'':24}{'kiln':>12}{'sqlite3':>12}{'ratio':>9}")
    with tempfile.TemporaryDirectory() as directory:
        sides = Sides(directory, options.sqlite_defaults, 0 if options.uncached else 256)
        for shape in lines:
            if shape.name == "table":
                sides.execute(shape.text)
        for table in tables_of(lines) if options.spelling == "view" else []:
            sides.execute(f"CREATE VIEW all_{table} AS SELECT * FROM {table}")
        sides.grow(lines, SMALL_ROWS)
        for shape in shapes:
            if not shape.writes:
                sides.measure(shape, 1)
        sides.grow(lines, options.rows)
        ratios = {shape.name: sides.compare(shape, options) for shape in shapes}
        for connection in sides.connections.values():
            connection.close()
    worst = max(ratios, key=lambda name: ratios[name])
    print(f"{len(ratios)} shapes: median {statistics.median(ratios.values()):.2f}, "
          f"worst {ratios[worst]:.2f} ({worst}), {sum(r > 2 for r in ratios.values())} above 2, "
          f"{sum(r > 5 for r in ratios.values())} above 5")


if __name__ == "__main__":
    main()
