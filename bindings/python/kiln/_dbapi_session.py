# SPDX-License-Identifier: Apache-2.0
"""The errors of kiln.dbapi, and what it knows of a statement's text."""
import functools
import sqlite3
from typing import NamedTuple

from . import _library
from . import _native as c
from ._library import lib
from ._sql_text import places, statements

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


def failure(status: int, message: str, code: int = 0, *, retry: bool = False,
            remote: bool = False) -> Exception:
    """The exception that the module sqlite3 raises for this extended result code."""
    is_unserved = remote and status == c.KILN_TIMEOUT and code == 0  # no lock has caused it
    if code == 0 and status == c.KILN_TOOBIG:
        code = sqlite3.SQLITE_TOOBIG
    elif code <= sqlite3.SQLITE_ERROR:
        code = _PRIMARY.index(_CODES.get(status, "ERROR")) + 1
    primary = dict(enumerate(_PRIMARY, 1)).get(code & 0xFF, "ERROR")
    if primary == "BUSY" and not is_unserved:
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


def translated(error: _library.Error, *, remote: bool = False) -> Exception:
    if isinstance(error, _library.StateError):
        return sqlite3.ProgrammingError(str(error))
    return failure(error.status, str(error), remote=remote)


class Text(NamedTuple):
    """One statement."""
    encoded: bytes
    verb: int     # a kiln_sql_verb
    kind: int     # a kiln_sql_kind
    setting: str  # the name of a pragma that changes the session, in lower case; or empty


def parse(sql: str) -> Text:
    if not isinstance(sql, str):
        raise TypeError(f"the statement must be a str, not {type(sql).__name__}")
    return _parse(sql) if len(sql) < 8192 else _parse.__wrapped__(sql)


@functools.lru_cache(maxsize=512)
def _parse(sql: str) -> Text:
    if "\0" in sql:
        raise sqlite3.ProgrammingError("the query contains a null character")
    texts = statements(sql.encode())
    encoded, kind = next(texts, (b"", c.KILN_SQL_EMPTY))
    if next(texts, None) is not None:
        raise sqlite3.ProgrammingError("You can only execute one statement at a time.")
    verb, setting = lib.kiln_sql_verb_of(encoded), ""
    if verb == c.KILN_VERB_PRAGMA:
        for start, end, _ in places(encoded, c.KILN_PART_SETTING):
            setting = encoded[start:end].lower().decode()
    return Text(encoded, verb, kind, setting)
