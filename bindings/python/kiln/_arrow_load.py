# SPDX-License-Identifier: Apache-2.0
"""Loads Arrow data in a transaction (kiln_arrow.h).  Python never sees a row or a value.

A container gets records.  A table that CREATE TABLE made gets an INSERT for each row, so that its
constraints hold.  The reader names fields by their numbers in a dictionary, so where the rows do
not become records of this database, a *scratch* database in memory supplies one.
"""
import contextlib
import ctypes as ct
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from . import _native as c
from ._dictionary import Type
from ._handles import writing
from ._library import Error, InvalidError, NotFoundError, check, interrupts, lib, number
from ._sql import _Lease

if TYPE_CHECKING:
    from ._database import Transaction
    from ._records import Container

DECLARATIONS, TYPES = "kiln.sql", "kiln.arrow"  # collections, by the name of a container
COLUMNS = "SELECT name, type FROM pragma_table_xinfo(?)"

_capsule_pointer = ct.PYFUNCTYPE(ct.c_void_p, ct.py_object, ct.c_char_p)(
    ("PyCapsule_GetPointer", ct.pythonapi))


class ArrowStream(Protocol):
    def __arrow_c_stream__(self) -> object: ...


class ArrowBatch(Protocol):
    def __arrow_c_array__(self) -> tuple[object, object]: ...


ArrowData = ArrowStream | ArrowBatch


class Reader:
    """A kiln_arrow_reader, which owns the data from open() to close()."""

    def __init__(self) -> None:
        self.pointer, self.rows = ct.c_void_p(), c.kiln_arrow_rows()
        self.fields: Sequence[c.kiln_arrow_field] = ()

    def open(self, data: ArrowData) -> None:
        given = c.kiln_arrow_input()
        if hasattr(data, "__arrow_c_stream__"):
            stream = data.__arrow_c_stream__()
            given.stream = _capsule_pointer(stream, b"arrow_array_stream")
        elif hasattr(data, "__arrow_c_array__"):
            schema, array = data.__arrow_c_array__()
            given.schema = _capsule_pointer(schema, b"arrow_schema")
            given.array = _capsule_pointer(array, b"arrow_array")
        else:
            raise TypeError(f"cannot load a {type(data).__name__}: it has neither "
                            "__arrow_c_stream__ nor __arrow_c_array__")
        check(lib.kiln_arrow_open(ct.byref(given), ct.byref(self.pointer)))
        count = ct.c_size_t()
        address = lib.kiln_arrow_fields(self.pointer, ct.byref(count))
        self.fields = list((c.kiln_arrow_field * count.value).from_address(address))

    def close(self) -> None:
        pointer, self.pointer.value = self.pointer.value, None
        lib.kiln_arrow_close(pointer)

    def advance(self, txn: ct.c_void_p) -> bool:
        """Convert the next rows, and return whether there are any."""
        check(lib.kiln_arrow_next(self.pointer, txn, ct.byref(self.rows)))
        return bool(self.rows.count)

    def values(self, txn: ct.c_void_p) -> int:
        """The address of those rows as parameters of SQL."""
        return number(lib.kiln_arrow_values, self.pointer, txn, ct.byref(self.rows))


@contextlib.contextmanager
def opened(data: ArrowData) -> Iterator[Reader]:
    reader = Reader()
    try:
        reader.open(data)
        yield reader
    finally:
        reader.close()


def reworded(error: Error, before: str = "", after: str = "") -> Error:
    error.args = (f"{before}{error}{after}",)
    return error


@contextlib.contextmanager
def scratch(reader: Reader, name: str, type_of: Callable[[c.kiln_arrow_field], int],
            remembered: bytes | None) -> Iterator["Transaction"]:
    """Bind the reader to a scratch database.  Its values get these types, or are refused.

    Its collection TYPES then has the reader's Arrow types, merged with the `remembered` ones.
    """
    from ._database import open  # that module imports this one
    with open() as database, database.write() as transaction:
        container = transaction.container(name, create=True)
        for field in reader.fields:
            field.field = container._dictionary.define(field.name.decode(), Type.ANY)[0]
            field.type, field.is_declared = type_of(field), True
        if remembered:
            transaction.collection(TYPES, create=True)[name.encode()] = remembered
            container.add({})  # the types of an empty container would be replaced
        check(lib.kiln_arrow_bind(reader.pointer, transaction._txn, container._number))
        yield transaction


def stored(transaction: "Transaction", collection: str, name: str) -> bytes | None:
    try:
        return transaction.collection(collection).get(name.encode())
    except NotFoundError:
        return None


class Insert:
    """The statement that adds a row of the reader to a table."""

    def __init__(self, reader: Reader, table: str, columns: Iterable[Sequence[Any]]) -> None:
        def quoted(name: str) -> str:
            return '"' + name.replace('"', '""') + '"'

        self._declared = {name.encode().lower(): kind.upper() for name, kind in columns}
        names = [field.name for field in reader.fields if field.is_column]
        self.width = len(names)
        if not names:
            raise InvalidError(f"the data has no column of table {table!r}")
        if len({name.lower() for name in names}) < len(names):
            raise InvalidError("two columns have names that differ only in case; rename one")
        self.text = (f"INSERT INTO main.{quoted(table)}"
                     f"({', '.join(quoted(name.decode()) for name in names)}) "
                     f"VALUES ({', '.join('?' * len(names))})")

    def type_of(self, field: c.kiln_arrow_field) -> int:
        """SQL would round a number that it converts, so the reader converts or refuses it."""
        declared = self._declared.get(field.name.lower(), "")
        if (not field.is_column or field.is_repeated
                or field.natural in (0, c.KILN_GROUP, c.KILN_TEXT, c.KILN_BYTES)):
            return c.KILN_ANY
        if "INT" in declared:
            return c.KILN_INT
        is_text = "DATETIME" not in declared and any(
            word in declared for word in ("CHAR", "CLOB", "TEXT"))
        if is_text or field.arrow_type.startswith(b"date"):
            return c.KILN_TEXT
        if any(word in declared for word in ("REAL", "FLOA", "DOUB")):
            return c.KILN_DOUBLE
        return int(field.natural) if declared else c.KILN_ANY


@writing
def _records_add(container: "Container", reader: Reader) -> int:
    check(lib.kiln_arrow_bind(reader.pointer, container._txn, container._number))
    return number(lib.kiln_arrow_store, reader.pointer, container._txn)


@writing
def _rows_insert(container: "Container", reader: Reader, insert: Insert, txn: ct.c_void_p) -> int:
    handle, done = container._handle, ct.c_size_t()
    with handle.db.sql.lock:
        lease = _Lease(handle, is_main=True)
        try:
            assert lease.session is not None
            while reader.advance(txn):
                values = reader.values(txn)
                try:
                    lease.session.run_items(insert.text, values, reader.rows.count,
                                            ct.addressof(done))
                except Error as error:
                    raise reworded(error, f"row {reader.rows.first + done.value + 1}: ")
            lease.session.use(None)  # this checks the deferred foreign keys
            lease.has_left = True
        finally:
            lease.close(handle)
    return int(reader.rows.first)


def _table_load(container: "Container", reader: Reader) -> int:
    transaction, name = container._transaction, container.name
    insert = Insert(reader, name, transaction.sql(COLUMNS, [name]))
    remembered = stored(transaction, TYPES, name) if len(container) else None
    with scratch(reader, name, insert.type_of, remembered) as own:
        count = _rows_insert(container, reader, insert, own._txn)
        transaction.collection(TYPES, create=True)[name.encode()] = stored(own, TYPES, name) or b""
    return count


def load(container: "Container", reader: Reader) -> int:
    transaction = container._transaction
    interrupts.start()
    with transaction._handle.lock, transaction.savepoint():
        try:
            if stored(transaction, DECLARATIONS, container.name) is not None:
                return _table_load(container, reader)
            return _records_add(container, reader)
        finally:
            transaction._jump()
