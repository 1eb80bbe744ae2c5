# SPDX-License-Identifier: Apache-2.0
"""The library's messages and events, delivered by a thread of Python's."""
import ctypes as ct
import enum
import logging
import os
import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass

from . import _native as c
from ._library import FOREVER, check, decode, lib

_LEVELS = {c.KILN_LOG_DEBUG: logging.DEBUG, c.KILN_LOG_INFO: logging.INFO,
           c.KILN_LOG_WARNING: logging.WARNING, c.KILN_LOG_ERROR: logging.ERROR}
_GREENLET_POLL = 0.05  # seconds
_PATIENCE = 5.0  # seconds that a close waits for the last messages to be handled


class EventKind(enum.IntEnum):
    """What has happened; kiln_monitor(3) tells which members of Event each kind sets."""
    CHECKPOINT_BEGIN = c.KILN_EVENT_CHECKPOINT_BEGIN
    CHECKPOINT_END = c.KILN_EVENT_CHECKPOINT_END
    THROTTLE_BEGIN = c.KILN_EVENT_THROTTLE_BEGIN
    THROTTLE_END = c.KILN_EVENT_THROTTLE_END
    READER_OLD = c.KILN_EVENT_READER_OLD
    ARCHIVED = c.KILN_EVENT_ARCHIVED
    SPACE_LOW = c.KILN_EVENT_SPACE_LOW
    FAILED = c.KILN_EVENT_FAILED
    SLOW_TXN = c.KILN_EVENT_SLOW_TXN
    ARCHIVE_FAILED = c.KILN_EVENT_ARCHIVE_FAILED
    LEADER = c.KILN_EVENT_LEADER


@dataclass(frozen=True)
class Event:
    """What `on_event` of open() is told.  `kind` compares equal to an EventKind."""
    kind: int
    text: str
    name: str
    status: int
    txn_id: int
    bytes: int
    seconds: float


class Inbox:
    """A kiln_inbox and the thread that empties it.  It holds no reference to the database.

    With `defers`, the thread starts only with start() or start_if_needed().  If it never does,
    end() delivers the messages.
    """

    def __init__(self, options: c.kiln_options, logger: logging.Logger,
                 on_event: Callable[[Event], object] | None, defers: bool = False) -> None:
        self._pointer, self._process = ct.c_void_p(), os.getpid()
        self._logger, self._on_event = logger, on_event
        self._users = [True, False]  # the thread and the database; who leaves last frees it
        self._unclaimed = {"delivery": True}  # start() or end() takes it, in one step
        self._event, self._level = ct.POINTER(c.kiln_event)(), ct.c_int()  # taken, not delivered
        self._thread: threading.Thread | None = None
        self._ended: threading.Event | None = None
        check(lib.kiln_inbox_new(ct.byref(options), ct.byref(self._pointer)))
        for ours, level in _LEVELS.items():
            if ours == c.KILN_LOG_ERROR or logger.isEnabledFor(level):
                options.log_level = ours
                break
        if not defers:
            self.start()

    def start(self) -> None:
        # An interpreter that is ending may refuse a new thread, or never run it.
        if (not self._unclaimed or sys.is_finalizing() or self._process != os.getpid()
                or not self._unclaimed.pop("delivery", False)):
            return
        self._ended = threading.Event()
        thread = threading.Thread(target=self._run, args=[threading.get_native_id()],
                                  name="kiln-inbox", daemon=True)
        try:
            thread.start()
            self._thread = thread
        except RuntimeError:
            self._unclaimed["delivery"] = True
            if threading.main_thread().is_alive():
                raise

    def start_if_needed(self) -> None:
        """Before another thread has the database: start if a message is waiting."""
        if self._unclaimed and self._take(0) == c.KILN_OK:
            self.start()

    def is_quiet(self) -> bool:
        """While no other thread has the database: there is neither a thread nor a message."""
        return bool(self._unclaimed) and not self._event and self._take(0) != c.KILN_OK

    def _take(self, timeout_ms: int) -> int:
        return int(lib.kiln_inbox_take(self._pointer, timeout_ms, ct.byref(self._event),
                                       ct.byref(self._level)))

    def _run(self, starter: int = 0) -> None:
        # Under gevent this "thread" is a greenlet, which must not block in the library.
        timeout_ms = 0 if threading.get_native_id() == starter else FOREVER
        status = c.KILN_OK if self._event else self._take(timeout_ms)
        while status in (c.KILN_OK, c.KILN_TIMEOUT):
            if status == c.KILN_OK:
                try:
                    self._deliver(self._event.contents, _LEVELS[self._level.value])
                except Exception:
                    self._logger.exception("the on_event callback raised an exception")
            elif self._ended is not None:
                self._ended.wait(_GREENLET_POLL)
            if self._process != os.getpid():  # a handler may fork
                return
            status = self._take(timeout_ms)
        self._leave()

    def _deliver(self, event: c.kiln_event, level: int) -> None:
        if event.kind == 0:
            if event.untold:
                self._logger.warning("%d messages and events were dropped", event.untold)
            self._logger.log(level, "%s", decode(event.text))
        elif self._on_event is not None:
            self._on_event(Event(event.kind, decode(event.text), decode(event.name), event.status,
                                 event.txn_id, event.bytes, event.ns / 1e9))

    def _leave(self) -> None:
        if self._users.pop():
            lib.kiln_inbox_free(self._pointer)

    def end(self) -> None:
        """Once, when the database is closed."""
        lib.kiln_inbox_end(self._pointer)
        if self._ended is not None:
            self._ended.set()
        self._leave()
        if self._unclaimed.pop("delivery", False):
            self._run()

    def drain(self) -> None:
        if self._thread is not None and self._thread is not threading.current_thread():
            self._thread.join(_PATIENCE)
