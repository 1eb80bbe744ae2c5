# SPDX-License-Identifier: Apache-2.0
"""bundled.py [URL] -- use an installed wheel: alone, or as the client of a node."""
import importlib.metadata
import os
import re
import sys
from pathlib import Path

import kiln

PACKAGE = Path(kiln.__file__).parent


def mapped():
    return set(re.findall(r"/\S+\.so\S*", Path("/proc/self/maps").read_text("utf-8")))


def use_client(target):
    with kiln.connect(target) as client:
        client.transact(kiln.Batch().define_container("people"))
        client.add("people", {"name": "Ada"})
        assert [row.name for row in client.sql("SELECT name FROM people")] == ["Ada"]


def use_engine():
    Path("key").write_text("5a" * 32, "ascii")
    secret, value = kiln.Secret(key_file="key"), b"the order has left the warehouse. " * 5
    with kiln.open("sealed.db", secret=secret) as db:
        with db.write() as txn:
            log = txn.collection("log", create=True)
            log.put_many((b"%06d" % n, value) for n in range(5000))
            log.compress()
        db.wait_for_tasks()
    with kiln.open("sealed.db", secret=secret) as db, db.read() as txn:
        assert txn.collection("log").get(b"000007") == value
        assert txn.collection("log").compression().ratio > 3
    try:
        kiln.open("sealed.db")
    except kiln.BadSecretError:
        return
    raise AssertionError("it opened without its key")


def use_pythons_copies():
    """They are loaded after kiln's, and must not be mistaken for them."""
    import sqlite3
    import ssl
    ssl.create_default_context()
    connection = sqlite3.connect(":memory:")
    connection.enable_load_extension(True)
    connection.load_extension(str(PACKAGE / "kiln_sqlite"))
    connection.execute("SELECT kiln_attach('plain.db')")
    assert connection.execute("SELECT name FROM people").fetchall() == [("Ada",)]
    connection.close()
    names = " ".join(mapped())
    for name in ("libsqlite3", "libssl", "libcrypto"):
        assert f"/{name}.so" in names and f"/kiln-{name}.so" in names, name
    assert b"libsqlite3" not in (PACKAGE / "kiln_sqlite.so").read_bytes()


def check_licences():
    files = {file.name: file for file in importlib.metadata.files("kiln")}
    index = files["INDEX.txt"].read_text()
    for library in PACKAGE.glob("kiln-*"):
        assert files[re.search(rf"{re.escape(library.name)}: (\S+);", index)[1]].read_text()
    assert "exception" in files["libraft.txt"].read_text() and "LGPL-3" in files


if len(sys.argv) > 1:
    use_client(sys.argv[1])
else:
    before = mapped()
    use_engine()
    with kiln.open("plain.db") as plain:
        use_client(plain)
    with kiln.open_node("node", "127.0.0.1:7100", found=True) as node:
        node.lead()
        use_client(node.database("shop", create=True))
    foreign = {path for path in mapped() - before if not path.startswith(str(PACKAGE))}
    assert all("lib-dynload" in path for path in foreign), foreign
    assert os.fspath(PACKAGE / "kiln-libzstd.so.1") in mapped()
    use_pythons_copies()
    check_licences()
