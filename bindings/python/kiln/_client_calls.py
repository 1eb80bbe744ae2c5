# SPDX-License-Identifier: Apache-2.0
"""Calls of libkiln-client, which is loaded at its first use: errors, replies and batches."""
import contextlib
import ctypes as ct
from collections.abc import Iterator
from typing import Any

from . import _native as c
from ._batch import Batch
from ._library import Error, decode, error_of, interrupts, lib


def _failure(status: int) -> Error | None:
    """The error of the call that has just returned.  A signal handler's exception is raised."""
    error = None
    if status != c.KILN_OK:
        last = c.kiln_error.from_address(lib.kiln_client_error())
        error = error_of(status)((last.text or b"").decode(errors="replace"))
        error.os_errno = last.os_errno
    interrupts.raise_pending()
    return error


def check(status: int) -> None:
    if (error := _failure(status)) is not None:
        try:
            raise error
        finally:
            del error  # its traceback refers to this frame, and so to the caller's handles


def _value(address: int, texts: bool) -> Any:
    reply = c.kiln_reply.from_address(address)
    kind = reply.type
    if kind in (c.KILN_REPLY_ARRAY, c.KILN_REPLY_MAP):
        first, size = reply.elements or 0, ct.sizeof(reply)
        items = [_value(first + n * size, texts) for n in range(reply.count)]
        return items if kind == c.KILN_REPLY_ARRAY else {
            name if texts else name.decode(): item for name, item in zip(items[::2], items[1::2])}
    if kind == c.KILN_REPLY_NULL:
        return None
    if kind in (c.KILN_REPLY_INT, c.KILN_REPLY_DOUBLE):
        return reply.integer if kind == c.KILN_REPLY_INT else reply.real
    data = ct.string_at(ct.c_void_p.from_address(address + c.kiln_reply.data.offset), reply.size)
    if kind == c.KILN_REPLY_ERROR:
        return error_of(reply.status)(data.decode(errors="replace"))
    return decode(data) if texts and kind != c.KILN_REPLY_BLOB else data


def ask(function: Any, *arguments: object, texts: bool = False, partly: bool = False) -> Any:
    """Call a function whose last parameter receives a reply, and return that.

    texts: decode all strings except SQL blobs.  partly: an error is raised only without a reply.
    """
    out = ct.c_void_p()
    try:
        status = function(*arguments, ct.byref(out))
        check(c.KILN_OK if partly and out.value else status)
        return _value(out.value, texts) if out.value else None
    finally:
        lib.kiln_client_reply_free(out)


@contextlib.contextmanager
def native_batch(batch: Batch) -> Iterator[ct.c_void_p]:
    native = ct.c_void_p()
    try:
        check(lib.kiln_client_batch_new(ct.byref(native)))
        words = [word for operation in batch._operations for word in operation]
        check(lib.kiln_client_batch_words(native, len(words), (ct.c_char_p * len(words))(*words),
                                          (ct.c_size_t * len(words))(*map(len, words))))
        yield native
    finally:
        lib.kiln_client_batch_free(native)
