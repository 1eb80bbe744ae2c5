# SPDX-License-Identifier: Apache-2.0
"""site_checks.py SITE -- the checks of test_manual_site.sh."""
import html
import http.server
import inspect
import json
import os
import re
import sys
import threading
import time
from functools import cache, partial
from pathlib import Path

import kiln
from browser import WAIT_S, Browser

SITE = Path(sys.argv[1]).resolve()
# What a reader types, and a page that must be among the results.
SEARCHES = {"point in time": "operating/backing-up.html",
            "settling": "concepts/about-layers.html",
            "kiln_delete_blind": "man/kiln.3.html",
            "define_container": "reference/python-api.html",
            "defineContainer": "reference/node-api.html"}
# The same, with the page that must come first.
GUIDES = {"backup": "operating/backing-up.html",
          "upsert": "tasks/using-sql.html",
          "parquet": "tasks/loading.html",
          "TTL": "tasks/expiring.html",
          "CDC": "tasks/following.html",
          "database is locked": "operating/errors.html"}


@cache
def anchors(page):
    return set(re.findall(r' id="([^"]*)"', page.read_text()))


@cache
def leads_somewhere(folder, path, anchor):
    target = Path(os.path.normpath(folder / path))
    target = target / "index.html" if target.is_dir() else target
    return target.is_file() and (not anchor or anchor in anchors(target))


def link_faults(page):
    text = page.read_text()
    for tag, link in re.findall(r'<(a|link|script|img)\b[^>]* (?:href|src)="([^"]*)"', text):
        path, _, anchor = html.unescape(link).partition("#")
        if "//" in path:
            if tag != "a":
                yield f"{page} loads {link} from another host"
        elif not leads_somewhere(page.parent, path or page.name, anchor):
            yield f"{page} has the dead link {link}"


def markup_faults(page):
    """GitHub accepts some tables, lists and blocks that MkDocs leaves as text."""
    text = re.sub(r"<code.*?</code>", "", page.read_text(), flags=re.S)
    for found in re.finditer(r"(?:^|<p>)(?:\|-|- |\d\. |```|=== ).*", text, re.M):
        yield f"{page} shows Markdown: {found[0]}"


def check_links():
    pages = [page for page in SITE.rglob("*.html") if page.name != "404.html"]
    faults = [fault for page in pages for fault in (*link_faults(page), *markup_faults(page))]
    assert not faults, "\n".join(faults)
    canary = SITE / "canary.txt"
    canary.write_text('<a href="no.html"> <a href="index.html#no"> <img src="https://a.example/">')
    assert len(list(link_faults(canary))) == 3
    canary.write_text("<p>Two cases:\n- one</p>")
    assert list(markup_faults(canary))


def check_references():
    """Each public name of the running package has an entry, and so has each declared class."""
    python = anchors(SITE / "reference/python-api.html")
    missing = []
    for name in kiln.__all__:
        value = getattr(kiln, name)
        methods = [f"{name}.{method}" for method, member in vars(value).items()
                   if method[0] != "_" and inspect.isfunction(member)]
        missing += [entry for entry in [f"kiln.{name}", *methods]
                    if entry.replace(".", "").lower() not in python]
    node = anchors(SITE / "reference/node-api.html")
    declared = Path(os.environ["KILN_SRC"], "bindings/node/kiln.d.ts").read_text()
    missing += [name for name in re.findall(r"^export \w+ (\w+)", declared, re.M)
                if name.lower() not in node]
    assert not missing, missing
    assert "collectionget" in python and "clienttransact" in node


def soon(what, condition):
    end = time.monotonic() + WAIT_S
    while not condition():
        assert time.monotonic() < end, what
        time.sleep(0.1)


def check_tabs(browser):
    """The tutorial shows the code of one language."""
    def shown():
        return browser.value("document.querySelector('article')?.innerText") or ""

    soon("the tutorial shows Python", lambda: "exist_ok=True" in shown())
    assert "existOk" not in shown()
    soon("a click selects Node throughout", lambda: browser.value(
        "[...document.querySelectorAll('.tabbed-labels label')]"
        ".find(label => label.textContent == 'Node').click()")
        or ("existOk" in shown() and "process.argv" in shown()))


def check_search(browser):
    def results(words):
        """Type the words, and return the pages found."""
        return browser.value("""{
            const input = document.querySelector('.md-search__input');
            input.focus();
            input.value = %s;
            input.dispatchEvent(new KeyboardEvent('keyup'));
            [...document.querySelectorAll('.md-search-result__item > a')]
                .map(link => link.pathname.slice(1))}""" % json.dumps(words))

    # The index loads in the background, and words that are typed meanwhile may be lost.
    soon("the index is loaded", lambda: "Type to start" in browser.value(
        "document.querySelector('.md-search-result__meta').textContent"))
    for words, page in SEARCHES.items():
        soon(f"'{words}' finds {page}", lambda: page in results(words))
    for words, page in GUIDES.items():
        soon(f"'{words}' finds {page} first", lambda: results(words)[:1] == [page])
    index = (SITE / "search/search_index.json").read_text()
    assert (SITE / "source/engine/index.html").exists() and "source/engine/" not in index
    assert "source/bindings/python/index.html" in index
    soon("nonsense finds nothing", lambda: results("zzqxzzqx") == [])


class Handler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


def check_browser():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), partial(Handler, directory=SITE))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    browser = Browser(f"http://127.0.0.1:{server.server_port}/start/tutorial.html")
    try:
        for check in check_tabs, check_search:
            check(browser)
            print("ok:", check.__name__, flush=True)
        assert not browser.errors, browser.errors
    finally:
        browser.close()


check_links()
check_references()
print("ok: links and references", flush=True)
check_browser()
