# SPDX-License-Identifier: Apache-2.0
"""A program for PyInstaller.  It uses each part of kiln that is loaded at run time."""
import asyncio
import re
import sys
from pathlib import Path

import sqlalchemy
from sqlalchemy.ext.asyncio import create_async_engine

import kiln

QUERY = "SELECT name FROM people"


async def use_asyncio():
    async with kiln.aio.connect("plain.db") as client:
        assert await client.count("people") == 1
    engine = create_async_engine("kiln+aio:///plain.db")
    async with engine.connect() as connection:
        assert await connection.scalar(sqlalchemy.text(QUERY)) == "Ada"
    await engine.dispose()


with kiln.open("sealed.db", secret=kiln.Secret(key=b"k" * 32)) as db:
    with db.write() as txn:
        log = txn.collection("log", create=True)
        log.put_many((b"%06d" % n, b"the order has left the warehouse. " * 5) for n in range(5000))
        log.compress()
    db.wait_for_tasks()
    with db.read() as txn:
        assert txn.collection("log").compression().ratio > 3
with kiln.dbapi.connect("plain.db") as connection:
    connection.execute("CREATE TABLE people(name TEXT)")
    connection.execute("INSERT INTO people VALUES ('Ada')")
assert "INSERT" in "".join(connection.iterdump())
with sqlalchemy.create_engine("kiln:///plain.db").connect() as connection:
    assert connection.scalar(sqlalchemy.text(QUERY)) == "Ada"
asyncio.run(use_asyncio())
assert kiln._library.lib.kiln_node_open

# This machine has the libraries too, but another need not.
mapped = set(re.findall(r"/\S+\.so\S*", Path("/proc/self/maps").read_text("utf-8")))
glibc = re.compile(r"/(ld-linux.*|lib(c|m|dl|rt|util|pthread|resolv))\.so")
foreign = {path for path in mapped if not path.startswith(sys._MEIPASS) and not glibc.search(path)}
assert not foreign, foreign
assert len({path for path in mapped if "/libkiln.so" in path}) == 1, mapped
print("the bundled program works")
