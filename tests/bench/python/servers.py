# SPDX-License-Identifier: Apache-2.0
"""A kiln cluster or PostgreSQL's servers, as a DB-API program sees them."""
import argparse
import contextlib
import functools
import os
import sqlite3
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from engines import FORK, ROOT
from tpcc_clients import WAIT_SECONDS, perform_once
from tpcc_data import SCHEMA, Row, Size, population
from tpcc_transactions import Request

sys.path.insert(0, str(ROOT / "tests" / "bench" / "cluster"))
from cluster_harness import process_cpu_seconds  # noqa: E402

ATTEMPTS_MAX = 10_000  # of one transaction
REQUESTS_PER_SECOND_MAX = 5000  # a turn has so many requests ready
# The reads whose rows a transaction then replaces or deletes.  PostgreSQL must lock them.
READS_FOR_UPDATE = ("SELECT d_tax, d_next_o_id ", "SELECT s_quantity, ", "SELECT no_o_id ")


@functools.cache
def for_postgres(text: str, is_serializable: bool) -> str:
    """By default, writers run at READ COMMITTED with row locks, so only a deadlock repeats one."""
    if text.startswith("BEGIN") and is_serializable:
        return "BEGIN ISOLATION LEVEL SERIALIZABLE" + " READ ONLY" * (text == "BEGIN")
    if text.startswith("BEGIN"):
        return "BEGIN" if text.endswith("IMMEDIATE") else "BEGIN ISOLATION LEVEL REPEATABLE READ"
    if text.startswith("CREATE"):
        return text.replace("INTEGER", "BIGINT").replace("REAL", "DOUBLE PRECISION")
    return text.replace("?", "%s") + " FOR UPDATE" * text.startswith(READS_FOR_UPDATE)


class PostgresConnection:
    """psycopg2 in autocommit mode, with SQLite's statements.  It is its own cursor."""

    def __init__(self, target: str, is_serializable: bool) -> None:
        import psycopg2
        self._is_serializable = is_serializable
        self.native = psycopg2.connect(target)
        self.native.autocommit = True
        self._cursor = self.native.cursor()
        self.connection, self.close = self, self.native.close
        if is_serializable:  # a scan of a small table would conflict with every write to it
            self._cursor.execute("SET enable_seqscan = off")

    @property
    def in_transaction(self) -> bool:
        return bool(self.native.get_transaction_status())

    def cursor(self) -> "PostgresConnection":
        return self

    def execute(self, text: str, parameters: Row | None = None) -> Any:
        self._cursor.execute(for_postgres(text, self._is_serializable), parameters)
        return self._cursor


class Server(NamedTuple):
    """The address of a running system, and the processes that its harness has started."""
    target: str
    pids: list[int]
    is_concurrent: bool = False    # kiln's mode of transactions
    is_serializable: bool = False  # the program asks for this isolation level

    @staticmethod
    def of(system: Any, target: str) -> "Server":
        return Server(target, [node.process.pid for node in system.nodes])

    @property
    def is_kiln(self) -> bool:
        return self.target.startswith("kiln://")

    def connect(self) -> Any:
        if not self.is_kiln:
            return PostgresConnection(self.target, self.is_serializable)
        import kiln.dbapi
        return kiln.dbapi.connect(self.target + "?transactions=concurrent" * self.is_concurrent,
                                  isolation_level=None, timeout=WAIT_SECONDS)

    def cpu_seconds(self) -> float:
        """Of all server processes.  That includes the children that have ended."""
        total = 0.0
        for pid in self.pids:
            ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
            children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
            total += sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK") + sum(
                process_cpu_seconds(int(each)) for each in (pid, *children))
        return total

    def insert(self, db: Any, table: str, rows: list[Row]) -> None:
        if self.is_kiln:
            db.execute("BEGIN")
            db.executemany(f"INSERT INTO {table} VALUES ({', '.join('?' * len(rows[0]))})", rows)
            db.execute("COMMIT")
        else:
            from psycopg2.extras import execute_values
            execute_values(db.native.cursor(), f"INSERT INTO {table} VALUES %s", rows,
                           page_size=1000)

    def load_tpcc(self, size: Size, schema: str = SCHEMA) -> None:
        with contextlib.closing(self.connect()) as db:
            for text in schema.split(";")[:-1]:
                db.execute(text.strip())
            for table, rows in population(size):
                self.insert(db, table, rows)
            db.execute("ANALYZE")


def in_turns(options: argparse.Namespace, cases: list[Any],
             measure: Callable[[Any, int], Any]) -> list[list[Any]]:
    """The results of each round, in the order of the cases.  They take turns to go first."""
    rounds = []
    for index in range(options.rounds):
        order = -1 if index % 2 else 1
        rounds.append([measure(case, index) for case in cases[::order]][::order])
    return rounds


def is_conflict(error: Exception) -> bool:
    """The transaction has no effect, and may succeed if it is repeated."""
    return (getattr(error, "sqlite_errorcode", 0) & 0xFF == sqlite3.SQLITE_BUSY
            or getattr(error, "pgcode", None) in ("40001", "40P01"))


class Repeating:
    """Performs a request until it meets no conflict, and counts the repetitions of all clients."""

    def __init__(self) -> None:
        self.repetitions = FORK.Value("q", 0)

    def __call__(self, cursor: Any, request: Request) -> object:
        for _ in range(ATTEMPTS_MAX):
            try:
                return perform_once(cursor, request)
            except Exception as error:
                if not is_conflict(error):
                    raise
            if cursor.connection.in_transaction:
                cursor.execute("ROLLBACK")
            with self.repetitions.get_lock():
                self.repetitions.value += 1
        raise TimeoutError(f"{request[0].__name__} has met {ATTEMPTS_MAX} conflicts")
