# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="empty-body"
"""Who owns the library's pointers, and when they may be used.

1. A pointer lives in one handle.  The library writes it there itself, and it is taken out in the
   statement before the call that frees it, so that no exception leaves one dangling or lost.
2. Handles form a tree that holds no public object: open databases, their transactions, and the
   cursors and records of those.  A database ends its transactions first.  A transaction ends
   itself first, so that an exception never leaves it open without its cursors and records.  The
   finalizer of a public object only ends its handle, so the collector may take them in any order.
3. A transaction's pointers are looked at and used under its lock and with `busy` set.  Other
   threads wait; a signal handler, finalizer or callback that comes in between on the same thread
   is refused.  One may come behind any call, so what was seen before `busy` was set means nothing.
4. A database's pointer is used by threads that are listed in `calls`.  The close sets `closing`,
   which refuses new calls and cancels long ones, aborts each transaction between two of its calls,
   and frees the pointer when both `calls` and the transactions are gone.  A shelved database
   (kiln_shelf.h) keeps `closing` set.
5. No Python code runs on the library's threads or under its locks (kiln_inbox).
6. The child of a fork forgets all pointers without touching them.
7. Iterators that the program gets are generators, which refuse a second caller.  itertools.chain
   would free the generator that the first caller is still running.  Python functions are not
   given to map(), which takes a StopIteration in them for the end and leaves a list too short.
8. A wait in the library blocks every greenlet of its thread.  So a greenlet that needs what another
   greenlet holds waits in Python, where the patched time.sleep() lets the holder run.
9. Shared opens of one directory have one writer lock, so they also have one `Writers`.
"""
import ctypes as ct
import functools
import gc
import os
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable
from typing import Any, NoReturn, TypeVar, cast

from . import _native as c
from ._accelerate import accelerated
from ._library import StateError, TimedOutError, check, interrupts, lib, milliseconds
from ._sql_state import DatabaseState

Method = TypeVar("Method", bound=Callable[..., Any])
Result = TypeVar("Result")

_BUSY = "cannot use a transaction from inside one of its own calls"
_FORKED = "cannot use a database that was opened before a fork; open it in the child instead"
GREENLET_POLL = 0.001  # seconds
databases: "set[DbHandle]" = set()


class Writers:
    """This process's open write transactions on a database, and the waiting greenlets."""

    def __init__(self) -> None:
        self.open: set[Any] = set()
        self.greenlets: deque[object] = deque()  # rule 8


_writers = weakref.WeakValueDictionary[tuple[int, int], Writers]()  # by device and inode (rule 9)


class Child:
    """A cursor or a record of the library; it goes with its transaction at the latest."""

    def __init__(self, txn: "TxnHandle", free: Any) -> None:
        self.pointer, self.free = ct.c_void_p(), free
        while txn.dropped:
            txn.dropped.pop().close(txn)
        txn.children.add(self)

    def close(self, txn: "TxnHandle") -> None:
        pointer, self.pointer.value = self.pointer.value, None
        self.free(pointer)
        txn.children.discard(self)


@accelerated
class TxnFields:
    """The part of TxnHandle that accelerator_txn.c implements."""
    db: "DbHandle"
    write: bool
    pointer: ct.c_void_p
    lock: Any
    busy: int  # the thread that is inside of a call
    is_taken: bool  # by the database's close or by a fork: no further call begins
    children: set[Child]
    leases: set[Child]  # SQL statements, which end before the transaction
    dropped: list[Child]  # by finalizers, which may run inside of any call
    loops: dict[Child, int]  # over records, with their container; 0: any
    scans: dict[Child, Callable[[int, list[bytes]], bool]]  # will it meet these keys?
    changes: int  # grows whenever what an iterator has read ahead may be stale
    changes_at_end: int

    def __init__(self, db: "DbHandle", write: bool, /) -> None: ...

    def forget_lock(self) -> None: ...

    def begin(self, kind: int, durability: int, timeout_ms: int, /) -> None:
        """Begin the transaction, and list it in its database.  After an error, call end()."""

    def run(self, writes: bool, function: Callable[..., Result], arguments: tuple[Any, ...],
            keywords: dict[str, Any], /) -> Result:
        """Call the function as one call of the transaction (rule 3)."""

    def end(self, last: Callable[[], None] | None = None, /) -> None:
        """Call `last`, which may commit or roll back, and then abort whatever is still open."""


class TxnHandle(TxnFields):
    ended = "the transaction has ended"
    thread: threading.Thread  # of a writer; under gevent, one for each greenlet
    native_thread: int

    def refuse(self) -> NoReturn:
        raise StateError(_BUSY if self.busy else self.ended)

    def pause(self) -> None:
        """Wait a moment for a call that has begun without the lock (accelerator_txn.h)."""
        time.sleep(GREENLET_POLL)

    def forget(self) -> None:
        """In the child of a fork (rule 6)."""
        for child in self.children:
            child.pointer.value = None
        self.pointer.value, self.busy = None, 0
        self.changes += 1
        self.forget_lock()

    def begin_writer(self, kind: int, durability: int, timeout: float | None) -> None:
        if kind == c.KILN_WRITE:
            self.thread, self.native_thread = threading.current_thread(), threading.get_native_id()
            self.db.writers.open.add(self)
        self.db.long_call(lambda _: self.begin(kind, durability, milliseconds(timeout)))

    def begin_with(self, function: Callable[[ct.c_void_p, Any], int]) -> int:
        """Begin a reader by another call, which gets the database and the place for the result."""
        def attempt(db: ct.c_void_p) -> int:
            try:
                return function(db, ct.byref(self.pointer))
            finally:
                if self.pointer:
                    self.db.transactions.add(self)
        return self.db.call(attempt)

    # The accelerator calls the next two from end(), and the others are its argument.
    def end_leases(self) -> None:
        for lease in list(self.leases):
            lease.close(self)

    def tidy(self) -> None:
        for child in list(self.children):
            child.close(self)
        self.db.writers.open.discard(self)

    def commit(self, receipt_out: ct.c_void_p | None = None) -> None:
        if self.is_taken or not self.pointer:
            raise StateError(self.ended)
        if receipt_out is None:
            self.commit_pointer()
        else:
            self.commit_pointer_async(receipt_out)

    def commit_pointer(self) -> None:
        pointer, self.pointer.value = self.pointer.value, None
        check(lib.kiln_txn_commit(pointer))

    def commit_pointer_async(self, receipt_out: ct.c_void_p) -> None:
        pointer, self.pointer.value = self.pointer.value, None
        check(lib.kiln_txn_commit_async(pointer, ct.byref(receipt_out)))

    def roll_back(self) -> None:
        """Unlike an abort, it reports the failure of a commit that the writer has read."""
        if self.write and self.pointer and not self.is_taken:
            pointer, self.pointer.value = self.pointer.value, None
            check(lib.kiln_txn_rollback(pointer))


def _guard(method: Method, writes: bool) -> Method:
    @functools.wraps(method)
    def guarded(*arguments: Any, **keywords: Any) -> Any:
        return arguments[0]._handle.run(writes, method, arguments, keywords)
    return cast(Method, guarded)


def reading(method: Method) -> Method:
    """For methods that use the pointers of `self._handle` (rule 3)."""
    return _guard(method, False)


def writing(method: Method) -> Method:
    """The same, where the method changes what the transaction sees."""
    return _guard(method, True)


def call_is_canceled(context: object = None) -> bool:
    """Whether this thread is in a call of a shared database that is being closed."""
    me = threading.get_ident()
    return any(db.closing and db.shared and me in list(db.calls.values()) for db in list(databases))


_POLL = c.kiln_interrupt_set_interrupted(call_is_canceled)
NO_POLL = c.kiln_interrupt_set_interrupted(0)


class DbHandle:
    def __init__(self) -> None:
        self.pointer = ct.c_void_p()
        self.lock = threading.RLock()  # among those who close
        self.closing = self.is_shelved = False
        self.ended = "the database is closed"
        self.calls: dict[object, int] = {}  # the thread of each
        self.transactions: set[Any] = set()  # TxnHandles, and the sessions of kiln.dbapi
        self.writers = Writers()
        self.shared = False  # its calls may wait for another process or node
        self.wakers: set[Callable[[], None]] = set()  # the close calls them (_commit_wait.py)
        self.sql = DatabaseState()
        self.end_clients: Callable[[DbHandle], bool] = lambda db: True  # _client_handles.py
        self.flush_loaders: Callable[[DbHandle], None] = lambda db: None  # the same
        self.place: tuple[int, bytes, bool] | None = None  # native thread, absolute path, read-only
        self.archive_dir: bytes | None = None  # the library reads it until the close
        self.close_pointer = lib.kiln_close
        self.before_write: Callable[[], None] = lambda: None  # it may be called many times
        self.after_close: Callable[[], None] = lambda: None

    def refuse(self) -> NoReturn:
        raise StateError(self.ended)

    def join_writers(self, directory: bytes) -> None:
        status = os.stat(directory)
        self.writers = _writers.setdefault((status.st_dev, status.st_ino), self.writers)

    def call(self, function: Callable[..., Result], *arguments: object) -> Result:
        """function(pointer, *arguments), while the database cannot be closed (rule 4)."""
        token = object()
        try:
            self.calls[token] = threading.get_ident()
            if self.closing or not self.pointer:
                self.refuse()
            return function(self.pointer, *arguments)
        finally:
            self.calls.pop(token, None)

    def long_call(self, function: Callable[..., Result], *arguments: object) -> Result:
        """call(), during which the main thread's signal handlers run.

        A close cannot end another process's transaction, so it cancels a wait for one.
        """
        self.before_write()
        interrupts.start()
        if not self.shared or interrupts._thread == threading.get_native_id():
            return self.call(function, *arguments)
        try:
            lib.kiln_interrupt_set(_POLL, None)
            return self.call(function, *arguments)
        finally:
            lib.kiln_interrupt_set(NO_POLL, None)

    def _thread_writes(self) -> bool:
        return any(txn.pointer and txn.thread is threading.current_thread()
                   for txn in list(self.writers.open))

    def refuse_own_writer(self, may_wait: bool = False) -> None:
        if not self.writers.open or not self._thread_writes():
            return
        gc.collect()  # Ctrl-C at the end of a `with` block can leave its transaction in a cycle
        if not may_wait and self._thread_writes():
            raise StateError("deadlock: this call needs the writer lock, which this thread "
                             "holds; commit or abort its write transaction first")

    def _greenlet_writes(self) -> bool:
        return any(txn.pointer and txn.thread is not threading.current_thread()
                   and txn.native_thread == threading.get_native_id() and txn.thread.is_alive()
                   for txn in list(self.writers.open))

    def await_greenlets(self, timeout: float | None = None) -> float | None:
        """Wait, in order, until no other greenlet of this thread writes; return the time left."""
        self.before_write()
        greenlets = self.writers.greenlets
        if not greenlets and not (self.writers.open and self._greenlet_writes()):
            return timeout
        token, begun = object(), time.monotonic()
        try:
            greenlets.append(token)
            while greenlets[0] is not token or self._greenlet_writes():
                if timeout is not None and time.monotonic() - begun >= timeout:
                    raise TimedOutError(f"the writer lock was not free within {timeout} s")
                time.sleep(GREENLET_POLL)
        finally:
            if token in greenlets:
                greenlets.remove(token)
        return None if timeout is None else max(timeout - (time.monotonic() - begun), 0)

    def prepare_to_write(self) -> None:
        """For the calls that take the writer lock themselves."""
        self.refuse_own_writer()
        self.await_greenlets()

    def shelve(self, idle_session: object) -> bool:
        """As kiln_shelve.  It refuses if anything else uses the database."""
        with self.lock:
            if self.closing or not self.pointer:
                return False
            try:
                self.closing = True
                if not self.calls and self.transactions <= {idle_session}:
                    self.is_shelved = lib.kiln_shelve(self.pointer)
            finally:
                self.closing = self.is_shelved
            return self.is_shelved

    def unshelve(self) -> bool:
        """As kiln_unshelve.  The exit may have closed the database."""
        with self.lock:
            if not self.is_shelved or not lib.kiln_unshelve(self.pointer):
                return False
            self.closing = self.is_shelved = False
            return True

    def close(self, patience: float = float("inf")) -> None:
        me, deadline = threading.get_ident(), time.monotonic() + patience
        if self.pointer and (me in list(self.calls.values())
                             or any(txn.busy == me for txn in list(self.transactions))):
            raise StateError("cannot close a database from inside one of its own calls")
        with self.lock:
            if self.closing and not self.is_shelved:
                return  # a signal handler or a finalizer has interrupted the close
            try:
                self.closing, self.is_shelved = True, False
                while self.pointer and not self._quiet():
                    if time.monotonic() > deadline:
                        return
                    time.sleep(0.001)
                self.sql.close()
                pointer, self.pointer.value = self.pointer.value, None
                status = self.close_pointer(pointer) if pointer else c.KILN_OK
                if status == c.KILN_STATE:
                    self.pointer.value = pointer
                check(status)
            finally:
                self.closing = False
                if not self.pointer and self in databases:
                    databases.discard(self)
                    for wake in list(self.wakers):
                        wake()
                    self.after_close()

    def _quiet(self) -> bool:
        for txn in list(self.transactions):
            txn.ended, txn.is_taken = self.ended, True
            if not txn.busy:
                txn.end()
        return self.end_clients(self) and not self.calls and not self.transactions


def _forget_all() -> None:
    for db in databases:
        for txn in db.transactions:
            txn.ended, txn.is_taken = _FORKED, True
            txn.forget()
        db.sql = DatabaseState()
        db.pointer.value, db.lock, db.ended = None, threading.RLock(), _FORKED
    databases.clear()
    _writers.clear()


os.register_at_fork(after_in_child=_forget_all)
