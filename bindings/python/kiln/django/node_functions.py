# SPDX-License-Identifier: Apache-2.0
"""Plain SQL for the Python functions that Django registers on SQLite, for release 0.2.0.

A later node has the functions itself.  For that release, expand() replaces each call in a finished
statement.  A replacement may repeat an argument, and only the finished statement has the parameters
of all arguments, in every version of Django.

Django stores a date as `YYYY-MM-DD`, a time as `HH:MM:SS[.ffffff]`, a timestamp as both with a
space, and a duration as microseconds.  SQLite's date functions round to milliseconds, so they get
only whole seconds here.
"""
import re
from collections.abc import Callable, Sequence
from sqlite3 import DataError, NotSupportedError
from typing import Any

from .._sql import TOKEN

_TOKEN = re.compile(TOKEN.pattern + "|.", TOKEN.flags)
_TEXT_MAX = 1 << 20  # a node's limit; nested calls grow exponentially
_SECOND, _DAY = 10**6, 86400 * 10**6
_UTC = frozenset(("UTC", "Etc/UTC"))
_FIELDS = {"year": "Y", "month": "m", "day": "d", "hour": "H", "minute": "M", "second": "S"}
_TRUNCATIONS = {  # the modifiers of the date, and the format of the time
    "year": ("'start of year'", "00:00:00"), "month": ("'start of month'", "00:00:00"),
    "week": ("'-6 days', 'weekday 1'", "00:00:00"), "day": ("'+0 days'", "00:00:00"),
    "hour": ("'+0 days'", "%H:00:00"), "minute": ("'+0 days'", "%H:%M:00"),
    "second": ("'+0 days'", "%H:%M:%S")}


class _Argument(str):
    """Its SQL in parentheses.  `value` is that of a parameter, a text literal or NULL."""
    value: Any = ...


def _stamp(value: str) -> str:
    """A date or timestamp without its fraction, or NULL for any other value."""
    return f"CASE WHEN {value} || ' ' GLOB '????-??-?? *' THEN substr({value}, 1, 19) END"


def _on_first_day(time: str) -> str:
    return f"('1970-01-01 ' || {time})"


def _fraction(value: str) -> str:
    return f"CAST(round(('0' || substr({value}, 20, 7)) * {_SECOND}) AS INTEGER)"


def _microseconds(value: str) -> str:
    return f"(unixepoch({_stamp(value)}) * {_SECOND} + {_fraction(value)})"


def _fraction_text(microseconds: str) -> str:
    return f"replace(printf('.%06d', {microseconds}), '.000000', '')"


def _remainder(number: str, unit: int) -> str:
    """Never negative, unlike SQLite's operator."""
    return f"(({number} % {unit} + {unit}) % {unit})"


def _floor(number: str, unit: int) -> str:
    return f"(({number} - {_remainder(number, unit)}) / {unit})"


def _or_error(result: str, left: str, right: str, message: str) -> str:
    """SQLite has no function that raises an error, but it quotes a malformed JSON path."""
    return (f"coalesce({result}, json_extract('0', "
            f"iif({left} IS NULL OR {right} IS NULL, NULL, '{message}')))")


def _local(value: str, *zones: _Argument) -> str:
    """The value, if it needs no conversion from the second time zone to the first."""
    wanted, stored = [zone.value for zone in zones] or (None, None)
    if wanted is None or (wanted == stored and wanted is not ...) or {wanted, stored} <= _UTC:
        return value
    raise NotSupportedError(
        f"a node of an earlier release cannot convert times from {stored} to {wanted}; upgrade it, "
        "use the database's time zone, or compare the column with a range")


def _extract(kind: _Argument, value: str, *zones: _Argument) -> str:
    stamp = _stamp(_local(value, *zones))
    thursday = f"{stamp}, '-3 days', 'weekday 4'"  # it determines the ISO week
    return {**{name: f"strftime('%{letter}', {stamp}) + 0" for name, letter in _FIELDS.items()},
            "quarter": f"(strftime('%m', {stamp}) + 2) / 3",
            "week_day": f"strftime('%w', {stamp}) + 1",
            "iso_week_day": f"(strftime('%w', {stamp}) + 6) % 7 + 1",
            "week": f"(strftime('%j', {thursday}) + 6) / 7",
            "iso_year": f"strftime('%Y', {thursday}) + 0"}[kind.value]


def _truncate(kind: _Argument, stamp: str, form: str) -> str:
    """In `form`, {} stands for the time."""
    quarter = f"'start of month', -((strftime('%m', {stamp}) - 1) % 3) || ' months'", "00:00:00"
    modifiers, time = quarter if kind.value == "quarter" else _TRUNCATIONS[kind.value]
    return f"strftime('{form.format(time)}', {stamp}, {modifiers})"


def _truncate_time(kind: _Argument, value: str, *zones: _Argument) -> str:
    stamp = f"coalesce({_stamp(_local(value, *zones))}, {_stamp(_on_first_day(value))})"
    return _truncate(kind, stamp, "{}")


def _shift(value: str, sign: str, duration: str) -> str:
    """As in Python, a date moves by the duration's whole days."""
    step = f"({sign}{duration})"
    fraction = f"({_fraction(value)} + {_remainder(step, _SECOND)})"
    seconds = f"unixepoch({_stamp(value)}) + {_floor(step, _SECOND)} + {fraction} / {_SECOND}"
    return (f"CASE WHEN typeof({duration}) <> 'integer' THEN NULL WHEN length({value}) = 10 "
            f"THEN date({value}, ({sign}{_floor(duration, _DAY)}) || ' days') "
            f"ELSE datetime({seconds}, 'unixepoch') "
            f"|| {_fraction_text(f'{fraction} % {_SECOND}')} END")


def _duration_arithmetic(operator: _Argument, left: _Argument, right: _Argument) -> str:
    result = {"*": f"{left} * {right}", "/": f"{left} * 1.0 / {right}",
              "+": _shift(left, "+", right), "-": _shift(left, "-", right)}[operator.value]
    if operator.value == "+" and not isinstance(right.value, int):
        result = f"coalesce({result}, {_shift(right, '+', left)})"
    return _or_error(result, left, right, "a duration has an invalid operand or result")


_EXPANSIONS: dict[str, Callable[..., str]] = {
    "django_date_extract": _extract,
    "django_datetime_extract": _extract,
    "django_time_extract": lambda kind, time: _extract(kind, _on_first_day(time)),
    "django_date_trunc": lambda kind, *value: _truncate(kind, _stamp(_local(*value)), "%Y-%m-%d"),
    "django_datetime_trunc":
        lambda kind, *value: _truncate(kind, _stamp(_local(*value)), "%Y-%m-%d {}"),
    "django_time_trunc": _truncate_time,
    "django_datetime_cast_date": lambda *value: f"date({_stamp(_local(*value))})",
    "django_datetime_cast_time":
        lambda *value: f"time({_stamp(_local(*value))}) || {_fraction_text(_fraction(value[0]))}",
    "django_timestamp_diff": lambda left, right: f"{_microseconds(left)} - {_microseconds(right)}",
    "django_time_diff": lambda left, right:
        f"{_microseconds(_on_first_day(left))} - {_microseconds(_on_first_day(right))}",
    "django_format_dtdelta": _duration_arithmetic,
    "BITXOR": lambda left, right: f"({left} | {right}) - ({left} & {right})",
    "RAND": lambda: f"(random() & {2**53 - 1}) / {2**53}.0"}
_ANY_CALL = re.compile(rf"\b(?:{'|'.join(_EXPANSIONS)})\(")


def _argument(sql: str, parameters: Sequence[object]) -> _Argument:
    argument = _Argument(f"({sql})")
    if re.fullmatch(r"\?\d+", sql) and int(sql[1:]) <= len(parameters):
        argument.value = parameters[int(sql[1:]) - 1]
    elif re.fullmatch("'[^']*'|NULL", sql):
        argument.value = None if sql == "NULL" else sql[1:-1]
    return argument


def _replace_calls(tokens: list[str], parameters: Sequence[object]) -> str:
    frames: list[tuple[str, list[list[str]]]] = [("", [[]])]  # for each open parenthesis
    for token in tokens:
        name, items = frames[-1]
        if token == "(":
            is_call = bool(items[-1]) and items[-1][-1] in _EXPANSIONS
            frames.append((items[-1].pop() if is_call else "", [[]]))
        elif token == "," and name:
            items.append([])
        elif token == ")" and len(frames) > 1:
            frames.pop()
            texts = ["".join(item) for item in items]
            if name:
                texts = [_expansion(name, [_argument(text.strip(), parameters)
                                           for text in texts if text])]
            frames[-1][1][-1].append(f"({texts[0]})")
        else:
            items[-1].append(token)
    if len(frames) > 1:
        return "".join(tokens)  # SQLite reports the unclosed parenthesis
    return "".join(frames[0][1][0])


def _expansion(name: str, arguments: list[_Argument]) -> str:
    try:
        sql = _EXPANSIONS[name](*arguments)
    except (KeyError, TypeError, ValueError):
        raise NotSupportedError(f"a node cannot run {name}() with these arguments") from None
    if len(sql) > _TEXT_MAX:
        raise DataError(f"{name}() is nested too deeply for a node: its SQL exceeds 1 MiB")
    return sql


def has_call(sql: str) -> bool:
    return _ANY_CALL.search(sql) is not None


def expand(sql: str, parameters: Sequence[object]) -> tuple[str, Sequence[object]]:
    """The statement, whose parameters are `?`, without the calls; and the values that it needs."""
    if not has_call(sql):
        return sql, parameters
    tokens, count = [token[0] for token in _TOKEN.finditer(sql)], 0
    for index, token in enumerate(tokens):
        if token == "?":
            count += 1
            tokens[index] = f"?{count}"
    if count != len(parameters):
        return sql, parameters  # it fails, with the usual message
    sql = _replace_calls(tokens, parameters)
    return sql, parameters[:max(int(token[1] or 0) for token in _TOKEN.finditer(sql))]
