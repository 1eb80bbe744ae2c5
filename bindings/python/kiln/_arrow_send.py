# SPDX-License-Identifier: Apache-2.0
"""Loads Arrow data through a client.

A database in this process is loaded in one transaction.  A cluster gets the rows in requests of
about 1 MiB, one after the other, and each commits by itself.
"""
import contextlib
import ctypes as ct
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from . import _native as c
from ._arrow_load import (COLUMNS, DECLARATIONS, TYPES, Insert, Reader, load, reworded, scratch,
                          stored)
from ._batch import Batch
from ._client_calls import ask, check
from ._database import Database, Transaction
from ._dictionary import Type
from ._handles import DbHandle
from ._library import Error, ExistsError, as_name, lib
from ._sql_state import client_text

if TYPE_CHECKING:
    from ._client import Client


def _load_here(native: ct.c_void_p, client: "Client", name: str, reader: Reader) -> int:
    """A Database borrows the client's pointer, and its close only ends the loan."""
    handle, use, timeout_ms = DbHandle(), ct.c_void_p(), ct.c_uint32(client._call.timeout_ms)
    handle.close_pointer = lambda pointer: c.KILN_OK
    handle.sql.settings = client._settings
    if client._handle.database is not None:
        client._handle.database.prepare_to_write()
    try:
        with Database(handle, None, None) as database:
            check(lib.kiln_client_db_use(native, ct.byref(timeout_ms), ct.byref(handle.pointer),
                                         ct.byref(use)))
            with database.write(timeout=timeout_ms.value / 1000) as transaction:
                return load(transaction.container(name, create=True), reader)
    finally:
        lib.kiln_client_db_release(use)


class _Load:
    """A load into a cluster."""

    def __init__(self, native: ct.c_void_p, client: "Client", name: str, reader: Reader) -> None:
        self.native, self.client, self.name, self.reader = native, client, name, reader
        self.committed = self.sent = self.filled = 0  # rows
        self.is_partitioned = client.partitions() > 0
        self.known: dict[bytes, tuple[int, int]] = {}  # the container's fields: number and type

    def run(self) -> int:
        try:
            if self._is_table():
                self._rows_insert()
            else:
                self._records_add()
        except Error as error:
            others = self.sent - self.committed
            raise reworded(error, after=f"; {self.committed} rows are committed" + (
                f", and the error is in the next {others}, some of which may be" if others else ""))
        return self.committed

    def _is_table(self) -> bool:
        declared = ct.c_bool()
        if not self.is_partitioned:
            return self.client.key_get(DECLARATIONS, self.name.encode()) is not None
        check(lib.kiln_client_is_table(self.native, as_name(self.name), ct.byref(declared)))
        return declared.value

    def _remembered(self) -> bytes | None:
        is_empty = self.client.count(self.name) == 0
        return None if is_empty else self.client.key_get(TYPES, self.name.encode())

    def _remember(self, own: Transaction) -> None:
        self.client.key_put(TYPES, self.name.encode(), stored(own, TYPES, self.name) or b"")

    def _rows_insert(self) -> None:
        reader, session = self.reader, ct.c_void_p()
        insert = Insert(reader, self.name, self.client.sql(COLUMNS, [self.name]))
        call = c.kiln_client_call.from_buffer_copy(self.client._call)
        call.flags |= c.KILN_CLIENT_WRITE

        def run(text: bytes, values: int | None = None, count: int = 0) -> None:
            ask(lib.kiln_client_session_sql, session, text, values, count)

        with scratch(reader, self.name, insert.type_of, self._remembered()) as own:
            try:
                check(lib.kiln_client_session_open(self.native, ct.byref(call), ct.byref(session)))
                for setting in client_text(self.client._settings, insert.text.encode())[0]:
                    run(setting.text)
                while reader.advance(own._txn):
                    values = reader.values(own._txn)
                    self.sent += reader.rows.count
                    run(b"BEGIN IMMEDIATE")
                    run(insert.text.encode(), values, reader.rows.count * insert.width)
                    run(b"COMMIT")
                    self.committed = self.sent
            finally:
                lib.kiln_client_session_close(session)
            self._remember(own)

    def _fields_read(self) -> None:
        fields = self.client.split(Batch().operation("SCHEMA"))[0]["fields"]
        self.known = {field["name"]: (field["number"], Type[field["type"].decode().upper()])
                      for owner in (None, self.name.encode())
                      for field in fields if field["container"] == owner}

    def _fields_define(self) -> None:
        """FIELD declares a type, so a new field gets one for all possible values.

        Without partitions, ADD infers the type from the first value, and can widen it later.  But
        a list needs its field before that, because it may be empty.
        """
        lists = {field.name for field in self.reader.fields if field.is_repeated}
        wanted: dict[bytes, Type] = {}
        for field in self.reader.fields:
            if field.natural and (self.is_partitioned or field.name in lists):
                kind = Type(field.natural)
                wanted[field.name] = kind if wanted.get(field.name, kind) == kind else Type.ANY
        new = Batch()
        for name, kind in wanted.items():
            if name not in self.known:
                new.operation("FIELD", name, kind.name.lower())
            elif self.known[name][1] not in (kind, Type.ANY):
                with contextlib.suppress(ExistsError):  # the container uses the other field
                    self.client.transact(Batch().operation("LOCALFIELD", self.name, name,
                                                           kind.name.lower()))
        self.client.transact(new)
        self._fields_read()

    def _type_of(self, field: c.kiln_arrow_field) -> int:
        """Without partitions, the leader widens a field or refuses the value."""
        kind = self.known.get(field.name, (0, c.KILN_ANY))[1]
        is_exact = kind == c.KILN_TEXT and field.arrow_type == b"timestamp[ns]"
        return kind if self.is_partitioned or is_exact else c.KILN_ANY

    def _batches(self, batch: ct.c_void_p, records: c.kiln_client_records,
                 txn: ct.c_void_p) -> Iterator[None]:
        """Fill the batch, and yield whenever it must be sent."""
        while self.reader.advance(txn):
            records.taken = 0
            while records.taken < self.reader.rows.count:
                check(lib.kiln_client_batch_records(batch, ct.byref(records)))
                self.filled = self.reader.rows.first + records.taken
                if records.taken < self.reader.rows.count or records.defines:
                    yield
        yield

    def _records_add(self) -> None:
        reader, batch = self.reader, ct.c_void_p()
        self.client.transact(Batch().define_container(self.name))
        self._fields_read()
        self._fields_define()
        with scratch(reader, self.name, self._type_of, self._remembered()) as own:
            self._remember(own)
            numbers = (c.kiln_item * (1 + max((each.field for each in reader.fields), default=0)))()
            records = c.kiln_client_records(
                container=as_name(self.name), txn=own._txn, rows=ct.addressof(reader.rows),
                fields=ct.addressof(numbers), field_count=len(numbers))
            try:
                check(lib.kiln_client_batch_new(ct.byref(batch)))
                self._number(numbers)
                for _ in self._batches(batch, records, own._txn):
                    self._send(batch)
                    if records.defines:
                        records.defines = False
                        self._fields_read()
                        self._number(numbers)
            finally:
                lib.kiln_client_batch_free(batch)

    def _number(self, numbers: Any) -> None:
        for field in self.reader.fields:
            item = numbers[field.field]
            item.field, item.type = self.known.get(field.name, (0, 0))

    def _send(self, batch: ct.c_void_p) -> None:
        if self.filled > self.committed:
            self.sent = self.filled
            reply = ct.c_void_p()
            try:
                check(lib.kiln_client_split(self.native, batch, ct.byref(self.client._call),
                                            ct.byref(reply)))
            finally:
                lib.kiln_client_reply_free(reply)
            self.committed = self.sent
            lib.kiln_client_batch_clear(batch)


def send(native: ct.c_void_p, client: "Client", name: str, reader: Reader) -> int:
    if client._handle.in_process:
        return _load_here(native, client, name, reader)
    return _Load(native, client, name, reader).run()
