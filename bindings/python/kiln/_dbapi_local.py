# SPDX-License-Identifier: Apache-2.0
"""kiln.dbapi on a database in this process: a session of libkiln-sql, which owns its transactions.

The session's handle counts as a transaction of the database, so the rules of _handles.py apply: the
database's close ends it, and a forked child forgets it.

Many programs connect for each request.  So the close of a directory's last connection *shelves* the
database if the library allows that (kiln_shelf.h): it releases all files, and keeps the memory.  A
session that has only run queries stays with it.  The next connection with the same `Traits` takes
both, unless the files have changed.
"""
import contextlib
import ctypes as ct
import functools
import operator
import os
import sqlite3
import stat
import sys
import threading
import weakref
from collections.abc import Callable, Iterator
from typing import NamedTuple

from . import _database
from . import _native as c
from ._database import Database, Durability
from ._dbapi_session import failure, translated
from ._export import Export
from ._finalizer import finalized
from ._handles import DbHandle
from ._library import Error, as_name, as_path, interrupts, lib, milliseconds
from ._secret import Secret
from ._session import MISUSE, Session
from ._sqlite3_trace import expanded

# kiln evaluates these itself, so a replacement would apply only under some query plans.
_OWN_FUNCTIONS, _OWN_COLLATIONS = {"like", "glob", "match", "count"}, {"binary", "nocase", "rtrim"}
_LEVELS = {Durability.FULL: 2, Durability.OS: 1, Durability.LAZY: 0}  # of PRAGMA synchronous

# The last reference to a Database closes it.  A directory is known by its device and inode.
# Connections share it only if they have the same secret, so that a wrong one is always refused.
_open = weakref.WeakValueDictionary[object, Database]()
_open_lock = threading.RLock()
# The stamp that a database's secret had when its passphrase was last accepted.
_accepted = weakref.WeakKeyDictionary[Database, int]()

_SHELF_MAX = 4  # databases
_shelf: "dict[Traits, _Shelved]" = {}  # the oldest first; guarded by _open_lock


class Traits(NamedTuple):
    """What an open of a directory and its session depend on, without a secret or cache_bytes."""
    path: str
    mode: str
    timeout: float
    cached: int
    detect_types: int
    switches: tuple[str, ...]  # the pragmas that connect() sets
    log_level: int


class _Shelved(NamedTuple):
    database: Database
    handle: "_SessionHandle | None"


def log_level() -> int:
    return max(_database._LOGGER.getEffectiveLevel(), _database._LOGGER.manager.disable + 1)


def _after_fork() -> None:
    global _open_lock
    _open_lock = threading.RLock()
    _open.clear()
    _shelf.clear()


os.register_at_fork(after_in_child=_after_fork)


def _shared(key: Callable[[], object], opener: Callable[[], Database]) -> Database:
    if _open:
        with _open_lock, contextlib.suppress(OSError, KeyError):
            if not (database := _open[key()]).closed:
                database._connections += 1
                return database
    database = opener()
    with _open_lock:
        other = _open.get(name := key())
        if other is not None and not other.closed:
            other._connections += 1
            return other
        _open[name] = database
        database._connections, database._name = 1, name
    return database


def _is_last_connection(database: Database) -> bool:
    """Count the close of a connection.  After True, no other one can get the database."""
    with _open_lock:
        database._connections -= 1
        if database._connections > 0:
            return False
        if _open.get(database._name) is database:
            del _open[database._name]
    return True


def _replace_empty_file(path: str) -> bool:
    """Programs create such a file to reserve the name.  A private one gives a private directory."""
    try:
        status = os.stat(path)
        if not stat.S_ISREG(status.st_mode) or status.st_size > 0 or not os.access(path, os.W_OK):
            return False
        os.unlink(path := os.path.realpath(path))
        os.mkdir(path, 0o777 if status.st_mode & stat.S_IROTH else 0o700)
    except OSError:  # the open reports it, unless another process has replaced the file
        return False
    return True


def open_directory(path: str, mode: str, timeout: float, secret: Secret | None,
                   cache_bytes: int) -> Database:
    """The secret must be the current one, even if another connection has the database open."""
    opened = None

    def key() -> object:
        status = os.stat(path)
        return status.st_dev, status.st_ino, mode == "ro", secret

    def opener() -> Database:
        nonlocal opened
        creates = (mode != "ro" and _replace_empty_file(path)) or mode == "rwc"
        opened = _database.open(path, shared=True, create=creates, readonly=mode == "ro",
                                wait=timeout, secret=secret, cache_bytes=cache_bytes)
        return opened

    # Only a passphrase is slow to check.  A key file or a function may give another key each time.
    is_slow = secret is not None and secret._kind == "passphrase" and secret._fallback is None
    stamp = lib.kiln_secret_stamp(as_path(path)) if is_slow else 0
    database = _shared(key, opener)
    if secret is not None and opened is None and stamp != _accepted.get(database):
        _database.open(path, secondary=True, secret=secret).close()  # it reads the current header
    if stamp != 0:
        _accepted[database] = stamp
    return database


def open_memory(name: str | None, secret: Secret | None) -> Database:
    """A database without a name is private."""
    opener = functools.partial(_database.open, secret=secret)
    return opener() if name is None else _shared(lambda: (name, secret), opener)


class _SessionHandle(Session):
    """It has the part of TxnHandle's interface that a DbHandle uses."""
    owner: "weakref.ref[LocalSession]"  # while it traces

    def __init__(self, db: DbHandle, timeout: float) -> None:
        self.db, self._timeout = db, timeout
        self.ended = "Cannot operate on a closed database."
        self.thread, self.native_thread = threading.current_thread(), 0

    @property
    def pointer(self) -> bool:
        return self.is_open

    @property
    def busy(self) -> int:
        return threading.get_ident() if self.holder == "self" else int(self.holder == "other")

    def end(self) -> None:
        self.close()
        self.db.transactions.discard(self)

    def forget(self) -> None:
        """The accelerator notices a fork itself."""

    def _error(self, status: int, message: str | None, code: int) -> Exception:
        if code == MISUSE:
            return sqlite3.ProgrammingError(message or self.ended)
        return failure(status, message or "", code)

    def _trace(self, text: str, values: tuple[object, ...]) -> None:
        """As in sqlite3, an error of the callback does not fail the statement."""
        if (owner := self.owner()) is not None and owner.tracer is not None:
            statement = expanded(text.lstrip(), values)
            with contextlib.suppress(Exception):
                owner.tracer(statement)

    def _before_write(self) -> None:
        """A wait in the library would block the greenlet that holds the writer lock."""
        if self not in self.db.writers.open:
            try:
                self.db.await_greenlets(self._timeout)
            except Error as error:
                raise translated(error) from None
        self.thread, self.native_thread = threading.current_thread(), threading.get_native_id()


@finalized
class LocalSession:
    """It owns the handle, and the callbacks that the handle borrows.

    The database refers to the handle.  If that owned a callback which refers to the connection,
    the connection would never be collected.
    """
    tracer: Callable[[str], object] | None = None

    def __init__(self, database: Database, timeout: float, readonly: bool, cached: int,
                 traits: Traits | None = None, shelved: _SessionHandle | None = None) -> None:
        """With `traits`, its close may shelve the database."""
        self.handle = handle = shelved or _SessionHandle(database._handle, timeout)
        self.database: Database | None = database
        self._traits = traits
        self._callbacks: dict[object, object] = {}
        self.idle_options: dict[int, bool] = {}  # see _sqlite3_config.py
        flags = c.KILN_SQL_READONLY if readonly else 0

        def open_session(db: ct.c_void_p) -> None:
            handle.db.transactions.add(handle)
            handle.open(db, flags, milliseconds(timeout), int(min(cached, sys.maxsize)))

        if shelved is None:
            handle.db.call(open_session)
        if database._durability != Durability.FULL:
            self._report_durability(database)

    def __del__(self) -> None:
        if hasattr(self, "handle"):  # a signal can interrupt __init__
            self.handle.end()

    @classmethod
    def unshelve(cls, traits: Traits) -> "LocalSession | None":
        with _open_lock:
            shelved = _shelf.get(traits)
            if shelved is None or shelved.database._name in _open:
                return None
            database, handle = _shelf.pop(traits)
        if not database._handle.unshelve():
            database.close()
            return None
        interrupts.start()
        with _open_lock:
            _open.setdefault(database._name, database)
            database._connections += 1
        return cls(database, traits.timeout, traits.mode == "ro", traits.cached, traits, handle)

    def close(self) -> None:
        database, traits = self.database, self._traits
        if database is None or traits is None or not self.handle.is_open:
            self.handle.end()
        else:
            self._shelve(database, traits)
        self.database = None

    def _shelve(self, database: Database, traits: Traits) -> None:
        """End the session.  A database that is not shelved is closed by its last reference."""
        db, spare = database._handle, _SessionHandle(database._handle, traits.timeout)
        try:
            db.transactions.add(spare)
            has_spare = spare.adopt(self.handle)
            self.handle.end()
            if not _is_last_connection(database):
                return
            if database._inbox is None or not database._inbox.is_quiet() or not db.shelve(spare):
                with _open_lock:  # another reference may keep it open
                    _open.setdefault(database._name, database)
                return
            with _open_lock:
                dropped = [_shelf.pop(traits, None)]  # they are closed without the lock
                if len(_shelf) == _SHELF_MAX:
                    dropped.append(_shelf.pop(next(iter(_shelf))))
                _shelf[traits] = _Shelved(database, spare if has_spare else None)
        finally:
            if not (db.is_shelved and spare.is_open):
                spare.end()

    @property
    def in_transaction(self) -> bool:
        if not self.handle.is_open:
            raise sqlite3.ProgrammingError(self.handle.ended)
        return self.handle.in_transaction

    @property
    def has_written(self) -> bool:
        return self.database is not None and self.handle in self.database._handle.writers.open

    def interrupt(self) -> None:
        self.handle.interrupt()

    def recall(self, export: Export, text: str) -> None:
        self.handle.db.call(export.recall, text, False)

    def set_progress(self, handler: Callable[[], object] | None, steps: int) -> None:
        self.handle.set_progress(self._callbacks, handler, steps)

    def set_tracer(self, tracer: Callable[[str], object] | None) -> None:
        self.tracer, self.handle.owner = tracer, weakref.ref(self)
        self.handle.traces = tracer is not None

    @contextlib.contextmanager
    def untraced(self) -> Iterator[None]:
        """For the statements that the program has not written."""
        self.handle.traces = False
        try:
            yield
        finally:
            self.handle.traces = self.tracer is not None

    def number(self, text: str) -> int:
        with self.untraced():
            return int(self.handle.query(text, ()).fetch()[0][0])

    def correct_synchronous(self) -> None:
        """Without SQLite's defaults, a level below FULL leaves the database's own in force."""
        if self.database is None or self.in_transaction or self.number("PRAGMA sqlite_defaults"):
            return
        if self.number("PRAGMA synchronous") < _LEVELS[Durability.FULL]:
            self._report_durability(self.database)

    def _report_durability(self, database: Database) -> None:
        with self.untraced():
            self.handle.query(f"PRAGMA synchronous = {_LEVELS[database._durability]}", ())

    def add_function(self, kind: str, name: str, count: int, entry: object,
                     deterministic: bool = False) -> None:
        """`kind` is "function", "aggregate" or "window".  An entry of None removes it."""
        if name.lower() in _OWN_FUNCTIONS or name.lower().startswith("kiln_"):
            raise sqlite3.NotSupportedError(f"cannot replace {name}(), which kiln evaluates itself")
        encoded, count = as_name(name), max(min(count, 1 << 16), -2)
        # As in SQLite, only the case of ASCII letters is ignored.
        self.handle.create_function(self._callbacks, (encoded.lower(), operator.index(count)), kind,
                                    encoded, count, deterministic, entry)

    def add_collation(self, name: str, entry: object) -> None:
        if entry is not None and not callable(entry):
            raise TypeError("parameter must be callable")
        if (name.lower() in _OWN_COLLATIONS or name.lower().startswith("kiln_")
                or lib.kiln_transform_find(as_name(name), ct.byref(ct.c_uint32())) == c.KILN_OK):
            raise sqlite3.NotSupportedError(
                f"cannot replace the collation {name}, which kiln's indexes use")
        self.handle.create_collation(self._callbacks, as_name(name).lower(), as_name(name), entry)
