# SPDX-License-Identifier: Apache-2.0
"""The text that a trace callback gets: a statement with its values in place of its parameters."""
import math
from collections.abc import Sequence

from . import _native as c
from ._sql_text import places


def _literal(value: object) -> str:
    if isinstance(value, str):
        return "'" + value.replace("'", "''") + "'"
    if isinstance(value, bytes):
        return f"x'{value.hex()}'"
    if isinstance(value, float) and not math.isfinite(value):
        return "NULL" if math.isnan(value) else "9.0e+999" if value > 0 else "-9.0e+999"
    return "NULL" if value is None else repr(value)


def expanded(text: str, values: Sequence[object]) -> str:
    """As sqlite3_expanded_sql."""
    if not values:
        return text
    encoded, pieces, done = text.encode(), [], 0
    for start, end, number in places(encoded, c.KILN_PART_PARAMETERS):
        pieces += [encoded[done:start].decode(), _literal(values[number - 1])]
        done = end
    return "".join(pieces) + encoded[done:].decode()
