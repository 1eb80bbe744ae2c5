# SPDX-License-Identifier: Apache-2.0
"""The tables of peerbench's suites: ycsb, sizes and footprint."""
import re
from statistics import geometric_mean, median
from typing import NamedTuple, Union

from figures_rows import ENGINES, Cells, Output, Reader, amounts, joined, lead, line, short

Tables = dict[Union[str, Reader], dict[str, Reader]]
YCSB_SIZES = {100: "100 bytes", 1024: "1 KiB", 4096: "4 KiB"}
YCSB_THREADS = (1, 2, 8)
YCSB_WORKLOADS = {
    "load": "load", "A": "A: 50% updates", "B": "B: 5% updates", "C": "C: only reads",
    "D": "D: the latest, 5% inserts", "E": "E: short scans, 5% inserts",
    "F": "F: 50% read-modify-writes"}
PLACES = {"cached": "in the cache", "beyond": "at ten times the cache"}
SWEEP_SIZES = (16, 100, 300, 830, 1030, 1100, 1370, 2050, 2100, 3300, 4100, 4200, 5500, 6600, 8200,
               11000, 16400, 20000, 32800, 65600, 262144, 1048576)
FOOTPRINT_ENGINES = ("kiln", "lmdb", "rocksdb", "leveldb")


class Cell(NamedTuple):
    """kiln and the fastest peer in one cell of YCSB."""
    rate: float
    p99: float
    peer_rate: float
    peer_p99: float

    @property
    def lead(self) -> float:
        return self.rate / self.peer_rate


def cells(output: Output, place: str, size: int, workload: str) -> list[Cell]:
    """One for each number of threads."""
    return [Cell(*output.first(rf"{place} {size} {workload} {threads} # # \w+ # # "))
            for threads in YCSB_THREADS]


def leads(place: str, workload: str) -> Reader:
    def read(output: Output) -> Cells:
        rows = [cells(output, place, size, workload) for size in YCSB_SIZES]
        return [f"{short(row[0].rate)}: " + "; ".join(lead(cell.lead) for cell in row)
                for row in rows]
    return read


def latency_leads(place: str, workload: str) -> Reader:
    def read(output: Output) -> Cells:
        rows = [cells(output, place, size, workload) for size in YCSB_SIZES]
        return [f"{row[0].p99:,.0f} µs: " + "; ".join(lead(c.peer_p99 / c.p99) for c in row)
                for row in rows]
    return read


def scaling(place: str) -> Reader:
    return joined(line(f"scaling of A, {place} {size} kiln: 2 threads # 8 threads #",
                       "{0:lead}; {1:lead}") for size in YCSB_SIZES)


def summary(*places: str) -> Reader:
    def read(output: Output) -> Cells:
        found = [(cell.lead, f"{workload}, {title}, {threads} thread{'s' * (threads > 1)}")
                 for place in places for size, title in YCSB_SIZES.items()
                 for workload in YCSB_WORKLOADS
                 for threads, cell in zip(YCSB_THREADS, cells(output, place, size, workload))]
        ratios = [ratio for ratio, _ in found]
        worst, name = min(found)
        return [lead(geometric_mean(ratios)),
                f"{sum(round(ratio, 2) < 1 for ratio in ratios)} of {len(ratios)}",
                f"{lead(worst)} ({name})", lead(median(ratios))]
    return read


YCSB: Tables = {
    **{"|".join([title, *YCSB_SIZES.values()]): {
        **{row: leads(place, workload) for workload, row in YCSB_WORKLOADS.items()},
        **{f"p99 of {workload}": latency_leads(place, workload) for workload in "AE"},
        "relative: A with 2; 8 threads, against one": scaling(place)}
       for place, title in PLACES.items()},
    "lead in operations/s|geometric mean|cells lost|worst cell|median": {
        **{title: summary(place) for place, title in PLACES.items()}, "all": summary(*PLACES)}}


def sweep_cells(load: float, gets: float, *space: float) -> Cells:
    return [lead(load), lead(gets),
            *(cell for own, peer in (space[:2], space[2:])
              for cell in (f"{1 / own:.2f}", lead(peer / own)))]


SWEEP: Tables = {
    "bytes in a value|lead of the load|lead of gets|density after the close|its lead|"
    "density after a compaction|its lead": {
        f"{size:,}": line(f"size {size}: lead of the load #, of gets #; closed #, best peer #; "
                          "compacted #, best peer #", sweep_cells) for size in SWEEP_SIZES}}


def under_updates(output: Output) -> Cells:
    return amounts("MiB")(*(max(output.every(rf"updates 100 {engine}: data .* peak #"))[0]
                            for engine in FOOTPRINT_ENGINES))


def small_databases(output: Output) -> Cells:
    found = re.search(r"^small (\d+ databases): after \d+ s (.*)", output.text, re.M)
    if not found:
        raise LookupError("no line has the small databases")
    # The descriptors depend on the process's limit; limits.md has their numbers.
    return [f"{found[1]}: " + re.sub(r" \d+ descriptors,", "", found[2])]


FOOTPRINT: Tables = {
    "|".join(["", *(ENGINES[engine] for engine in FOOTPRINT_ENGINES), "lead"]): {
        "peak size of all files under updates": under_updates},
    "kiln, idle|result": {
        "that database": line("idle 100 kiln: after # s # MiB, #",
                              "{1:.0f} MiB after {0} s, {2:.2f} times its keys and values"),
        "small databases in one process": small_databases}}
