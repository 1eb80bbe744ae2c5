# SPDX-License-Identifier: Apache-2.0
"""Loading from pyarrow, pandas, Polars and DuckDB."""
import gc
import math
import os
import signal
import threading
import unittest
from datetime import date, datetime, time as clock, timedelta, timezone
from decimal import Decimal

import duckdb
import numpy
import pandas
import polars
import pyarrow as pa

import kiln
from nodes import OneNode
from support import Case

UTC = timezone.utc
NOON = datetime(2024, 2, 29, 12, 30, tzinfo=UTC)
WORDS = ["", "short", "ünïcode, and longer than twelve bytes", None]
BLOBS = [b"", b"\xff\0", bytes(range(40)), None]
LISTS = [[1, 2], [], None, [3], [None], [4, None, 5]]
DAYS = [datetime(1969, 12, 31, tzinfo=UTC), datetime(2024, 2, 29, tzinfo=UTC)]


def same(values, kind):
    return pa.array(values, kind), values


def decimals(texts, kind, stored):
    return pa.array([Decimal(text) for text in texts], kind), stored


# An array, and what Python reads back.
COLUMNS = [
    same([None, None], pa.null()),
    same([True, None, False] * 4, pa.bool_()),
    *(same([-1 << bits - 1, None, (1 << bits - 1) - 1], f"int{bits}") for bits in (8, 16, 32, 64)),
    *(same([0, None, (1 << bits) - 1], f"uint{bits}") for bits in (8, 16, 32)),
    same([(1 << 63) - 1, 0], pa.uint64()),
    *(same([1.0, None, -0.0, 2.0 ** -24, -65504.0, math.inf, math.nan], f"float{bits}")
      for bits in (16, 32, 64)),
    *(same(WORDS, kind) for kind in (pa.string(), pa.large_string(), pa.string_view())),
    *(same(BLOBS, kind) for kind in (pa.binary(), pa.large_binary(), pa.binary_view())),
    same([b"abc", None, b"\0\0\0"], pa.binary(3)),
    (pa.array(WORDS * 2).dictionary_encode(), WORDS * 2),
    (pa.array(WORDS * 2).dictionary_encode(null_encoding="encode"), WORDS * 2),
    (pa.RunEndEncodedArray.from_arrays([2, 3, 6], ["a", None, "b"]), ["a", "a", None, *"bbb"]),
    decimals(["0.10", "-19.99", "0"], pa.decimal32(7, 2), [0.1, -19.99, 0.0]),
    decimals(["9999999999999.99"], pa.decimal64(18, 2), [9999999999999.99]),
    decimals(["1234.5", "-0.000000000000000001"], pa.decimal128(38, 18), [1234.5, -1e-18]),
    decimals([str(-1 << 63)], pa.decimal256(76, 0), [-1 << 63]),
    decimals(["12e3", "0"], pa.decimal128(5, -3), [12000, 0]),
    *((pa.array([day.date() for day in DAYS], kind), DAYS) for kind in (pa.date32(), pa.date64())),
    *(same([NOON, None, DAYS[0]], pa.timestamp(unit, zone))
      for unit in ("s", "ms", "us", "ns") for zone in (None, "Asia/Tokyo")),
    (pa.array([clock(0), clock(13, 5, 9, 250000)], pa.time32("ms")), ["00:00:00", "13:05:09.250"]),
    (pa.array([1, 86399999999000], pa.time64("ns")), ["00:00:00.000000001", "23:59:59.999999"]),
    *((pa.array([timedelta(seconds=-2), None], pa.duration(unit)), [-2000000, None])
      for unit in ("s", "ms", "us", "ns")),
    *(same(LISTS, kind(pa.int32()))
      for kind in (pa.list_, pa.large_list, pa.list_view, pa.large_list_view)),
    same([[1, 2], None, [None, 3]], pa.list_(pa.int8(), 2)),
    same([[[1], [2, 3]], [[], None], [[4, 5]]], pa.list_(pa.list_(pa.int64()))),
    same([[], [None, None], None], pa.list_(pa.null())),
    (pa.array([{"c": "x", "n": {"m": [1]}}, None, {}]), [{"c": "x", "n": {"m": [1]}}, None, {}]),
    same([[{"a": 1}], [{"a": 2}, {"a": 3}], [None]], None),
    (pa.array([[("k", 1), ("", None)], [], None], pa.map_(pa.string(), pa.int8())),
     [[{"key": "k", "value": 1}, {"key": ""}], [], None]),
]

# Numbers that neither an int nor a double holds.
LONG = [pa.array([1, (1 << 64) - 1], pa.uint64()),
        pa.array([Decimal(1), Decimal("99999999999999.99")], pa.decimal64(18, 2)),
        pa.array([Decimal(1), Decimal("-0.123456789012345678")], pa.decimal128(38, 18)),
        pa.array([Decimal(1), Decimal(1 << 63)], pa.decimal128(20, 0)),
        pa.array([Decimal(1), Decimal("-" + "9" * 76)], pa.decimal256(76, 0)),
        pa.array([[1], [2, 1 << 63]], pa.list_(pa.uint64()))]


def plain(value):
    """As a text that tells 1 from 1.0 and True, and 0.0 from -0.0."""
    if isinstance(value, dict):
        return repr({key: plain(each) for key, each in value.items()})
    return repr([plain(each) for each in value] if isinstance(value, list) else value)


def batches(count, then=lambda: None):
    """A stream of batches of 3,000 numbers.  It calls `then` after the last."""
    def generate():
        for first in range(0, count, 3000):
            yield pa.record_batch({"n": numpy.arange(first, min(first + 3000, count))})
        then()
    return pa.RecordBatchReader.from_batches(pa.schema({"n": pa.int64()}), generate())


class Loading(Case):
    def load(self, data, name="t"):
        with self.db.write() as txn:
            return txn.container(name, create=True).load(data)

    def records(self, name="t"):
        with self.db.read() as txn:
            return list(txn.container(name).scan())


class Types(Loading):
    def test_every_type_and_every_slice(self):
        for number, (array, expected) in enumerate(COLUMNS):
            for start in range(len(array)):
                with self.subTest(type=array.type, start=start):
                    name = f"t{number}_{start}"
                    self.assertEqual(self.load(pa.table({"c": array}).slice(start), name),
                                     len(array) - start)
                    self.assertEqual(plain([each.get("c") for each in self.records(name)]),
                                     plain(expected[start:]))

    def test_random_decimals_are_exact(self):
        for scale in (1, 9, 22, 23, 38):
            values = [Decimal(f"{self.random.randrange(-10 ** digits, 10 ** digits)}"
                              f"e{self.random.randint(0, 37 - digits) - scale}")
                      for digits in range(1, 16) for _ in range(20)]
            self.load(pa.table({"c": pa.array(values, pa.decimal128(38, scale))}), str(scale))
            self.assertEqual([Decimal(str(each["c"])) for each in self.records(str(scale))], values)

    def test_a_text_field_keeps_long_numbers(self):
        with self.db.write() as txn:
            table = pa.table({f"c{number}": array for number, array in enumerate(LONG)})
            for name in table.column_names:
                txn.define_field(name, str)
            txn.container("t", create=True).load(table)
            self.assertEqual(pa.table(txn.container("t")), table)

    def test_refusals_name_the_column_and_its_type(self):
        bad_text = pa.Array.from_buffers(pa.string(), 2, pa.array([b"ok", b"\xff"]).buffers())
        for array, error, words in [
                (pa.array([0, 1001], pa.timestamp("ns")), kiln.ConstraintError,
                 r"row 2: column 'c' \(timestamp\[ns\]\).*nanoseconds"),
                (pa.array([-1], pa.duration("ns")), kiln.ConstraintError, "nanoseconds"),
                (pa.array([1 << 60], pa.timestamp("s")), kiln.ConstraintError, "limit"),
                (bad_text, kiln.InvalidError, "row 2: column 'c'.*UTF-8"),
                (pa.nulls(1, pa.month_day_nano_interval()), kiln.UnsupportedError, "'c'.*interval"),
                (pa.UnionArray.from_sparse(pa.array([0], pa.int8()), [pa.array([1])]),
                 kiln.UnsupportedError, "'c'.*union"),
                (pa.array(pandas.period_range("2024-01", periods=1, freq="M")),
                 kiln.UnsupportedError, "'c'.*pandas.period")]:
            with self.subTest(type=array.type), self.assertRaisesRegex(error, words):
                self.load(pa.table({"c": array}))

    def test_names(self):
        for names in (["a", "a"], ["a", ""], ["a", "x" * 256], ["a", "\n"], ["a", "$version"]):
            with self.subTest(names=names), self.assertRaisesRegex(kiln.InvalidError, "rename"):
                self.load(pa.table([[1], [2]], names=names))
        self.load(pa.table({"$id": [7, None], "$int": [1, 2], "a.b": [3, 4]}))
        self.assertEqual([(each.id, each) for each in self.records()],
                         [(7, {"$int": 1, "a.b": 3}), (8, {"$int": 2, "a.b": 4})])
        with self.assertRaisesRegex(kiln.ExistsError, "row 2"):
            self.load(pa.table({"$id": [6, 7]}))

    def test_only_tables_are_taken(self):
        self.assertRaisesRegex(TypeError, "list", self.load, [{"a": 1}])
        self.assertRaisesRegex(kiln.InvalidError, "not a table", self.load, pa.array([1]))
        self.assertEqual(self.load(pa.array([{"a": 1}, {"a": 2}]).slice(1)), 1)
        self.assertEqual(self.records(), [{"a": 2}])

    def test_libraries(self):
        expected = [{"n": 1, "s": "a text of over twelve bytes", "at": NOON, "l": [1.5]}, {"n": 2}]
        table = pa.Table.from_pylist(expected)
        for number, data in enumerate((table.to_pandas(), polars.from_arrow(table),
                                       duckdb.from_arrow(table),
                                       table.to_batches()[0], table.to_reader())):
            with self.subTest(kind=type(data)):
                self.load(data, f"t{number}")
                self.assertEqual(self.records(f"t{number}"), expected)
        for number, data in enumerate((
                pandas.DataFrame({"c": pandas.Categorical(["x", None]), "none": [None, None]}),
                polars.DataFrame({"c": ["x", None], "none": [None, None]},
                                 schema_overrides={"c": polars.Categorical}),
                duckdb.sql("SELECT c::ENUM('x') AS c, NULL n FROM (VALUES ('x'), (NULL)) t(c)"))):
            self.load(data, f"e{number}")
            self.assertEqual(self.records(f"e{number}"), [{"c": "x"}, {}])


class Fields(Loading):
    def type_of(self, name):
        with self.db.read() as txn:
            return txn.container("t")._dictionary.find(name)[1]

    def test_a_guessed_type_widens_when_a_value_needs_it(self):
        self.load(pa.table({"c": [1]}))
        self.load(pa.table({"c": pa.nulls(1, pa.string())}))
        self.assertEqual(self.type_of("c"), kiln.Type.INT)
        self.load(pa.table({"c": [2.5]}))
        self.assertEqual(plain([each.get("c") for each in self.records()]), plain([1, None, 2.5]))

    def test_a_converted_integer_can_be_incremented(self):
        self.load(pa.table({"c": [1]}))
        self.load(pa.table({"c": [2.5, 3.0]}))
        with self.db.write() as txn:
            table = txn.container("t")
            for record in 1, 3:
                table.patch(record, kiln.Patch().increment("c", 10).increment("c"))
            self.assertRaises(kiln.InvalidError, table.patch, 2, kiln.Patch().increment("c"))
            self.assertRaises(kiln.TooBigError, table.patch, 1, kiln.Patch().increment("c", 2**53))
        with kiln.connect(self.db) as client:
            self.assertEqual(client.transact(kiln.Batch().increment("t", 1, "c", -20)), [-8])
        self.assertEqual(plain([each["c"] for each in self.records()]), plain([-8, 2.5, 14.0]))
        self.assertEqual(self.type_of("c"), kiln.Type.DOUBLE)

    def test_a_declared_type_converts_exactly_or_refuses(self):
        with self.db.write() as txn:
            for name, kind in (("i", int), ("d", float), ("s", str)):
                txn.define_field(name, kind)
        self.load(pa.table({"i": [2.0], "d": [3], "s": pa.array([-1], pa.timestamp("ns"))}))
        for columns in ({"i": [2.5]}, {"i": ["1"]}, {"i": [math.nan]}, {"d": [(1 << 53) + 1]},
                        {"s": [{"a": 1}]}):
            with self.assertRaisesRegex(kiln.ConstraintError, "row 1: column.*declared"):
                self.load(pa.table(columns))
        self.assertEqual(plain(self.records()),
                         plain([{"i": 2, "d": 3.0, "s": "1969-12-31T23:59:59.999999999Z"}]))


class Failures(Loading):
    def test_a_failed_load_changes_and_keeps_nothing(self):
        gc.collect()
        before = pa.total_allocated_bytes()
        with self.db.write() as txn:
            container = txn.container("t", create=True)
            container.add({"kept": 1})
            with self.assertRaisesRegex(kiln.DiskError, "row 20001.*division"):
                container.load(batches(20000, lambda: 1 / 0))
            with self.assertRaisesRegex(kiln.ConstraintError, "row 9001"):
                container.load(pa.table({"n": pa.array([0] * 9000 + [1] * 9000, "timestamp[ns]")}))
            container.add({"n": "a name that is free again"})
        gc.collect()
        self.assertEqual(pa.total_allocated_bytes(), before)
        self.assertEqual(len(self.records()), 2)

    def test_a_reader_cannot_load(self):
        self.load(batches(1))
        with self.db.read() as txn:
            self.assertRaises(kiln.ReadOnlyError, txn.container("t").load, batches(1))

    def test_ctrl_c_is_sent_by_a_thread_that_runs_meanwhile(self):
        endless = pa.table({"n": pa.RunEndEncodedArray.from_arrays([1 << 26], [1])})
        self.addCleanup(signal.signal, signal.SIGINT,
                        signal.signal(signal.SIGINT, signal.default_int_handler))
        self.db.sql("CREATE TABLE declared(n INTEGER)")
        for name in ("t", "declared"):
            with self.db.write() as txn:
                container = txn.container(name, create=True)
                timer = threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGINT))
                with self.assertRaises(KeyboardInterrupt):
                    timer.start()
                    container.load(endless)
                timer.join()
                self.assertEqual(len(container), 0)


SHOP = """CREATE TABLE parent(id INTEGER PRIMARY KEY);
    CREATE TABLE t(id INTEGER PRIMARY KEY, Name TEXT NOT NULL, price DECIMAL CHECK (price > 0),
                   day DATE, at INSTANT, tags TEXT ARRAY, doc DOCUMENT, weight REAL,
                   kind TEXT DEFAULT 'plain', parent INTEGER REFERENCES parent);"""
ITEMS = {"id": [5, 6], "name": ["tea", "jam"], "price": [Decimal("2.50"), None],
         "day": [date(2024, 2, 29), None], "at": [NOON, None], "tags": [["a"], ["b", "c"]],
         "doc": [{"name": 1, "n": 2.5}, None]}
ROWS = [(5, "tea", 2.5, "2024-02-29", "2024-02-29 12:30:00", '["a"]', '{"name":1,"n":2.5}', None,
         "plain", None), (6, "jam", None, None, None, '["b","c"]', None, None, "plain", None)]


def check_table(case, sql, load):
    sql(SHOP)
    sql("PRAGMA foreign_keys = ON")
    case.assertEqual(load(pa.table(ITEMS)), 2)
    for columns, words in [({"name": [None]}, "NOT NULL"), ({"price": [-1]}, "CHECK"),
                           ({"id": [5]}, "id"), ({"parent": [1]}, "FOREIGN KEY"),
                           ({"price": [Decimal("1.2345678901234567")]}, "price"),
                           ({"weight": [(1 << 53) + 1]}, "weight"), ({"weight": [math.nan]}, "NaN"),
                           ({"other": [1]}, "other"), ({"NAME": ["y"]}, "case")]:
        with case.subTest(columns=columns), case.assertRaisesRegex(kiln.Error, words):
            load(pa.table({"name": ["x"]} | columns))
    case.assertEqual(list(sql("SELECT * FROM t ORDER BY id")), ROWS)


class Tables(Loading):
    def test_constraints_hold(self):
        check_table(self, self.db.sql, self.load)

    def test_a_late_violation_undoes_all_rows(self):
        self.db.sql("CREATE TABLE t(n INTEGER CHECK (n <> 7000))")
        with self.db.write() as txn:
            with self.assertRaisesRegex(kiln.ConstraintError, "row 7001: CHECK"):
                txn.container("t").load(batches(9000))
            self.assertEqual(txn.container("t").load(batches(7000)), 7000)
        self.assertEqual(list(self.db.sql("SELECT count(*), sum(n) FROM t")), [(7000, 24496500)])


class Clients(OneNode):
    def clients(self):
        yield self.enterContext(kiln.connect(self.db))
        client = self.enterContext(kiln.connect("directory"))
        client.create()
        yield client
        for partitions in (0, 3):
            client = self.enterContext(kiln.connect(f"kiln://{self.address}/db{partitions}"))
            client.create(partitions, copies=min(partitions, 1))
            self.addCleanup(client.drop)
            yield client

    def test_every_type(self):
        size = max(len(array) for array, _ in COLUMNS)
        table = pa.table({f"c{number}": pa.chunked_array([array] * size)[:size]
                          for number, (array, _) in enumerate(COLUMNS)} | {"row": range(size)})
        for client in self.clients():
            for name in ("first", "second"):  # which finds the fields defined
                self.assertEqual(client.load(name, table), size)
                records = list(client.query(name, order=["row"]))
                for number, (array, expected) in enumerate(COLUMNS):
                    self.assertEqual(plain([each.get(f"c{number}") for each in records]),
                                     plain((expected * size)[:size]), array.type)

    def test_a_long_number_never_becomes_a_text_among_numbers(self):
        for client in self.clients():
            client.sql("CREATE TABLE untyped(c)")
            for number, array in enumerate(LONG):
                for name in (f"t{number}", "untyped"):
                    with self.assertRaisesRegex(kiln.ConstraintError, "row 2.*'c'.*digits.*cast"):
                        client.load(name, pa.table({"c": array}))

    def test_many_rows_and_a_failure(self):
        for client in self.clients():
            self.assertEqual(client.load("t", batches(70000)), 70000)
            self.assertEqual(list(client.sql("SELECT count(DISTINCT n), count(*), max(n) FROM t")),
                             [(70000, 70000, 69999)])
            with self.assertRaises(kiln.DiskError) as caught:
                client.load("t", batches(70000, lambda: 1 / 0))
            self.assertEqual(client.count("t"), 70000)
            if not client._handle.in_process:
                self.assertIn("; 0 rows are committed", str(caught.exception))

    def test_a_refused_row_leaves_no_other(self):
        for client in self.clients():
            client.sql("CREATE TABLE plain(k INTEGER PRIMARY KEY)")
            client.sql("CREATE TABLE named(k INTEGER UNIQUE)")
            client.sql("CREATE TABLE child(k INTEGER PRIMARY KEY, parent INTEGER REFERENCES plain)")
            for name, count in ("plain", 70000), ("named", 5000), ("child", 5000):
                with self.assertRaises((kiln.ExistsError, kiln.ConstraintError), msg=name):
                    client.load(name, pa.table({"k": [*range(1, count), 1]}))
                self.assertEqual(client.count(name), 0, name)

    def test_a_null_does_not_become_the_default(self):
        for client in self.clients():
            client.sql("CREATE TABLE t(k INTEGER PRIMARY KEY, s TEXT DEFAULT 'x', a TEXT ARRAY)")
            client.load("t", pa.table({"k": [1, 2, 3], "s": ["a", None, None],
                                       "a": [None, None, ["one"]]}))
            client.load("t", pa.table({"k": [4]}))
            self.assertEqual([row.s for row in client.sql("SELECT s FROM t ORDER BY k")],
                             ["a", None, None, "x"])

    def test_more_than_partitions_take_in_one_transaction(self):
        for client in self.clients():
            self.assertEqual(client.load("t", pa.table({"s": ["x" * 500_000] * 150})), 150)
            self.assertEqual(list(client.sql("SELECT sum(length(s)) FROM t")), [(75_000_000,)])

    def test_another_type(self):
        for client in self.clients():
            client.load("t", pa.table({"c": [1]}))
            client.load("other", pa.table({"c": ["x"]}))
            self.assertEqual(list(client.query("other")), [{"c": "x"}])
            client.load("t", pa.table({"c": [2.5]}))
            self.assertEqual(list(client.sql("SELECT c, typeof(c) FROM t ORDER BY c")),
                             [(1.0, "real"), (2.5, "real")])

    def test_integers_before_one_that_no_double_holds_stay_integers(self):
        for client in self.clients():
            client.load("t", pa.table({"n": [0], "c": [0.5]}))
            client.load("t", pa.Table.from_batches(
                pa.table({"n": range(1, 5), "c": [7, 2**60, 2**53 + 1, 8]}).to_batches(2)))
            self.assertEqual(repr([row[0] for row in client.sql("SELECT c FROM t ORDER BY n")]),
                             repr([0.5, 7, 2**60, 2**53 + 1, 8]))

    def test_an_empty_list_comes_first(self):
        for client in self.clients():
            for name, value, text in (("t", 1, "[1]"), ("other", "x", '["x"]')):
                client.load(name, pa.table({"n": [1, 2], "c": [[], [value]]}))
                self.assertEqual(list(client.sql(f"SELECT n, c FROM {name} ORDER BY n")),
                                 [(1, "[]"), (2, text)])

    def test_tables(self):
        for client in self.clients():
            check_table(self, client.sql, lambda data: client.load("t", data))


if __name__ == "__main__":
    unittest.main()
