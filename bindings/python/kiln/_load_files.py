# SPDX-License-Identifier: Apache-2.0
"""Passes paths and options to the loader of the kiln command, which knows and checks them."""
import ctypes as ct
import os
import sys
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from . import _native as c
from ._library import Callbacks, Path, as_path, error_of, interrupts, lib

Paths = Path | Iterable[Path]
LoadOption = bool | int | Path | None


class LoadProgress(NamedTuple):
    """A load passes over its files twice: it checks them, and then it stores their rows."""
    storing: bool
    bytes_done: int
    bytes_total: int
    records: int


class Loaded(NamedTuple):
    """The records that this call has stored, the rows in the file `rejects`, and the notes."""
    records: int
    rejected: int
    notes: list[str]


def _option_word(name: str, value: LoadOption) -> str:
    name = name.replace("_", "-")
    if value is True:
        return name
    if isinstance(value, int):
        return f"{name}={value}"
    if isinstance(value, (str, bytes, os.PathLike)):
        return f"{name}={os.fsdecode(value)}"
    raise TypeError(f"the option {name} cannot be a {type(value).__name__}")


def load_files(native: ct.c_void_p, call: c.kiln_client_call, container: bytes, paths: Paths,
               progress: Callable[[LoadProgress], object] | None,
               options: Mapping[str, LoadOption]) -> Loaded:
    words = [as_path(paths)] if isinstance(paths, (str, bytes, os.PathLike)) else [
        as_path(path) for path in paths]
    files = c.kiln_client_files(container=container, path_count=len(words))
    words += [as_path(_option_word(name, value)) for name, value in options.items()
              if value is not None and value is not False]
    array = (ct.c_char_p * len(words))(*words)
    files.words, files.word_count = ct.addressof(array), len(words)
    callbacks = Callbacks()
    if progress is not None:
        report = progress  # not None, also inside the lambda
        files.progress = callbacks.wrap(
            c.kiln_client_files_progress,
            lambda storing, *numbers: report(LoadProgress(bool(storing), *numbers)))
    os.environ.setdefault("KILN_WHEEL_PYTHON", sys.executable)  # its pyarrow reads Parquet
    interrupts.start()
    status = lib.kiln_client_load_files(native, ct.byref(call), ct.byref(files))
    interrupts.raise_pending()
    if callbacks.error is not None:
        raise callbacks.error
    text = files.text.decode(errors="replace")
    if status != c.KILN_OK:
        raise error_of(status)(text)
    return Loaded(files.records, files.rejected,
                  [line.removeprefix("note: ") for line in text.splitlines()])
