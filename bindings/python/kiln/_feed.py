# SPDX-License-Identifier: Apache-2.0
"""The settings of the change feed (kiln_feed(3))."""
import math
from datetime import timedelta

from . import _native as c
from ._library import InvalidError, unsigned

MODES = {c.KILN_FEED_OFF: "OFF", c.KILN_FEED_ON: "ON", c.KILN_FEED_OLD: "OLD"}


def feed_mode(enabled: bool, old: bool) -> int:
    if not isinstance(enabled, bool):  # such as "off"
        raise TypeError(f"a feed is turned on or off with a bool, not {enabled!r}")
    if old and not enabled:
        raise InvalidError("a feed that is turned off cannot keep old values")
    return c.KILN_FEED_OLD if old else c.KILN_FEED_ON if enabled else c.KILN_FEED_OFF


def feed_limits(age: float | timedelta | None, size: int | None) -> tuple[int, int]:
    """The arguments of kiln_feed_keep."""
    seconds = age.total_seconds() if isinstance(age, timedelta) else age
    if any(limit is not None and not limit > 0 for limit in (seconds, size)):
        raise InvalidError("a limit of the feed must be above zero; None keeps the present one")
    return unsigned(math.ceil(seconds or 0)), unsigned(size or 0)
