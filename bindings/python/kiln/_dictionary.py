# SPDX-License-Identifier: Apache-2.0
"""Fields, and the way between dicts and the library's records."""
import contextlib
import copy
import ctypes as ct
import enum
import struct
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any

from . import _native as c
from ._handles import Child, TxnHandle
from ._library import (ConstraintError, ExistsError, TooBigError, address, as_bytes, as_datetime,
                       as_name, check, decode, found, lib, microseconds, number, signed, sized)

Values = Mapping[str, Any]

_ITEM = struct.Struct("IIIqdPN16x")  # kiln_item


class Type(enum.IntEnum):
    """The type of a field: str, int, float, bool, bytes, datetime or a dict of further fields."""
    TEXT = c.KILN_TEXT
    INT = c.KILN_INT
    DOUBLE = c.KILN_DOUBLE
    BOOL = c.KILN_BOOL
    BYTES = c.KILN_BYTES
    DATETIME = c.KILN_DATETIME
    GROUP = c.KILN_GROUP


_TYPES: dict[type, Type] = {
    str: Type.TEXT, bool: Type.BOOL, int: Type.INT, float: Type.DOUBLE, bytes: Type.BYTES,
    bytearray: Type.BYTES, memoryview: Type.BYTES, datetime: Type.DATETIME, dict: Type.GROUP,
    Mapping: Type.GROUP,
}


def type_of(kind: type) -> Type:
    if kind in _TYPES:
        return _TYPES[kind]
    for base, field_type in _TYPES.items():
        if issubclass(kind, base):
            return field_type
    raise TypeError(f"cannot store a value of type {kind.__name__} in a field")


def as_type(kind: Type | type) -> Type:
    return type_of(kind) if isinstance(kind, type) else Type(kind)


class Group(dict[str, Any]):
    """Fields by name.  One that occurs once is its value, one that is repeated a list."""

    def all(self, name: str) -> list[Any]:
        """The values of a field as a list, however many there are."""
        value = self.get(name, [])
        return value if isinstance(value, list) else [value]


class Record(Group):
    """A record as it was read, with its `id` and its `version` (0 where none are kept)."""
    id = 0
    version = 0


class Items:
    """A list of kiln_item that is being made, with the bytes that they point to."""

    def __init__(self) -> None:
        self._rows: list[tuple[int, int, int, int, float, int, int]] = []
        self._strings: list[bytes] = []
        self._size = 0

    def __len__(self) -> int:
        return len(self._rows)

    def has(self, field: int) -> bool:
        return any(row[0] == field for row in self._rows)

    def add(self, field: int, kind: int, depth: int, value: Any) -> None:
        integer, real, data = 0, 0.0, b""
        if kind == c.KILN_TEXT:
            data = str.encode(value)
        elif kind == c.KILN_INT or kind == c.KILN_BOOL:
            integer = signed(value)
        elif kind == c.KILN_DOUBLE:
            real = float(value)
        elif kind == c.KILN_BYTES:
            data = as_bytes(value)
        elif kind == c.KILN_DATETIME:
            integer = microseconds(value)
        self._rows.append((field, kind, depth, integer, real, self._size, len(data)))
        self._strings.append(data)
        self._size += len(data)

    def pack(self) -> int:
        """The address of the array, which lives as long as this object."""
        self._data = b"".join(self._strings)
        base = address(self._data)
        self._array = b"".join([_ITEM.pack(field, kind, depth, integer, real, base + at, size)
                                for field, kind, depth, integer, real, at, size in self._rows])
        return address(self._array)


def fitting(name: str, wanted: int, value: Any) -> int:
    """The type of a field if it takes the value: an int also passes for a double or a time."""
    kind = type_of(type(value))
    if kind != wanted and not (kind == Type.INT and wanted in (Type.DOUBLE, Type.DATETIME)):
        raise ConstraintError(f"field {name!r} has type {Type(wanted).name}, not {kind.name}")
    if kind == Type.INT and wanted == Type.DOUBLE and float(value) != value:
        raise ConstraintError(f"field {name!r} is a DOUBLE and cannot hold {value} exactly")
    return wanted


def read_items(items: "ct.Array[c.kiln_item]", count: int) -> list[tuple[int, int, Any]]:
    """The field, the depth and the value of each; a group is empty, and no value is None."""
    result = []
    value: Any
    array = memoryview(items).cast("B")[:count * _ITEM.size]
    for field, kind, depth, integer, real, data, size in _ITEM.iter_unpack(array):
        if kind == c.KILN_TEXT:
            value = ct.string_at(data, size).decode()
        elif kind == c.KILN_INT:
            value = integer
        elif kind == c.KILN_DOUBLE:
            value = real
        elif kind == c.KILN_BOOL:
            value = integer != 0
        elif kind == c.KILN_BYTES:
            value = ct.string_at(data, size)
        elif kind == c.KILN_DATETIME:
            value = as_datetime(integer)
        else:
            value = Group() if kind == c.KILN_GROUP else None
        result.append((field, depth, value))
    return result


class Dictionary:
    """The fields that a transaction has met, and its records in memory.

    All methods run inside of a call of the transaction.
    """

    def __init__(self, handle: TxnHandle) -> None:
        self._handle, self._txn = handle, handle.pointer
        self._container = 0
        self._fields: dict[tuple[int, str], tuple[int, int]] = {}
        self._names: dict[int, str] = {}
        self._records: list[Child] = []
        self._items = (c.kiln_item * 32)()

    def forget(self) -> None:
        self._fields.clear()
        self._names.clear()

    def of(self, container: int) -> "Dictionary":
        """The same dictionary, with the names that a container sees (0: the shared fields)."""
        view = copy.copy(self)
        view._container = container
        return view

    def find(self, name: str, like: Any = None) -> tuple[int, int]:
        """The number and the type of a field; a new one gets the type of the value `like`."""
        known = self._fields.get((self._container, name))
        if known is None:
            field, kind = ct.c_uint32(), ct.c_int()
            status = lib.kiln_container_field_find(self._txn, self._container, as_name(name),
                                                   ct.byref(field), ct.byref(kind))
            if status == c.KILN_NOTFOUND and like is not None:
                return self.define(name, type_of(type(like)))
            check(status)
            known = self._fields[self._container, name] = field.value, kind.value
        return known

    def define(self, name: str, kind: Type, flags: int = 0) -> tuple[int, int]:
        field = number(lib.kiln_container_field_define, self._txn, self._container, as_name(name),
                       kind, flags, kind=ct.c_uint32)
        self._fields[self._container, name] = field, kind
        return field, kind

    def knows(self, name: str) -> bool:
        return found(lib.kiln_container_field_find(self._txn, self._container, as_name(name),
                                                   None, None))

    def describe(self, field: int) -> c.kiln_field_info:
        info = sized(c.kiln_field_info)
        check(lib.kiln_field_describe(self._txn, field, ct.byref(info)))
        return info

    def _field_for(self, name: str, value: Any, items: Items) -> tuple[int, int]:
        """The field for a value: a local one, if the shared one has other containers' type."""
        field, kind = self.find(name, value)
        try:
            return field, fitting(name, kind, value)
        except ConstraintError:
            if not items.has(field):
                with contextlib.suppress(ExistsError):
                    return self.define(name, type_of(type(value)), c.KILN_FIELD_INFERRED)
            raise

    def name(self, field: int) -> str:
        if field not in self._names:
            self._names[field] = name_of(lib.kiln_field_name, self._txn, field)
        return self._names[field]

    def records(self, count: int) -> Sequence[ct.c_void_p]:
        """So many kiln_record, the same ones each time."""
        while len(self._records) < count:
            child = Child(self._handle, lib.kiln_record_free)
            check(lib.kiln_record_new(ct.byref(child.pointer)))
            self._records.append(child)
        return [child.pointer for child in self._records[:count]]

    def flatten(self, values: Iterable[tuple[str, Any]], items: Items, depth: int = 0) -> Items:
        if depth > c.KILN_RECORD_DEPTH_MAX:
            raise TooBigError(f"groups are nested more than {c.KILN_RECORD_DEPTH_MAX} deep")
        for name, given in values:
            for value in given if isinstance(given, (list, tuple)) else (given,):
                if value is not None:
                    field, kind = self._field_for(name, value, items)
                    items.add(field, kind, depth, value)
                    if kind == c.KILN_GROUP:
                        self.flatten(value.items(), items, depth + 1)
        return items

    def encode(self, values: Values, record: ct.c_void_p | None = None) -> ct.c_void_p:
        return self.fill(self.flatten(values.items(), Items()), record)

    def fill(self, items: Items, record: ct.c_void_p | None = None) -> ct.c_void_p:
        record = record or self.records(1)[0]
        lib.kiln_record_clear(record)
        check(lib.kiln_record_append(record, items.pack(), len(items)))
        return record

    def decode(self, record: ct.c_void_p, record_id: int) -> Record:
        count = ct.c_size_t()
        while (status := lib.kiln_record_items(record, self._items, len(self._items),
                                               ct.byref(count))) == c.KILN_TRUNCATED:
            self._items = (c.kiln_item * count.value)()
        check(status)
        result = Record()
        result.id, result.version = record_id, lib.kiln_record_version(record)
        groups: list[Group] = [result]
        for field, depth, value in read_items(self._items, count.value):
            group, name = groups[depth], self._names.get(field) or self.name(field)
            if name not in group:
                group[name] = value
            elif type(group[name]) is list:
                group[name].append(value)
            else:
                group[name] = [group[name], value]
            if type(value) is Group:
                groups[depth + 1:] = [value]
        return result


def name_of(function: Any, txn: ct.c_void_p, definition: int) -> str:
    buffer = ct.create_string_buffer(c.KILN_NAME_MAX + 1)
    check(function(txn, definition, buffer, len(buffer)))
    return decode(buffer.value)


def by_name(function: Any, txn: ct.c_void_p, name: str, *arguments: object) -> int:
    return number(function, txn, as_name(name), *arguments, kind=ct.c_uint32)
