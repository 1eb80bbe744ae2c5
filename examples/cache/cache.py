#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Keep a copy of the table `prices` current in a SQLite file: cache.py TARGET FILE [--once]

The file stores the feed's position in the same transaction as the changes.  So each commit is
applied once and completely, whenever this program is killed.
"""
import contextlib
import sqlite3
import sys

import kiln

SCHEMA = """PRAGMA journal_mode = WAL;
            CREATE TABLE IF NOT EXISTS prices(id INTEGER PRIMARY KEY, item TEXT, cents INTEGER);
            CREATE TABLE IF NOT EXISTS state(position TEXT, ready INTEGER);
            INSERT INTO state SELECT NULL, 0 WHERE NOT EXISTS (SELECT * FROM state)"""


class Outdated(Exception):
    """A column was renamed or dropped, so every cached row may be wrong."""


def apply(cache: sqlite3.Connection, change: kiln.Change) -> None:
    if change.op in ("insert", "update"):
        cache.execute("REPLACE INTO prices VALUES (?, ?, ?)",
                      (change.id, change.value.get("item"), change.value.get("cents")))
    elif change.op == "delete":
        cache.execute("DELETE FROM prices WHERE id = ?", (change.id,))
    elif change.op == "ready":  # until then the cache has only a part of the table
        cache.execute("UPDATE state SET ready = 1")
    elif change.op == "schema":
        raise Outdated("the table has been altered")


def save(cache: sqlite3.Connection, position: str) -> None:
    cache.execute("UPDATE state SET position = ?1 WHERE position IS NOT ?1", (position,))
    cache.commit()


def follow(shop: kiln.Client, cache: sqlite3.Connection, once: bool) -> None:
    position, = cache.execute("SELECT position FROM state").fetchone()
    with shop.watch("prices", position=position, snapshot=True, wait=0 if once else 10) as changes:
        while True:
            for change in changes:
                apply(cache, change)
                if change.last:
                    save(cache, changes.position)
            save(cache, changes.position)  # it has passed the commits of other tables
            if once:
                return


def main(target: str, file: str, *options: str) -> None:
    with kiln.connect(target) as shop, contextlib.closing(sqlite3.connect(file)) as cache:
        cache.executescript(SCHEMA)
        while True:
            try:
                return follow(shop, cache, "--once" in options)
            except (kiln.GapError, Outdated) as cause:
                print(f"filling the cache again: {cause}", file=sys.stderr)
                cache.execute("DELETE FROM prices")
                cache.execute("UPDATE state SET position = NULL, ready = 0")
                cache.commit()


if __name__ == "__main__":
    main(*sys.argv[1:])
