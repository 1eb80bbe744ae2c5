# SPDX-License-Identifier: Apache-2.0
"""The workloads of driverbench.py.

A workload is a generator of three steps.  The first prepares, and the second is timed.  The third
yields a summary of the results, which must be equal for both engines.
"""
import os
import random
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

from engines import CACHE_BYTES, connect

Steps = Iterator[object]

TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT, n INTEGER, price REAL)"
INSERT = "INSERT INTO t VALUES (?, ?, ?, ?)"
UPDATE = "UPDATE t SET n = n + 1 WHERE id = ?"
SELECT = "SELECT * FROM t WHERE id = ?"
SUMMARY = "SELECT count(*), sum(n), max(name), max(price) FROM t"
TABLE_ROWS, SCHEMA_TABLES = 100_000, 300


class Trial:
    """One engine's run of a workload: `count` operations on a new database."""

    def __init__(self, engine: str, directory: str, count: int, scale: float) -> None:
        self.engine, self.directory, self.count, self.scale = engine, directory, count, scale
        self.db: Any = None

    def scaled(self, count: int) -> int:
        return max(round(count * self.scale), 2)

    def close(self) -> None:
        if self.db is not None:
            self.db.close()

    def connect(self) -> Any:
        """Connect again.  The close finishes the background work of the preparation."""
        self.close()
        self.db = connect(self.engine, self.directory)
        return self.db

    def open(self) -> Any:
        """As connect(), with kiln's own interface."""
        import kiln
        self.close()
        self.db = kiln.open(os.path.join(self.directory, "kiln"), cache_bytes=CACHE_BYTES)
        return self.db

    def table(self, row_count: int) -> Any:
        """Connect to a database whose table t has these rows, all in the cache."""
        with self.connect() as db:
            db.execute(TABLE)
            db.executemany(INSERT, rows(row_count))
        self.connect().execute(SUMMARY).fetchall()
        return self.db


def rows(count: int) -> list[tuple[int, str, int, float]]:
    return [(i, f"customer number {i}", i % 1000, i / 4) for i in range(1, count + 1)]


def table_and_keys(trial: Trial) -> tuple[Any, list[tuple[int]]]:
    row_count, choose = trial.scaled(TABLE_ROWS), random.Random(1).randint
    return trial.table(row_count), [(choose(1, row_count),) for _ in range(trial.count)]


def insert(trial: Trial) -> Steps:
    db, data = trial.table(0), rows(trial.count)
    yield
    for row in data:
        db.execute(INSERT, row)
    db.commit()
    yield
    yield db.execute(SUMMARY).fetchall()


def update(trial: Trial) -> Steps:
    db, keys = table_and_keys(trial)
    yield
    for key in keys:
        db.execute(UPDATE, key)
    db.commit()
    yield
    yield db.execute(SUMMARY).fetchall()


def select(trial: Trial) -> Steps:
    (db, keys), total = table_and_keys(trial), 0
    yield
    db.execute("BEGIN")
    for key in keys:
        total += db.execute(SELECT, key).fetchone()[2]
    db.commit()
    yield
    yield total


def select_alone(trial: Trial, own_interface: bool = False) -> Steps:
    """Each statement is a transaction."""
    (db, keys), total = table_and_keys(trial), 0
    run = trial.open().sql if own_interface and trial.engine == "kiln" else db.execute
    list(run(SUMMARY))
    yield
    for key in keys:
        for row in run(SELECT, key):
            total += row[2]
    yield
    yield total


def commit(trial: Trial) -> Steps:
    db, keys = table_and_keys(trial)
    yield
    for key in keys:
        db.execute(UPDATE, key)
        db.commit()
    yield
    yield db.execute(SUMMARY).fetchall()


def executemany(trial: Trial) -> Steps:
    db, data = trial.table(0), rows(trial.count)
    yield
    db.executemany(INSERT, data)
    db.commit()
    yield
    yield db.execute(SUMMARY).fetchall()


def to_sql(trial: Trial) -> Steps:
    import pandas
    db = trial.connect()
    frame = pandas.DataFrame(rows(trial.count), columns=["id", "name", "n", "price"])
    yield
    frame.to_sql("t", db, index=False)
    yield
    yield db.execute(SUMMARY).fetchall()


def fetchall(trial: Trial, columns: str) -> Steps:
    db = trial.table(trial.count)
    yield
    found = db.execute(f"SELECT {columns} FROM t").fetchall()
    yield
    yield len(found), found[-1]


def loop(trial: Trial, columns: str) -> Steps:
    db, total = trial.table(trial.count), 0
    yield
    for row in db.execute(f"SELECT {columns} FROM t"):
        total += row[0]
    yield
    yield total


def first_row(trial: Trial) -> Steps:
    db = trial.table(trial.scaled(TABLE_ROWS))
    yield
    for _ in range(trial.count):
        row = db.execute("SELECT * FROM t").fetchone()
    yield
    yield row


def create_table(db: Any, number: int) -> None:
    db.execute(f"CREATE TABLE t{number}(id INTEGER PRIMARY KEY, name TEXT, "
               f"parent INTEGER REFERENCES t{number // 2})")
    db.execute(f"CREATE INDEX i{number} ON t{number}(parent)")


def schema(trial: Trial) -> Any:
    """Connect to a database of many tables, each with an index, a foreign key and one row."""
    with trial.connect() as db:
        db.execute("BEGIN")
        for number in range(trial.scaled(SCHEMA_TABLES)):
            create_table(db, number)
            db.execute(f"INSERT INTO t{number} VALUES (1, 'first', 1)")
    trial.connect().execute("PRAGMA foreign_key_check").fetchall()
    return trial.db


def create(trial: Trial) -> Steps:
    db, first = schema(trial), trial.scaled(SCHEMA_TABLES)
    yield
    for number in range(first, first + trial.count):
        create_table(db, number)
    yield
    yield db.execute("SELECT count(*) FROM sqlite_master WHERE name GLOB '[ti][0-9]*'").fetchall()


def foreign_key_check(trial: Trial, after_change: bool = False) -> Steps:
    """Django runs the check after each migration, which has changed the schema."""
    db = schema(trial)
    with db:
        db.execute("PRAGMA foreign_keys = OFF")  # SQLite's default
    db.execute("INSERT INTO t1 VALUES (2, 'orphan', 7)")
    yield
    for number in range(trial.count):
        if after_change:
            db.execute(f"ALTER TABLE t0 ADD COLUMN c{number} INTEGER")
        found = db.execute("PRAGMA foreign_key_check").fetchall()
    yield
    yield found


# Keys and values.  sqlite3 keeps them in a table without rowid.

def pairs(count: int) -> list[tuple[bytes, bytes]]:
    return [(b"%016d" % i, b"%032d" % i) for i in range(count)]


def collection(trial: Trial, data: list[tuple[bytes, bytes]]) -> Any:
    """Return a database whose collection or table c has these pairs, all in the cache."""
    if trial.engine == "kiln":
        with trial.open().write() as txn:
            txn.collection("c", create=True).put_many(data)
        with trial.open().read() as txn:
            list(txn.collection("c").scan())
    else:
        with trial.connect() as db:
            db.execute("CREATE TABLE c(k BLOB PRIMARY KEY, v BLOB) WITHOUT ROWID")
            db.executemany("INSERT INTO c VALUES (?, ?)", data)
        trial.connect().execute("SELECT * FROM c").fetchall()
    return trial.db


def key_puts(trial: Trial, batch: bool) -> Steps:
    db, data = collection(trial, []), pairs(trial.count)
    yield
    if trial.engine == "sqlite3":
        with db:
            db.executemany("INSERT INTO c VALUES (?, ?)", data)
        yield
        yield db.execute("SELECT count(*) FROM c").fetchone()[0]
    else:
        with db.write() as txn:
            target = txn.collection("c")
            if batch:
                target.put_many(data)
            else:
                for key, value in data:
                    target[key] = value
        yield
        with db.read() as txn:
            count = len(txn.collection("c"))
        yield count


def key_gets(trial: Trial, batch: bool) -> Steps:
    data = pairs(trial.count)
    db, keys = collection(trial, data), [key for key, _ in data]
    random.Random(1).shuffle(keys)
    yield
    if trial.engine == "sqlite3":
        db.execute("BEGIN")
        found = [db.execute("SELECT v FROM c WHERE k = ?", (key,)).fetchone()[0] for key in keys]
        db.commit()
    else:
        with db.read() as txn:
            source = txn.collection("c")
            found = source.get_many(keys) if batch else [source.get(key) for key in keys]
    yield
    yield len(found), found[-1]


def key_scan(trial: Trial, batch: bool) -> Steps:
    db, size = collection(trial, pairs(trial.count)), 0
    yield
    if trial.engine == "sqlite3":
        for pair in db.execute("SELECT k, v FROM c"):
            size += len(pair[1])
    elif batch:
        with db.read() as txn:
            for pair in txn.collection("c").scan():
                size += len(pair[1])
    else:
        with db.read() as txn, txn.collection("c").cursor() as cursor:
            while pair := cursor.next():
                size += len(pair[1])
    yield
    yield size


class Workload(NamedTuple):
    steps: Callable[[Trial], Steps]
    count: int            # operations: statements, rows or keys
    target: float | None  # the highest acceptable ratio of kiln's time to that of sqlite3


WORKLOADS = {
    "insert": Workload(insert, 100_000, 1),
    "update": Workload(update, 100_000, 1.2),
    "select": Workload(select, 100_000, 0.8),
    "select-alone": Workload(select_alone, 30_000, None),
    "select-db.sql": Workload(partial(select_alone, own_interface=True), 30_000, None),
    "commit": Workload(commit, 2000, 0.8),
    "executemany": Workload(executemany, 300_000, 0.8),
    "to_sql": Workload(to_sql, 1_000_000, 1),
    "fetchall": Workload(partial(fetchall, columns="*"), 200_000, 1),
    "fetchall-narrow": Workload(partial(fetchall, columns="n"), 200_000, 1),
    "loop": Workload(partial(loop, columns="*"), 200_000, 1),
    "loop-narrow": Workload(partial(loop, columns="n"), 200_000, 1),
    "first-row": Workload(first_row, 10_000, 2),
    "create": Workload(create, 30, 3),
    "fk-check": Workload(foreign_key_check, 20, 3),
    "fk-check-altered": Workload(partial(foreign_key_check, after_change=True), 20, 3),
    "key-scan": Workload(partial(key_scan, batch=False), 200_000, 1),
    "key-scan-batch": Workload(partial(key_scan, batch=True), 200_000, None),
    "key-put": Workload(partial(key_puts, batch=False), 100_000, None),
    "key-put-batch": Workload(partial(key_puts, batch=True), 100_000, None),
    "key-get": Workload(partial(key_gets, batch=False), 100_000, None),
    "key-get-batch": Workload(partial(key_gets, batch=True), 100_000, None),
}
