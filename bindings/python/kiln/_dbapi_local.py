# SPDX-License-Identifier: Apache-2.0
"""kiln.dbapi on a database in this process: a session of libkiln-sql, which owns its transactions.

The session's handle counts as a transaction of the database, so the rules of _handles.py apply: the
database's close ends it, and a forked child forgets it.
"""
import contextlib
import ctypes as ct
import functools
import os
import threading
import weakref
from collections.abc import Callable, Iterable
from typing import Any, cast

from . import _database
from . import _native as c
from ._database import Database
from ._dbapi_session import Datum, Text, Value, failure, translated
from ._handles import Child, DbHandle, Method, TxnHandle, reading
from ._library import Error, StateError, decode, interrupts, lib, milliseconds, sized
from ._secret import Secret
from ._sql import _DATUM, _REAL_DATUM, _datum, _values

_BATCH_ROWS = 256

# The last reference to a Database closes it.  A directory is known by its device and inode.
# Connections share it only if they have the same secret, so that a wrong one is always refused.
_open = weakref.WeakValueDictionary[object, Database]()
_open_lock = threading.RLock()
# The encrypted data keys that a database's header had when its passphrase was last accepted.
_accepted = weakref.WeakKeyDictionary[Database, bytes]()
_ENVELOPE_OFFSETS, _ENVELOPE_BYTES = range(3232, 65536, 16384), 96  # docs/format.md


def _after_fork() -> None:
    global _open_lock
    _open_lock = threading.RLock()
    _open.clear()


os.register_at_fork(after_in_child=_after_fork)


def _shared(key: Callable[[], object], opener: Callable[[], Database]) -> Database:
    with _open_lock, contextlib.suppress(OSError, KeyError):
        if not (database := _open[key()]).closed:
            return database
    database = opener()
    with _open_lock:
        other = _open.get(key())
        if other is not None and not other.closed:
            return other
        _open[key()] = database
    return database


def _envelopes(path: str) -> bytes | None:
    """The encrypted data key in each copy of the header.  Any change of the secret alters them."""
    try:
        with open(os.path.join(path, "data.kdb"), "rb", buffering=0) as file:
            return b"".join(os.pread(file.fileno(), _ENVELOPE_BYTES, offset)
                            for offset in _ENVELOPE_OFFSETS)
    except OSError:
        return None


def open_directory(path: str, mode: str, timeout: float, secret: Secret | None) -> Database:
    """The secret must be the current one, even if another connection has the database open."""
    opened = None

    def key() -> object:
        status = os.stat(path)
        return status.st_dev, status.st_ino, mode == "ro", secret

    def opener() -> Database:
        nonlocal opened
        opened = _database.open(path, shared=True, create=mode == "rwc", readonly=mode == "ro",
                                wait=timeout, secret=secret)
        return opened

    # Only a passphrase is slow to check.  A key file or a function may give another key each time.
    is_slow = secret is not None and secret._kind == "passphrase" and secret._fallback is None
    envelopes = _envelopes(path) if is_slow else None
    database = _shared(key, opener)
    if secret is not None and opened is None and (envelopes is None
                                                  or envelopes != _accepted.get(database)):
        _database.open(path, secondary=True, secret=secret).close()  # it reads the current header
    if envelopes is not None:
        _accepted[database] = envelopes
    return database


def open_memory(name: str | None, secret: Secret | None) -> Database:
    """A database without a name is private."""
    opener = functools.partial(_database.open, secret=secret)
    return opener() if name is None else _shared(lambda: (name, secret), opener)


class _SessionHandle(TxnHandle):
    """Its pointer is the kiln_sql, and its children are the statements."""

    def __init__(self, db: DbHandle) -> None:
        super().__init__(db, write=True)
        self.ended = "Cannot operate on a closed database."
        self.interrupt_lock = threading.RLock()  # an interrupt does not wait for `lock`

    def end(self, commit: bool = False) -> None:
        if not self.pointer:
            return self.db.transactions.discard(self)
        with self.lock:
            if self.busy:
                raise StateError("cannot close a connection from inside one of its own calls")
            try:
                self.busy = threading.get_ident()
                for child in self.children:
                    child.pointer.value = None  # the session's close frees it
                with self.interrupt_lock:
                    pointer, self.pointer.value = self.pointer.value, None
                lib.kiln_sql_close(pointer)
            finally:
                self.db.writers.open.discard(self)
                self.db.transactions.discard(self)
                self.busy = 0


def guarded(method: Method) -> Method:
    """As `reading`, with the exceptions of the DB-API."""
    inner = reading(method)

    @functools.wraps(method)
    def call(*arguments: Any) -> Any:
        try:
            return inner(*arguments)
        except StateError as error:
            raise translated(error) from None
    return cast(Method, call)


class LocalSession:
    def __init__(self, database: Database, timeout: float, readonly: bool, cached: int) -> None:
        self._handle = handle = _SessionHandle(database._handle)
        self.database: Database | None = database
        self.callback_error: BaseException | None = None  # of a Python function in this step
        self._timeout, self._cached_max = timeout, cached
        self._cache: dict[bytes, tuple[Child, list[str | None]]] = {}  # the oldest first
        self._released: list[tuple[Text, Child, list[str | None]]] = []
        flags = c.KILN_SQL_SQLITE_TYPES | (c.KILN_SQL_READONLY if readonly else 0)
        options = sized(c.kiln_sql_options, flags=flags, wait_ms=milliseconds(timeout))

        def open_session(db: ct.c_void_p) -> None:
            handle.db.transactions.add(handle)
            if status := lib.kiln_sql_open(db, ct.byref(options), ct.byref(handle.pointer)):
                raise failure(status, decode(lib.kiln_sql_error(None)))

        handle.db.call(open_session)

    def __del__(self) -> None:
        self._handle.end()

    def close(self) -> None:
        try:
            self._handle.end()
        except StateError as error:
            raise translated(error) from None
        self.database = None

    @guarded
    def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        """function(the SQLite connection, *arguments)"""
        return function(lib.kiln_sql_sqlite(self._handle.pointer), *arguments)

    def _read(self, function: Callable[[ct.c_void_p], Any]) -> Any:
        """A Python function may do this inside a step."""
        with self._handle.lock:
            if not self._handle.pointer:
                raise translated(StateError(self._handle.ended))
            return function(self._handle.pointer)

    @property
    def in_transaction(self) -> bool:
        return bool(self._read(lib.kiln_sql_in_transaction))

    @property
    def last_id(self) -> int:
        return int(self._read(lib.kiln_sql_last_id))

    def interrupt(self) -> None:
        with self._handle.interrupt_lock:
            if self._handle.pointer:
                lib.kiln_sql_interrupt(self._handle.pointer)

    def check(self, status: int) -> None:
        """KeyboardInterrupt in a Python function is raised as it is, and so is any exception that
        SQLite could not be told of."""
        cause, self.callback_error = self.callback_error, None
        failed = status not in (c.KILN_OK, c.KILN_NOTFOUND)
        if cause is not None and (not failed or status == c.KILN_CANCELED
                                  or not isinstance(cause, Exception)):
            raise cause
        if failed:
            interrupts.raise_pending()
            pointer = self._handle.pointer
            raise failure(status, lib.kiln_sql_error(pointer).decode(errors="replace"),
                          lib.kiln_sql_error_code(pointer)) from cause

    def _collect(self) -> None:
        """End the runs of released statements, which may hold a snapshot, and cache them."""
        while self._released:
            text, child, names = self._released.pop()
            lib.kiln_sql_reset(child.pointer)
            if text.verb == "PRAGMA" or text.encoded in self._cache:
                child.close(self._handle)
            else:
                self._cache[text.encoded] = child, names
        while len(self._cache) > self._cached_max:
            self._cache.pop(next(iter(self._cache)))[0].close(self._handle)

    def release(self, text: Text, child: Child, names: list[str | None], running: bool) -> None:
        self._released.append((text, child, names))
        if running and self._handle.pointer and self._handle.lock.acquire(blocking=False):
            try:
                with contextlib.suppress(StateError):  # the next prepare() does it
                    reading(LocalSession._collect)(self)
            finally:
                self._handle.lock.release()

    @guarded
    def prepare(self, text: Text) -> "LocalStatement":
        self._collect()
        if text.encoded in self._cache:
            return LocalStatement(self, text, *self._cache.pop(text.encoded))
        child = Child(self._handle, lib.kiln_sql_finalize)
        try:
            self.check(lib.kiln_sql_prepare(self._handle.pointer, text.encoded, len(text.encoded),
                                            None, ct.byref(child.pointer)))
        except BaseException:
            child.close(self._handle)
            raise
        names = [decode(lib.kiln_sql_parameter_name(child.pointer, index)) or None
                 for index in range(lib.kiln_sql_parameter_count(child.pointer))]
        return LocalStatement(self, text, child, names)

    def await_writer(self) -> None:
        """A wait in the library would block the greenlet that holds the writer lock."""
        handle = self._handle
        if handle not in handle.db.writers.open:
            try:
                handle.db.await_greenlets(self._timeout)
            except Error as error:
                raise translated(error) from None

    def note_writer(self, has_written: bool) -> None:
        handle = self._handle
        if not lib.kiln_sql_in_transaction(handle.pointer):
            handle.db.writers.open.discard(handle)
        elif has_written:
            handle.thread = threading.current_thread()
            handle.native_thread = threading.get_native_id()
            handle.db.writers.open.add(handle)


class LocalStatement:
    def __init__(self, session: LocalSession, text: Text, child: Child,
                 names: list[str | None]) -> None:
        self._session, self._handle, self._text = session, session._handle, text
        self._child, self._pointer, self.names = child, child.pointer, names
        self._writes = bool(lib.kiln_sql_writes(child.pointer))
        self.changes, self.done, self.has_bad_text = 0, True, False

    def release(self) -> None:
        self._session.release(self._text, self._child, self.names, not self.done)

    def _batch(self) -> list[tuple[Value, ...]]:
        rows = c.kiln_rows()
        status = lib.kiln_sql_next(self._pointer, _BATCH_ROWS, ct.byref(rows))
        self.done = status != c.KILN_OK or rows.last != 0
        self._session.check(status)
        if rows.count == 0:
            return []
        width = lib.kiln_sql_column_count(self._pointer)
        data = ct.string_at(rows.values, rows.count * width * _DATUM.size)
        try:
            values = [number if kind == c.KILN_INT
                      else ct.string_at(number, size).decode() if kind == c.KILN_TEXT
                      else _REAL_DATUM.unpack_from(data, at * _DATUM.size)[2]
                      if kind == c.KILN_DOUBLE
                      else ct.string_at(number, size) if kind == c.KILN_BYTES else None
                      for at, (kind, size, number) in enumerate(_DATUM.iter_unpack(data))]
        except UnicodeDecodeError:
            values, self.has_bad_text = _values(data), True
        return list(zip(*[iter(values)] * width))

    @guarded
    def run(self, values: list[Datum]) -> list[tuple[Value, ...]]:
        session, succeeded = self._session, False
        if self._writes:
            session.await_writer()
        session.check(lib.kiln_sql_start(
            self._pointer, b"".join([_datum(kind, value) for kind, value in values]), len(values)))
        try:
            rows = self._batch()
            while self._writes and not self.done:
                rows += self._batch()
            succeeded = True
        finally:
            session.note_writer(self._writes and succeeded)
        self.changes = lib.kiln_sql_changes(self._pointer) if self._writes else 0
        return rows

    def run_many(self, sets: Iterable[list[Datum]]) -> None:
        total = 0
        for values in sets:
            self.run(values)
            total += self.changes
        self.changes = total

    @guarded
    def more(self) -> list[tuple[Value, ...]]:
        return self._batch()

    @guarded
    def _texts(self, function: Callable[[ct.c_void_p, int], bytes | None]) -> list[str]:
        return [decode(function(self._pointer, index))
                for index in range(lib.kiln_sql_column_count(self._pointer))]

    def columns(self) -> list[str]:
        return self._texts(lib.kiln_sql_column_name)

    def types(self) -> list[str]:
        return self._texts(lib.kiln_sql_column_type)
