# SPDX-License-Identifier: Apache-2.0
"""aiosqlite, Tortoise ORM and shelve, each through its ordinary calls."""
import asyncio
import dbm.sqlite3
import decimal
import os
import shelve
import sqlite3
from collections.abc import Iterator
from pathlib import Path

import aiosqlite
import pytest
from tortoise import Tortoise, fields, models
from tortoise.exceptions import IntegrityError
from tortoise.expressions import F, Q
from tortoise.functions import Count, Sum
from tortoise.transactions import in_transaction


@pytest.fixture
def path(tmp_path: Path) -> Iterator[str]:
    yield (name := str(tmp_path / "app.db"))
    assert os.path.isdir(name) == (os.environ["KILN_TEST_SIDE"] == "kiln")


def test_shelve(path: str) -> None:
    with shelve.open(path) as shelf:
        shelf.update({"a": [1], "b": {"c": None}, "gone": 0})
        del shelf["gone"]
    with shelve.open(path, writeback=True) as shelf:
        shelf["a"].append(2)
    with shelve.Shelf(dbm.sqlite3.open(path, "r")) as shelf:
        assert dict(shelf) == {"a": [1, 2], "b": {"c": None}}
        with pytest.raises(dbm.sqlite3.error):
            shelf["a"] = 0


def test_aiosqlite(path: str) -> None:
    async def run() -> None:
        async with aiosqlite.connect(path) as db, aiosqlite.connect(":memory:") as copy:
            traced: list[str] = []
            db.row_factory = aiosqlite.Row
            await db.create_function("twice", 1, lambda n: 2 * n, deterministic=True)
            await db.executescript("CREATE TABLE t(id INTEGER PRIMARY KEY, n UNIQUE)")
            await db.executemany("INSERT INTO t(n) VALUES (?)", [(n,) for n in range(300)])
            assert (db.in_transaction, db.total_changes) == (True, 300)
            assert tuple(await db.execute_insert("INSERT INTO t(n) VALUES (-1)")) == (301,)
            await db.commit()
            with pytest.raises(sqlite3.IntegrityError):
                await db.execute("INSERT INTO t(n) VALUES (0)")
            await db.rollback()
            await db.set_trace_callback(traced.append)
            async with db.execute("SELECT twice(n) AS m FROM t") as cursor:
                assert sum([row["m"] async for row in cursor]) == 299 * 300 - 2
            assert traced == ["SELECT twice(n) AS m FROM t"]
            await db.backup(copy)
            assert await copy.execute_fetchall("SELECT count(*) FROM t") == [(301,)]
            assert len([line async for line in db.iterdump()]) == 304
    asyncio.run(run())


class Author(models.Model):
    name = fields.CharField(40, unique=True)


class Tag(models.Model):
    word = fields.TextField()


class Book(models.Model):
    title = fields.CharField(80, db_index=True)
    price = fields.DecimalField(8, 2)
    copies = fields.IntField(default=0)
    details = fields.JSONField(default=dict)
    added = fields.DatetimeField(auto_now_add=True)
    author = fields.ForeignKeyField("shop.Author", related_name="books")
    tags = fields.ManyToManyField("shop.Tag", related_name="books")


async def shop_run() -> None:
    ada, price = await Author.create(name="Ada"), decimal.Decimal("9.50")
    await Book.bulk_create([Book(title=f"b{n}", price=price + n, author=ada, details={"n": n})
                            for n in range(5)])
    book = await Book.get(title="b2")
    await book.tags.add(await Tag.create(word="new"))
    assert await Book.filter(Q(tags__word="new") | Q(price__gt=13)).count() == 2
    assert await Book.filter(title__istartswith="B").update(copies=F("copies") + 2) == 5
    with pytest.raises(IntegrityError):
        async with in_transaction():
            await Author.create(name="Bob")
            await Author.create(name="Ada")
    assert await Author.annotate(n=Count("books"), copies=Sum("books__copies")).values_list(
        "name", "n", "copies") == [("Ada", 5, 10)]
    book = await Book.all().order_by("-price").prefetch_related("author", "tags").first()
    assert (book.price, book.details, book.author.name) == (price + 4, {"n": 4}, "Ada")
    await ada.delete()
    assert await Book.all().count() == 0


def test_tortoise(path: str) -> None:
    async def run() -> None:
        await Tortoise.init(db_url=f"sqlite://{path}", modules={"shop": [__name__]})
        try:
            await Tortoise.generate_schemas()
            await Tortoise.generate_schemas()
            await shop_run()
        finally:
            await Tortoise.close_connections()
    asyncio.run(run())
