# SPDX-License-Identifier: Apache-2.0
"""kiln.dbapi on a kiln:// address: a session of libkiln-client."""
import contextlib
import ctypes as ct
import re
import sqlite3
import threading
from collections.abc import Iterable
from typing import Any

from . import _native as c
from ._accelerate import accelerator
from ._client import connect
from ._client_calls import _failure, check, reply_value
from ._client_handles import Handle, Owner, canceled_by
from ._client_sql import _item
from ._dbapi_session import Datum, Text, failure, translated
from ._library import CanceledError, Error, NotFoundError, lib, milliseconds, sized
from ._sql import TOKEN

_TOKEN = re.compile(TOKEN.pattern + r"|\?", TOKEN.flags)
# A parameter in the style of other drivers, where % cannot be an operator.
_FORMAT = re.compile(r"(?:[=<>(,]|\b(?:AND|BETWEEN|IN|IS|LIKE|LIMIT|OR|SELECT))\s*%s\b",
                     re.IGNORECASE)
_REQUEST_BYTES = 400 << 10  # of the values that executemany() sends at once
_VALUES_BYTES_MAX, _TEXT_BYTES_MAX = 16 << 20, 1 << 20  # of kiln_client_session_sql
_PARAMETERS_MAX = 250_000  # as in SQLite
# What getlimit() reports: a node's own limits (sql/sql_guard.c), then SQLite's defaults.
LIMITS = {sqlite3.SQLITE_LIMIT_LENGTH: _VALUES_BYTES_MAX, sqlite3.SQLITE_LIMIT_ATTACHED: 0,
          sqlite3.SQLITE_LIMIT_SQL_LENGTH: _TEXT_BYTES_MAX, sqlite3.SQLITE_LIMIT_VDBE_OP: 250_000,
          sqlite3.SQLITE_LIMIT_LIKE_PATTERN_LENGTH: 256,
          sqlite3.SQLITE_LIMIT_COLUMN: 2000, sqlite3.SQLITE_LIMIT_EXPR_DEPTH: 1000,
          sqlite3.SQLITE_LIMIT_COMPOUND_SELECT: 500, sqlite3.SQLITE_LIMIT_FUNCTION_ARG: 127,
          sqlite3.SQLITE_LIMIT_VARIABLE_NUMBER: 32766}


def _parameter_names(text: str) -> list[str | None]:
    """Numbers the parameters as SQLite does."""
    names: dict[int, str] = {}
    count, seen = 0, set()
    for token in _TOKEN.finditer(text):
        if token[1]:
            number = min(int(token[1][:20]), _PARAMETERS_MAX)
            count = max(count, number)
            names.setdefault(number, token[0])
        elif token[0] == "?":
            count += 1
        elif token[2] and token[0] not in seen:
            count += 1
            names[count] = token[0]
            seen.add(token[0])
    return [names.get(number) for number in range(1, count + 1)]


def _check_format(text: str) -> None:
    """The values are counted before a node compiles the text, and that would hide this error."""
    if "%" in text and _FORMAT.search(
            TOKEN.sub(lambda token: token[0] if token[0].isalpha() else "x", text)):
        raise failure(c.KILN_INVALID, 'near "%": syntax error')


def _size(values: list[Datum]) -> int:
    """At least their size in a request."""
    return sum(11 + (len(each) if isinstance(each, bytes) else 0) for _, each in values)


class RemoteSession:
    """A transaction that the node has lost stays open here, and fails until it is rolled back.

    Otherwise its remaining statements would commit without the earlier ones.
    """

    def __init__(self, address: str, mode: str, timeout: float,
                 credentials: dict[str, Any]) -> None:
        self.in_transaction, self.last_id, self._is_lost = False, 0, False
        self._lock, self._interrupted = threading.RLock(), threading.Event()
        call = sized(c.kiln_client_call, flags=0 if mode == "ro" else c.KILN_CLIENT_WRITE,
                     timeout_ms=max(1, milliseconds(timeout)))
        with connect(address, **credentials) as client:
            self._handle = Handle("connection", lib.kiln_client_session_close, client._handle)
            self._owner = Owner(self._handle, client._owner)

            def open_session(session: ct.c_void_p) -> None:
                check(lib.kiln_client_session_open(client._handle.pointer, ct.byref(call),
                                                   ct.byref(session)))

            try:
                self._handle.call(open_session)
            except NotFoundError:
                if mode != "rwc":
                    raise
                client.create(exist_ok=True)
                self._handle.call(open_session)

    def close(self) -> None:
        self._handle.close()

    def interrupt(self) -> None:
        self._interrupted.set()

    def request(self, text: Text, values: list[Datum]) -> dict[str, Any]:
        if len(text.encoded) > _TEXT_BYTES_MAX or _size(values) > _VALUES_BYTES_MAX:
            # The library's own refusal would end the transaction.
            raise failure(c.KILN_TOOBIG, "the statement is too large for a node, which takes 1 MiB "
                                         "of SQL and 16 MiB of parameters")
        ends = text.kind in (c.KILN_SQL_COMMIT, c.KILN_SQL_ROLLBACK)
        with self._lock:
            was_open = self.in_transaction
            try:
                if self._is_lost:
                    raise failure(c.KILN_STATE, "the transaction is lost, and has no effect"
                                  + ("" if ends else "; roll it back"))
                self._interrupted.clear()
                with canceled_by(self._interrupted):
                    return self._handle.call(self._send, text, values)
            except Error as error:
                if isinstance(error, sqlite3.Error):
                    raise
                raise translated(error) from None
            except sqlite3.Error:
                if not (was_open and self._is_lost and text.kind == c.KILN_SQL_ROLLBACK):
                    raise
                return {"columns": [], "types": [], "rows": [], "changes": 0}
            finally:
                if ends and self._is_lost:
                    self.in_transaction = self._is_lost = False

    def _send(self, session: ct.c_void_p, text: Text, values: list[Datum]) -> dict[str, Any]:
        items = (c.kiln_item * len(values))(*[_item(kind, value) for kind, value in values])
        out, status, error = ct.c_void_p(), None, None
        reply: dict[str, Any] = {}
        try:
            status = lib.kiln_client_session_sql(session, text.encoded, items, len(items),
                                                 ct.byref(out))
        finally:  # also if a signal handler raises
            self._is_lost = self.in_transaction
            try:
                with contextlib.suppress(CanceledError):  # interrupt(); the status is the outcome
                    error = _failure(status or c.KILN_OK)
            finally:
                if out.value:
                    try:
                        reply = reply_value(out, True)
                    finally:
                        lib.kiln_client_reply_free(out)
                    self.in_transaction, self._is_lost = reply["in_transaction"] == 1, False
                    self.last_id = reply["last_id"]
        if status != c.KILN_OK:
            message = reply.get("message") or str(error or "interrupted")
            if message.startswith("no such function"):
                message += "; a node cannot run Python functions, not even those of an ORM"
            raise failure(status, message, reply.get("error_code", 0))
        return reply


class RemoteStatement:
    """The node compiles it for each request, and returns all its rows at once."""

    def __init__(self, session: RemoteSession, text: Text) -> None:
        self._session, self._text = session, text
        _check_format(source := text.encoded.decode())
        self._names = tuple(_parameter_names(source))

    def run(self, parameters: object) -> dict[str, Any]:
        return self._session.request(self._text, accelerator.parameters(self._names, parameters))

    def run_unbound(self) -> None:
        self._session.request(self._text, [(0, 0)] * len(self._names))

    def run_many(self, sets: Iterable[object]) -> int:
        """Return the count of changes.  In a transaction, one request has many sets of values."""
        waiting: list[Datum] = []
        total = size = 0

        def send() -> None:
            nonlocal waiting, total, size
            sent, waiting, size = waiting, [], 0
            total += self._session.request(self._text, sent)["changes"]

        try:
            for parameters in sets:
                values = accelerator.parameters(self._names, parameters)
                if size + (added := _size(values)) > _REQUEST_BYTES and waiting:
                    send()
                waiting += values
                size += added
                if not values or not self._session.in_transaction:
                    send()
        finally:  # the sets before a bad one take effect, as they do on a directory
            if waiting:
                send()
        return total
