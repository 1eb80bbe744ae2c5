# SPDX-License-Identifier: Apache-2.0
"""Write tables into the performance page, and derive the README's table and the chart from it.

A block is the text between <!-- NAME --> and <!-- /NAME -->.  The page is the only store of
published figures, so rewriting one section needs no output of the others.
"""
import re
from pathlib import Path
from typing import NamedTuple

from figures_chart import Bars, chart
from figures_rows import Cells, Output, from_short
from figures_sections import SECTIONS
from figures_ycsb import SUMMARY_HEAD, SUMMARY_ROWS, summary_cells

PAGE = "docs/reference/performance.md"
ROCKSDB_MIN = (11, 8)
STAMP = "<!-- build {} on {} -->"  # where a run was measured
STAMP_PATTERN = STAMP.format("(.*?)", "(.*?)")


class Headline(NamedTuple):
    """A row of the README's table.  If it has other engines, it is also a panel of the chart."""
    title: str
    section: str
    row: str  # the start of its title there; the last row that starts so is taken
    block: str = ""  # the block that has the row, if it is derived from the section


HEADLINE = [
    Headline("two billion indexed records in random order, records/s", "billions-random", "random"),
    Headline("random load beyond the cache, keys/s", "loads", "settled random load, against"),
    Headline("durable commits/s, 1 thread", "commits", "durable commits/s, 1"),
    Headline("durable commits/s, 8 threads", "commits", "durable commits/s, 8"),
    Headline("random gets/s in the cache", "peers", "random gets/s, 1"),
    Headline("YCSB with syncs, geometric mean", "ycsb-sync", "with a sync", "ycsb"),
    Headline("YCSB without syncs", "ycsb-nosync", "without, over the best", "ycsb"),
    Headline("the same, against a mode that a power cut can corrupt", "ycsb-nosync",
             "without, over LMDB", "ycsb"),
    Headline("TPC-C from Python, four processes, transactions/s", "tpcc", "four processes"),
    Headline("UPDATEs by key from Python, for each second of CPU time", "python", "UPDATE by key"),
    Headline("TPC-C on three replicas, on loopback, transactions/s", "servers", "TPC-C with 8"),
    Headline("time to the first put after kill -9", "recovery", "time to the first put"),
]


def block_find(path: Path, name: str) -> re.Match[str]:
    found = re.search(f"<!-- {name} -->\n(.*?)<!-- /{name} -->", path.read_text(), re.S)
    if not found:
        raise ValueError(f"{path} has no pair of <!-- {name} --> markers")
    return found


def block_write(path: Path, name: str, lines: list[str]) -> None:
    old = block_find(path, name)
    path.write_text(old.string[:old.start(1)] + "\n".join(lines) + "\n" + old.string[old.end(1):])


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
    block_write(root / PAGE, name, lines)


def builds(page: Path) -> list[str]:
    machines: dict[str, dict[str, list[str]]] = {}
    for name in SECTIONS:
        stamps = re.findall(STAMP_PATTERN, block_find(page, name)[1])
        for build, machine in stamps:
            machines.setdefault(machine, {}).setdefault(build, []).append(
                f"part of *{name}*" if len(stamps) > 1 else f"*{name}*")
    pairs = [(build, machine) for machine in machines for build in machines[machine]]
    if len(pairs) == 1:
        return ["All figures are from build {}, on {}.".format(*pairs[0])]
    return ["The sections were measured on different builds:", "", *table(
        ["machine", "build: sections"],
        [[machine, "; ".join(f"{build}: {', '.join(names)}" for build, names in found.items())]
         for machine, found in machines.items()])]


def tables_parse(block: str) -> list[list[Cells]]:
    """Each table's head and rows."""
    return [[line[2:-2].split(" | ") for line in text.splitlines() if line.startswith("| ")]
            for text in block.split("\n\n") if text.startswith("| ")]


def ycsb_summary(page: Path) -> list[str]:
    rows = []
    for title, (section, column) in SUMMARY_ROWS.items():
        found = tables_parse(block_find(page, section)[1])
        rows.append([title, *summary_cells(found[0] if found else [], column)])
    return table(SUMMARY_HEAD, rows)


def headline_find(block: str, headline: Headline) -> tuple[Cells, Cells]:
    """The head of the table that has the headline's row, and that row."""
    for lines in reversed(tables_parse(block)):
        for row in reversed(lines[1:]):
            if row[0].startswith(headline.row):
                return lines[0], row
    raise ValueError(f"section {headline.section} has no row '{headline.row}': correct HEADLINE")


def headline_cells(head: Cells, row: Cells) -> tuple[Cells, Bars]:
    """kiln's figure, the best peer's and the lead; and the bars of the chart, if there are any."""
    if "records/s" in head:  # gigatest runs alone
        return [row[head.index("records/s")], "", ""], []
    if head == SUMMARY_HEAD:
        return [f"loses {row[3]} cells", row[0].partition(", over ")[2], row[2]], []
    bars = [(engine.strip("`"), from_short(cell), cell)
            for engine, cell in zip(head[1:], row[1:-1])]
    best = (min if is_amount(row[1]) else max)(value for _, value, _ in bars[1:])
    peers = [bar for bar in bars[1:] if bar[1] == best]
    return [row[1], f"{peers[0][2]} ({', '.join(peer[0] for peer in peers)})", row[-1]], bars


def is_amount(cell: str) -> bool:
    return cell.endswith(("B", "s"))


def summaries_write(root: Path) -> None:
    block_write(root / PAGE, "ycsb", ycsb_summary(root / PAGE))
    panels, rows = [], []
    for headline in HEADLINE:
        block = block_find(root / PAGE, headline.section)[1]
        head, row = headline_find(
            block_find(root / PAGE, headline.block or headline.section)[1], headline)
        if row[1] == "not measured":
            continue
        cells, bars = headline_cells(head, row)
        rounds = re.search(r"--rounds (\d+)", block)
        rows.append([headline.title, *cells,
                     rounds[1] if rounds else str(SECTIONS[headline.section].rounds)])
        if bars:
            panels.append((headline.title + " (shorter is better)" * is_amount(row[1]), bars))
    block_write(root / PAGE, "builds", builds(root / PAGE))
    block_write(root / "README.md", "figures",
                table(["", "kiln", "best peer", "lead", "rounds"], rows))
    (root / PAGE).with_suffix(".svg").write_text(chart(panels))
