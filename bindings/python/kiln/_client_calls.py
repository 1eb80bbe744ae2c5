# SPDX-License-Identifier: Apache-2.0
"""Calls of libkiln-client, which is loaded at its first use: errors, replies and batches."""
import contextlib
import ctypes as ct
import functools
import os
from collections.abc import Iterator
from typing import Any

from . import _native as c
from ._accelerate import accelerator
from ._batch import Batch
from ._library import Error, error_of, interrupts, lib


@functools.cache
def load_client() -> None:
    """Load libkiln-client, for the accelerator too."""
    _ = lib.kiln_client_error  # the first use of a function loads its library
    library = ct.CDLL(f"libkiln-client.so.{c.KILN_VERSION_MAJOR}", os.RTLD_NOLOAD)
    accelerator.bind_client(lambda name: library[name])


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


def reply_error(status: int, message: str) -> Error:
    return error_of(status)(message)


def reply_value(reply: ct.c_void_p, texts: bool) -> Any:
    """None for a NULL pointer.  An error in the reply is returned, not raised."""
    return accelerator.reply(reply, texts, reply_error)


def ask(function: Any, *arguments: object, texts: bool = False, partly: bool = False) -> Any:
    """Call a function whose last parameter receives a reply, and return that.

    texts: decode all strings except SQL blobs.  partly: an error is raised only without a reply.
    """
    out = ct.c_void_p()
    try:
        status = function(*arguments, ct.byref(out))
        check(c.KILN_OK if partly and out.value else status)
        return reply_value(out, texts)
    finally:
        lib.kiln_client_reply_free(out)


def transact(client: ct.c_void_p, function: Any, batch: Batch, call: c.kiln_client_call,
             partly: bool) -> Any:
    """The replies of a batch.  partly: an error is raised only without them."""
    load_client()
    status, replies = accelerator.transact(client, function, batch._operations, call, reply_error)
    check(c.KILN_OK if partly and replies is not None else status)
    return replies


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
