# SPDX-License-Identifier: Apache-2.0
"""What libkiln-sql says about a text, without a database (kiln_sql_frontend.h).

The binding reads no SQL itself.  bindings/node/kiln_sql_text.js is its counterpart.
"""
import ctypes as ct
import functools
from collections.abc import Iterator

from . import _native as c
from ._library import InvalidError, address, lib

_PLACE_WORDS = ct.sizeof(c.kiln_sql_place) // ct.sizeof(ct.c_size_t)
_PLACES_FIRST = 16  # a text with more needs a second call
_CACHED_TEXT_MAX = 4096  # characters


def encode(text: str) -> bytes:
    encoded = str.encode(text)
    if b"\0" in encoded:
        raise InvalidError("the SQL contains a zero byte")
    return encoded


def statements(text: bytes) -> Iterator[tuple[bytes, int]]:
    """Each statement of a text without zero bytes, and its kiln_sql_kind."""
    used, start = ct.c_size_t(), 0
    while start < len(text) and (
            kind := lib.kiln_sql_classify(ct.c_char_p(address(text) + start), ct.byref(used))):
        start, first = start + used.value, start
        yield text[first:start], kind


def places(text: bytes, part: int, capacity: int = _PLACES_FIRST) -> list[tuple[int, int, int]]:
    """The start, end and number of each place of a kiln_sql_part."""
    found = (ct.c_size_t * (capacity * _PLACE_WORDS))()
    count = lib.kiln_sql_find(text, part, found, capacity)
    if count < 0:
        raise MemoryError
    if count > capacity:  # ctypes keeps a type for each size of an array, so it is rounded
        return places(text, part, 1 << count.bit_length())
    words = iter(found[:count * _PLACE_WORDS])
    return list(zip(words, words, words))


def has_part(text: bytes, part: int) -> bool:
    if (count := lib.kiln_sql_find(text, part, None, 0)) < 0:
        raise MemoryError
    return bool(count)


def parameter_names(text: bytes) -> tuple[str | None, ...]:
    """In the order of their numbers, each with its first character.  That of "?" is None."""
    names: list[str | None] = []
    for start, end, number in places(text, c.KILN_PART_PARAMETERS):
        names += [None] * (number - len(names))
        if end - start > 1 and names[number - 1] is None:
            names[number - 1] = text[start:end].decode()
    return tuple(names)


class Text:
    """A text for Database.sql() or a client."""

    def __init__(self, source: str) -> None:
        self.source = source
        self.encoded = encoded = encode(source)
        self.traits = traits = lib.kiln_sql_traits(encoded)
        self.writes = bool(traits & c.KILN_SQL_MAY_WRITE)
        self.is_simple = bool(traits & c.KILN_SQL_IS_SIMPLE)
        self.may_use_pool = (traits & (c.KILN_SQL_ONLY_QUERIES | c.KILN_SQL_IS_PRIVATE)
                             == c.KILN_SQL_ONLY_QUERIES)
        self.statements = [encoded] if self.is_simple else [each for each, _ in statements(encoded)]

    @functools.cached_property
    def keys(self) -> list[str]:
        """Those that a mapping of parameters needs."""
        return list(dict.fromkeys(name[1:] for name in parameter_names(self.encoded) if name))

    def refuse_lone_deferral(self) -> None:
        if self.traits & c.KILN_SQL_ENDS_DEFERRING:
            raise InvalidError("PRAGMA defer_foreign_keys lasts for one call; put the statements "
                               "that need it after it in the same text")


_cached_text = functools.lru_cache(maxsize=256)(Text)


def text_of(source: str) -> Text:
    return _cached_text(source) if len(source) <= _CACHED_TEXT_MAX else Text(source)


def writes(source: str) -> bool:
    if len(source) <= _CACHED_TEXT_MAX:
        return _cached_text(source).writes
    return bool(lib.kiln_sql_text_writes(encode(source)))
