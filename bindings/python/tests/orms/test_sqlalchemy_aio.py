# SPDX-License-Identifier: Apache-2.0
"""SQLAlchemy's asyncio extension, on a directory, in memory and on a node."""
import asyncio
import gc
import os
import tempfile
import threading
import unittest
import warnings

import sqlalchemy as sa
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import kiln.dbapi
import kiln.sqlalchemy
from test_cluster import free_addresses
from test_dbapi import TIMEOUT, numbers, start_kilnd

Base = orm.declarative_base()
ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT {} FROM n"


class Note(Base):
    __tablename__ = "note"
    id = sa.Column(sa.Integer, primary_key=True)
    text = sa.Column(sa.String, nullable=False, unique=True)


NOTES = Note.__table__


def threads():
    return [each for each in threading.enumerate() if each.name.startswith("kiln-sqlalchemy")]


class Cases:
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.engine = create_async_engine(self.url)
        async with self.engine.begin() as connection:
            await connection.run_sync(Base.metadata.create_all)

    async def asyncTearDown(self):
        await self.engine.dispose()
        for thread in threads():
            thread.join(TIMEOUT)
        self.assertEqual(threads(), [])

    async def texts(self):
        async with self.engine.connect() as connection:
            return list(await connection.scalars(sa.select(Note.text).order_by(Note.text)))

    async def test_session(self):
        async with AsyncSession(self.engine, expire_on_commit=False) as session:
            session.add(first := Note(text="a"))
            await session.flush()
            with self.assertRaises(sa.exc.IntegrityError):
                async with session.begin_nested():
                    session.add(Note(text="a"))
            session.add_all([Note(text="b"), Note(text="c")])
            await session.commit()
            self.assertEqual(first.id, 1)
            self.assertEqual((await session.execute(sa.delete(Note))).rowcount, 3)
            await session.rollback()
        self.assertEqual(await self.texts(), ["a", "b", "c"])

    async def test_stream(self):
        async with self.engine.begin() as connection:
            await connection.execute(NOTES.insert(), [{"text": str(n)} for n in range(700)])
            result = await connection.stream(sa.select(Note.id).order_by(Note.id))
            self.assertEqual(await result.fetchmany(2), [(1,), (2,)])
            self.assertEqual([row.id async for row in result], list(range(3, 701)))

    async def test_autocommit(self):
        async with self.engine.connect() as connection:
            await connection.execution_options(isolation_level="AUTOCOMMIT")
            await connection.execute(NOTES.insert(), {"text": "kept"})
            await connection.rollback()
        async with self.engine.connect() as connection:
            self.assertEqual(await connection.get_isolation_level(), "SERIALIZABLE")
            await connection.execute(NOTES.insert(), {"text": "dropped"})
        self.assertEqual(await self.texts(), ["kept"])

    async def test_driver_connection(self):
        async with self.engine.connect() as connection:
            driver = (await connection.get_raw_connection()).driver_connection
            await connection.execute(NOTES.insert(), {"text": "a"})
            self.assertTrue(driver.in_transaction)
            await driver.commit()
            await driver.close()
            with self.assertRaises(sa.exc.ProgrammingError) as caught:
                await connection.execute(NOTES.select())
            self.assertTrue(caught.exception.connection_invalidated)


class SeveralConnections(Cases):
    async def test_writers_wait_without_blocking_the_loop(self):
        async def write(text):
            async with self.engine.begin() as connection:
                await connection.execute(NOTES.insert(), {"text": text})
                await asyncio.sleep(0.001)  # it holds the writer lock

        texts = [f"{n:02}" for n in range(40)]
        await asyncio.gather(*map(write, texts))
        self.assertEqual(await self.texts(), texts)

    async def test_a_canceled_writer_that_waits_writes_nothing(self):
        async def write():
            async with self.engine.begin() as connection:
                await connection.execute(NOTES.insert(), {"text": "canceled"})

        async with self.engine.begin() as connection:
            await connection.execute(NOTES.insert(), {"text": "first"})
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(write(), 0.1)
        async with self.engine.begin() as connection:
            await connection.execute(NOTES.insert(), {"text": "last"})
        self.assertEqual(await self.texts(), ["first", "last"])


class Directory(SeveralConnections, unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.folder = self.enterContext(tempfile.TemporaryDirectory())
        self.url = f"kiln+aio:///{self.folder}/db?timeout={TIMEOUT}"

    async def test_cancellation_interrupts_and_rolls_back(self):
        async def work(started):
            async with self.engine.begin() as connection:
                await connection.execute(NOTES.insert(), {"text": "canceled"})
                started.set()
                await connection.execute(sa.text(ENDLESS.format("count(*)")))

        for delay in (0, 0, 0.0001, 0.05):
            task = asyncio.create_task(work(started := asyncio.Event()))
            await started.wait()
            await asyncio.sleep(delay)
            task.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await task
        async with self.engine.begin() as connection:
            await connection.execute(NOTES.insert(), {"text": "next"})
        self.assertEqual(await self.texts(), ["next"])

    async def test_a_stream_reads_only_what_is_asked_for(self):
        async with self.engine.connect() as connection:
            result = await connection.stream(sa.text(ENDLESS.format("i")))
            self.assertEqual(await result.fetchmany(2), [(1,), (2,)])
            await result.close()

    async def test_connect_event(self):
        @sa.event.listens_for(self.engine.sync_engine, "connect")
        def set_up(connection, record):
            connection.create_function("twice", 1, lambda n: 2 * n)
            connection.run_async(lambda driver: driver.create_function("seven", 0, lambda: 7))
            connection.cursor().execute("PRAGMA foreign_keys = ON")

        await self.engine.dispose()
        async with self.engine.connect() as connection:
            self.assertEqual(await connection.scalar(sa.text("SELECT twice(seven())")), 14)
            self.assertEqual(await connection.scalar(sa.text("PRAGMA foreign_keys")), 1)
            self.assertTrue(await connection.scalar(sa.select(sa.literal("ab").regexp_match("b$"))))

    async def test_a_forgotten_connection_releases_the_writer_lock(self):
        connection = await self.engine.connect()
        await connection.execute(NOTES.insert(), {"text": "forgotten"})
        with self.assertLogs("sqlalchemy.pool"), warnings.catch_warnings(action="ignore"):
            del connection
            gc.collect()
        async with self.engine.begin() as connection:
            await connection.execute(NOTES.insert(), {"text": "next"})
        self.assertEqual(await self.texts(), ["next"])

    async def test_a_forked_child_gets_its_own_thread(self):
        if (child := os.fork()) == 0:
            found = []
            thread = threading.Thread(target=lambda: found.append(asyncio.run(self.texts())))
            thread.start()
            thread.join(TIMEOUT)
            os._exit(0 if found == [[]] else 1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    async def test_encryption(self):
        url = f"kiln+aio:///{self.folder}/sealed"
        engine = create_async_engine(url, connect_args={"secret": kiln.Secret(key=b"k" * 32)})
        async with engine.begin() as connection:
            await connection.run_sync(Base.metadata.create_all)
        await engine.dispose()
        with self.assertRaises(sa.exc.DatabaseError) as caught:
            await create_async_engine(url).connect()
        self.assertIsInstance(caught.exception.orig, kiln.BadSecretError)

    @unittest.skipIf(sa.__version__ < "2", "SQLAlchemy 1.4 has neither")
    async def test_plain_url_and_creator(self):
        async def create():
            return kiln.dbapi.connect(f"{self.folder}/db", check_same_thread=False)

        for engine in (create_async_engine(f"kiln:///{self.folder}/db"),
                       create_async_engine("kiln+aio://", async_creator=create)):
            async with engine.connect() as connection:
                self.assertEqual((await connection.execute(NOTES.select())).all(), [])
            await engine.dispose()


class Memory(Cases, unittest.IsolatedAsyncioTestCase):
    url = "kiln+aio://"


class Address(SeveralConnections, unittest.IsolatedAsyncioTestCase):
    @classmethod
    def setUpClass(cls):
        cls.address, peer = free_addresses(2)
        work = cls.enterClassContext(tempfile.TemporaryDirectory())
        node = cls.enterClassContext(start_kilnd(work, cls.address, peer, "--new"))
        cls.addClassCleanup(node.kill)

    def setUp(self):
        self.url = f"kiln+aio://{self.address}/d{next(numbers)}?timeout={TIMEOUT}"
