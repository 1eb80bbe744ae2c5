# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="import, misc"
"""The dialect for SQLAlchemy 1.4 and 2: kiln:///directory, or kiln://host:port/database.

It is SQLAlchemy's dialect for SQLite on kiln.dbapi.  Its name is still "sqlite", so that options
such as sqlite_where, and tools such as Alembic, apply to it.  kiln+aio:// is its form for asyncio.
"""
import re
import urllib.parse
from collections.abc import Callable
from functools import partial
from typing import Any

from sqlalchemy import exc, pool, util
from sqlalchemy.dialects import registry
from sqlalchemy.dialects.sqlite.base import SQLiteDDLCompiler
from sqlalchemy.dialects.sqlite.pysqlite import SQLiteDialect_pysqlite
from sqlalchemy.schema import DropTable
from sqlalchemy.sql.util import surface_selectables_only

from . import _orm_partition_key, dbapi as _dbapi
from ._orm_transactions import FOR_SHARE, Transactions, for_update
from ._secret import Secret
from ._sqlalchemy_times import TimesCompiler

# SQLAlchemy ignores unknown parameters, so those of SQLCipher would leave a database in plain.
_SECRET_NAME = re.compile(r"(hex|text)?(re)?key|pass(phrase|word)|secret|.*kdf_iter|cipher.*", re.I)


def _transactions(connection: Any) -> Transactions:
    connection = getattr(connection, "dbapi_connection", connection)  # of the pool's proxy
    if hasattr(connection, "_driver"):
        connection = connection._driver.connection
    if getattr(connection, "_transactions", None) is None:
        connection._transactions = Transactions(connection)
    state: Transactions = connection._transactions
    return state


def _drops_table(context: Any) -> bool:
    compiled = getattr(context, "compiled", None)
    return compiled is not None and isinstance(compiled.statement, DropTable)


class _Compiler(TimesCompiler):
    def for_update_clause(self, select: Any, **keywords: Any) -> str:
        clause = select._for_update_arg
        if clause.read:
            return FOR_SHARE
        tables = (self.process(table, ashint=True, use_schema=False, **keywords)
                  for each in clause.of or () for table in surface_selectables_only(each))
        return for_update(clause.nowait, clause.skip_locked, dict.fromkeys(tables))


class _DDLCompiler(SQLiteDDLCompiler):
    def get_column_specification(self, column: Any, **keywords: Any) -> str:
        """A reflected partition key yields to one that the program has given a column."""
        text: str = super().get_column_specification(column, **keywords)
        if not column.info.get("kiln_partition_key") or any(
                constraint.name == "partition_key"
                for each in column.table.columns for constraint in each.constraints):
            return text
        return text + _orm_partition_key.CLAUSE


class KilnDialect(SQLiteDialect_pysqlite):
    driver = "kiln"
    statement_compiler = _Compiler
    ddl_compiler = _DDLCompiler
    supports_statement_cache = True
    max_index_name_length = 255  # SQLAlchemy shortens a longer name that it has generated

    @classmethod
    def import_dbapi(cls) -> Any:
        return _dbapi

    dbapi = import_dbapi  # its name in SQLAlchemy 1.4

    @classmethod
    def get_async_dialect_cls(cls, url: Any) -> Any:
        """With it, create_async_engine() of SQLAlchemy 2 also takes a kiln:// URL."""
        from ._sqlalchemy_aio import KilnAioDialect
        return cls if cls.is_async else KilnAioDialect

    @classmethod
    def load_provisioning(cls) -> None:
        """Only SQLAlchemy's test suite calls it."""
        from . import _sqlalchemy_provision  # noqa: F401

    @classmethod
    def get_pool_class(cls, url: Any) -> Any:
        """A pool keeps the directory open, and with it the cache."""
        return pool.QueuePool if cls._is_url_file_db(url) else super().get_pool_class(url)

    def create_connect_args(self, url: Any) -> tuple[list[Any], dict[str, Any]]:
        """A query may add `flexible_types`, `transactions`, and `key_file` for a directory.  For a
        host it may add `hosts=host:port,...`, `mode`, `timeout` and the files for TLS."""
        if (url.password and not url.host) or any(map(_SECRET_NAME.fullmatch, url.query)):
            raise exc.ArgumentError(
                "a kiln URL cannot hold a key or a passphrase, because URLs are logged; add "
                "?key_file=PATH, or pass connect_args={'secret': kiln.Secret(...)}")
        secret = Secret(key_file=url.query["key_file"]) if "key_file" in url.query else None
        arguments, options = self._place(
            url.difference_update_query(["key_file", "flexible_types", "sqlite_defaults"]))
        for name in url.query.keys() & {"flexible_types", "sqlite_defaults"}:
            options[name] = util.asbool(url.query[name])
        return arguments, options if secret is None else {**options, "secret": secret}

    def _place(self, url: Any) -> tuple[list[Any], dict[str, Any]]:
        if not url.host:
            arguments, options = super().create_connect_args(
                url.difference_update_query(["transactions"]))
            options.setdefault("check_same_thread", not self._is_url_file_db(url))
            return arguments, options
        if "@" in f"{url.host}{url.database}":  # the rest of a password, which must not be shown
            raise exc.ArgumentError("in a kiln URL, write an @ of the password as %40")
        if not url.port or not url.database:
            raise exc.ArgumentError("a kiln URL with a host has the form kiln://host:port/database")
        options = dict(url.query, check_same_thread=False, user=url.username, password=url.password)
        options["timeout"] = float(options.get("timeout", 5))
        host = f"[{url.host}]" if ":" in url.host else url.host
        hosts = ",".join(filter(None, (f"{host}:{url.port}", options.pop("hosts", ""))))
        query = urllib.parse.urlencode({"mode": "rwc"} | {
            name: options.pop(name) for name in ("mode", "transactions") if name in options})
        return [f"kiln://{hosts}/{url.database}?{query}"], options

    def on_connect(self) -> Callable[[_dbapi.Connection], None]:
        set_up = super().on_connect()

        def connect(connection: _dbapi.Connection) -> None:
            connection._skips_functions = True
            set_up(connection)
            connection._skips_functions = False

        return connect

    def _get_table_sql(self, *arguments: Any, **keywords: Any) -> Any:
        """SQLAlchemy would reflect the partition key's constraint as one of the whole table."""
        text = super()._get_table_sql(*arguments, **keywords)
        return text and _orm_partition_key.split(text)[1]

    def get_columns(self, connection: Any, table_name: str, schema: str | None = None,
                    **keywords: Any) -> Any:
        """The partition key is in its column's `info`, which Alembic's copies and renames keep."""
        columns = super().get_columns(connection, table_name, schema, **keywords)
        try:
            text = super()._get_table_sql(connection, table_name, schema, **keywords)
        except exc.NoSuchTableError:  # only this query minds the case of the name
            return columns
        key = _orm_partition_key.split(text or "")[0]
        return [{**each, "info": {"kiln_partition_key": True}} if each["name"] == key else each
                for each in columns]

    def _call(self, owner: Any, function: Callable[..., Any], *arguments: object) -> Any:
        return function(*arguments)

    def do_execute(self, cursor: Any, statement: str, parameters: Any, context: Any = None) -> None:
        transactions, call = _transactions(cursor.connection), partial(self._call, cursor)
        try:
            transactions.execute(cursor.execute, statement, parameters, call)
        except _dbapi.IntegrityError:
            # Tables in a cycle of foreign keys can be dropped only in one transaction.
            if not (_drops_table(context) and transactions.may_begin()):
                raise
            transactions.execute(cursor.execute, "BEGIN IMMEDIATE", (), call)
            transactions.execute(cursor.execute, statement, parameters, call)

    def do_executemany(self, cursor: Any, statement: str, sets: Any, context: Any = None) -> None:
        _transactions(cursor.connection).execute(cursor.executemany, statement, sets,
                                                 partial(self._call, cursor))

    def do_commit(self, connection: Any) -> None:
        _transactions(connection).check(partial(self._call, connection))
        connection.commit()

    def do_rollback(self, connection: Any) -> None:
        _transactions(connection).forget()
        super().do_rollback(connection)

    def do_execute_no_params(self, cursor: Any, statement: str, context: Any = None) -> None:
        self.do_execute(cursor, statement, (), context)

    def reset_isolation_level(self, connection: Any) -> None:
        """The default level is reported as SERIALIZABLE, also if the program has not chosen it."""
        super().reset_isolation_level(connection)
        if not (getattr(self, "_on_connect_isolation_level", None)  # SQLAlchemy 2
                or getattr(self, "isolation_level", None)):
            _transactions(connection).is_serializable = False

    def set_isolation_level(self, connection: Any, level: str) -> None:
        """READ UNCOMMITTED is accepted and runs as the default, as it does on a SQLite file."""
        level = level.replace("_", " ")
        if level not in self._isolation_lookup:
            raise exc.ArgumentError(f"Invalid value {level!r} for isolation_level. Valid isolation "
                                    f"levels for kiln are {', '.join(self._isolation_lookup)}")
        connection = getattr(connection, "dbapi_connection", connection)
        connection.isolation_level = None if level == "AUTOCOMMIT" else ""
        _transactions(connection).is_serializable = level == "SERIALIZABLE"
        if level != "AUTOCOMMIT":
            connection._sqlalchemy_level = level

    def get_isolation_level(self, connection: Any) -> str:
        return getattr(connection, "_sqlalchemy_level", "SERIALIZABLE")


# An installed package has entry points too.
registry.register("kiln", __name__, "KilnDialect")
registry.register("kiln.aio", "kiln._sqlalchemy_aio", "KilnAioDialect")
