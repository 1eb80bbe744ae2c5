# SPDX-License-Identifier: Apache-2.0
"""Load the accelerator, the package's C module (accelerator.h)."""
import ctypes as ct
import os
import sys
from collections.abc import Callable
from datetime import datetime
from importlib.machinery import ExtensionFileLoader, ModuleSpec
from typing import Any, TypeVar, cast

from . import _library
from ._library import interrupts, lib, library_folder

Declared = TypeVar("Declared", bound=Callable[..., Any])

# The stable ABI does not cover free-threaded builds, which compile a module of their own.
_FILE = "_accelerator.free-threaded.so" if "t" in sys.abiflags else "_accelerator.abi3.so"
_INTERFACE_VERSION = 9  # as in accelerator.c
_problems: list[str] = []


def _load() -> Any:
    """An installed package contains the accelerator.  A build tree has it in libkiln's folder."""
    for folder in filter(None, (os.path.dirname(__file__), library_folder)):
        name, path = "kiln._accelerator", os.path.join(folder, _FILE)
        loader = ExtensionFileLoader(name, path)
        try:
            module = loader.create_module(ModuleSpec(name, loader, origin=path))
            loader.exec_module(module)
        except ImportError as error:
            _problems.append(str(error))
            continue
        if module.INTERFACE_VERSION == _INTERFACE_VERSION:
            module.bind_engine(lambda name: lib[name])
            return module
        _problems.append(f"{path} is from another version of kiln")
    return None


accelerator = _load()
if accelerator is None:
    raise ImportError(f"cannot load kiln's C module: {'; '.join(_problems)}. Install CPython's "
                      "headers (libpython3-dev), and build or install kiln again")
# Loading the module turns the GIL of a free-threaded build on, unless the user has forbidden that.
if not getattr(sys, "_is_gil_enabled", lambda: True)():
    raise ImportError("kiln's C module needs the GIL; run Python without PYTHON_GIL=0 or -X gil=0")
interrupts.set_callback = accelerator.interrupt_set
accelerator.bind_imports({**vars(_library), "c_void_p": ct.c_void_p, "datetime": datetime})


def accelerated(declared: Declared) -> Declared:
    """Return the accelerator's function or class of the same name."""
    return cast(Declared, getattr(accelerator, declared.__name__))
