#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A scan from Python through ctypes alone: kiln_cursor_next_many beside a call for each entry.

usage: usable_next_many.py [--small] [BUILD]

Both ways make a pair of bytes objects of every entry, in alternating turns.
"""
import ctypes as c
import os
import statistics
import sys
import tempfile
import time

BATCH, TURNS, ASKED = 1024, 5, 1_000_000
NOTFOUND, CREATE, READ, WRITE, SCAN = 1, 1, 0, 1, 1


class Slice(c.Structure):
    _fields_ = [("data", c.c_void_p), ("size", c.c_size_t)]


class Entries(c.Structure):
    _fields_ = [("size", c.c_size_t), ("flags", c.c_uint32), ("bytes", c.c_void_p),
                ("bytes_capacity", c.c_size_t), ("offsets", c.c_void_p), ("capacity", c.c_size_t),
                ("count", c.c_size_t), ("bytes_needed", c.c_size_t)]


class Options(c.Structure):
    """The beginning of kiln_options: the library fills up the rest."""
    _fields_ = [("size", c.c_size_t), ("flags", c.c_uint32), ("page_bytes", c.c_uint32)]


def must(status):
    if status != 0:
        sys.exit(f"usable_next_many: status {status}")


def in_batches(kiln, cursor):
    buffer, offsets = c.create_string_buffer(64 * BATCH), (c.c_size_t * (2 * BATCH + 1))()
    entries = Entries(c.sizeof(Entries), 0, c.addressof(buffer), len(buffer),
                      c.addressof(offsets), BATCH)
    while (status := kiln.kiln_cursor_next_many(cursor, c.byref(entries))) != NOTFOUND:
        must(status)
        at = offsets[:2 * entries.count + 1]
        data = c.string_at(buffer, at[-1])
        yield from [(data[a:b], data[b:e]) for a, b, e in zip(at[::2], at[1::2], at[2::2])]


def one_by_one(kiln, cursor):
    key, value = Slice(), Slice()
    key_out, value_out = c.byref(key), c.byref(value)
    while kiln.kiln_cursor_next(cursor) == 0:
        must(kiln.kiln_cursor_item(cursor, key_out, value_out))
        yield c.string_at(key.data, key.size), c.string_at(value.data, value.size)


def run(kiln, path, count):
    db, txn, cursor, coll = c.c_void_p(), c.c_void_p(), c.c_void_p(), c.c_uint32()
    must(kiln.kiln_open(path.encode(), c.byref(Options(c.sizeof(Options), CREATE)), c.byref(db)))
    must(kiln.kiln_txn_begin(db, WRITE, c.byref(txn)))
    must(kiln.kiln_coll_open(txn, b"c", CREATE, c.byref(coll)))
    for i in range(count):
        must(kiln.kiln_put(txn, coll, b"%016d" % i, c.c_size_t(16), b"v" * 32, c.c_size_t(32), 0))
    must(kiln.kiln_txn_commit(txn))
    must(kiln.kiln_txn_begin(db, READ, c.byref(txn)))
    must(kiln.kiln_cursor_open(txn, coll, SCAN, c.byref(cursor)))
    rates = {in_batches: [], one_by_one: []}
    for scan in list(rates) * TURNS:
        since, seen, last = time.perf_counter(), 0, None
        for seen, last in enumerate(scan(kiln, cursor), 1):
            pass
        rates[scan].append(count / (time.perf_counter() - since))
        assert seen == count and last == (b"%016d" % (count - 1), b"v" * 32)
    kiln.kiln_cursor_close(cursor)
    kiln.kiln_txn_abort(txn)
    must(kiln.kiln_close(db))
    many, single = (statistics.median(turns) for turns in rates.values())
    print(f"scan of {count:,} entries from Python, median of {TURNS} turns")
    print(f"next_many   {many:12,.0f} entries/s   asked: more than {ASKED:,}")
    print(f"one by one  {single:12,.0f} entries/s   next_many is {many / single:.1f} times that")


def main():
    words = [word for word in sys.argv[1:] if word != "--small"]
    build = words[0] if words else os.environ.get("KILN_BUILD", "build")
    kiln = c.CDLL(os.path.join(os.path.abspath(build), "lib", "libkiln.so"))
    with tempfile.TemporaryDirectory() as directory:
        run(kiln, os.path.join(directory, "db"), 100_000 if "--small" in sys.argv else 1_000_000)


main()
