# SPDX-License-Identifier: Apache-2.0
"""Load the accelerator (accelerator.c), which is optional."""
import os
import sys
from collections.abc import Callable
from importlib.machinery import ExtensionFileLoader, ModuleSpec
from types import ModuleType
from typing import TYPE_CHECKING, Any, TypeVar, cast

from ._library import lib, library_folder

Method = TypeVar("Method", bound=Callable[..., Any])

_FILE = "_accelerator.abi3.so"
_INTERFACE_VERSION = 1  # as in accelerator.c


def _load() -> ModuleType | None:
    """An installed package contains the accelerator.  A build tree has it in libkiln's folder."""
    if sys.implementation.name != "cpython" or "t" in sys.abiflags:
        return None  # the stable ABI does not cover free-threaded builds
    for folder in filter(None, (os.path.dirname(__file__), library_folder)):
        name, path = "kiln._accelerator", os.path.join(folder, _FILE)
        loader = ExtensionFileLoader(name, path)
        try:
            module = loader.create_module(ModuleSpec(name, loader, origin=path))
            loader.exec_module(module)
        except ImportError:
            continue
        if module.INTERFACE_VERSION == _INTERFACE_VERSION:
            module.bind(lib.kiln_put, lib.kiln_get, lib.kiln_delete, lib.kiln_value_size)
            return module
    return None


accelerator = _load()

if TYPE_CHECKING or accelerator is None:
    class TxnFields:
        """The base class of TxnHandle.  The accelerator's version stores some attributes in C."""
else:
    TxnFields = accelerator.TxnFields


def accelerated(method: Method) -> Method:
    """Return the method's equivalent in C, or the method itself if there is no accelerator."""
    return method if accelerator is None else cast(Method, getattr(accelerator, method.__name__))
