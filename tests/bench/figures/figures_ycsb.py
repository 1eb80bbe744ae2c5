# SPDX-License-Identifier: Apache-2.0
"""The tables of YCSB's parts, and the summary that is derived from them."""
import re
from statistics import geometric_mean
from typing import Callable, NamedTuple

from figures_rows import ENGINES, Cells, Output, Reader, amount, from_short, lead, short
from figures_suites import Tables

# The published cells, as in peerbench_ycsb.c.
PARTS = {
    "sync": "A:100:1 A:100:8 B:1024:2 E:1024:1 load:1024:8",
    "nosync": "A:100:1 A:100:2 C:100:8 A:1024:8 B:1024:2 E:1024:1 load:100:1 A:4096:2",
    "beyond": "C:100:8 A:100:1 E:1024:1 A:1024:2"}
SIZES = {"100": "100 bytes", "1024": "1 KiB", "4096": "4 KiB"}
SUMMARY_HEAD = ["lead with values of 100 bytes and 1 KiB", "worst cell", "geometric mean",
                "cells lost"]
SUMMARY_ROWS = {  # the section and the column that have the leads
    "with a sync, over the best peer": ("ycsb-sync", "lead"),
    "without, over the best peer whose files survive a power cut": ("ycsb-nosync", "lead"),
    "without, over LMDB's mapping": ("ycsb-nosync", "lead over the mapping"),
    "at ten times the cache, over RocksDB": ("ycsb-beyond", "lead")}


class Result(NamedTuple):
    """One engine in one cell."""
    engine: str
    median: float
    lowest: float
    highest: float
    p99: float
    written: float


def results(output: Output, part: str, cell: str) -> list[Result]:
    """kiln, the best peer, and LMDB's mapping if the part has it."""
    found = {engine: Result(engine, *output.first(
        f"median {part} {cell} {engine}: # ops/s, from # to #, p99 # us, # bytes"))
        for engine in re.findall(rf"^median {part} {cell} (\w+):", output.text, re.M)}
    own, mapping = found.pop("kiln"), [found.pop("mapping")] if part == "nosync" else []
    return [own, sorted(found.values(), key=lambda result: result.median)[-1], *mapping]


def medians(own: Result, *peers: Result) -> Cells:
    cells = [ENGINES[peers[0].engine], short(own.median)]
    for rate in (short(peer.median) for peer in peers):
        cells += [rate, lead(from_short(cells[1]) / from_short(rate))]
    return cells


def ranges(*found: Result) -> Cells:
    return [cell for result in found
            for cell in (short(result.lowest), short(result.highest), amount(result.p99, "µs"))]


def written(own: Result, peer: Result, _mapping: Result) -> Cells:
    sizes = [amount(result.written, "B") for result in (own, peer)]
    return [ENGINES[peer.engine], *sizes, lead(from_short(sizes[1]) / from_short(sizes[0]))]


def title(cell: str) -> str:
    workload, size, threads = cell.split(":")
    return f"{workload}, {SIZES[size]}, {threads} thread{'s' * (threads != '1')}"


def part_tables(part: str) -> Tables:
    def reader(cell: str, form: Callable[..., Cells]) -> Reader:
        return lambda output: form(*results(output, part, cell))

    has_mapping = part == "nosync"
    heads: dict[str, Callable[..., Cells]] = {
        "median operations/s|best peer|kiln|peer|lead"
        + "|LMDB's mapping|lead over the mapping" * has_mapping: medians,
        "range of the rounds" + "".join(f"|{name}: lowest|highest|p99" for name in
                                        ["kiln", "peer", *["mapping"] * has_mapping]): ranges}
    tables: Tables = {head: {title(cell): reader(cell, form) for cell in PARTS[part].split()}
                      for head, form in heads.items()}
    if has_mapping:
        tables["written for each operation|fastest peer|kiln|peer|lead"] = {
            "A, 300,000 values of 100 bytes, 1 thread": reader("A:100:1", written)}
    return tables


def summary_cells(table: list[Cells], column: str) -> Cells:
    """`table` is a part's first table on the page, with its head."""
    cells = [row[table[0].index(column)] for row in table[1:] if SIZES["4096"] not in row[0]]
    if not cells or not all(cells):
        return ["not measured", "", ""]
    leads = [from_short(cell.strip("*")) for cell in cells]
    return [lead(min(leads)), lead(geometric_mean(leads)),
            f"{sum(ratio < 1 for ratio in leads)} of {len(leads)}"]
