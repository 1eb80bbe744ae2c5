# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="empty-body"
"""Indexes, their ranges, and pages of those."""
import ctypes as ct
import enum
import operator
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from . import _native as c
from ._accelerate import accelerated
from ._dictionary import Items, Record, Type, decode_record, fitting, item_values, name_of
from ._handles import Child, TxnHandle, reading, writing
from ._library import (Bytes, InvalidError, Slice, as_bytes, as_name, check, decode, found, lib,
                       number, sized)
from ._records import BATCH, pointers

if TYPE_CHECKING:
    from ._database import Transaction


@dataclass(frozen=True)
class Part:
    """A part of an index: a field, or the names that lead through groups to one.

    `type` defines the field if the database does not know it yet.  A record without a `required`
    field is refused.  `transform` makes the keys of a text: "nocase", "casefold", "unaccent",
    "fold", "words", "trigrams", or a language such as "icu-de".
    """
    path: str | tuple[str, ...]
    type: Type | type | None = None
    descending: bool = False
    required: bool = False
    transform: str | None = None


class IndexState(enum.IntEnum):
    """How far the build of an index is."""
    READY = c.KILN_INDEX_READY
    BUILDING = c.KILN_INDEX_BUILDING
    SUSPENDED = c.KILN_INDEX_SUSPENDED
    FAILED = c.KILN_INDEX_FAILED


@dataclass(frozen=True)
class IndexInfo:
    """An index described.  `container` None is all of them; `reason` tells why a build failed."""
    name: str
    container: str | None
    parts: tuple[Part, ...]
    unique: bool
    state: IndexState
    records_done: int
    records_total: int
    reason: str


class Entry(NamedTuple):
    """An entry of an index: its record's id and container, and a value or None for each part."""
    id: int
    container: str
    values: tuple[Any, ...]


class Page(NamedTuple):
    """Records of a range, and the `after` that gives the next page; None on the last one."""
    records: list[Record]
    after: bytes | None


@accelerated
def _index_first(index: "Index", equal: Items, /) -> Record | None:
    """A call of the transaction (accelerator_ranges.c)."""


class Index:
    """An index as one transaction sees it."""

    def __init__(self, transaction: "Transaction", index: int, name: str) -> None:
        self._transaction = transaction
        self._handle: TxnHandle = transaction._handle
        self._txn, self._dictionary = self._handle.pointer, transaction._dictionary
        self._number: int = index
        self.name = name
        self._parts: list[Part] = []

    def __repr__(self) -> str:
        return f"<kiln.Index {self.name!r}>"

    @reading
    def info(self) -> IndexInfo:
        """The definition, and the state of the build."""
        return self._info()

    def _info(self) -> IndexInfo:
        info, parts = sized(c.kiln_index_info), []
        check(lib.kiln_index_describe(self._txn, self._number, ct.byref(info)))
        for part, path in zip(info.parts[:info.part_count], info.paths):
            names = tuple(self._dictionary.name(field)
                          for field in [*path[:part.path_count], part.field])
            transform = part.flags & c.KILN_TRANSFORM_MASK
            parts.append(Part(names if part.path_count else names[0],
                              Type(self._dictionary.describe(part.field).type),
                              bool(part.flags & c.KILN_DESCENDING),
                              bool(part.flags & c.KILN_REQUIRED),
                              decode(lib.kiln_transform_name(transform)) if transform else None))
        container = (name_of(lib.kiln_container_name, self._txn, info.container)
                     if info.container else None)
        return IndexInfo(decode(info.name), container, tuple(parts),
                         bool(info.flags & c.KILN_UNIQUE), IndexState(info.state),
                         info.records_done, info.records_total, decode(info.reason))

    def _items(self, values: tuple[Any, ...], first: int) -> Items:
        items = Items()
        if first + len(values) > len(self._parts):
            raise InvalidError(f"too many values: index {self.name!r} has {len(self._parts)} parts")
        for part, value in zip(self._parts[first:], values):
            assert isinstance(part.type, Type)
            items.add(0, 0 if value is None else fitting(str(part.path), part.type, value), value)
        return items

    @reading
    def search(self, text: str, *, after: int = 0, limit: int | None = None) -> list[int]:
        """The ids above `after` of the matching records, in ascending order.

        For an index of words, `text` is a pattern such as 'red fo* OR "lazy dog"'.  For one of
        trigrams it is a substring.  Case and accents are ignored.
        """
        if not 0 <= operator.index(after) < 1 << 64 or (limit is not None and limit < 0):
            raise InvalidError("after must be a record id, and limit must not be negative")
        pattern, ids = Slice(str.encode(text)), list[int]()
        while limit is None or len(ids) < limit:
            wanted = max(BATCH, 3 * len(ids))
            wanted = wanted if limit is None else min(wanted, limit - len(ids))
            batch, count = (ct.c_uint64 * wanted)(), ct.c_size_t(wanted)
            check(lib.kiln_index_search(self._txn, self._number, pattern,
                                        ids[-1] if ids else after, batch, ct.byref(count)))
            ids += batch[:count.value]
            if count.value < wanted:
                break
        return ids

    @reading
    def range(self, *equal: Any, low: Any = None, high: Any = None, low_exclusive: bool = False,
              high_exclusive: bool = False, prefix: str | Bytes | None = None,
              reverse: bool = False) -> "Range":
        """The entries with these values (None: no value) in their leading parts.

        `low`, `high` and `prefix` concern the part behind those.  Both bounds are inside unless
        they are exclusive; a tuple goes on with the next parts, as a row value does in SQL.
        """
        self._parts = self._parts or list(self._info().parts)
        kept = [self._items(equal, 0)]
        for bound in low, high:
            values = () if bound is None else bound if isinstance(bound, tuple) else (bound,)
            kept.append(self._items(values, len(equal)))
        begin = Slice(prefix.encode() if isinstance(prefix, str) else prefix)
        bounds = sized(c.kiln_index_range, equal=kept[0].address(), equal_count=len(kept[0]),
                       low=kept[1].address(), low_count=len(kept[1]), high=kept[2].address(),
                       high_count=len(kept[2]), prefix=begin,
                       flags=(c.KILN_LOW_EXCLUSIVE if low_exclusive else 0)
                       | (c.KILN_HIGH_EXCLUSIVE if high_exclusive else 0))
        return Range(self, bounds, (kept, begin), reverse)

    def get(self, *equal: Any) -> Record | None:
        """The first record with these values in the leading parts, or None."""
        record = _index_first(self, self._items(equal, 0)) if self._parts else None
        if record is None and (not self._parts or self._transaction._may_have_lost):
            return self.range(*equal).first()  # it reads the parts, and reports a dropped index
        return record

    def __iter__(self) -> Iterator[Record]:
        return iter(self.range())

    @reading
    def __len__(self) -> int:
        return number(lib.kiln_index_count, self._txn, self._number)

    @writing
    def suspend(self) -> None:
        """Let a build in the background rest, also over a restart."""
        check(lib.kiln_index_suspend(self._txn, self._number))

    @writing
    def resume(self) -> None:
        """Let a suspended build go on, or a failed one begin anew."""
        check(lib.kiln_index_resume(self._txn, self._number))

    @writing
    def rename(self, name: str) -> None:
        """Give the index another name."""
        check(lib.kiln_index_rename(self._txn, self._number, as_name(name)))
        self.name = name

    @writing
    def drop(self) -> None:
        """Remove the index."""
        check(lib.kiln_index_drop(self._txn, self._number))
        self._transaction._may_have_lost = True


class Range:
    """Entries of an index in its order.  It iterates over their records, as often as one likes.

    A record comes once for each of its entries.  Iterators see what the transaction changes.
    """

    def __init__(self, index: Index, bounds: c.kiln_index_range, kept: object,
                 reverse: bool) -> None:
        self._index, self._handle, self._dictionary = index, index._handle, index._dictionary
        self._bounds, self._kept = bounds, kept
        self._step = lib.kiln_index_cursor_prev_many if reverse else lib.kiln_index_cursor_next_many

    @reading
    def count(self, *, exact: bool = True) -> int:
        """The number of entries; an estimate costs only two searches."""
        function = lib.kiln_index_range_count if exact else lib.kiln_index_range_estimate
        return number(function, self._handle.pointer, self._index._number, ct.byref(self._bounds))

    def __iter__(self) -> Iterator[Record]:
        return self._each(self._records)

    def ids(self) -> Iterator[int]:
        """The ids alone, for which no record is read."""
        return self._each(self._ids)

    def entries(self) -> Iterator[Entry]:
        """The entries with their values."""
        return self._each(self._entries)

    def first(self) -> Record | None:
        """The first record, or None."""
        return next(iter(self), None)

    def page(self, size: int, after: Bytes | None = None) -> Page:
        """Up to `size` records, behind those of the page that gave `after`.

        Any page costs one search, also in another transaction or process.  `after` holds the
        values of an entry, not encrypted.
        """
        size = operator.index(size)
        if size < 1:
            raise InvalidError(f"the page size must be at least 1, not {size}")
        cursor, records = self._open(after), list[Record]()
        try:
            while wanted := min(size - len(records), BATCH):
                batch = self._records(cursor, wanted)
                records += batch
                if len(batch) < wanted:
                    return Page(records, None)
            position = self._position(cursor)
            return Page(records, position if self._ids(cursor, 1) else None)
        finally:
            self._handle.dropped.append(cursor)

    def _each(self, fetch: Any) -> Iterator[Any]:
        cursor, capacity = self._open(None), 1
        try:
            self._handle.loops[cursor] = 0
            while True:
                batch = fetch(cursor, capacity)
                yield from batch
                if len(batch) < capacity:
                    return
                if not self._handle.write:  # a writer may change what was read ahead
                    capacity = min(16 * capacity, BATCH)
        finally:
            self._handle.loops.pop(cursor, None)
            self._handle.dropped.append(cursor)

    @reading
    def _open(self, after: Bytes | None) -> Child:
        cursor = Child(self._handle, lib.kiln_index_cursor_close)
        check(lib.kiln_index_cursor_open_range(self._handle.pointer, self._index._number,
                                               ct.byref(self._bounds), ct.byref(cursor.pointer)))
        if after is not None:
            after = as_bytes(after)
            check(lib.kiln_index_cursor_resume(cursor.pointer, after, len(after)))
        return cursor

    @reading
    def _position(self, cursor: Child) -> bytes:
        buffer = ct.create_string_buffer(c.KILN_INDEX_POSITION_MAX)
        size = number(lib.kiln_index_cursor_position, cursor.pointer, buffer, len(buffer),
                      kind=ct.c_size_t)
        return buffer.raw[:size]

    def _fetch(self, cursor: Child, capacity: int, **arrays: int) -> list[int]:
        ids, count = (ct.c_uint64 * capacity)(), ct.c_size_t()
        entries = sized(c.kiln_index_entries, capacity=capacity, ids=ct.addressof(ids), **arrays)
        if not found(self._step(cursor.pointer, ct.byref(entries), ct.byref(count))):
            if self._index._transaction._may_have_lost:  # a dropped one answers as the end does
                self._index._info()
        return ids[:count.value]

    @reading
    def _ids(self, cursor: Child, capacity: int) -> list[int]:
        return self._fetch(cursor, capacity)

    @reading
    def _records(self, cursor: Child, capacity: int) -> list[Record]:
        records = self._dictionary.records(capacity)
        array = pointers(records)
        ids = self._fetch(cursor, capacity, records=ct.addressof(array))
        return [decode_record(self._dictionary, record, each) for record, each in zip(records, ids)]

    @reading
    def _entries(self, cursor: Child, capacity: int) -> list[Entry]:
        width = len(self._index._parts)
        items, containers = (c.kiln_item * (capacity * width))(), (ct.c_uint32 * capacity)()
        ids = self._fetch(cursor, capacity, containers=ct.addressof(containers),
                          values=ct.addressof(items), value_count=width)
        values = item_values(items, len(ids) * width)
        names = {container: name_of(lib.kiln_container_name, self._handle.pointer, container)
                 for container in set(containers[:len(ids)])}
        return [Entry(record_id, names[containers[i]], tuple(values[i * width:(i + 1) * width]))
                for i, record_id in enumerate(ids)]
