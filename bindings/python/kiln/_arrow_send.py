# SPDX-License-Identifier: Apache-2.0
"""Loads Arrow data through a client: in one transaction, or on partitions one for 64 MiB."""
import ctypes as ct
from typing import TYPE_CHECKING

from . import _native as c
from ._arrow_load import load
from ._client_calls import check
from ._database import Database
from ._handles import DbHandle
from ._library import Error, as_name, lib

if TYPE_CHECKING:
    from ._client import Client


def _load_here(native: ct.c_void_p, client: "Client", name: str, reader: ct.c_void_p) -> int:
    """A Database borrows the client's pointer, and its close only ends the loan."""
    handle, use, timeout_ms = DbHandle(), ct.c_void_p(), ct.c_uint32(client._call.timeout_ms)
    handle.close_pointer = lambda pointer: c.KILN_OK
    if client._handle.database is not None:
        client._handle.database.prepare_to_write()
    try:
        with Database(handle, None, None) as database:
            check(lib.kiln_client_db_use(native, ct.byref(timeout_ms), ct.byref(handle.pointer),
                                         ct.byref(use)))
            if pragmas := lib.kiln_client_pragmas(native):
                database.sql(pragmas.decode())
            with database.write(timeout=timeout_ms.value / 1000) as transaction:
                return load(transaction.container(name, create=True), reader)
    finally:
        lib.kiln_client_db_release(use)


def send(native: ct.c_void_p, client: "Client", name: str, reader: ct.c_void_p) -> int:
    if client._handle.in_process:
        return _load_here(native, client, name, reader)
    loading = c.kiln_client_loading(container=as_name(name), reader=reader,
                                    settings=lib.kiln_client_pragmas(native) or None)
    try:
        check(lib.kiln_client_load(native, ct.byref(client._call), ct.byref(loading)))
    except Error as error:
        others = f", and the error is in the next {loading.open}, some of which may be"
        error.args = (f"{error}; {loading.committed} rows are committed"
                      + (others if loading.open else ""),)
        raise
    return int(loading.committed)
