# SPDX-License-Identifier: Apache-2.0
"""Finalizers that a signal cannot cut short.

CPython runs signal handlers inside __del__, and discards their exceptions there.  A loop that drops
a cursor in each turn would then survive Ctrl-C, and the cursor would stay open.
"""
import os
import threading
from typing import Any, TypeVar

from ._accelerate import accelerator
from ._library import Error

Class = TypeVar("Class", bound=type)


def _on_collect_error(self: Any, error: BaseException) -> bool:
    """If a signal handler has raised `error`, complete the finalizer.  Return whether to raise it.

    A failure of the finalizer itself is one of kiln's errors, or occurs again.  Only the exceptions
    that a program expects at any point are raised later.  CPython reports the others as usual.
    """
    if isinstance(error, (Error, MemoryError)) or threading.get_native_id() != os.getpid():
        return False
    self._on_collect()
    if not isinstance(error, (KeyboardInterrupt, SystemExit, TimeoutError)):
        return False
    error.__traceback__ = None  # it would keep the object alive
    return True


def finalized(cls: Class) -> Class:
    """Raise a signal handler's exception after the class's __del__, which must be repeatable."""
    setattr(cls, "_on_collect", getattr(cls, "__del__"))
    setattr(cls, "_on_collect_error", _on_collect_error)
    accelerator.finalizer_methods(cls)
    return cls
