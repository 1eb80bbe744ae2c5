# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="empty-body"
"""Collections: ordered mappings of bytes to bytes."""
import ctypes as ct
import io
import operator
import weakref
from collections.abc import (Callable, ItemsView, Iterable, Iterator, Mapping, MutableMapping,
                             ValuesView)
from itertools import islice, pairwise
from typing import TYPE_CHECKING, Any, BinaryIO, NoReturn, Self, TypeVar, overload

from . import _native as c
from ._accelerate import accelerated, accelerator
from ._compression import Compression, compression_mode, measure
from ._feed import feed_mode
from ._finalizer import finalized
from ._handles import Child, TxnHandle, reading, writing
from ._library import (Bytes, Callbacks, InvalidError, Slice, StateError, address, as_bytes,
                       as_name, check, found, lib, number, signed, sized, unsigned)

if TYPE_CHECKING:
    from ._database import Transaction

T = TypeVar("T")
Pair = tuple[bytes, bytes]
Bounds = tuple[bytes | None, bytes | None]

_BATCH = 4096  # entries in one call of the library
_BATCH_BYTES = 96 << 10  # malloc would map a larger buffer for each batch
_FIRST_GETS = 8  # of get_many, which then knows the size of the values
_COUNTED_KEYS = 10_000  # by a range delete
_SCAN_BATCH = 512  # more pairs at once would start the garbage collector
_FIRST_SCAN_BATCH = 16


# These run inside a call of the transaction (accelerator_ranges.c).
@accelerated
def _cursor_entries(cursor: ct.c_void_p, capacity: int, flags: int, reverse: bool, /) -> list[Any]:
    """Pairs, or keys with KILN_ENTRIES_KEYS; none at the end."""


@accelerated
def _cursor_bounds(cursor: ct.c_void_p, low: bytes | None, high: bytes | None, /) -> None: ...


@accelerated
def _range_points(txn: ct.c_void_p, coll: int, low: bytes | None, high: bytes | None, count: int,
                  /) -> list[Pair]: ...


# These are calls of the transaction (accelerator_ranges.c, accelerator_batches.c).
@accelerated
def _range_start(collection: "Collection", low: bytes | None, high: bytes | None, capacity: int,
                 flags: int, reverse: bool, /) -> tuple[list[Any], bool]:
    """The first batch of a scan, and whether that is all."""


@accelerated
def _put_many(collection: "Collection", keys: list[bytes], values: list[bytes], /) -> object: ...


@accelerated
def _get_many(collection: "Collection", keys: list[bytes], expected_bytes: int,
              /) -> tuple[list[bytes | None], int] | None:
    """The values and their bytes; None if one of them is too large for a batch."""


@accelerated
def _delete_many(collection: "Collection", keys: list[bytes], is_blind: bool, /) -> int: ...


def batches(things: Iterable[T], size: int) -> Iterator[list[T]]:
    iterator = iter(things)
    while batch := list(islice(iterator, size)):
        yield batch


def _copies(keys: Iterable[Bytes]) -> Iterator[bytes]:
    """Each is copied before the next is asked for, which may come in the same buffer."""
    return (key if type(key) is bytes else as_bytes(key) for key in keys)


def members(struct: ct.Structure) -> dict[str, Any]:
    """The members of a struct of statistics as plain values."""
    def plain(value: Any) -> Any:
        if isinstance(value, ct.Array):
            return [plain(element) for element in value]
        return members(value) if isinstance(value, ct.Structure) else value
    return {name: plain(getattr(struct, name)) for name, *_ in struct._fields_ if name != "size"}


def _key_of(item: bytes | Pair) -> bytes:
    return item if isinstance(item, bytes) else item[0]


def _bounds(start: Bytes | None, stop: Bytes | None, prefix: Bytes | None) -> Bounds:
    low = None if start is None else as_bytes(start)
    high = None if stop is None else as_bytes(stop)
    if prefix is not None:
        prefix = as_bytes(prefix)
        low = max(low or b"", prefix)
        if stem := prefix.rstrip(b"\xff"):
            end = stem[:-1] + bytes([stem[-1] + 1])
            high = end if high is None else min(high, end)
    if low is not None and high is not None:
        low = min(low, high)
    return low, high


def _lies_ahead(keys: list[bytes], bounds: Bounds, last: bytes, reverse: bool) -> bool:
    """Whether a walk through a range that has come to the key `last` would meet one of the keys."""
    low, high = bounds
    if reverse:
        return any((low or b"") <= key < last for key in keys)
    return any(last < key and (high is None or key < high) for key in keys)


@accelerated
class CollectionFields:
    """The part of Collection that accelerator_keys.c implements."""
    name: str
    _transaction: "Transaction"
    _handle: TxnHandle
    _txn: ct.c_void_p
    _coll: int

    def __getitem__(self, key: Bytes, /) -> bytes: ...

    def __setitem__(self, key: Bytes, value: Bytes, /) -> None: ...

    def __delitem__(self, key: Bytes, /) -> None: ...

    def __contains__(self, key: Any, /) -> bool: ...

    @overload
    def get(self, key: Bytes) -> bytes | None: ...
    @overload
    def get(self, key: Bytes, default: bytes | T) -> bytes | T: ...
    def get(self, key: Bytes, default: object = None) -> object: ...

    def insert(self, key: Bytes, value: Bytes) -> None: ...

    def replace(self, key: Bytes, value: Bytes) -> None: ...

    def discard(self, key: Bytes) -> bool: ...

    def append(self, key: Bytes, data: Bytes) -> int: ...

    def compare_swap(self, key: Bytes, expected: Bytes | None, desired: Bytes | None) -> None: ...


class Collection(CollectionFields, MutableMapping[bytes, bytes]):
    """A collection as one transaction sees it: a mapping in the order of its keys.

    Keys (1 to 1,024 bytes) and values may be any bytes-like object, and come back as bytes.
    A range is the keys from `start` up to but without `stop` that begin with `prefix`; each may be
    left out.  Iterators see what the transaction changes while they run.
    """

    def __repr__(self) -> str:
        return f"<kiln.Collection {self.name!r}>"

    def __copy__(self) -> "Collection":
        return self._transaction.collection(self.name)

    def __reduce__(self) -> Any:
        raise TypeError("a collection cannot be pickled")

    def _count(self) -> int:
        return number(lib.kiln_coll_count, self._txn, self._coll)

    def _has(self, status: int) -> bool:
        # A collection that is gone answers as an absent key does.  The count tells them apart.
        if status == c.KILN_NOTFOUND and self._transaction._may_have_lost:
            self._count()
        return found(status)

    def _get_failed(self, status: int, key: bytes) -> bytes | None:
        if status == c.KILN_TOOBIG:
            size = self._size(key)
            buffer = bytearray(size)
            self._read(key, 0, buffer)
            return bytes(buffer)
        self._has(status)
        return None

    def _size(self, key: bytes) -> int:
        return number(lib.kiln_value_size, self._txn, self._coll, key, len(key))

    def _read(self, key: bytes, offset: int, buffer: Any) -> int:
        target = (ct.c_char * memoryview(buffer).nbytes).from_buffer(buffer)
        return number(lib.kiln_value_read, self._txn, self._coll, key, len(key), unsigned(offset),
                      target, len(target), kind=ct.c_size_t)

    @reading
    def __len__(self) -> int:
        return self._count()

    @writing
    def clear(self) -> None:
        """Remove every key."""
        check(lib.kiln_coll_clear(self._txn, self._coll))

    @writing
    def drop(self) -> None:
        """Remove the collection itself."""
        check(lib.kiln_coll_drop(self._txn, self._coll))
        self._transaction._may_have_lost = True

    @writing
    def rename(self, name: str) -> None:
        """Give the collection another name."""
        check(lib.kiln_coll_rename(self._txn, self._coll, as_name(name)))
        self.name = name

    @reading
    def stat(self) -> dict[str, int]:
        """The shape of the tree, as in kiln_coll_stat; this walks all of it."""
        stat = sized(c.kiln_coll_stat)
        check(lib.kiln_coll_stat_get(self._txn, self._coll, ct.byref(stat)))
        return members(stat)

    @writing
    def feed(self, enabled: bool = True, *, old: bool = False) -> None:
        """Turn the change feed on or off.  old: it also keeps the values that are replaced."""
        check(lib.kiln_coll_feed(self._txn, self._coll, feed_mode(enabled, old)))

    @writing
    def compress(self, enabled: bool = True, *, retrain: bool = False) -> None:
        """Turn compression on or off.  A task converts the existing values after the commit.

        retrain: train a new dictionary on the present values.
        """
        mode = compression_mode(enabled, retrain)
        check(lib.kiln_coll_compress(self._txn, self._coll, mode))

    @reading
    def compression(self, *, exact: bool = False) -> Compression:
        """The setting and the ratio, from a sample or with `exact` from all values."""
        return measure(lib.kiln_coll_compression, self._txn, self._coll, exact)

    # ---- batches ----

    def put_many(self, pairs: Mapping[bytes, bytes] | Iterable[tuple[Bytes, Bytes]]) -> None:
        """Put pairs, faster than one by one; of equal keys the last wins.

        After an error some of them may stay: a savepoint undoes them.  Once a scan or a cursor
        would go on to one of the keys, the pairs are kept in memory until the last has come.
        """
        rest = iter(pairs.items() if isinstance(pairs, Mapping) else pairs)
        kept: list[tuple[list[bytes], list[bytes]]] = []
        while True:
            keys, values = [], []
            for key, value in islice(rest, _BATCH):  # copied at once, as in _copies()
                keys.append(key if type(key) is bytes else as_bytes(key))
                values.append(value if type(value) is bytes else as_bytes(value))
            if not keys:
                break
            if kept or any(meets(self._coll, keys) for meets in list(self._handle.scans.values())):
                kept.append((keys, values))
            else:
                _put_many(self, keys, values)
        for keys, values in kept:
            _put_many(self, keys, values)

    def get_many(self, keys: Iterable[Bytes]) -> list[bytes | None]:
        """The values of keys in their order, with None for those that are absent."""
        values: list[bytes | None] = []
        rest, count, value_bytes = _copies(keys), _FIRST_GETS, 256
        while batch := list(islice(rest, count)):
            result = _get_many(self, batch, value_bytes * len(batch))
            if result is None:
                values += [self.get(key) for key in batch]
                continue
            values += result[0]
            # The values pass through a buffer, which should stay in the processor's cache.
            value_bytes = result[1] // len(batch) * 5 // 4 + 64
            count = max(_FIRST_GETS, min(_BATCH, _BATCH_BYTES // value_bytes))
        return values

    def delete_many(self, keys: Iterable[Bytes]) -> int:
        """Remove keys, and tell how many were there."""
        return sum(_delete_many(self, batch, False) for batch in batches(_copies(keys), _BATCH))

    def delete_blind(self, keys: Iterable[Bytes]) -> None:
        """Remove keys without looking them up, which is much faster beyond the cache."""
        for batch in batches(_copies(keys), _BATCH):
            _delete_many(self, batch, True)

    # ---- ranges ----

    def scan(self, start: Bytes | None = None, stop: Bytes | None = None, *,
             prefix: Bytes | None = None, reverse: bool = False) -> Iterator[Pair]:
        """The (key, value) pairs of a range."""
        return self._scan(_bounds(start, stop, prefix), 0, reverse)

    def scan_keys(self, start: Bytes | None = None, stop: Bytes | None = None, *,
                  prefix: Bytes | None = None, reverse: bool = False) -> Iterator[bytes]:
        """The keys of a range; no value is read."""
        return self._scan(_bounds(start, stop, prefix), c.KILN_ENTRIES_KEYS, reverse)

    def _scan(self, bounds: Bounds, flags: int, reverse: bool) -> Iterator[Any]:
        """A reader gets its first batch at once, so that a short scan needs no Cursor."""
        changes = self._handle.changes
        if self._handle.write:
            start = Cursor(self, bounds, c.KILN_CURSOR_SCAN)
            return self._items(bounds, flags, reverse, start, changes)
        first = _range_start(self, *bounds, _FIRST_SCAN_BATCH, flags, reverse)
        return self._items(bounds, flags, reverse, first, changes)

    def _items(self, bounds: Bounds, flags: int, reverse: bool,
               start: "Cursor | tuple[list[Any], bool]", changes: int) -> Iterator[Any]:
        """Batches grow while they are used, and what was read ahead of a change is read again.

        The finalizer closes the cursor.  A `finally` here would discard a signal's exception.
        """
        handle, capacity, last = self._handle, _FIRST_SCAN_BATCH, None
        if isinstance(start, tuple):
            items, is_all = start
            if handle.changes == changes:
                yield from items
                if is_all and handle.changes == changes:
                    return
                capacity, last = 4 * capacity, _key_of(items[-1]) if items else None
            start = Cursor(self, bounds, c.KILN_CURSOR_SCAN)
        cursor, place = start, start._child
        assert place is not None
        place.key, place.is_reverse, handle.scans[place] = last, reverse, place.meets
        while items := cursor._fill(capacity, flags, reverse, place.key):
            changes = cursor._changes
            if handle.write:
                for item in items:
                    place.key = item if flags else item[0]
                    yield item
                    if handle.changes != changes:
                        break
            else:
                place.key = _key_of(items[-1])
                yield from items
            capacity = 2 if handle.changes != changes else min(4 * capacity, _SCAN_BATCH)

    def __iter__(self) -> Iterator[bytes]:
        return self.scan_keys()

    def __reversed__(self) -> Iterator[bytes]:
        return self.scan_keys(reverse=True)

    def items(self) -> ItemsView[bytes, bytes]:
        """A view of all pairs, which iterates as scan() does."""
        return _Items(self)

    def values(self) -> ValuesView[bytes]:
        """A view of all values, in the order of their keys."""
        return _Values(self)

    def cursor(self, start: Bytes | None = None, stop: Bytes | None = None, *,
               prefix: Bytes | None = None) -> "Cursor":
        """A cursor that moves inside of a range."""
        return Cursor(self, _bounds(start, stop, prefix), 0)

    @reading
    def count(self, start: Bytes | None = None, stop: Bytes | None = None, *,
              prefix: Bytes | None = None, exact: bool = True) -> int:
        """The number of keys in a range; an estimate costs only two searches."""
        low, high = (Slice(bound) for bound in _bounds(start, stop, prefix))
        if not exact:
            return number(lib.kiln_range_estimate, self._txn, self._coll, low, high)
        return number(lib.kiln_range_count, self._txn, self._coll, ct.byref(low), ct.byref(high))

    @writing
    def delete_range(self, start: Bytes | None = None, stop: Bytes | None = None, *,
                     prefix: Bytes | None = None) -> int | None:
        """Remove a range, in a time that does not grow with it.

        Returns the number of its keys, or None if there were more than about 10,000.  Counting
        those reads them while other writers wait; call count() first if you need that.
        """
        low, high = (Slice(bound) for bound in _bounds(start, stop, prefix))
        if number(lib.kiln_range_estimate, self._txn, self._coll, low, high) > _COUNTED_KEYS:
            check(lib.kiln_delete_range(self._txn, self._coll, ct.byref(low), ct.byref(high), None))
            return None
        return number(lib.kiln_delete_range, self._txn, self._coll, ct.byref(low), ct.byref(high))

    @reading
    def split(self, pieces: int, start: Bytes | None = None, stop: Bytes | None = None, *,
              prefix: Bytes | None = None) -> list[Bounds]:
        """Up to so many (start, stop) of about equal size that make up a range, for workers."""
        pieces = operator.index(pieces)
        if not 1 <= pieces <= c.KILN_POINTS_MAX + 1:
            raise InvalidError(f"pieces must be 1 to {c.KILN_POINTS_MAX + 1}, not {pieces}")
        low, high = _bounds(start, stop, prefix)
        points = _range_points(self._txn, self._coll, low, high, pieces - 1) if pieces > 1 else []
        return list(pairwise([low, *map(operator.itemgetter(0), points), high]))

    # ---- a new value of the old one ----

    @writing
    def overwrite(self, key: Bytes, offset: int, data: Bytes) -> None:
        """Put bytes over a value from `offset` on, which is at most its size."""
        key = as_bytes(key)
        check(lib.kiln_value_overwrite(self._txn, self._coll, key, len(key), unsigned(offset),
                                       ct.byref(Slice(data))))

    def merge(self, key: Bytes, function: Callable[[bytes | None], Bytes | None]) -> None:
        """Replace a value by function(value); None is an absent key."""
        with self._handle.lock:
            value = function(self.get(key))
            if value is None:
                self.discard(key)
            else:
                self[key] = value

    @writing
    def increment(self, key: Bytes, delta: int = 1) -> int:
        """Add to a counter (8 bytes, signed, lowest first; 0 if absent), and return the sum."""
        key = as_bytes(key)
        return number(lib.kiln_counter_add, self._txn, self._coll, key, len(key), signed(delta),
                      kind=ct.c_int64)

    # ---- large values ----

    def open_value(self, key: Bytes) -> io.BufferedReader:
        """A value as a binary file that can be read and sought until the transaction ends."""
        return io.BufferedReader(_ValueFile(self, as_bytes(key)))

    @writing
    def put_file(self, key: Bytes, file: BinaryIO, size: int) -> None:
        """Put the next `size` bytes of a file, which are never in memory all at once."""
        def read(target: int, wanted: int) -> None:
            while wanted > 0:
                piece = as_bytes(file.read(wanted))
                if not 0 < len(piece) <= wanted:
                    raise InvalidError(f"the file did not supply exactly the value's {size} bytes")
                ct.memmove(target, piece, len(piece))
                target, wanted = target + len(piece), wanted - len(piece)

        key, callbacks = as_bytes(key), Callbacks()
        callbacks.check(lib.kiln_value_write(self._txn, self._coll, key, len(key), unsigned(size),
                                             callbacks.wrap(c.kiln_value_write_read, read), None))


class _Items(ItemsView[bytes, bytes]):
    _mapping: Collection

    def __iter__(self) -> Iterator[Pair]:
        return self._mapping.scan()


class _Values(ValuesView[bytes]):
    _mapping: Collection

    def __iter__(self) -> Iterator[bytes]:
        return (value for _, value in self._mapping.scan())


class _ValueFile(io.RawIOBase):
    def __init__(self, collection: Collection, key: bytes) -> None:
        self._collection, self._handle = collection, collection._handle
        self._key, self._offset = key, 0
        self._size()

    @reading
    def _size(self) -> int:
        return self._collection._size(self._key)

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        origins = {io.SEEK_SET: 0, io.SEEK_CUR: self._offset, io.SEEK_END: self._size()}
        if whence not in origins or origins[whence] + offset < 0:
            raise InvalidError(f"cannot seek to offset {offset} with whence {whence}")
        self._offset = unsigned(origins[whence] + offset)
        return self._offset

    @reading
    def readinto(self, buffer: Any) -> int:
        count = self._collection._read(self._key, self._offset, buffer)
        self._offset += count
        return count


@accelerated
class CursorFields:
    """The base class of _Place, which stores some of its attributes in C."""


class _Place(CursorFields, Child):
    """A cursor's handle.  The accelerator moves it, and leaves the rarer cases to its methods."""
    is_reverse: bool

    def __init__(self, collection: Collection, bounds: Bounds) -> None:
        self._handle, self._coll, self._bounds = collection._handle, collection._coll, bounds
        self._collection = weakref.ref(collection)  # a handle holds no public object
        self.key: bytes | None = None  # the last that was returned; None at an end
        Child.__init__(self, self._handle, lib.kiln_cursor_close)

    def meets(self, coll: int, keys: list[bytes]) -> bool:
        return (coll == self._coll and self.key is not None
                and _lies_ahead(keys, self._bounds, self.key, self.is_reverse))

    def _arrive(self, status: int) -> Pair | None:
        collection = self._collection()
        if collection is None or not self.pointer:
            raise StateError("the cursor is closed")
        if not collection._has(status):
            self.key = None
            self._handle.scans.pop(self, None)
            return None
        pair: Pair = _cursor_entries(self.pointer, 1, c.KILN_ENTRIES_HERE, False)[0]
        self.key, self._handle.scans[self] = pair[0], self.meets
        return pair

    def close(self, txn: TxnHandle) -> None:
        txn.scans.pop(self, None)
        Child.close(self, txn)


@finalized
class Cursor:
    """A place in a range of a collection.  Each move returns (key, value), or None at an end.

    From there next() gives the first pair and prev() the last.  After the rollback of a savepoint
    and after renew() they go on from the key that was given last.  The cursor is closed by close(),
    by `with`, with its transaction, or when it is collected.
    """
    _child: _Place | None = None
    _changes = -1  # those of the transaction when it read its last batch

    def __init__(self, collection: Collection, bounds: Bounds, flags: int) -> None:
        self._collection, self._handle, self._bounds = collection, collection._handle, bounds
        self._open(flags)

    @reading
    def _open(self, flags: int) -> None:
        self._child = _Place(self._collection, self._bounds)
        self._pointer = self._child.pointer
        check(lib.kiln_cursor_open(self._handle.pointer, self._collection._coll, flags,
                                   ct.byref(self._pointer)))
        _cursor_bounds(self._pointer, *self._bounds)

    def close(self) -> None:
        """Let the cursor go; that may be done more than once."""
        child, self._child = self._child, None
        if child is not None:
            self._handle.scans.pop(child, None)
            self._handle.dropped.append(child)

    __del__ = close

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _alive(self) -> ct.c_void_p:
        if self._child is None or not self._pointer:
            raise StateError("the cursor is closed")
        return self._pointer

    @reading
    def _closed(self) -> NoReturn:
        raise StateError("the cursor is closed")

    # These are written in C (accelerator_places.c); this declares their types.
    def first(self) -> Pair | None: ...
    def last(self) -> Pair | None: ...
    def next(self) -> Pair | None: ...
    def prev(self) -> Pair | None: ...
    def seek(self, key: Bytes) -> Pair | None: ...
    def seek_before(self, key: Bytes) -> Pair | None: ...

    @writing
    def delete(self) -> None:
        """Remove the present pair; next() then gives the following one."""
        check(lib.kiln_cursor_delete(self._alive()))

    @reading
    def _fill(self, capacity: int, flags: int, reverse: bool, last: bytes | None) -> list[Any]:
        """The batch behind the key `last`; after a change the cursor may be anywhere."""
        if last is not None and self._changes != self._handle.changes:
            low, high = self._bounds
            _cursor_bounds(self._pointer, low if reverse else last, last if reverse else high)
        self._changes = self._handle.changes
        items = _cursor_entries(self._pointer, capacity, flags, reverse)
        if items and _key_of(items[0]) == last:
            items = items[1:] or _cursor_entries(self._pointer, capacity, flags, reverse)
        if not items:
            self._collection._has(c.KILN_NOTFOUND)
        return items


accelerator.cursor_methods(Cursor)
accelerator.bind_imports({"Collection": Collection})
