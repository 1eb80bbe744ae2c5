# SPDX-License-Identifier: Apache-2.0
"""Passes Arrow data to the loader of the kiln command.  Python never sees a row or a value."""
import contextlib
import ctypes as ct
from collections.abc import Iterator
from typing import TYPE_CHECKING, Protocol

from . import _native as c
from ._handles import writing
from ._library import NotFoundError, as_name, check, interrupts, lib
from ._sql import _Lease

if TYPE_CHECKING:
    from ._records import Container

DECLARATIONS = "kiln.sql"  # the collection with each table's CREATE TABLE

_capsule_pointer = ct.PYFUNCTYPE(ct.c_void_p, ct.py_object, ct.c_char_p)(
    ("PyCapsule_GetPointer", ct.pythonapi))


class ArrowStream(Protocol):
    def __arrow_c_stream__(self) -> object: ...


class ArrowBatch(Protocol):
    def __arrow_c_array__(self) -> tuple[object, object]: ...


ArrowData = ArrowStream | ArrowBatch


@contextlib.contextmanager
def opened(data: ArrowData) -> Iterator[ct.c_void_p]:
    """A kiln_arrow_reader, which owns the data."""
    given, reader = c.kiln_arrow_input(), ct.c_void_p()
    if hasattr(data, "__arrow_c_stream__"):
        stream = data.__arrow_c_stream__()
        given.stream = _capsule_pointer(stream, b"arrow_array_stream")
    elif hasattr(data, "__arrow_c_array__"):
        schema, array = data.__arrow_c_array__()
        given.schema = _capsule_pointer(schema, b"arrow_schema")
        given.array = _capsule_pointer(array, b"arrow_array")
    else:
        raise TypeError(f"cannot load a {type(data).__name__}: it has neither "
                        "__arrow_c_stream__ nor __arrow_c_array__; load_files() takes a path")
    try:
        check(lib.kiln_arrow_open(ct.byref(given), ct.byref(reader)))
        yield reader
    finally:
        lib.kiln_arrow_close(reader)


def _is_table(container: "Container") -> bool:
    try:
        return container.name.encode() in container._transaction.collection(DECLARATIONS)
    except NotFoundError:
        return False


@writing
def _store(container: "Container", reader: ct.c_void_p, is_table: bool) -> int:
    """A table gets its rows through the database's own session, which has the user's functions."""
    handle = container._handle
    loading = c.kiln_client_loading(container=as_name(container.name), reader=reader,
                                    txn=container._txn)
    if not is_table:
        check(lib.kiln_client_load(None, None, ct.byref(loading)))
        return int(loading.committed)
    function = ct.cast(lib.kiln_client_load, ct.c_void_p).value or 0
    loading.sql_calls = lib.kiln_sql_load_calls()
    with handle.db.sql.lock:
        lease = _Lease(handle, is_main=True)
        try:
            assert lease.session is not None
            check(lease.session.load(function, ct.addressof(loading)))
        finally:
            lease.close(handle)
    return int(loading.committed)


def load(container: "Container", reader: ct.c_void_p) -> int:
    transaction = container._transaction
    interrupts.start()
    with transaction._handle.lock, transaction.savepoint():
        try:
            return _store(container, reader, _is_table(container))
        finally:
            transaction._jump()
