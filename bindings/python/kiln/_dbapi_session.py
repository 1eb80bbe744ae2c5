# SPDX-License-Identifier: Apache-2.0
"""The errors of kiln.dbapi, and what it knows of a statement's text."""
import ctypes as ct
import functools
import re
import sqlite3
from collections.abc import Iterable
from typing import NamedTuple

from . import _library
from . import _native as c

_FIRST_WORD = re.compile(r"(?:\s|--[^\n]*|/\*.*?\*/)*+(\w*)", re.DOTALL)

# SQLite's primary result codes, from 1.
_PRIMARY = ("ERROR INTERNAL PERM ABORT BUSY LOCKED NOMEM READONLY INTERRUPT IOERR CORRUPT NOTFOUND "
            "FULL CANTOPEN PROTOCOL EMPTY SCHEMA TOOBIG CONSTRAINT MISMATCH MISUSE NOLFS AUTH "
            "FORMAT RANGE NOTADB").split()
_NAMES = {code: name for name, code in vars(sqlite3).items()
          if name.startswith("SQLITE_") and name.split("_")[1] in _PRIMARY}
_NAMES[3091] = "SQLITE_CONSTRAINT_DATATYPE"
_CLASSES: dict[str, type[Exception]] = {
    "INTERNAL": sqlite3.InternalError, "NOTFOUND": sqlite3.InternalError, "NOMEM": MemoryError,
    "TOOBIG": sqlite3.DataError, "CONSTRAINT": sqlite3.IntegrityError,
    "MISMATCH": sqlite3.IntegrityError, "MISUSE": sqlite3.InterfaceError,
    "RANGE": sqlite3.InterfaceError,
    **dict.fromkeys(("CORRUPT", "NOLFS", "AUTH", "FORMAT", "NOTADB"), sqlite3.DatabaseError)}
# For the errors that do not come from SQLite, or to which it gives only its general code.
_CODES = {
    c.KILN_EXISTS: "CONSTRAINT", c.KILN_CONSTRAINT: "CONSTRAINT", c.KILN_NOMEM: "NOMEM",
    c.KILN_IO: "IOERR", c.KILN_FAILED: "IOERR", c.KILN_NOSPACE: "FULL", c.KILN_CORRUPT: "CORRUPT",
    c.KILN_INUSE: "BUSY", c.KILN_CONFLICT: "BUSY", c.KILN_FOREIGN: "NOTADB",
    c.KILN_VERSION: "NOTADB", c.KILN_READONLY: "READONLY", c.KILN_CANCELED: "INTERRUPT",
    c.KILN_TIMEOUT: "BUSY", c.KILN_BAD_SECRET: "NOTADB"}


class InDoubtError(sqlite3.OperationalError, _library.InDoubtError):
    """A commit on a replicated database may or may not take effect.  Read before you repeat it."""
    __module__ = "kiln.dbapi"


class RetryError(sqlite3.OperationalError):
    """The transaction cannot commit, and has no effect.  Roll it back, and run it again."""
    __module__ = "kiln.dbapi"


class BadSecretError(sqlite3.DatabaseError, _library.BadSecretError):
    """The key or passphrase is wrong or missing.  As in SQLCipher, its code is SQLITE_NOTADB."""
    __module__ = "kiln.dbapi"


def failure(status: int, message: str, code: int = 0, *, retry: bool = False) -> Exception:
    """The exception that the module sqlite3 raises for this extended result code."""
    if code == 0 and status == c.KILN_TOOBIG:
        code = sqlite3.SQLITE_TOOBIG
    elif code <= sqlite3.SQLITE_ERROR:
        code = _PRIMARY.index(_CODES.get(status, "ERROR")) + 1
    primary = dict(enumerate(_PRIMARY, 1)).get(code & 0xFF, "ERROR")
    if primary == "BUSY":
        message = f"database is locked: {message}"
    elif status == c.KILN_CANCELED and "an operator has" not in message:
        message = "interrupted"  # programs such as Datasette compare the whole text
    kind = _CLASSES.get(primary, sqlite3.OperationalError)
    if status == c.KILN_IN_DOUBT:
        kind = InDoubtError
    elif retry or status in (c.KILN_CONFLICT, c.KILN_NOT_LEADER):
        kind = RetryError
    elif status == c.KILN_BAD_SECRET:
        kind = BadSecretError
    elif status == c.KILN_UNSUPPORTED and kind is sqlite3.OperationalError:
        kind = sqlite3.NotSupportedError
    error = kind(message)
    vars(error).update(sqlite_errorcode=code, status=status,
                       sqlite_errorname=_NAMES.get(code, f"SQLITE_{primary}"))
    return error


def translated(error: _library.Error) -> Exception:
    if isinstance(error, _library.StateError):
        return sqlite3.ProgrammingError(str(error))
    return failure(error.status, str(error))


class Text(NamedTuple):
    """One statement."""
    encoded: bytes
    verb: str  # its first word, in upper case
    kind: int  # a kiln_sql_kind


def split(script: bytes) -> Iterable[Text]:
    """The statements of a script without zero bytes."""
    used, start = ct.c_size_t(), 0
    while kind := _library.lib.kiln_sql_classify(
            ct.c_char_p(_library.address(script) + start), ct.byref(used)):
        encoded, start = script[start:start + used.value], start + used.value
        first = _FIRST_WORD.match(encoded.decode())
        yield Text(encoded, first[1].upper() if first else "", kind)


def parse(sql: str) -> Text:
    if not isinstance(sql, str):
        raise TypeError(f"the statement must be a str, not {type(sql).__name__}")
    return _parse(sql) if len(sql) < 8192 else _parse.__wrapped__(sql)


@functools.lru_cache(maxsize=512)
def _parse(sql: str) -> Text:
    if "\0" in sql:
        raise sqlite3.ProgrammingError("the query contains a null character")
    texts = iter(split(sql.encode()))
    first = next(texts, Text(b"", "", 0))
    if next(texts, None) is not None:
        raise sqlite3.ProgrammingError("You can only execute one statement at a time.")
    return first
