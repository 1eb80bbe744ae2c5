# SPDX-License-Identifier: Apache-2.0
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
   and frees the pointer when both `calls` and the transactions are gone.
5. No Python code runs on the library's threads or under its locks (kiln_inbox).
6. The child of a fork forgets all pointers without touching them.
7. Iterators that the program gets are generators, which refuse a second caller.  itertools.chain
   would free the generator that the first caller is still running.  Python functions are not
   given to map(), which takes a StopIteration in them for the end and leaves a list too short.
"""
import atexit
import contextlib
import ctypes as ct
import functools
import os
import threading
import time
from collections.abc import Callable
from typing import Any, TypeVar, cast

from . import _native as c
from ._library import StateError, check, lib

Method = TypeVar("Method", bound=Callable[..., Any])
Result = TypeVar("Result")

_EXIT_PATIENCE = 5.0  # seconds that the exit waits for the calls of daemon threads
_BUSY = "the transaction is inside of another call"
_FORKED = "the database stays with the process that opened it: open another after a fork"
databases: "set[DbHandle]" = set()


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


class TxnHandle:
    def __init__(self, db: "DbHandle", write: bool) -> None:
        self.db, self.write = db, write
        self.pointer = ct.c_void_p()
        self.lock = threading.RLock()
        self.busy = 0  # the thread that is inside of a call
        self.ended = "the transaction has ended"
        self.is_taken = False  # by the database's close or by a fork: no further call begins
        self.thread = threading.current_thread()
        self.children: set[Child] = set()
        self.dropped: list[Child] = []  # by finalizers, which may run inside of any call
        self.loops: dict[Child, int] = {}  # over records, with their container; 0: any
        self.scans: dict[Child, Callable[[int, list[bytes]], bool]] = {}  # will it meet these keys?
        self.changes = 0  # grows whenever what an iterator has read ahead may be stale

    def end(self, commit: bool = False) -> None:
        me = threading.get_ident()
        with self.lock:
            if self.busy:
                raise StateError(_BUSY)
            try:
                self.busy = me
                self.changes += 1
                pointer, self.pointer.value = self.pointer.value, None
                if commit and pointer and not self.is_taken:
                    return check(lib.kiln_txn_commit(pointer))
                lib.kiln_txn_abort(pointer)
                if commit:
                    raise StateError(self.ended)
            finally:
                try:
                    for child in list(self.children):
                        child.close(self)
                    self.db.transactions.discard(self)
                finally:
                    self.busy = 0


def _guard(method: Method, changes: int) -> Method:
    @functools.wraps(method)
    def guarded(self: Any, /, *arguments: Any, **keywords: Any) -> Any:
        txn, me = self._handle, threading.get_ident()
        with txn.lock:
            if txn.busy:
                raise StateError(_BUSY)
            try:
                txn.busy = me
                if txn.is_taken or not txn.pointer:
                    raise StateError(txn.ended)
                txn.changes += changes
                return method(self, *arguments, **keywords)
            finally:
                txn.busy = 0
    return cast(Method, guarded)


def reading(method: Method) -> Method:
    """For methods that use the pointers of `self._handle` (rule 3)."""
    return _guard(method, 0)


def writing(method: Method) -> Method:
    """The same, where the method changes what the transaction sees."""
    return _guard(method, 1)


class DbHandle:
    def __init__(self) -> None:
        self.pointer = ct.c_void_p()
        self.lock = threading.RLock()  # among those who close
        self.closing = False
        self.ended = "the database is closed"
        self.calls: dict[object, int] = {}  # the thread of each
        self.transactions: set[TxnHandle] = set()
        self.archive_dir: bytes | None = None  # the library reads it until the close
        self.after_close: Callable[[], None] = lambda: None

    def call(self, function: Callable[..., Result], *arguments: object) -> Result:
        """function(pointer, *arguments), while the database cannot be closed (rule 4)."""
        token = object()
        try:
            self.calls[token] = threading.get_ident()
            if self.closing or not self.pointer:
                raise StateError(self.ended)
            return function(self.pointer, *arguments)
        finally:
            self.calls.pop(token, None)

    def refuse_own_writer(self) -> None:
        for txn in list(self.transactions):
            if txn.write and txn.pointer and txn.thread is threading.current_thread():
                raise StateError("this thread would wait for its own write transaction")

    def close(self, patience: float = float("inf")) -> None:
        me, deadline = threading.get_ident(), time.monotonic() + patience
        if self.pointer and (me in list(self.calls.values())
                             or any(txn.busy == me for txn in list(self.transactions))):
            raise StateError("the database cannot be closed inside of one of its calls")
        with self.lock:
            if self.closing:  # a signal handler or a finalizer has interrupted the close
                return
            try:
                self.closing = True
                while self.pointer and not self._quiet():
                    if time.monotonic() > deadline:
                        return
                    time.sleep(0.001)
                pointer, self.pointer.value = self.pointer.value, None
                status = lib.kiln_close(pointer) if pointer else c.KILN_OK
                if status == c.KILN_STATE:
                    self.pointer.value = pointer
                check(status)
            finally:
                self.closing = False
                if not self.pointer and self in databases:
                    databases.discard(self)
                    self.after_close()

    def _quiet(self) -> bool:
        for txn in list(self.transactions):
            txn.ended, txn.is_taken = self.ended, True
            if not txn.busy:
                txn.end()
        return not self.calls and not self.transactions


def _forget_all() -> None:
    for db in databases:
        for txn in db.transactions:
            for child in txn.children:
                child.pointer.value = None
            txn.pointer.value, txn.lock, txn.busy, txn.ended = None, threading.RLock(), 0, _FORKED
            txn.is_taken = True
        db.pointer.value, db.lock, db.ended = None, threading.RLock(), _FORKED
    databases.clear()


def _close_all() -> None:
    with contextlib.ExitStack() as stack:  # the error of one does not keep the others open
        for db in list(databases):
            if db.pointer:  # else a daemon thread is still opening it, with its inbox
                stack.callback(db.close, _EXIT_PATIENCE)


os.register_at_fork(after_in_child=_forget_all)
atexit.register(_close_all)
