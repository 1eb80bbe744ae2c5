# SPDX-License-Identifier: Apache-2.0
"""SQL, through libkiln-sql, which is loaded at its first use.

A statement runs in a *session* of the library.  A session remembers the columns of the tables, so a
database keeps a few idle ones.  A *lease* lends one to a transaction for one statement.
"""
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
from ._library import (Callbacks, CanceledError, InvalidError, StateError, address, as_bytes,
                       decode, error_of, interrupts, lib, microseconds, signed, sized)

Parameters = Sequence[object] | Mapping[str, object]

_DATUM, _REAL_DATUM = struct.Struct("IIq"), struct.Struct("IId")  # kiln_datum
_IDLE_SESSIONS_MAX = 4
# A string, a quoted name, a comment, a parameter with its name, or a word.
TOKEN = re.compile(r"""'[^']*'|"[^"]*"|`[^`]*`|\[[^]]*]|--[^\n]*|/\*.*?(?:\*/|\Z)
                        |\?([0-9]+)|[:@$#]((?:[\w$]|[^\0-\x7f]|::)+)|(?:[\w$]|[^\0-\x7f])+""",
                   re.DOTALL | re.VERBOSE)


def encode(text: str) -> bytes:
    encoded = str.encode(text)
    if b"\0" in encoded:
        raise InvalidError("the SQL contains a zero byte")
    return encoded


def writes(text: str) -> bool:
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

    def __init__(self, db: DbHandle) -> None:
        def poll(done: int, total: int) -> None:
            if db.closing:
                raise CanceledError("the database is being closed")

        self.pointer, self.callbacks, self.spent = ct.c_void_p(), Callbacks(), False
        self.options = sized(c.kiln_sql_options, flags=c.KILN_SQL_SQLITE_TYPES,
                             wait_ms=_library.FOREVER,
                             progress=self.callbacks.wrap(c.kiln_sql_options_progress, poll))

    def check(self, status: int) -> None:
        if status == c.KILN_OK:
            return
        if self.callbacks.error is not None or status == c.KILN_CANCELED:
            self.spent = True  # its callback cancels everything from now on
            self.callbacks.check(c.KILN_OK)
        interrupts.raise_pending()
        raise error_of(status)(lib.kiln_sql_error(self.pointer).decode(errors="replace"))

    def close(self) -> None:
        pointer, self.pointer.value = self.pointer.value, None
        lib.kiln_sql_close(pointer)


class _Lease(Child):
    """Its pointer is the statement.  It ends before its transaction does."""

    def __init__(self, txn: TxnHandle) -> None:
        self.session: _Session | None = None
        super().__init__(txn, lib.kiln_sql_finalize)
        txn.leases.add(self)
        try:
            self.session = session = txn.db.sql_sessions.pop()
        except IndexError:
            self.session = session = _Session(txn.db)
            session.check(lib.kiln_sql_open(txn.db.pointer, ct.byref(session.options),
                                            ct.byref(session.pointer)))
        session.check(lib.kiln_sql_use(session.pointer, txn.pointer))

    def close(self, txn: TxnHandle) -> None:
        super().close(txn)
        session = self.session
        if session is not None and session.pointer and txn.pointer:
            failed = lib.kiln_sql_use(session.pointer, None)
            self.session = None
            if (failed or session.spent or session.callbacks.error is not None
                    or len(txn.db.sql_sessions) >= _IDLE_SESSIONS_MAX):
                session.close()
            else:
                txn.db.sql_sessions.append(session)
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
    def start(self, text: bytes, parameters: Parameters) -> None:
        used = ct.c_size_t()
        check_parameters(parameters)
        start = end = 0  # of the last statement
        while lib.kiln_sql_classify(ct.c_char_p(address(text) + end), ct.byref(used)):
            start, end = end, end + used.value
        if start > 0 and len(parameters) > 0:
            raise InvalidError("a text with parameters must be one statement")
        interrupts.start()
        lease = self._lease = _Lease(self._handle)
        session = lease.session
        assert session is not None
        session.check(lib.kiln_sql_exec(session.pointer, text[:start]))
        session.check(lib.kiln_sql_prepare(session.pointer, text[start:end], end - start, None,
                                           ct.byref(lease.pointer)))
        if not lease.pointer:
            raise InvalidError("the text contains no SQL statement")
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
        return [kind(values[at:at + width]) for at in range(0, len(values), width or 1)]

    @reading
    def _release(self) -> None:
        if self._lease is not None:
            self._lease.close(self._handle)

    def close(self) -> None:
        if self._owns:
            self._handle.end()
        elif self._lease in self._handle.leases and not self._handle.is_taken:
            self._release()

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


def run_sql(transaction: Any, text: str, parameters: Parameters, owns: bool) -> Rows:
    run = _Run(transaction, owns)
    try:
        run.start(encode(text), parameters)
        batch = run.next()
        while transaction._handle.write and not run.done:  # the caller may write between rows
            batch += run.next()
    except BaseException:
        run.close()
        raise
    if run.last_id and not any(token[0].upper() == "INTO" for token in TOKEN.finditer(text)):
        run.last_id = 0  # the session remembers the insert of an earlier text
    return Rows(run, batch)
