# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="import, misc"
"""Django's backend for SQLite, on kiln.dbapi.  NAME is a directory or a kiln:// address.

Its vendor is still "sqlite", so that expressions are compiled for SQLite.
"""
import contextlib
import os
import re
import sqlite3
import urllib.parse
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Self

from django.db import OperationalError
from django.db.backends.base.client import BaseDatabaseClient
from django.db.backends.sqlite3 import base, operations
from django.db.models.sql import compiler
from django.db.transaction import TransactionManagementError
from django.utils.functional import cached_property

from .. import dbapi
from .._dbapi_local import LocalSession
from .._dbapi_remote import RemoteSession
from .._orm_transactions import FOR_UPDATE, begin_text, for_update
from .creation import DatabaseCreation, is_address, kept_open
from .features import DatabaseFeatures
from .schema import DatabaseSchemaEditor

_PLACEHOLDER = re.compile(r"(?<!%)%s")
# Before version 5, Django's introspection writes this text in double quotes, which kiln refuses.
_NAME_AS_TEXT = re.compile(
    r"""(SELECT sql FROM sqlite_master WHERE type='(?:table' and|index' AND) name=)"(.*)\"""", re.S)


class _Connection(dbapi.Connection):
    _skips_functions = True  # until Django has registered its own


class _Cursor(dbapi.Cursor):
    """Django writes parameters as %s or %(name)s."""
    connection: _Connection

    @staticmethod
    def _convert(sql: str, parameters: Any) -> str:
        if isinstance(parameters, Mapping):
            return sql % {name: f":{name}" for name in parameters}
        return _PLACEHOLDER.sub("?", sql).replace("%%", "%")

    def execute(self, query: str, params: Any = None) -> Self:
        if params is None and (found := _NAME_AS_TEXT.fullmatch(query)):
            query, params = found[1] + "%s", [found[2].replace('""', '"')]
        query, params = (query, ()) if params is None else (self._convert(query, params), params)
        if FOR_UPDATE in query and not self.connection.in_transaction:
            if self.connection.isolation_level is not None:
                super().execute(begin_text(self.connection, query))
            elif query.startswith("SELECT"):
                raise TransactionManagementError("select_for_update() cannot lock outside a "
                                                 "transaction; use transaction.atomic()")
        return super().execute(query, params)

    def executemany(self, query: str, param_list: Iterable[Any]) -> Self:
        sets = list(param_list)
        if not sets:
            self.rowcount = 0
            return self
        return super().executemany(self._convert(query, sets[0]), sets)


class _Compiler(compiler.SQLCompiler):
    """The feature has_select_for_update would refuse queries that SQLite's backend accepts."""

    def as_sql(self, *arguments: Any, **keywords: Any) -> tuple[str, Any]:
        sql, params = super().as_sql(*arguments, **keywords)
        query = self.query
        if not query.select_for_update:
            return sql, params
        tables = self.get_select_for_update_of_arguments() if query.select_for_update_of else ()
        return sql + for_update(query.select_for_update_nowait,
                                query.select_for_update_skip_locked, tables), params


class DatabaseOperations(operations.DatabaseOperations):
    def compiler(self, compiler_name: str) -> Any:
        found = super().compiler(compiler_name)
        return _Compiler if found is compiler.SQLCompiler else found

    def force_group_by(self) -> list[str]:
        return ["GROUP BY TRUE"] if self.connection.sqlite_version_info < (3, 39) else []

    def _quote_params_for_last_executed_query(self, params: Sequence[Any]) -> Any:
        """With DEBUG, Django has the database quote each statement's parameters for its log.

        A node is not asked, because a failure of that request would hide the statement's outcome.
        """
        if not is_address(self.connection.settings_dict["NAME"]):
            return super()._quote_params_for_last_executed_query(params)
        with contextlib.closing(sqlite3.connect(":memory:")) as local:
            return tuple(local.execute("SELECT quote(?)", [each]).fetchone()[0] for each in params)


class DatabaseClient(BaseDatabaseClient):
    executable_name = "kiln"

    @classmethod
    def settings_to_cmd_args_env(cls, settings_dict: dict[str, Any],
                                 parameters: list[str]) -> tuple[list[str], dict[str, str] | None]:
        names = {"KILN_USER": settings_dict["USER"], "KILN_PASSWORD": settings_dict["PASSWORD"]}
        for name in ("tls_ca", "tls_cert", "tls_key"):
            names[f"KILN_{name.upper()}"] = settings_dict["OPTIONS"].get(name)
        secret = settings_dict["OPTIONS"].get("secret")
        if secret is not None and secret._kind == "key_file":  # the others must not be arguments
            parameters = ["--key-file", os.fsdecode(secret._bytes()), *parameters]
        return ([cls.executable_name, "shell", os.fspath(settings_dict["NAME"]), *parameters],
                {name: os.fspath(value) for name, value in names.items() if value} or None)


def _login_move(address: str, settings: dict[str, Any]) -> str:
    """Move an address's login to USER and PASSWORD.  Django prints NAME, and hides PASSWORD."""
    login, _, rest = address.removeprefix("kiln://").rpartition("@")
    if not re.match(r"[^/]+:\d", rest):  # the library refuses it, without quoting it
        return address
    for name, text in zip(("USER", "PASSWORD"), login.split(":", 1)):
        settings[name] = settings.get(name) or urllib.parse.unquote(text, errors="surrogateescape")
    return "kiln://" + rest


class DatabaseWrapper(base.DatabaseWrapper):
    display_name = "kiln"
    Database = dbapi
    SchemaEditorClass = DatabaseSchemaEditor
    client_class = DatabaseClient
    creation_class = DatabaseCreation
    features_class = DatabaseFeatures
    ops_class = DatabaseOperations
    _migrates = False

    def __init__(self, settings_dict: dict[str, Any], *arguments: Any, **keywords: Any) -> None:
        for holder in settings_dict, settings_dict.get("TEST", {}):
            if is_address(holder.get("NAME")):
                holder["NAME"] = _login_move(holder["NAME"], settings_dict)
        super().__init__(settings_dict, *arguments, **keywords)

    def get_connection_params(self) -> dict[str, Any]:
        """Django passes them to sqlite3.connect(), which passes them to the factory."""
        params: dict[str, Any] = super().get_connection_params()
        params.pop("transaction_mode", None)  # Django before 5.1 does not know it
        if is_address(params["database"]):
            for name in ("user", "password"):
                params.setdefault(name, self.settings_dict[name.upper()] or None)
        return {**params, "factory": _Connection}

    def get_new_connection(self, conn_params: dict[str, Any]) -> dbapi.Connection:
        connection: dbapi.Connection = super().get_new_connection(conn_params)
        connection._skips_functions = False
        if isinstance(session := connection._current(), LocalSession):
            kept_open[self.alias] = session.database
        return connection

    @cached_property
    def sqlite_version_info(self) -> tuple[int, ...]:
        """Of the SQLite that runs the statements.  Django asks also where it forbids a connection,
        as in an event loop, so a node may get one of its own."""
        if not is_address(self.settings_dict["NAME"]):
            return dbapi.sqlite_version_info
        with self.wrap_database_errors, contextlib.ExitStack() as stack:
            connection = self.connection or stack.enter_context(
                contextlib.closing(sqlite3.connect(**self.get_connection_params())))
            version = connection.execute("SELECT sqlite_version()").fetchall()[0][0]
        return tuple(map(int, version.split(".")))

    @property
    def is_partitioned(self) -> bool:
        if not is_address(self.settings_dict["NAME"]):
            return False
        self.ensure_connection()
        session = self.connection._current()
        with self.wrap_database_errors:
            return isinstance(session, RemoteSession) and session.is_partitioned()

    def check_constraints(self, table_names: Iterable[str] | None = None) -> None:
        """On partitions, PRAGMA foreign_key_check keeps all rows in memory, up to a limit.  So it
        gets only the tables in which a query has found an orphan."""
        if self.is_partitioned and self.get_autocommit():
            tables = self.introspection.table_names() if table_names is None else table_names
            table_names = [table for table in tables if self._may_have_orphans(table)]
        super().check_constraints(table_names)

    def _may_have_orphans(self, table: str) -> bool:
        quote = self.ops.quote_name
        with self.cursor() as cursor:
            keys = cursor.execute(f"PRAGMA foreign_key_list({quote(table)})").fetchall()
            for _, position, parent, column, target, *_ in keys:
                if position > 0 or target is None:  # Django creates no such key
                    return True
                try:
                    orphans = cursor.execute(
                        f"SELECT 1 FROM {quote(table)} AS child WHERE {quote(column)} IS NOT NULL "
                        f"AND NOT EXISTS (SELECT 1 FROM {quote(parent)} AS parent "
                        f"WHERE parent.{quote(target)} = child.{quote(column)}) LIMIT 1").fetchall()
                except OperationalError:  # the parent may be missing in the middle of a migration
                    return True
                if orphans:
                    return True
        return False

    def get_database_version(self) -> Any:
        return self.sqlite_version_info

    def create_cursor(self, name: str | None = None) -> Any:
        return self.connection.cursor(factory=_Cursor)

    def is_usable(self) -> bool:
        try:
            self.connection.execute("SELECT 1")
        except dbapi.Error:
            return False
        return True

    def _start_transaction_under_autocommit(self) -> None:
        """A block that has read would fail at its first write, if another worker had committed."""
        mode = self.settings_dict["OPTIONS"].get("transaction_mode") or "IMMEDIATE"
        if self._migrates and "concurrent" in f"{mode} {self.settings_dict['NAME']}".lower():
            mode = "EXCLUSIVE"
        self.cursor().execute(f"BEGIN {mode}")
