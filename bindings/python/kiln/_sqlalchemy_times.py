# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="import, misc"
"""SQLAlchemy's comparisons with a time, which SQL stores as a text.

One time has up to three spellings, which sort next to each other:

    2024-03-25                   the loader, for a value without a time of day
    2024-03-25 00:00:00          the loader, CURRENT_TIMESTAMP, sqlite3 and Django
    2024-03-25 00:00:00.000000   SQLAlchemy

A parameter has the last one, and SQL derives the others from it.  So a cached statement serves
every value, and the column's index still applies.
"""
from typing import Any

from sqlalchemy import DateTime, Time, func, literal_column
from sqlalchemy.dialects.sqlite.base import SQLiteCompiler
from sqlalchemy.sql import operators as op
from sqlalchemy.sql.expression import BinaryExpression, BindParameter, ClauseList, Grouping

_MIDNIGHT, _FRACTION = "' 00:00:00.000000'", "'.000000'"
_MIRRORED = {op.lt: op.gt, op.le: op.ge, op.gt: op.lt, op.ge: op.le}


def _without(ending: str, time: Any) -> Any:
    return func.replace(time, literal_column(ending), literal_column("''"))


def _shortest(time: Any) -> Any:
    return _without(_FRACTION, _without(_MIDNIGHT, time))


class TimesCompiler(SQLiteCompiler):
    def _is_time(self, element: Any) -> bool:
        """Is it a parameter with a time?  A type's own SQL expression may need one spelling."""
        if not isinstance(element, BindParameter) or element.literal_execute:
            return False
        own = element.type.dialect_impl(self.dialect)
        return own._type_affinity in (DateTime, Time) and not own._has_bind_expression

    def _for_all_spellings(self, binary: Any) -> Any:
        left, operator, time = binary.left, binary.operator, binary.right
        if operator in (op.between_op, op.not_between_op) and self._is_time(time.clauses[0]):
            bounds = ClauseList(_shortest(time.clauses[0]), time.clauses[1], operator=op.and_)
            bounds.group = False
            return BinaryExpression(left, bounds, operator, modifiers=binary.modifiers)
        if self._is_time(left):
            left, operator, time = time, _MIRRORED.get(operator, operator), left
        if not self._is_time(time):
            return binary
        if operator in (op.eq, op.ne):
            spellings = Grouping(ClauseList(time, _without(_FRACTION, time), _shortest(time)))
            membership = op.in_op if operator is op.eq else op.not_in_op
            return BinaryExpression(left, spellings, membership)
        if operator in (op.lt, op.ge):
            return BinaryExpression(left, _shortest(time), operator)
        if operator in (op.is_distinct_from, op.is_not_distinct_from):
            is_same = func.coalesce(BinaryExpression(left, time, op.eq),
                                    BinaryExpression(left, time, op.is_))
            return BinaryExpression(is_same, literal_column("1"), operator)
        return binary  # for > and <=, the longest spelling is the right bound

    def visit_binary(self, binary: Any, **keywords: Any) -> Any:
        """Literals are left alone, because an upsert must repeat the condition of its index."""
        if not (keywords.get("literal_binds") or keywords.get("literal_execute")):
            binary = self._for_all_spellings(binary)
        return super().visit_binary(binary, **keywords)

    def _literal_execute_expanding_parameter(self, name: str, parameter: Any, values: Any) -> Any:
        """The list of an IN.  It gets no further parameters, because their number is limited."""
        updates, text = super()._literal_execute_expanding_parameter(name, parameter, values)
        if updates and self._is_time(parameter):
            text = ("SELECT replace(times.column1, endings.column1, '') "
                    f"FROM (VALUES ({text.replace(', ', '), (')})) AS times, "
                    f"(VALUES (''), ({_FRACTION}), ({_MIDNIGHT})) AS endings")
        return updates, text
