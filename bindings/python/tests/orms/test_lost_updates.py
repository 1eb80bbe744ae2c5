# SPDX-License-Identifier: Apache-2.0
"""FOR UPDATE and SERIALIZABLE protect a read, on every kind of database."""
import asyncio
import contextlib
import importlib.util
import sqlite3
import subprocess
import sys
from pathlib import Path

import sqlalchemy as sa

import kiln.dbapi
import kiln.sqlalchemy
from kiln._orm_transactions import for_update
from nodes import PROGRAMS, OneNode

TABLE = sa.table("t", sa.column("n"))
READ = sa.select(TABLE.c.n)
DJANGO = """
import sys, unittest, django.conf, kiln.dbapi
django.conf.settings.configure(DATABASES={"default": {
    "ENGINE": "kiln.django", "NAME": sys.argv[1], "OPTIONS": {"timeout": 120}}})
django.setup()
from django.db import connection, models, transaction
class T(models.Model):
    n = models.IntegerField()
    class Meta: app_label, db_table = "shop", "t"
with unittest.TestCase().assertRaisesRegex(transaction.TransactionManagementError, "cannot lock"):
    T.objects.select_for_update().get()
with transaction.atomic():
    T.objects.select_for_update(nowait=True, of=["self"]).get().save()
transaction.set_autocommit(False)
for query in (T.objects.select_for_update(skip_locked=True),
              T.objects.filter(id__in=T.objects.select_for_update())):
    T.objects.get()
    assert not connection.connection.in_transaction
    row = query.get()
    assert connection.connection.in_transaction
    row.save()
    transaction.commit()
"""


class Directory(OneNode):
    partitions = None

    def setUp(self):
        super().setUp()
        self.name, self.url = "shop", "kiln:///shop?timeout=120"
        if self.partitions is not None:
            self.name = f"kiln://{self.address}/shop"
            self.url = self.name + "?timeout=120"
            client = self.enterContext(kiln.connect(self.name, timeout=120))
            client.create(partitions=self.partitions, copies=min(self.partitions, 1))
            self.addCleanup(client.drop)
        self.other = self.connect(120)
        self.other.executescript("CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER);"
                                 "INSERT INTO t VALUES (1, 0)")

    def connect(self, timeout):
        return self.enterContext(contextlib.closing(
            kiln.dbapi.connect(self.name, timeout, isolation_level=None)))

    def engines(self, work, **options):
        """Run work(engine) in each dialect."""
        def run(engine):
            try:
                work(engine)
            finally:
                engine.dispose()

        run(sa.create_engine(self.url, future=True, **options))
        if not importlib.util.find_spec("greenlet"):
            self.skipTest("greenlet is not installed")
        from sqlalchemy.ext.asyncio import create_async_engine
        engine = create_async_engine(self.url.replace("kiln:", "kiln+aio:"), **options)
        asyncio.run(sa.util.greenlet_spawn(run, engine.sync_engine))

    def conflicts(self, connection, n):
        self.other.execute("UPDATE t SET n = n + 1")
        with self.assertRaises(sa.exc.OperationalError) as caught:
            connection.execute(TABLE.update().values(n=n + 1))
            connection.commit()
        self.assertIsInstance(caught.exception.orig, kiln.dbapi.RetryError)
        connection.rollback()

    def test_for_update_excludes_another_writer(self):
        def work(engine):
            inner = READ.with_for_update(of=TABLE, skip_locked=True).subquery()
            for query in READ.with_for_update(), sa.select(inner):
                with engine.connect() as connection:
                    n = connection.scalar(query)
                    self.assertTrue(connection.connection.in_transaction)
                    if self.partitions:
                        with self.assertRaisesRegex(sqlite3.Error, "NOWAIT"):
                            self.connect(120).executescript(
                                "BEGIN; SELECT n FROM t" + for_update(True, False, ()))
                        self.locks_release()
                        self.conflicts(connection, n)
                    elif self.partitions is None:
                        self.assertRaises(sqlite3.Error, self.connect(0).execute, "DELETE FROM t")
            with engine.connect() as connection:
                self.conflicts(connection, connection.scalar(READ.with_for_update(read=True)))
                with connection.begin():
                    with connection.begin_nested():
                        connection.scalar(READ.with_for_update())
                    self.assertTrue(connection.connection.in_transaction)

        self.engines(work)

    def test_serializable_is_only_where_it_is_chosen(self):
        def chosen(engine):
            with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
                connection.scalar(READ.with_for_update())
                self.assertFalse(connection.connection.in_transaction)
            with engine.connect() as connection:
                self.conflicts(connection, connection.scalar(READ))
                self.conflicts(connection, connection.scalar(
                    sa.text("SELECT n FROM (SELECT 1) AS one, t")))

        def default(engine):
            with engine.execution_options(isolation_level="SERIALIZABLE").connect() as connection:
                self.conflicts(connection, connection.exec_driver_sql(
                    str(READ), execution_options={"no_parameters": True}).scalar())
            with engine.connect() as connection:
                connection.scalar(READ)
                self.assertFalse(connection.connection.in_transaction)

        self.engines(chosen, isolation_level="SERIALIZABLE")
        self.engines(default)

    def test_serializable_allows_ddl_after_a_read(self):
        def work(engine):
            with engine.connect() as connection:
                run = connection.exec_driver_sql
                for text in ("PRAGMA foreign_keys = ON", "DROP TABLE IF EXISTS u",
                             "CREATE TABLE u(n)", "BEGIN", "INSERT INTO u VALUES (1)"):
                    connection.scalar(READ)
                    run(text)
                connection.commit()
                self.assertEqual(run("PRAGMA foreign_keys").scalar(), 1)
                connection.scalar(READ)
                connection.connection.cursor().execute("DELETE FROM u")
                with contextlib.suppress(sa.exc.NotSupportedError):  # on partitions
                    run("CREATE TABLE v(n)")
                connection.rollback()
                self.assertEqual(run("SELECT n FROM u").scalar(), 1)

        self.engines(work, isolation_level="SERIALIZABLE")

    def test_serializable_protects_a_read_across_ddl(self):
        def work(engine):
            with engine.connect() as connection:
                run = connection.exec_driver_sql
                for text in ("CREATE TABLE u(n)", "ALTER TABLE t ADD m INTEGER DEFAULT 3",
                             "PRAGMA foreign_keys = ON"):
                    n = run("SELECT * FROM t").one().n
                    run(text)
                    self.conflicts(connection, n)
                run("SELECT * FROM t").all()
                run("DROP TABLE u")
                run("ALTER TABLE t DROP m")
                run("UPDATE t SET n = ?", [(1,), (2,)])
                connection.commit()
                connection.scalar(READ)
                run("ALTER TABLE t RENAME n TO k")  # the query cannot be repeated
                self.assertTrue(connection.connection.in_transaction)

        self.engines(work, isolation_level="SERIALIZABLE")

    def test_serializable_has_no_needless_conflict(self):
        self.other.executescript("CREATE TABLE u(n); CREATE INDEX by_n ON t(n);"
                                 "INSERT INTO t VALUES (2, -1), (3, -2), (4, -3)")

        def work(engine):
            for text in ("SELECT n FROM t", "SELECT id FROM t WHERE n < 9 LIMIT 2",
                         "SELECT random()", "SELECT random() FROM t"):
                with engine.begin() as connection:
                    connection.exec_driver_sql(text).first()
                    if "random() FROM" not in text:
                        self.other.execute("INSERT INTO u VALUES (1)")
                    connection.exec_driver_sql("UPDATE t SET n = n - 1")

        self.engines(work, isolation_level="SERIALIZABLE")
        self.assertEqual(self.other.execute("SELECT max(n) FROM t").fetchall(), [(-8,)])

    def test_for_update_reads_on_a_read_only_connection(self):
        self.url = self.url.replace("///shop?", "///file:shop?uri=true&") + "&mode=ro"

        def work(engine):
            with engine.begin() as connection:
                self.assertEqual(connection.scalar(READ.with_for_update()), 0)

        self.engines(work)

    def test_django_reads_inside_the_transaction(self):
        subprocess.run([sys.executable, "-c", DJANGO, self.name], check=True, timeout=240)


class Replicated(Directory):
    partitions = 0


class Partitioned(Directory):
    partitions = 2

    def test_serializable_queries_run_in_the_partitions(self):
        def work(engine):
            for end in (lambda: connection.commit(),
                        lambda: connection.connection.cursor().execute("DELETE FROM t")):
                with engine.connect() as connection:
                    connection.scalar(READ)
                    self.assertFalse(connection.connection.in_transaction)  # so it has no limit
                    self.other.execute("UPDATE t SET n = n + 1")
                    connection.scalar(READ)
                    self.assertRaisesRegex(Exception, "another writer has changed", end)

        self.engines(work, isolation_level="SERIALIZABLE")


class Reader(OneNode):
    def test_serializable_needs_only_the_read_right(self):
        for partitions in 0, 2:
            with kiln.connect(f"kiln://{self.address}/d{partitions}", timeout=120) as client:
                client.create(partitions=partitions, copies=min(partitions, 1))
                client.sql("CREATE TABLE t(n)")
                client.sql("INSERT INTO t VALUES (7)")
        Path("password").write_text("secret")
        for words in "root @all=admin", "ada @all=read --user root --password-file password":
            subprocess.run([PROGRAMS + "kiln", "cluster", "user", "add", self.address,
                            *words.split()], input=b"secret", check=True, capture_output=True)
        for name in "d0", "d2":
            engine = sa.create_engine(f"kiln://ada:secret@{self.address}/{name}?timeout=120",
                                      isolation_level="SERIALIZABLE")
            self.addCleanup(engine.dispose)
            with self.subTest(name), engine.begin() as connection:
                self.assertEqual([connection.scalar(READ), connection.scalar(READ)], [7, 7])
