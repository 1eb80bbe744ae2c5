# SPDX-License-Identifier: Apache-2.0
"""Batches of operations for a Client."""
from collections.abc import Callable
from datetime import timedelta
from operator import index
from typing import Any

from ._compression import compression_mode
from ._dictionary import Type, Values, as_type
from ._expiry import delay_seconds
from ._feed import MODES, feed_limits, feed_mode
from ._json import from_json, to_json
from ._library import Bytes, as_bytes, unsigned

Word = str | int | Bytes

_WRITES = frozenset(b"ADD PUT PATCH UNSET DELETE KEYPUT KEYDELETE CONTAINER FIELD INDEX UNIQUE "
                    b"LOAD KEYDELETERANGE VERSIONS PARTITIONKEY LOCALFIELD BUILDINDEX BUILDUNIQUE "
                    b"DROPCONTAINER DROPINDEX DROPCOLLECTION INCREMENT COMPRESS "
                    b"EXPIRE ACCEPTCLOCK KEYCOMPRESS FEED KEYFEED FEEDKEEP".split())

_MODES = "OFF", "ON", "RETRAIN"  # by KILN_COMPRESS_*


def as_word(word: Word) -> bytes:
    if isinstance(word, int):
        return b"%d" % unsigned(word)
    return word.encode() if isinstance(word, str) else as_bytes(word)


def _same(reply: Any) -> Any:
    return reply


def _nothing(reply: Any) -> None:
    return None


class Batch:
    """A list of operations for Client.transact(), Client.split() or a Loader.

    Each method adds one operation and returns the batch.  Its docstring names the result.
    """

    def __init__(self) -> None:
        self._operations: list[list[bytes]] = []
        self._readers: list[Callable[[Any], Any]] = []

    def __len__(self) -> int:
        return len(self._operations)

    def _writes(self) -> bool:
        return any(operation[0].upper() in _WRITES for operation in self._operations)

    def _add(self, reader: Callable[[Any], Any], *words: Word) -> "Batch":
        self._operations.append([as_word(word) for word in words])
        self._readers.append(reader)
        return self

    def operation(self, name: str, *arguments: Word) -> "Batch":
        """Any one operation of docs/reference/commands.md: its reply, with strings as bytes."""
        return self._add(_same, name, *arguments)

    def add(self, container: str, record: Values, id: int | None = None) -> "Batch":
        """The new record's id."""
        text = to_json(record, id=unsigned(id)) if id else to_json(record)
        return self._add(int, "ADD", container, text)

    def put(self, container: str, id: int, record: Values) -> "Batch":
        """True if it added the record, and False if it replaced one."""
        return self._add(bool, "PUT", container, id, to_json(record))

    def patch(self, container: str, id: int, fields: Values) -> "Batch":
        """The new version, or 0 if none are kept.  It replaces the fields that have a value."""
        return self._add(int, "PATCH", container, id, to_json(fields))

    def unset(self, container: str, id: int, field: str) -> "Batch":
        """As patch().  It removes a top-level field."""
        return self._add(int, "UNSET", container, id, field)

    def increment(self, container: str, id: int, field: str, amount: int = 1, *,
                  minimum: int | None = None) -> "Batch":
        """The new value of an int field.  It fails if that would be below the minimum."""
        return self._add(int, "INCREMENT", container, id, field, b"%d" % index(amount),
                         b"" if minimum is None else b"%d" % index(minimum))

    def across(self) -> "Batch":
        """None.  A transaction may span partitions without it."""
        return self._add(_nothing, "ACROSS")

    def get(self, container: str, id: int) -> "Batch":
        """The Record, or None."""
        return self._add(from_json, "GET", container, id)

    def delete(self, container: str, id: int) -> "Batch":
        """Whether the record existed."""
        return self._add(bool, "DELETE", container, id)

    def expect(self, container: str, id: int, version: int | str) -> "Batch":
        """None.  It fails unless the record has this version, or is "PRESENT" or "ABSENT"."""
        return self._add(_nothing, "EXPECT", container, id, version)

    def count(self, container: str) -> "Batch":
        """The number of records."""
        return self._add(int, "COUNT", container)

    def key_put(self, collection: str, key: Bytes, value: Bytes) -> "Batch":
        """None."""
        return self._add(_nothing, "KEYPUT", collection, key, value)

    def key_get(self, collection: str, key: Bytes) -> "Batch":
        """The value, or None."""
        return self._add(_same, "KEYGET", collection, key)

    def key_delete(self, collection: str, key: Bytes) -> "Batch":
        """Whether the key existed."""
        return self._add(bool, "KEYDELETE", collection, key)

    def define_container(self, name: str) -> "Batch":
        """None.  Schema changes cannot share a batch with other operations."""
        return self._add(_nothing, "CONTAINER", name)

    def define_field(self, name: str, kind: Type | type) -> "Batch":
        """The field's number."""
        return self._add(int, "FIELD", name, as_type(kind).name.lower())

    def partition_key(self, container: str, field: str) -> "Batch":
        """None.  The container must be empty."""
        return self._add(_nothing, "PARTITIONKEY", container, field)

    def compress(self, container: str, enabled: bool = True, *, retrain: bool = False) -> "Batch":
        """None.  It is a schema change, and acts as Container.compress()."""
        return self._add(_nothing, "COMPRESS", container,
                         _MODES[compression_mode(enabled, retrain)])

    def key_compress(self, collection: str, enabled: bool = True, *,
                     retrain: bool = False) -> "Batch":
        """None.  The same for a collection."""
        return self._add(_nothing, "KEYCOMPRESS", collection,
                         _MODES[compression_mode(enabled, retrain)])

    def expire(self, container: str, field: str | None, *, after: int | timedelta = 0) -> "Batch":
        """None.  It is a schema change, and acts as Container.expire()."""
        return self._add(_nothing, "EXPIRE", container, "" if field is None else field,
                         delay_seconds(after))

    def accept_clock(self) -> "Batch":
        """Whether expiry was behind the clock.  It acts as Transaction.accept_clock()."""
        return self._add(bool, "ACCEPTCLOCK")

    def feed(self, container: str, enabled: bool = True, *, old: bool = False) -> "Batch":
        """None.  It is a schema change, and acts as Container.feed()."""
        return self._add(_nothing, "FEED", container, MODES[feed_mode(enabled, old)])

    def key_feed(self, collection: str, enabled: bool = True, *, old: bool = False) -> "Batch":
        """None.  The same for a collection."""
        return self._add(_nothing, "KEYFEED", collection, MODES[feed_mode(enabled, old)])

    def feed_keep(self, age: float | timedelta | None = None, size: int | None = None) -> "Batch":
        """None.  It is a schema change, and acts as Transaction.feed_keep()."""
        return self._add(_nothing, "FEEDKEEP", *feed_limits(age, size))

    def define_index(self, container: str, name: str, *fields: str,
                     unique: bool = False) -> "Batch":
        """None.  A field is written as "home.city", "-age" (descending) or "name:fold"."""
        return self._add(_nothing, "UNIQUE" if unique else "INDEX", container, name,
                         ",".join(fields))
