# SPDX-License-Identifier: Apache-2.0
"""The public names of the Python and Node bindings, read from their sources.

Each function maps a qualified name to the words that programs may rely on.
"""
import ast
import glob
import re
from typing import Dict, Iterator, List, Union

Names = Dict[str, List[str]]
Function = Union[ast.FunctionDef, ast.AsyncFunctionDef]
# The special methods that programs use through statements and operators.
PROTOCOL = re.compile(r"\.__(contains|(get|set|del)item|iter|next|reversed|len|enter|exit)__$")


def read(path: str) -> str:
    with open(path, encoding="utf-8") as file:
        return file.read()


def parameters(function: Function) -> List[str]:
    """POSITION:NAME for a parameter that a caller may pass by position, and NAME by keyword."""
    given = function.args
    positional = given.posonlyargs + given.args
    return ([f"{place}:{one.arg}" for place, one in enumerate(positional)
             if one.arg not in ("self", "cls")] + [one.arg for one in given.kwonlyargs])


def members(node: ast.ClassDef, definitions: Dict[str, ast.stmt]) -> Iterator[ast.stmt]:
    """The statements of a class, after those of its base classes."""
    for base in node.bases:
        name = ast.unparse(base).split("[")[0]
        parent = definitions.get(name)
        if isinstance(parent, ast.ClassDef) and parent is not node:
            yield from members(parent, definitions)
    yield from node.body


def python_names(source: str) -> Names:
    """The names of the package, and of kiln.aio and kiln.dbapi, which reuse its class names."""
    package = f"{source}/bindings/python/kiln"
    dbapi = glob.glob(f"{package}/*dbapi*.py")
    modules = {"": [path for path in glob.glob(f"{package}/_*.py") if path not in dbapi],
               "aio.": [f"{package}/aio.py"], "dbapi.": dbapi}
    return {prefix + name: words for prefix, paths in modules.items()
            for name, words in module_names(paths).items()}


def module_names(paths: List[str]) -> Names:
    """The names of __all__ and the members of its classes, each with its parameters."""
    definitions: Dict[str, ast.stmt] = {}
    names: Names = {}
    for path in sorted(paths):
        for node in ast.parse(read(path)).body:
            if isinstance(node, (ast.ClassDef, ast.FunctionDef)):
                definitions[node.name] = node
            elif isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__":
                names.update({name: [] for name in ast.literal_eval(node.value)})
    for name in list(names):
        definition = definitions.get(name)
        if isinstance(definition, ast.FunctionDef):
            names[name] = parameters(definition)
        if not isinstance(definition, ast.ClassDef):
            continue
        for member in members(definition, definitions):
            if isinstance(member, (ast.FunctionDef, ast.AsyncFunctionDef)):
                names[f"{name}.{member.name}"] = parameters(member)
            elif isinstance(member, ast.AnnAssign):
                names[f"{name}.{ast.unparse(member.target)}"] = []
            elif isinstance(member, ast.Assign):
                target = member.targets[0]
                for each in target.elts if isinstance(target, ast.Tuple) else [target]:
                    names[f"{name}.{ast.unparse(each)}"] = []
    return {name: [] if PROTOCOL.search(name) else words for name, words in names.items()
            if "._" not in name or PROTOCOL.search(name)}


def node_names(source: str) -> Names:
    """The exports of kiln.d.ts, each with its members."""
    names: Names = {}
    for path in glob.glob(f"{source}/bindings/node/kiln.d.ts"):
        words: List[str] = []
        for line in read(path).splitlines():
            if export := re.match(r"export \w+ (\w+)", line):
                words = names.setdefault(export[1], [])
            elif re.match(r"\w", line):
                words = []
            elif member := re.match(r"    (?:readonly |static |get )*(\w+)\??[:(<]", line):
                words += [] if member[1] in words else [member[1]]
    return names
