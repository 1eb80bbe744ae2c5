#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Write kiln/_native.py anew from the headers: python3 bindings/python/generate.py

It declares the constants, structs and functions that the package names as `c.NAME` or `lib.NAME`.
tests/test_native.py has a compiler judge the result.
"""
import re
import textwrap
from pathlib import Path

HERE = Path(__file__).resolve().parent
SCALARS = {
    "void": "None", "bool": "ct.c_bool", "char": "ct.c_char", "int": "ct.c_int",
    "double": "ct.c_double", "size_t": "ct.c_size_t", "uint8_t": "ct.c_uint8",
    "uint32_t": "ct.c_uint32", "uint64_t": "ct.c_uint64", "int64_t": "ct.c_int64",
}
TOP = '''# SPDX-License-Identifier: Apache-2.0
"""The C interface in terms of ctypes.  Written by generate.py from the headers: do not edit."""
import ctypes as ct
from typing import Any
'''


def wrapped(line):
    indent = " " * (len(line) - len(line.lstrip()) + 4)
    return textwrap.fill(line, 100, subsequent_indent=indent, break_long_words=False)


def split(text):
    """The parts of a list between those commas that are not in parentheses."""
    return [part.strip() for part in re.split(r",(?![^(]*\))", text) if part.strip() != "void"]


class Headers:
    def __init__(self, folder):
        text = "".join(path.read_text() for path in sorted(folder.rglob("*.h")))
        text = re.sub(r"/\*.*?\*/", "", text, flags=re.S)
        self.constants = dict(re.findall(
            r"#define (KILN_\w+) (?:\(\(\w+\))?(0x[0-9a-f]+|\d+)u?\)? *\n", text))
        text = " ".join(re.sub(r"(?m)^#.*", "", text).split())
        for body in re.findall(r"enum \w* ?\{(.*?)\}", text):
            for place, member in enumerate(filter(None, split(body))):
                name, _, value = member.partition(" = ")
                self.constants[name] = value or str(place)
        self.types = SCALARS | {name: "ct.c_int" for name in re.findall(r"enum (\w+) \{", text)}
        for base, name in re.findall(r"typedef (\w+) (\w+);", text):
            self.types[name] = SCALARS[base]
        self.structs = dict(re.findall(r"typedef struct (\w+) \{(.*?)\}", text))
        self.functions = {name: (result, parameters) for result, name, parameters
                          in re.findall(r"KILN_API ([^;(]*?)(\w+)\(([^;]*)\);", text)}
        self.declared = {}  # structs and types of callbacks, each behind those that it needs

    def type(self, text):
        text = text.strip()
        if "*" in text:
            return "ct.c_char_p" if text == "const char *" else "ct.c_void_p"
        if text in self.structs and text not in self.declared:
            self.declare_struct(text)
        return text if text in self.structs else self.types[text]

    def variable(self, owner, text):
        """The name and the type of a parameter or member."""
        if callback := re.fullmatch(r"(.*?)\(\*(\w+)\)\((.*)\)", text):
            result, name, parameters = callback.groups()
            types = [self.type(result)] + [self.variable("", p)[1] for p in split(parameters)]
            alias = f"{owner}_{name}"
            self.declared[alias] = wrapped(f"{alias} = ct.CFUNCTYPE({', '.join(types)})")
            return name, alias
        base, name, sizes = re.fullmatch(r"(.*?)(\w+)((?:\[.*\])?)", text).groups()
        result = self.type(base)
        for size in reversed(re.findall(r"\[(.*?)\]", sizes)):
            terms = [self.constants.get(term, term) for term in size.split(" + ")]
            result += f" * {sum(map(int, terms))}"
        return name, result

    def declare_struct(self, name):
        lines = [f"class {name}(ct.Structure):", "    _fields_ = ["]
        for statement in self.structs[name].split(";")[:-1]:
            first, *others = split(statement)
            base = re.match(r"(const )?\w+", first)[0]
            for member in [first] + [f"{base} {other}" for other in others]:
                lines.append('        ("%s", %s),' % self.variable(name, member))
        self.declared[name] = "\n".join(lines + ["    ]"])

    def prototype(self, name):
        result, parameters = self.functions[name]
        types = [self.variable(name, parameter)[1] for parameter in split(parameters)]
        return wrapped(f'    "{name}": ({self.type(result)}, [{", ".join(types)}]),')


def main():
    headers, target = Headers(HERE.parents[1] / "include"), HERE / "kiln" / "_native.py"
    code = "".join(path.read_text() for path in target.parent.glob("*.py") if path != target)
    used = sorted(set(re.findall(r"\b(?:c|lib)\.(\w+)", code)))
    constants = [f"{name} = {headers.constants[name]}" for name in used if name.startswith("KILN_")]
    for name in used:
        if name in headers.structs:
            headers.type(name)
    prototypes = [headers.prototype(name) for name in used if name in headers.functions]
    table = ["PROTOTYPES: dict[str, tuple[Any, list[Any]]] = {", *prototypes, "}"]
    cluster = "".join(path.read_text() for library in ("client", "cluster", "sql")
                      for path in (HERE.parents[1] / "include").rglob(f"kiln_{library}*.h"))
    optional = [f'"{name}"' for name in used
                if name in headers.functions and re.search(rf"KILN_API [^;(]*\b{name}\(", cluster)]
    table += ["", "# Only libkiln-client, libkiln-cluster or libkiln-sql has these.",
              wrapped(f"OPTIONAL = {{{', '.join(optional)}}}")]
    parts = [TOP + "\n" + "\n".join(constants), *headers.declared.values(), "\n".join(table)]
    target.write_text("\n\n\n".join(parts) + "\n")


main()
