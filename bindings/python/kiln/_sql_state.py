# SPDX-License-Identifier: Apache-2.0
"""The SQL sessions of a Database, and what the library says about a text.

The library gives every session the Database's pragmas (kiln_sql_state in kiln_sql_frontend.h).
Temporary objects, attached files and counters such as changes() exist only in the *main session*,
which runs every text that may change or read them.  Only the other queries use the pool.

bindings/node/kiln_sql_state.js is its counterpart.
"""
import ctypes as ct
import threading
import weakref
from typing import Any

from . import _native as c
from ._library import InvalidError, address, lib


def _split(text: bytes) -> list[bytes]:
    used, start, statements = ct.c_size_t(), 0, []
    while start < len(text) and lib.kiln_sql_classify(ct.c_char_p(address(text) + start),
                                                      ct.byref(used)):
        statements.append(text[start:start + used.value])
        start += used.value
    return statements


class Text:
    """What is known of a text without a database."""

    def __init__(self, encoded: bytes) -> None:
        self.encoded = encoded
        self.traits = traits = lib.kiln_sql_traits(encoded)
        self.writes = bool(traits & c.KILN_SQL_MAY_WRITE)
        self.is_simple = bool(traits & c.KILN_SQL_IS_SIMPLE)
        self.may_use_pool = (traits & (c.KILN_SQL_ONLY_QUERIES | c.KILN_SQL_IS_PRIVATE)
                             == c.KILN_SQL_ONLY_QUERIES)
        self.statements = [encoded] if self.is_simple else _split(encoded)

    def refuse_lone_deferral(self) -> None:
        if self.traits & c.KILN_SQL_ENDS_DEFERRING:
            raise InvalidError("PRAGMA defer_foreign_keys lasts for one call; put the statements "
                               "that need it after it in the same text")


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
