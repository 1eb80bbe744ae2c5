# SPDX-License-Identifier: Apache-2.0
"""kiln.dbapi on a kiln:// address: a session of libkiln-client."""
import contextlib
import ctypes as ct
import functools
import itertools
import sqlite3
import threading
from collections.abc import Callable, Iterable
from typing import Any

import kiln

from . import _native as c
from ._accelerate import accelerator
from ._client_calls import _failure, check, load_client
from ._client_export import recall
from ._client_handles import Handle, Owner
from ._dbapi_session import InDoubtError, failure, parse, translated
from ._export import Export
from ._library import CanceledError, Error, NotFoundError, interrupts, lib, milliseconds, sized
from ._sql_text import has_part, parameter_names

# The rows, the names and declared types of the columns, and the count of changes.
Result = tuple[list[tuple[Any, ...]], tuple[str, ...], tuple[str, ...], int]

_REQUEST_BYTES = 400 << 10  # of the values that executemany() sends at once
_COMMIT_SETS_MIN = 4  # for fewer, a transaction around them saves no time
_VALUES_BYTES_MAX, _TEXT_BYTES_MAX = 16 << 20, 1 << 20  # of kiln_client_session_sql
_PACKED = b"/*packed_rows*/"  # BATCH_SQL_PACKED in batch/batch_sql.h
_LASTING = (c.KILN_VERB_ATTACH, c.KILN_VERB_CREATE_TEMP, c.KILN_VERB_PRAGMA)  # see Connection._note
_LISTS: tuple[type, ...] = (type(iter([])), type(iter(())))  # they cannot read the database
# A transaction that is lost with one of these would fail again.
_NOT_PASSING = (c.KILN_INTERNAL, c.KILN_CANCELED, c.KILN_INVALID, c.KILN_NOMEM, c.KILN_NOSPACE,
                c.KILN_TOOBIG)
# What getlimit() reports: a node's own limits (sql/api/sql_guard.c), then SQLite's defaults.
LIMITS = {sqlite3.SQLITE_LIMIT_LENGTH: _VALUES_BYTES_MAX, sqlite3.SQLITE_LIMIT_ATTACHED: 0,
          sqlite3.SQLITE_LIMIT_SQL_LENGTH: _TEXT_BYTES_MAX, sqlite3.SQLITE_LIMIT_VDBE_OP: 250_000,
          sqlite3.SQLITE_LIMIT_LIKE_PATTERN_LENGTH: 256,
          sqlite3.SQLITE_LIMIT_COLUMN: 2000, sqlite3.SQLITE_LIMIT_EXPR_DEPTH: 1000,
          sqlite3.SQLITE_LIMIT_COMPOUND_SELECT: 500, sqlite3.SQLITE_LIMIT_FUNCTION_ARG: 127,
          sqlite3.SQLITE_LIMIT_VARIABLE_NUMBER: 32766}


def _as_dbapi(error: Error) -> Exception:
    return error if isinstance(error, sqlite3.Error) else translated(error, remote=True)


class RemoteStatement:
    """What the client must know of one statement.  The node keeps it compiled, by its text."""

    def __init__(self, sql: str) -> None:
        self.encoded, verb, self.kind, _ = parse(sql)
        if "kiln:" in sql.lower():  # the client refuses a locking clause after the semicolon
            self.encoded = sql.encode()
        # The values are counted before a node compiles the text, and that would hide this error.
        if has_part(self.encoded, c.KILN_PART_FORMATS):
            raise failure(c.KILN_INVALID, 'near "%": syntax error')
        self.names = parameter_names(self.encoded)
        self.is_dml = verb == c.KILN_VERB_CHANGE
        self.may_last = verb in _LASTING
        self.locks = self.kind == c.KILN_SQL_WRITES or verb == c.KILN_VERB_LOCK
        is_ordinary = self.is_dml or not self.may_last and self.kind == c.KILN_SQL_READS
        may_pack = is_ordinary or verb == c.KILN_VERB_WITH_CHANGE
        if may_pack and len(_PACKED) + len(self.encoded) <= _TEXT_BYTES_MAX:
            self.encoded = _PACKED + self.encoded
        self.plan = self.encoded, self.names, self.is_dml, is_ordinary  # for accelerator_remote.c


prepare_cached = functools.lru_cache(maxsize=512)(RemoteStatement)


def prepare(sql: str) -> RemoteStatement:
    return prepare_cached(sql) if type(sql) is str and len(sql) < 8192 else RemoteStatement(sql)


class Query(str):
    """A text that gets a digest of its rows when a cursor runs it on an address."""
    parameters: Any = ()
    digest = 0

    def note(self, rows: Iterable[object]) -> None:
        self.digest = functools.reduce(lambda digest, row: hash((digest, repr(row))), rows, 0) | 1


class _Batch:
    """The sets of one executemany() that wait for a request."""

    def __init__(self, send: Callable[[list[object], int], int]) -> None:
        self.values: list[object] = []
        self.size = self.changes = 0
        self.error: BaseException | None = None  # it ends the call, even if an iterator catches it
        self._send = send

    def flush(self) -> None:
        values, size, self.values, self.size = self.values, self.size, [], 0
        if values:
            try:
                self.changes += self._send(values, size)
            except BaseException as error:
                self.error = error
        if self.error is not None:
            raise self.error


class RemoteSession:
    """A transaction that the node has lost stays open here, and fails until it is rolled back.

    Otherwise its remaining statements would commit without the earlier ones.
    """

    def __init__(self, address: str, mode: str, timeout: float,
                 credentials: dict[str, Any]) -> None:
        self.in_transaction, self.last_id, self._is_lost = False, 0, False
        self.has_written = False  # the open transaction has asked for the writer lock
        self._has_rows = False  # it has returned a result since, which may be unconfirmed
        load_client()
        self._lock, self._interrupted = threading.RLock(), threading.Event()
        self._waiting: _Batch | None = None  # any other request must follow its sets
        self._direct: tuple[object, ...] | None = None
        call = sized(c.kiln_client_call, flags=0 if mode == "ro" else c.KILN_CLIENT_WRITE,
                     timeout_ms=max(1, milliseconds(timeout)))
        with kiln.connect(address, **credentials) as client:
            self._handle = Handle("connection", lib.kiln_client_session_close, client._handle)
            self._owner, self._client = Owner(self._handle, client._owner), client._handle

            def open_session(session: ct.c_void_p) -> None:
                check(lib.kiln_client_session_open(client._handle.pointer, ct.byref(call),
                                                   ct.byref(session)))

            try:
                self._handle.call(open_session)
            except NotFoundError:
                if mode != "rwc":
                    raise
                client.create(exist_ok=True)
                self._handle.call(open_session)

    def close(self) -> None:
        self._handle.close()

    def recall(self, export: Export, text: str) -> None:
        """The session keeps its client, but that is closed for other calls."""
        def run(function: Callable[..., object], *arguments: object) -> object:
            return self._handle.call(lambda _: function(self._client.pointer, *arguments))

        recall(run, sized(c.kiln_client_call), export, text)

    def is_partitioned(self) -> bool:
        count = ct.c_uint32()
        try:
            self._handle.call(
                lambda _: check(lib.kiln_client_partitions(self._client.pointer, ct.byref(count))))
        except Error as error:
            raise _as_dbapi(error) from None
        return count.value > 0

    def interrupt(self) -> None:
        self._interrupted.set()
        self._direct = None  # so the next direct request clears the event

    def _direct_prepare(self) -> tuple[object, ...]:
        """With the lock: what this thread needs for direct requests (accelerator_remote.c)."""
        direct = accelerator.thread_serial(), *self._handle.direct(), self._interrupted, interrupts
        self._interrupted.clear()
        self._direct = direct
        if self._interrupted.is_set():  # interrupt() has come between those two lines
            self._direct = None
        return direct

    def run(self, statement: RemoteStatement, parameters: object) -> Result:
        values: list[object] = []
        return self._request(statement, values,
                             accelerator.parameters(statement.names, parameters, values))

    def run_unbound(self, statement: RemoteStatement) -> Result:
        return self._request(statement, [None] * len(statement.names), 0)

    def run_many(self, statement: RemoteStatement, sets: Iterable[object]) -> int:
        """Return the count of changes.  The sets before a bad one take effect."""
        if self.in_transaction and statement.names:
            return self._run_batches(statement, sets, self._send_sets)
        if statement.is_dml and statement.names and isinstance(sets, _LISTS):
            first = list(itertools.islice(sets, _COMMIT_SETS_MIN))
            sets = itertools.chain(first, sets)
            if len(first) == _COMMIT_SETS_MIN and not self._may_defer():
                return self._run_batches(statement, sets, self._commit_together)
        return sum(self.run(statement, parameters)[3] for parameters in sets)

    def _run_batches(self, statement: RemoteStatement, sets: Iterable[object],
                     send: Callable[[RemoteStatement, list[object], int], int]) -> int:
        """The iterator, or an adapter, may use the connection.  It then sees the earlier sets."""
        batch = _Batch(functools.partial(send, statement))
        try:
            for parameters in sets:
                values: list[object] = []
                size = accelerator.parameters(statement.names, parameters, values)
                with self._lock:
                    if self._waiting is not batch or batch.size + size > _REQUEST_BYTES:
                        self._flush()
                        batch.flush()
                        self._waiting = batch
                    batch.values += values
                    batch.size += size
        finally:
            with self._lock:
                self._flush()
                batch.flush()
        return batch.changes

    def _flush(self) -> None:
        if (batch := self._waiting) is not None:
            self._waiting = None
            batch.flush()

    def _send_sets(self, statement: RemoteStatement, values: list[object], size: int) -> int:
        """Outside a transaction, a request takes one set."""
        width = len(values) if self.in_transaction else len(statement.names)
        return sum(self._request(statement, values[at:at + width], size)[3]
                   for at in range(0, len(values), width))

    def _may_defer(self) -> bool:
        """One transaction would accept a deferred foreign key that a later set satisfies."""
        return bool(self.run_unbound(prepare("PRAGMA foreign_keys"))[0] == [(1,)] and
                    self.run_unbound(prepare("SELECT 1 FROM sqlite_master "
                                             "WHERE sql LIKE '%deferred%' LIMIT 1"))[0])

    def _commit_together(self, statement: RemoteStatement, values: list[object], size: int) -> int:
        """Sets that are to commit one by one share a transaction, unless one of them fails."""
        with self._lock:
            self.run_unbound(prepare("BEGIN IMMEDIATE"))
            try:
                changes = self._request(statement, values, size)[3]
                self.run_unbound(prepare("COMMIT"))
                return changes
            except sqlite3.Error as error:
                if isinstance(error, InDoubtError) or self._interrupted.is_set():
                    raise
            finally:
                if self.in_transaction:
                    self.run_unbound(prepare("ROLLBACK"))
            return self._send_sets(statement, values, size)

    def _request(self, statement: RemoteStatement, values: list[object], size: int) -> Result:
        if size > _VALUES_BYTES_MAX or len(statement.encoded) > _TEXT_BYTES_MAX:
            # The library's own refusal would end the transaction.
            raise failure(c.KILN_TOOBIG, "the statement is too large for a node, which takes 1 MiB "
                                         "of SQL and 16 MiB of parameters")
        result: Any
        with self._lock:
            if self._waiting is not None:
                self._flush()
            self.has_written = statement.locks or self.has_written and self.in_transaction
            try:
                if self._is_lost:
                    status, result = c.KILN_STATE, None
                else:
                    if self._interrupted.is_set():
                        self._interrupted.clear()
                    status, result = self._handle.call_canceled_by(
                        self._interrupted, accelerator.session_sql, self, statement.encoded, values)
                return self._conclude(statement, status, result)
            except Error as error:
                raise _as_dbapi(error) from None
            finally:
                if self._is_lost and statement.kind in (c.KILN_SQL_COMMIT, c.KILN_SQL_ROLLBACK):
                    self.in_transaction = self._is_lost = self._has_rows = False

    def _conclude(self, statement: RemoteStatement, status: int, result: Any) -> Result:
        try:
            if status != c.KILN_OK:
                return self._fail(statement, status, result)
            try:
                interrupts.raise_pending()
            except CanceledError:  # interrupt() came too late
                pass
            return result  # type: ignore[no-any-return]
        except Error as error:
            raise _as_dbapi(error) from None

    def _fail(self, statement: RemoteStatement, status: int,
              cause: tuple[str, int] | None) -> Result:
        """Raise the error, unless a lost transaction is being rolled back.

        cause: the node's message and code; None if no request was sent.
        """
        error = None
        if cause is not None:
            with contextlib.suppress(CanceledError):  # interrupt(); the status is the outcome
                error = _failure(status)
        if self._is_lost and statement.kind == c.KILN_SQL_ROLLBACK and not (
                cause is not None and self._has_rows):  # no node has confirmed those
            return [], (), (), 0
        self._has_rows = False  # the handler of this error must be able to roll back
        message, code = cause or ("the transaction is lost, and has no effect" + (
            "" if statement.kind == c.KILN_SQL_COMMIT else "; roll it back"), 0)
        message = message or str(error or "interrupted")
        if message.startswith("no such function"):
            message += "; a node cannot run Python functions"
        raise failure(status, message, code, remote=True,
                      retry=self._is_lost and status not in _NOT_PASSING)
