# SPDX-License-Identifier: Apache-2.0
"""getconfig() and setconfig() of kiln.sqlite3."""
import enum
import operator
from sqlite3 import NotSupportedError

from ._dbapi_local import LocalSession


class Option(enum.IntEnum):
    """SQLite's SQLITE_DBCONFIG_*, which the module sqlite3 lacks before Python 3.12."""
    ENABLE_FKEY = 1002
    ENABLE_TRIGGER = 1003
    ENABLE_FTS3_TOKENIZER = 1004
    ENABLE_LOAD_EXTENSION = 1005
    NO_CKPT_ON_CLOSE = 1006
    ENABLE_QPSG = 1007
    TRIGGER_EQP = 1008
    RESET_DATABASE = 1009
    DEFENSIVE = 1010
    WRITABLE_SCHEMA = 1011
    LEGACY_ALTER_TABLE = 1012
    DQS_DML = 1013
    DQS_DDL = 1014
    ENABLE_VIEW = 1015
    LEGACY_FILE_FORMAT = 1016
    TRUSTED_SCHEMA = 1017


_EFFECTIVE = {Option.ENABLE_FKEY, Option.LEGACY_ALTER_TABLE, Option.DQS_DML, Option.TRUSTED_SCHEMA}
# These cannot be changed.
_FIXED = {Option.ENABLE_TRIGGER: True, Option.ENABLE_VIEW: True, Option.RESET_DATABASE: False,
          Option.WRITABLE_SCHEMA: False}
# All others are *idle*: they have no effect, and the session only remembers them.


def _option(number: int) -> Option:
    try:
        return Option(operator.index(number))
    except ValueError:
        raise ValueError(f"unknown config 'op': {number}") from None


def get(session: LocalSession, number: int) -> bool:
    option = _option(number)
    if option in _EFFECTIVE:
        return session.handle.config(option, -1)
    if option in _FIXED:
        return _FIXED[option]
    return session.idle_options.get(option, option == Option.DQS_DDL)


def put(session: LocalSession, number: int, enable: bool) -> None:
    option = _option(number)
    if option in _EFFECTIVE:
        session.handle.config(option, enable)
    elif option not in _FIXED:
        session.idle_options[option] = enable
    elif enable != _FIXED[option]:
        raise NotSupportedError(f"kiln cannot change SQLITE_DBCONFIG_{option.name}")
