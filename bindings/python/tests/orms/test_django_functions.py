# SPDX-License-Identifier: Apache-2.0
"""On a node, Django's date functions give the results of the Python functions that SQLite calls."""
import datetime as dt
import random
import tempfile
import unittest
import zoneinfo
from unittest import mock

import django
from django.conf import settings
from django.core.management.color import no_style
from django.db import DatabaseError, connections, models
from django.db.models import Count, ExpressionWrapper, F, Max, StdDev, Value, Variance, Window
from django.db.models.functions import Extract, Random, Trunc, TruncDate, TruncTime
from django.utils import timezone

from kiln.django import features
from kiln.django.base import _Connection
from test_cluster import free_addresses
from test_dbapi import TIMEOUT, start_kilnd

ADDRESS, PEER = free_addresses(2)
settings.configure(USE_TZ=True, TIME_ZONE="UTC", DATABASES={
    "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
    "node": {"ENGINE": "kiln.django", "NAME": f"kiln://{ADDRESS}/d",
             "OPTIONS": {"timeout": TIMEOUT}}})
django.setup()
DATE_PARTS = "year quarter month week day".split()
TIME_PARTS = "hour minute second".split()
STEPS = [dt.timedelta(microseconds=n) for n in (0, 1, -1, 86400 * 10**6, -10**14 - 999999)]


class Event(models.Model):
    id = models.AutoField(primary_key=True)
    at, day = models.DateTimeField(null=True), models.DateField(null=True)
    time, span = models.TimeField(null=True), models.DurationField(null=True)
    parent = models.ForeignKey("self", models.CASCADE, null=True)

    class Meta:
        app_label = "events"


class Guest(models.Model):
    id = models.AutoField(primary_key=True)
    event = models.ForeignKey(Event, models.CASCADE)

    class Meta:
        app_label = "events"


def events():
    """The days around each new year have all the cases of ISO weeks."""
    generator = random.Random(1)
    times = [dt.datetime(year, 1, 1, tzinfo=dt.timezone.utc) + dt.timedelta(days, 0, microseconds)
             for year in (1500, 1970, *range(2019, 2028), 9000) for days in range(-3, 4)
             for microseconds in (0, -1, generator.randrange(366 * 86400 * 10**6))]
    return [Event()] + [Event(at=at, day=at.date(), time=at.time(), span=generator.choice(STEPS))
                        for at in times]


class Functions(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        work = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.addClassCleanup(cls.enterClassContext(start_kilnd(work, ADDRESS, PEER, "--new")).kill)
        cls.addClassCleanup(connections.close_all)
        for alias in connections:
            with connections[alias].schema_editor() as editor:
                editor.create_model(Event)
                editor.create_model(Guest)
            Event.objects.using(alias).bulk_create(events())

    def same(self, query):
        expected, found = (list(query(Event.objects.using(alias).order_by("id")))
                           for alias in ("default", "node"))
        self.assertTrue(expected)
        for pair in zip(expected, found, strict=True):
            self.assertEqual(*pair)

    def same_values(self, *expressions):
        for expression in expressions:
            with self.subTest(expression):
                self.same(lambda rows: rows.annotate(x=expression).values_list("at", "span", "x"))

    def test_parts(self):
        for field, parts in (("at", DATE_PARTS + TIME_PARTS), ("day", DATE_PARTS),
                             ("time", TIME_PARTS)):
            weekly = ["iso_year", "week_day", "iso_week_day"] if field != "time" else []
            self.same_values(*[Extract(field, part) for part in parts + weekly],
                             *[Trunc(field, part) for part in parts])
        earlier = ExpressionWrapper(F("at") + STEPS[4], models.DateTimeField())
        self.same_values(TruncDate("at"), TruncTime("at"), Trunc("at", "hour", models.TimeField()),
                         Trunc("at", "week", models.DateField()),
                         Extract(Trunc(earlier, "quarter"), "week"))

    def test_arithmetic(self):
        for field, kind in (("at", models.DateTimeField()), ("day", models.DateField())):
            sums = [each for step in (*STEPS, F("span"))
                    for each in (F(field) + step, step + F(field), F(field) - step)]
            self.same_values(*[ExpressionWrapper(each, kind) for each in sums])
        first = events()[2]
        self.same_values(*[ExpressionWrapper(each, models.DurationField()) for each in (
            F("at") - first.at, F("day") - first.day,
            F("time") - Value(first.time, models.TimeField()))])
        self.same_values(F("id").bitxor(-6))
        if django.VERSION >= (4,):
            self.same_values(*[ExpressionWrapper(each, models.DurationField())
                               for each in (F("span") * 2.5, F("span") / 7)])

    def test_in_clauses(self):
        self.same(lambda rows: rows.filter(at__date=dt.date(2020, 12, 31), at__month__in=[12, 1],
                                           day__week_day__gt=2).values_list("id"))
        self.same(lambda rows: rows.datetimes("at", "month"))
        self.same(lambda rows: rows.values("at__quarter").annotate(
            Count("id"), last=TruncDate(Max("at"))).order_by("at__quarter"))
        self.same_values(TruncDate(Window(Max("at"), partition_by=Extract("day", "year"))),
                         Value("RAND(), django_time_diff(?", models.TextField()))
        draws = set(Event.objects.using("node").values_list(Random(), flat=True))
        self.assertTrue(len(draws) > 100 and all(0 <= draw < 1 for draw in draws))

    def test_time_zones(self):
        for zone in (zoneinfo.ZoneInfo("Europe/Oslo"), zoneinfo.ZoneInfo("Asia/Kathmandu"),
                     dt.timezone(-dt.timedelta(hours=3, minutes=30))):
            with timezone.override(zone):  # Django 3.2 has pytz, which lacks the other years
                self.same(lambda rows: rows.filter(day__year__range=(1970, 2030)).values_list(
                    "at__hour", "at__minute", "at__week", TruncDate("at"), TruncTime("at")))

    def test_regular_expressions_and_aggregates(self):
        self.same(lambda rows: rows.filter(day__regex=r"^\d+-01-0[12]\Z").values_list("id"))
        self.same(lambda rows: [rows.aggregate(StdDev("id"), Variance("id", sample=True))])
        with connections["node"].cursor() as cursor:
            cursor.execute("CREATE TABLE checked(id CHECK (id REGEXP '^[1-8]'))")
            cursor.execute("INSERT INTO checked VALUES (18)")
            self.assertRaisesRegex(DatabaseError, "CHECK", cursor.execute,
                                   "INSERT INTO checked VALUES (9)")

    def test_features_are_those_of_the_nodes_sqlite(self):
        for version, has_feature in ((3, 24), False), ((3, 99), True):
            node = connections.create_connection("node")
            with mock.patch.object(_Connection, "execute") as execute:
                execute().fetchall.return_value = [(".".join(map(str, version)),)]
                self.assertEqual(node.sqlite_version_info, version)
            name = ("supports_over_clause" if django.VERSION < (4,)
                    else "can_return_columns_from_insert" if django.VERSION < (6,)
                    else "supports_aggregate_order_by_clause")
            self.assertIs(getattr(node.features, name), has_feature)
            self.assertIsNone(node.connection)
        self.assertFalse(features._depends_on_version("supports_transactions"))

    def test_a_closed_connection_is_unusable(self):
        node = connections["node"]
        node.ensure_connection()
        self.assertTrue(node.is_usable())
        node.connection.close()
        self.assertFalse(node.is_usable())
        node.close()

    def test_flush_follows_foreign_keys(self):
        for table in ("events_event", "events_guest"):
            self.assertCountEqual(*[
                each.ops.sql_flush(no_style(), [table], allow_cascade=True)
                for each in connections.all()])
