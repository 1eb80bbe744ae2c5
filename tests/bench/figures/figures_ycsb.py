# SPDX-License-Identifier: Apache-2.0
"""The tables of YCSB's parts."""
import re
from statistics import geometric_mean
from typing import NamedTuple, Union

from figures_rows import ENGINES, Cells, Output, Reader, amount, from_short, lead, short
from figures_suites import Tables

# The published cells, as in peerbench_ycsb.c.
PARTS = {
    "sync": "A:100:1 A:100:8 B:1024:2 E:1024:1 load:1024:8",
    "nosync": "A:100:1 A:100:2 C:100:8 A:1024:8 B:1024:2 E:1024:1 load:100:1 A:4096:2",
    "beyond": "E:1024:1",
    "plain": "A:8192:1"}
SIZES = {"100": "100 bytes", "1024": "1 KiB", "4096": "4 KiB", "8192": "8 KiB"}


class Result(NamedTuple):
    """One engine in one cell."""
    engine: str
    median: float
    lowest: float
    highest: float
    p99: float


def results(output: Output, part: str, cell: str) -> list[Result]:
    """kiln, the best peer, and LMDB's mapping if the part has it."""
    found = {engine: Result(engine, *output.first(
        f"median {part} {cell} {engine}: # ops/s, from # to #, p99 # us"))
        for engine in re.findall(rf"^median {part} {cell} (?!locking)(\w+):", output.text, re.M)}
    own, mapping = found.pop("kiln"), [found.pop("mapping")] if part == "nosync" else []
    peers = list(found.values())
    if cell.startswith("C:"):  # it only reads, so a power cut cannot corrupt the mapping
        peers += [result._replace(engine="lmdb") for result in mapping]
    return [own, sorted(peers, key=lambda result: result.median)[-1], *mapping]


def cells(own: Result, peer: Result, *mapping: Result) -> Cells:
    def against(other: Result) -> Cells:
        rate = short(other.median)
        return [rate, lead(from_short(short(own.median)) / from_short(rate))]

    overlaps = own.lowest <= peer.highest and peer.lowest <= own.highest
    return [ENGINES[peer.engine], short(own.median), *against(peer), "yes" if overlaps else "no",
            amount(own.p99, "µs"), amount(peer.p99, "µs"),
            *(cell for other in mapping for cell in against(other))]


def title(cell: str) -> str:
    workload, size, threads = cell.split(":")
    return f"{workload}, {SIZES[size]}, {threads} thread{'s' * (threads != '1')}"


def part_tables(part: str) -> Tables:
    def reader(cell: str) -> Reader:
        return lambda output: cells(*results(output, part, cell))

    head = ("median operations/s|best peer|kiln|peer|lead|rounds overlap|kiln's p99|peer's p99"
            + "|LMDB's mapping|lead over the mapping" * (part == "nosync"))
    return {head: {title(cell): reader(cell) for cell in PARTS[part].split()}}


SKEWED_CELLS = [f"{workload}:{size}:{threads}" for workload in "ABC" for size in (100, 1024)
                for threads in (1, 8)]


def sized_head(part: str, columns: str) -> Reader:
    """A head that names the sizes of the run."""
    def read(output: Output) -> Cells:
        cache = output.first(f"cache {part}: # MiB")[0]
        return [f"median operations/s, {10 * cache:,.0f} MiB of data, {cache:,.0f} MiB of memory",
                *columns.split("|")]
    return read


def against_rocksdb(part: str, cell: str) -> Reader:
    return lambda output: cells(*results(output, part, cell))[1:]


def skewed_leads(output: Output) -> list[float]:
    pairs = (results(output, "skewed", cell) for cell in SKEWED_CELLS)
    return [own.median / peer.median for own, peer in pairs]


def modify_row(cell: str) -> Reader:
    def read(output: Output) -> Cells:
        locking = output.first(f"median modify {cell} locking: #")[0]
        return [*against_rocksdb("modify", cell)(output), short(locking)]
    return read


COLUMNS = "kiln|RocksDB|lead|rounds overlap|kiln's p99|RocksDB's p99"
SKEWED: dict[Union[str, Reader], dict[str, Reader]] = {
    sized_head("skewed", COLUMNS): {
        title(cell): against_rocksdb("skewed", cell) for cell in SKEWED_CELLS},
    "of these cells|lead": {
        "geometric mean": lambda output: [lead(geometric_mean(skewed_leads(output)))],
        "worst": lambda output: [lead(min(skewed_leads(output)))]}}
MODIFY: dict[Union[str, Reader], dict[str, Reader]] = {
    sized_head("modify", COLUMNS + "|kiln with the writer lock"): {
        title(cell).removeprefix("RMW, "): modify_row(cell)
        for cell in ("RMW:100:16", "RMW:1024:16")}}
