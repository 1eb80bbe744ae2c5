# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="empty-body"
"""Fields and their types.  The accelerator converts between dicts and the library's records."""
import ctypes as ct
import enum
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any

from . import _native as c
from ._accelerate import accelerated, accelerator
from ._handles import Child, TxnHandle
from ._library import (ConstraintError, ExistsError, as_datetime, as_name, check, decode, found,
                       lib, number, sized)

Values = Mapping[str, Any]
Field = tuple[int, int]  # its number and its type

_CONVERTING = c.KILN_DOUBLE, c.KILN_DATETIME  # the other types that take an int


class Type(enum.IntEnum):
    """The type of a field: str, int, float, bool, bytes, datetime or a dict of further fields.

    A field of type ANY takes all of these, and returns each value as it was given.
    """
    TEXT = c.KILN_TEXT
    INT = c.KILN_INT
    DOUBLE = c.KILN_DOUBLE
    BOOL = c.KILN_BOOL
    BYTES = c.KILN_BYTES
    DATETIME = c.KILN_DATETIME
    GROUP = c.KILN_GROUP
    ANY = c.KILN_ANY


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
    """Fields by name, each with a value, a list or None."""

    def all(self, name: str) -> list[Any]:
        """The values of a field as a list, however many there are."""
        value = self.get(name)
        return [] if value is None else value if isinstance(value, list) else [value]


class Record(Group):
    """A record as it was read, with its `id` and its `version` (0 where none are kept)."""
    id = 0
    version = 0


accelerator.bind_imports({"Group": Group, "Record": Record})


@accelerated
class Items:
    """A list of kiln_item, with the objects that they point into."""

    def __len__(self) -> int: ...

    def add(self, field: int, kind: int, value: Any, /) -> None: ...

    def depths(self, field: int, /) -> set[int]:
        """Where the field has values."""

    def address(self) -> int:
        """That of the array, until the next addition."""


@accelerated
def has_value(given: Any, /) -> bool:
    """Whether it has anything but lists and None."""


@accelerated
def item_values(items: "ct.Array[c.kiln_item]", count: int, /) -> list[Any]:
    """The values of items that are no marks; one without a type is None."""


@accelerated
def fill_record(items: Items, record: ct.c_void_p, /) -> ct.c_void_p:
    """Replace the contents of a kiln_record, and return it."""


@accelerated
def decode_record(dictionary: "Dictionary", record: ct.c_void_p, record_id: int, /) -> Record: ...


_flatten: Callable[["Dictionary", list[Values]], list[Items]] = accelerator._flatten
_occurrences: Callable[["Dictionary", str, list[Any]], list[Items]] = accelerator._occurrences


def fitting(name: str, wanted: int, value: Any) -> int:
    """The type of a field if it takes the value: an int also passes for a double or a time."""
    kind = type_of(type(value))
    if wanted == Type.ANY:
        return kind
    if kind != wanted and not (kind == Type.INT and wanted in (Type.DOUBLE, Type.DATETIME)):
        raise ConstraintError(f"field {name!r} has type {Type(wanted).name}, not {kind.name}")
    if kind == Type.INT and wanted == Type.DOUBLE and float(value) != value:
        raise ConstraintError(f"field {name!r} is a DOUBLE and cannot hold {value} exactly")
    return wanted


def _is_far_time(kind: int, value: int) -> bool:
    """Whether the int is how a time beyond the range of datetime reads, and is written back."""
    return kind == Type.DATETIME and type(as_datetime(value)) is int


class Dictionary:
    """The fields that a transaction has met, and its records in memory.

    All methods run inside of a call of the transaction.
    """
    defined = 0  # grows with each field that it defines or widens

    def __init__(self, handle: TxnHandle, container: int = 0,
                 shared: "Dictionary | None" = None) -> None:
        self._handle, self._txn, self.container = handle, handle.pointer, container
        self._all_known: dict[int, dict[str, Field]] = shared._all_known if shared else {}
        self.known = self._all_known.setdefault(container, {})  # as the container sees them
        self.names: dict[int, str] = shared.names if shared else {}
        self._records: list[Child] = shared._records if shared else []
        # See _type_for_integer.
        self._converting: set[tuple[int, int, bool]] = shared._converting if shared else set()

    def forget(self) -> None:
        self._converting.clear()
        self.names.clear()
        for known in self._all_known.values():
            known.clear()

    def of(self, container: int) -> "Dictionary":
        """The same dictionary, with the names that a container sees (0: the shared fields)."""
        return Dictionary(self._handle, container, self)

    def find(self, name: str, like: Any = None) -> Field:
        """The number and the type of a field; a new one gets the type of the value `like`."""
        known = self.known.get(name)
        if known is None:
            field, kind = ct.c_uint32(), ct.c_int()
            status = lib.kiln_container_field_find(self._txn, self.container, as_name(name),
                                                   ct.byref(field), ct.byref(kind))
            if status == c.KILN_NOTFOUND and like is not None:
                return self.define(name, type_of(type(like)), c.KILN_FIELD_INFERRED)
            check(status)
            known = self.known[name] = field.value, kind.value
        return known

    def define(self, name: str, kind: Type, flags: int = 0) -> Field:
        field = number(lib.kiln_container_field_define, self._txn, self.container, as_name(name),
                       kind, flags, kind=ct.c_uint32)
        self.defined += 1
        if flags & c.KILN_FIELD_WIDEN:
            kind = Type(self.describe(field).type)
        self.known[name] = field, kind
        return field, kind

    def knows(self, name: str) -> bool:
        return found(lib.kiln_container_field_find(self._txn, self.container, as_name(name),
                                                   None, None))

    def describe(self, field: int) -> c.kiln_field_info:
        info = sized(c.kiln_field_info)
        check(lib.kiln_field_describe(self._txn, field, ct.byref(info)))
        return info

    def _column_flags(self, field: int, batch: list[Items]) -> int:
        info = c.kiln_column_info()
        check(lib.kiln_column_describe(self._txn, self.container, field, ct.byref(info)))
        flags: int = info.flags
        for depth in {depth for items in batch for depth in items.depths(field)}:  # not stored yet
            flags |= c.KILN_COLUMN_USED | (0 if depth else c.KILN_COLUMN_TOP)
        return flags

    def _adopt(self, name: str, field: int) -> int:
        """The type of a field that an int is to be stored in (kiln_inference.h)."""
        kind = number(lib.kiln_column_adopt, self._txn, self.container, field, Type.INT,
                      kind=ct.c_int)
        self.known[name] = field, kind
        return kind

    def _type_for_integer(self, name: str, value: int, known: Field, batch: list[Items],
                          depth: int) -> Field:
        """The field and its type for an int, which a DOUBLE or a DATETIME would convert.

        As in JSON, a column and its members give each other no type, and only a declared type
        makes a time of a number.  Nor do containers give each other an inferred type.
        """
        field, kind = known
        place = self.container, field, depth == 0
        if place in self._converting or self.container == 0:
            return field, kind
        flags = self._column_flags(field, batch)
        widen = c.KILN_FIELD_INFERRED | c.KILN_FIELD_WIDEN
        if flags & c.KILN_COLUMN_DECLARED == 0:
            if not flags & c.KILN_COLUMN_USED and (own := self._adopt(name, field)) != kind:
                return field, own
            if _is_far_time(kind, value):
                return field, kind
            if depth and flags & c.KILN_COLUMN_ANY_MEMBERS:
                return field, Type.ANY
            if depth == 0 and flags & c.KILN_COLUMN_USED and not flags & c.KILN_COLUMN_TOP:
                return self.define(name, Type.ANY, widen | c.KILN_FIELD_MEMBER)
            if kind == Type.DATETIME:
                raise ConstraintError(f"field {name!r} has type DATETIME, not INT")
        self._converting.add(place)
        return field, kind

    def field_for(self, name: str, value: Any, batch: list[Items],
                  depth: int) -> tuple[int, int, str | None, bool]:
        """The accelerator calls it for a value that does not simply have its field's type.

        A field that the value does not fit is widened if its type is inferred, or replaced with a
        local one if it belongs to other containers.  The last of `batch` is the current record.

        It returns the field, the type of the item, the digits of an int that is stored as a double,
        and whether the field has replaced another.
        """
        if isinstance(value, int) and not isinstance(value, bool):  # such as an IntEnum
            value = int(value)
        is_huge = type(value) is int and not -1 << 63 <= value < 1 << 63
        if is_huge and self.knows(name):  # a declared type takes it as it is, or not at all
            info = self.describe(self.find(name)[0])
            is_huge = info.type == Type.ANY or bool(info.flags & c.KILN_FIELD_INFERRED)
        digits = None
        if is_huge:
            value, digits = float(value), str(value)
        field, kind = self.find(name, value)
        try:
            if type(value) is int and kind in _CONVERTING:
                field, kind = self._type_for_integer(name, value, (field, kind), batch, depth)
            return field, fitting(name, kind, value), digits, False
        except ConstraintError as error:
            try:
                wanted = Type.ANY if batch[-1].depths(field) else type_of(type(value))
                flags = c.KILN_FIELD_INFERRED | c.KILN_FIELD_WIDEN
                new, kind = self.define(name, wanted, flags | (c.KILN_FIELD_MEMBER if depth else 0))
            except ExistsError:
                raise error from None
        return new, fitting(name, kind, value), digits, new != field

    def name(self, field: int) -> str:
        if field not in self.names:
            self.names[field] = name_of(lib.kiln_field_name, self._txn, field)
        return self.names[field]

    def records(self, count: int) -> Sequence[ct.c_void_p]:
        """So many kiln_record, the same ones each time."""
        while len(self._records) < count:
            child = Child(self._handle, lib.kiln_record_free)
            check(lib.kiln_record_new(ct.byref(child.pointer)))
            self._records.append(child)
        return [child.pointer for child in self._records[:count]]

    def flatten_all(self, records: list[Values]) -> list[Items]:
        return _flatten(self, records)

    def flatten(self, values: Values) -> Items:
        return _flatten(self, [values])[0]

    def occurrences(self, name: str, given: Any) -> Items:
        """The items of a value or of several, without the marks of a list around them."""
        values = given if isinstance(given, (list, tuple)) else [given]
        return _occurrences(self, name, [each for each in values if each is not None])[0]

    def encode(self, values: Values) -> ct.c_void_p:
        return fill_record(self.flatten(values), self.records(1)[0])


def name_of(function: Any, txn: ct.c_void_p, definition: int) -> str:
    buffer = ct.create_string_buffer(c.KILN_NAME_MAX + 1)
    check(function(txn, definition, buffer, len(buffer)))
    return decode(buffer.value)


def by_name(function: Any, txn: ct.c_void_p, name: str, *arguments: object) -> int:
    return number(function, txn, as_name(name), *arguments, kind=ct.c_uint32)
