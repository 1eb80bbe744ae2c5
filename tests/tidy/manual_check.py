#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""manual_check.py ROOT -- print each fault of the manual, and fail if there is one.

- Each link in a Markdown file leads to a file, and to a heading of that file.
- Each page that any file names, such as in a comment or a message, exists.
- The manual's contents list every page.
- Only the page on compatibility speaks of earlier releases.
"""
import os
import re
import sys
from functools import cache
from pathlib import Path
from typing import Iterator

TEXT_FILES = r"Makefile|.*\.(md|[1-8]|3\.in|c|h|cc|hpp|py|js|ts|sh|mk|txt|mutant|yml)"
PAGE_NAME = r"\bdocs/[\w/-]+\.(?:md|svg)"
RELEASE = (r"\b(169082c|26080bd|b76a61b9|3ce63f37|aea99c24|52c0cdae|0\.[12]\.0"
           r"|(earlier|older)\s+releases?)\b")
COMPATIBILITY = "compatibility.md"


def files(root: Path) -> Iterator[Path]:
    for folder, folders, names in os.walk(root):
        # A build directory has a file "commit".
        folders[:] = [name for name in folders if not re.match(r"\.|build|node_modules", name)
                      and not Path(folder, name, "commit").is_file()]
        yield from (Path(folder, name) for name in names if re.fullmatch(TEXT_FILES, name))


@cache
def prose(page: Path) -> str:
    return re.sub(r"^```.*?^```", "", page.read_text(), flags=re.M | re.S)


def anchors(page: Path) -> set[str]:
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
            for title in re.findall(r"^#+ (.*)", prose(page), re.M)}


def links(page: Path) -> Iterator[tuple[str, Path, str]]:
    for link in re.findall(r"\]\((?!https?:)([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
        path, _, anchor = link.partition("#")
        yield link, (page.parent / path).resolve() if path else page, anchor


def link_faults(page: Path) -> Iterator[str]:
    for link, target, anchor in links(page):
        if not target.exists():
            yield f"the link {link} leads to no file"
        elif anchor and (target.suffix != ".md" or anchor not in anchors(target)):
            yield f"the link {link} leads to no heading"


def faults(root: Path, file: Path) -> Iterator[str]:
    text = file.read_text(errors="replace")
    contents = root / "docs/README.md"
    for name in set(re.findall(PAGE_NAME, text)):
        if not (root / name).exists():
            yield f"the page {name} does not exist"
    if file.suffix == ".md":
        yield from link_faults(file)
    if not file.is_relative_to(root / "docs") or file == contents:
        return
    if file.suffix == ".md" and file not in (target for _, target, _ in links(contents)):
        yield "docs/README.md does not list this page"
    if file.name not in (COMPATIBILITY, "performance.md"):  # the latter names its builds
        for found in re.finditer(RELEASE, re.sub(r"^\.Ql .*", "", text, flags=re.M), re.I):
            yield f"'{found[0]}': say that in {COMPATIBILITY}"


def main() -> int:
    root = Path(sys.argv[1]).resolve()
    found = [f"{file.relative_to(root)}: {fault}"
             for file in files(root) for fault in faults(root, file)]
    print(*sorted(found), sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
