# SPDX-License-Identifier: Apache-2.0
"""Results for pyarrow, pandas, Polars and DuckDB."""
import contextlib
import gc
import io
import json
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import tracemalloc
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import date, datetime, time as clock, timedelta, timezone
from decimal import Decimal
from pathlib import Path

import duckdb
import pandas
import polars
import pyarrow as pa
import pyarrow.compute

import kiln
from kiln import dbapi
from kiln._client_export import _PACKED
from nodes import OneNode
from support import Case

UTC = timezone.utc
NOON = datetime(2024, 2, 29, 12, 30, tzinfo=UTC)
NUMBERS = ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {}) "
           "SELECT {} FROM n")
SEED = int(os.environ.get("KILN_TEST_SEED", "1"))


def integers(bits, signed):
    low, high = (-1 << bits - 1, (1 << bits - 1) - 1) if signed else (0, (1 << min(bits, 63)) - 1)
    return lambda r: r.choice([low, high, 1, r.randint(low, high)])


def decimals(digits, scale):
    """A double holds 15 digits, wherever they stand."""
    def make(r):
        count = r.randint(1, min(digits, 15))
        shift = r.randint(0, (digits if scale > 0 else min(digits, 15)) - count)
        return Decimal(f"{r.choice('+-')}{r.randrange(10 ** count)}e{shift - scale}")
    return make


def words(r):
    return "".join(r.choices('aé€😀"\\\n[', k=r.randrange(6)))


def instants(step):
    return lambda r: r.randint(-10 ** 9, 4 * 10 ** 9) * step


# A type, and a function that makes one of its values.
SCALARS = [
    (pa.bool_(), lambda r: r.random() < 0.5),
    *((pa.type_for_alias(f"{'u' * (not signed)}int{bits}"), integers(bits, signed))
      for bits in (8, 16, 32, 64) for signed in (False, True)),
    *((kind, lambda r: r.choice([0.0, 1.0, 2.0 ** 60, float("inf"), r.uniform(-9, 9)]))
      for kind in (pa.float32(), pa.float64())),
    (pa.string(), words), (pa.large_string(), words),
    (pa.binary(), lambda r: r.randbytes(r.randrange(5))), (pa.binary(3), lambda r: r.randbytes(3)),
    (pa.decimal32(7, 2), decimals(7, 2)), (pa.decimal64(18, 4), decimals(18, 4)),
    (pa.decimal128(38, 18), decimals(38, 18)), (pa.decimal128(25, 0), decimals(25, 0)),
    (pa.decimal256(76, 30), decimals(76, 30)), (pa.decimal128(9, -3), decimals(9, -3)),
    (pa.date32(), lambda r: date(1, 1, 1) + timedelta(r.randrange(3_000_000))),
    (pa.date64(), lambda r: date(1960, 1, 1) + timedelta(r.randrange(30_000))),
    (pa.timestamp("s"), instants(1)), (pa.timestamp("ms", "Europe/Oslo"), instants(999)),
    (pa.timestamp("us", "UTC"), instants(999_999)), (pa.timestamp("ns"), instants(999_999_000)),
    (pa.duration("s"), instants(1)), (pa.duration("ns"), instants(1000)),
    (pa.time32("s"), lambda r: clock(r.randrange(24), 59, 1)),
    (pa.time64("ns"), lambda r: r.randrange(86400 * 10 ** 9)),
]


def nullable(make):
    return lambda r: None if r.random() < 0.2 else make(r)


def random_type(r, names, depth=0):
    """Every member has a name of its own, because SQL has one type for each name."""
    shape = r.randrange(8 if depth < 3 else 4)
    if shape < 4:
        kind, make = r.choice(SCALARS)
        return kind, nullable(make)
    if shape == 4:
        members = {next(names): random_type(r, names, depth + 1) for _ in range(r.randint(1, 3))}
        return (pa.struct({name: kind for name, (kind, _) in members.items()}),
                nullable(lambda r: {name: make(r) for name, (_, make) in members.items()}))
    kind, make = random_type(r, names, depth + 1)
    if shape == 5:
        return (pa.map_(pa.string(), kind),
                nullable(lambda r: [(f"k{at}", make(r)) for at in range(r.randrange(3))]))
    return ((pa.list_, pa.large_list)[shape - 6](kind),
            nullable(lambda r: [make(r) for _ in range(r.randrange(4))]))


def random_table(r, rows):
    names = (f"f{number}" for number in range(10 ** 6))
    columns = {"n": pa.array(range(rows), pa.int64())}
    for _ in range(r.randint(1, 8)):
        kind, make = random_type(r, names)
        columns[next(names)] = pa.array([make(r) for _ in range(rows)], kind)
    return pa.table(columns)


def every_scalar(r):
    return pa.table({"n": range(30)} | {
        f"s{at}": pa.array([nullable(make)(r) for _ in range(30)], kind)
        for at, (kind, make) in enumerate(SCALARS)})


def far_instants(repeats):
    """Each type's instants in ascending order, from its first to its last that a load accepts."""
    def column(kind, unit):
        last, year_0, year_10000 = (count // unit for count in (
            (1 << 63) - 1, -62167219200000000, 253402300800000000))
        values = [-last, -10 ** 17 // unit, year_0 - 1, year_0, 0, year_10000 - 1, year_10000,
                  10 ** 18 // unit, last]
        return pa.array([value for value in values for _ in range(repeats)], kind)

    micros = column(pa.timestamp("us", "UTC"), 1)
    return pa.table({
        "n": range(len(micros)), "us": micros, "ms": column(pa.timestamp("ms", "UTC"), 1000),
        "s": column(pa.timestamp("s"), 10 ** 6), "day": column(pa.date32(), 86400 * 10 ** 6)})


class Tables(Case):
    def assertSame(self, source, expected):
        table = pa.table(source)
        table.validate(full=True)
        self.assertEqual(sorted(table.column_names), sorted(expected.column_names))
        table = table.take(pyarrow.compute.sort_indices(table["n"]))
        for name in expected.column_names:
            self.assertEqual(table[name].type, expected[name].type, name)
            self.assertTrue(table[name].equals(expected[name]),
                            f"{name}: {table[name]} != {expected[name]}")

    def assertSameInSql(self, run, name, table):
        """SQL has no column for a field without a value."""
        names = [column for column in table.column_names
                 if table[column].null_count < len(table) and column in pa.table(
                     run(f"SELECT * FROM {name} LIMIT 0")).column_names]
        self.assertSame(run(f"SELECT {', '.join(names)} FROM {name}"), table.select(names))

    def assertFarInstants(self, run, table):
        for rest in ("", "WHERE n + 0 >= 0", "ORDER BY us, n"):
            self.assertSame(run(f"SELECT * FROM far {rest}"), table)
        for key in ("us", "day", "max(ms)", "2", "m"):
            rows = run(f"SELECT n, max(s) AS m FROM far GROUP BY n ORDER BY {key}, n")
            self.assertEqual([row[0] for row in rows], [*range(len(table))], key)
        self.assertSame(run("SELECT n, (us) AS us, (SELECT us FROM far WHERE n = f.n) AS same "
                            "FROM far f WHERE n = 0 ORDER BY n"),
                        pa.table({"n": [0], "us": table["us"][:1], "same": table["us"][:1]}))
        self.assertSame(run("SELECT * FROM far WHERE us >= '10000-01-01'"),
                        table[len(table) * 2 // 3:])


class RoundTrips(Tables):
    def test_random_tables(self):
        r = random.Random(SEED)
        for number in range(60):
            table = random_table(r, r.choice([0, 1, 40])) if number else every_scalar(r)
            with self.subTest(number=number), kiln.open() as db, db.write() as txn:
                container = txn.container("t", create=True)
                container.load(table)
                self.assertSame(container, table)
                self.assertEqual(pa.table(container).column_names, table.column_names)
                if len(table):
                    self.assertSameInSql(txn.sql, "t", table)

    def test_each_library(self):
        table = pa.table({
            "n": [1, 2], "big": [(1 << 62) + 1, None], "flag": [True, None], "text": ["é", None],
            "at": [NOON, None], "price": pa.array([Decimal("1.10"), None], pa.decimal128(9, 2)),
            "tags": [[(1 << 62) + 1, None], []], "home": [{"city": "Oslo"}, None]})
        with self.db.write() as txn:
            txn.container("t", create=True).load(table)
        rows = self.db.sql("SELECT * FROM t")
        self.assertEqual(rows.to_arrow_table(), table)
        self.assertEqual(rows.pl().to_dicts(), table.to_pylist())
        self.assertEqual(polars.DataFrame(rows).to_dicts(), table.to_pylist())
        self.assertEqual(duckdb.sql("SELECT * FROM rows").to_arrow_table().to_pylist(),
                         table.to_pylist())
        cast = self.db.sql("SELECT CAST(price AS TEXT) AS price FROM t")
        self.assertEqual(cast.df().price[0], "1.1")
        frame = rows.df()
        self.assertEqual(pa.table(frame).to_pylist(), table.to_pylist())
        self.assertNotIn("object", [str(kind) for kind in frame.dtypes])
        frame.loc[0, "n"] = 7
        self.assertEqual(rows.to_arrow_table(), table)

    def test_a_frame_keeps_its_types(self):
        frame = pandas.DataFrame({
            "i": pandas.array([1, None], "Int32"), "u": pandas.array([1, 2], "uint8").to_numpy(),
            "x": [0.5, None], "s": ["a", None], "t": pandas.to_datetime(["2024-01-01", None]),
            "d": pandas.to_timedelta([1, 2], unit="s")})
        with self.db.write() as txn:
            txn.container("t", create=True).load(frame)
            pandas.testing.assert_frame_equal(txn.container("t").df(), frame)

    def test_the_example_in_the_manual(self):
        page = (Path(__file__).parents[4] / "docs/tasks/dataframes.md").read_text()
        program, expected = re.findall(r"```\w+\n(.*?)```", page, re.DOTALL)
        with contextlib.redirect_stdout(io.StringIO()) as output:
            exec(program, {})
        self.assertEqual(output.getvalue(), expected)

    def test_pyarrow_can_be_imported_after_kiln_has_needed_openssl(self):
        for opening in ("kiln.connect('plain.db'); db.create()",
                        "kiln.open('secret.db', secret=kiln.Secret(key=bytes(range(32))))"):
            program = f"import kiln; db = {opening}; db.sql('SELECT 1').to_arrow_table()"
            subprocess.run([sys.executable, "-c", program], check=True, timeout=120)

    def test_a_remembered_type_never_changes_a_value(self):
        with self.db.write() as txn:
            container = txn.container("t", create=True)
            container.load(pa.table({"a": pa.array([1], pa.int8()), "d": [date(2024, 1, 1)]}))
            container.add({"a": 300, "d": NOON})
            self.assertEqual(pa.table(container).to_pylist()[1], {"a": 300, "d": NOON})


class Results(Tables):
    def setUp(self):
        super().setUp()
        self.connection = dbapi.connect("results.db")
        self.addCleanup(self.connection.close)
        self.client = self.enterContext(kiln.connect(self.db))

    def runners(self):
        """Each kind of result has its own path."""
        yield from (self.db.sql, self.connection.execute, self.client.sql)
        for begin in (self.db.read, self.db.write):
            with begin() as txn:
                yield txn.sql

    def test_declared_types_also_without_rows(self):
        schema = pa.schema({
            "n": pa.int64(), "x": pa.float64(), "s": pa.large_string(), "b": pa.large_binary(),
            "f": pa.bool_(), "at": pa.timestamp("us", "UTC"), "l": pa.list_(pa.large_string())})
        for run in (self.db.sql, self.connection.execute):
            run("CREATE TABLE t(n INT, x REAL, s TEXT, b BLOB, f BOOL, at INSTANT, l TEXT ARRAY)")
            run("""INSERT INTO t VALUES (1, 2, 's', x'00', 1, '2024-02-29 12:30', '["a"]')""")
        expected = pa.table([[1], [2], ["s"], [b"\0"], [True], [NOON], [["a"]]], schema)
        for run in self.runners():
            self.assertSame(run("SELECT * FROM t"), expected)
            self.assertSame(run("SELECT * FROM t WHERE n > ?; -- none", [5]), expected[:0])
            self.assertEqual(list(run("SELECT n, n, 1+n FROM t WHERE 0").df()), ["n", "n", "1+n"])

    def test_a_column_that_may_have_arrays(self):
        texts = ["[1]", '["a", "b"]', '{"a":1}']
        with self.db.write() as txn:
            table = txn.container("t", create=True)
            table.add_many([{"s": text, "v": ["a"]} for text in texts])
            table.delete(table.add({"s": ["a"], "v": 1}))
        self.assertEqual(pa.table(self.db.sql("SELECT s, v FROM t")).to_pydict(),
                         {"s": texts, "v": [["a"]] * 3})

    def test_instants_before_the_year_0_and_after_9999(self):
        table = far_instants(150)  # more than a first batch
        with kiln.connect("results.db") as own:
            for client in (own, self.client):
                client.load("far", table)
        for run in self.runners():
            self.assertFarInstants(run, table)
        self.assertSame(self.client.query("far"), table)
        self.assertSame(self.client.query("far", select=table.column_names), table)

    def test_rows_that_were_read_and_rows_that_were_not_have_one_type(self):
        """Those were texts, and these are instants.  Only the type INSTANT is one in Arrow."""
        self.db.sql("CREATE TABLE t(n INT, at INSTANT, day DATE)")
        with self.db.write() as txn:
            txn.container("t").add_many({"n": n, "at": NOON, "day": NOON} for n in range(25_000))
        for run in (self.db.sql, self.client.sql):
            rows, text = run("SELECT * FROM t"), "2024-02-29 12:30:00"
            self.assertEqual(next(rows), (0, text, text))
            self.assertSame(rows, pa.table({"n": range(1, 25_000), "at": [NOON] * 24_999,
                                            "day": pa.array([text] * 24_999, pa.large_string())}))
            self.assertEqual(list(run("SELECT * FROM t"))[-1], (24_999, text, text))

    def test_returning_has_declared_types(self):
        for run in (self.db.sql, self.connection.execute, self.client.sql):
            run("CREATE TABLE IF NOT EXISTS t(n INT, at INSTANT, f BOOL)")
            self.assertSame(run("INSERT INTO t VALUES (1, '2024-02-29 12:30', 1) RETURNING *"),
                            pa.table({"n": [1], "at": [NOON], "f": [True]}))

    def test_a_query_continues_after_the_rows_that_were_read(self):
        with self.db.write() as txn:
            txn.container("t", create=True).add_many(
                {"n": n, **({"x": n / 3, "l": [n, 1]} if n % 7 == 1 else {"l": n})}
                for n in range(2500))
        table = pa.table({"n": range(2500),
                          "x": [n / 3 if n % 7 == 1 else None for n in range(2500)],
                          "l": pa.array([[n, 1] if n % 7 == 1 else [n] for n in range(2500)],
                                        pa.large_list(pa.int64()))})
        for taken in (0, 1, 1000):
            for select, names in (([], "nxl"), (["n", "x", "all(l)"], ["n", "x", "all(l)"])):
                rows = self.client.query("t", select=select)
                for _ in range(taken):
                    next(rows)
                self.assertSame(rows, table.rename_columns(list(names))[taken:])
        with self.db.write() as txn:
            txn.container("t").add({"n": "text"})
        self.assertEqual(pa.table(self.client.query("t"))["n"][-1].as_py(), '"text"')

    def test_no_row_of_a_client_is_printed_or_an_object(self):
        with self.db.write() as txn:
            txn.container("t", create=True).load(pa.table({"x": [n / 7 for n in range(20_000)]}))
        for read in (lambda: self.client.sql("SELECT * FROM t"), lambda: self.client.query("t"),
                     lambda: self.client.query("t", select=["x"])):
            pa.table(read())
            tracemalloc.start()
            try:
                self.assertEqual(len(pa.table(read())), 20_000)
                self.assertLess(tracemalloc.get_traced_memory()[1], 40_000)
            finally:
                tracemalloc.stop()

    def test_a_type_that_changes_late(self):
        for run in self.runners():
            table = pa.table(run(NUMBERS.format(70_000, "iif(i < 70000, i, 0.5) AS a, "
                                                        "iif(i < 70000, NULL, 'x') AS b")))
            self.assertEqual(table[-2:].to_pylist(),
                             [{"a": 69999, "b": None}, {"a": 0.5, "b": "x"}])
            self.assertEqual([len(batch) for batch in table.to_batches()], [65536, 4464])

    def test_a_mixed_column_is_text(self):
        for run in self.runners():
            for last, text in (("'x'", "x"), ("x'00'", '{"$bytes":"00"}'),
                               ("9007199254740993", "9007199254740993")):
                frame = run(NUMBERS.format(3000, f"i, iif(i < 3000, 0.5, {last}) AS odd")).df()
                self.assertEqual(list(frame.odd[-2:]), ["0.5", text])

    def test_refusals_name_the_column_and_are_final(self):
        for run in self.runners():
            rows = run(NUMBERS.format(3000, "iif(i < 3000, 'x', CAST(x'ff' AS TEXT)) AS bad"))
            for _ in range(2):
                with self.assertRaisesRegex((kiln.Error, dbapi.Error), '"bad".*UTF-8'):
                    pa.table(rows)

    def test_a_failed_statement_gives_no_table(self):
        text = NUMBERS.format(200_000, "iif(i < 199000, i, abs(-9223372036854775807 - 1))")
        for run in (self.db.sql, self.connection.execute, self.client.sql):
            with self.assertRaisesRegex((kiln.Error, dbapi.Error), "overflow"):
                pa.table(run(text))
            rows = run(text)
            with self.assertRaisesRegex((kiln.Error, dbapi.Error), "overflow"):
                list(rows)
            if run != self.connection.execute:  # as in sqlite3, its error ends the rows
                self.assertRaises(kiln.StateError, pa.table, rows)

    def test_the_remaining_rows_can_be_read_again(self):
        for run in self.runners():
            for taken in (0, 1, 1500, 3000):
                rows = run(NUMBERS.format(3000, "i"))
                for _ in range(taken):
                    next(rows)
                for _ in range(2):
                    self.assertEqual(pa.table(rows)["i"].to_pylist(), [*range(taken + 1, 3001)])
                self.assertEqual(list(rows), [])

    def test_closed_rows_are_refused(self):
        for run in self.runners():
            rows = run(NUMBERS.format(3000, "i"))
            rows.close()
            with self.assertRaisesRegex((kiln.Error, dbapi.Error), "closed"):
                pa.table(rows)
        with self.db.read() as txn:
            rows, short = txn.sql(NUMBERS.format(3000, "i")), txn.sql("SELECT 1 AS a")
        self.assertRaises(kiln.StateError, rows.df)
        self.assertEqual(short.df().a[0], 1)
        with self.assertRaisesRegex(dbapi.ProgrammingError, "no result"):
            self.connection.execute("CREATE TABLE t(a)").df()

    def test_a_cursor_has_the_rows_of_its_last_statement(self):
        cursor = self.connection.cursor()
        cursor.execute("CREATE TABLE t(f BOOLEAN)")
        cursor.execute("INSERT INTO t VALUES (1) RETURNING 5 AS a")
        self.assertEqual(cursor.fetch_df().a[0], 5)
        self.assertEqual(cursor.execute("SELECT f FROM t").fetch_polars().rows(), [(True,)])
        self.assertEqual(cursor.execute("PRAGMA user_version").fetch_arrow_table().shape, (1, 1))

    def test_no_object_for_each_cell(self):
        for run in (self.db.sql, self.connection.execute, self.client.sql):
            rows = run(NUMBERS.format(300_000, "i + 0.5, 'row ' || i"))
            pa.table(run("SELECT 1"))
            tracemalloc.start()
            try:
                self.assertEqual(len(pa.table(rows)), 300_000)
                self.assertLess(tracemalloc.get_traced_memory()[1], 500_000)
            finally:
                tracemalloc.stop()

    def test_consumers_outlive_everything_on_other_threads(self):
        db, connection = kiln.open("short.db"), dbapi.connect("shorter.db")
        with db.write() as txn:
            container = txn.container("t", create=True)
            container.load(pa.table({"i": range(1, 150_001)}))
            sources = [container, txn.sql("SELECT i FROM t"), db.sql(NUMBERS.format(150_000, "i")),
                       connection.execute(NUMBERS.format(150_000, "i"))]
            ducks = [duckdb.connect() for _ in sources]
            for duck, source in zip(ducks, sources):
                duck.register("t", source)
            readers = [pa.RecordBatchReader.from_stream(source) for source in sources]
        connection.close()
        db.close()
        del db, connection, txn, container, sources, source
        gc.collect()
        joined = "SELECT count(*), max(b.i) FROM t a JOIN t b USING (i)"
        with ThreadPoolExecutor(4) as pool:
            self.assertEqual([*pool.map(lambda duck: duck.sql(joined).fetchall(), ducks)],
                             [[(150_000, 150_000)]] * 4)
            self.assertEqual([*pool.map(lambda each: len(each.read_all()), readers)], [150_000] * 4)

    def test_a_consumer_that_asks_again_after_the_columns_have_changed(self):
        cursor = self.connection.execute("SELECT 'text' AS a, 'more' AS b")
        relation = duckdb.connect().from_arrow(cursor)
        self.assertEqual(relation.fetchall(), [("text", "more")])
        cursor.execute("SELECT 123456789012 AS a")
        try:
            self.assertIn(relation.fetchall(), ([("text", "more")], [(123456789012,)]))
        except duckdb.Error:
            pass

    def test_a_container_is_read_again_after_a_write(self):
        with self.db.write() as txn:
            container = txn.container("t", create=True)
            for count in range(3):
                self.assertEqual(len(pa.table(container)), count)
                container.add({"a": count})
        self.assertRaises(kiln.StateError, pa.table, container)

    def test_a_signal_ends_the_conversion(self):
        def stop(*_):
            raise KeyboardInterrupt

        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, stop))
        rows = self.db.sql(NUMBERS.format(10 ** 8, "NULL"))
        signal.setitimer(signal.ITIMER_REAL, 0.1)
        self.assertRaises(KeyboardInterrupt, rows.to_arrow_table)
        self.assertRaises(kiln.StateError, rows.to_arrow_table)


class Clusters(Tables, OneNode):
    def database(self, url, partitions):
        client = self.enterContext(kiln.connect(url, timeout=120))
        client.create(partitions, copies=min(partitions, 1))
        self.addCleanup(client.drop)
        return client

    def test_round_trips(self):
        r = random.Random(SEED)
        tables = [every_scalar(r), *(random_table(r, 20) for _ in range(3))]
        for partitions in (0, 3):
            url = f"kiln://{self.address}/db{partitions}"
            client = self.database(url, partitions)
            connection = dbapi.connect(url)
            self.addCleanup(connection.close)
            for number, table in enumerate(tables):
                with self.subTest(partitions=partitions, number=number):
                    client.load(f"t{number}", table)
                    self.assertSame(client.query(f"t{number}"), table)
                    self.assertSameInSql(client.sql, f"t{number}", table)
                    self.assertSameInSql(connection.execute, f"t{number}", table)
            client.load("far", far_instants(1))
            for run in (client.sql, connection.execute):
                self.assertFarInstants(run, far_instants(1))
            self.assertSame(client.query("far"), far_instants(1))
            self.assertSame(client.sql("DELETE FROM far RETURNING *"), far_instants(1))
            self.assertIn("n", client.sql("PRAGMA table_info(t0)").df().name.tolist())
            rows = client.query("t0", where=["<", "n", 3], select=["n", "s0"], order=["n"])
            next(rows)
            self.assertSame(rows, tables[0].select(["n", "s0"])[1:3])

    def test_packed_rows_of_a_query_equal_its_json(self):
        tags = "tags" * 15
        documents = [{"n": n, "x": n / 2 if n % 2 else n, "day": "2025-01-30" if n % 3 else "",
                      tags: ["a"] * (n % 3 * 2), "home": {"city": "Oslo", "zip": None}}
                     for n in range(2100)]
        documents[1500][tags] = ["a"] * 20_000  # too large to be packed
        folder = self.enterContext(tempfile.TemporaryDirectory())
        for url, partitions in ((f"{folder}/db", 0), (f"kiln://{self.address}/packed0", 0),
                                (f"kiln://{self.address}/packed3", 3)):
            client = self.database(url, partitions)
            subprocess.run([os.environ["KILN_BUILD"] + "/bin/kiln", "record", "load", url, "t", "-",
                            *(["--type", "day:text"] if partitions else [])], check=True,
                           input="\n".join(map(json.dumps, documents)).encode(),
                           capture_output=True)
            for taken in (0, 1):
                for options in ({}, {"select": [f"all({tags})", "n", "all(x)", "home.city"]},
                                {"select": ["n", "count(*)", "sum(x)"], "group": ["n"]}):
                    rows = client.query("t", order=["n"], **options)
                    expected = documents if not options else [
                        dict(zip(options["select"], row))
                        for row in client.query("t", order=["n"], **options)]
                    if taken:
                        next(rows)
                    self.assertTrue(pa.table(rows).to_pylist() == expected[taken:], (url, options))
            for query, form in (b"{}", 1), (b'{"select":["n"],"group":["n"]}', 0):
                batch = kiln.Batch().operation("QUERY", "t", _PACKED + query, 1, "")
                self.assertEqual(client.split(batch)[0][1][0][0], form)
            whole = pa.table(client.query("t", where=["=", "n", 2]))
            self.assertEqual(whole["x"].type, pa.float64())

    def test_what_fits_a_request_only_without_packed_rows(self):
        client = self.database(f"kiln://{self.address}/limits", 0)
        client.sql("CREATE TABLE t(x REAL)")
        rows = client.sql(f"INSERT INTO t {NUMBERS.format(9500, 0.5)} RETURNING x" + ", x" * 99)
        self.assertEqual(pa.table(rows).shape, (9500, 100))
        client.sql("INSERT INTO t VALUES (1)".rjust(1 << 20))
        self.assertEqual(list(client.sql("SELECT count(*) FROM t")), [(9501,)])

    def test_many_pages(self):
        table = pa.table({"n": range(12_000), "at": [NOON] * 12_000, "s": ["x" * 800] * 12_000})
        for partitions in (0, 2):
            client = self.database(f"kiln://{self.address}/large{partitions}", partitions)
            client.load("t", table)
            self.assertSame(client.sql("SELECT * FROM t WHERE n >= :low", {"low": 0}), table)


if __name__ == "__main__":
    unittest.main()
