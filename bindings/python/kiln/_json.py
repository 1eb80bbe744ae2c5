# SPDX-License-Identifier: Apache-2.0
"""Records as JSON, in the mapping of kiln_json(3)."""
import ctypes as ct
import json
import math
import operator
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from . import _native as c
from ._dictionary import Group, Record
from ._library import TooBigError, as_datetime, check, lib, microseconds

_SPECIAL = {"id", "version", "int", "double", "bytes", "datetime", "items"}
_decode = json.JSONDecoder().raw_decode  # the library writes no surrounding spaces
_DEPTH_MAX = 260  # more than a record or a query may have; it stops a value that contains itself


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
    return operator.index(value)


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


def _value(json_value: Any) -> Any:
    if isinstance(json_value, list):
        return [_value(each) for each in json_value]
    if not isinstance(json_value, dict):
        return json_value
    special = next(iter(json_value), "")
    if special in _READERS:
        return _READERS[special](_value(json_value[special]))
    return Group((name[name.startswith("$$") and _is_special(name):], _value(item))
                 for name, item in json_value.items())


def values_from_json(rows: list[bytes]) -> list[Any]:
    """Rows that are arrays.  One call of the decoder costs far less than one for each."""
    text = b"[" + b",".join(rows) + b"]"
    values: list[Any] = _decode(text.decode(errors="surrogatepass"))[0]
    return [*map(_value, values)] if b"{" in text else values


def from_json(text: bytes | None) -> Any:
    members = None if text is None else _decode(text.decode(errors="surrogatepass"))[0]
    if not isinstance(members, dict) or "$id" not in members:
        return _value(members)
    id, version = members.pop("$id"), members.pop("$version", 0)
    is_flat = text is not None and text.count(b"{") == 1 and b'"$$' not in text
    record = Record(members if is_flat else _value(members))
    record.id, record.version = int(id), int(version)
    return record
