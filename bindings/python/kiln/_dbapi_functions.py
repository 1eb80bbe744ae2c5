# SPDX-License-Identifier: Apache-2.0
"""Python functions, aggregates and collations, on the SQLite connection of a local session."""
import ctypes as ct
import functools
import os
import sqlite3
import weakref
from collections.abc import Callable, Generator
from typing import Any

from . import _native as c
from ._dbapi_local import LocalSession
from ._dbapi_session import Value, datum
from ._library import as_name, decode, lib

_P, _INT, _TEXT = ct.c_void_p, ct.c_int, ct.c_char_p
_PROTOTYPES: dict[str, tuple[Any, ...]] = {  # the result, and then the arguments
    "libversion": (_TEXT,), "limit": (_INT, _P, _INT, _INT), "total_changes64": (ct.c_int64, _P),
    "errmsg": (_TEXT, _P), "user_data": (_P, _P), "aggregate_context": (_P, _P, _INT),
    "create_function": (_INT, _P, _TEXT, _INT, _INT, _P, _P, _P, _P),
    "create_window_function": (_INT, _P, _TEXT, _INT, _INT, _P, _P, _P, _P, _P, _P),
    "create_collation": (_INT, _P, _TEXT, _INT, _P, _P),
    "value_type": (_INT, _P), "value_int64": (ct.c_int64, _P), "value_double": (ct.c_double, _P),
    "value_text": (_P, _P), "value_blob": (_P, _P), "value_bytes": (_INT, _P),
    "result_int64": (None, _P, ct.c_int64), "result_double": (None, _P, ct.c_double),
    "result_text64": (None, _P, _TEXT, ct.c_uint64, _P, ct.c_ubyte),
    "result_blob64": (None, _P, _TEXT, ct.c_uint64, _P), "result_error": (None, _P, _TEXT, _INT)}
_UTF8, _DETERMINISTIC, _TRANSIENT = 1, 0x800, -1
_INTEGER, _FLOAT, _STRING, _BLOB = 1, 2, 3, 4
_WITH_VALUES = ct.CFUNCTYPE(_INT, _P, _INT, ct.POINTER(_P))
_WITHOUT_VALUES = ct.CFUNCTYPE(_INT, _P)
_CALLBACKS = {"call": _WITH_VALUES, "step": _WITH_VALUES, "inverse": _WITH_VALUES,
              "value": _WITHOUT_VALUES, "finalize": _WITHOUT_VALUES,
              "compare": ct.CFUNCTYPE(_INT, _P, _INT, _P, _INT, _P)}
# kiln evaluates these itself, so a replacement would apply only under some query plans.
_OWN_FUNCTIONS, _OWN_COLLATIONS = {"like", "glob", "match", "count"}, {"binary", "nocase", "rtrim"}


class _Sqlite:
    """The SQLite that libkiln-sql calls.  Python's module sqlite3 may contain another one."""

    def __init__(self) -> None:
        _ = lib.kiln_sql_open  # the first use of a function loads its library
        library = ct.CDLL(None)  # the dynamic loader also looks here first
        if not hasattr(library, "sqlite3_libversion"):
            library = ct.CDLL(f"libkiln-sql.so.{c.KILN_VERSION_MAJOR}", os.RTLD_NOLOAD)
        for name, (result, *arguments) in _PROTOTYPES.items():
            function = library[f"sqlite3_{name}"]
            function.restype, function.argtypes = result, arguments
            setattr(self, name, function)


sqlite: Any = _Sqlite()


def _argument(value: int) -> Value:
    kind = sqlite.value_type(value)
    if kind == _INTEGER:
        return int(sqlite.value_int64(value))
    if kind == _FLOAT:
        return float(sqlite.value_double(value))
    if kind == _STRING:
        return ct.string_at(sqlite.value_text(value), sqlite.value_bytes(value)).decode()
    if kind == _BLOB:
        return ct.string_at(sqlite.value_blob(value), sqlite.value_bytes(value))
    return None


def _return(context: int, result: object) -> None:
    kind, value = datum(result)
    if isinstance(value, bytes) and kind == c.KILN_TEXT:
        sqlite.result_text64(context, value, len(value), _TRANSIENT, _UTF8)
    elif isinstance(value, bytes):
        sqlite.result_blob64(context, value, len(value), _TRANSIENT)
    elif kind != 0:
        (sqlite.result_int64 if kind == c.KILN_INT else sqlite.result_double)(context, value)


class Functions:
    """What one session has registered.  SQLite's user data is a position in `_entries`, from 1."""

    def __init__(self, session: LocalSession) -> None:
        self._session = weakref.ref(session)
        self._entries: list[Any] = [None]
        self._positions: dict[object, int] = {}
        self._instances: dict[int, Any] = {}  # of aggregates, by the address of their context
        self._callback = functools.cache(self._new_callback)

    def _new_callback(self, method: str) -> Any:
        """An exception must not reach ctypes, which would let the function return NULL.

        A signal handler can raise one on entry to a Python function, before any `try`.  So, as in
        _library.Callbacks, the callback is a class whose methods are built in.  One stores the
        arguments, and the other resumes a generator inside its `try`.
        """
        slot = BaseException()
        server = self._serve(method, slot)
        next(server)
        return _CALLBACKS[method](type("Call", (), {
            "__init__": slot.__init__, "__index__": server.__next__}))  # type: ignore[misc]

    def _serve(self, method: str, slot: BaseException) -> Generator[int, None, None]:
        run: Callable[..., int | None] = getattr(self, f"_{method}")
        while True:
            try:
                yield 0
                while True:
                    yield run(*slot.args) or 0
            except GeneratorExit:
                return
            except BaseException as error:
                self._fail(method, slot.args[0], error)

    def _fail(self, method: str, context: int, error: BaseException) -> None:
        session = self._session()
        if method != "compare":
            text = ("user-defined function raised exception" if method == "call"
                    else f"user-defined aggregate's '{method}' method raised error")
            sqlite.result_error(context, text.encode(), -1)
        elif session is not None:
            session.interrupt()
        if session is not None:
            session.callback_error = session.callback_error or error

    def _call(self, context: int, count: int, values: Any) -> None:
        function = self._entries[sqlite.user_data(context)]
        _return(context, function(*[_argument(value) for value in values[:count]]))

    def _instance(self, context: int) -> Any:
        key = sqlite.aggregate_context(context, 1)
        if key is None:
            raise MemoryError
        if key not in self._instances:
            self._instances[key] = self._entries[sqlite.user_data(context)]()
        return self._instances[key]

    def _step(self, context: int, count: int, values: Any) -> None:
        self._instance(context).step(*[_argument(value) for value in values[:count]])

    def _inverse(self, context: int, count: int, values: Any) -> None:
        self._instance(context).inverse(*[_argument(value) for value in values[:count]])

    def _value(self, context: int) -> None:
        _return(context, self._instance(context).value())

    def _finalize(self, context: int) -> None:
        """As in the module sqlite3, an aggregate of no rows is NULL."""
        instance = self._instances.pop(sqlite.aggregate_context(context, 0), None)
        if instance is not None:
            _return(context, instance.finalize())

    def _compare(self, position: int, left_size: int, left: int, right_size: int,
                 right: int) -> int:
        order = self._entries[position](ct.string_at(left, left_size).decode(),
                                        ct.string_at(right, right_size).decode())
        return int(order > 0) - int(order < 0)

    def _register(self, key: object, entry: object, create: Callable[[int, int], int]) -> None:
        def run(connection: int) -> None:
            position = self._positions.setdefault(key, len(self._entries))
            if position == len(self._entries):
                self._entries.append(None)
            if code := create(connection, position):
                reason = ("the name or the number of arguments is invalid"
                          if code == sqlite3.SQLITE_MISUSE else decode(sqlite.errmsg(connection)))
                raise sqlite3.OperationalError(f"cannot register it: {reason}")
            self._entries[position] = entry

        session = self._session()
        assert session is not None
        session.call(run)

    def add_function(self, kind: str, name: str, count: int, entry: object,
                     deterministic: bool = False) -> None:
        """`kind` is "function", "aggregate" or "window".  An entry of None removes it."""
        if name.lower() in _OWN_FUNCTIONS or name.lower().startswith("kiln_"):
            raise sqlite3.NotSupportedError(f"cannot replace {name}(), which kiln evaluates itself")
        methods = {"function": ("call", None, None), "aggregate": (None, "step", "finalize"),
                   "window": ("step", "finalize", "value", "inverse", None)}[kind]
        callbacks = [self._callback(method) if method and entry is not None else None
                     for method in methods]
        create = sqlite.create_window_function if kind == "window" else sqlite.create_function
        flags = _UTF8 | (_DETERMINISTIC if deterministic else 0)
        self._register((name.lower(), count), entry, lambda connection, position: int(create(
            connection, as_name(name), max(min(count, 1 << 16), -2), flags, position, *callbacks)))

    def add_collation(self, name: str, entry: object) -> None:
        if entry is not None and not callable(entry):
            raise TypeError("parameter must be callable")
        if (name.lower() in _OWN_COLLATIONS or name.lower().startswith("kiln_")
                or lib.kiln_transform_find(as_name(name), ct.byref(ct.c_uint32())) == c.KILN_OK):
            raise sqlite3.NotSupportedError(
                f"cannot replace the collation {name}, which kiln's indexes use")
        callback = None if entry is None else self._callback("compare")
        self._register(name.lower(), entry, lambda connection, position: int(
            sqlite.create_collation(connection, as_name(name), _UTF8, position, callback)))
