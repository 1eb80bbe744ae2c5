# SPDX-License-Identifier: Apache-2.0
"""The tables of peerbench's suite calls."""
from typing import Union

from figures_rows import Cells, Output, Reader, amount, lead, line
from figures_service import SPREAD

WAYS = {"plain": "an ordinary database", "guest": "a guest", "encrypted": "an encrypted database"}


def stream_head(output: Output) -> Cells:
    size = output.first("stream of # MiB")[0]
    return [f"a cold value of {size:,.0f} MiB, in pieces of 8 KiB", "kiln", "a plain file", "lead",
            "range of the lead"]


def stream(way: str) -> Reader:
    def read(output: Output) -> Cells:
        ratio, low, high = output.first(f"stream {way} ratio: {SPREAD}")
        return [*(amount(output.first(f"stream {way} {side} ms: #")[0], "ms")
                  for side in ("kiln", "file")),
                lead(1 / ratio), f"{1 / high:.2f} to {1 / low:.2f}"]
    return read


CALLS: dict[Union[str, Reader], dict[str, Reader]] = {
    "10,000 durable commits, awaited by one thread|median|range": {
        "syncs of the log": line(f"receipts syncs: {SPREAD}", "{:,.0f} syncs|{:,.0f} to {:,.0f}"),
        "time": line(f"receipts ms: {SPREAD}", "{:,.0f} ms|{:,.0f} to {:,.0f}")},
    stream_head: {title: stream(way) for way, title in WAYS.items()}}
