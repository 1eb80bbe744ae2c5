# SPDX-License-Identifier: Apache-2.0
"""SQLAlchemy finds a time however the loader, SQL or SQLAlchemy itself has written it."""
import datetime
import operator
import subprocess
import tempfile
import unittest

import sqlalchemy as sa

import kiln.sqlalchemy  # noqa: F401
from nodes import PROGRAMS, OneNode

NOON = datetime.datetime(2024, 3, 25, 12)
TIMES = [NOON - datetime.timedelta(hours=12), NOON - datetime.timedelta(microseconds=1), NOON,
         NOON + datetime.timedelta(milliseconds=500), NOON + datetime.timedelta(seconds=10)]
CSV = ("2024-03-25", "2024-03-25 11:59:59.999999", "2024-03-25T13:00:00+01:00",
       "2024-03-25 12:00:00.5", "2024-03-25 12:00:10")
COMPARISONS = operator.eq, operator.ne, operator.lt, operator.le, operator.gt, operator.ge


class Decorated(sa.TypeDecorator):
    impl, cache_ok = sa.DateTime, True


class LoadedTimes(unittest.TestCase):
    declared, planned = "DATETIME", "ix_t_at"

    def target(self):
        return self.enterContext(tempfile.TemporaryDirectory()) + "/db"

    def setUp(self):
        super().setUp()
        path = self.target()
        engine = sa.create_engine(path if "://" in path else f"kiln:///{path}")
        self.addCleanup(engine.dispose)
        self.table = sa.Table("t", sa.MetaData(), sa.Column("n", sa.Integer),
                              sa.Column("at", sa.DateTime), sa.Column("clock", sa.Time))
        with engine.begin() as connection:
            connection.exec_driver_sql(f"CREATE TABLE t(n INTEGER, at {self.declared}, clock TIME)")
            connection.exec_driver_sql("CREATE INDEX ix_t_at ON t(at)")
        lines = "".join(f"{n},{text},{TIMES[n].time()}\n" for n, text in enumerate(CSV))
        subprocess.run([f"{PROGRAMS}kiln", "record", "load", path, "t", "-"], check=True,
                       input="n,at,clock\n" + lines, text=True, capture_output=True, timeout=120)
        self.connection = self.enterContext(
            engine.connect().execution_options(isolation_level="AUTOCOMMIT"))
        self.connection.execute(self.table.insert(), [{"n": n, "at": at, "clock": at.time()}
                                                      for n, at in enumerate(TIMES)])

    def finds(self, condition, holds):
        """Each time has a loaded row and an inserted one."""
        found = self.connection.scalars(sa.select(self.table.c.n).where(condition)).all()
        self.assertEqual(sorted(found), sorted(2 * [n for n, at in enumerate(TIMES) if holds(at)]),
                         str(condition))

    def test_comparisons(self):
        at, clock = self.table.c.at, self.table.c.clock
        for time in TIMES:
            for compare in COMPARISONS:
                self.finds(compare(at, time), lambda own: compare(own, time))
                self.finds(compare(sa.literal(time), at), lambda own: compare(time, own))
                self.finds(compare(sa.type_coerce(at, Decorated), time),
                           lambda own: compare(own, time))
                self.finds(compare(clock, time.time()), lambda own: compare(own, time))
            self.finds(at.is_not_distinct_from(time), lambda own: own == time)
            self.finds(at.is_distinct_from(time), lambda own: own != time)
            self.finds(at.is_distinct_from(sa.literal(None, sa.DateTime)), lambda own: True)
            self.finds(at.between(time, NOON), lambda own: time <= own <= NOON)
            self.finds(~at.between(time, NOON), lambda own: not time <= own <= NOON)

    def test_lists(self):
        for times in [], TIMES[:1], TIMES[2:4]:
            self.finds(self.table.c.at.in_(times), lambda own: own in times)
            self.finds(self.table.c.at.not_in(times), lambda own: own not in times)

    def test_the_index_is_used(self):
        at, sent = self.table.c.at, []
        self.connection.execute(self.table.insert().values(
            [{"at": NOON - datetime.timedelta(days=n)} for n in range(900)]))
        sa.event.listen(self.connection, "before_cursor_execute",
                        lambda *arguments: sent.append(arguments[2:4]))
        for condition in at == NOON, at.between(NOON, NOON), at.in_(TIMES):
            self.connection.execute(sa.select(self.table.c.n).where(condition)).all()
            text, values = sent[-1]
            plan = self.connection.exec_driver_sql("EXPLAIN QUERY PLAN " + text, values).all()
            self.assertRegex(str(plan), self.planned)


class Instants(LoadedTimes):
    declared = "INSTANT"


class Partitions(LoadedTimes, OneNode):
    planned = "partitions: SELECT .* WHERE"

    def target(self):
        url = f"kiln://{self.address}/times"
        self.database(url, 2)
        return url
