# SPDX-License-Identifier: Apache-2.0
"""What PyInstaller cannot find by reading imports.  It calls this through an entry point."""
import ctypes as ct
import os
import pkgutil
import re

from .. import _accelerate, _library

_PACKAGE = os.path.dirname(os.path.dirname(__file__))
# PyInstaller asks ldd what a library is linked with.  Compression loads zstd at run time, and
# glibc's ldd fails on libkiln-cluster, which is an ELF filter.  libkiln-client brings OpenSSL.
_UNSEEN = ("libzstd.so.1", "libuv.so.1")


def hook_folders() -> list[str]:
    return [os.path.dirname(__file__)]


def modules() -> list[str]:
    """The package's modules.  Some are imported at their first use, by name, or from C."""
    found = [f"kiln.{each.name}" for each in pkgutil.iter_modules([_PACKAGE])]
    found += [f"kiln.django.{each.name}" for each in pkgutil.iter_modules([f"{_PACKAGE}/django"])]
    unwanted = re.compile(r"kiln\.(_pyinstaller|_sqlalchemy_provision|_accelerator|parquet_pyarrow"
                          r"|(lib)?kiln.*)")
    return [name for name in found if not unwanted.fullmatch(name)]


def _loaded_path(soname: str) -> str | None:
    """Where the dynamic loader finds a library."""
    class LinkMap(ct.Structure):
        _fields_ = [("address", ct.c_void_p), ("name", ct.c_char_p)]

    try:  # in glibc, the handle is the library's entry in the link map
        return os.fsdecode(LinkMap.from_address(ct.CDLL(soname)._handle).name)
    except OSError:
        return None


def binaries() -> list[tuple[str, str]]:
    """The libraries that kiln loads at run time, each with its folder in the bundle.

    PyInstaller adds the libraries that these are linked with.
    """
    engine = _loaded_path(_library._SONAME)
    assert engine is not None  # the package has loaded it
    folder = os.path.dirname(os.path.realpath(engine))
    names = [_library._SONAME.replace("libkiln", "libkiln" + part)
             for part in ("", "-sql", "-client", "-cluster")] + [_accelerate._FILE]
    places = [[os.path.join(each, name) for each in (_PACKAGE, folder)] for name in names]
    found = [(path, "kiln") for paths in places
             if (path := next(filter(os.path.exists, paths), None))]
    for soname in _UNSEEN:
        copy = os.path.join(folder, f"kiln-{soname}")  # a wheel has one
        if os.path.exists(copy):
            found.append((copy, "kiln"))
        elif path := _loaded_path(soname):
            found.append((path, "."))
    return found
