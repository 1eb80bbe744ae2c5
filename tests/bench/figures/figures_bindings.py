# SPDX-License-Identifier: Apache-2.0
"""The tables of the Rust crate against C, and of the Go module against bbolt."""
from statistics import median
from typing import Union

from figures_rows import Cells, Output, Reader, lead, short

RUST_LOOPS = {"random puts": "puts", "gets in a reader": "gets",
              "gets, each in a new reader": "lone_gets", "gets in a writer": "writer_gets",
              "keys of a scan": "scan", "keys of a reverse scan": "scan_back",
              "ranges of 100 keys": "ranges"}


def against_c(title: str, loop: str) -> Reader:
    def read(output: Output) -> Cells:
        c, rust, _, low, middle, high = output.first(f"{title} # # # # # #")
        c_count, rust_count = output.first(f"instructions of {loop}: C #, Rust #")
        return [short(rust * 1e6), short(c * 1e6), lead(middle), f"{low:.2f} to {high:.2f}",
                lead(c_count / rust_count)]
    return read


def against_bbolt(workload: str, peer: str = "bbolt") -> Reader:
    """Each round has a rate by the clock, and one by CPU time."""
    def read(output: Output) -> Cells:
        own, other = (output.every(f"{workload} {name} # /s # /CPU-s") for name in ("kiln", peer))
        rates = [median(float(row[0]) for row in rounds) for rounds in (own, other)]
        leads = [ours[0] / theirs[0] for ours, theirs in zip(own, other)]
        cpu_leads = [ours[1] / theirs[1] for ours, theirs in zip(own, other)]
        return [*map(short, rates), lead(rates[0] / rates[1]),
                f"{min(leads):.2f} to {max(leads):.2f}", lead(median(cpu_leads))]
    return read


RUST: dict[Union[str, Reader], dict[str, Reader]] = {
    "for each second of CPU time|Rust|C|relative|its quartiles|relative, by instructions": {
        title: against_c(title, loop) for title, loop in RUST_LOOPS.items()}}

GO: dict[Union[str, Reader], dict[str, Reader]] = {
    "for each second|kiln|bbolt|lead|range of the lead|lead by CPU time": {
        "durable commits, 64 goroutines": against_bbolt("commits-64"),
        "the same, against bbolt's `Batch`": against_bbolt("commits-64", "bbolt-batch"),
        "durable commits, 1 goroutine": against_bbolt("commits-1"),
        "keys of a random load": against_bbolt("load-random"),
        "keys of an ordered load": against_bbolt("load-ordered"),
        "keys of a scan, after the random load": against_bbolt("scan-random"),
        "keys of a scan, after the ordered load": against_bbolt("scan-ordered"),
        "single gets in one transaction": against_bbolt("get"),
        "single gets, each in a `View`": against_bbolt("get-view")}}
