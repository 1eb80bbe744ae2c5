# SPDX-License-Identifier: Apache-2.0
"""What a client's results need for Arrow: their declared and remembered types."""
import contextlib
import ctypes as ct
import itertools
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from . import _native as c
from ._batch import Batch
from ._client_calls import check, native_batch, transact
from ._client_handles import Handle, Owner
from ._client_rows import PAGE_ROWS, read
from ._export import TYPES_COLLECTION, Export, Exports, Once, declared_types
from ._json import from_json, values_from_json
from ._library import NotFoundError, StateError, lib, sized

Run = Callable[..., Any]  # as Handle.call of a client

_PACKED = b"\r\t\r \r\t\t\r"  # BATCH_QUERY_PACKED in batch/batch_query_rows.h
_PAGE = 1000  # containers


def _whole(call: c.kiln_client_call) -> c.kiln_client_call:
    """The options for a request about the whole database."""
    return sized(c.kiln_client_call, flags=call.flags & c.KILN_CLIENT_STALE,
                 timeout_ms=call.timeout_ms)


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


def declare(export: Export, run: Any, handle: Handle, call: c.kiln_client_call,
            text: bytes) -> None:
    """A result from a workspace, or a long one of a write, has no declared types."""
    export.columns(run.columns, declared_types(run.columns, run.types or ()))
    recall(handle.call, call, export, text.decode())


class QueryRows(Exports, Iterator[Any]):
    """The result of Client.query(): an iterator, and an Arrow stream of the remaining rows."""

    def __init__(self, client: Owner, call: c.kiln_client_call, container: str, query: bytes,
                 select: Sequence[str]) -> None:
        self._handle, self._call = client.handle, call
        self._container, self._query, self._select = container, query, tuple(select)
        self._pieces = read(client, call, self._batch(query))
        self._piece: list[bytes] | None = None  # None: the read has not begun
        self._rest: list[Any] = []  # the rows of that piece that are still to come, in reverse
        self._once, self._end = Once(), ""

    def _batch(self, query: bytes) -> Batch:
        return Batch().operation("QUERY", self._container, query, PAGE_ROWS, b"")

    def __next__(self) -> Any:
        return self._rest.pop() if self._rest else self._advance()

    def _advance(self) -> Any:
        try:
            while not self._rest:
                self._piece = piece = next(self._pieces)
                self._rest = values_from_json(piece) if self._select else [*map(from_json, piece)]
                self._rest.reverse()
        except StopIteration:
            raise
        except BaseException:
            self._pieces.close()
            self._end = "reading them has failed"
            raise
        return self._rest.pop()

    def close(self) -> None:
        """Discard the remaining rows."""
        self._pieces.close()
        self._rest = []
        self._end = "they are closed"

    def _fill(self, export: Export) -> None:
        if self._end:
            raise StateError(f"cannot convert the rows to Arrow: {self._end}")
        if self._select:
            export.columns(self._select, None)
        key = b"[" + self._container.encode()
        for _, types in _remembered(self._handle.call, self._call, key, key):
            export.remember(types)
        left, self._rest = len(self._rest), []
        with contextlib.closing(self._pieces):  # no row may follow a failure
            if self._piece is None:
                with native_batch(self._batch(_PACKED + self._query)) as native:
                    self._handle.call(lambda client: check(lib.kiln_client_query_arrow(
                        client, native, ct.byref(self._call), export.address())))
                return
            for piece in itertools.chain([self._piece[len(self._piece) - left:]], self._pieces):
                for row in piece:
                    export.add_json(row)

    def _export(self) -> Export:
        return self._once.get(self._fill)
