# SPDX-License-Identifier: Apache-2.0
"""The SQL sessions of a Database.

The library gives every session the Database's pragmas (kiln_sql_state in kiln_sql_frontend.h).
Temporary objects, attached files and counters such as changes() exist only in the *main session*,
which runs every text that may change or read them.  Only the other queries use the pool.

bindings/node/kiln_sql_state.js is its counterpart.
"""
import threading
import weakref
from typing import Any

from . import _native as c
from ._library import lib
from ._sql_text import Text


class DatabaseState:
    """`lock` is held while a statement runs in the main session."""

    def __init__(self) -> None:
        self.sessions: set[Any] = set()  # all that are open (_sql.py)
        self.idle: list[Any] = []        # those of the pool that are free
        self.main: Any = None
        self.lock = threading.RLock()
        self._shared: list[int] = []     # the first is the kiln_sql_state
        self._has_names = False

    def shared(self) -> int:
        """Threads may race to create it, and all then use the first."""
        if not self._shared:
            if not (pointer := lib.kiln_sql_state_new()):
                raise MemoryError
            weakref.finalize(self, lib.kiln_sql_state_release, pointer).atexit = False
            self._shared.append(pointer)
        return self._shared[0]

    def update(self) -> None:
        """Call it after the main session has run a text that is not simple."""
        self._has_names = bool(lib.kiln_sql_state_flags(self.shared()) & c.KILN_SQL_HAS_NAMES)

    def needs_main(self, text: Text) -> bool:
        return not text.may_use_pool or (self._has_names and self.is_named_in(text))

    def is_named_in(self, text: Text) -> bool:
        """Does it name a temporary or attached object?"""
        return self._has_names and bool(lib.kiln_sql_state_is_named(self.shared(), text.encoded))

    def close(self) -> None:
        while self.sessions:
            self.sessions.pop().close()
