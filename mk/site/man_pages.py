# SPDX-License-Identifier: Apache-2.0
"""Convert man pages to Markdown pages: headings for the search, with mandoc's HTML between them."""
import html
import re
import subprocess
from pathlib import Path


def source(page: Path) -> str:
    """The page in mdoc.  One that is generated from a header has no file of its name."""
    return subprocess.check_output(["sh", page.with_name("print_page.sh"), page], text=True)


def title(page: Path) -> str:
    return f"{page.stem}({page.suffix[1:]})"


def names(pages: list[Path]) -> dict[str, Path]:
    """The page of each name, such as "kiln_put(3)"."""
    found = {}
    for page in pages:
        head = source(page).partition("\n.Nd ")[0]
        for name in re.findall(r"^\.Nm ([\w.-]+)", head, re.M):
            found[f"{name}({page.suffix[1:]})"] = page
    return found | {title(page): page for page in pages}


def convert(page: Path, known: dict[str, Path]) -> str:
    text = subprocess.run(["mandoc", "-T", "html", "-O", "fragment"], input=source(page),
                          capture_output=True, text=True, check=True).stdout

    def heading(found: re.Match[str]) -> str:
        words = html.unescape(" ".join(re.sub(r"<[^>]*>", "", found[2]).split()))
        return f'</div>\n\n{"##" if found[1] == "Sh" else "###"} {words}\n\n<div>'

    def reference(found: re.Match[str]) -> str:
        name = found[1]
        return f'<a href="{known[name].name}.html">{name}</a>' if name in known else name

    text = re.sub(r'<table class="(head|foot)">.*?</table>', "", text, flags=re.S)
    text = re.sub(r"</?section[^>]*>", "", text)
    text = re.sub(r'<h\d class="(Sh|Ss)"[^>]*>(.*?)</h\d>', heading, text, flags=re.S)
    # The remaining anchors of mandoc would repeat those of the headings.
    text = re.sub(r'<a class="(?:permalink|Sx)"[^>]*>(.*?)</a>', r"\1", text, flags=re.S)
    text = re.sub(r' id="[^"]*"', "", text)
    text = re.sub(r'<a class="Xr">(.*?)</a>', reference, text, flags=re.S)
    text = re.sub(r"\bdocs/([\w/-]+)\.md", r'<a href="../\1.html">docs/\1.md</a>', text)
    return f"# {title(page)}\n\n{text}"
