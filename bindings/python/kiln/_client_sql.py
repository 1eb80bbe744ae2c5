# SPDX-License-Identifier: Apache-2.0
"""SQL through a client.  Parameters and rows are those of _sql.py."""
import ctypes as ct
from collections.abc import Callable, Mapping
from typing import Any

from . import _native as c
from ._client_calls import ask, check
from ._client_handles import Handle, Owner, Result
from ._library import address, as_name, lib
from ._sql import (TOKEN, Parameters, Row, Rows, _row_class, check_parameters, encode, parameter,
                   writes)
from ._sql_state import Settings, client_text


def _names(text: str, parameters: Mapping[str, object]) -> list[str]:
    """The keys that the text uses.  The values of the other keys may have any type."""
    used = dict.fromkeys(number or name for number, name in TOKEN.findall(text))
    return [name for name in used if name and name in parameters]


def _item(kind: int, value: Any) -> c.kiln_item:
    """It borrows the bytes of `value`."""
    if isinstance(value, bytes):
        return c.kiln_item(type=kind, data=c.kiln_slice(address(value), len(value)))
    if kind == c.KILN_DOUBLE:
        return c.kiln_item(type=kind, real=value)
    return c.kiln_item(type=kind, integer=value)


class _Cursor:
    """One statement, whose rows arrive in pages."""

    def __init__(self, client: Owner) -> None:
        self._handle = Handle("statement", lib.kiln_client_sql_close, client.handle)
        self._owner = Owner(self._handle, client)
        self.columns: tuple[str, ...] = ()
        self.changes, self.last_id, self.done = 0, 0, False

    def start(self, client: ct.c_void_p, *arguments: object) -> Rows:
        """The first page is read within the same call, so a write cannot lose its result."""
        def run(cursor: ct.c_void_p) -> Rows:
            check(lib.kiln_client_sql_open(client, *arguments, ct.byref(cursor)))
            return Rows(self, self._page(cursor))

        return self._guarded(run)

    def _guarded(self, function: Callable[[ct.c_void_p], Result]) -> Result:
        try:
            return self._handle.call(function)
        except BaseException:
            self.close()
            raise

    def _page(self, cursor: ct.c_void_p) -> list[Row]:
        page = ask(lib.kiln_client_sql_next, cursor, texts=True)
        self.columns, self.done = self.columns or tuple(page["columns"]), not page["more"]
        self.changes, self.last_id = page["changes"], page["last_id"]
        if self.done:
            self.close()
        kind = _row_class(self.columns)
        return [kind(values) for values in page["rows"]]

    def next(self) -> list[Row]:
        """A page.  The last one, or an error, ends the statement."""
        return self._guarded(self._page)

    def close(self) -> None:
        self._handle.close()


def run_sql(client: Owner, settings: Settings, options: c.kiln_client_call, text: str,
            parameters: Parameters) -> Rows:
    encoded, call = encode(text), c.kiln_client_call.from_buffer_copy(options)
    check_parameters(parameters)
    call.flags |= c.KILN_CLIENT_WRITE
    if isinstance(parameters, Mapping):
        names = _names(text, parameters)
        array = (ct.c_char_p * (len(names) + 1))(*(as_name(name) for name in names))
        call.names, parameters = ct.addressof(array), [parameters[name] for name in names]
    kept = [parameter(value) for value in parameters]
    items = (c.kiln_item * len(kept))(*(_item(kind, value) for kind, value in kept))
    if client.handle.database is not None and writes(text):
        client.handle.database.prepare_to_write()
    repeated, lasting = client_text(settings, encoded)
    encoded = b"".join([*(setting.text for setting in repeated), encoded])
    rows = client.handle.call(
        lambda native: _Cursor(client).start(native, encoded, items, len(items), ct.byref(call)))
    for setting in lasting:
        settings.add(setting)
    return rows
