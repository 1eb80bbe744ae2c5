#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""pages.py DIR -- write DIR/pages and DIR/mkdocs.yml for MkDocs.  See README.md."""
import json
import os
import re
import shutil
import sys
from pathlib import Path
from textwrap import indent
from typing import Union

import man_pages
import python_reference

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
DOCS = ROOT / "docs"
# The man page that is generated from each of these headers.
HEADER_PAGES = {ROOT / "include" / file.name.replace(".3.in", ".h"): file.with_suffix("")
                for file in DOCS.glob("man/*.3.in")}
MAN = sorted([*DOCS.glob("man/*.[1-8]"), *HEADER_PAGES.values()])
MAN_NAMES = man_pages.names(MAN)
LANGUAGES = {"python": "Python", "js": "Node", "c": "C"}
BLOCK = r"^```\w*\n(?:(?!```).*\n)*```\n"
Navigation = list[dict[str, Union[str, "Navigation"]]]
# The generated pages, after the entry of the navigation that they belong to.
GENERATED: dict[Path, Navigation] = {
    ROOT / "bindings/python/README.md": [{"Python reference": "reference/python-api.md"}],
    ROOT / "bindings/node/README.md": [{"Node reference": "reference/node-api.md"}],
    DOCS / "reference/man.md": [
        {"Man pages": [{man_pages.title(page): f"man/{page.name}.md"} for page in MAN]}]}


def place(file: Path) -> Path:
    """Where a file of the tree is, among the pages."""
    is_inside = file.is_relative_to(DOCS)
    path = file.relative_to(DOCS) if is_inside else "source" / file.relative_to(ROOT)
    return path if file.suffix in (".md", ".svg") else path.with_name(path.name + ".md")


def tabs(run: re.Match[str]) -> str:
    blocks = re.findall(BLOCK, run[0], re.M)
    names = [LANGUAGES.get(block[3:block.index("\n")]) for block in blocks]
    count = next((i for i, name in enumerate(names) if not name or name in names[:i]), len(names))
    if count < 2:
        return run[0]
    return "\n".join([*(f'=== "{name}"\n\n{indent(block, "    ")}'
                        for name, block in zip(names[:count], blocks)), *blocks[count:]])


def item_contents(found: re.Match[str]) -> str:
    """MkDocs needs a multiple of four spaces inside a list's item, and then an empty line."""
    margin = found["margin"]
    return indent(found[0], " " * (-len(margin) % 4)) + "\n" if margin else found[0]


def adapt(file: Path, linked: list[Path]) -> str:
    """The text of a Markdown file for the site.  The files that it links are added to `linked`."""
    def address(target: Path) -> str:
        return os.path.relpath(place(target), place(file).parent)

    def replace(found: re.Match[str]) -> str:
        if found["man"] in MAN_NAMES:
            return f"[{found['man']}]({address(MAN_NAMES[found['man']])})"
        if not found["path"]:
            return found[0]
        target = (file.parent / found["path"]).resolve()
        linked.append(target / "README.md" if target.is_dir() else HEADER_PAGES.get(target, target))
        return f"{found['text']}({address(linked[-1])}"

    # Code and headings match first, so that they stay as they are.
    text = re.sub(BLOCK + r"|^(?:#|    (?! *- )).*|`[^`\n]*`"
                  r"|(?P<text>\[[^\[\]]*\])\((?!https?:)(?P<path>[^)#\s]*)"
                  r"|(?P<man>\b[\w.-]+\([1-8]\))", replace, file.read_text(), flags=re.M)
    # MkDocs would take a comment for a row of the table before it.
    text = re.sub(r"^<!-- /?[\w-]+ -->$", "", text, flags=re.M)
    text = re.sub(BLOCK + r"|(?<=\n\n)(?P<margin>  | {3}| {6,7})\S.*\n(?:(?P=margin).*\n)*",
                  item_contents, text, flags=re.M)
    return re.sub(f"(?:{BLOCK}\n)+{BLOCK}", tabs, text, flags=re.M)


def navigation() -> Navigation:
    """A heading of the contents is a part, and an item without a link is a group in that part."""
    parts: Navigation = [{"Contents": "README.md"}]
    part: Navigation = []
    group: Navigation = []
    for line in (DOCS / "README.md").read_text().splitlines():
        if line.startswith("## "):
            part = []
            parts.append({line[3:]: part})
        elif found := re.match(r"( *)- \[(.*?)\]\((.*?)\)", line):
            file = (DOCS / found[3]).resolve()
            (group if found[1] else part).extend([{found[2]: str(place(file))},
                                                  *GENERATED.get(file, [])])
        elif line.startswith("- "):
            group = []
            part.append({line[2:]: group})
    return parts


def page_text(file: Path, linked: list[Path]) -> str:
    if file in MAN:
        return man_pages.convert(file, MAN_NAMES)
    if file.suffix == ".md":
        return adapt(file, linked)
    if file.suffix == ".svg":
        return file.read_text()
    language = {".h": "c", ".cc": "cpp", "": "text"}.get(file.suffix, file.suffix[1:])
    return f"# {file.relative_to(ROOT)}\n\n````{language}\n{file.read_text()}````\n"


def main() -> None:
    out = Path(sys.argv[1])
    files, done = [DOCS / "README.md", *MAN], set()
    while files:
        file = files.pop()
        if file not in done:
            done.add(file)
            page = out / "pages" / place(file)
            page.parent.mkdir(parents=True, exist_ok=True)
            page.write_text(page_text(file, files))
    (out / "pages/reference/python-api.md").write_text(python_reference.reference())
    for name in "site.css", "site.js":
        shutil.copy(HERE / name, out / "pages")
    (out / "mkdocs.yml").write_text(
        (HERE / "mkdocs.yml").read_text() + f"nav: {json.dumps(navigation())}\n")


if __name__ == "__main__":
    main()
