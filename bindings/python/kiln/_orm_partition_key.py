# SPDX-License-Identifier: Apache-2.0
"""A column's CONSTRAINT partition_key, which an ORM must keep when it rebuilds the table."""
import re

CLAUSE = " CONSTRAINT partition_key"
_TOKEN = re.compile(r"""
    (?P<key> CONSTRAINT \s+ ["'`[]? partition_key \b ["'`\]]? (?: \s* CHECK \s* \( 1 \) )? )
    | (?P<comment> --[^\n]* | /\*.*?\*/ )
    | (?P<quoted> (?:"[^"]*")+ | (?:'[^']*')+ | (?:`[^`]*`)+ | \[[^]]*] )
    | [\w$]+ | \S""", re.I | re.S | re.X)


def split(definition: str) -> tuple[str | None, str]:
    """Return the name of the key's column or None, and the CREATE TABLE without the constraint."""
    depth, column = 0, None
    for token in _TOKEN.finditer(definition):
        text = token[0]
        if token["key"] and column is not None:
            rest = definition[token.end():]
            # Alembic drops a CHECK that has no name.
            name = "CONSTRAINT partition_key_check" if re.match(r"(?i)\s*CHECK\b", rest) else ""
            return column, definition[:token.start()] + name + rest
        depth += (text == "(") - (text == ")")
        if depth == 1 and text in ("(", ","):
            column = None
        elif column is None and not token["comment"]:
            column = text[1:-1].replace(text[-1] * 2, text[-1]) if token["quoted"] else text
    return None, definition
