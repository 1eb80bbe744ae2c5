# SPDX-License-Identifier: Apache-2.0
"""FOR UPDATE and SERIALIZABLE, for the ORMs.

Like sqlite3, kiln.dbapi begins a transaction only before a write.  So nothing protects an earlier
read.  Every transaction of kiln is serializable, so it is enough to begin before that read.

Until its first write, a SERIALIZABLE transaction can be *suspended*: the database has no open
transaction, and this module has a digest of each query's result.  To *resume* is to begin, and to
run those queries again.  If the results are the same, the program might as well have read them now.
"""
import functools
import sqlite3
import weakref
from collections.abc import Callable, Iterable
from typing import Any, cast

from . import _native as c
from ._dbapi_remote import Query, RemoteSession
from ._dbapi_session import RetryError, failure, parse
from ._sql_text import has_part
from .dbapi import Connection

# SQLite has no such clauses.  As comments they survive subqueries and an ORM's cache of statements.
FOR_UPDATE, FOR_SHARE = " /* kiln: FOR UPDATE */", " /* kiln: FOR SHARE */"
_QUERIES_MAX = 10_000
_NEED_NO_TRANSACTION = (c.KILN_VERB_VACUUM, c.KILN_VERB_ATTACH, c.KILN_VERB_DETACH)
_CHANGED = "another writer has changed what this transaction has read; roll back and repeat it"


def for_update(nowait: bool, skip_locked: bool, tables: Iterable[str]) -> str:
    """The whole clause.  `tables` has the quoted names or aliases after OF."""
    names = ", ".join(tables)
    text = FOR_UPDATE
    if names and "*/" not in names:
        text += f" /* kiln: OF {names} */"
    if skip_locked:
        return text + " /* kiln: SKIP LOCKED */"
    return text + " /* kiln: NOWAIT */" if nowait else text


def begin_text(connection: Connection, sql: str) -> str:
    return "BEGIN IMMEDIATE" if FOR_UPDATE in sql and connection._target.mode != "ro" else "BEGIN"


@functools.lru_cache(maxsize=512)
def _result_traits(text: bytes) -> tuple[bool, bool]:
    """Whether a query reads rows, and whether its result then differs each time."""
    reads = has_part(text, c.KILN_PART_TABLES)
    return reads, reads and has_part(text, c.KILN_PART_VARYING)


class Transactions:
    """The state of one connection.  `call` runs a function that may block."""
    is_serializable = False
    _is_partitioned: bool | None = None
    _can_suspend = _has_locked = _has_defined = False
    _first = ""  # statement of the open transaction

    def __init__(self, connection: Connection) -> None:
        self._connection = cast(Connection, weakref.proxy(connection))
        self._queries: list[Query] = []

    def execute(self, run: Callable[[str, Any], object], sql: str, parameters: Any,
                call: Callable[..., Any]) -> object:
        session, locks = self._connection._current(), FOR_UPDATE in sql or FOR_SHARE in sql
        if not session.in_transaction:
            self._first, self._has_locked, self._can_suspend = sql, locks, False
            if not (locks or self.is_serializable) or self._connection._begin_text() is None:
                return run(sql, parameters)
        elif locks or not self._can_suspend or session.has_written:
            self._has_locked |= locks
            self.forget()
            # Releasing the savepoint that has begun a transaction would commit.
            keeps = (self._has_locked and sql == f"RELEASE {self._first}"
                     and self._connection._begin_text())
            return run("" if keeps else sql, parameters)
        text, verb, kind, setting = parse(sql)
        if verb in (c.KILN_VERB_QUERY, c.KILN_VERB_SAVEPOINT):
            self._first = "BEGIN"
            reads, varies = (_result_traits(text) if len(text) < 8192
                             else _result_traits.__wrapped__(text))
            repeats = not (locks or verb == c.KILN_VERB_SAVEPOINT or varies
                           or len(self._queries) == _QUERIES_MAX)
            if not session.in_transaction:
                call(self._begin, sql, repeats)
            self._can_suspend, query = repeats, Query(sql)
            run(sql if session.in_transaction else query, parameters)
            if repeats and reads:
                query.parameters = parameters
                self._queries.append(query)
        elif verb in (c.KILN_VERB_DEFINE, c.KILN_VERB_CREATE_TEMP):
            self._define(lambda: run(sql, parameters), call)
        elif verb in _NEED_NO_TRANSACTION or setting == "foreign_keys":
            call(self._suspend)  # a transaction would refuse or ignore these
            run(sql, parameters)
        elif kind == c.KILN_SQL_BEGIN:
            call(self.resume, sql)
            self.forget()
        elif verb in (c.KILN_VERB_CHANGE, c.KILN_VERB_WITH_CHANGE):
            self._write(lambda: run(sql, parameters), call)
        else:
            run(sql, parameters)
        return None

    def may_begin(self) -> bool:
        """Whether no transaction is open, and the ORM would commit one."""
        return not self._connection.in_transaction and self._connection._begin_text() is not None

    def _begin(self, sql: str, repeats: bool) -> None:
        """On partitions, a query in a transaction fetches all rows, so it stays outside."""
        if self._is_partitioned is None:
            session = self._connection._current()
            self._is_partitioned = isinstance(session, RemoteSession) and session.is_partitioned()
        try:
            if not (repeats and self._is_partitioned):
                self.resume(begin_text(self._connection, sql))
        except sqlite3.OperationalError as error:
            if "needs the write right" not in str(error):  # NOPERM has no status of its own
                raise

    def _write(self, run: Callable[[], object], call: Callable[..., Any]) -> None:
        if self._connection.in_transaction:
            try:
                run()
                return self.forget()
            except RetryError as error:  # a commit to any table causes this conflict
                if vars(error)["status"] != c.KILN_CONFLICT or not self._connection.in_transaction:
                    raise
                call(self._suspend)
        if self._queries:
            call(self.resume, "BEGIN" if self._is_partitioned else "BEGIN IMMEDIATE")
        self.forget()
        run()

    def _define(self, run: Callable[[], object], call: Callable[..., Any]) -> None:
        """DDL commits at once, as in sqlite3.  On partitions it would exclude later writes."""
        call(self._suspend)
        if not self._queries:
            run()
            return
        call(self.resume, "BEGIN IMMEDIATE")
        self._can_suspend, self._has_defined = False, True
        try:
            run()
        finally:
            try:
                call(self._note)  # the DDL may have changed the results
            except sqlite3.OperationalError:  # or dropped a column, so only staying open is safe
                self.forget()
            else:
                call(self._connection._control, "COMMIT", True)

    def _digests(self) -> list[int]:
        """Run the queries again."""
        copies = list(map(Query, self._queries))
        for copy, query in zip(copies, self._queries):
            cursor = self._connection.execute(copy, query.parameters)
            if self._connection._target.kind != "address":
                cursor.row_factory = None
                copy.note(cursor)
        return [copy.digest for copy in copies]

    def _note(self) -> None:
        if self._connection.in_transaction:
            for query, digest in zip(self._queries, self._digests()):
                query.digest = digest

    def _suspend(self) -> None:
        self._note()
        self._connection._control("COMMIT", True)

    def resume(self, begin: str) -> None:
        self._suspend()
        # A query has no digest if its transaction has ended without the ORM.
        self._queries = [query for query in self._queries if query.digest]
        control, expected = self._connection._control, [query.digest for query in self._queries]
        control(begin)
        try:
            if (inside := self._digests()) != expected:
                # On partitions, a query's plan differs in a transaction, and so may its order.
                control("ROLLBACK")
                outside = self._digests()
                control(begin)
                if outside != expected or self._digests() != inside:
                    raise failure(c.KILN_CONFLICT, _CHANGED)
        except BaseException:
            control("ROLLBACK", True)
            raise

    def check(self, call: Callable[..., Any]) -> None:
        """Before a commit.  Queries that had no transaction must still have their results."""
        try:
            if not (len(self._queries) < 2 or self._has_defined or self._connection.in_transaction):
                self._queries = [query for query in self._queries if query.digest]
                if call(self._digests) != [query.digest for query in self._queries]:
                    raise failure(c.KILN_CONFLICT, _CHANGED)
        finally:
            self.forget()

    def forget(self) -> None:
        self._queries, self._can_suspend, self._has_defined = [], False, False
