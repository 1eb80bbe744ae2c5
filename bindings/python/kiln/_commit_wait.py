# SPDX-License-Identifier: Apache-2.0
"""Waits for a commit.  Python polls the library's descriptor, so signals and greenlets run."""
import contextlib
import ctypes as ct
import os
import select
import time
from collections.abc import Iterator

from . import _native as c
from ._finalizer import finalized
from ._handles import DbHandle
from ._library import TimedOutError, check, lib, milliseconds, unsigned

_POLL_SECONDS_MAX = 86400.0  # poll(2) takes its milliseconds as an int


@finalized
class _Waker:
    """A pipe that the close of a handle makes readable, even if the database stays open.

    The closing thread may still hold it after the wait, so only the finalizer closes it.
    """
    ends: tuple[int, ...] = ()

    def __init__(self) -> None:
        self.ends = os.pipe()

    def __call__(self) -> None:
        os.write(self.ends[1], b"!")

    def __del__(self) -> None:
        while self.ends:
            end, self.ends = self.ends[0], self.ends[1:]
            os.close(end)


def has_changed(db: DbHandle, seen: int) -> bool:
    """Raises the error of a database that is closed or has failed."""
    status = db.call(lib.kiln_commit_wait, unsigned(seen), 0, None)
    if status != c.KILN_TIMEOUT:
        check(status)
    return bool(status == c.KILN_OK)


def timed_out(timeout: float | None) -> TimedOutError:
    return TimedOutError(f"nothing was committed within {timeout} s")


@contextlib.contextmanager
def watch(db: DbHandle, seen: int) -> Iterator[tuple[int, int]]:
    """Two descriptors.  One of them becomes readable at a change, a failure or the close."""
    waker, descriptor = _Waker(), ct.c_int(-1)
    try:
        db.wakers.add(waker)
        check(db.call(lib.kiln_commit_wait, unsigned(seen), 0, ct.byref(descriptor)))
        yield descriptor.value, waker.ends[0]
    finally:
        db.wakers.discard(waker)
        del waker  # a traceback may keep this frame
        if descriptor.value >= 0:
            os.close(descriptor.value)


def wait_for_commit(db: DbHandle, seen: int, timeout: float | None) -> None:
    milliseconds(timeout)  # validates it
    deadline = time.monotonic() + (float("inf") if timeout is None else timeout)
    if has_changed(db, seen):
        return
    with watch(db, seen) as descriptors:
        poller = select.poll()
        for descriptor in descriptors:
            poller.register(descriptor, select.POLLIN)
        while (left := deadline - time.monotonic()) > 0:
            if poller.poll(milliseconds(min(left, _POLL_SECONDS_MAX))):
                break
        else:
            raise timed_out(timeout)
    has_changed(db, seen)  # for its errors
