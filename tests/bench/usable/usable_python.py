#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The batch calls of the Python package, beside its single calls and the module sqlite3.

usage: usable_python.py [--small] [BUILD]

Keys have 16 bytes and values 32.  Puts and scans are in key order, gets in both that and a
random one.
"""
import collections
import os
import random
import sqlite3
import statistics
import sys
import tempfile
import time
from pathlib import Path

TURNS, ASKED = 5, 1_000_000
WORDS = [word for word in sys.argv[1:] if word != "--small"]
BUILD = Path(WORDS[0] if WORDS else os.environ.get("KILN_BUILD", "build")).resolve()
os.environ["KILN_LIBRARY"] = str(BUILD / "lib" / "libkiln.so")
sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "bindings" / "python"))
sys.dont_write_bytecode = True
import kiln  # noqa: E402


def last(things):
    return collections.deque(things, 1)[0]


def turn(db, sql, pairs, keys, timed):
    few = len(keys) // 10  # single calls are slow, and a tenth tells their rate
    with db.write() as txn:
        for name in txn.collections():
            txn.collection(name).drop()
    sql.executescript("drop table if exists c; create table c (k primary key, v) without rowid")

    def put_many():
        with db.write() as txn:
            txn.collection("c", create=True).put_many(pairs)

    def put_single():
        with db.write() as txn:
            txn.collection("single", create=True).update(pairs[:few])

    def put_sql():
        with sql:
            sql.executemany("insert into c values (?, ?)", pairs)

    timed("put_many", "batch", len(pairs), put_many)
    timed("put_many", "single", few, put_single)
    timed("put_many", "sqlite3", len(pairs), put_sql)
    with db.read() as txn:
        coll, value, select = txn.collection("c"), pairs[0][1], "select v from c where k = ?"
        cursor = coll.cursor()
        ends = [timed("scan", "batch", len(pairs), lambda: last(coll.scan())),
                timed("scan", "sqlite3", len(pairs), lambda: last(sql.execute("select * from c")))]
        timed("scan", "single", few, lambda: last(cursor.next() for _ in range(few)))
        assert ends == [pairs[-1]] * 2
        for call, order in ("get_many", [key for key, _ in pairs]), ("get_many, random", keys):
            assert timed(call, "batch", len(order), lambda: coll.get_many(order))[-1] == value
            timed(call, "single", few, lambda: last(map(coll.get, order[:few])))
            timed(call, "sqlite3", few,
                  lambda: last(sql.execute(select, (key,)).fetchone() for key in order[:few]))


def main():
    count = 100_000 if "--small" in sys.argv else 1_000_000
    pairs = [(b"%016d" % i, b"v" * 32) for i in range(count)]
    keys = [b"%016d" % i for i in random.Random(1).sample(range(count), count)]
    rates = collections.defaultdict(list)

    def timed(call, way, entries, function):
        since = time.perf_counter()
        result = function()
        rates[call, way].append(entries / (time.perf_counter() - since))
        return result

    with tempfile.TemporaryDirectory() as directory, kiln.open(Path(directory, "db")) as db:
        sql = sqlite3.connect(Path(directory, "sqlite"))
        sql.execute("pragma cache_size = -262144")
        for _ in range(TURNS):
            turn(db, sql, pairs, keys, timed)
        sql.close()
    print(f"{count:,} entries from Python, entries/s, median of {TURNS} turns;"
          f" asked of batches: more than {ASKED:,}")
    for call in "put_many", "get_many", "get_many, random", "scan":
        batch, single, peer = (statistics.median(rates[call, way])
                               for way in ("batch", "single", "sqlite3"))
        print(f"{call:17}{batch:11,.0f}   one by one {single:9,.0f}   sqlite3 {peer:10,.0f}"
              f"   {batch / peer:.1f} times sqlite3")


main()
