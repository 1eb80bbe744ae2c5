# SPDX-License-Identifier: Apache-2.0
"""Records as JSON, in the mapping of kiln_json(3)."""
import json
import math
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from ._dictionary import Group, Record
from ._library import microseconds, signed

_SPECIAL = {"id", "version", "int", "double", "bytes", "datetime", "items"}


def _is_special(name: str) -> bool:
    return name.startswith("$") and name.lstrip("$") in _SPECIAL


def _plain(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {"$" * _is_special(name) + name: _plain(item) for name, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_plain(item) for item in value]
    if isinstance(value, (bytes, bytearray, memoryview)):
        return {"$bytes": value.hex()}
    if isinstance(value, datetime):
        microseconds(value)  # refuses one without a time zone
        return {"$datetime": value.isoformat()}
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


def _datetime(text: str) -> datetime | str:
    try:
        return datetime.fromisoformat(text.replace("Z", "+00:00"))
    except ValueError:  # outside the years 1 to 9999
        return text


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
