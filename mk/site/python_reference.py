# SPDX-License-Identifier: Apache-2.0
"""The reference for Python.  It parses the package, so it needs no build."""
import ast
import html
import re
from functools import cache
from pathlib import Path
from textwrap import indent
from typing import Iterator, Optional

PACKAGE = Path(__file__).resolve().parents[2] / "bindings/python/kiln"
MODULES = {"kiln": "__init__", "kiln.aio": "aio", "kiln.dbapi": "dbapi"}
# Programs call the constructors of these classes.  They get other objects from functions.
CONSTRUCTED = {"Batch", "Connection", "KeyFormat", "Patch", "Secret"}
FUNCTION = (ast.FunctionDef, ast.AsyncFunctionDef)
Found = tuple[str, ast.stmt]  # a definition and its module


@cache
def parse(module: str) -> ast.Module:
    return ast.parse((PACKAGE / f"{module}.py").read_text())


def statements(body: list[ast.stmt]) -> Iterator[ast.stmt]:
    """Those of the body, and those that it declares for a type checker."""
    for node in body:
        if isinstance(node, ast.If):
            yield from statements(node.body)
        else:
            yield node


def name_of(node: ast.stmt) -> str:
    if isinstance(node, ast.AnnAssign):
        return ast.unparse(node.target)
    if isinstance(node, ast.Assign):
        return ast.unparse(node.targets[0])
    return node.name if isinstance(node, (ast.ClassDef, FUNCTION)) else ""


def find(module: str, name: str) -> Optional[Found]:
    """Follow the package's own imports to the definition of a name."""
    for node in reversed(list(statements(parse(module).body))):
        if name_of(node) == name:
            return module, node
        if isinstance(node, ast.ImportFrom) and node.level == 1 and node.module:
            for alias in node.names:
                if (alias.asname or alias.name) == name:
                    return find(node.module, alias.name)
    return None


def public_names(module: str) -> list[str]:
    listed = find(module, "__all__")
    if listed and isinstance(listed[1], ast.Assign):
        return list(ast.literal_eval(listed[1].value))
    return sorted({name for name in map(name_of, statements(parse(module).body))
                   if name[:1].isalpha()})


def base_name(base: ast.expr) -> str:
    return ast.unparse(base.value if isinstance(base, ast.Subscript) else base)


def members(module: str, node: ast.ClassDef, public: list[str]) -> dict[str, list[ast.stmt]]:
    """The definitions of each name, including those of bases that have no entry of their own."""
    found: dict[str, list[ast.stmt]] = {}
    for member in statements(node.body):
        found.setdefault(name_of(member), []).append(member)
    for name in map(base_name, node.bases):
        base = None if name in public else find(module, name)
        if base and isinstance(base[1], ast.ClassDef):
            found |= {key: value for key, value in members(base[0], base[1], public).items()
                      if key not in found}
    return found


def decorators(node: ast.stmt) -> list[str]:
    return [ast.unparse(item) for item in node.decorator_list] if isinstance(node, FUNCTION) else []


def signature(node: ast.stmt, name: str) -> str:
    if not isinstance(node, FUNCTION):
        return ast.unparse(node)
    result = ast.unparse(node.returns).strip("'") if node.returns else ""
    if "property" in decorators(node):
        return f"{name}: {result}"
    arguments = re.sub(r"^(self|cls)\b(, /)?(, )?", "", ast.unparse(node.args))
    prefix = "async " if isinstance(node, ast.AsyncFunctionDef) else ""
    return f"{prefix}{name}({arguments})" + (f" -> {result}" if node.name != "__init__" else "")


def code(lines: list[str]) -> Iterator[str]:
    if lines:
        yield "```python\n" + "\n".join(lines) + "\n```"


def docstring(node: ast.AST) -> Iterator[str]:
    if not isinstance(node, (ast.Module, ast.ClassDef, FUNCTION)):
        return
    for paragraph in filter(None, (ast.get_docstring(node) or "").split("\n\n")):
        if re.search(r"^(>>> |  )", paragraph, re.M):  # an example or a table
            yield indent(paragraph, "    ")
        else:  # only the parts in backquotes are Markdown
            yield re.sub(r"(`[^`]*`)|[<>&*]",
                         lambda found: found[1] or html.escape(found[0]).replace("*", r"\*"),
                         paragraph)


def class_parts(module: str, node: ast.ClassDef, public: list[str]) -> Iterator[str]:
    found = members(module, node, public)
    bases = [name for name in map(base_name, node.bases)
             if name in public or not (name.startswith("_") or find(module, name))]
    shown = {name: nodes for name, nodes in found.items() if name[:1].isalpha()}
    yield from code([f"class {node.name}" + (f"({', '.join(bases)})" if bases else ""),
                     *("    " + signature(nodes[0], name) for name, nodes in shown.items()
                       if not isinstance(nodes[0], FUNCTION))])
    yield from docstring(node)
    for constructor in found.get("__init__", []) if node.name in CONSTRUCTED else []:
        yield from code([signature(constructor, node.name)])
        yield from docstring(constructor)
    for name, nodes in shown.items():
        if isinstance(nodes[0], FUNCTION):
            yield f"#### {node.name}.{name}"
            overloads = [item for item in nodes if "overload" in decorators(item)]
            yield from code([signature(item, name) for item in overloads or nodes[:1]])
            yield from (part for item in nodes for part in docstring(item))


def module_parts(title: str, module: str) -> Iterator[str]:
    public = public_names(module)
    yield f"## {title}"
    yield from docstring(parse(module))
    others = []
    for name in public:
        found = find(module, name)
        if not found or not isinstance(found[1], (ast.ClassDef, FUNCTION)):
            others.append(f"`{name}`")
            continue
        yield f"### {title}.{name}"
        if isinstance(found[1], ast.ClassDef):
            yield from class_parts(found[0], found[1], public)
        else:
            yield from code([signature(found[1], name)])
            yield from docstring(found[1])
    if others:
        yield f"### Other names of {title}"
        yield ", ".join(others)


def reference() -> str:
    parts = ["# Python reference", "This page is generated from the package's docstrings.",
             *(part for title, module in MODULES.items() for part in module_parts(title, module))]
    return "\n\n".join(parts) + "\n"
