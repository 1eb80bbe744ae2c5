# SPDX-License-Identifier: Apache-2.0
"""The tables of peerbench's suites sizes and footprint."""
import re
from typing import Union

from figures_rows import ENGINES, Cells, Output, Reader, amounts, lead, line

Tables = dict[Union[str, Reader], dict[str, Reader]]
SWEEP_SIZES = (16, 100, 300, 830, 1030, 1100, 1370, 2050, 2100, 3300, 4100, 4200, 5500, 6600, 8200,
               11000, 16400, 20000, 32800, 65600, 262144, 1048576)
FOOTPRINT_ENGINES = ("kiln", "lmdb", "rocksdb", "leveldb")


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
