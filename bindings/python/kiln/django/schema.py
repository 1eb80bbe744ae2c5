# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="import, misc"
"""Django's migrations.  For most changes, Django *rebuilds* a table: it copies it, and drops it.

On partitions, a transaction cannot change both the schema and rows.  So a migration is not atomic
there, as on MySQL, and a rebuild has three steps:

1. Triggers make the table read-only, so that the copy misses no write.
2. Short transactions copy the rows.
3. One schema change drops the table with those triggers, renames the copy, and indexes it.
"""
import contextlib
import re
from collections.abc import Iterator
from typing import Any

from django.db import Error, NotSupportedError
from django.db.backends.sqlite3 import schema

from .. import _orm_partition_key, dbapi

_COPY_ROWS = 2000  # in one transaction
# The name of a setting, as sqlite_master shows it.  That of an expiry is split after its column.
_SETTING = re.compile(r'\tCONSTRAINT (compressed|change_feed(?:_old)?|"EXPIRE `.*`)'
                      r'( AFTER \d+ SECONDS")? CHECK \(1\)')


def _expiry_by(field: Any) -> str:
    return '"EXPIRE `{}`'.format(re.sub('[`"]', r"\g<0>\g<0>", field.column or ""))


class DatabaseSchemaEditor(schema.DatabaseSchemaEditor):
    _source: str | None = None  # the quoted table whose rows a rebuild on partitions will copy
    _partition_key: str | None = None  # the column that has it, during a rebuild

    def __enter__(self) -> Any:
        """A concurrent migration could have a conflict, or exceed the limit on memory."""
        self.connection._migrates = True
        try:
            return super().__enter__()
        finally:
            self.connection._migrates = False

    def _remake_table(self, model: Any, *arguments: Any, **keywords: Any) -> None:
        """Django rebuilds a table from its model, which lacks kiln's named constraints."""
        table = model._meta.db_table
        with self.connection.cursor() as cursor:
            rows = cursor.execute("SELECT sql FROM sqlite_master WHERE type = 'table' AND "
                                  "name = %s COLLATE NOCASE", [table]).fetchall()
        names = _SETTING.findall(rows[0][0]) if rows else []
        # The second is the argument's name before Django 4.2.
        changes = keywords.get("alter_fields") or [*filter(None, [keywords.get("alter_field")])]
        renames = {_expiry_by(old): _expiry_by(new) for old, new in changes}
        if (deleted := keywords.get("delete_field")) is not None and any(
                start == _expiry_by(deleted) for start, _ in names):
            raise NotSupportedError(f"cannot remove {table}.{deleted.column}, because rows expire "
                                    f"by it; first run ALTER TABLE {table} EXPIRE OFF")
        in_steps = self.connection.is_partitioned and not self.collect_sql
        with self._steps(table) if in_steps else contextlib.nullcontext():
            key = _orm_partition_key.split(rows[0][0])[0] if rows else None
            self._partition_key = {old.column: new.column for old, new in changes}.get(key, key)
            try:
                super()._remake_table(model, *arguments, **keywords)
            finally:
                self._partition_key = None
            for start, rest in names:
                self.execute(f"ALTER TABLE {self.quote_name(table)} ADD CONSTRAINT "
                             f"{renames.get(start, start)}{rest}", None)

    def column_sql(self, model: Any, field: Any, *arguments: Any, **keywords: Any) -> Any:
        """A field's own db_type may already have the constraint."""
        sql, params = super().column_sql(model, field, *arguments, **keywords)
        if sql and field.column == self._partition_key and "partition_key" not in sql.lower():
            sql += _orm_partition_key.CLAUSE
        return sql, params

    @contextlib.contextmanager
    def _steps(self, table: str) -> Iterator[None]:
        """The steps around Django's statements.  They also repair an interrupted rebuild."""
        drop_copy = f"DROP TABLE IF EXISTS {self.quote_name('new__' + table)}"
        guards = {verb: self.quote_name(f"rebuild_{verb.lower()}__{table}")
                  for verb in ("INSERT", "UPDATE", "DELETE")}
        message = self.quote_value(f"table {table} is read-only while a migration rebuilds it; "
                                   "if that was interrupted, run it again")
        try:
            self._define(drop_copy, *(
                f"CREATE TRIGGER IF NOT EXISTS {name} BEFORE {verb} ON {self.quote_name(table)} "
                f"BEGIN SELECT RAISE(ABORT, {message}); END" for verb, name in guards.items()))
            self._source = self.quote_name(table)
            yield
            self.execute("COMMIT")
        except BaseException:
            self._source = None
            with contextlib.suppress(Error, dbapi.Error):  # the first error says more
                self.connection.connection.rollback()
                self._define(drop_copy,
                             *(f"DROP TRIGGER IF EXISTS {name}" for name in guards.values()))
            raise

    def _define(self, *statements: str) -> None:
        for statement in ("BEGIN", *statements, "COMMIT"):
            self.execute(statement, None)

    def execute(self, sql: Any, params: Any = ()) -> None:
        if self._source is None or not str(sql).startswith('INSERT INTO "new__'):
            super().execute(sql, params)
            return
        source, self._source = self._source, None
        rest = "1"
        with self.connection.cursor() as cursor:
            while found := cursor.execute(f"SELECT rowid FROM {source} WHERE {rest} ORDER BY rowid "
                                          f"LIMIT 1 OFFSET {_COPY_ROWS}").fetchall():
                super().execute(f"{sql} WHERE {rest} AND rowid < {found[0][0]}", params)
                rest = f"rowid >= {found[0][0]}"
        super().execute(f"{sql} WHERE {rest}", params)
        super().execute("BEGIN")
