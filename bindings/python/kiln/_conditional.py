# SPDX-License-Identifier: Apache-2.0
"""CREATE and DROP with IF, which need no writer lock if they have nothing to do."""
import re

# Comments and pragmas may precede it.
_START = re.compile(r"(?:\s|--.*\n|/\*(?:[^*]|\*(?!/))*\*/|PRAGMA\s[^;]*;)*"
                    r"(?:CREATE|DROP)\s+(?:UNIQUE\s+)?\w+\s+IF\s", re.IGNORECASE)
_LASTING = re.compile(r"\b(?:TEMP|TEMPORARY|ATTACH|DETACH)\b", re.IGNORECASE)


def is_conditional(text: str) -> bool:
    """Is the text worth trying in a reader?  A failed attempt must leave the session unchanged."""
    return _START.match(text) is not None and _LASTING.search(text) is None
