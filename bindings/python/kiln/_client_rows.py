# SPDX-License-Identifier: Apache-2.0
"""The cursors of a client's query(), search() and key_scan()."""
import ctypes as ct
import time
from collections.abc import Callable, Generator
from functools import partial
from typing import Any, TypeVar

from . import _native as c
from ._accelerate import accelerator
from ._batch import Batch
from ._client_calls import ask, check, load_client
from ._client_handles import Handle, Owner
from ._library import lib

Item = TypeVar("Item")

PAGE_ROWS = 1000
_PIECE_ROWS = 100  # between checks of the time
_KEEP_SECONDS = 10


def adopt(cursor: ct.c_void_p, free: Callable[[ct.c_void_p], object], what: str,
          client: Owner) -> Owner:
    """Move a native cursor into a handle, during a call of its client."""
    handle = Handle(what, free, client.handle)
    owner = Owner(handle, client)
    handle.pointer.value, cursor.value = cursor.value, None
    if client.handle.canceled:  # before the handle was its child
        handle.end(client.handle.ended)
    return owner


def pieces(rows: list[Item], handle: Handle,
           keep: Callable[[ct.c_void_p], object]) -> Generator[list[Item], None, None]:
    """The rows of a page that is not the last.  A slow loop over them keeps the cursor alive."""
    due = time.monotonic() + _KEEP_SECONDS
    for start in range(0, len(rows), _PIECE_ROWS):
        if time.monotonic() >= due:
            handle.call(keep)
            due = time.monotonic() + _KEEP_SECONDS
        yield rows[start:start + _PIECE_ROWS]


def _open(native: ct.c_void_p, client: Owner, call: c.kiln_client_call,
          batch: Batch) -> tuple[Any, Owner | None]:
    load_client()
    cursor = ct.c_void_p()
    try:
        status, page = accelerator.client_rows(native, batch._operations, call, cursor)
        check(status)
        return page, adopt(cursor, lib.kiln_client_rows_close, "cursor", client) if cursor else None
    finally:
        if cursor:
            lib.kiln_client_rows_close(cursor)


def read(client: Owner, call: c.kiln_client_call, batch: Batch) -> Generator[list[Any], None, None]:
    """All rows of the batch's one operation, in lists.  The first step chooses the state."""
    page, owner = client.handle.call(_open, client, call, batch)
    if owner is not None:
        try:
            while page["more"]:
                yield from pieces(page["rows"], owner.handle, lib.kiln_client_rows_keep)
                page = owner.handle.call(partial(ask, lib.kiln_client_rows_next))
        finally:
            owner.handle.close()
    yield page["rows"]
