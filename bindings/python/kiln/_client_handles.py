# SPDX-License-Identifier: Apache-2.0
"""The lifetimes of native clients, and of their SQL cursors, loaders and watchers.

1. A handle is freed once it is closed, no call uses it, and its children have been freed.  So an
   iterator or a loader keeps working after Client.close().
2. end() does not wait for the children.  It closes them too, and cancels the calls in progress.  A
   database ends its attached clients before it closes, and the exit ends those of directories.
3. The handles take no lock, so a finalizer, a signal handler or a fork may occur at any point.  A
   call registers itself and then checks `ended`; a close sets `ended` and then checks the calls.
4. A forked child forgets all pointers without using them.
5. A loader with unflushed writes is not collected, because `pending_flush` refers to it.  Whatever
   ends it flushes it first, and no finalizer has to.
"""
import contextlib
import ctypes as ct
import os
import threading
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from . import _native as c
from ._finalizer import finalized
from ._handles import NO_POLL, DbHandle, call_is_canceled
from ._library import CanceledError, StateError, interrupts, lib

Result = TypeVar("Result")

_FORKED = "cannot use a client that was opened before a fork; connect in the child instead"
_clients: "set[Handle]" = set()
_cancellations: dict[int, threading.Event] = {}  # by thread


class Handle:
    """A native client or, with a `parent`, one of its cursors or loaders."""

    def __init__(self, what: str, free: Callable[[ct.c_void_p], object],
                 parent: "Handle | None" = None, *, database: DbHandle | None = None,
                 in_process: bool = False) -> None:
        self.what, self.parent, self.pointer = what, parent, ct.c_void_p()
        self.database: DbHandle | None = parent.database if parent else database
        self.in_process: bool = parent.in_process if parent else in_process
        self.ended = ""  # why calls are refused
        self.canceled = False
        self.stop: ct.c_uint32 | None = None  # of a watcher: setting it ends the wait
        self.pending_flush: Callable[[], None] | None = None  # of a loader (rule 5)
        self._free: Callable[[ct.c_void_p], object] | None = free
        self._calls: dict[object, int] = {}  # the thread of each
        self._children: set[Handle] = set()
        self._siblings: set[Handle] = parent._children if parent else _clients
        self._siblings.add(self)
        if database is not None:
            database.end_clients, database.flush_loaders = _end_clients, flush_loaders
            database.before_write()

    def check(self) -> None:
        if self.ended:
            raise StateError(self.ended)

    def call(self, function: Callable[..., Result], *arguments: object) -> Result:
        """function(pointer, *arguments), during which the handle is not freed."""
        token, me = object(), threading.get_ident()
        # The main thread always has a callback.  A daemon thread that waits for a node gets none,
        # because it could still be called after the interpreter has shut down.
        polls = not interrupts.start() and (self.in_process or me in _cancellations)
        try:
            self._calls[token] = me
            if self.ended:
                raise StateError(self.ended)
            if polls:
                lib.kiln_interrupt_set(_POLL, None)
            if self.database is None:
                return function(self.pointer, *arguments)
            return self.database.call(lambda _: function(self.pointer, *arguments))
        finally:
            self._calls.pop(token, None)
            if polls:
                lib.kiln_interrupt_set(NO_POLL, None)
            if self.ended:
                self._settle()

    def call_canceled_by(self, event: threading.Event, function: Callable[..., Result],
                         *arguments: object) -> Result:
        """call() inside canceled_by(event), without the cost of a context manager."""
        me = threading.get_ident()
        outer = _cancellations.get(me)
        try:
            _cancellations[me] = event
            return self.call(function, *arguments)
        finally:
            if outer is None:
                _cancellations.pop(me, None)
            else:
                _cancellations[me] = outer

    def direct(self) -> tuple[object, ...]:
        """What accelerator_remote.c needs to do the work of call_canceled_by() on this thread."""
        assert self.database is None
        return (self, self.pointer, self._calls, _cancellations, threading.get_ident(),
                None if interrupts.start() else _POLL)

    def close(self) -> None:
        self.ended = self.ended or f"the {self.what} is closed"
        self._settle()

    def end(self, reason: str) -> None:
        """Close it with its children, and cancel their calls.  The last of those frees it."""
        self.ended, self.canceled = self.ended or reason, True
        if self.stop is not None:
            self.stop.value = 1
        for child in list(self._children):
            child.end(reason)
        self._settle()

    def end_watchers(self) -> None:
        """They would never finish."""
        for child in list(self._children):
            if child.stop is not None:
                child.end(self.ended)

    def flush_loaders(self) -> None:
        """The error of one does not keep the others from being flushed."""
        with contextlib.ExitStack() as stack:
            for child in list(self._children):
                if flush := child.pending_flush:
                    stack.callback(flush)

    def _settle(self) -> None:
        if not self.ended or self._calls or self._children:
            return
        token, me = object(), threading.get_ident()
        calls = self.database.calls if self.database else {}  # its close must not wait for itself
        free, self._free = self._free, None
        if free is None:
            return
        try:
            calls[token] = me
            free(self.pointer)
        finally:
            try:
                self._siblings.discard(self)
            finally:
                calls.pop(token, None)
        if self.parent is not None:
            self.parent._settle()

    def _family(self) -> list["Handle"]:
        return [self, *self._children]


@finalized
class Owner:
    """Closes a handle when the last public object that uses it is collected."""

    def __init__(self, handle: Handle, kept: object) -> None:
        self.handle, self._kept = handle, kept  # the Database, or the parent's Owner

    def __del__(self) -> None:
        self.handle.close()


def _is_canceled(context: object = None) -> bool:
    me = threading.get_ident()
    return (me in _cancellations and _cancellations[me].is_set()) or any(
        handle.canceled and me in list(handle._calls.values())
        for client in list(_clients) if client.canceled for handle in client._family())


def _poll_main_thread() -> None:
    if _is_canceled() or call_is_canceled():
        raise CanceledError("the database is being closed")


_POLL = c.kiln_interrupt_set_interrupted(_is_canceled)
interrupts.poll = _poll_main_thread


@contextlib.contextmanager
def canceled_by(event: threading.Event) -> Iterator[None]:
    """Within the block, setting `event` cancels this thread's calls of clients."""
    try:
        _cancellations[threading.get_ident()] = event
        yield
    finally:
        del _cancellations[threading.get_ident()]


def flush_loaders(database: DbHandle | None = None) -> None:
    """Those of the clients that are attached to a database, or else of all clients."""
    with contextlib.ExitStack() as stack:
        for client in list(_clients):
            if database is None or client.database is database:
                stack.callback(client.flush_loaders)


def _end_clients(database: DbHandle) -> bool:
    """End the clients that are attached to a database, and return whether all have been freed."""
    for client in list(_clients):
        if client.database is database:
            client.end(database.ended)
    return all(client.database is not database for client in list(_clients))


def close_directories(patience: float) -> None:
    """At the exit, so that the next open has no log to replay."""
    deadline = time.monotonic() + patience
    while clients := [each for each in list(_clients) if each.in_process and not each.database]:
        for client in clients:
            client.end("the process is exiting")
        if time.monotonic() > deadline:
            return
        time.sleep(0.001)


def _forget_all() -> None:
    for client in list(_clients):
        for handle in client._family():
            handle.ended, handle._free, handle.pending_flush = _FORKED, None, None
    _clients.clear()
    _cancellations.clear()


os.register_at_fork(after_in_child=_forget_all)
