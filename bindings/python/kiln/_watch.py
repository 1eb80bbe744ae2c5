# SPDX-License-Identifier: Apache-2.0
"""Readers of the change feed (docs/reference/feed.md).  Every one reads through a client."""
import ctypes as ct
import struct
import threading
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, Self

from . import _native as c
from ._client_calls import check, load_client, reply_value
from ._client_handles import Handle, Owner
from ._json import from_json
from ._library import (CanceledError, InvalidError, NoMemoryError, StateError, as_name, decode, lib,
                       milliseconds)

_ENTRY = struct.Struct("<2I7Q")  # kiln_client_watch_page
_OPERATIONS = {c.KILN_CHANGE_INSERT: "insert", c.KILN_CHANGE_UPDATE: "update",
               c.KILN_CHANGE_DELETE: "delete", c.KILN_CHANGE_PUT: "put",
               c.KILN_CHANGE_SCHEMA: "schema", c.KILN_CHANGE_READY: "ready"}


class Change(NamedTuple):
    """One committed change.  A member that does not apply is None.

    op: "insert", "update" or "delete" of a record; "put" or "delete" of a key; "schema" after a
        field was renamed or dropped; "ready" when the snapshot is complete.
    source: the name of the container or collection.
    value, old: a whole Record, or the bytes of a key's value.
    snapshot: it is an item of the snapshot.
    time_ns: of the commit, since 1970; 0 in the snapshot.
    position: set in the last change of a commit, or of a part of the snapshot.
    """
    op: str
    source: str | None
    id: int | None
    key: bytes | None
    value: Any
    old: Any
    snapshot: bool
    time_ns: int
    position: str | None

    @property
    def last(self) -> bool:
        """Whether it ends a commit, or a part of the snapshot."""
        return self.position is not None


def _entries(page: bytes) -> Iterator[Change | str]:
    """The changes of a page.  A position alone says that the wait has timed out."""
    at = 0
    while at < len(page):
        kind, flags, id, time_ns, *sizes = _ENTRY.unpack_from(page, at)
        at += _ENTRY.size
        parts: list[bytes | None] = []
        for size in sizes:
            parts.append(page[at:(at := at + size - 1)] if size else None)
        source, key, value, old, position = parts
        if not kind:
            yield decode(position)
            continue
        is_record = key is None
        yield Change(_OPERATIONS[kind], None if source is None else decode(source), id or None, key,
                     from_json(value) if is_record and value else value,
                     from_json(old) if is_record and old else old,
                     bool(flags & c.KILN_CHANGE_SNAPSHOT), time_ns,
                     None if position is None else position.decode())


class Watcher(Iterator[Change]):
    """The result of watch().  One thread iterates over it, and any thread may close it.

    `position` is after the last commit that it has returned completely.  When a wait times out, it
    also moves past the commits of other sources.  The iteration can then be continued.

    After an error it continues where it was.  Closing its client or database raises StateError.
    """
    position: str

    def __init__(self, client: Owner, call: c.kiln_client_call, sources: Sequence[str],
                 position: str | None, snapshot: bool, old: bool, wait: float | None) -> None:
        if not sources:
            raise InvalidError("watch() needs the name of a container or a collection")
        names = (ct.c_char_p * len(sources))(*map(as_name, sources))
        start = None if position is None else as_name(position)
        flags = (c.KILN_FEED_SNAPSHOT if snapshot else 0) | (c.KILN_FEED_WITH_OLD if old else 0)
        self._wait_ms, self._lock, self._closed = milliseconds(wait), threading.Lock(), False
        self._ready: deque[Change | str] = deque()
        self._unread: list[ct.c_void_p] = []  # a page stays here until it is in `_ready`
        load_client()

        def free(feed: ct.c_void_p, unread: list[ct.c_void_p] = self._unread) -> None:
            while unread:
                lib.kiln_client_reply_free(unread.pop())
            lib.kiln_client_feed_close(feed)

        def open_feed(feed: ct.c_void_p, native: ct.c_void_p) -> None:
            check(lib.kiln_client_watch_open(native, names, len(names), flags, start,
                                             ct.byref(call), ct.byref(feed)))
            self.position = decode(lib.kiln_client_feed_position(feed))

        def adopt(native: ct.c_void_p) -> None:
            handle = self._handle = Handle("watcher", free, client.handle)
            handle.stop, self._owner = ct.c_uint32(), Owner(handle, client)
            try:
                handle.call(open_feed, native)
                client.handle.check()  # it may have been closed before the handle was its child
            except BaseException:
                handle.close()
                raise

        client.handle.call(adopt)

    def _page_read(self, feed: ct.c_void_p, stop: ct.c_uint32) -> None:
        """A KeyboardInterrupt at any point loses no page: the next call converts it again."""
        if self._ready:
            return
        if not self._unread:
            self._unread.append(ct.c_void_p())
        page = self._unread[0]
        if not page:
            check(lib.kiln_client_watch_page(feed, self._wait_ms, ct.byref(stop), ct.byref(page)))
        self._ready, self._unread[0] = deque(_entries(reply_value(page, False))), ct.c_void_p()
        lib.kiln_client_reply_free(page)

    def _fill(self, stop: ct.c_uint32) -> None:
        """Wait until `_ready` has an entry or the watcher is closed.  Setting `stop` cancels it."""
        try:
            self._handle.check()  # in a forked child the lock may be held
            with self._lock:
                self._handle.stop = stop
                self._handle.call(self._page_read, stop)
        except NoMemoryError:  # the library may have dropped a page
            self._handle.end("the watcher has failed; watch again from its position")
            raise
        except (CanceledError, StateError):
            if self._closed:
                return
            if not self._handle.ended:
                raise
            if threading.current_thread().daemon and not threading.main_thread().is_alive():
                raise SystemExit from None  # the thread ends without a traceback
            raise StateError(self._handle.ended) from None

    def _must_fill(self) -> bool:
        return not self._closed and (not self._ready or bool(self._handle.ended))

    def _take(self) -> Change | None:
        if self._closed:
            return None
        entry = self._ready.popleft()
        if isinstance(entry, str):
            self.position = entry
            return None
        if entry.position is not None:
            self.position = entry.position
        return entry

    def __next__(self) -> Change:
        if self._must_fill():
            self._fill(ct.c_uint32())
        if (change := self._take()) is None:
            raise StopIteration
        return change

    def close(self) -> None:
        """End the iteration, also in a thread that is waiting."""
        self._closed = True
        self._handle.end("the watcher is closed")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
