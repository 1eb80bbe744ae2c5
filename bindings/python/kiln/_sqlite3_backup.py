# SPDX-License-Identifier: Apache-2.0
"""backup() of kiln.sqlite3: replace all that one database holds with the contents of another.

The target is open, and may be in memory or in use, so the copy runs as SQL in one transaction.
It refuses a database with data that SQL cannot reproduce exactly.  iterdump() shares its knowledge
of each object's dialect.
"""
import contextlib
from collections.abc import Iterator
from sqlite3 import NotSupportedError, OperationalError
from typing import Any

from ._dbapi_local import LocalSession
from ._sqlite3_config import Option

_DECLARATIONS = "kiln.sql"  # SQL_DECLARATIONS: the statement of each table, by its name
_FLEXIBLE_MARK = b"\n;VALUES('flexible types')"  # SQL_FLEXIBLE_MARK
_SCHEMA = "kiln.schema"  # SQL_OBJECTS: a row for each view and trigger, among others
_STRICT_MARK = b" strict"  # SQL_STRICT_MARK, which ends the first text of such a row
_OBJECTS = ("SELECT type, name, sql FROM main.sqlite_master "
            "WHERE sql IS NOT NULL AND name NOT IN ('sqlite_sequence', 'sqlite_stat1')")
# An INTEGER PRIMARY KEY is the rowid, and is the only primary key without an index.
_HAS_HIDDEN_ROWID = """SELECT 1 FROM pragma_table_list(?1) WHERE schema = 'main' AND NOT wr AND (
    NOT EXISTS (SELECT 1 FROM pragma_table_info(?1, 'main') WHERE pk)
    OR EXISTS (SELECT 1 FROM pragma_index_list(?1, 'main') WHERE origin = 'pk'))"""
_SWITCHES = {"foreign_keys": 0, "ignore_check_constraints": 1, "sqlite_defaults": 1}


def _run(session: LocalSession, text: str, *values: object) -> list[tuple[Any, ...]]:
    """No adapter, converter or factory of the program applies."""
    with contextlib.closing(session.handle.query(text, values)) as query:
        return [row for batch in iter(query.fetch, []) for row in batch]


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _refusal(problem: str) -> Exception:
    return NotSupportedError(f"backup() handles only plain SQL tables, but {problem}; use "
                             "kiln.Database.backup() or copy()")


def _declarations(session: LocalSession) -> dict[str, bytes | None]:
    """The stored statement of each container, if it has one."""
    assert session.database is not None
    with session.database.read() as txn:
        stored = txn.collection(_DECLARATIONS) if _DECLARATIONS in txn.collections() else None
        return {name: None if stored is None else stored.get(name.encode())
                for name in txn.containers()}


def _strict_statements(session: LocalSession) -> set[bytes]:
    """Those of the views and triggers that were created in kiln's dialect."""
    assert session.database is not None
    with session.database.read() as txn:
        rows = txn.collection(_SCHEMA).values() if _SCHEMA in txn.collections() else ()
        split = [row.split(b"\0") for row in rows]
    return {texts[-1] for texts in split if texts[0].endswith(_STRICT_MARK)}


def _with_sqlite_defaults(session: LocalSession) -> set[str]:
    """The CREATE statements that may need SQLite's defaults to keep their meaning."""
    flexible = {name for name, text in _declarations(session).items()
                if text and text.endswith(_FLEXIBLE_MARK)}
    strict = _strict_statements(session)
    found = set()
    for kind, name, text in _run(session, _OBJECTS):
        if kind == "table" and name in flexible:
            found.add(text)
        elif kind in ("view", "trigger") and '"' in text and text.encode() not in strict:
            found.add(text)
    return found


def _check_declared(session: LocalSession) -> None:
    """Refuse a database with data that SQL has not declared."""
    assert session.database is not None
    with session.database.read() as txn:
        if others := [name for name in txn.collections() if not name.startswith("kiln.")]:
            raise _refusal(f"{others[0]} is a collection")
    if others := [name for name, text in _declarations(session).items() if not text]:
        raise _refusal(f"the container {others[0]} has no CREATE TABLE")


def with_types(session: LocalSession, dump: Iterator[str]) -> Iterator[str]:
    """Make a dump in kiln's dialect create each object in its own.  SQLite ignores the pragma."""
    is_strict = _run(session, "PRAGMA sqlite_defaults") == [(0,)]
    lenient = _with_sqlite_defaults(session) if is_strict else set()
    for line in dump:
        if line.removesuffix(";") in lenient:
            yield from ("PRAGMA sqlite_defaults = ON;", line, "PRAGMA sqlite_defaults = OFF;")
        else:
            yield line


def _copy_rows(source: LocalSession, target: LocalSession, table: str, is_flexible: bool) -> None:
    columns = _run(source, "SELECT name, upper(type), hidden FROM pragma_table_xinfo(?, 'main')",
                   table)
    for name, kind, _ in columns:
        if not is_flexible and {"DOCUMENT", "ARRAY", "INSTANT"} & set(kind.split()):
            raise _refusal(f"{table}.{name} has the type {kind}")
    names = [_quoted(name) for name, _, hidden in columns if not hidden]
    if _run(source, _HAS_HIDDEN_ROWID, table):
        taken = {name.lower() for name, _, _ in columns}
        names += [alias for alias in ("rowid", "_rowid_", "oid") if alias not in taken][:1]
    place, listed = f"main.{_quoted(table)}", ", ".join(names)
    insert = f"INSERT INTO {place}({listed}) VALUES ({', '.join('?' * len(names))})"
    source.handle.copy_rows(f"SELECT {listed} FROM {place}", target.handle, insert)


def _replace(source: LocalSession, target: LocalSession) -> None:
    objects = _run(source, _OBJECTS)
    _check_declared(source)
    _check_declared(target)
    lenient = _with_sqlite_defaults(source)
    for kind, name, _ in _run(target, _OBJECTS):
        if kind in ("table", "view"):
            _run(target, f"DROP {kind} main.{_quoted(name)}")
    for kind, name, text in objects:
        if kind == "table":
            _run(target, f"PRAGMA sqlite_defaults = {text in lenient}")
            _run(target, text)
            _copy_rows(source, target, name, text in lenient)
    for wanted in "index", "view", "trigger":
        for text in [text for kind, _, text in objects if kind == wanted]:
            _run(target, f"PRAGMA sqlite_defaults = {text in lenient}")
            _run(target, text)
    _run(target, "PRAGMA sqlite_defaults = ON")  # for sqlite_stat1
    if _run(source, "SELECT 1 FROM main.sqlite_master WHERE name = 'sqlite_sequence'"):
        _run(target, "DELETE FROM main.sqlite_sequence")
        for row in _run(source, "SELECT name, seq FROM main.sqlite_sequence"):
            _run(target, "INSERT INTO main.sqlite_sequence VALUES (?, ?)", *row)
    _run(target, "DROP TABLE IF EXISTS main.sqlite_stat1")
    if _run(source, "SELECT 1 FROM main.sqlite_master WHERE name = 'sqlite_stat1'"):
        _run(target, "ANALYZE main.sqlite_master")  # it only creates the table
        for row in _run(source, "SELECT * FROM main.sqlite_stat1"):
            _run(target, "INSERT INTO main.sqlite_stat1 VALUES (?, ?, ?)", *row)
    for pragma in "user_version", "application_id":
        _run(target, f"PRAGMA {pragma} = {_run(source, f'PRAGMA {pragma}')[0][0]}")


def backup(source: LocalSession, target: LocalSession) -> None:
    """After an error the target is unchanged."""
    if target.in_transaction:
        raise OperationalError("destination database is in use")
    if source.has_written:
        raise OperationalError("cannot back up changes that are not committed; commit first")
    with contextlib.ExitStack() as stack:
        for session in source, target:
            stack.enter_context(session.untraced())
        # Setting the dialect also sets this option.
        stack.callback(target.handle.config, Option.DQS_DML,
                       target.handle.config(Option.DQS_DML, -1))
        for pragma, value in _SWITCHES.items():
            [(before,)] = _run(target, f"PRAGMA {pragma}")
            stack.callback(_run, target, f"PRAGMA {pragma} = {before}")
            _run(target, f"PRAGMA {pragma} = {value}")
        if not source.in_transaction:
            _run(source, "BEGIN")
            stack.callback(_run, source, "ROLLBACK")
        stack.callback(lambda: target.in_transaction and _run(target, "ROLLBACK"))
        _run(target, "BEGIN IMMEDIATE")
        _replace(source, target)
        _run(target, "COMMIT")
