#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""List the interface of a release, or check a build against such a list.

    interface.py list SOURCE_DIR BUILD_DIR > interface.txt     (needs clang)
    interface.py check SOURCE_DIR BUILD_DIR interface.txt

A list has one fact per line:

    header FILE                   it exists, and declares some of the names below
    library FILE                  it exports the functions and symbols that follow (libkiln.so)
    function NAME@VERSION TYPE    declared with this type and exported with this symbol version
    symbol NAME[@VERSION]         exported; an earlier line has its type, or no header declares it
    inline NAME TYPE              defined in a header with this type
    macro NAME                    defined
    constant NAME VALUE           an enumerator or an integer macro
    typedef NAME TYPE
    struct NAME = BYTES           its size is fixed
    struct NAME >= BYTES          it starts with its size, so it may grow at the end
    member STRUCT NAME OFFSET TYPE
    command PROGRAM [WORD ...] [FLAG ...]   `PROGRAM WORD ... --help` succeeds and lists the flags
    python NAME [PARAMETER ...]   a public name of the Python package (binding_names.py)
    node NAME [MEMBER ...]        an export of the Node package

The check turns the facts about the headers into static assertions and compiles them. Whatever the
list does not mention may be added freely.
"""
import glob
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from typing import Any, Dict, Iterator, List, Set

sys.dont_write_bytecode = True
from binding_names import node_names, python_names  # noqa: E402

CC = shlex.split(os.environ.get("KILN_CC", "cc"))
PRELUDE = "#include <kiln.h>\n#include <stddef.h>\n#include <stdio.h>\n"
LIBRARIES = ["libkiln.so.0", "libkiln-cluster.so.0", "libkiln-client.so.0", "libkiln-sql.so.0",
             "kiln_sqlite.so"]
BINDINGS = {"python": python_names, "node": node_names}
NOT_CONSTANT = re.compile(r"KILN_VERSION_|KILN_API$|KILN_(\w+_)?H$")


def output(command: List[str], text: str = "") -> str:
    return subprocess.run(command, input=text, text=True, check=True, stdout=subprocess.PIPE).stdout


def exported(build: str, library: str) -> Set[str]:
    """The library's functions, each as NAME@VERSION. Empty if there is no such library.

    The private names by which kiln's libraries call each other are no part of the interface.
    """
    path = f"{build}/lib/{library}"
    lines = output(["nm", "-D", "--defined-only", path]) if os.path.exists(path) else ""
    return {line.split()[-1].replace("@@", "@") for line in lines.splitlines()
            if " A " not in line and "@KILN_PRIVATE_" not in line}


def includes(headers: List[str]) -> str:
    return PRELUDE + "".join(f"#include <{header}>\n" for header in headers)


def help_text(build: str, words: List[str]) -> str:
    """Empty if the command does not exist."""
    done = subprocess.run([f"{build}/bin/{words[0]}", *words[1:], "--help"], text=True,
                          stdin=subprocess.DEVNULL, capture_output=True, check=False)
    return done.stdout if done.returncode == 0 else ""


def flags_in(text: str) -> List[str]:
    return sorted(set(re.findall(r"(?<![\w-])--[a-z][a-z0-9-]*", text)))


# ---- list ----


def printed(fact: str, number: str = "") -> str:
    """A C statement that prints a fact, with the value of `number` in place of its %lld."""
    return f'printf("{fact}\\n"' + (f", (long long)({number}));" if number else ");")


def fields(node: Dict[str, Any]) -> Iterator[Dict[str, Any]]:
    """The members of a struct, with those of its anonymous unions."""
    for before, inner in zip([node, *node["inner"]], node["inner"]):
        if inner["kind"] == "FieldDecl":
            yield from [inner] if "name" in inner else fields(before)


def struct_facts(node: Dict[str, Any]) -> Iterator[str]:
    name = node["name"]
    members = list(fields(node))
    relation = ">=" if members[0]["name"] == "size" else "="
    yield printed(f"struct {name} {relation} %lld", f"sizeof(struct {name})")
    for member in members:
        yield printed(f"member {name} {member['name']} %lld {member['type']['qualType']}",
                      f"offsetof(struct {name}, {member['name']})")


def library_facts(build: str, types: Dict[str, str]) -> Iterator[str]:
    """Removes each exported function from `types`, and fails if one remains."""
    for library in LIBRARIES:
        symbols = sorted(exported(build, library))
        if symbols:
            yield printed(f"library {library}")
        for symbol in symbols:
            declared = types.pop(symbol.split("@")[0], None)
            yield printed(f"function {symbol} {declared}" if declared else f"symbol {symbol}")
    if types:
        sys.exit(f"no library exports {', '.join(types)}")


def declaration_facts(include: str, prelude: str, build: str) -> Iterator[str]:
    types: Dict[str, str] = {}
    dump = ["clang", "-xc", "-fsyntax-only", "-Xclang", "-ast-dump=json", "-I", include, "-"]
    for node in json.loads(output(dump, prelude))["inner"]:
        kind, name = node["kind"], node.get("name", "")
        if kind == "EnumDecl":
            for constant in (inner.get("name", "") for inner in node.get("inner", [])):
                if constant.startswith("KILN_"):
                    yield printed(f"constant {constant} %lld", constant)
        elif not name.startswith("kiln_"):
            continue
        elif kind == "RecordDecl" and node.get("completeDefinition"):
            yield from struct_facts(node)
        elif kind == "TypedefDecl":
            yield printed(f"typedef {name} {node['type']['qualType']}")
        elif kind == "FunctionDecl" and node.get("inline"):
            yield printed(f"inline {name} {node['type']['qualType']}")
        elif kind == "FunctionDecl":
            types[name] = node["type"]["qualType"]
    yield from library_facts(build, types)


def macro_facts(include: str, prelude: str) -> Iterator[str]:
    defines = output([*CC, "-xc", "-E", "-dM", "-I", include, "-"], prelude)
    for name, body in sorted(re.findall(r"^#define (KILN_\w+)(.*)$", defines, re.MULTILINE)):
        if NOT_CONSTANT.match(name):
            continue
        if re.fullmatch(r" \(?(0x)?[0-9a-f]+u?( << \d+)?\)?", body):
            yield printed(f"constant {name} %lld", name)
        else:
            yield printed(f"macro {name}")


def command_facts(build: str) -> Iterator[str]:
    for program in ("gigatest", "kilnd"):
        if os.path.exists(f"{build}/bin/{program}"):
            yield " ".join(["command", program, *flags_in(help_text(build, [program]))])
    usage = subprocess.run([f"{build}/bin/kiln", "help", "all"], text=True, capture_output=True,
                           check=False).stdout or output([f"{build}/bin/kiln", "help"])
    synopses = re.findall(r"^(?:usage:)? +kiln((?: [a-z]+)+)(.*)$", usage, re.MULTILINE)
    for words, synopsis in dict(synopses).items():
        text = help_text(build, ["kiln", *words.split()]) or synopsis
        yield " ".join(["command kiln" + words, *flags_in(text)])


def list_interface(source: str, build: str) -> None:
    include = f"{source}/include"
    headers = sorted(os.path.basename(path) for path in glob.glob(f"{include}/*.h"))
    prelude = includes(headers)
    statements = "\n".join([*(printed(f"header {header}") for header in headers),
                            *declaration_facts(include, prelude, build),
                            *macro_facts(include, prelude)])
    with tempfile.TemporaryDirectory() as scratch:
        output([*CC, "-xc", "-I", include, "-o", f"{scratch}/list", "-"],
               f"{prelude}int main(void) {{\n{statements}\n}}\n")
        print(output([f"{scratch}/list"]), end="")
    print("\n".join(command_facts(build)))
    for language, names_of in BINDINGS.items():
        for name, words in sorted(names_of(source).items()):
            print(language, name, *words)


# ---- check ----


def same_type(expression: str, words: List[str]) -> str:
    return f"__builtin_types_compatible_p(__typeof__({expression}), {' '.join(words)})"


def assertion(line: str) -> str:
    kind, name, *rest = line.split()
    if kind == "header":
        return f"#if __has_include(<{name}>)\n#include <{name}>\n#else\n#error {line}\n#endif"
    if kind == "macro":
        return f"#ifndef {name}\n#error {line}\n#endif"
    if kind in ("function", "inline", "typedef"):
        condition = same_type(name.split("@")[0], rest)
    elif kind == "constant":
        condition = f"(long long)({name}) == {rest[0]}"
    elif kind == "struct":
        condition = f"sizeof(struct {name}) {'==' if rest[0] == '=' else rest[0]} {rest[1]}"
    elif kind == "member":
        condition = (f"offsetof(struct {name}, {rest[0]}) == {rest[1]} && " +
                     same_type(f"((struct {name} *)0)->{rest[0]}", rest[2:]))
    else:
        sys.exit(f"unknown kind of fact: {line}")
    return f'_Static_assert({condition}, "{line}");'


def command_faults(build: str, line: str) -> Iterator[str]:
    words = [word for word in line.split()[1:] if not word.startswith("--")]
    if words[0] == "kilnd" and not os.path.exists(f"{build}/bin/kilnd"):
        return  # it is not built where libraft is missing
    text = help_text(build, words)
    if not text:
        yield f"{' '.join(words)}: the command is gone"
    for flag in sorted(set(flags_in(line)) - set(flags_in(text))):
        yield f"{' '.join(words)}: {flag} is gone"


def check_interface(source: str, build: str, path: str) -> int:
    with open(path, encoding="utf-8") as file:
        lines = [line.strip() for line in file if line.strip() and not line.startswith("#")]
    include, library = f"{source}/include", "libkiln.so"
    symbols = exported(build, library)
    bindings = {language: names_of(source) for language, names_of in BINDINGS.items()}
    has_raft = os.path.exists(f"{build}/bin/kilnd")
    faults: List[str] = []
    assertions: List[str] = []
    for line in lines:
        kind, name, *words = line.split()
        if kind == "command":
            faults += command_faults(build, line)
        elif kind in bindings and name not in bindings[kind]:
            faults.append(f"{kind}: {name} is gone")
        elif kind in bindings:
            faults += [f"{kind}: {name} has lost {word}" for word in words
                       if word not in bindings[kind][name]]
        elif kind == "library":
            library, symbols = name, exported(build, name)
        elif kind != "symbol":
            assertions.append(assertion(line))
        if kind in ("function", "symbol") and name not in symbols and (
                has_raft or "cluster" not in library):
            faults.append(f"{library} does not export {name}")
    done = subprocess.run([*CC, "-xc", "-std=c11", "-fsyntax-only", "-I", include, "-"], text=True,
                          input=PRELUDE + "\n".join(assertions) + "\n", capture_output=True,
                          check=False)
    if done.returncode != 0:
        faults += [line for line in done.stderr.splitlines() if "error" in line] or [done.stderr]
    for fault in faults:
        print(f"{path}: {fault}")
    return 1 if faults else 0


if __name__ == "__main__":
    if len(sys.argv) == 4 and sys.argv[1] == "list":
        list_interface(sys.argv[2], sys.argv[3])
    elif len(sys.argv) == 5 and sys.argv[1] == "check":
        sys.exit(check_interface(sys.argv[2], sys.argv[3], sys.argv[4]))
    else:
        sys.exit(__doc__)
