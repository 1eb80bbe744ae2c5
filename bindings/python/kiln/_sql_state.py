# SPDX-License-Identifier: Apache-2.0
"""The state that SQL keeps between calls, which belongs to a Database or a Client.

A *setting* is a PRAGMA that changes its session, such as foreign_keys.  A handle uses many
sessions, so it remembers the last statement of each setting, and repeats it in each session.

Other state cannot be repeated: temporary objects, attached files, and the *counters* changes(),
total_changes() and last_insert_rowid().  A Database keeps them in its *main session*, which runs
every text that may change or read them.  Only the other queries use the pool.  A Client has a new
session for each call, so it refuses what would need that state.

bindings/node/kiln_sql_state.js is its counterpart.
"""
import ctypes as ct
import re
import threading
from collections.abc import Iterable
from typing import Any, NamedTuple

from . import _native as c
from ._library import InvalidError, address, lib

_GAP = rb"(?:\s|;|\xef\xbb\xbf|--[^\n]*|/\*.*?(?:\*/|\Z))*+"
_WORD = re.compile(rb"[\w$\x80-\xff]+")
_NEXT = re.compile(_GAP + rb"""('[^']*'|"[^"]*"|`[^`]*`|\[[^]]*]|[\w$\x80-\xff]+|.)""", re.DOTALL)
_QUERY = re.compile(_GAP + rb"(?:select|with|values)\b", re.DOTALL | re.IGNORECASE)
# These pragmas take an argument, but act on a database and not on the session.
_NO_SETTING = re.compile(rb"\w+_(x?info|list|check|version)|application_id|optimize|"
                         rb"wal_checkpoint|incremental_vacuum")
_OFF = (b"0", b"off", b"no", b"false")
_COMMON_VERBS = {"select ": c.KILN_SQL_READS, "insert ": c.KILN_SQL_WRITES,
                 "update ": c.KILN_SQL_WRITES, "delete ": c.KILN_SQL_WRITES}
_STATEFUL = re.compile(rb"\b(?:pragma_|sqlite_temp_|kiln_refresh|"
                       rb"(?:last_insert_rowid|(?:total_)?changes)[\"`\]]?\s*[(/-])")
# The settings of a client that no query depends on.
_FOR_WRITES = {b"foreign_keys", b"recursive_triggers", b"legacy_alter_table", b"flexible_types"}

Statements = list[tuple[bytes, int]]  # the text and kiln_sql_kind of each


class Setting(NamedTuple):
    name: bytes
    value: bytes
    text: bytes  # a statement, with its semicolon


def split(text: bytes) -> Statements:
    used, start, statements = ct.c_size_t(), 0, []
    while start < len(text) and (kind := lib.kiln_sql_classify(
            ct.c_char_p(address(text) + start), ct.byref(used))):
        statements.append((text[start:start + used.value], kind))
        start += used.value
    return statements


class Text:
    """What is known of a text without a database.  The keywords are matched generously."""
    may_set = may_add_names = is_simple = False

    def __init__(self, text: str, encoded: bytes) -> None:
        lowered = str.lower(text)
        self.encoded, kind = encoded, _COMMON_VERBS.get(lowered[:7])
        if kind and ";" not in lowered:  # this spares the call of the library
            self.statements = [(encoded, kind)]
            self.writes = kind == c.KILN_SQL_WRITES
            self.is_plain_query, self.is_simple = not self.writes, True
        else:
            self.statements = split(encoded)
            self.writes = any(kind == c.KILN_SQL_WRITES for _, kind in self.statements)
            self.is_plain_query = not self.writes and all(
                _QUERY.match(each) for each, _ in self.statements)
            self.may_add_names = "temp" in lowered or "attach" in lowered
        if "pragma" in lowered or "_refresh" in lowered:
            self.may_set, self.is_simple = True, False
        if self.is_plain_query and (self.may_set or "changes" in lowered or "_rowid" in lowered
                                    or "_temp_" in lowered):
            self.is_plain_query = not _STATEFUL.search(encoded.lower())


def _tokens(statement: bytes) -> list[bytes]:
    tokens, at = [], 0
    while token := _NEXT.match(statement, at):
        tokens.append(token[1])
        at = token.end()
    return tokens


def _verb(statement: bytes) -> bytes:
    first = _NEXT.match(statement)
    return first[1].lower() if first else b""


def _name(token: bytes) -> bytes:
    return token.strip(b"'\"`[]").lower()


def _called(statement: bytes, *functions: bytes) -> bytes | None:
    """The first of these functions that it calls without arguments, before any RETURNING."""
    tokens = _tokens(statement.lower())
    for at, token in enumerate(tokens):
        if token == b"returning":
            break
        if _name(token) in functions and tokens[at + 1:at + 3] == [b"(", b")"]:
            return _name(token)
    return None


def setting_of(statement: bytes) -> Setting | None:
    if _verb(statement) != b"pragma":
        return None
    tokens = _tokens(statement)[1:]
    if tokens[1:2] == [b"."]:  # another session may lack the schema
        del tokens[:2]
    if tokens[1:2] not in ([b"="], [b"("]) or _NO_SETTING.fullmatch(name := _name(tokens[0])):
        return None
    value = b"".join(tokens[2:]).removesuffix(b")")
    return Setting(name, _name(value), b"PRAGMA %s = %s;" % (name, value))


def refuse_lone_deferral(last: bytes) -> None:
    """SQLite resets this setting at each commit, and the end of a call is one."""
    setting = setting_of(last)
    if setting is not None and setting.name == b"defer_foreign_keys" and setting.value not in _OFF:
        raise InvalidError("PRAGMA defer_foreign_keys lasts for one call; put the statements that "
                           "need it after it in the same text")


class Settings:
    """`current` is replaced and never changed, so a reader needs no lock."""

    def __init__(self) -> None:
        self.current: dict[bytes, Setting] = {}  # the oldest first
        self._lock = threading.RLock()

    def add(self, setting: Setting) -> None:
        if setting.name != b"defer_foreign_keys":
            with self._lock:
                others = {name: each for name, each in self.current.items() if name != setting.name}
                self.current = others | {setting.name: setting}


class DatabaseState:
    """`lock` is held while a statement runs in the main session."""

    def __init__(self) -> None:
        self.sessions: set[Any] = set()  # all that are open (_sql.py)
        self.idle: list[Any] = []        # those of the pool that are free
        self.main: Any = None
        self.lock = threading.RLock()
        self.settings = Settings()
        self._names: frozenset[bytes] = frozenset()

    def note(self, statement: bytes) -> None:
        """Remember what a statement has done to the main session."""
        if setting := setting_of(statement):
            if setting != self.settings.current.get(setting.name):
                self.settings.add(setting)
        elif b"kiln_refresh" in statement.lower() and _called(statement, b"kiln_refresh"):
            self.settings.add(Setting(b"kiln_refresh", b"", b"SELECT kiln_refresh();"))

    def needs_main(self, text: Text) -> bool:
        return not text.is_plain_query or (bool(self._names) and self.is_named_in(text))

    def is_named_in(self, text: Text) -> bool:
        """Does it name a temporary or attached object?  A name in a string counts too."""
        return not self._names.isdisjoint([b"", *_WORD.findall(text.encoded.lower())])

    def may_change_names(self, text: Text) -> bool:
        if not self._names and not text.may_add_names:
            return False
        return any(_verb(each) in (b"create", b"drop", b"alter", b"attach", b"detach")
                   for each, _ in text.statements)

    def set_names(self, tables: Iterable[tuple[str, str]]) -> None:
        """`tables` has the schema and name of each table and view of the main session.

        A name is kept as its first word, or as an empty one that every text has.
        """
        private = [(schema, name) for schema, name in tables if schema != "main"]
        names = ({schema for schema, _ in private if schema != "temp"}
                 | {name for _, name in private if not name.startswith("sqlite_")})
        if names:  # these may follow "temp."
            names |= {"sqlite_master", "sqlite_schema"}
        self._names = frozenset(
            [*_WORD.findall(name.encode(errors="surrogateescape").lower()), b""][0]
            for name in names)

    def close(self) -> None:
        while self.sessions:
            self.sessions.pop().close()


def _refuse_counters(statements: Statements) -> None:
    for text, kind in statements:
        if _verb(text) in (b"create", b"alter", b"drop", b"pragma"):
            continue
        if name := _called(text, b"changes", b"total_changes", b"last_insert_rowid"):
            raise InvalidError(f"{name.decode()}() cannot see an earlier call of a client; use "
                               "`changes` or `last_id` of that call's result")
        if kind == c.KILN_SQL_WRITES:
            return


def client_text(settings: Settings, text: bytes) -> tuple[list[Setting], list[Setting]]:
    """The settings to send before a client's text, and those to keep once it has succeeded.

    Those are the settings at its end.  One before another statement lasts for the call.
    """
    lowered, current, kept = text.lower(), settings.current, list[Setting]()
    if b"changes" in lowered or b"last_insert_rowid" in lowered:
        _refuse_counters(split(text))
    if b"pragma" in lowered and (statements := split(text)):
        refuse_lone_deferral(statements[-1][0])
        while statements and (setting := setting_of(statements.pop()[0])):
            kept.insert(0, setting)
    elif not current or not _verb(text) or (current.keys() <= _FOR_WRITES
                                            and not lib.kiln_sql_text_writes(text)):
        return [], []
    return list(current.values()), kept
