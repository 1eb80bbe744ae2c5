# SPDX-License-Identifier: Apache-2.0
"""kiln.dbapi with SQLite's defaults, for `import kiln.sqlite3 as sqlite3`.

>>> import kiln.sqlite3
>>> kiln.sqlite3.connect(":memory:").execute('SELECT "word"').fetchall()
[('word',)]

docs/reference/sqlite-differences.md lists the defaults, and what stays different.
"""
import sqlite3
import sys
from collections.abc import Callable
from typing import Any, NoReturn

from . import _sqlite3_backup, _sqlite3_config, dbapi
from .dbapi import *  # noqa: F401, F403

__all__ = [*dbapi.__all__, "enable_callback_tracebacks"]
globals().update({name: value for name, value in vars(dbapi).items() if name.startswith("SQLITE_")})
globals().update({f"SQLITE_DBCONFIG_{option.name}": option.value
                  for option in _sqlite3_config.Option})
dbapi2 = sys.modules[__name__]
if sys.version_info < (3, 14):  # the same constants in every Python that has them
    version, version_info = "2.6.0", (2, 6, 0)


class Connection(dbapi.Connection):  # type: ignore[no-redef]
    """As kiln.dbapi.Connection, with sqlite_defaults=True and more of sqlite3's methods."""

    def __init__(self, *arguments: Any, sqlite_defaults: bool = True, **keywords: Any) -> None:
        super().__init__(*arguments, sqlite_defaults=sqlite_defaults, **keywords)

    def backup(self, target: Any, *, pages: int = -1,
               progress: Callable[[int, int, int], object] | None = None, name: str = "main",
               sleep: float = 0.25) -> None:
        """Replace the target's contents with this database's, in one step and one transaction."""
        if not isinstance(target, dbapi.Connection):
            raise TypeError("the target of backup() must be a connection of kiln")
        if target is self:
            raise ValueError("target cannot be the same connection instance")
        if progress is not None and not callable(progress):
            raise TypeError("progress argument must be a callable")
        if name.lower() != "main":
            raise dbapi.NotSupportedError(f"backup() copies only the database main, not {name}")
        _sqlite3_backup.backup(self._local("backup()"),
                               target._local("backup()", in_any_thread=True))
        if progress is not None:
            progress(sqlite3.SQLITE_DONE, 0, 1)  # no step remains of one

    def set_trace_callback(self, trace_callback: Callable[[str], object] | None) -> None:
        """It sees each run of a statement, with its values, but not the statements of triggers."""
        self._local("a trace callback").set_tracer(trace_callback)
        self._settings["trace"] = lambda self: self._local("a trace callback").set_tracer(
            trace_callback)

    def getconfig(self, op: int, /) -> bool:
        return _sqlite3_config.get(self._local("getconfig()"), op)

    def setconfig(self, op: int, enable: bool = True, /) -> None:
        """docs/reference/orms.md lists the options that have no effect, or are refused."""
        _sqlite3_config.put(self._local("setconfig()"), op, bool(enable))
        self._settings["config", op] = lambda self: _sqlite3_config.put(
            self._local("setconfig()"), op, bool(enable))

    def enable_load_extension(self, enable: bool, /) -> None:
        """It has no effect, because load_extension() always refuses."""
        self._current()

    def load_extension(self, path: str, /, *, entrypoint: str | None = None) -> NoReturn:
        raise dbapi.NotSupportedError(f"cannot load {path}: kiln loads no extension of SQLite; "
                                      "use create_function()")


def enable_callback_tracebacks(enable: bool, /) -> None:
    """It has no effect: a callback's exception is always the __cause__ of the statement's error."""


def connect(*arguments: Any, **keywords: Any) -> dbapi.Connection:  # type: ignore[no-redef]
    """As kiln.dbapi.connect(), with sqlite_defaults=True."""
    keywords.setdefault("sqlite_defaults", True)
    if len(arguments) <= 5:  # the sixth is the factory
        keywords.setdefault("factory", Connection)
    return dbapi.connect(*arguments, **keywords)
