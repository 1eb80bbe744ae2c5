# SPDX-License-Identifier: Apache-2.0
"""Close the open databases when the process exits, after all code that may still use them."""
import atexit
import contextlib
import ctypes as ct
import os
import sys
import threading

from ._client_handles import close_directories, flush_loaders
from ._handles import databases
from ._library import Error, interrupts

_PATIENCE = 5.0  # seconds that the exit waits for the calls of daemon threads
_watched_process = 0  # the multiprocessing child in which the finalizer is registered


def _close_all() -> bool:
    """Return False if the rows of a loader could not be stored."""
    with contextlib.ExitStack() as stack:  # the error of one does not keep the others open
        stack.callback(interrupts.stop)
        stack.callback(close_directories, _PATIENCE)
        for db in list(databases):
            if db.pointer:  # else a daemon thread is still opening it, with its inbox
                stack.callback(db.close, _PATIENCE)
        try:
            flush_loaders()
        except Error as error:
            print(f"kiln: cannot store the rows of an open loader: {error}", file=sys.stderr)
            return False
    return True


def _fail_after_shutdown() -> None:
    """Set the exit status to 1.  os._exit() would keep the interpreter from flushing its files."""
    libc = ct.CDLL(None)
    libc.__cxa_atexit(libc._exit, ct.c_void_p(1), None)


class _LastExitHandler:
    """atexit calls handlers in reverse order of registration, so this one may run early.

    But atexit releases its handlers only after it has called them all, so the finalizer runs last.
    """
    exiting = False

    def __call__(self) -> None:
        self.exiting = True

    def __del__(self) -> None:
        if self.exiting and not _close_all():
            _fail_after_shutdown()


def _other_threads() -> list[threading.Thread]:
    return [thread for thread in threading.enumerate() if not thread.daemon and thread.is_alive()
            and thread not in (threading.current_thread(), threading.main_thread())]


def _close_after_threads() -> None:
    while others := _other_threads():
        others[0].join()
    if not _close_all():
        with contextlib.suppress(AttributeError, OSError, ValueError):  # it may be None or closed
            sys.stdout.flush()
        os._exit(1)  # as multiprocessing is about to do, but with 0


def _child_ends() -> None:
    """multiprocessing runs its finalizers before it waits for the child's other threads."""
    if _other_threads():
        threading.Thread(target=_close_after_threads, name="kiln-exit", daemon=False).start()
    else:
        _close_after_threads()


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
