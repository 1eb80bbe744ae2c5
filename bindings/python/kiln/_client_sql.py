# SPDX-License-Identifier: Apache-2.0
"""SQL through a client.  Parameters and rows are those of _sql.py."""
import ctypes as ct
from collections.abc import Iterator, Mapping
from typing import Any

from . import _native as c
from ._accelerate import accelerator
from ._client_calls import check, load_client
from ._client_export import declare
from ._client_handles import Handle, Owner
from ._client_rows import adopt, pieces
from ._export import Export
from ._library import as_name, lib
from ._sql import Parameters, Row, Rows, _row_class, check_parameters, parameter
from ._sql_text import encode, text_of, writes


class _Cursor:
    """One statement, whose rows arrive in pages.  It has a handle only if there are several."""
    _handle: Handle | None = None
    columns: tuple[str, ...] = ()
    types: tuple[str, ...] | None = None  # a node sends none with unpacked rows
    changes, last_id, done = 0, 0, False
    _page: object = None  # it has arrived, and has not been read
    _pieces: Iterator[list[Row]] = iter(())  # the rest of the page that is being read
    _has_more = False

    def start(self, native: ct.c_void_p, client: Owner, text: bytes, values: tuple[object, ...],
              call: c.kiln_client_call) -> Rows:
        """The first page is read within the same call, so a write cannot lose its result."""
        load_client()
        cursor = ct.c_void_p()
        try:
            self._keep(*accelerator.client_sql(native, text, values, parameter, call, cursor))
            if cursor:
                self._owner = adopt(cursor, lib.kiln_client_sql_close, "statement", client)
                self._handle = self._owner.handle
            return Rows(self, [], (declare, client.handle, call, text))
        finally:
            if cursor:
                lib.kiln_client_sql_close(cursor)

    def _keep(self, status: int, page: Any) -> None:
        check(status)
        self._page, self.columns, self.types, self._has_more, self.changes, self.last_id = page

    def _take(self) -> object:
        """A page.  The last one, or an error, ends the statement."""
        try:
            if self._page is None:
                assert self._handle is not None
                self._handle.call(lambda cursor: self._keep(*accelerator.client_sql_next(cursor)))
        except BaseException:
            self.close()
            raise
        page, self._page, self.done = self._page, None, not self._has_more
        if self.done:
            self.close()
        return page

    def next(self) -> list[Row]:
        if piece := next(self._pieces, None):
            return piece
        rows = list(map(_row_class(self.columns), accelerator.page_rows(self._take())))
        if self.done or self._handle is None:
            return rows
        self._pieces = pieces(rows, self._handle, lib.kiln_client_sql_keep)
        return next(self._pieces, [])

    def drain(self, export: Export) -> None:
        export.add_tuples([row for piece in self._pieces for row in piece])
        while not self.done:
            export.add_page(self._take())

    def close(self) -> None:
        if self._handle is not None:
            self._handle.close()


def run_sql(client: Owner, options: c.kiln_client_call, text: str, parameters: Parameters) -> Rows:
    encoded, call = encode(text), c.kiln_client_call.from_buffer_copy(options)
    check_parameters(parameters)
    call.flags |= c.KILN_CLIENT_WRITE
    if not isinstance(parameters, (tuple, list)) and isinstance(parameters, Mapping):
        # The values of the other keys may have any type.
        names = [name for name in text_of(text).keys if name in parameters]
        array = (ct.c_char_p * (len(names) + 1))(*(as_name(name) for name in names))
        call.names, parameters = ct.addressof(array), [parameters[name] for name in names]
    if client.handle.database is not None and writes(text):
        client.handle.database.prepare_to_write()
    rows: Rows = client.handle.call(_Cursor().start, client, encoded, tuple(parameters), call)
    return rows
