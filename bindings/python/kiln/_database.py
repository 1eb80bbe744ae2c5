# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="empty-body"
"""Databases and transactions."""
import contextlib
import ctypes as ct
import enum
import logging
import math
import os
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from datetime import timedelta
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, Any, BinaryIO, Self, TypeVar

from . import _native as c
from ._accelerate import accelerated
from ._backup import BackupInfo, write_backup
from ._collections import Collection, members
from ._commit_wait import wait_for_commit
from ._compression import Compression, measure
from ._dictionary import Dictionary, Type, as_type, by_name
from ._events import Event, Inbox
from ._exit import watch_forked_child
from ._feed import feed_limits
from ._finalizer import finalized
from ._handles import GREENLET_POLL, DbHandle, TxnHandle, databases, reading, writing
from ._indexes import Index, Part
from ._library import (Callbacks, CanceledError, ConflictError, CorruptError, NotFoundError, Path,
                       Progress, ReadOnlyError, StateError, address, as_name, as_path, check,
                       decode, found, interrupts, lib, milliseconds, number, sized, unsigned)
from ._load_files import Loaded, LoadOption, LoadProgress, Paths
from ._receipts import Receipt
from ._records import Container
from ._secret import Secret, native_secret
from ._sql import AFTER_VACUUM, Parameters, Rows, run_query, run_simple, run_sql
from ._sql_text import text_of

if TYPE_CHECKING:
    from ._watch import Watcher

_T = TypeVar("_T")
_SLICE_MS = 200  # a wait looks so often for signals and for the close


class Durability(enum.IntEnum):
    """What a commit has promised when it returns."""
    FULL = c.KILN_FULL  # it is on stable storage
    OS = c.KILN_OS  # it survives the process, but not the machine
    LAZY = c.KILN_LAZY  # it is flushed in the background within `lazy_ms`


_LOGGER = logging.getLogger("kiln")
_NO_SECRET = contextlib.nullcontext()
_TUNING = frozenset((
    "page_bytes", "cache_bytes", "lazy_ms", "rfl_segment_bytes", "rfl_bytes_max", "dirty_bytes_max",
    "checkpoint_ms", "io_depth", "recovery_ms", "memory_bytes_max", "slow_txn_ms", "reader_age_ms",
    "space_low_bytes", "merge_threads"))


def tune(options: c.kiln_options, tuning: dict[str, int], function: str) -> c.kiln_options:
    for name, value in tuning.items():
        if name not in _TUNING:
            raise TypeError(f"{function}() got an unexpected keyword argument {name!r}")
        setattr(options, name, unsigned(value, 8 * getattr(c.kiln_options, name).size))
    return options


def _await_greenlet_close(place: tuple[int, bytes, bool], wait: float | None) -> float | None:
    """Rule 8 of _handles.py, for a database that this thread has open; return the time left."""
    if isinstance(time.sleep, BuiltinFunctionType):  # not patched: there are no greenlets
        return wait
    begun = time.monotonic()
    real = os.path.realpath(place[1])

    def excludes(other: tuple[int, bytes, bool] | None) -> bool:  # readers share a database
        return (other is not None and other[0] == place[0] and not (other[2] and place[2])
                and os.path.realpath(other[1]) == real)

    while (any(excludes(db.place) for db in list(databases))
           and (wait is None or time.monotonic() - begun < wait)):
        time.sleep(GREENLET_POLL)
    return None if wait is None else max(wait - (time.monotonic() - begun), 0)


_IN_MEMORY: Any = object()


def open(path: Path = _IN_MEMORY, *, create: bool = True, exclusive: bool = False,
         shared: bool = False, readonly: bool = False, secondary: bool = False,
         durability: Durability = Durability.FULL, secret: Secret | None = None,
         wait: float | None = 0, rfl_dir: Path | None = None, archive_dir: Path | None = None,
         logger: logging.Logger | None = None, on_event: Callable[[Event], object] | None = None,
         flags: int = 0, **tuning: int) -> "Database":
    """Open the database in a directory, or without a path a new one in memory.

    create, exclusive: make it if it is missing; ExistsError if it is not.
    shared: other processes may read and write it too.  Each opens it after its fork.
    readonly: write nothing.  secondary: read the last checkpoint beside a process that writes.
    secret: a new database is encrypted with it, and an encrypted one needs it (BadSecretError).
    wait: seconds to wait while others have it open (None: forever), before InUseError.  Opens
        that wait are served in order.
    rfl_dir: where the log of a new database lives.  archive_dir: where full segments are copied.
    logger: gets the library's messages, at the level that it has now; the default is "kiln".
    on_event: gets each Event.  Both are called by a thread of their own and may use the database.
    flags: further bits of kiln_options.flags.
    tuning: page_bytes, cache_bytes, lazy_ms, rfl_segment_bytes, rfl_bytes_max, dirty_bytes_max,
        checkpoint_ms, io_depth, recovery_ms, memory_bytes_max, slow_txn_ms, reader_age_ms,
        space_low_bytes and merge_threads, as in kiln(3).
    """
    if path is None:  # probably a setting that is missing
        raise TypeError("the path is None; for a database in memory, call open() without a path")
    directory = None if path is _IN_MEMORY else path
    options = sized(c.kiln_options, durability=Durability(durability), rfl_dir=as_path(rfl_dir))
    tune(options, tuning, "open")
    options.flags = unsigned(flags, 32) | sum(flag for flag, is_set in (
        (c.KILN_MEMORY, directory is None), (c.KILN_EXCLUSIVE, exclusive), (c.KILN_SHARED, shared),
        (c.KILN_CREATE, create and not (readonly or secondary)),
        (c.KILN_OPEN_READONLY, readonly), (c.KILN_SECONDARY, secondary)) if is_set)
    handle = DbHandle()
    handle.shared = bool(options.flags & c.KILN_SHARED)
    if archive_dir is not None:
        handle.archive_dir = os.path.abspath(as_path(archive_dir) or b"")
        options.archive = ct.cast(lib.kiln_archive_to_dir, c.kiln_options_archive)
        options.archive_context = address(handle.archive_dir)

    options.wait_ms, place, name = milliseconds(wait), None, as_path(directory)
    if name is not None and not secondary:
        absolute = name if name.startswith(b"/") else os.path.join(os.getcwdb(), name)
        place = threading.get_native_id(), absolute, readonly
        if not handle.shared:
            options.wait_ms = milliseconds(_await_greenlet_close(place, wait))

    watch_forked_child()
    interrupts.start()
    inbox = Inbox(options, logger or _LOGGER, on_event,
                  defers=(handle.shared or directory is None) and logger is None and on_event is None)
    database = Database(handle, directory, inbox)
    database._durability = Durability(durability)
    try:
        with (_NO_SECRET if secret is None else native_secret(secret)) as options.secret:
            check(lib.kiln_open(name, ct.byref(options), ct.byref(handle.pointer)))
        inbox.start_if_needed()
        handle.place = place
        if place is not None and not readonly:
            handle.join_writers(place[1])
    except BaseException:
        database.close()
        raise
    return database


def remove(path: Path, *, rfl_dir: Path | None = None) -> None:
    """Remove a database that is not open, also a damaged one; a log elsewhere only if named."""
    options = sized(c.kiln_options, rfl_dir=as_path(rfl_dir))
    check(lib.kiln_remove(as_path(path) or b"", ct.byref(options)))


def cache_limit(size: int) -> None:
    """Set the cache that all databases of this process share: it replaces the default, and the
    cache_bytes of every open database.  Without it, the largest cache_bytes of those applies."""
    check(lib.kiln_cache_limit(unsigned(size)))


@accelerated
def _reader_begin(database: "Database", db: DbHandle, transaction_class: "type[Transaction]",
                  handle_class: type[TxnHandle], /) -> "Transaction": ...


@finalized
class _Closer:
    """It closes a collected Database, after the weak references to that have been cleared."""

    def __init__(self, handle: DbHandle) -> None:
        self._handle = handle

    def __del__(self) -> None:
        if self._handle in databases:
            self._handle.close()


class Database:
    """An open database, made by open().  Any number of threads may use it.

    Where a method takes `progress`, that is called with (done, total) on the caller's thread.  An
    exception in it, or a KeyboardInterrupt, cancels the work and is raised by the method.
    """
    _durability = Durability.FULL
    _transaction_class: "type[Transaction]"  # set below that class
    _handle_class = TxnHandle
    # If kiln.dbapi has opened it: the connections that are not closed, and its key there.
    _connections = 0
    _name: object = None

    def __init__(self, handle: DbHandle, path: Path | None, inbox: Inbox | None) -> None:
        self._handle, self.path, self._inbox = handle, path, inbox
        if inbox is not None:
            handle.before_write, handle.after_close = inbox.start, inbox.end
        self._closer = _Closer(handle)
        databases.add(handle)

    def __repr__(self) -> str:
        return f"<kiln.Database {self.path or 'in memory'!r}{', closed' if self.closed else ''}>"

    @property
    def closed(self) -> bool:
        """Whether it is closed, as it is in the child of a fork."""
        return not self._handle.pointer

    def close(self) -> None:
        """Abort the open transactions, write a checkpoint and close; a second call does nothing.

        Calls of other threads are waited for, and long ones are canceled.  The loaders of attached
        clients are flushed first.
        """
        try:
            self._handle.flush_loaders(self._handle)
        finally:
            self._handle.close()
        if self._inbox is not None:
            self._inbox.drain()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __reduce__(self) -> Any:
        raise TypeError("a database cannot be copied or pickled")

    def read(self, *, label: str | None = None) -> "Transaction":
        """Begin a transaction that keeps seeing the newest commit, and blocks nobody.

        `label` is its name in events and in `kiln stat`.
        """
        transaction = _reader_begin(self, self._handle, self._transaction_class, self._handle_class)
        if label is not None:
            try:
                transaction._label(label)
            except BaseException:
                transaction.abort()
                raise
        return transaction

    def write(self, *, timeout: float | None = None, durability: Durability | None = None,
              label: str | None = None) -> "Transaction":
        """Begin the one transaction that writes, waiting `timeout` seconds at most for the turn.

        Without a timeout it is a StateError if this thread has begun the one that is open.
        """
        self._handle.refuse_own_writer(may_wait=timeout is not None)
        timeout = self._handle.await_greenlets(timeout)
        level = Durability(durability) if durability else 0
        return self._begin(True, label, TxnHandle.begin_writer, c.KILN_WRITE, level, timeout)

    def write_concurrent(self, function: "Callable[[Transaction], _T]", *,
                         timeout: float | None = None, durability: Durability | None = None,
                         label: str | None = None) -> _T:
        """Call the function in a transaction that holds no lock, commit, and return its result.

        If another commit has changed what the function has read, it is called again.  After three
        conflicts it runs under the writer lock.  An exception aborts the transaction.
        To await the commit, let the function end with `return txn.commit_async()`.
        It can use the keys of existing collections; records and SQL raise UnsupportedError.
        `timeout` limits each wait for the writer lock.
        """
        level = Durability(durability) if durability else 0
        for _ in range(c.KILN_CONFLICTS_MAX):
            attempt = _Attempt(self._handle, timeout)
            try:
                with self._begin(True, label, TxnHandle.begin_writer, c.KILN_CONCURRENT, level,
                                 timeout) as transaction:
                    transaction._attempt = attempt
                    result = function(transaction)
                    if transaction._txn:
                        transaction.commit()
                    return result
            except ConflictError:
                if not attempt.has_lost:
                    raise
        with self.write(timeout=timeout, durability=durability, label=label) as transaction:
            return function(transaction)

    def sql(self, text: str, parameters: Parameters = ()) -> Rows:
        """Run SQL in a transaction of its own; the arguments are those of Transaction.sql().

        A write has committed when this returns.  A read holds its snapshot until its rows are
        exhausted, closed or collected.  A text that is only VACUUM runs outside a transaction.
        """
        parsed = text_of(text)
        if not parsed.writes:
            if (rows := run_query(self, parsed, parameters)) is not None:
                return rows
            if parsed.traits & c.KILN_SQL_IS_VACUUM:
                self._handle.prepare_to_write()
                check(self._handle.long_call(lib.kiln_vacuum, c.kiln_vacuum_progress(0), None))
                parsed = text_of(AFTER_VACUUM)
            return run_sql(self.read(), parsed, parameters, owns=True)
        if parsed.traits & c.KILN_SQL_IS_CONDITIONAL:
            with contextlib.suppress(ReadOnlyError):
                return run_sql(self.read(), parsed, parameters, owns=True)
        with self.write() as transaction:
            return (run_simple(transaction, parsed, parameters)
                    or run_sql(transaction, parsed, parameters, owns=False))

    def _begin(self, write: bool, label: str | None, begin: Callable[..., None],
               *arguments: object) -> "Transaction":
        """`begin` gets the new handle and the arguments."""
        transaction = self._transaction_class(self, self._handle_class(self._handle, write))
        try:
            begin(transaction._handle, *arguments)
            if label is not None:
                transaction._label(label)
        except BaseException:
            transaction._handle.end()
            raise
        return transaction

    def _progress(self, callbacks: Callbacks, progress: Progress | None, prototype: Any) -> Any:
        def tell(done: int, total: int) -> None:
            if self._handle.closing:
                raise CanceledError("the database is being closed")
            if progress is not None:
                progress(done, total)
        return callbacks.wrap(prototype, tell)

    def checkpoint(self) -> None:
        """Write what is committed to the data file now, where secondaries see it."""
        check(self._handle.long_call(lib.kiln_checkpoint))

    def refresh(self) -> None:
        """Move a secondary to the writer's last checkpoint now, not a moment later."""
        check(self._handle.call(lib.kiln_refresh))

    def archive_now(self) -> None:
        """Copy all that is committed into `archive_dir`, so that a restore can reach it."""
        self._handle.prepare_to_write()
        check(self._handle.long_call(lib.kiln_archive_now))

    def stat(self) -> dict[str, Any]:
        """The counters of kiln_stat by their names; see kiln_monitor(3)."""
        stat = sized(c.kiln_stat)
        check(self._handle.call(lib.kiln_stat_get, ct.byref(stat)))
        return members(stat)

    def check(self, *, pages_only: bool = False, progress: Progress | None = None) -> None:
        """Verify everything; the notes of a CorruptError have the findings.

        `pages_only` leaves out the comparison of records and indexes, which takes longest.
        """
        callbacks, findings = Callbacks(), list[bytes]()
        options = sized(
            c.kiln_check_options, flags=c.KILN_CHECK_PAGES if pages_only else 0,
            finding=callbacks.wrap(c.kiln_check_options_finding, findings.append),
            progress=self._progress(callbacks, progress, c.kiln_check_options_progress))
        try:
            callbacks.check(self._handle.call(lib.kiln_check, ct.byref(options)))
        except CorruptError as error:
            for finding in findings:
                error.add_note(decode(finding))
            raise

    def settle(self, *, progress: Progress | None = None) -> None:
        """Merge the layers of every collection now, instead of when reads have paid for it."""
        self._handle.prepare_to_write()
        callbacks = Callbacks()
        callbacks.check(self._handle.long_call(
            lib.kiln_settle, self._progress(callbacks, progress, c.kiln_settle_progress), None))

    def compact(self, *, progress: Progress | None = None) -> None:
        """Give free space back to the file system, while others read and write."""
        self._handle.prepare_to_write()
        callbacks = Callbacks()
        callbacks.check(self._handle.long_call(
            lib.kiln_compact, self._progress(callbacks, progress, c.kiln_compact_progress), None))

    def erase(self, *, progress: Progress | None = None) -> None:
        """Compact, and erase deleted data from all files of the database."""
        self._handle.prepare_to_write()
        callbacks = Callbacks()
        callbacks.check(self._handle.long_call(
            lib.kiln_erase, self._progress(callbacks, progress, c.kiln_erase_progress), None))

    def warm(self, size: int = 0, *, progress: Progress | None = None) -> None:
        """Read up to `size` bytes into the cache; with 0 as much as there is room for."""
        callbacks = Callbacks()
        callbacks.check(self._handle.call(
            lib.kiln_warm, unsigned(size),
            self._progress(callbacks, progress, c.kiln_warm_progress), None))

    def backup(self, target: Path | BinaryIO, *, since: Path | None = None, compression: int = 0,
               bytes_per_second: int = 0, urgent: bool = False,
               progress: Progress | None = None) -> BackupInfo:
        """Write a backup to a new file or an open one, while others read and write.

        since: an earlier backup; this one then has only the pages which that lacks.
        compression: a level of zlib, 1 to 9.  bytes_per_second: how fast the database is read.
        urgent: it does not rest for durable commits, and may take all of the device.
        """
        callbacks = Callbacks()
        options = sized(c.kiln_backup_options, descriptor=-1, compression=unsigned(compression, 32),
                        bytes_per_second=unsigned(bytes_per_second),
                        flags=c.KILN_BACKUP_URGENT if urgent else 0,
                        progress=self._progress(callbacks, progress,
                                                c.kiln_backup_options_progress))
        return self._handle.long_call(
            lambda db: write_backup(db, options, callbacks, target, since))

    def copy(self, path: Path, *, page_bytes: int = 0, secret: Secret | None = None,
             decrypt: bool = False, progress: Progress | None = None) -> None:
        """Write the newest commit into a new database, in full pages; also of one in memory.

        The copy is encrypted as this database is, unless it gets a `secret` or `decrypt` is set.
        """
        callbacks = Callbacks()
        options = sized(c.kiln_copy_options, page_bytes=unsigned(page_bytes, 32),
                        flags=c.KILN_COPY_DECRYPTED if decrypt else 0,
                        progress=self._progress(callbacks, progress, c.kiln_copy_options_progress))
        with native_secret(secret) as options.secret:
            callbacks.check(
                self._handle.call(lib.kiln_copy, as_path(path) or b"", ct.byref(options)))

    def change_secret(self, secret: Secret) -> None:
        """Replace the secret of an encrypted database, while others read and write.

        After an error or a crash, one of the two secrets opens it.  Backups keep the old one.
        """
        if secret is None:
            raise TypeError("change_secret() needs a kiln.Secret; copy() can decrypt a database")
        self._handle.prepare_to_write()
        with native_secret(secret) as native:
            check(self._handle.long_call(lib.kiln_secret_change, native))

    def wait_for_commit(self, seen: int, *, timeout: float | None = None) -> None:
        """Wait until the database has changed since the reader whose `id` was `seen`.

        The commit may come from any thread, process or replica.  It raises TimedOutError after
        `timeout` seconds, and StateError when the database is closed.
        """
        wait_for_commit(self._handle, seen, timeout)

    def watch(self, *sources: str, position: str | None = None, snapshot: bool = False,
              old: bool = False, wait: float | None = None) -> "Watcher":
        """As Client.watch()."""
        from ._client import connect  # that module imports this one
        client = connect(self)
        try:
            return client.watch(*sources, position=position, snapshot=snapshot, old=old, wait=wait)
        finally:
            client._handle.close()  # it is freed with the watcher

    def load_files(self, container: str, paths: Paths, *,
                   progress: Callable[[LoadProgress], object] | None = None,
                   **options: LoadOption) -> Loaded:
        """As Client.load_files().  It runs transactions of its own."""
        from ._client import connect  # that module imports this one
        with connect(self) as client:
            return client.load_files(container, paths, progress=progress, **options)

    def wait_for_index(self, name: str, *, timeout: float | None = None,
                       progress: Progress | None = None) -> None:
        """Wait until an index that is built in the background is ready, or raise its failure."""
        self._handle.refuse_own_writer()
        timeout = self._handle.await_greenlets(timeout)
        with self.read() as transaction:
            index = transaction.index(name)._number
        callbacks = Callbacks()
        callbacks.check(self._handle.call(
            lib.kiln_index_wait, index, milliseconds(timeout),
            self._progress(callbacks, progress, c.kiln_index_wait_progress), None))

    def wait_for_tasks(self, *, timeout: float | None = None) -> None:
        """Wait until no build, drop, sweep or compression is left in the background."""
        self._handle.refuse_own_writer()
        timeout = self._handle.await_greenlets(timeout)
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        while True:
            left_ms = milliseconds(max(deadline - time.monotonic(), 0))
            status = self._handle.call(lib.kiln_tasks_wait, min(left_ms, _SLICE_MS))
            if status != c.KILN_TIMEOUT or left_ms <= _SLICE_MS:
                return check(status)


class _Attempt:
    """The commit of a concurrent transaction.  It waits for the writer lock, as write() does."""

    def __init__(self, db: DbHandle, timeout: float | None) -> None:
        self._db, self._timeout = db, timeout
        self.has_lost = False

    def commit(self, txn: TxnHandle, receipt_out: ct.c_void_p | None) -> None:
        try:
            if txn.changes:  # otherwise it has only read, and takes no lock
                self._db.refuse_own_writer(may_wait=self._timeout is not None)
                self._db.await_greenlets(self._timeout)
            self._db.long_call(lambda _: txn.end(lambda: txn.commit(receipt_out)))
        except ConflictError:
            self.has_lost = True
            raise
        finally:
            txn.end()


@accelerated
class TransactionFields:
    """The part of Transaction that accelerator_transaction.c implements."""
    database: Database
    _handle: TxnHandle
    _txn: ct.c_void_p

    def __init__(self, database: Database, handle: TxnHandle, /) -> None: ...

    def __del__(self) -> None: ...

    def __enter__(self) -> Self: ...

    def __exit__(self, kind: object, /, *exception: object) -> None: ...

    def collection(self, name: str, *, create: bool = False) -> Collection: ...

    def _container_open(self, name: str, create: bool, /) -> int: ...


@finalized
class Transaction(TransactionFields):
    """A transaction, made by Database.read() or write().

    `with` commits it, or aborts it after an exception; one that is collected is aborted.  What it
    has given out (collections, containers, indexes, cursors, iterators) raises StateError after
    its end.  Threads that share it take turns, call by call.
    """
    _fields: Dictionary | None = None
    _may_have_lost = False  # a collection, container or index that it has given out
    _savepoints: tuple[object, ...] = ()  # those that are open, the outermost first
    _attempt: _Attempt | None = None  # of write_concurrent()

    @property
    def _dictionary(self) -> Dictionary:
        if self._fields is None:
            self._fields = Dictionary(self._handle)
        return self._fields

    def _exit_writer(self, kind: object) -> None:
        handle = self._handle
        if kind is None:
            # An end by the program is fine; one by the database's close must not pass for a commit.
            handle.end(handle.commit if self._txn or handle.is_taken else None)
        else:
            is_error = isinstance(kind, type) and issubclass(kind, Exception)
            handle.end(handle.roll_back if is_error else None)

    def __reduce__(self) -> Any:
        raise TypeError("a transaction cannot be copied or pickled")

    def commit(self) -> None:
        """Commit.  The transaction has ended then, also after an error."""
        self._commit(None)

    def _commit(self, receipt_out: ct.c_void_p | None) -> None:
        if self._attempt is not None and self._txn:
            self._attempt.commit(self._handle, receipt_out)
        else:
            self._handle.end(lambda: self._handle.commit(receipt_out))

    def commit_async(self) -> Receipt:
        """Commit, but return before the sync.  Wait for the receipt, or `await` it.

        The next writer sees the commit at once, and readers when the receipt has its result.
        """
        receipt = Receipt(self._handle.db)
        self._commit(receipt._pointer)
        return receipt

    @reading
    def clone(self) -> "Transaction":
        """Another reader of the same snapshot, for another thread.  Each ends on its own."""
        return self.database._begin(False, None, lambda txn: check(txn.begin_with(
            lambda _, txn_out: int(lib.kiln_txn_clone(self._txn, txn_out)))))

    def abort(self) -> None:
        """Drop all changes; after the end this does nothing.

        It raises if a writer has read a commit that then fails.
        """
        self._handle.end(self._handle.roll_back)

    @property
    def id(self) -> int:
        """The number of the snapshot that it reads, which grows with every commit."""
        return self._id()

    @reading
    def _id(self) -> int:
        return int(lib.kiln_txn_id(self._txn))

    @reading
    def _label(self, label: str) -> None:
        check(lib.kiln_txn_label(self._txn, as_name(label)))

    def _jump(self) -> None:
        self._dictionary.forget()
        self._may_have_lost = True
        self._handle.changes += 1

    @reading
    def renew(self) -> None:
        """Move a read transaction to the newest commit.

        Its iterators go on there, behind what they have read ahead.
        """
        self._jump()
        self._handle.end_leases()
        check(lib.kiln_txn_renew(self._txn))

    def sql(self, text: str, parameters: Parameters = ()) -> Rows:
        """Run SQL in this transaction.  If it fails, it has changed nothing.

        `parameters` is a sequence for `?`, or a mapping for `:name`.  A text without parameters may
        have several statements, and the result is that of the last.  A reader fetches its rows in
        batches while they are iterated; a writer fetches all at once.
        """
        parsed = text_of(text)
        if self._handle.write and (rows := run_simple(self, parsed, parameters)) is not None:
            return rows
        changes = self._handle.write and parsed.writes
        several = changes and len(parsed.statements) > 1
        try:
            with self.savepoint() if several else contextlib.nullcontext():
                return run_sql(self, parsed, parameters, owns=False)
        finally:
            if changes:
                self._jump()

    @reading
    def flush(self) -> None:
        """Judge the unique indexes now, not at the commit; after ExistsError it goes on."""
        check(lib.kiln_records_flush(self._txn))

    @contextlib.contextmanager
    def savepoint(self) -> Iterator[None]:
        """For `with`: an exception undoes what the block has changed, and is raised further.

        Its end is also that of savepoints that were set after it, by a generator or a task that
        waits.  Their blocks raise StateError when they are left.
        """
        mark = object()
        self._set_savepoint(mark)
        try:
            yield
        except BaseException as error:
            if self._txn and (mark in self._savepoints or not isinstance(error, GeneratorExit)):
                self._end_savepoint(mark, False)
            raise
        if self._txn:
            self._end_savepoint(mark, True)

    # In these two no call, behind which a signal could raise, parts the list from the library's.
    @reading
    def _set_savepoint(self, mark: object) -> None:
        self._savepoints += (mark,)
        if status := lib.kiln_savepoint(self._txn):
            self._savepoints = self._savepoints[:-1]
            check(status)

    @reading
    def _end_savepoint(self, mark: object, keep: bool) -> None:
        if mark not in self._savepoints:
            raise StateError("the savepoint has already ended, together with an enclosing one")
        if not keep:
            self._jump()
        end = lib.kiln_savepoint_release if keep else lib.kiln_savepoint_rollback
        while mark in self._savepoints:
            self._savepoints = self._savepoints[:-1]
            check(end(self._txn))

    def container(self, name: str, *, create: bool = False) -> Container:
        """The container of this name: NotFoundError, unless it is there or is to be made."""
        # As with a collection, a reader that would create one is content when it is there.
        return Container(self, self._container_open(name, create and self._handle.write), name)

    @reading
    def index(self, name: str) -> Index:
        """The index of this name."""
        return Index(self, by_name(lib.kiln_index_find, self._txn, name), name)

    @writing
    def define_index(self, name: str, container: str | None, parts: Sequence[str | Part], *,
                     unique: bool = False, background: bool = False) -> Index:
        """Define an index of a container (None: of all); to do the same again is no error.

        It is built at once, or with `background` behind the commit: Database.wait_for_index().
        """
        if isinstance(parts, str):
            raise TypeError("parts must be a sequence of field names, not a string")
        paths: list[object] = []
        fields = self._fields_of(container)
        made = [self._part(fields, Part(part) if isinstance(part, str) else part, paths)
                for part in parts]
        array = (c.kiln_index_part * len(made))(*made)
        options = sized(
            c.kiln_index_options, name=as_name(name), parts=ct.addressof(array),
            part_count=len(array),
            container=self._container_number(container),
            flags=(c.KILN_UNIQUE if unique else 0) | (c.KILN_BACKGROUND if background else 0))
        interrupts.start()
        index = number(lib.kiln_index_define, self._txn, ct.byref(options), kind=ct.c_uint32)
        return Index(self, index, name)

    def _fields_of(self, container: str | None) -> Dictionary:
        return self._dictionary.of(self._container_number(container))

    def _container_number(self, name: str | None) -> int:
        return 0 if name is None else by_name(lib.kiln_container_find, self._txn, name)

    def _part(self, fields: Dictionary, part: Part, paths: list[object]) -> c.kiln_index_part:
        *groups, name = (part.path,) if isinstance(part.path, str) else part.path
        if part.type is not None:
            fields.define(name, as_type(part.type), c.KILN_FIELD_INFERRED)
        path = (ct.c_uint32 * len(groups))(*(fields.find(each, {})[0] for each in groups))
        paths.append(path)
        transform = 0 if part.transform is None else number(
            lib.kiln_transform_find, as_name(part.transform), kind=ct.c_uint32)
        return c.kiln_index_part(field=fields.find(name)[0], path=ct.addressof(path),
                                 path_count=len(path),
                                 flags=(c.KILN_DESCENDING if part.descending else 0)
                                 | (c.KILN_REQUIRED if part.required else 0) | transform)

    @writing
    def define_field(self, name: str, kind: Type | type, *, container: str | None = None) -> None:
        """Define a field before its first value: a shared one, or one local to `container`."""
        self._fields_of(container).define(name, as_type(kind),
                                          0 if container is None else c.KILN_FIELD_LOCAL)

    def _field_to_change(self, name: str, container: str | None) -> int:
        field, _ = self._fields_of(container).find(name)
        if container is not None and not self._dictionary.describe(field).container:
            raise NotFoundError(f"the field {name!r} is shared, not local to {container!r}")
        self._dictionary.forget()
        return field

    @writing
    def rename_field(self, name: str, new_name: str, *, container: str | None = None) -> None:
        """Rename a shared field, or one local to `container`; no record is touched."""
        check(lib.kiln_field_rename(self._txn, self._field_to_change(name, container),
                                    as_name(new_name)))

    @writing
    def drop_field(self, name: str, *, container: str | None = None) -> None:
        """Remove a shared field, or one local to `container`, from all records."""
        check(lib.kiln_field_drop(self._txn, self._field_to_change(name, container)))

    @reading
    def compression(self, *, exact: bool = False) -> Compression:
        """The sum over all collections and containers that are compressed or being converted."""
        return measure(lib.kiln_coll_compression, self._txn, 0, exact)

    @writing
    def accept_clock(self) -> None:
        """Declare that the system clock is right, so that expiry follows its jump at once."""
        check(lib.kiln_expiry_accept_clock(self._txn))

    @writing
    def feed_keep(self, age: float | timedelta | None = None, size: int | None = None) -> None:
        """Limit the change feed to an age in seconds, and a size in bytes.  None keeps a limit."""
        check(lib.kiln_feed_keep(self._txn, *feed_limits(age, size)))

    @reading
    def collections(self) -> list[str]:
        """The names of all collections."""
        names, coll = [], ct.c_uint32()
        buffer = ct.create_string_buffer(c.KILN_COLLECTION_NAME_MAX + 1)
        while found(lib.kiln_coll_next(self._txn, coll.value, buffer, len(buffer), ct.byref(coll))):
            names.append(decode(buffer.value))
        return [name for name in names if name != "kiln.loads"]  # the command's progress

    @reading
    def _each(self, function: Any, prototype: Any, kind: Any) -> list[Any]:
        callbacks, infos = Callbacks(), []

        def each(info: int) -> None:
            infos.append(kind.from_buffer_copy(kind.from_address(info)))

        callbacks.check(function(self._txn, callbacks.wrap(prototype, each), None))
        return infos

    def containers(self) -> list[str]:
        """The names of all containers."""
        infos = self._each(lib.kiln_container_each, c.kiln_container_each_each,
                           c.kiln_container_info)
        return [decode(info.name) for info in infos]

    def indexes(self) -> list[str]:
        """The names of all indexes."""
        infos = self._each(lib.kiln_index_each, c.kiln_index_each_each, c.kiln_index_info)
        return [decode(info.name) for info in infos]

    @reading
    def _owner(self, container: str | None) -> int:
        return self._container_number(container)

    def fields(self, container: str | None = None) -> dict[str, Type]:
        """The names and types of the shared fields, or of those that `container` sees."""
        owners = 0, self._owner(container)
        infos = self._each(lib.kiln_field_each, c.kiln_field_each_each, c.kiln_field_info)
        return {decode(info.name): Type(info.type)
                for owner in owners for info in infos if info.container == owner}


Database._transaction_class = Transaction
