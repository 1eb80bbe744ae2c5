# SPDX-License-Identifier: Apache-2.0
"""The compression of a collection or a container (kiln_compression(3))."""
import ctypes as ct
from dataclasses import dataclass, field
from typing import Any

from . import _native as c
from ._library import InvalidError, check, sized


@dataclass(frozen=True)
class Compression:
    """The setting, and the sizes of the values without their keys.

    pending: a background task has yet to convert values; see Database.wait_for_tasks().
    plain_space_bytes, stored_space_bytes: the pages that the keys and values take after a
    compaction, without compression and with it.  The second includes the dictionaries.
    """
    enabled: bool
    pending: bool
    plain_bytes: int
    stored_bytes: int
    dictionary_bytes: int
    plain_space_bytes: int = field(default=0, compare=False)
    stored_space_bytes: int = field(default=0, compare=False)

    @property
    def ratio(self) -> float:
        """How many times less space the data takes, or 1 if nothing is stored."""
        return self.plain_space_bytes / self.stored_space_bytes if self.stored_space_bytes else 1.0


def compression_mode(enabled: bool, retrain: bool) -> int:
    if not isinstance(enabled, bool):  # such as "off", or a level
        raise TypeError(f"compression is turned on or off with a bool, not {enabled!r}")
    if retrain and not enabled:
        raise InvalidError("compression cannot be retrained and turned off")
    return (c.KILN_COMPRESS_RETRAIN if retrain
            else c.KILN_COMPRESS_ON if enabled else c.KILN_COMPRESS_OFF)


def measure(function: Any, txn: ct.c_void_p, number: int, exact: bool) -> Compression:
    info = sized(c.kiln_compression_info)
    check(function(txn, number, c.KILN_MEASURE_ALL if exact else c.KILN_MEASURE_SAMPLE,
                   ct.byref(info)))
    return Compression(bool(info.enabled), bool(info.pending), info.plain_bytes, info.stored_bytes,
                       info.dictionary_bytes, info.plain_space_bytes, info.stored_space_bytes)
