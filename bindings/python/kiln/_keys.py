# SPDX-License-Identifier: Apache-2.0
"""Keys that sort as tuples do."""
import ctypes as ct
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from . import _native as c
from ._library import (Bytes, InvalidError, Slice, as_bytes, as_datetime, check, found, lib,
                       microseconds, signed, unsigned)


class Unsigned(int):
    """In a KeyFormat: a part from 0 to 2**64 - 1.  A part of type int is signed."""


@dataclass(frozen=True)
class Descending:
    """In a KeyFormat: a part of this type whose greatest value comes first."""
    type: type


def _double(value: float) -> ct.c_double:
    double = ct.c_double(value)
    if double.value != value and value == value:
        raise InvalidError(f"a float cannot hold {value} exactly")
    return double


def _bool(value: bool) -> bool:
    if value not in (False, True):
        raise TypeError(f"expected a bool, not {value!r}")
    return bool(value)


# By type: how a part is appended and read, its C type, and the conversions to that and back.
_NUMBERS: dict[type, tuple[Any, Any, Any, Any, Any]] = {
    int: (lib.kiln_key_int, lib.kiln_key_read_int, ct.c_int64, signed, int),
    Unsigned: (lib.kiln_key_uint, lib.kiln_key_read_uint, ct.c_uint64, unsigned, int),
    float: (lib.kiln_key_double, lib.kiln_key_read_double, ct.c_double, _double, float),
    bool: (lib.kiln_key_bool, lib.kiln_key_read_bool, ct.c_bool, _bool, bool),
    datetime: (lib.kiln_key_datetime, lib.kiln_key_read_datetime, ct.c_int64, microseconds,
               as_datetime),
}
_STRINGS: dict[type, tuple[Any, Any, Any, Any]] = {
    str: (lib.kiln_key_text, lib.kiln_key_read_text, str.encode, bytes.decode),
    bytes: (lib.kiln_key_bytes, lib.kiln_key_read_bytes, as_bytes, bytes),
}


class KeyFormat:
    """Tuples as keys that sort by the first part, then by the second, and so on.

    Parts are int, Unsigned, float, bool, datetime, str or bytes, each also as Descending(type).
    The bytes are those of kiln_keys(3), so programs in other languages can read them.
    """

    def __init__(self, *parts: type | Descending) -> None:
        self._parts = [(part.type, c.KILN_DESCENDING) if isinstance(part, Descending)
                       else (part, 0) for part in parts]
        for kind, _ in self._parts:
            if kind not in _NUMBERS and kind not in _STRINGS:
                raise TypeError(f"unsupported type for a key part: {kind!r}")

    def pack(self, *values: Any) -> bytes:
        """The key of these values; of fewer than all, the prefix of the keys that begin so."""
        if len(values) > len(self._parts):
            raise InvalidError(f"too many values: the key format has {len(self._parts)} parts")
        key = c.kiln_key()
        for (kind, flags), value in zip(self._parts, values):
            if kind in _NUMBERS:
                append, _, _, convert, _ = _NUMBERS[kind]
                check(append(ct.byref(key), convert(value), flags))
            else:
                append, _, convert, _ = _STRINGS[kind]
                data = convert(value)
                check(append(ct.byref(key), data, len(data), flags))
        return ct.string_at(key.data, key.size)

    def unpack(self, key: Bytes) -> tuple[Any, ...]:
        """The values of a whole key."""
        rest, values = Slice(key), []
        for kind, flags in self._parts:
            if kind in _NUMBERS:
                _, read, ctype, _, convert = _NUMBERS[kind]
                out = ctype()
                status, value = read(ct.byref(rest), flags, ct.byref(out)), out.value
            else:
                _, read, _, convert = _STRINGS[kind]
                out, size = ct.create_string_buffer(rest.size), ct.c_size_t()
                status = read(ct.byref(rest), flags, out, len(out), ct.byref(size))
                value = out.raw[:size.value]
            if not found(status):
                raise InvalidError("the key has fewer parts than its format")
            values.append(convert(value))
        if rest.size:
            raise InvalidError("the key has more parts than its format")
        return tuple(values)
