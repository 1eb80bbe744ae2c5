# SPDX-License-Identifier: Apache-2.0
"""SQLAlchemy and pandas, on a directory and on a node."""
import contextlib
import datetime
import decimal
import sqlite3
import tempfile
import unittest
import warnings

import pandas
import sqlalchemy as sa
from sqlalchemy import orm

import kiln.dbapi
import kiln.sqlalchemy
from test_cluster import free_addresses
from test_dbapi import TIMEOUT, numbers, start_kilnd

Base = orm.declarative_base()


class Author(Base):
    __tablename__ = "author"
    id = sa.Column(sa.Integer, primary_key=True)
    name = sa.Column(sa.String(40), nullable=False, unique=True)
    books = orm.relationship("Book", cascade="all, delete-orphan")


class Book(Base):
    __tablename__ = "book"
    id = sa.Column(sa.Integer, primary_key=True)
    author_id = sa.Column(sa.ForeignKey("author.id", ondelete="CASCADE"), index=True)
    price = sa.Column(sa.Numeric(8, 2))
    day = sa.Column(sa.Date)
    tags = sa.Column(sa.JSON)


FRAME = pandas.DataFrame({
    "n": [1, 2, 2**62], "x": [0.5, None, 1e300], "text": ["é", None, ""],
    "yes": [True, False, True],
    "at": pandas.to_datetime(["2024-02-29 01:02:03", None, "1969-12-31 00:00:00"]),
    "day": [datetime.date(2024, 2, 29)] * 3, "time": [datetime.time(1, 2, 3)] * 3})


def reflected(engine):
    found = sa.inspect(engine)
    return [repr(get(table)) for table in found.get_table_names()
            for get in (found.get_columns, found.get_pk_constraint, found.get_foreign_keys,
                        found.get_indexes, found.get_unique_constraints)]


class Cases:
    def engine(self, url):
        engine = sa.create_engine(url, future=self.id().endswith("orm") or sa.__version__ > "2")
        self.addCleanup(engine.dispose)
        return engine

    def test_orm(self):
        engine, native = self.engine(self.url), self.engine("sqlite://")
        for each in (engine, native):
            Base.metadata.create_all(each)
        self.assertEqual(reflected(engine), reflected(native))
        book = {"price": decimal.Decimal("9.50"), "day": datetime.date(2024, 2, 29), "tags": ["a"]}
        with warnings.catch_warnings(action="ignore"), orm.Session(engine) as session:
            session.add(Author(name="Ada", books=[Book(**book)]))
            session.flush()
            with self.assertRaises(sa.exc.IntegrityError), session.begin_nested():
                session.add(Author(name="Ada"))
            session.commit()
            session.delete(session.query(Author).one())
            session.flush()
            session.rollback()
            found = session.query(Book).filter(Book.tags[0].as_string() == "a").one()
            self.assertEqual({name: getattr(found, name) for name in book}, book)
        with kiln.connect(self.target) as client:
            self.assertEqual(client.count("book"), 1)

    def test_compression_survives_a_rebuild(self):
        """Alembic's batch mode also reflects a table, and creates the new one from that."""
        engine, metadata = self.engine(self.url), sa.MetaData()
        sa.Table("old", metadata, sa.Column("n", sa.Integer), sa.CheckConstraint("n > 0", "plus"),
                 sa.CheckConstraint("1", name="compressed")).create(engine)
        old = sa.Table("old", sa.MetaData(), autoload_with=engine)
        old.to_metadata(metadata, name="new").create(engine)
        self.assertEqual({(each["name"], each["sqltext"])
                          for each in sa.inspect(engine).get_check_constraints("new")},
                         {("plus", "n > 0"), ("compressed", "1")})

    def frames(self, connection):
        FRAME.to_sql("frame", connection, index=False)
        FRAME.to_sql("frame", connection, if_exists="replace")
        FRAME.to_sql("frame", connection, if_exists="append", method="multi")
        self.assertRaises(ValueError, FRAME.to_sql, "frame", connection)
        return pandas.read_sql("SELECT * FROM frame", connection, parse_dates=["at"])

    def test_pandas_through_the_dbapi(self):
        with (contextlib.closing(kiln.dbapi.connect(self.target, TIMEOUT)) as ours,
              contextlib.closing(sqlite3.connect(":memory:")) as native,
              warnings.catch_warnings(action="error", category=UserWarning)):
            pandas.testing.assert_frame_equal(self.frames(ours), self.frames(native))
        with kiln.connect(self.target) as client:
            self.assertEqual(client.count("frame"), 6)

    def test_pandas_through_sqlalchemy(self):
        engines = self.engine(self.url), self.engine("sqlite://")
        pandas.testing.assert_frame_equal(*(self.frames(each) for each in engines))
        pandas.testing.assert_frame_equal(*(pandas.read_sql("frame", each) for each in engines))


class Directory(Cases, unittest.TestCase):
    def setUp(self):
        self.target = self.enterContext(tempfile.TemporaryDirectory()) + "/db"
        self.url = f"kiln:///{self.target}"

    def test_encryption(self):
        with open(f"{self.target}.key", "w") as file:
            file.write("81" * 32)
        engine = self.engine(f"{self.url}?key_file={self.target}.key")
        Base.metadata.create_all(engine)
        with self.assertRaises(sa.exc.DatabaseError) as caught:
            self.engine(self.url).connect()
        self.assertIsInstance(caught.exception.orig, kiln.BadSecretError)
        other = sa.create_engine(self.url, connect_args={"secret": kiln.Secret(key=b"\x81" * 32)})
        self.addCleanup(other.dispose)
        self.assertEqual(sa.inspect(other).get_table_names(), ["author", "book"])
        for url in (f"{self.url}?key=hunter2", f"{self.url}?passphrase=hunter2",
                    f"kiln://:hunter2@/{self.target}"):
            with self.assertRaises(sa.exc.ArgumentError) as caught:
                self.engine(url)
            self.assertNotIn("hunter2", str(caught.exception))


class Address(Cases, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.address, peer = free_addresses(2)
        work = cls.enterClassContext(tempfile.TemporaryDirectory())
        node = cls.enterClassContext(start_kilnd(work, cls.address, peer, "--new"))
        cls.addClassCleanup(node.kill)

    def setUp(self):
        self.target = f"kiln://{self.address}/d{next(numbers)}"
        self.url = f"{self.target}?timeout={TIMEOUT}"
