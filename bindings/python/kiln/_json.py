# SPDX-License-Identifier: Apache-2.0
"""Records as JSON, in the mapping of kiln_json(3)."""
import ctypes as ct
import json
import math
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from . import _native as c
from ._dictionary import Group, Record
from ._library import TooBigError, as_datetime, check, lib, microseconds, signed

_SPECIAL = {"id", "version", "int", "double", "bytes", "datetime", "items"}
_DEPTH_MAX = 256  # more than a record or a query may have; it stops a value that contains itself


def _is_special(name: str) -> bool:
    return str.startswith(name, "$") and name.lstrip("$") in _SPECIAL


def _datetime_text(moment: datetime) -> str:
    item = c.kiln_item(type=c.KILN_DATETIME, integer=microseconds(moment))
    text, size = ct.create_string_buffer(64), ct.c_size_t()
    check(lib.kiln_item_to_text(ct.byref(item), text, len(text), ct.byref(size)))
    return text.value.decode()


def _plain(value: Any, depth: int = 0) -> Any:
    if depth > _DEPTH_MAX:
        raise TooBigError(f"values are nested more than {_DEPTH_MAX} deep")
    if isinstance(value, Mapping):
        return {"$" * _is_special(name) + name: _plain(item, depth + 1)
                for name, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_plain(item, depth + 1) for item in value]
    if isinstance(value, (bytes, bytearray, memoryview)):
        return {"$bytes": value.hex()}
    if isinstance(value, datetime):
        return {"$datetime": _datetime_text(value)}
    if isinstance(value, float):
        return value if math.isfinite(value) else {"$double": json.dumps(value)}
    if value is None or isinstance(value, (str, bool)):
        return value
    if not hasattr(value, "__index__"):
        raise TypeError(f"cannot store a value of type {type(value).__name__} in a field")
    return signed(value)


def to_json(value: Any, **special: int) -> bytes:
    plain = _plain(value)
    if special:
        plain = {"$" + name: str(number) for name, number in special.items()} | plain
    return json.dumps(plain, ensure_ascii=False, separators=(",", ":")).encode()


def _datetime(text: str) -> datetime | int:
    item, scratch = c.kiln_item(), ct.create_string_buffer(len(text) + 1)
    check(lib.kiln_item_from_text(c.KILN_DATETIME, text.encode(), len(text), scratch,
                                  ct.byref(item)))
    return as_datetime(item.integer)


def _merged(pieces: list[Group]) -> Group:
    group = Group()
    for piece in pieces:
        for name, value in piece.items():
            group[name] = group.all(name) + piece.all(name) if name in group else value
    return group


_READERS: dict[str, Any] = {"$int": int, "$double": float, "$bytes": bytes.fromhex,
                            "$datetime": _datetime, "$items": _merged}


def _object(members: dict[str, Any]) -> Any:
    id, version = members.pop("$id", None), members.pop("$version", 0)
    special = next(iter(members), "")
    value = (_READERS[special](members[special]) if special in _READERS
             else Group((name[_is_special(name):], item) for name, item in members.items()))
    if id is None:
        return value
    record = Record(value)
    record.id, record.version = int(id), int(version)
    return record


def from_json(text: bytes | None) -> Any:
    return None if text is None else json.loads(text, object_hook=_object)
