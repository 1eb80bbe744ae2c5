# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="empty-body"
"""The cursors and rows of kiln.dbapi, and what the accelerator needs from Python for them."""
import contextlib
import functools
import re
import signal
import sqlite3
import sys
import threading
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Self

from . import _native as c
from ._accelerate import accelerated, accelerator
from ._dbapi_remote import RemoteSession, prepare_cached
from ._dbapi_session import parse, translated
from ._export import Export, Exports, Once, declared_types, kiln_error
from ._finalizer import finalized
from ._library import Error

if TYPE_CHECKING:
    from .dbapi import Connection

Description = tuple[tuple[str, None, None, None, None, None, None], ...]
# A cursor's description; the names under which each column looks for its converter; and the
# declared types, which a connection in this process supplies only for PARSE_DECLTYPES.
Described = tuple[Description | None, tuple[tuple[str, ...], ...] | None, tuple[str, ...]]

_TYPE_IN_NAME, _FIRST_WORD = re.compile(r"\[([^][]*)]"), re.compile(r"[^ (]*")
_casts = threading.local()


def _description(names: Iterable[str]) -> Description:
    return tuple((name, None, None, None, None, None, None) for name in names)


def _converter_keys(name: str, declared: str) -> tuple[str, ...]:
    matches = _TYPE_IN_NAME.search(name), _FIRST_WORD.match(declared)
    return tuple(match[match.lastindex or 0].upper() for match in matches if match)


@functools.lru_cache(maxsize=512)
def describe(names: tuple[str, ...], types: tuple[str, ...], detect: int) -> Described:
    if not (detect and names):
        return _description(names) or None, None, types
    by_name = bool(detect & sqlite3.PARSE_COLNAMES)
    keys = tuple(_converter_keys(name if by_name else "",
                                 types[at] if detect & sqlite3.PARSE_DECLTYPES else "")
                 for at, name in enumerate(names))
    return _description(name.partition("[")[0].removesuffix(" ") if by_name and "[" in name
                        else name for name in names), keys, types


def _float_text(value: float) -> bytes:
    """What sqlite3 gives a converter for a double.  Its digits depend on the version of SQLite."""
    if not hasattr(_casts, "connection"):
        _casts.connection = _Scratch(":memory:")
    return bytes(_casts.connection.execute("SELECT CAST(? AS BLOB)", [_Real(value)]).fetchone()[0])


class _Real(float):
    """An adapter for float does not apply to it."""


@finalized
class _Scratch(sqlite3.Connection):
    """A connection of the module sqlite3 itself, which is closed when it is collected."""

    def __del__(self) -> None:
        with contextlib.suppress(sqlite3.Error):
            self.close()


@functools.lru_cache(maxsize=256)
def _cursor_with(names: tuple[str, ...]) -> sqlite3.Cursor:
    quoted = (name.encode(errors="replace").decode().replace('"', '""') for name in names)
    columns = ", ".join(f'NULL AS "{name}"' for name in quoted)
    with contextlib.closing(_Scratch(":memory:")) as connection:
        return connection.execute(f"SELECT {columns} WHERE 0" if names else "")


def _stand_in(description: Description | None) -> sqlite3.Cursor:
    """A cursor with this description that sqlite3.Row accepts."""
    return _cursor_with(tuple([column[0] for column in description or ()]))


class Row(sqlite3.Row, Sequence[Any]):
    """As sqlite3.Row: a row whose values also have the names of their columns, in any case."""
    __slots__ = ()
    keys: Any = sqlite3.Row.keys
    __getitem__: Any = sqlite3.Row.__getitem__
    __iter__: Any = sqlite3.Row.__iter__
    __len__: Any = sqlite3.Row.__len__

    def __new__(cls, cursor: Any, values: tuple[Any, ...], *others: object,
                **keywords: object) -> Self:
        return super().__new__(cls, _stand_in(cursor.description), tuple(values))  # type: ignore

    def __init__(self, cursor: Any, values: tuple[Any, ...]) -> None:
        """A subclass may call it, but the values are already set."""
        if type(self).__new__ is Row.__new__ and type(self).__init__ is not Row.__init__ and (
                tuple(values) != tuple(sqlite3.Row.__iter__(self))):
            raise TypeError("__init__ cannot change the values of a row; override __new__ instead")

    def __reduce__(self) -> Any:
        return (_restored, (type(self), tuple(sqlite3.Row.keys(self)),
                            tuple(sqlite3.Row.__iter__(self))), getattr(self, "__dict__", None))


def _restored(kind: type[Row], names: tuple[str, ...], values: tuple[Any, ...]) -> Row:
    return sqlite3.Row.__new__(kind, _cursor_with(names), values)  # type: ignore


@accelerated
class Cursor(Exports):
    """As sqlite3.Cursor.  It is written in C (accelerator_cursor.c); this declares its types."""
    connection: "Connection"
    description: Description | None
    row_factory: Any
    rowcount: int
    lastrowid: int | None
    arraysize: int
    _text: str
    _described: Described | None
    _exported: Once | None

    def __init__(self, connection: "Connection") -> None: ...
    def execute(self, sql: str, parameters: Any = (), /) -> Self: ...
    def executemany(self, sql: str, sets: Iterable[Any], /) -> Self: ...
    def executescript(self, script: str, /) -> Self: ...
    def fetchone(self) -> Any: ...
    def fetchmany(self, size: int | None = None) -> list[Any]: ...
    def fetchall(self) -> list[Any]: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> Any: ...
    def close(self) -> None: ...
    def setinputsizes(self, sizes: object, /) -> None: ...
    def setoutputsize(self, size: object, column: object = None, /) -> None: ...
    def fetch_arrow_table(self) -> Any: ...
    def fetch_df(self) -> Any: ...
    def fetch_polars(self) -> Any: ...
    def _declared(self, compiles: bool, /) -> tuple[str, ...] | None: ...
    def _drain(self, export: Export, /) -> None: ...


def _export_error(status: int, message: str) -> Exception:
    return translated(kiln_error(status, message))


def _export(cursor: Cursor) -> Export:
    """Only the first call uses the connection, so later ones may come from any thread."""
    def fill(export: Export) -> None:
        session = cursor.connection._current()
        assert described is not None and described[0] is not None
        names = tuple(column[0] for column in described[0])
        export.columns(names, declared_types(names, declared or described[2]))
        session.recall(export, text)
        cursor._drain(export)

    described, text = cursor._described, cursor._text
    if (once := cursor._exported) is None:
        has_rows = described is not None and described[0] is not None
        declared = cursor._declared(has_rows and parse(text).verb != c.KILN_VERB_PRAGMA)
        if not has_rows:
            raise sqlite3.ProgrammingError("cannot convert to Arrow: the cursor has no result")
        new = Once()
        once = cursor._exported = cursor._exported or new
    else:
        declared = None
    try:
        return once.get(fill, _export_error)
    except Error as error:
        raise translated(error) from None


for _name, _method in {
        "_export": _export, "__arrow_c_stream__": Exports.__arrow_c_stream__, "df": Exports.df,
        "pl": Exports.pl, "to_arrow_table": Exports.to_arrow_table, "fetch_df": Exports.df,
        "fetch_polars": Exports.pl, "fetch_arrow_table": Exports.to_arrow_table}.items():
    setattr(Cursor, _name, _method)


accelerator.bind_imports({
    "ProgrammingError": sqlite3.ProgrammingError, "OperationalError": sqlite3.OperationalError,
    "PrepareProtocol": sqlite3.PrepareProtocol, "adapt": sqlite3.adapt,
    "adapters": sqlite3.adapters, "converters": sqlite3.converters, "Mapping": Mapping, "Row": Row,
    "SqliteRow": sqlite3.Row, "describe": describe, "float_text": _float_text,
    "stand_in": _stand_in, "default_int_handler": signal.default_int_handler,
    "RemoteSession": RemoteSession, "prepare_cached": prepare_cached,
    # signal.getsignal is written in Python, so calling it would run the pending handlers.
    "getsignal": sys.modules["_signal"].getsignal})
