# SPDX-License-Identifier: Apache-2.0
"""Close the open databases when the process exits, after all code that may still use them."""
import atexit
import contextlib
import os
import sys
import threading

from ._client_handles import close_directories, flush_loaders
from ._handles import databases
from ._library import interrupts

_PATIENCE = 5.0  # seconds that the exit waits for the calls of daemon threads
_watched_process = 0  # the multiprocessing child in which the finalizer is registered


def _close_all() -> None:
    with contextlib.ExitStack() as stack:  # the error of one does not keep the others open
        stack.callback(interrupts.stop)
        stack.callback(close_directories, _PATIENCE)
        for db in list(databases):
            if db.pointer:  # else a daemon thread is still opening it, with its inbox
                stack.callback(db.close, _PATIENCE)
        flush_loaders()


class _LastExitHandler:
    """atexit calls handlers in reverse order of registration, so this one may run early.

    But atexit releases its handlers only after it has called them all, so the finalizer runs last.
    """
    exiting = False

    def __call__(self) -> None:
        self.exiting = True

    def __del__(self) -> None:
        if self.exiting:
            _close_all()


def _other_threads() -> list[threading.Thread]:
    return [thread for thread in threading.enumerate() if not thread.daemon and thread.is_alive()
            and thread not in (threading.current_thread(), threading.main_thread())]


def _close_after_threads() -> None:
    while others := _other_threads():
        others[0].join()
    _close_all()


def _child_ends() -> None:
    """multiprocessing runs its finalizers before it waits for the child's other threads."""
    if _other_threads():
        threading.Thread(target=_close_after_threads, name="kiln-exit", daemon=False).start()
    else:
        _close_all()


def watch_forked_child() -> None:
    """A child that multiprocessing has forked ends with os._exit(), which skips atexit."""
    global _watched_process
    if "multiprocessing" not in sys.modules or _watched_process == os.getpid():
        return
    import multiprocessing.util
    if multiprocessing.parent_process() is None:
        return
    method = getattr(multiprocessing.current_process(), "_start_method", None)
    if (method or multiprocessing.get_start_method()) != "spawn":
        _watched_process = os.getpid()
        multiprocessing.util.Finalize(None, _child_ends, exitpriority=-sys.maxsize)


atexit.register(_LastExitHandler())
