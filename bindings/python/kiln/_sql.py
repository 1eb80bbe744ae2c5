# SPDX-License-Identifier: Apache-2.0
"""SQL, through libkiln-sql, which is loaded at its first use.

A statement runs in a *session* of the library.  A session remembers the columns of the tables, so a
database keeps a few idle ones, and the main session of _sql_state.py.  A *lease* lends one to a
transaction for one statement.  The main session's rows are fetched at once, so that it is free
between calls.
"""
import contextlib
import ctypes as ct
import functools
import operator
import re
import struct
from collections.abc import Generator, Iterator, Mapping, Sequence
from datetime import date, datetime
from typing import Any, ClassVar, Protocol, Self

from . import _library
from . import _native as c
from ._handles import Child, DbHandle, TxnHandle, reading
from ._library import (Callbacks, CanceledError, Error, InvalidError, ReadOnlyError, StateError,
                       address, as_bytes, decode, error_of, interrupts, lib, microseconds, signed,
                       sized)
from ._sql_state import Setting, Statements, Text, refuse_lone_deferral

Parameters = Sequence[object] | Mapping[str, object]

_DATUM, _REAL_DATUM = struct.Struct("IIq"), struct.Struct("IId")  # kiln_datum
_POOLED, _NEEDS_MAIN = 1 << 24, "unsafe use of"  # sql/sql_pooled.h
_IDLE_SESSIONS_MAX = 4
_CACHED_TEXT_MAX = 4096  # characters
# A string, a quoted name, a comment, a parameter with its name, or a word.
TOKEN = re.compile(r"""'[^']*'|"[^"]*"|`[^`]*`|\[[^]]*]|--[^\n]*|/\*.*?(?:\*/|\Z)
                        |\?([0-9]+)|[:@$#]((?:[\w$]|[^\0-\x7f]|::)+)|(?:[\w$]|[^\0-\x7f])+""",
                   re.DOTALL | re.VERBOSE)


def encode(text: str) -> bytes:
    encoded = str.encode(text)
    if b"\0" in encoded:
        raise InvalidError("the SQL contains a zero byte")
    return encoded


@functools.lru_cache(maxsize=256)
def _parse_short(text: str) -> Text:
    return Text(text, encode(text))


def writes(text: str) -> bool:
    if len(text) <= _CACHED_TEXT_MAX:
        return _parse_short(text).writes
    return bool(lib.kiln_sql_text_writes(encode(text)))


class Row(tuple[Any, ...]):
    """A tuple whose values also have the names of the columns: row.title or row["count(*)"]."""
    __slots__ = ()
    _fields: ClassVar[tuple[str, ...]] = ()  # as in a named tuple, which is what pandas reads

    def __getitem__(self, key: Any) -> Any:
        if isinstance(key, str):
            if key not in self._fields:
                raise KeyError(key)
            key = self._fields.index(key)
        return tuple.__getitem__(self, key)

    def __getattr__(self, name: str) -> Any:
        if name not in self._fields:
            raise AttributeError(f"the row has no column {name!r}")
        return self[name]

    def __reduce__(self) -> Any:
        return _row, (self._fields, tuple(self))

    def _asdict(self) -> dict[str, Any]:
        return dict(zip(self._fields, self))


@functools.lru_cache(maxsize=256)
def _row_class(columns: tuple[str, ...]) -> type[Row]:
    shadowed: dict[str, Any] = {name: property(operator.itemgetter(name))
                                for name in ("count", "index") if name in columns}
    return type("Row", (Row,), {"__slots__": (), "_fields": columns, **shadowed})


def _row(columns: tuple[str, ...], values: tuple[Any, ...]) -> Row:
    return _row_class(columns)(values)


def check_parameters(parameters: Parameters) -> None:
    if isinstance(parameters, (str, bytes)):
        raise TypeError("parameters must be a sequence or a mapping, not a string")


def parameter(value: Any) -> tuple[int, Any]:
    """The kiln_type of a parameter (0 for NULL), and its value as an int, a float or bytes."""
    if value is None:
        return 0, 0
    if isinstance(value, float):
        return c.KILN_DOUBLE, value
    if isinstance(value, datetime):
        return c.KILN_DATETIME, microseconds(value)
    if isinstance(value, (str, date)):
        return c.KILN_TEXT, str.encode(value if isinstance(value, str) else value.isoformat())
    if isinstance(value, (bytes, bytearray, memoryview)):
        return c.KILN_BYTES, as_bytes(value)
    if not hasattr(value, "__index__"):
        raise TypeError(f"cannot bind a {type(value).__name__} to a SQL parameter")
    return c.KILN_INT, signed(value)


def _datum(kind: int, value: Any) -> bytes:
    """It borrows the bytes of `value`."""
    if isinstance(value, bytes):
        return _DATUM.pack(kind, _library.unsigned(len(value), 32), address(value))
    return (_REAL_DATUM if kind == c.KILN_DOUBLE else _DATUM).pack(kind, 0, value)


def _values(data: bytes) -> list[Any]:
    return [number if kind == c.KILN_INT
            else ct.string_at(number, size).decode(errors="surrogateescape") if kind == c.KILN_TEXT
            else _REAL_DATUM.unpack_from(data, at * _DATUM.size)[2] if kind == c.KILN_DOUBLE
            else ct.string_at(number, size) if kind == c.KILN_BYTES else None
            for at, (kind, size, number) in enumerate(_DATUM.iter_unpack(data))]


class _Session:
    """Its progress callback runs the signal handlers, and notices that the database is closing."""

    def __init__(self, db: DbHandle, flags: int = 0) -> None:
        def poll(done: int, total: int) -> None:
            if db.closing:
                raise CanceledError("the database is being closed")

        self.pointer, self.callbacks, self.spent = ct.c_void_p(), Callbacks(), False
        self.lease: _Lease | None = None
        self.settings: dict[bytes, Setting] = {}  # those that it has run
        self.options = sized(c.kiln_sql_options, flags=c.KILN_SQL_SQLITE_TYPES | flags,
                             wait_ms=_library.FOREVER,
                             progress=self.callbacks.wrap(c.kiln_sql_options_progress, poll))

    def check(self, status: int) -> None:
        if status == c.KILN_OK:
            return
        if self.callbacks.error is not None or status == c.KILN_CANCELED:
            self.spent = True  # its callback cancels everything until it is restarted
            self.callbacks.check(c.KILN_OK)
        interrupts.raise_pending()
        raise error_of(status)(lib.kiln_sql_error(self.pointer).decode(errors="replace"))

    def join(self, txn: TxnHandle) -> None:
        if self.spent or self.callbacks.error is not None:
            self.callbacks.restart()
            self.callbacks.error, self.spent = None, False
        if not self.pointer:
            self.settings = {}
            self.check(lib.kiln_sql_open(txn.db.pointer, ct.byref(self.options),
                                         ct.byref(self.pointer)))
        self.check(lib.kiln_sql_use(self.pointer, txn.pointer))
        wanted = txn.db.sql.settings.current
        if self.settings is not wanted:
            for name, setting in wanted.items():
                if self.settings.get(name) is not setting:
                    status = lib.kiln_sql_exec(self.pointer, setting.text)
                    if status != c.KILN_INVALID:  # a pragma that only an attached file has
                        self.check(status)
            self.settings = wanted

    def close(self) -> None:
        pointer, self.pointer.value = self.pointer.value, None
        if pointer:
            lib.kiln_sql_close(pointer)


class _Lease(Child):
    """Its pointer is the statement.  It ends before its transaction does."""
    has_left = False  # the session is out of the transaction already

    def __init__(self, txn: TxnHandle, is_main: bool) -> None:
        self.session: _Session | None = None
        super().__init__(txn, lib.kiln_sql_finalize)
        txn.leases.add(self)
        state = txn.db.sql
        if is_main:
            session = state.main = state.main or _Session(txn.db)
        else:
            try:
                session = state.idle.pop()
            except IndexError:
                session = _Session(txn.db, _POOLED)
        if session.lease is not None:
            raise StateError("cannot run this SQL from inside another statement that writes, or "
                             "that uses a pragma or a temporary object")
        self.session, session.lease = session, self
        session.join(txn)

    def close(self, txn: TxnHandle) -> None:
        super().close(txn)
        session, state = self.session, txn.db.sql
        if session is not None and session.lease is self and txn.pointer:
            # The first call may fail for a deferred foreign key, and still leave the transaction.
            if (not self.has_left and session.pointer and lib.kiln_sql_use(session.pointer, None)
                    and lib.kiln_sql_use(session.pointer, None)):
                session.close()
            session.lease = None
            if session is not state.main and len(state.idle) < _IDLE_SESSIONS_MAX:
                state.idle.append(session)
            elif session is not state.main:
                session.close()
        self.session = None
        txn.leases.discard(self)


class _Run:
    """One statement.  It keeps its transaction from the garbage collector."""

    def __init__(self, transaction: Any, owns: bool) -> None:
        self._transaction, self._handle, self._owns = transaction, transaction._handle, owns
        self._lease: _Lease | None = None
        self.columns: tuple[str, ...] = ()
        self.changes, self.last_id, self.done = 0, 0, False

    def __del__(self) -> None:
        if self._lease in self._handle.leases:
            self._handle.dropped.append(self._lease)

    @reading
    def start(self, statements: Statements, parameters: Parameters, is_main: bool,
              has_settings: bool = False) -> None:
        """Run all statements except the last, and start that."""
        interrupts.start()
        lease = self._lease = _Lease(self._handle, is_main)
        session, state, last = lease.session, self._handle.db.sql, statements[-1][0]
        assert session is not None
        for text, _ in statements[:-1]:
            session.check(lib.kiln_sql_exec(session.pointer, text))
            if has_settings:
                state.note(text)
                session.settings = state.settings.current
        session.check(lib.kiln_sql_prepare(session.pointer, last, len(last), None,
                                           ct.byref(lease.pointer)))
        if isinstance(parameters, Mapping):
            names = [decode(lib.kiln_sql_parameter_name(lease.pointer, index) or b"?")
                     for index in range(lib.kiln_sql_parameter_count(lease.pointer))]
            if missing := [name for name in names if name[1:] not in parameters]:
                raise InvalidError(f"the parameter {missing[0]} has no value")
            parameters = [parameters[name[1:]] for name in names]
        kept = [parameter(value) for value in parameters]
        data = [_datum(kind, value) for kind, value in kept]
        session.check(lib.kiln_sql_start(lease.pointer, b"".join(data), len(data)))

    @reading
    def batch(self) -> list[Row]:
        lease, rows = self._lease, c.kiln_rows()
        if lease is None or lease.session is None:
            raise StateError("the statement has ended: it was closed, or its reader was renewed")
        status = lib.kiln_sql_next(lease.pointer, 0, ct.byref(rows))
        if status != c.KILN_NOTFOUND:
            lease.session.check(status)
        lease.session.callbacks.error, late = None, lease.session.callbacks.error
        if late is not None:
            lease.session.spent = True
            raise late
        self.columns = self.columns or tuple(
            decode(lib.kiln_sql_column_name(lease.pointer, index))
            for index in range(lib.kiln_sql_column_count(lease.pointer)))
        self.done = status == c.KILN_NOTFOUND or rows.last != 0
        if self.done:
            self.changes = lib.kiln_sql_changes(lease.pointer)
            self.last_id = lib.kiln_sql_last_id(lease.session.pointer) if self.changes else 0
        width = len(self.columns)
        values = _values(ct.string_at(rows.values, rows.count * width * _DATUM.size))
        kind = _row_class(self.columns)
        if self.done and self._handle.write:  # this checks the deferred foreign keys
            lease.session.check(lib.kiln_sql_use(lease.session.pointer, None))
            lease.has_left = True
        return [kind(values[at:at + width]) for at in range(0, len(values), width or 1)]

    @reading
    def release(self) -> None:
        if self._lease is not None:
            self._lease.close(self._handle)

    def close(self) -> None:
        if self._owns:
            self._handle.end()
        elif self._lease in self._handle.leases and not self._handle.is_taken:
            self.release()

    def next(self) -> list[Row]:
        """A batch.  The last one, or an error, ends the run."""
        try:
            rows = self.batch()
        except BaseException:
            self.close()
            raise
        if self.done:
            self.close()
        return rows


class Statement(Protocol):
    """A statement that has started, in a transaction or through a client."""
    columns: tuple[str, ...]
    changes: int
    last_id: int
    done: bool

    def next(self) -> list[Row]: ...
    def close(self) -> None: ...


def _rows(run: Statement, batch: list[Row]) -> Generator[Row, None, None]:
    yield from batch
    while not run.done:
        yield from run.next()


class Rows:
    """The result of sql(): an iterator of Row, which pandas.DataFrame() accepts.

    `columns` has the names.  `changes` counts the rows that were inserted, updated or deleted, and
    after an INSERT `last_id` is the key of the last one.
    """

    def __init__(self, run: Statement, batch: list[Row]) -> None:
        self._run = run
        self.columns, self.changes, self.last_id = list(run.columns), run.changes, run.last_id
        self._rows = _rows(run, batch)

    def __iter__(self) -> Iterator[Row]:
        return self._rows

    def __next__(self) -> Row:
        return next(self._rows)

    def close(self) -> None:
        """Discard the remaining rows, and release the snapshot that they hold."""
        self._rows.close()
        self._run.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


def _learn_names(transaction: Any) -> None:
    run = _Run(transaction, owns=False)
    try:
        run.start([(b"PRAGMA table_list", c.KILN_SQL_READS)], (), is_main=True)
        transaction._handle.db.sql.set_names(row[:2] for row in _rows(run, []))
    finally:
        run.close()


def _run_in_main(transaction: Any, text: Text, parameters: Parameters) -> tuple[_Run, list[Row]]:
    state, run = transaction._handle.db.sql, _Run(transaction, owns=False)
    statements, has_settings, last = text.statements, text.may_set, text.statements[-1][0]
    if has_settings:
        refuse_lone_deferral(last)
    with state.lock:
        try:
            run.start(statements, parameters, True, has_settings)
            batch = run.next()
            while not run.done:
                batch += run.next()
            if has_settings:
                state.note(last)
                state.main.settings = state.settings.current
        except BaseException:
            run.close()
            if len(statements) > 1 and state.may_change_names(text):
                with contextlib.suppress(Error):  # the first error is the one to report
                    _learn_names(transaction)
            raise
        if state.may_change_names(text):
            _learn_names(transaction)
    return run, batch


def run_sql(transaction: Any, text: str, parameters: Parameters, owns: bool) -> Rows:
    """A writer fetches all rows at once, because the caller may write between them."""
    handle, run = transaction._handle, None
    try:
        check_parameters(parameters)
        parsed = _parse_short(text) if len(text) <= _CACHED_TEXT_MAX else Text(text, encode(text))
        statements = parsed.statements
        if not statements:
            raise InvalidError("the text contains no SQL statement")
        if len(statements) > 1 and len(parameters) > 0:
            raise InvalidError("a text with parameters must be one statement")
        if owns and parsed.writes and handle.db.sql.is_named_in(parsed):
            # Database.sql() tries some texts in a reader, and could not undo this attempt.
            raise ReadOnlyError("a write to a temporary or attached table needs a writer")
        if not (handle.write or handle.db.sql.needs_main(parsed)):
            run = _Run(transaction, owns)
            try:
                run.start(statements, parameters, is_main=False)
                batch = run.batch()
            except Error as error:
                if _NEEDS_MAIN not in str(error):
                    raise
                run.release()
                run = None
        if run is None:
            run, batch = _run_in_main(transaction, parsed, parameters)
            if owns:
                handle.end()
        elif run.done:
            run.close()
    except BaseException:
        if owns:
            handle.end()
        elif run is not None:
            run.close()
        raise
    if (run.last_id and text[:7].upper() != "INSERT "
            and not any(token[0].upper() == "INTO" for token in TOKEN.finditer(text))):
        run.last_id = 0  # the session remembers the insert of an earlier text
    return Rows(run, batch)
