# SPDX-License-Identifier: Apache-2.0
"""The shared library, its errors, and the conversion of arguments."""
import contextlib
import ctypes as ct
import importlib
import math
import operator
import os
import threading
from collections.abc import Callable, Generator, Iterable
from datetime import datetime, timedelta, timezone
from typing import Any, ClassVar, TypeVar

from . import _native as c

Bytes = bytes | bytearray | memoryview
Path = str | bytes | os.PathLike[str] | os.PathLike[bytes]
Progress = Callable[[int, int], object]
Struct = TypeVar("Struct", bound=ct.Structure)

FOREVER = 0xFFFFFFFF  # milliseconds
EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_SONAME = f"libkiln.so.{c.KILN_VERSION_MAJOR}"


def share_openssl() -> None:
    """Load Python's OpenSSL before kiln loads the system's.

    A process has only the one that is loaded first.  kiln runs with any of version 3, but the
    packages of an environment such as conda's need theirs, and would fail to import.
    A wheel's own copy has another name, so it is in nobody's way.
    """
    if os.path.exists(os.path.join(os.path.dirname(__file__), "kiln-libcrypto.so.3")):
        return
    with contextlib.suppress(ImportError):
        importlib.import_module("_ssl")


class Library(ct.CDLL):
    """libkiln.  The functions of kiln's other libraries are added at their first use."""

    def __getattr__(self, name: str) -> Any:
        if name not in c.OPTIONAL:
            return super().__getattr__(name)
        self.load_sibling(_sibling_of(name))
        return vars(self)[name]

    def declare(self, source: ct.CDLL, names: Iterable[str]) -> None:
        for name in names:
            function = source[name]
            function.restype, function.argtypes = c.PROTOTYPES[name]
            setattr(self, name, function)

    def load_sibling(self, sibling: str) -> None:
        """Add the functions of a library such as "libkiln-sql", from the folder of libkiln."""
        file = _SONAME.replace("libkiln", sibling)
        beside = os.path.join(library_folder, file)
        if sibling != "libkiln-sql":
            share_openssl()
        try:
            self.declare(ct.CDLL(beside if os.path.exists(beside) else file),
                         (name for name in c.OPTIONAL if _sibling_of(name) == sibling))
        except (OSError, AttributeError) as error:
            raise UnsupportedError(f"cannot load {sibling}, which must come from the same build "
                                   f"as libkiln: {error}") from error


def _sibling_of(function: str) -> str:
    area = function.split("_")[1]
    return f"libkiln-{area if area in ('client', 'sql') else 'cluster'}"


def _library_name() -> str:
    """A path has its links resolved, because a library finds the others in its own folder."""
    beside = os.path.join(os.path.dirname(__file__), _SONAME)  # in a wheel; or a link
    name = os.environ.get("KILN_LIBRARY") or (beside if os.path.exists(beside) else _SONAME)
    return os.path.realpath(name) if os.sep in name else name


def _load(name: str) -> Library:
    """If the process already has an engine, the other libraries will use it, and so must we."""
    try:
        try:
            library = Library(_SONAME, os.RTLD_NOLOAD)
        except OSError:
            library = Library(name)
        library.declare(library, c.PROTOTYPES.keys() - c.OPTIONAL)
    except (OSError, AttributeError) as error:
        raise ImportError(f"cannot load {name}: {error}. Install the missing library, "
                          "or set KILN_LIBRARY to the path of libkiln.so") from error
    return library


_name = _library_name()
library_folder = os.path.dirname(_name)
lib = _load(_name)


class Error(Exception):
    """The base of kiln's errors; the message comes from the library.

    `status` is the number of the kiln_status, `os_errno` the operating system's error or 0.
    """
    status: ClassVar[int] = -1
    os_errno = 0
    __module__ = "kiln"

    def __init_subclass__(cls) -> None:
        if cls.__module__ == __name__:
            cls.__module__ = "kiln"  # as tracebacks show it


class NotFoundError(Error, KeyError):
    """There is no such database, collection, key, record or definition."""
    status = c.KILN_NOTFOUND
    __str__ = Exception.__str__  # that of KeyError puts the message in quotes


class ExistsError(Error):
    """The database, key or record already exists, or a unique index is violated."""
    status = c.KILN_EXISTS


class InvalidError(Error, ValueError):
    """An argument is wrong."""
    status = c.KILN_INVALID


class NoMemoryError(Error, MemoryError):
    """Memory, address space or file descriptors are used up."""
    status = c.KILN_NOMEM


class DiskError(Error):
    """The operating system reported an error."""
    status = c.KILN_IO


class NoSpaceError(Error):
    """The disk is full, or a limit of the database is reached."""
    status = c.KILN_NOSPACE


class CorruptError(Error):
    """Bytes on disk are not what was written."""
    status = c.KILN_CORRUPT


class InUseError(Error):
    """The database is already open, in this process or another; see `shared` of open()."""
    status = c.KILN_INUSE


class ForeignError(Error):
    """A file is not kiln's, or is of another database."""
    status = c.KILN_FOREIGN


class VersionError(Error):
    """A file was written by a version that this one cannot read."""
    status = c.KILN_VERSION


class ReadOnlyError(Error):
    """The database or the transaction is read-only."""
    status = c.KILN_READONLY


class TimedOutError(Error):
    """A wait, such as that for the writer lock, timed out."""
    status = c.KILN_TIMEOUT


class TooBigError(Error, ValueError):
    """A key, value or record is beyond its limit."""
    status = c.KILN_TOOBIG


class StateError(Error):
    """The call is not legal now: its transaction has ended, for example."""
    status = c.KILN_STATE


class FailedError(Error):
    """A write error was final: close the database and open it again."""
    status = c.KILN_FAILED


class CanceledError(Error):
    """The call was stopped, because the database is being closed."""
    status = c.KILN_CANCELED


class UnsupportedError(Error):
    """This system does not support it."""
    status = c.KILN_UNSUPPORTED


class ConstraintError(Error):
    """A record lacks a required field, or a value has the wrong type."""
    status = c.KILN_CONSTRAINT


class ConflictError(Error):
    """The stored value or version is not the one that the caller expected."""
    status = c.KILN_CONFLICT


class NotLeaderError(Error):
    """Another node leads the database, and nothing was committed.  The message names the leader."""
    status = c.KILN_NOT_LEADER


class InDoubtError(Error):
    """A replicated commit may or may not take effect: pass `token` to took_effect()."""
    status = c.KILN_IN_DOUBT
    token: tuple[int, int] | None = None


class BadSecretError(Error):
    """The key or passphrase is wrong or missing.  Nothing has changed."""
    status = c.KILN_BAD_SECRET


class GapError(Error):
    """The change feed no longer has all changes after the position.  Begin with a snapshot."""
    status = c.KILN_GAP


class InternalError(Error):
    """A bug of kiln has ended the statement or request, which has had no effect."""
    status = c.KILN_INTERNAL


_ERRORS = {kind.status: kind for kind in Error.__subclasses__()}


def error_of(status: int) -> type[Error]:
    return _ERRORS.get(status, Error)


def decode(text: bytes | None) -> str:
    return (text or b"").decode(errors="surrogateescape")


def check(status: int) -> None:
    """Raise the error of the call that has just returned `status` in this thread, if any."""
    if status == c.KILN_OK:
        return
    interrupts.raise_pending()
    last = c.kiln_error.from_address(lib.kiln_error_last())
    kind = error_of(status)
    if last.status != status:  # a finalizer or a signal handler has called kiln since
        raise kind(decode(lib.kiln_status_text(status)))
    text = (last.text or b"").decode(errors="replace")
    if status == c.KILN_INUSE:
        text = text.replace("with KILN_SHARED", "with shared=True")
    error = kind(text)
    error.os_errno = last.os_errno
    raise error


def found(status: int) -> bool:
    if status == c.KILN_NOTFOUND:
        return False
    check(status)
    return True


def number(function: Any, *arguments: object, kind: Any = ct.c_uint64) -> int:
    """Call a function whose last parameter receives a number, and return that."""
    out = kind()
    check(function(*arguments, ct.byref(out)))
    return int(out.value)


def sized(kind: type[Struct], /, **members: object) -> Struct:
    return kind(size=ct.sizeof(kind), **members)


def as_bytes(data: Bytes) -> bytes:
    """Bytes that no other thread can change or move while the library looks at them."""
    if type(data) is bytes:
        return data
    try:
        return memoryview(data).tobytes()
    except TypeError:
        raise TypeError(f"expected bytes, not {type(data).__name__}") from None


def address(data: bytes) -> int:
    return ct.c_void_p.from_buffer(ct.c_char_p(data)).value or 0


class Slice(c.kiln_slice):
    """A kiln_slice that keeps its bytes alive; None is NULL."""

    def __init__(self, data: Bytes | None) -> None:
        self.kept = b"" if data is None else as_bytes(data)
        super().__init__(None if data is None else address(self.kept), len(self.kept))


def as_name(name: str) -> bytes:
    try:
        encoded = str.encode(name, errors="surrogateescape")
    except TypeError:
        raise TypeError(f"a name must be a str, not {type(name).__name__}") from None
    if b"\0" in encoded:
        raise InvalidError("a name, path or password must not contain a zero byte")
    return encoded


def as_path(path: Path | None) -> bytes | None:
    return None if path is None else as_name(decode(os.fsencode(path)))


def unsigned(value: int, bits: int = 64) -> int:
    """ctypes cuts numbers that do not fit without a word, so each passes here or in signed()."""
    value = operator.index(value)
    if not 0 <= value < 1 << bits:
        raise OverflowError(f"{value} does not fit in an unsigned {bits}-bit integer")
    return value


def signed(value: int) -> int:
    value = operator.index(value)
    if not -1 << 63 <= value < 1 << 63:
        raise OverflowError(f"{value} does not fit in a signed 64-bit integer")
    return value


def milliseconds(seconds: float | None) -> int:
    if seconds is None:
        return FOREVER
    if not seconds >= 0:
        raise InvalidError(f"a timeout must be zero or more seconds, not {seconds}")
    return math.ceil(min(seconds * 1000, FOREVER))


def microseconds(moment: datetime | int) -> int:
    if not isinstance(moment, datetime):
        return signed(moment)
    if moment.utcoffset() is None:
        raise InvalidError(f"the datetime {moment} has no time zone; set its tzinfo")
    return (moment - EPOCH) // timedelta(microseconds=1)


def as_datetime(count: int) -> datetime | int:
    """Outside of the years 1 to 9999, which datetime cannot hold, it stays microseconds."""
    try:
        return EPOCH + timedelta(microseconds=count)
    except OverflowError:
        return count


class Callbacks:
    """The callbacks of one call.  The first exception in any cancels it, and check() raises that.

    No exception may reach ctypes, which would print it and hand the library an undefined answer.
    A plain function cannot promise that: a signal that came while the library worked raises its
    KeyboardInterrupt on entry, before any `try`.  A generator can, for it is resumed inside of its
    `try`.  So the callback is a class that is made without running Python code and only keeps the
    arguments, and the generator runs when ctypes converts that object to the integer answer.
    """

    def __init__(self) -> None:
        self.error: BaseException | None = None

    def wrap(self, prototype: Any, function: Callable[..., object]) -> Any:
        """A C function of this type that passes all arguments but the context to `function`."""
        arguments = type("Arguments", (BaseException,), {})
        self._last = arguments, function
        self.restart()
        return ct.cast(ct.CFUNCTYPE(ct.c_int, *prototype._argtypes_)(arguments), prototype)

    def restart(self) -> None:
        """Make the last wrapped function usable again after an exception."""
        arguments, function = self._last
        server = self._serve(function)
        next(server)
        setattr(arguments, "__index__", property(server.send))

    def _serve(self, function: Callable[..., object]) -> Generator[Callable[[], int], Any, None]:
        go_on, cancel = c.KILN_OK.__int__, c.KILN_CANCELED.__int__
        try:
            while True:
                arguments = yield go_on
                if self.error is not None:
                    break
                function(*arguments.args[1:])
        except GeneratorExit:
            return
        except BaseException as error:
            self.error = error
        while True:
            yield cancel

    def check(self, status: int) -> None:
        try:
            if self.error is not None:
                raise self.error
        finally:
            self.error = None
        check(status)


class Interrupts:
    """Runs the main thread's signal handlers inside the library's long calls (kiln_runtime(3)).

    The interrupt callback only calls `poll`.  Entering Python runs the pending handlers, and an
    exception in one, such as KeyboardInterrupt, cancels the call.
    """

    def __init__(self) -> None:
        self._thread = 0  # the native id of the thread that has the callback
        self._callbacks = Callbacks()
        self._function: Any = None
        self.poll: Callable[[], None] = lambda: None  # may raise, to cancel the call
        self.set_callback: Callable[[Any], None]  # from _accelerate.py

    def start(self) -> bool:
        """Called before a long call.  On other threads than the main one it only returns False."""
        thread = threading.get_native_id()
        if thread != self._thread and (thread == os.getpid()
                                       or threading.current_thread() is threading.main_thread()):
            self._install()
            self._thread = thread
        return thread == self._thread

    def _install(self) -> None:
        callbacks = Callbacks()
        function = callbacks.wrap(c.kiln_interrupt_set_interrupted, lambda: self.poll())
        # The old callback must live until the library has the new one, whenever a signal raises.
        self._replaced = self._function, function
        self.set_callback(function)
        self._callbacks, self._function = callbacks, function

    def raise_pending(self) -> None:
        """Raise the exception that has canceled this thread's call, if there is one."""
        error = self._callbacks.error
        if error is not None and self._thread == threading.get_native_id():
            self._install()
            try:
                raise error
            finally:
                del error  # its traceback refers to this frame

    def stop(self) -> None:
        lib.kiln_interrupt_set(c.kiln_interrupt_set_interrupted(0), None)


interrupts = Interrupts()
