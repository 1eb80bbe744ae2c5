# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="empty-body"
"""The interface of the accelerator's SQL sessions (accelerator_sql.h), for the type checker."""
import ctypes as ct
import functools
import os
from collections.abc import Callable
from typing import Any, Literal

from . import _native as c
from ._accelerate import accelerated, accelerator
from ._export import Export
from ._library import lib

MISUSE = -1  # the `code` of an error that the accelerator has found itself


@functools.cache
def load_sql() -> ct.CDLL:
    """Load libkiln-sql, and return the library in which it finds SQLite's functions."""
    _ = lib.kiln_sql_classify  # the first use of a function loads its library
    sql = ct.CDLL(f"libkiln-sql.so.{c.KILN_VERSION_MAJOR}", os.RTLD_NOLOAD)
    program = ct.CDLL(None)  # the dynamic loader also looks here first
    sqlite = program if hasattr(program, "sqlite3_libversion") else sql
    accelerator.bind_sql(lambda name: (sqlite if name.startswith("sqlite3") else sql)[name])
    return sqlite


@accelerated
class Query:
    """One run of a statement.  Collecting it ends the run."""
    columns: tuple[str, ...]
    types: tuple[str, ...]  # as declared, or empty
    shapes: int  # that it has read so far (kiln_shapes.h)
    changes: int
    last_id: int
    done: bool  # it holds no snapshot any more

    def fetch(self) -> list[tuple[Any, ...]]:
        """The next batch of rows."""

    def drain(self, export: Export, /) -> None:
        """Move the remaining rows into the export."""

    def close(self) -> None:
        """Discard the remaining rows."""


@accelerated
class Session:
    """A kiln_sql with its cached statements.  Its owner must close it before the database.

    The accelerator calls these methods of a subclass:
        _error(status, message, code) returns an exception.  A message of None means "closed".
        _poll() and _arguments(names, parameters), unless it serves kiln.dbapi.
        _before_write(), if it does.
        _trace(text, values) before each run of a statement, while `traces` is set.
    """
    in_transaction: bool
    total_changes: int
    is_open: bool
    is_taken: bool                            # set it to refuse further calls
    is_plain: bool                            # it has run only queries, and has no settings
    traces: bool
    holder: Literal["self", "other"] | None   # the thread that is inside a call
    begins: str | None                        # the BEGIN that precedes a write of kiln.dbapi

    def open(self, db: ct.c_void_p, flags: int, wait_ms: int, cached: int,
             state: ct.c_void_p = ..., /) -> None:
        """load_sql() must have been called.  `state` is a kiln_sql_state to join."""

    def adopt(self, other: "Session", /) -> bool:
        """In place of open(): take the kiln_sql and the statements of `other`, which closes that.

        Returns False, and changes nothing, unless `other` is plain and idle.
        """

    def serve_dbapi(self, writers: set[Any], checks_thread: bool, detect_types: int, /) -> None:
        """The session is a member of `writers` while its transaction has written."""

    def close(self) -> None:
        """Wait for another thread's call, roll back and close."""

    def use(self, txn: ct.c_void_p | None, /) -> None:
        """As kiln_sql_use."""

    def query(self, text: str, parameters: Any, txn: ct.c_void_p = ..., /) -> Query:
        """Start one statement, and fetch its first batch; all rows if it writes.

        With `txn`, it runs to its end inside that transaction, which the session then leaves.
        """

    def load(self, function: int, loading: int, /) -> int:
        """Call kiln_client_load with this session, without the GIL, and return its status."""

    def interrupt(self) -> None:
        """Any thread may call it."""

    def limit(self, category: int, limit: int, /) -> int:
        """As sqlite3_limit."""

    def config(self, option: int, value: int, /) -> bool:
        """As kiln_sql_config."""

    def copy_rows(self, query: str, target: "Session", insert: str, /) -> None:
        """Run `insert` in the target for each row of the query.  It has a parameter per column."""

    def set_progress(self, kept: dict[object, object], handler: Callable[[], object] | None,
                     steps: int, /) -> None:
        """The handler is stored as kept[None].  It must stay there until the close."""

    def create_function(self, kept: dict[object, object], key: object, kind: str, name: bytes,
                        count: int, deterministic: bool, entry: object, /) -> None:
        """On success, `entry` is stored as kept[key].  It must stay there until the close."""

    def create_collation(self, kept: dict[object, object], key: object, name: bytes,
                         entry: object, /) -> None:
        """As create_function()."""
