# SPDX-License-Identifier: Apache-2.0
"""Write tables into the pages of figures, and derive the README's table and the charts from them.

A block is the text between <!-- NAME --> and <!-- /NAME -->.  A section's block is on the
page that has its markers.  The pages are the only store of published figures, so rewriting one
section needs no output of the others.
"""
import re
from pathlib import Path
from typing import NamedTuple

from figures_chart import Bars, chart, sweeps
from figures_rows import Cells, Output, from_short
from figures_sections import SECTIONS

PAGE = "docs/reference/performance.md"
PAGES = (PAGE, "docs/internals/benchmarks.md")
ROCKSDB_MIN = (11, 8)
STAMP = "<!-- build {} on {} -->"  # where a run was measured
STAMP_PATTERN = STAMP.format("(.*?)", "(.*?)")


class Headline(NamedTuple):
    """A row of the README's table.  If it has other engines, it is also a panel of the chart."""
    title: str
    section: str
    row: str  # the start of its title there; the first row that starts so is taken


class Sweep(NamedTuple):
    """A panel of a chart of lines, from the first table of a section."""
    title: str
    section: str
    rows: str  # matches their titles; its group labels the horizontal axis
    column: str


HEADLINE = [
    Headline("two billion indexed records in random order, without syncs, records/s",
             "billions-random", "random"),
    Headline("random load beyond the cache, keys/s", "loads", "settled random load, against"),
    Headline("durable commits/s, 1 thread", "commits", "durable commits/s, 1"),
    Headline("durable commits/s, 8 threads", "commits", "durable commits/s, 8"),
    Headline("random gets/s in the cache", "peers", "random gets/s, 1"),
    Headline("TPC-C from Python, four processes, transactions/s", "tpcc", "four processes"),
    Headline("UPDATEs by key from Python, for each second of CPU time", "python", "UPDATE by key"),
    Headline("a web request in Python that opens its own connection", "site", "new connections, 5"),
    Headline("TPC-C on three replicas, round trips of 1 ms, serializable transactions/s", "delay",
             "locking"),
]
SWEEPS = {  # by the end of the chart's name
    "sizes": [Sweep(f"{column}, by bytes in a value", "sizes", "(.*)", column)
              for column in ("lead of the load", "lead of gets")],
    "clusters": [
        Sweep("Redis protocol: durable writes/s, by clients", "cluster", r"dur.* (\d+)", "kiln"),
        Sweep("Redis protocol: reads/s, by clients", "cluster", r"linear.* (\d+)", "kiln"),
        Sweep("replicas: indexed records/s, by writers", "replicated", r"(\d+) writers$", "kiln"),
        Sweep("24 partitions on one machine: records/s, by nodes", "partitions", r"(\d+)",
              "records/s, 1,000 in a transaction")]}


def block_find(path: Path, name: str) -> re.Match[str]:
    found = re.search(f"<!-- {name} -->\n(.*?)<!-- /{name} -->", path.read_text(), re.S)
    if not found:
        raise ValueError(f"{path} has no pair of <!-- {name} --> markers")
    return found


def block_write(path: Path, name: str, lines: list[str]) -> None:
    old = block_find(path, name)
    path.write_text(old.string[:old.start(1)] + "\n".join(lines) + "\n" + old.string[old.end(1):])


def section_page(root: Path, name: str) -> Path:
    pages = [root / page for page in PAGES if f"<!-- {name} -->" in (root / page).read_text()]
    if len(pages) != 1:
        raise ValueError(f"exactly one of {' and '.join(PAGES)} must have <!-- {name} --> markers")
    return pages[0]


def section_read(root: Path, name: str) -> str:
    return block_find(section_page(root, name), name)[1]


def table(head: Cells, rows: list[Cells]) -> list[str]:
    lines = ["| " + " | ".join(row) + " |" for row in (head, *rows)]
    return [lines[0], "|" + "---|" * len(head), *lines[1:]]


def caption(name: str, commands: list[str], versions: list[str]) -> str:
    shown = ["`" + re.sub(r"^\S*/", "", command) + "`" for command in commands]
    return f"*{name}*: " + ", ".join(shown) + (f" ({', '.join(versions)})" if versions else "")


def tables(name: str, output: Output) -> tuple[list[str], list[str]]:
    """The lines of a section's tables, and a message for each row that the output lacks."""
    lines, missing = [], []
    for titles, readers in SECTIONS[name].tables.items():
        head = titles.split("|") if isinstance(titles, str) else titles(output)
        if len(head) == 1:
            continue
        rows = []
        for title, read in readers.items():
            try:
                rows.append([title, *read(output)])
            except (LookupError, ZeroDivisionError) as error:
                missing.append(f"{title}: {error!r}")
                rows.append([title, "not measured", *[""] * (len(head) - 2)])
        lines += ["", *table(head, rows)]
    return lines, missing


def section_write(root: Path, name: str, text: str, partial: bool) -> None:
    """`text` is saved output: stamps, a line "$ COMMAND" for each command, and what it printed."""
    output = Output(text)
    lines, missing = tables(name, output)
    if len(missing) == sum(map(len, SECTIONS[name].tables.values())):
        raise ValueError(f"the output has no figure of this section; {missing[0]}")
    if missing and not partial:
        raise ValueError("\n  ".join(["rows are missing; --partial writes the others", *missing]))
    stamps = dict.fromkeys(re.findall(STAMP_PATTERN, text))
    lines.insert(0, caption(name, re.findall(r"^\$ (.*)", text, re.M), output.versions())
                 + "".join(" " + STAMP.format(*stamp) for stamp in stamps))
    for major, minor in re.findall(r"RocksDB (\d+)\.(\d+)", "\n".join(lines)):
        if (int(major), int(minor)) < ROCKSDB_MIN:
            raise ValueError(f"RocksDB {major}.{minor} is too old: set ROCKSDB_PREFIX")
    block_write(section_page(root, name), name, lines)


def builds(root: Path) -> list[str]:
    machines: dict[str, dict[str, list[str]]] = {}
    for name in SECTIONS:
        stamps = re.findall(STAMP_PATTERN, section_read(root, name))
        for build, machine in stamps:
            machines.setdefault(machine, {}).setdefault(build, []).append(
                f"part of *{name}*" if len(stamps) > 1 else f"*{name}*")
    pairs = [(build, machine) for machine in machines for build in machines[machine]]
    if len(pairs) == 1:
        return ["All figures are from build {}, on {}.".format(*pairs[0])]
    if len({build for build, _ in pairs}) == 1:
        return [f"All figures are from build {pairs[0][0]}, on these machines:", "", *table(
            ["machine", "sections"],
            [[machine, ", ".join(machines[machine][build])] for build, machine in pairs])]
    return ["The sections were measured on different builds:", "", *table(
        ["machine", "build: sections"],
        [[machine, "; ".join(f"{build}: {', '.join(names)}" for build, names in found.items())]
         for machine, found in machines.items()])]


def tables_parse(block: str) -> list[list[Cells]]:
    """Each table's head and rows."""
    return [[line[2:-2].split(" | ") for line in text.splitlines() if line.startswith("| ")]
            for text in block.split("\n\n") if text.startswith("| ")]


def headline_find(block: str, headline: Headline) -> tuple[Cells, Cells]:
    """The head of the table that has the headline's row, and that row."""
    for lines in tables_parse(block):
        for row in lines[1:]:
            if row[0].startswith(headline.row):
                return lines[0], row
    raise ValueError(f"section {headline.section} has no row '{headline.row}': correct HEADLINE")


def headline_cells(head: Cells, row: Cells) -> tuple[Cells, Bars]:
    """kiln's figure, the best peer's and the lead; and the bars of the chart, if there are any."""
    if "records/s" in head:  # gigatest runs alone
        return [row[head.index("records/s")], "", ""], []
    end = head.index("lead")
    bars = [(engine.strip("`"), from_short(cell), cell)
            for engine, cell in zip(head[1:end], row[1:end])]
    best = (min if is_amount(row[1]) else max)(value for _, value, _ in bars[1:])
    peers = [bar for bar in bars[1:] if bar[1] == best]
    return [row[1], f"{peers[0][2]} ({', '.join(peer[0] for peer in peers)})", row[end]], bars


def is_amount(cell: str) -> bool:
    return cell.endswith(("B", "s"))


def sweep_points(root: Path, sweep: Sweep) -> Bars:
    head, *rows = tables_parse(section_read(root, sweep.section))[0]
    cells = [(found[1], row[head.index(sweep.column)].strip("*")) for row in rows
             if (found := re.match(sweep.rows, row[0])) and row[1] != "not measured"]
    return [(label, from_short(cell), cell) for label, cell in cells]


def summaries_write(root: Path) -> None:
    panels, rows = [], []
    for headline in HEADLINE:
        block = section_read(root, headline.section)
        head, row = headline_find(block, headline)
        if row[1] == "not measured":
            continue
        cells, bars = headline_cells(head, row)
        rounds = re.search(r"--rounds (\d+)", block)
        rows.append([headline.title, *cells,
                     rounds[1] if rounds else str(SECTIONS[headline.section].rounds)])
        if bars:
            panels.append((headline.title + " (shorter is better)" * is_amount(row[1]), bars))
    block_write(root / PAGE, "builds", builds(root))
    block_write(root / "README.md", "figures",
                table(["", "kiln", "best peer", "lead", "rounds"], rows))
    (root / PAGE).with_suffix(".svg").write_text(chart(panels))
    for name, group in SWEEPS.items():
        (root / PAGE).with_name(f"performance-{name}.svg").write_text(
            sweeps([(sweep.title, sweep_points(root, sweep)) for sweep in group]))
