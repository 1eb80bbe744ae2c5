# SPDX-License-Identifier: Apache-2.0
"""The cursors and rows of kiln.dbapi.  They bind and convert values as the module sqlite3 does."""
import contextlib
import operator
import re
import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence
from sqlite3 import PrepareProtocol, ProgrammingError
from typing import TYPE_CHECKING, Any, Self

from . import _native as c
from ._dbapi_session import Datum, Statement, Text, Value, datum, parse, split

if TYPE_CHECKING:
    from .dbapi import Connection

Description = tuple[tuple[str, None, None, None, None, None, None], ...]

_DML = frozenset(("INSERT", "UPDATE", "DELETE", "REPLACE"))
_TYPE_IN_NAME, _FIRST_WORD = re.compile(r"\[([^][]*)]"), re.compile(r"[^ (]*")


def _bind(names: list[str | None], parameters: Any) -> list[Datum]:
    if isinstance(parameters, Mapping):
        values = [_named(parameters, name, number) for number, name in enumerate(names, 1)]
    elif not hasattr(parameters, "__getitem__"):
        raise ProgrammingError("parameters are of unsupported type")
    elif len(parameters) != len(names):
        raise ProgrammingError("Incorrect number of bindings supplied. The current statement uses "
                               f"{len(names)}, and there are {len(parameters)} supplied.")
    else:
        values = [parameters[index] for index in range(len(names))]
    data = []
    for value in values:
        value = sqlite3.adapt(value, PrepareProtocol, value)
        try:
            data.append(datum(value))
        except TypeError:
            raise ProgrammingError(f"Error binding parameter {len(data) + 1}: type "
                                   f"'{type(value).__name__}' is not supported") from None
    return data


def _named(parameters: Mapping[str, object], name: str | None, number: int) -> object:
    if name is None:
        raise ProgrammingError(f"Binding {number} has no name, but you supplied a dictionary "
                               "(which has only names).")
    try:
        return parameters[name[1:]]
    except LookupError:
        raise ProgrammingError(
            f"You did not supply a value for binding parameter {name}.") from None


def _as_bytes(value: Value) -> bytes:
    """What a converter gets: the value as SQLite would cast it to a blob."""
    if isinstance(value, float):
        digits, e, exponent = f"{value:.15g}".replace("inf", "Inf").partition("e")
        value = digits + (".0" if digits.lstrip("-").isdigit() else "") + e + exponent
    return value if isinstance(value, bytes) else str(value).encode(errors="surrogateescape")


class Row(Sequence[Any]):
    """As sqlite3.Row: a row whose values also have the names of their columns, in any case."""
    __slots__ = ("_description", "_values")

    def __init__(self, cursor: "Cursor", values: tuple[Any, ...]) -> None:
        self._description, self._values = cursor.description or (), values

    def keys(self) -> list[str]:
        return [column[0] for column in self._description]

    def __getitem__(self, key: Any) -> Any:
        if not isinstance(key, str):
            return self._values[key]
        for column, value in zip(self._description, self._values):
            if column[0] == key or (key.isascii() and column[0].lower() == key.lower()):
                return value
        raise IndexError("No item with that key")

    def __iter__(self) -> Iterator[Any]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Row):
            return NotImplemented
        return (self._description, self._values) == (other._description, other._values)

    def __hash__(self) -> int:
        return hash((self._description, self._values))


class Cursor:
    """As sqlite3.Cursor."""
    _statement: Statement | None = None  # while it has rows that the cursor has not fetched

    def __init__(self, connection: "Connection") -> None:
        self.connection, self.arraysize = connection, 1
        self.row_factory: Any = None
        self.description: Description | None = None
        self.rowcount = -1
        self.lastrowid: int | None = None
        self._rows: list[tuple[Value, ...]] = []  # the next one last
        self._converters: list[Any] = []          # empty if no column has one
        self._has_bad_text = self._closed = False

    def __del__(self) -> None:
        self._release()

    def _release(self) -> None:
        statement, self._statement = self._statement, None
        if statement is not None:
            statement.release()

    def close(self) -> None:
        self.connection._current()
        self._release()
        self._rows, self._closed = [], True

    def _check(self) -> None:
        if self._closed:
            raise ProgrammingError("Cannot operate on a closed cursor.")
        self.connection._current()

    def _prepare(self, text: Text) -> Statement | None:
        self._check()
        self._release()
        self._rows, self.description, self.rowcount = [], None, -1
        if text.kind == c.KILN_SQL_EMPTY:
            return None
        self._statement = self.connection._current().prepare(text)
        return self._statement

    def execute(self, sql: str, parameters: Any = (), /) -> Self:
        text = parse(sql)
        statement = self._prepare(text)
        if statement is None:
            _bind([], parameters)
            return self
        try:
            if text.verb in _DML:
                self.connection._begin_implicitly()
            rows = statement.run(_bind(statement.names, parameters))
            self.connection._note(text)
            self._describe(statement)
        except BaseException:
            self._release()
            raise
        self.rowcount = statement.changes if text.verb in _DML else -1
        self.lastrowid = self.connection._current().last_id
        self._take(statement, rows)
        return self

    def executemany(self, sql: str, sets: Iterable[Any], /) -> Self:
        text, sets = parse(sql), iter(sets)
        statement = self._prepare(text)
        self._statement = None  # the iterator may use this cursor
        try:
            if statement is None or text.kind != c.KILN_SQL_WRITES:
                raise ProgrammingError("executemany() can only execute DML statements.")
            if text.verb in _DML:
                self.connection._begin_implicitly()
            names = statement.names
            statement.run_many(_bind(names, parameters) for parameters in sets)
            self.rowcount = statement.changes if text.verb in _DML else -1
        finally:
            if statement is not None:
                statement.release()
        return self

    def executescript(self, script: str, /) -> Self:
        if not isinstance(script, str):
            raise TypeError(f"the script must be a str, not {type(script).__name__}")
        if "\0" in script:
            raise ValueError("embedded null character")
        self._check()
        self.connection._commit_implicitly()
        with contextlib.closing(Cursor(self.connection)) as cursor:
            for text in split(script.encode()):
                cursor._run_unbound(text)
        return self

    def _run_unbound(self, text: Text) -> None:
        """The parameters are NULL, and the rows are discarded."""
        statement = self._prepare(text)
        assert statement is not None
        statement.run([datum(None)] * len(statement.names))
        while not statement.done:
            statement.more()
        self.connection._note(text)

    def _describe(self, statement: Statement) -> None:
        names, detect = statement.columns(), self.connection._detect_types
        self._converters = []
        if detect and names:
            types = statement.types() if detect & sqlite3.PARSE_DECLTYPES else [""] * len(names)
            by_name = bool(detect & sqlite3.PARSE_COLNAMES)
            found = [self._converter(name if by_name else "", declared)
                     for name, declared in zip(names, types)]
            self._converters = found if any(found) else []
            if by_name:
                names = [name.partition("[")[0].removesuffix(" ") if "[" in name else name
                         for name in names]
        self.description = tuple((name, None, None, None, None, None, None)
                                 for name in names) or None

    @staticmethod
    def _converter(name: str, declared: str) -> Any:
        matches = _TYPE_IN_NAME.search(name), _FIRST_WORD.match(declared)
        keys = [match[match.lastindex or 0].upper() for match in matches if match]
        return next((sqlite3.converters[key] for key in keys if key in sqlite3.converters), None)

    def _take(self, statement: Statement, rows: list[tuple[Value, ...]]) -> None:
        self._rows, self._has_bad_text = rows[::-1], statement.has_bad_text
        if statement.done:
            self._release()

    def _converted(self, column: int, value: Value) -> Any:
        if value is None:
            return None
        if self._converters and self._converters[column] is not None:
            data = _as_bytes(value)
            return self._converters[column](data) if data else None
        if not isinstance(value, str):
            return value
        if self.connection.text_factory is not str:
            return self.connection.text_factory(_as_bytes(value))
        if self._has_bad_text and not value.isascii():
            try:
                value.encode()
            except UnicodeEncodeError:
                name = self.description[column][0] if self.description else ""
                raise sqlite3.OperationalError(
                    f"Could not decode to UTF-8 column '{name}' with text {value!r}") from None
        return value

    def _fetch(self, count: int) -> list[Any]:
        """All rows if the count is negative."""
        self._check()
        rows: list[Any] = []
        while len(rows) != count and (self._rows or self._statement is not None):
            if not self._rows:
                self._refill()
            start = max(len(self._rows) - (count - len(rows)), 0) if count >= 0 else 0
            taken, self._rows[start:] = self._rows[start:][::-1], []
            if self._converters or self._has_bad_text or self.connection.text_factory is not str:
                taken = [tuple([self._converted(*each) for each in enumerate(row)])
                         for row in taken]
            rows += taken
        factory: Any = Row if self.row_factory is sqlite3.Row else self.row_factory
        return rows if factory is None else [factory(self, row) for row in rows]

    def _refill(self) -> None:
        statement = self._statement
        assert statement is not None
        try:
            rows = statement.more()
        except BaseException:
            self._release()
            raise
        self._take(statement, rows)

    def fetchone(self) -> Any:
        rows = self._fetch(1)
        return rows[0] if rows else None

    def fetchmany(self, size: int | None = None) -> list[Any]:
        return self._fetch(operator.index(self.arraysize if size is None else size))

    def fetchall(self) -> list[Any]:
        return self._fetch(-1)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        for row in self._fetch(1):
            return row
        raise StopIteration

    def setinputsizes(self, sizes: object, /) -> None:
        """The DB-API requires it; it does nothing."""

    def setoutputsize(self, size: object, column: object = None, /) -> None:
        """The DB-API requires it; it does nothing."""
