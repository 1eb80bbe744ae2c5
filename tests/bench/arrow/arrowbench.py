# SPDX-License-Identifier: Apache-2.0
"""A pandas DataFrame into a database and back, against DuckDB, and queries on its timestamps,
against SQLite.  All times are CPU time.  See README.md."""
import argparse
import contextlib
import gc
import os
import sqlite3
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import duckdb
import numpy
import pandas

os.environ.setdefault("KILN_LIBRARY", os.path.join(os.environ["KILN_BUILD"], "lib/libkiln.so"))
sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "bindings/python"))
import kiln  # noqa: E402
import kiln.dbapi  # noqa: E402

QUERY = "SELECT * FROM orders"
MONTHS = "SELECT {} AS month, count(*) FROM trips GROUP BY month"
TIME_QUERIES = {"min-max": "SELECT min(at), max(at) FROM trips",
                "month-strftime": MONTHS.format("strftime('%Y-%m', at)"),
                "month-substr": MONTHS.format("substr(at, 1, 7)"),
                "month-date": MONTHS.format("date(at, 'start of month')")}
Times = dict[str, tuple[float, float]]  # seconds of CPU, of kiln and of DuckDB


def orders(count: int) -> Any:
    """Ten columns: three of integers, two of doubles, three of texts, a time and a boolean."""
    random = numpy.random.default_rng(1)
    cities = numpy.array([f"city {number}" for number in range(300)])
    frame = pandas.DataFrame({
        "number": numpy.arange(count),
        "customer": random.integers(0, 10 ** 7, count),
        "quantity": random.integers(1, 100, count),
        "price": random.integers(1, 10 ** 5, count) / 100,
        "weight": numpy.where(random.random(count) < 0.1, numpy.nan, random.random(count)),
        "city": random.choice(cities, count),
        "code": [f"{number:012x}" for number in random.integers(0, 1 << 48, count)],
        "note": [f"left at gate {number}" if number % 10 else None
                 for number in random.integers(0, 10 ** 5, count)],
        "placed": (1_700_000_000 + random.integers(0, 10 ** 7, count)).astype("datetime64[s]"),
        "paid": random.random(count) < 0.8})
    return frame.astype({"placed": "datetime64[us]"})


def numeric(frame: Any) -> Any:
    """The same with one column of texts, which are DuckDB's slowest type."""
    return frame.assign(code=frame.customer * 7919, note=frame.price * frame.quantity)


def measure(function: Callable[[], Any], expected: Any = None) -> float:
    """The CPU time of all threads.  The result must be the expected frame."""
    gc.collect()
    start = time.process_time()
    result = function()
    seconds = time.process_time() - start
    if expected is not None and not result.equals(expected):
        pandas.testing.assert_frame_equal(result, expected)
    return seconds


def one_round(frame: Any, folder: str) -> Times:
    own, peer = f"{folder}/kiln", f"{folder}/duckdb"

    def own_fill(db: kiln.Database) -> None:
        with db.write() as txn:
            txn.container("orders", create=True).load(frame)

    def own_load() -> None:
        with kiln.open(own) as db:
            own_fill(db)

    def peer_load() -> None:
        with duckdb.connect(peer) as duck:
            peer_fill(duck)

    def peer_fill(duck: Any) -> None:
        duck.register("frame", frame)
        duck.execute("CREATE TABLE orders AS SELECT * FROM frame")

    def warm(read: Callable[[], Any]) -> float:
        read()
        return measure(read, frame)

    times = {"load": (measure(own_load), measure(peer_load))}
    with duckdb.connect() as duck, kiln.open() as db:
        times["load-memory"] = (measure(lambda: own_fill(db)), measure(lambda: peer_fill(duck)))
        peer_read = warm(lambda: duck.execute(QUERY).df())
    with kiln.open(own) as db, db.read() as txn:
        times["container"] = warm(txn.container("orders").df), peer_read
        times["query"] = warm(lambda: db.sql(QUERY).df()), peer_read
    with contextlib.closing(kiln.dbapi.connect(own)) as connection:
        times["cursor"] = warm(lambda: connection.execute(QUERY).fetch_df()), peer_read
    return times


def compare(title: str, frame: Any, round_count: int) -> None:
    rounds = []
    for part in [frame[:1000]] + [frame] * round_count:  # the first imports what is needed
        with tempfile.TemporaryDirectory() as folder:
            rounds.append(one_round(part, folder))
    for name in rounds[0]:
        pairs = sorted((each[name] for each in rounds[1:]), key=lambda pair: pair[0] / pair[1])
        (own, peer), best = pairs[-1], pairs[0]
        print(f"{title:8}{name:12} kiln {own:6.3f} s  DuckDB {peer:6.3f} s  "
              f"cost {own / peer:5.2f} x  (best round {best[0] / best[1]:.2f} x)", flush=True)


def trips(count: int) -> Any:
    """An integer, two doubles, a short text, and a time that rises through two years."""
    numbers = numpy.arange(count)
    seconds = 1_700_000_000 + numbers * (2 * 365 * 86400) // count
    return pandas.DataFrame({"id": numbers, "fare": numbers % 9000 / 100,
                             "miles": numbers % 3000 / 100, "at": seconds.astype("datetime64[s]"),
                             "pay": numpy.array(["card", "cash", "app"])[numbers % 3]})


def side_by_side(name: str, peer_name: str, round_count: int, own: Callable[[], Any],
                 peer: Callable[[], Any]) -> None:
    rounds = [(measure(own), measure(peer)) for _ in range(round_count)]
    costs = [first / second for first, second in rounds]
    own_median, peer_median = rounds[costs.index(statistics.median_high(costs))]
    print(f"trips   {name:15} kiln {own_median:6.3f} s  {peer_name} {peer_median:6.3f} s  "
          f"cost {own_median / peer_median:5.2f} x  ({min(costs):.2f} to {max(costs):.2f})",
          flush=True)


def compare_results(frame: Any, round_count: int, folder: str) -> None:
    """The check of each result also warms both sides."""
    with (kiln.connect(f"{folder}/kiln") as client, duckdb.connect(f"{folder}/duckdb") as duck,
          contextlib.closing(sqlite3.connect(f"{folder}/sqlite")) as native):
        client.create()
        client.load("trips", frame)
        duck.register("frame", frame)
        duck.execute("CREATE TABLE trips AS SELECT * FROM frame; CHECKPOINT")
        frame.assign(at=frame["at"].dt.strftime("%Y-%m-%d %H:%M:%S")).to_sql(
            "trips", native, index=False)
        reads = (lambda: client.sql("SELECT * FROM trips").df(),
                 lambda: duck.execute("SELECT * FROM trips").df())
        for read in reads:
            measure(read, frame)
        side_by_side("connect", "DuckDB", round_count, *reads)
        for name, text in TIME_QUERIES.items():
            reads = (lambda: list(client.sql(text)), lambda: native.execute(text).fetchall())
            assert reads[0]() == reads[1](), name
            side_by_side(name, "SQLite", round_count, *reads)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", choices=("orders", "trips"))
    options = parser.parse_args()
    print(f"{options.rows:,} rows, DuckDB {duckdb.__version__}, pandas {pandas.__version__}; "
          f"CPU time in the worst of {options.rounds} rounds")
    if options.only != "trips":
        frame = orders(options.rows)
        compare("texts", frame, options.rounds)
        compare("numbers", numeric(frame), options.rounds)
    if options.only != "orders":
        print(f"SQLite {sqlite3.sqlite_version}; for trips, the median of the rounds and the range")
        with tempfile.TemporaryDirectory() as folder:
            compare_results(trips(options.rows), options.rounds, folder)


if __name__ == "__main__":
    main()
