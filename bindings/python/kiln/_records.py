# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="empty-body"
"""Containers of records, and patches."""
import ctypes as ct
from collections.abc import (ItemsView, Iterable, Iterator, Mapping, MutableMapping, Sequence,
                             ValuesView)
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Self, TypeVar, overload

from . import _native as c
from ._accelerate import accelerated
from ._arrow_load import ArrowData, load, opened
from ._collections import batches
from ._compression import Compression, compression_mode, measure
from ._dictionary import (Dictionary, Items, Record, Values, decode_record, fill_record, fitting,
                          has_value)
from ._expiry import Expiry, ExpiryCount, delay_seconds
from ._export import ContainerExports
from ._feed import feed_mode
from ._handles import Child, reading, writing
from ._library import InvalidError, TooBigError, as_name, check, found, lib, number, sized, unsigned

if TYPE_CHECKING:
    from ._database import Transaction
    from ._indexes import Index

T = TypeVar("T")
FieldPath = str | Sequence[str | int]
Steps = list[tuple[str, int | None]]
# Its kind, its fields with their occurrences, and its values or else a key to remove.
Edit = tuple[int, list[tuple[int, int]], Items | bytes | None]

BATCH = 256  # records in one call of the library


# These are calls of the transaction (accelerator_containers.c).
@accelerated
def _record_get(container: "Container", record_id: int, /) -> Record | None: ...


@accelerated
def _record_step(container: "Container", cursor: ct.c_void_p, reverse: bool, whole: bool,
                 /) -> Record | None: ...


@accelerated
def _record_add(container: "Container", record_id: int, values: Values, version: int, /) -> int: ...


@accelerated
def _record_put(container: "Container", record_id: int, values: Values, version: int, /) -> int: ...


@accelerated
def _record_replace(container: "Container", record_id: int, values: Values, version: int,
                    /) -> int: ...


@accelerated
def _record_patch(dictionary: Dictionary, record_id: int, edits: list[Edit], version: int,
                  /) -> int:
    """Unlike those above, it runs inside of a call of the transaction."""


def pointers(records: Sequence[ct.c_void_p]) -> "ct.Array[ct.c_void_p]":
    return (ct.c_void_p * len(records))(*records)


def _steps(path: FieldPath) -> Steps:
    if isinstance(path, str):
        return [(path, None)]
    steps: Steps = []
    for step in path:
        if isinstance(step, str):
            steps.append((step, None))
        elif steps and steps[-1][1] is None and -1 <= step < c.KILN_EVERY:
            steps[-1] = steps[-1][0], c.KILN_LAST if step == -1 else step
        else:
            raise InvalidError(f"invalid field path: {path!r}")
    if not steps:
        raise InvalidError("a field path must not be empty")
    return steps


def _copy(value: Any, depth: int = 0) -> Any:
    if depth > c.KILN_JSON_DEPTH_MAX:
        raise TooBigError(f"lists and dicts are nested more than {c.KILN_JSON_DEPTH_MAX} deep")
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value)
    if isinstance(value, (list, tuple)):
        return [_copy(each, depth + 1) for each in value]
    if isinstance(value, Mapping):
        return {name: _copy(each, depth + 1) for name, each in value.items()}
    return value


class Patch:
    """Edits for Container.patch(), which are made in their order.  Each method returns the patch.

    A path is the name of a field, or a sequence of names that leads through groups.  A number
    behind a name tells which occurrence is meant: 0 is the first and -1 the last.  Without one it
    is the first, but set() and remove() take all occurrences of the last name:
    ("order", 2, "price") is the price in the third order.  A value may be a list, for several.
    Values are copied when they are given.
    """

    def __init__(self) -> None:
        self._edits: list[tuple[int, Steps, Any]] = []

    def _add(self, kind: int, path: FieldPath, value: Any = None) -> Self:
        self._edits.append((kind, _steps(path), _copy(value)))
        return self

    def set(self, path: FieldPath, value: Any) -> Self:
        """Replace a field, or add it with the groups on its way.  None or [] removes it."""
        if not has_value(value):
            return self.remove(path)
        return self._add(c.KILN_EDIT_SET, path, value)

    def remove(self, path: FieldPath) -> Self:
        """Remove a field, a group with all in it."""
        return self._add(c.KILN_EDIT_REMOVE, path)

    def append(self, path: FieldPath, value: Any) -> Self:
        """Add an occurrence behind all others."""
        return self._add(c.KILN_EDIT_APPEND, path, value)

    def insert(self, path: FieldPath, value: Any) -> Self:
        """Add an occurrence before the one that the path names."""
        return self._add(c.KILN_EDIT_INSERT, path, value)

    def increment(self, path: FieldPath, delta: int = 1) -> Self:
        """Add to an integer, which counts as 0 if it is missing."""
        return self._add(c.KILN_EDIT_INCREMENT, path, delta)


class Container(MutableMapping[int, Record], ContainerExports):
    """A container as one transaction sees it: a mapping of ids to records, in the order of ids.

    A record is given as a mapping of names to str, int, float, bool, bytes, datetime with a time
    zone, a further mapping (a group), None, or a list of these; it is read back as it was given.
    A name that the database does not know becomes a field with the type of its value, and a later
    value of another type widens that field, also if the record is then refused.
    Iterators see what the transaction changes while they run.
    """
    _txn: ct.c_void_p
    _dictionary: Dictionary

    def __init__(self, transaction: "Transaction", container: int, name: str) -> None:
        self._transaction, self._handle = transaction, transaction._handle
        self._txn, self._dictionary = self._handle.pointer, transaction._dictionary.of(container)
        self._number, self.name = container, name

    def __repr__(self) -> str:
        return f"<kiln.Container {self.name!r}>"

    def _has(self, status: int) -> bool:
        # A container that is gone answers as an absent record does.  The count tells them apart.
        if status == c.KILN_NOTFOUND and self._transaction._may_have_lost:
            number(lib.kiln_container_count, self._txn, self._number)
        return found(status)

    @reading
    def __len__(self) -> int:
        return number(lib.kiln_container_count, self._txn, self._number)

    def __getitem__(self, record_id: int) -> Record:
        if (record := _record_get(self, record_id)) is None:
            raise KeyError(record_id)
        return record

    # Those of Mapping would take the NotFoundError of a container that is gone for an answer.
    def __contains__(self, record_id: Any) -> bool:
        return _record_get(self, record_id) is not None

    @overload
    def get(self, record_id: int, /) -> Record | None: ...
    @overload
    def get(self, record_id: int, /, default: Record | T) -> Record | T: ...

    def get(self, record_id: int, /, default: object = None) -> object:
        """The record of an id, or `default`."""
        record = _record_get(self, record_id)
        return default if record is None else record

    def __setitem__(self, record_id: int, values: Values) -> None:
        _record_put(self, record_id, values, 0)

    def __delitem__(self, record_id: int) -> None:
        self.delete(record_id)

    def add(self, values: Values, *, id: int | None = None) -> int:
        """Add a record and return its id, which kiln chooses unless it is given."""
        return _record_add(self, id or 0, values, 0)

    def add_many(self, records: Iterable[Values]) -> list[int]:
        """Add records and return their ids.  After an error some may stay: see savepoint().

        A loop over this container or over an index would go on to the new records.  So while the
        transaction has one under way, they are kept in memory until the last has come.
        """
        if isinstance(records, (list, tuple)):
            return [each for batch in batches(records, BATCH) for each in self._add_many(batch)]
        ids, kept = [], list[Values]()
        for values in records:  # the next may come in the same dict
            if kept or not {0, self._number}.isdisjoint(self._handle.loops.values()):
                kept.append(_copy(values))
            else:
                ids.append(self.add(values))
        return ids + self.add_many(kept)

    def load(self, data: ArrowData) -> int:
        """Add the rows of a pandas, Polars, DuckDB or pyarrow table, and return their number.

        It takes any object with __arrow_c_stream__ or __arrow_c_array__, and releases the GIL.
        After an error nothing has changed.  docs/reference/arrow.md has the types.
        """
        with opened(data) as reader:
            return load(self, reader)

    @writing
    def _add_many(self, batch: list[Values]) -> list[int]:
        records = [fill_record(items, record) for items, record in
                   zip(self._dictionary.flatten_all(batch), self._dictionary.records(len(batch)))]
        ids = (ct.c_uint64 * len(batch))()
        check(lib.kiln_record_add_many(self._txn, self._number, pointers(records), len(batch), ids,
                                       None))
        return list(ids)

    def get_many(self, ids: Iterable[int]) -> list[Record | None]:
        """The records of ids in their order, with None for those that are absent."""
        numbers = (unsigned(each) for each in ids)
        return [each for batch in batches(numbers, BATCH) for each in self._get_many(batch)]

    @reading
    def _get_many(self, ids: list[int]) -> list[Record | None]:
        records, there = self._dictionary.records(len(ids)), (ct.c_bool * len(ids))()
        check(lib.kiln_record_get_many(self._txn, self._number,
                                       (ct.c_uint64 * len(ids))(*ids), len(ids),
                                       pointers(records), there))
        return [decode_record(self._dictionary, record, record_id) if is_there else None
                for record, record_id, is_there in zip(records, ids, there)]

    def replace(self, record_id: int, values: Values, *, version: int = 0) -> int:
        """Replace a record that is there, and return its new version.

        With `version` it must still have that one, else ConflictError.
        """
        return _record_replace(self, record_id, values, version)

    @writing
    def delete(self, record_id: int, *, version: int = 0) -> None:
        """Remove a record that is there; `version` is as for replace()."""
        check(lib.kiln_record_delete_if(self._txn, self._number, unsigned(record_id),
                                        unsigned(version)))

    @writing
    def upsert(self, index: "Index", values: Values) -> int:
        """Replace the record with the same values in a unique index, or add it; returns its id."""
        if index._handle.db is not self._handle.db:
            raise InvalidError("the index belongs to another database")
        record_id = ct.c_uint64()
        check(lib.kiln_record_upsert_by(self._txn, self._number, index._number,
                                        self._dictionary.encode(values), ct.byref(record_id), None))
        return record_id.value

    @writing
    def patch(self, record_id: int, patch: Patch | Values, *, version: int = 0) -> int:
        """Change single fields, all or none, without rewriting large siblings.

        A mapping sets each of its fields.  `version` and the result are as for replace().
        """
        if isinstance(patch, Patch):
            given = patch._edits
        else:
            given = [(c.KILN_EDIT_SET if has_value(value) else c.KILN_EDIT_REMOVE, _steps(name),
                      value) for name, value in patch.items()]
        dictionary = self._dictionary
        defined = dictionary.defined
        edits = self._edits(given)
        if dictionary.defined != defined:  # a later edit may hide an earlier one's field
            edits = self._edits(given)
        return _record_patch(dictionary, record_id, edits, version)

    def _edits(self, given: list[tuple[int, Steps, Any]]) -> list[Edit]:
        return [edit for each in given if (edit := self._edit(*each)) is not None]

    def _edit(self, kind: int, steps: Steps, value: Any) -> Edit | None:
        dictionary, (name, nth), makes = self._dictionary, steps[-1], kind != c.KILN_EDIT_REMOVE
        if not makes and nth is None and not dictionary.knows(name):
            return self._key_removal(steps)
        if kind == c.KILN_EDIT_INCREMENT:  # it widens no field
            field, wanted = dictionary.find(name, value)
            wanted = c.KILN_ANY if wanted == c.KILN_DOUBLE else wanted  # the amount stays an int
            items = Items()
            items.add(field, fitting(name, wanted, value), value)
        elif not makes:
            items = None
        elif kind == c.KILN_EDIT_SET and nth is None:
            items = dictionary.flatten({name: value})
        else:
            items = dictionary.occurrences(name, value)
        path = []
        for group, at in steps[:-1]:
            path.append((dictionary.find(group, {} if makes else None)[0], at or 0))
        if nth is None and kind in (c.KILN_EDIT_SET, c.KILN_EDIT_REMOVE):
            nth = c.KILN_EVERY
        if kind != c.KILN_EDIT_APPEND:
            path.append((dictionary.find(name)[0], nth or 0))
        return kind, path, items

    def _key_removal(self, steps: Steps) -> Edit | None:
        """A name without a field may still have a null or an array without values."""
        groups = steps[:-1]
        if not all(self._dictionary.knows(group) for group, _ in groups):
            return None
        path = [(self._dictionary.find(group)[0], at or 0) for group, at in groups]
        return c.KILN_EDIT_REMOVE, path, steps[-1][0].encode()

    def scan(self, start: int | None = None, stop: int | None = None, *,
             reverse: bool = False) -> Iterator[Record]:
        """The records with ids from `start` up to but without `stop`."""
        return self._scan(start, stop, reverse, True)

    def _scan(self, start: int | None, stop: int | None, reverse: bool,
              whole: bool) -> Iterator[Record]:
        cursor = self._open(stop if reverse else start)
        try:
            self._handle.loops[cursor] = self._number
            low, is_bounded = start or 0, start is not None or stop is not None
            while (record := _record_step(self, cursor.pointer, reverse, whole)) is not None:
                if is_bounded and (record.id < low or (stop is not None and record.id >= stop)):
                    return
                yield record
        finally:
            self._handle.loops.pop(cursor, None)
            self._handle.dropped.append(cursor)

    @reading
    def _open(self, before: int | None) -> Child:
        cursor = Child(self._handle, lib.kiln_record_cursor_close)
        check(lib.kiln_record_cursor_open(self._txn, self._number, 0, ct.byref(cursor.pointer)))
        if before is not None:
            check(lib.kiln_record_cursor_seek(cursor.pointer, unsigned(before), c.KILN_SEEK_BEFORE))
        return cursor

    def __iter__(self) -> Iterator[int]:
        return (record.id for record in self._scan(None, None, False, False))

    def __reversed__(self) -> Iterator[int]:
        return (record.id for record in self._scan(None, None, True, False))

    def items(self) -> ItemsView[int, Record]:
        """A view of all (id, record)."""
        return _Items(self)

    def values(self) -> ValuesView[Record]:
        """A view of all records, which iterates as scan() does."""
        return _Values(self)

    def clear(self) -> None:
        """Remove every record."""
        for record_id in self:
            self.delete(record_id)

    @writing
    def keep_versions(self) -> None:
        """Give each record a version that every change raises, from now on and for good."""
        check(lib.kiln_container_keep_versions(self._txn, self._number, 0))

    @reading
    def keeps_versions(self) -> bool:
        """Whether keep_versions() was ever called."""
        info = sized(c.kiln_container_info)
        check(lib.kiln_container_describe(self._txn, self._number, ct.byref(info)))
        return bool(info.flags & c.KILN_CONTAINER_VERSIONS)

    @writing
    def feed(self, enabled: bool = True, *, old: bool = False) -> None:
        """Turn the change feed on or off.  old: it also keeps the values that are replaced."""
        check(lib.kiln_container_feed(self._txn, self._number, feed_mode(enabled, old)))

    @writing
    def compress(self, enabled: bool = True, *, retrain: bool = False) -> None:
        """Turn compression on or off.  A task converts the existing records after the commit.

        retrain: train a new dictionary on the present records.
        """
        mode = compression_mode(enabled, retrain)
        check(lib.kiln_container_compress(self._txn, self._number, mode))

    @reading
    def compression(self, *, exact: bool = False) -> Compression:
        """The setting and the ratio, from a sample or with `exact` from all records."""
        return measure(lib.kiln_container_compression, self._txn, self._number, exact)

    @writing
    def expire(self, field: str | None, *, after: int | timedelta = 0) -> ExpiryCount | None:
        """Delete each record `after` seconds after the time in an indexed field.  None: stop.

        If that is a new setting, it reads every record, and returns what it has found.
        """
        which = 0 if field is None else self._dictionary.find(field)[0]
        seconds = delay_seconds(after)
        old, due, unreadable = sized(c.kiln_expiry_info), ct.c_uint64(), ct.c_uint64()
        check(lib.kiln_container_expiry(self._txn, self._number, ct.byref(old)))
        check(lib.kiln_container_expire(self._txn, self._number, which, seconds))
        if which == 0 or (old.field, old.after_seconds) == (which, seconds):
            return None
        check(lib.kiln_expiry_count(self._txn, self._number, which, seconds, ct.byref(due),
                                    ct.byref(unreadable)))
        return ExpiryCount(due.value, unreadable.value)

    @reading
    def expiry(self) -> Expiry | None:
        """What expire() has set."""
        info = sized(c.kiln_expiry_info)
        check(lib.kiln_container_expiry(self._txn, self._number, ct.byref(info)))
        if info.field == 0:
            return None
        return Expiry(self._dictionary.name(info.field), timedelta(seconds=info.after_seconds),
                      timedelta(seconds=info.lag_seconds))

    @writing
    def set_defaults(self, values: Values) -> None:
        """The fields that records get which are added without them."""
        check(lib.kiln_container_set_defaults(self._txn, self._number,
                                              self._dictionary.encode(values)))

    @reading
    def defaults(self) -> Record:
        """What set_defaults() has set."""
        record, = self._dictionary.records(1)
        check(lib.kiln_container_defaults(self._txn, self._number, record))
        return decode_record(self._dictionary, record, 0)

    @writing
    def rename(self, name: str) -> None:
        """Give the container another name."""
        check(lib.kiln_container_rename(self._txn, self._number, as_name(name)))
        self.name = name

    @writing
    def drop(self) -> None:
        """Remove the container with its records and indexes."""
        check(lib.kiln_container_drop(self._txn, self._number))
        self._transaction._may_have_lost = True


class _Items(ItemsView[int, Record]):
    _mapping: Container

    def __iter__(self) -> Iterator[tuple[int, Record]]:
        return ((record.id, record) for record in self._mapping.scan())


class _Values(ValuesView[Record]):
    _mapping: Container

    def __iter__(self) -> Iterator[Record]:
        return self._mapping.scan()
