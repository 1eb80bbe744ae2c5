# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="empty-body"
"""The Python DB-API 2.0 (PEP 249), with the interface of the standard module sqlite3.

>>> import kiln.dbapi
>>> connection = kiln.dbapi.connect(":memory:")  # or a directory, or "kiln://host:port/name"
>>> connection.execute("SELECT 6 * ?", [7]).fetchall()
[(42,)]

The exception classes, adapters and converters are those of sqlite3 itself, so a library that uses
them works unchanged.  docs/reference/orms.md lists the differences.
"""
import ctypes as ct
import os
import sqlite3
import urllib.parse
from collections.abc import Callable, Iterable
from sqlite3 import (PARSE_COLNAMES, PARSE_DECLTYPES, Binary, DatabaseError, DataError, Date,
                     DateFromTicks, Error, IntegrityError, InterfaceError, InternalError,
                     NotSupportedError, OperationalError, PrepareProtocol, ProgrammingError, Time,
                     TimeFromTicks, Timestamp, TimestampFromTicks, Warning, adapt, adapters,
                     complete_statement, converters, register_adapter, register_converter)
from sqlite3.dump import _iterdump  # type: ignore[import]
from typing import Any, Literal, NamedTuple, NoReturn, Self

from . import _library
from . import _native as c
from ._accelerate import accelerator
from ._database import Database
from ._dbapi_cursor import Cursor, Row, describe
from ._dbapi_local import LocalSession, Traits, log_level, open_directory, open_memory
from ._dbapi_remote import LIMITS, Query, RemoteSession, RemoteStatement, prepare
from ._dbapi_session import BadSecretError, InDoubtError, RetryError, failure, parse, translated
from ._secret import Secret, checked_secret
from ._session import Session, load_sql
from ._sql_text import statements
from ._sqlite3_backup import with_types

__all__ = [
    "BadSecretError", "Binary", "Connection", "Cursor", "DataError", "DatabaseError", "Date",
    "DateFromTicks", "Error", "InDoubtError", "IntegrityError", "InterfaceError", "InternalError",
    "LEGACY_TRANSACTION_CONTROL", "NotSupportedError", "OperationalError", "PARSE_COLNAMES",
    "PARSE_DECLTYPES", "PrepareProtocol", "ProgrammingError", "RetryError", "Row", "Time",
    "TimeFromTicks", "Timestamp", "TimestampFromTicks", "Warning", "adapt", "adapters", "apilevel",
    "complete_statement", "connect", "converters", "paramstyle", "register_adapter",
    "register_converter", "sqlite_version", "sqlite_version_info", "threadsafety",
]

apilevel, paramstyle = "2.0", "qmark"
threadsafety = 2  # threads may share a connection, but not a cursor
sqlite_version = _library.decode(ct.CFUNCTYPE(ct.c_char_p)(("sqlite3_libversion", load_sql()))())
sqlite_version_info = tuple(int(part) for part in sqlite_version.split("."))
LEGACY_TRANSACTION_CONTROL = -1
globals().update({name: value for name, value in vars(sqlite3).items()
                  if name.startswith("SQLITE_")})

_CREDENTIALS = frozenset(("user", "password", "tls_ca", "tls_cert", "tls_key"))
_NEEDS_KEYS_OFF = ("SELECT 1 FROM sqlite_master, pragma_sqlite_defaults "
                   "WHERE NOT sqlite_defaults AND sql LIKE '%references%' LIMIT 1")
_SET_LEVEL = frozenset(("synchronous", "sqlite_defaults", "flexible_types"))  # pragmas
_DEFAULTS_ON = "PRAGMA sqlite_defaults = ON"  # every connection of kiln.sqlite3 begins with it
_CONCURRENT = "?transactions=concurrent"
_forks = 0  # between the process that imported the module and this one


def _count_fork() -> None:
    global _forks
    _forks += 1


os.register_at_fork(after_in_child=_count_fork)


class _Target(NamedTuple):
    kind: Literal["directory", "memory", "address", "open"]
    place: Any  # an absolute path; the name of a shared memory or None; the address; a Database
    mode: str   # "ro", "rw", or "rwc", which creates a missing database


def _address_split(address: str) -> tuple[str, str]:
    """The address without its query, and the query.  A password may contain a question mark."""
    login, at, rest = address.rpartition("@")
    rest, _, query = rest.partition("?")
    return login + at + rest, query


def _target(database: Any, uri: bool) -> _Target:
    if isinstance(database, Database):
        return _Target("open", database, "rw")
    name, query = os.fsdecode(database), ""
    is_address, is_uri = name.startswith("kiln://"), uri and name.startswith("file:")
    if is_address:
        name, query = _address_split(name)
    elif not is_uri and name.endswith(_CONCURRENT):
        name, _, query = name.rpartition("?")
    elif is_uri:
        _, host, path, query, _ = urllib.parse.urlsplit(name)
        if host not in ("", "localhost"):
            raise OperationalError(f"invalid uri authority: {host.rpartition('@')[2]}")
        name = urllib.parse.unquote(path, errors="surrogateescape")
    options = dict(urllib.parse.parse_qsl(query, keep_blank_values=True)) if query else {}
    mode, cache = options.pop("mode", "rwc"), options.pop("cache", "private")
    if (transactions := options.pop("transactions", None)) not in (None, "concurrent"):
        raise OperationalError(f"no such kind of transactions: {transactions}; use concurrent")
    if is_uri and options.pop("immutable", "0").lower() not in ("0", "no", "false", "off"):
        mode = "ro"
    if options:
        raise NotSupportedError(f"the URI parameter {min(options)} is not supported; kiln has "
                                "only mode, cache, immutable and transactions, and the keyword "
                                "`secret` for encryption")
    if mode not in ("ro", "rw", "rwc", "rwc" if is_address else "memory"):
        raise OperationalError(f"no such access mode: {mode}")
    if is_address:
        return _Target("address", name + _CONCURRENT * bool(transactions), mode)
    if mode == "memory" or name in ("", ":memory:"):
        return _Target("memory", name if cache == "shared" else None, mode)
    return _Target("directory", os.path.join(os.getcwd(), name) if name[0] != "/" else name, mode)


def _refusal(name: str, remedy: str) -> Callable[..., NoReturn]:
    def refuse(*arguments: object, **keywords: object) -> NoReturn:
        raise NotSupportedError(f"kiln.dbapi does not support {name}(){remedy}")
    return refuse


class Connection(sqlite3.Connection):
    """As sqlite3.Connection.  It derives from that only so that pandas and others accept it.

    In a forked child, its first use opens it again, with the same functions and pragmas.
    """
    Warning, Error, InterfaceError, DatabaseError = Warning, Error, InterfaceError, DatabaseError
    DataError, OperationalError, IntegrityError = DataError, OperationalError, IntegrityError
    InternalError, ProgrammingError = InternalError, ProgrammingError
    NotSupportedError = NotSupportedError
    row_factory: Any = None
    text_factory: Any = str
    _session: LocalSession | RemoteSession | None = None
    _native = Session()  # of a LocalSession; see accelerator_connection.c
    _transactions: Any = None  # for SQLAlchemy; see _orm_transactions.py
    _skips_functions = False  # on an address, ignore the Python functions that an ORM registers

    def __init__(self, database: _library.Path | Database, timeout: float = 5.0,
                 detect_types: int = 0, isolation_level: str | None = "",
                 check_same_thread: bool = True, factory: object = None,
                 cached_statements: int = 128, uri: bool = False, *,
                 autocommit: int = LEGACY_TRANSACTION_CONTROL, secret: Secret | None = None,
                 flexible_types: bool = False, sqlite_defaults: bool = False, cache_bytes: int = 0,
                 **credentials: Any) -> None:
        switches = {"sqlite_defaults": sqlite_defaults, "flexible_types": flexible_types}
        for name, value in switches.items():
            if not isinstance(value, bool):
                raise TypeError(f"{name} must be True or False")
        if database in ("", b"") and not sqlite_defaults:  # probably a setting that is missing
            raise ProgrammingError('the path is empty; for a database in memory, give ":memory:"')
        Connection.close(self)  # if it is initialized again
        self._target, self._credentials = _target(database, uri), credentials
        self._secret = checked_secret(secret)
        if secret is not None and self._target.kind in ("address", "open"):
            raise ProgrammingError("a connection to an address or to an open database takes no "
                                   "secret; give it to the nodes, or to kiln.open()")
        self._cache_bytes = _library.unsigned(cache_bytes)
        if cache_bytes and self._target.kind == "address":
            raise ProgrammingError("a connection to an address takes no cache_bytes; give it to "
                                   "the nodes")
        if unknown := credentials.keys() - (_CREDENTIALS if self._target.kind == "address" else ()):
            raise TypeError(f"connect() got an unexpected keyword argument {min(unknown)!r}")
        self._timeout = max(float(timeout), 0)
        self._detect_types = (detect_types or 0) & (PARSE_DECLTYPES | PARSE_COLNAMES)
        self._cached, self._checks_thread = max(cached_statements, 0), check_same_thread
        self._isolation_level = self._checked_level(isolation_level)
        self._autocommit = self._checked_autocommit(autocommit)
        self._settings: dict[object, Callable[[Connection], object]] = {}  # to repeat after a fork
        self._has_temporaries = False
        self._switches = tuple(filter(switches.get, switches))
        self._open()
        for name in self._switches:
            self._switch_on(name)
        if autocommit is False:
            self._control("BEGIN")

    def _switch_on(self, pragma: str) -> None:
        try:
            self._control(f"PRAGMA {pragma} = ON")
        except BaseException:
            self.close()
            raise
        if isinstance(self._session, LocalSession):
            self._session.handle.is_plain = True  # the pragma is one of its traits

    def _open_local(self) -> LocalSession:
        kind, place, mode = self._target
        traits = None
        if kind == "directory" and self._secret is None and not self._cache_bytes:
            traits = Traits(place, mode, self._timeout, self._cached, self._detect_types,
                            self._switches, log_level())
            if (session := LocalSession.unshelve(traits)) is not None:
                return session
        if kind == "directory":
            database = open_directory(place, mode, self._timeout, self._secret, self._cache_bytes)
        else:
            database = open_memory(place, self._secret) if kind == "memory" else place
        if self._cache_bytes:  # another connection may have opened it
            _library.check(database._handle.call(_library.lib.kiln_db_cache_set, self._cache_bytes))
        return LocalSession(database, self._timeout, mode == "ro", self._cached, traits)

    def _open(self) -> None:
        kind, place, mode = self._target
        try:
            if kind == "address":
                self._session = RemoteSession(place, mode, self._timeout, self._credentials)
            else:
                session = self._open_local()
                session.handle.serve_dbapi(session.handle.db.writers.open, self._checks_thread,
                                           self._detect_types)
                session.handle.begins = self._begin_text()
                self._session, self._native = session, session.handle
        except (_library.NotFoundError, _library.InvalidError, _library.DiskError) as error:
            hint = ("; a kiln database is a directory, and `kiln import` converts a SQLite file"
                    if kind == "directory" and os.path.isfile(place) else "")
            raise failure(error.status, f"unable to open database file: {error}{hint}",
                          sqlite3.SQLITE_CANTOPEN) from None
        except _library.Error as error:
            raise translated(error, remote=kind == "address") from None
        self._forks, self._thread = _forks, accelerator.thread_serial()

    def _current(self, *, in_any_thread: bool = False) -> LocalSession | RemoteSession:
        if self._session is None:
            raise ProgrammingError("Cannot operate on a closed database.")
        if self._forks != _forks:
            self._reopen()
        if not in_any_thread:
            self._check_thread()
        return self._session

    def _check_thread(self) -> None:
        if self._checks_thread and self._thread != accelerator.thread_serial():
            raise ProgrammingError("a connection can only be used in the thread that created it, "
                                   "unless it has check_same_thread=False")

    def _reopen(self) -> None:
        had_transaction = (self._session.in_transaction if isinstance(self._session, RemoteSession)
                           else self._native.in_transaction)
        obstacle = ("its database is in memory" if self._target.kind == "memory"
                    else "it was given an open database" if self._target.kind == "open"
                    else "it had an open transaction" if had_transaction
                    else "it has temporary or attached objects" if self._has_temporaries else "")
        if obstacle:
            raise ProgrammingError(f"cannot use a connection after a fork, because {obstacle}; "
                                   "connect in the child instead")
        self._open()
        try:
            for repeat in list(self._settings.values()):
                repeat(self)
        except BaseException:
            self.close()
            raise

    def _note(self, sql: str) -> None:
        """Remember what a forked child needs to know of a statement that has succeeded."""
        text = parse(sql)
        may_lower = text.setting in _SET_LEVEL and sql != _DEFAULTS_ON
        if isinstance(self._session, LocalSession) and may_lower:
            self._session.correct_synchronous()
        self._has_temporaries |= text.verb in (c.KILN_VERB_ATTACH, c.KILN_VERB_CREATE_TEMP)
        if text.setting and not self.in_transaction:
            self._settings[c.KILN_VERB_PRAGMA, text.setting] = lambda self: self._control(sql)

    def close(self) -> None:
        """Roll back.  The last connection of a process to a directory also closes the database."""
        if self._session is not None and self._forks == _forks:
            self._check_thread()
            self._session.close()
        self._session, self._native = None, Connection._native

    # Transactions

    @property
    def in_transaction(self) -> bool:
        return self._current(in_any_thread=True).in_transaction

    @staticmethod
    def _checked_level(level: str | None) -> str | None:
        if level is not None and not isinstance(level, str):
            raise TypeError("isolation_level must be str or None")
        if level and level.upper() not in ("DEFERRED", "IMMEDIATE", "EXCLUSIVE", "CONCURRENT"):
            raise ValueError("isolation_level string must be '', 'DEFERRED', 'IMMEDIATE', or "
                             "'EXCLUSIVE'")
        return level and level.upper()

    @staticmethod
    def _checked_autocommit(value: int) -> int:
        if not isinstance(value, bool) and value != LEGACY_TRANSACTION_CONTROL:
            raise ValueError("autocommit must be True, False, or LEGACY_TRANSACTION_CONTROL")
        return value

    @property
    def isolation_level(self) -> str | None:
        return self._isolation_level

    @isolation_level.setter
    def isolation_level(self, level: str | None) -> None:
        self._isolation_level = self._checked_level(level)
        self._native.begins = self._begin_text()
        if level is None:
            self.commit()

    @property
    def autocommit(self) -> int:
        return self._autocommit

    @autocommit.setter
    def autocommit(self, value: int) -> None:
        self._autocommit = self._checked_autocommit(value)
        self._current()
        self._native.begins = self._begin_text()
        if isinstance(value, bool):
            self._control("COMMIT" if value else "BEGIN", value)

    def _begin_text(self) -> str | None:
        """The statement that begins a transaction before a write, if one does."""
        if self._isolation_level is None or self._autocommit != LEGACY_TRANSACTION_CONTROL:
            return None
        return f"BEGIN {self._isolation_level}"

    def __enter__(self) -> Self:
        self._current()
        return self

    # These are written in C (accelerator_connection.c); this declares their types.

    def __exit__(self, kind: object, *exception: object) -> Literal[False]: ...
    def commit(self) -> None: ...
    def rollback(self) -> None: ...

    def cursor(self, factory: Callable[[Any], Any] = Cursor) -> Cursor:  # type: ignore[override]
        ...

    def execute(self, sql: str, parameters: Any = (), /) -> Cursor: ...  # type: ignore[override]
    def executescript(self, script: str, /) -> Cursor: ...  # type: ignore[override]

    def executemany(self, sql: str, sets: Iterable[Any], /) -> Cursor:  # type: ignore[override]
        ...

    def _control(self, sql: str, in_transaction: bool = ..., /) -> None:
        """Run a statement without parameters; if `in_transaction` is given, only in that state."""

    # What those leave to Python

    def _run_script(self, script: str) -> None:
        if not isinstance(script, str):
            raise TypeError(f"the script must be a str, not {type(script).__name__}")
        if "\0" in script:
            raise ValueError("embedded null character")
        if self._autocommit == LEGACY_TRANSACTION_CONTROL:
            self._control("COMMIT", True)
        for text, _ in statements(script.encode()):
            self._control(text.decode())

    def _remote(self, statement: RemoteStatement) -> RemoteSession:
        """The session, in the transaction that the statement needs.  A cursor has checked it."""
        session = self._session
        if not isinstance(session, RemoteSession):
            raise ProgrammingError("Cannot operate on a closed database.")
        if statement.is_dml and not session.in_transaction and (begin := self._begin_text()):
            if self._transactions is not None and self._transactions.is_serializable:
                self._transactions.resume(begin)  # the program may write without its ORM
                self._transactions.forget()
            self._control(begin, False)
        return session

    def _control_remote(self, sql: str, in_transaction: bool | None) -> None:
        session = self._current()
        assert isinstance(session, RemoteSession)
        if in_transaction in (None, session.in_transaction):
            session.run_unbound(statement := prepare(sql))
            if statement.may_last:
                self._note(sql)

    def _execute_remote(self, sql: str, parameters: object) -> tuple[Any, ...] | None:
        if (statement := prepare(sql)).kind == c.KILN_SQL_EMPTY:
            accelerator.parameters((), parameters, [])
            return None
        session = self._remote(statement)
        rows, names, types, changes = session.run(statement, parameters)
        if isinstance(sql, Query):
            sql.note(rows)
        if statement.may_last:
            self._note(sql)
        return (rows, describe(names, types, self._detect_types),
                changes if statement.is_dml else -1, session.last_id)

    def _execute_many_remote(self, sql: str, sets: Iterable[object]) -> int:
        if (statement := prepare(sql)).kind != c.KILN_SQL_WRITES:
            raise ProgrammingError("executemany() can only execute DML statements.")
        changes = self._remote(statement).run_many(statement, sets)
        return changes if statement.is_dml else -1

    # Other calls

    def interrupt(self) -> None:
        """Stop the running statement.  Any thread may call it."""
        if self._session is None:
            raise ProgrammingError("Cannot operate on a closed database.")
        if self._forks == _forks:
            self._session.interrupt()

    def iterdump(self, **options: Any) -> Any:
        session, dump = self._current(), _iterdump(self, **options)
        if self.execute(_NEEDS_KEYS_OFF).fetchall():  # a row may precede its parent
            dump = (line for part in (["PRAGMA foreign_keys=OFF;"], dump,
                                      ["PRAGMA foreign_keys=ON;"]) for line in part)
        return with_types(session, dump) if isinstance(session, LocalSession) else dump

    # What needs SQLite in this process

    def _local(self, what: str, *, in_any_thread: bool = False) -> LocalSession:
        session = self._current(in_any_thread=in_any_thread)
        if not isinstance(session, LocalSession):
            raise NotSupportedError(f"{what} is not available on a kiln:// address, because the "
                                    "statements run on a node")
        return session

    def _register(self, key: object, add: Callable[[LocalSession], None]) -> None:
        if not (self._skips_functions and self._target.kind == "address"):
            add(self._local("a Python function or collation"))
            self._settings[key] = lambda self: add(self._local("a Python function"))

    def create_function(self, name: str, narg: int, func: Any, *,
                        deterministic: bool = False) -> None:
        self._register((name.lower(), narg), lambda session: session.add_function(
            "function", name, narg, func, deterministic))

    def create_aggregate(self, name: str, n_arg: int, aggregate_class: Any) -> None:
        self._register((name.lower(), n_arg), lambda session: session.add_function(
            "aggregate", name, n_arg, aggregate_class))

    def create_window_function(self, name: str, num_params: int, aggregate_class: Any, /) -> None:
        self._register((name.lower(), num_params), lambda session: session.add_function(
            "window", name, num_params, aggregate_class))

    def create_collation(self, name: str, callback: Any, /) -> None:
        self._register(name.lower(), lambda session: session.add_collation(name, callback))

    def set_progress_handler(self, progress_handler: Callable[[], object] | None, n: int) -> None:
        """Call the handler about once for each `n` instructions.  A true result interrupts."""
        self._local("a progress handler").set_progress(progress_handler, n)
        self._settings[None] = lambda self: self.set_progress_handler(progress_handler, n)

    @property
    def total_changes(self) -> int:
        return self._local("total_changes", in_any_thread=True).handle.total_changes

    def getlimit(self, category: int, /) -> int:
        if isinstance(self._current(), RemoteSession) and category in LIMITS:
            return LIMITS[category]
        return self.setlimit(category, -1)

    def setlimit(self, category: int, limit: int, /) -> int:
        before = self._local("a limit").handle.limit(category, max(min(limit, 2**31 - 1), -1))
        if before < 0:
            raise ProgrammingError("'category' is out of bounds")
        if limit >= 0:
            self._settings[category] = lambda self: self.setlimit(category, limit)
        return before


accelerator.connection_methods(Connection)
for _names, _remedy in (
        ("backup serialize deserialize", "; use kiln.Database.backup() or copy()"),
        ("blobopen set_authorizer set_trace_callback enable_load_extension load_extension "
         "getconfig setconfig", "")):
    for _name in _names.split():
        setattr(Connection, _name, _refusal(_name, _remedy))


def connect(database: _library.Path | Database, timeout: float = 5.0, detect_types: int = 0,
            isolation_level: str | None = "", check_same_thread: bool = True,
            factory: type[Connection] = Connection, cached_statements: int = 128,
            uri: bool = False, **keywords: Any) -> Connection:
    """Connect, as sqlite3.connect() does.

    database: a directory; ":memory:"; "kiln://host:port/name"; or an open kiln.Database, such as
        that of a node in this program.  A missing database is created, unless an address or a
        "file:" URI ends with "?mode=rw" or "?mode=ro".
    timeout: seconds to wait for the writer lock.
    keywords: autocommit, as in Python 3.12.  sqlite_defaults=True, or by its second name
        flexible_types=True, selects the dialect of kiln.sqlite3, in which new tables take any
        value and "word" may be a text.  cache_bytes is as in kiln.open(), and applies
        to all connections to the database.  For a directory also secret, as in kiln.open().  For an
        address user, password, tls_ca, tls_cert and tls_key, as in kiln.connect().
    """
    if isinstance(factory, type) and not issubclass(factory, Connection):
        raise TypeError("factory must be a subclass of kiln.dbapi.Connection")
    return factory(database, timeout=timeout, detect_types=detect_types,
                   isolation_level=isolation_level, check_same_thread=check_same_thread,
                   cached_statements=cached_statements, uri=uri, **keywords)
