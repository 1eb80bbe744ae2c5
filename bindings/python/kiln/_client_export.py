# SPDX-License-Identifier: Apache-2.0
"""What a client's results need for Arrow: their declared and remembered types."""
import contextlib
import ctypes as ct
import functools
from collections.abc import Callable, Generator, Iterator, Sequence
from typing import Any

from . import _native as c
from ._accelerate import accelerator
from ._batch import Batch
from ._client_calls import ask, check, native_batch, transact
from ._client_handles import Handle
from ._export import TYPES_COLLECTION, Export, Exports, Once, declared_types
from ._json import from_json
from ._library import NotFoundError, StateError, lib, sized
from ._sql import parameter
from ._sql_text import writes

Run = Callable[..., Any]  # as Handle.call of a client
Split = Callable[[Batch], Any]  # as Client.split

_DESCRIBES = 1 << 24  # CLIENT_SQL_DESCRIBES in client/sql/client_sql_page.h
_PACKED = b"\r\t\r \r\t\t\r"  # BATCH_QUERY_PACKED in batch/batch_query_rows.h
_PAGE = 1000  # containers


def _whole(call: c.kiln_client_call, flags: int = 0) -> c.kiln_client_call:
    """The options for a request about the whole database."""
    return sized(c.kiln_client_call, flags=call.flags & c.KILN_CLIENT_STALE | flags,
                 timeout_ms=call.timeout_ms, names=call.names)


def _remembered(run: Run, call: c.kiln_client_call, low: bytes,
                high: bytes) -> Iterator[tuple[bytes, bytes]]:
    with contextlib.suppress(NotFoundError):
        while True:
            batch = Batch().operation("KEYRANGE", TYPES_COLLECTION, low, high, _PAGE)
            pairs = run(transact, lib.kiln_client_split, batch, _whole(call), False)[0]
            if not pairs:
                return
            yield from pairs
            low = b"(" + pairs[-1][0]


def recall(run: Run, call: c.kiln_client_call, export: Export, text: str) -> None:
    """As arrow_out_recall for SQL."""
    export.recall(ct.c_void_p(), text, True)
    for name, types in _remembered(run, call, b"-", b"+"):
        if export.is_named(text, name):
            export.remember(types)


def declare(export: Export, run: Any, handle: Handle, call: c.kiln_client_call, text: bytes,
            values: tuple[object, ...]) -> None:
    """If a node has sent the rows without types, the client compiles the text itself."""
    def describe(client: ct.c_void_p) -> tuple[str, ...]:
        status, page = accelerator.client_sql(client, text, values, parameter,
                                              _whole(call, _DESCRIBES | c.KILN_CLIENT_WRITE),
                                              ct.c_void_p())
        check(status)
        return tuple(page[2] or ())

    if (types := run.types) is None:
        types = () if writes(text.decode()) else handle.call(describe)
    export.columns(run.columns, declared_types(run.columns, types))
    recall(handle.call, call, export, text.decode())


def _query(client: ct.c_void_p, call: c.kiln_client_call, exports: list[Export],
           batch: Batch) -> Any:
    """The library adds the rows to an Export, so then only the position is returned."""
    if not exports:
        return transact(client, lib.kiln_client_split, batch, call, False)
    name, container, text, *page = batch._operations[0]
    # The rows of a snapshot must fit one reply, and packed ones may be longer.
    query = text if call.flags & c.KILN_CLIENT_SNAPSHOT else _PACKED + text
    with native_batch(Batch().operation(name.decode(), container, query, *page)) as native:
        (position, _), = ask(lib.kiln_client_query_arrow, client, native, ct.byref(call),
                             exports[0].address())
    return [(position, ())]


class QueryRows(Exports, Iterator[Any]):
    """The result of Client.query(): an iterator, and an Arrow stream of the remaining rows."""

    def __init__(self, pages: Callable[[Split], Generator[bytes, None, None]], handle: Handle,
                 call: c.kiln_client_call, container: str, select: Sequence[str]) -> None:
        self._exports: list[Export] = []  # the one that is being filled
        self._rows = pages(functools.partial(handle.call, _query, call, self._exports))
        self._handle, self._call = handle, call
        self._container, self._select = container, tuple(select)
        self._once, self._end = Once(), ""

    def __next__(self) -> Any:
        try:
            return from_json(next(self._rows))
        except StopIteration:
            raise
        except BaseException:
            self._end = "reading them has failed"
            raise

    def close(self) -> None:
        """Discard the remaining rows."""
        self._rows.close()
        self._end = "they are closed"

    def _fill(self, export: Export) -> None:
        if self._end:
            raise StateError(f"cannot convert the rows to Arrow: {self._end}")
        if self._select:
            export.columns(self._select, None)
        key = b"[" + self._container.encode()
        for _, types in _remembered(self._handle.call, self._call, key, key):
            export.remember(types)
        self._exports.append(export)
        with contextlib.closing(self._rows):  # no page may follow a failure
            for row in self._rows:  # the rest of a page that the program has begun
                export.add_json(row)

    def _export(self) -> Export:
        return self._once.get(self._fill)
