# SPDX-License-Identifier: Apache-2.0
"""The results of Transaction.commit_async(), for threads and for asyncio."""
import ctypes as ct
import math
import os
import time
from collections import deque
from collections.abc import Generator
from typing import TYPE_CHECKING, Any

from . import _native as c
from ._finalizer import finalized
from ._handles import DbHandle
from ._library import check, lib, milliseconds

if TYPE_CHECKING:
    import asyncio

_SLICE_MS = 200  # signal handlers run this often during a wait


@finalized
class Receipt:
    """Stands for a commit, which continues whether the program waits or not.

    `await receipt` needs no thread.  Canceling that task does not cancel the commit.
    A receipt stays valid after its database is closed.
    """

    def __init__(self, db: DbHandle) -> None:
        self._db, self._pointer = db, ct.c_void_p()

    def __del__(self) -> None:
        if getattr(self, "_pointer", None):  # a signal can interrupt __init__
            pointer, self._pointer.value = self._pointer.value, None
            lib.kiln_receipt_free(pointer)

    def __reduce__(self) -> Any:
        raise TypeError("a receipt cannot be copied or pickled")

    def _has_result(self, timeout_ms: int = 0) -> bool:
        return bool(lib.kiln_receipt_wait(self._pointer, timeout_ms) != c.KILN_WOULDBLOCK)

    def wait(self, timeout: float | None = None) -> bool:
        """Whether the commit has succeeded within `timeout` seconds.  Raises its error."""
        deadline = math.inf if timeout is None else time.monotonic() + milliseconds(timeout) / 1000
        while True:
            left_ms = milliseconds(max(deadline - time.monotonic(), 0))
            if self._has_result(min(left_ms, _SLICE_MS)):
                check(lib.kiln_receipt_wait(self._pointer, 0))
                return True
            if left_ms <= _SLICE_MS:
                return False

    def __await__(self) -> Generator[Any, None, None]:
        import asyncio  # its import is slow

        if not self._has_result():
            key = asyncio.get_running_loop(), self._db
            if self._db.closing or not self._db.pointer:  # the close is finishing the commit
                self.wait()
            else:
                yield from (_listeners.get(key) or _Listener(key)).wait(self).__await__()
        self.wait(0)


class _Listener:
    """One descriptor for the tasks of a loop that await receipts of a database."""

    def __init__(self, key: "tuple[asyncio.AbstractEventLoop, DbHandle]") -> None:
        self._loop, db = self._key = key
        self._waiters: deque[tuple[Receipt, asyncio.Future[None]]] = deque()
        self._tasks = 0
        descriptor = ct.c_int(-1)
        check(db.call(lib.kiln_receipt_descriptor, ct.byref(descriptor)))
        self._descriptor = descriptor.value
        self._loop.add_reader(self._descriptor, self._read)
        _listeners[key] = self

    def _read(self) -> None:
        os.read(self._descriptor, 65536)
        self._collect()

    def _collect(self) -> None:
        while self._waiters and self._waiters[0][0]._has_result():
            _, future = self._waiters.popleft()
            if not future.done():
                future.set_result(None)

    async def wait(self, receipt: Receipt) -> None:
        future = self._loop.create_future()
        try:
            self._tasks += 1
            self._waiters.append((receipt, future))
            self._collect()  # the result may be older than the descriptor
            await future
        finally:
            self._tasks -= 1
            if not self._tasks:
                del _listeners[self._key]
                self._loop.remove_reader(self._descriptor)
                os.close(self._descriptor)


_listeners: "dict[tuple[asyncio.AbstractEventLoop, DbHandle], _Listener]" = {}
