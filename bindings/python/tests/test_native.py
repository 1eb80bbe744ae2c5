# SPDX-License-Identifier: Apache-2.0
"""The declarations for ctypes are those of the headers, as a compiler sees them."""
import ctypes as ct
import os
import re
import struct
import subprocess
import tomllib
import unittest
from array import array
from pathlib import Path

import kiln
from kiln import _collections, _native, _sql

PACKAGE = Path(__file__).resolve().parents[1]

# It is C++ because templates can take a prototype apart.  Each type is printed as shape() does it.
PROGRAM = r"""
#include <internal/kiln_arrow.h>
#include <internal/kiln_client_frontend.h>
#include <internal/kiln_frontend.h>
#include <internal/kiln_inference.h>
#include <internal/kiln_shelf.h>
#include <internal/kiln_sql_frontend.h>
#include <kiln_cluster.h>
#include <kiln_expiry.h>
#include <kiln_feed.h>
#include <iostream>
#include <string>
#include <type_traits>
using namespace std;
template <class T> string shape();
template <class R, class... A> string call(R (*)(A...)) {
    return "(" + (shape<R>() + ... + ("," + shape<A>())) + ")";
}
template <class T> string shape() {
    if constexpr (is_void_v<T>) return "void";
    else if constexpr (is_function_v<remove_pointer_t<T>>) return call(T());
    else if constexpr (is_same_v<T, const char *>) return "text";
    else if constexpr (is_pointer_v<T>) return "pointer";
    else if constexpr (is_array_v<T>) return to_string(extent_v<T>) + "*" +
                                             shape<remove_extent_t<T>>();
    else return (is_class_v<T> ? "struct" : is_same_v<T, bool> ? "bool"
                 : is_same_v<T, char> ? "char" : is_floating_point_v<T> ? "real"
                 : is_unsigned_v<T> ? "unsigned" : "signed") + to_string(sizeof(T));
}
int main() {
%s
}
"""


def shape(kind):
    if kind is None:
        return "void"
    if issubclass(kind, ct.Array):
        return f"{kind._length_}*{shape(kind._type_)}"
    if issubclass(kind, ct.Structure):
        return f"struct{ct.sizeof(kind)}"
    if hasattr(kind, "_argtypes_"):
        return call(kind._restype_, kind._argtypes_)
    code = kind._type_
    word = {"?": "bool", "c": "char", "d": "real"}.get(code, "un" * code.isupper() + "signed")
    return {"z": "text", "P": "pointer"}.get(code, f"{word}{ct.sizeof(kind)}")


def call(result, parameters):
    return "(" + ",".join(map(shape, [result, *parameters])) + ")"


def claims():
    """Expressions of C++, and what the package takes them for."""
    yield "sizeof(kiln_datum)", _sql._DATUM.size
    yield "offsetof(kiln_datum, size)", struct.calcsize("I")
    yield "offsetof(kiln_datum, integer)", struct.calcsize("II")
    for name, (result, parameters) in _native.PROTOTYPES.items():
        yield f"shape<decltype(&{name})>()", call(result, parameters)
    for name, value in vars(_native).items():
        if name.startswith("KILN_"):
            yield name, value
        elif hasattr(value, "_fields_"):
            yield f"sizeof({name})", ct.sizeof(value)
            for member, kind in value._fields_:
                yield f"offsetof({name}, {member})", getattr(value, member).offset
                yield f"shape<decltype({name}::{member})>()", shape(kind)


class Native(unittest.TestCase):
    def test_the_compiler_agrees(self):
        expected = dict(claims())
        self.assertGreater(len(expected), 500)
        Path("shapes.cc").write_text(PROGRAM % "\n".join(f"cout << {claim} << '\\n';"
                                                         for claim in expected))
        plain = {name: value for name, value in os.environ.items() if name != "LD_PRELOAD"}
        subprocess.run([os.environ.get("KILN_CXX", "g++"), "-std=c++23", "-o", "shapes", "-I",
                        PACKAGE.parents[1] / "include", "shapes.cc"], check=True, env=plain)
        lines = subprocess.check_output(["./shapes"], text=True, env=plain).splitlines()
        wrong = {claim: (line, value) for (claim, value), line
                 in zip(expected.items(), lines, strict=True) if line != str(value)}
        self.assertEqual(wrong, {}, "run bindings/python/generate.py")

    def test_every_name_in_use_is_declared(self):
        code = "".join(path.read_text() for path in (PACKAGE / "kiln").glob("*.py"))
        self.assertEqual(set(re.findall(r"\blib\.(\w+)", code)), set(_native.PROTOTYPES))
        self.assertLessEqual(set(re.findall(r"\bc\.(\w+)", code)), set(vars(_native)))

    def test_the_version_is_that_of_the_library(self):
        project = tomllib.loads((PACKAGE / "pyproject.toml").read_text())["project"]
        self.assertEqual(project["version"], kiln.__version__)
