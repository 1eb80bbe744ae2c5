# SPDX-License-Identifier: Apache-2.0
"""The same cases for every kind of database, through kiln.connect() and kiln.aio.connect().

The oracle is a Database in memory: its sql() and its Container.
"""
import asyncio
import contextlib
import inspect
import math
import os
import pathlib
import sqlite3
import subprocess
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import date, datetime, timedelta, timezone

import kiln
from kiln import Batch
from kiln._library import lib
from test_cluster import free_addresses

TIMEOUT = 120
COUNTING = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "
MOMENT = datetime(2024, 2, 29, 13, 5, 0, 250001, timezone(timedelta(hours=2, seconds=1)))
shared = {}


def setUpModule():
    shared["work"] = work = pathlib.Path(unittest.enterModuleContext(tempfile.TemporaryDirectory()))
    shared["address"], peer, embedded = free_addresses(3)
    program = os.path.dirname(os.environ["KILN_LIBRARY"]) + "/../bin/kilnd"
    server = unittest.enterModuleContext(subprocess.Popen(
        [program, "--new", "--dir", work / "kilnd", "--listen", shared["address"],
         "--peer-listen", peer], stderr=subprocess.DEVNULL))
    unittest.addModuleCleanup(server.kill)
    shared["node"] = unittest.enterModuleContext(
        kiln.open_node(work / "node", embedded, found=True, timeout=TIMEOUT))


class Blocking:
    """Presents an object of kiln.aio with the interface of its synchronous counterpart."""

    def __init__(self, runner, target):
        self.runner, self.target = runner, target

    def wrap(self, result):
        if asyncio.iscoroutine(result):
            result = self.runner.get_loop().run_until_complete(result)
        return Blocking(self.runner, result) if type(result).__module__ == "kiln.aio" else result

    def __getattr__(self, name):
        member = getattr(self.target, name)
        return (lambda *a, **k: self.wrap(member(*a, **k))) if callable(member) else member

    def __iter__(self):
        async def collect():
            return [each async for each in self.target]
        return iter(self.wrap(collect()))

    def __next__(self):
        return self.wrap(anext(self.target))

    def __enter__(self):
        return self.wrap(self.target.__aenter__())

    def __exit__(self, *exception):
        return self.wrap(self.target.__aexit__(*exception))


def outcome(database, text, parameters):
    try:
        with database.sql(text, parameters) as rows:
            return (rows.columns, rows.changes, rows.last_id,
                    [(row._fields, repr(row)) for row in rows])
    except (kiln.Error, TypeError, OverflowError) as error:
        return type(error)


class Cases:
    partitions = 0
    large = 9_000_000  # bytes; a reply has at most 8 MiB

    @classmethod
    def connect(cls):
        return kiln.connect(cls.target, timeout=TIMEOUT)

    @classmethod
    def setUpClass(cls):
        cls.target = cls.make_target(cls.__name__.lower())
        cls.client = cls.enterClassContext(cls.connect())
        cls.client.create(cls.partitions, min(cls.partitions, 1), exist_ok=True)

    def setUp(self):
        self.oracle = self.enterContext(kiln.open())

    def compare(self, *statements):
        for text, parameters in statements:
            with self.subTest(text):
                self.assertEqual(outcome(self.client, text, parameters),
                                 outcome(self.oracle, text, parameters))

    def test_an_application_starts_twice(self):
        for count in 1, 2:
            self.client.create(exist_ok=True)
            self.client.transact(
                Batch().define_container("orders").define_field("customer", int)
                .partition_key("orders", "customer").define_index("orders", "mine", "customer"))
            self.client.add("orders", {"customer": 7, "item": "tea"})
            rows = self.client.sql("SELECT item FROM orders WHERE customer = :c", {"c": 7})
            self.assertEqual([row.item for row in rows], ["tea"] * count)
        self.assertRaises(kiln.ExistsError, self.client.create)
        self.assertEqual(self.client.partitions(), self.partitions)

    def test_parameters_and_errors(self):
        values = (None, True, -2**63, 2**63 - 1, 0.1, -0.0, 2.0, 1e300, math.inf, math.nan, "",
                  "é\0'; --", b"", b"\0\xff", bytearray(b"a"), memoryview(b"abc")[::2], MOMENT,
                  MOMENT.replace(microsecond=0), date(2024, 3, 1))
        self.compare(
            *(("SELECT ?1 AS v, typeof(?1)", [value]) for value in values),
            ("SELECT :a + :a, @b AS 'a b', $é, ':c' -- :c",
             {"é": 1, "b": "x", "a": 2, "c": [], 3: 4}),
            ("SELECT :a, ?2", {"a": 1, "2": 2}), ("SELECT :a, :b", (1, 2)), ("SELECT 1", {}),
            ("SELECT CAST(x'ff' AS TEXT), 1 AS count, 2 AS count", ()),
            ("SELECT 1 AS a WHERE 0", ()),
            ("SELECT ?", iter(())), ("SELECT ?", (1, 2)), ("SELECT ?", {"a": 1}), ("SELECT ?", "a"),
            ("SELECT :a", {"b": 1}), ("SELECT :a", {"a": [1]}), ("SELECT ?", [2**63]),
            ("SELECT ?", [datetime(2024, 1, 1)]), ("", ()), ("SELECT 1\0", ()), ("SELEC 1", ()),
            ("SELECT * FROM missing", ()), ("SELECT 1; SELECT ?", [1]), ("SELECT 1; SELECT 2", ()),
            ("SELECT abs(-9223372036854775807 - 1)", ()))

    def test_sql_that_writes(self):
        for database in self.client, self.oracle:  # nothing reads the rows
            database.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT, t_at DATETIME)")
        self.compare(
            ("INSERT INTO t(v, t_at) VALUES (:v, :at)", {"v": "a", "at": MOMENT}),
            ("INSERT INTO t(v) VALUES ('b'), ('c') RETURNING v", ()),
            ("UPDATE t SET v = upper(v) WHERE id > ?", [1]), ("DELETE FROM t WHERE 0", ()),
            ("DELETE FROM t WHERE id > 1; INSERT INTO t(id) VALUES (1)", ()), ("BEGIN", ()),
            ("DELETE FROM t; SELECT ?", [1]), ("DELETE FROM t WHERE id = 3; SELECT * FROM t", ()),
            ("SELECT * FROM t WHERE t_at = ?", [MOMENT]))

    def test_instants_compare_as_instants_in_functions_and_views(self):
        sql = self.client.sql
        sql("CREATE TABLE visits(id INTEGER PRIMARY KEY, at INSTANT);"
            "CREATE VIEW latest AS SELECT max(at) = '2021' AS is_new_year FROM visits")
        sql("INSERT INTO visits VALUES (1, '2020-05-01'), (2, '2021-01-01T00:00:00Z')")
        for text in ("SELECT max(at) = '2021' FROM visits", "SELECT * FROM latest",
                     "SELECT count(*) FROM visits a, visits b WHERE '2021' = min(a.at, b.at)"):
            self.assertEqual([tuple(row) for row in sql(text)], [(1,)], text)

    def test_a_key_without_an_id_displaces_no_other(self):
        sql = self.client.sql
        sql("CREATE TABLE wallets(id INTEGER PRIMARY KEY, credit INTEGER DEFAULT 0)")
        odd = [0, -1, -7]
        if not self.partitions:  # some of these prefer the same id
            odd += [-2**63, -2**62, -2**61, 2**62, 2**63 - 1]
        for key in odd + [1, 2, 4, 5]:
            sql("INSERT INTO wallets(id) VALUES (?)", [key])
        sql("UPDATE wallets SET id = -4 WHERE id = 4; UPDATE wallets SET id = 3 WHERE id = -7;"
            "REPLACE INTO wallets VALUES (0, 0), (5, 0)")
        for key in 1, 2, 3, 5:
            self.client.transact(Batch().increment("wallets", key, "credit", key))
        for key in 4, 6:
            self.assertRaises(kiln.NotFoundError, self.client.transact,
                              Batch().increment("wallets", key, "credit", 1))
        self.assertCountEqual(sql("SELECT * FROM wallets"),
                              [(key, 0) for key in odd + [-4] if key != -7]
                              + [(key, key) for key in (1, 2, 3, 5)])

    def test_a_batch_keeps_a_key_and_its_id_equal(self):
        client = self.client
        client.sql("CREATE TABLE folk(id INTEGER PRIMARY KEY, name TEXT)")
        rows = [(client.add("folk", {"name": "ada"}), "ada")]
        client.sql("INSERT INTO folk VALUES (0, 'x'), (-1, 'x'), (-2, 'x')")
        rows += [(client.add("folk", {"id": None, "name": "bob"}), "bob") for _ in range(4)]
        client.transact(Batch().put("folk", 700, {"name": "eve"}))
        rows += [(700, "eve")]
        if not self.partitions:
            self.assertEqual(client.add("folk", {"id": 900, "name": "dan"}), 900)
            self.assertGreater(client.add("folk", {"id": -3, "name": "x"}), 2**62)
            rows += [(900, "dan")]
        client.transact(Batch().operation("LOAD", "folk", bytes(4)))  # two without ids or fields
        self.assertEqual(client.sql("DELETE FROM folk WHERE id > 0 AND name IS NULL").changes, 2)
        for batch in (Batch().put("folk", 800, {"id": 801}), Batch().patch("folk", 700, {"id": 7}),
                      Batch().increment("folk", 700, "id", 1), Batch().unset("folk", 700, "id"),
                      Batch().put("folk", 2**62, {"name": "y"})):
            with self.assertRaisesRegex(kiln.ConstraintError, "INTEGER PRIMARY KEY"):
                client.transact(batch)
        self.assertCountEqual(client.sql("SELECT * FROM folk WHERE name <> 'x'"), rows)
        self.assertLess(max(rows)[0], 1000)

    def test_a_batch_keeps_a_key_that_is_not_the_partition_key(self):
        client = self.client
        client.sql("CREATE TABLE sales(id INTEGER PRIMARY KEY, shop INT CONSTRAINT partition_key)")
        client.sql("INSERT INTO sales VALUES (5, 7)")
        sale, = client.query("sales")
        with self.assertRaisesRegex(kiln.ConstraintError, "INTEGER PRIMARY KEY"):
            client.transact(Batch().unset("sales", sale.id, "id"))
        self.assertEqual(list(client.sql("SELECT * FROM sales")), [(5, 7)])

    def test_members_need_not_have_the_type_of_their_name(self):
        for number, records in enumerate([[{"m0": 1}, {"box": {"m0": "x"}}],
                                          [{"box": {"m1": 1}}, {"box": {"m1": "x"}}],
                                          [{"m2": 1, "box": {"m2": "x"}}]]):
            name = f"members{number}"
            self.client.transact(Batch().define_container(name))
            for record in records:
                self.client.add(name, record)
            self.assertCountEqual(self.client.query(name), records)

    def test_a_batch_finds_the_key_that_sqlite_finds(self):
        for number, columns in enumerate([
            "(n, id integer NOT NULL CONSTRAINT c PRIMARY KEY ASC)", "(n, id INT PRIMARY KEY)",
            "(n CHECK (n IN (1, 2)), [id] 'INTEGER', CONSTRAINT c PRIMARY KEY (\"ID\" DESC))",
            "(n, id INTEGER, UNIQUE (n) PRIMARY KEY ((id) COLLATE BINARY))", "(n, id INTEGER)",
            "(n, id INTEGER PRIMARY KEY DESC)", "(n, id INTEGER, PRIMARY KEY (id, n))",
            "(n, id INTEGER UNSIGNED PRIMARY KEY)", "(n, id INTEGER(8) PRIMARY KEY)",
            "(n ANY, id INTEGER PRIMARY KEY) STRICT, WITHOUT ROWID",
        ]):
            text = f"CREATE TABLE keyed{number}{columns}"
            with self.subTest(text), contextlib.closing(sqlite3.connect(":memory:")) as native:
                native.execute(text)
                native.execute(f"INSERT OR IGNORE INTO keyed{number}(n) VALUES (1)")
                has_key = native.execute(f"SELECT id FROM keyed{number}").fetchall() == [(1,)]
                self.client.sql(text)
                with contextlib.suppress(kiln.ConstraintError):  # it lacks a partition key
                    self.client.add(f"keyed{number}", {"n": 1})
                self.assertEqual(next(self.client.sql(f"SELECT count(id) FROM keyed{number}"))[0],
                                 has_key)

    def test_pragmas_may_precede_a_statement_with_parameters(self):
        sql, enforce = self.client.sql, "PRAGMA foreign_keys = ON; "
        sql("CREATE TABLE parents(id INTEGER PRIMARY KEY); CREATE TABLE kids(p REFERENCES parents)")
        sql("INSERT INTO parents VALUES (1), (2); INSERT INTO kids VALUES (1)")
        with self.assertRaisesRegex(kiln.ConstraintError, "FOREIGN KEY"):
            sql(enforce + "DELETE FROM parents WHERE id = ?", [1])
        self.assertEqual(sql(enforce + "DELETE FROM parents WHERE id = :n", {"n": 2}).changes, 1)
        self.assertEqual(list(sql(enforce + "SELECT * FROM parents WHERE id = ?", [1])), [(1,)])
        self.assertRaises(kiln.InvalidError, sql, enforce + "SELECT 1; SELECT ?", [1])

    def test_a_lone_pragma_lasts(self):
        sql = self.client.sql
        sql("CREATE TABLE owners(id INTEGER PRIMARY KEY); CREATE TABLE pets(p REFERENCES owners)")
        self.assertRaises(kiln.ConstraintError, sql, "INSERT INTO pets VALUES (1)")
        self.addCleanup(sql, "PRAGMA foreign_keys = ON")
        sql("PRAGMA foreign_keys = OFF")
        sql("PRAGMA foreign_keys = ON; SELECT 1")
        sql("INSERT INTO pets VALUES (1)")
        sql("PRAGMA foreign_keys = ON")
        self.assertRaises(kiln.InvalidError, sql, "PRAGMA cache_size = 5")
        self.assertRaisesRegex(kiln.InvalidError, "one call", sql, "PRAGMA defer_foreign_keys = 1")
        self.assertRaisesRegex(kiln.InvalidError, "no SQL", sql, " ")
        with self.assertRaisesRegex(kiln.ConstraintError, "FOREIGN KEY"):
            self.client.options(timeout=TIMEOUT).sql("INSERT INTO pets VALUES (?)", [2])
        self.assertEqual(list(sql("PRAGMA foreign_keys")), [(1,)])
        sql("PRAGMA foreign_keys = OFF; INSERT INTO pets VALUES (3)")
        self.assertRaises(kiln.ConstraintError, sql, "INSERT INTO pets VALUES (4)")
        self.assertEqual(list(sql("SELECT p FROM pets ORDER BY p")), [(1,), (3,)])

    def test_flexible_types_last(self):
        self.addCleanup(self.client.sql, "PRAGMA flexible_types = OFF")
        self.client.sql("PRAGMA flexible_types = ON")
        self.client.sql("CREATE TABLE loose(n INTEGER)")
        self.client.sql("INSERT INTO loose VALUES ('one')")
        self.assertEqual(list(self.client.sql("SELECT n FROM loose")), [("one",)])

    def test_state_of_an_earlier_call_is_refused(self):
        sql = self.client.sql
        sql("CREATE TABLE changes(n INTEGER PRIMARY KEY)")
        sql("INSERT INTO changes(n) VALUES (5)")
        for text in ("SELECT changes()", "INSERT INTO changes VALUES (last_insert_rowid() + 1)"):
            self.assertRaisesRegex(kiln.InvalidError, "earlier call", sql, text)
        for text in ("CREATE TEMP TABLE t(x)", "ATTACH ':memory:' AS other"):
            self.assertRaises(kiln.Error, sql, text)
        self.assertEqual(list(sql("INSERT INTO changes VALUES (7); SELECT last_insert_rowid()")),
                         [(7,)])

    def test_rows_of_several_pages(self):
        text = f"{COUNTING} SELECT i, zeroblob({self.large // 500}) FROM n LIMIT 500"
        self.assertEqual([row.i for row in self.client.sql(text)], list(range(1, 501)))
        with self.client.sql(text) as rows:
            self.assertEqual(next(rows).i, 1)
        self.assertEqual(list(rows), [])

    def test_records_are_those_of_a_container(self):
        self.client.transact(Batch().define_container("things").define_field("far", datetime))
        txn = self.enterContext(self.oracle.write())
        things = txn.container("things", create=True)
        txn.define_field("far", datetime)
        for values in (
                {"text": 'a "1" \\ é\0', "big": [2**63 - 1, -2**63, 2**53], "yes": True, "no": None,
                 "real": [2.0, -0.0, 0.1, 1e300, 5e-324, -math.inf, math.nan], "none": [],
                 "bytes": [b"\0\xff", b"", bytearray(b"a"), memoryview(b"b")], "one": ("x",)},
                {"at": [MOMENT, datetime.min.replace(tzinfo=timezone.utc)], "far": 2**60},
                {"home": {"$id": "x", "$$int": "y", "empty": {}, "room": [{"m": 1}, {"m": 2}]}},
                {"real": 3}, {}):
            with self.subTest(values):
                id, expected = self.client.add("things", values), things[things.add(values)]
                queried, = self.client.query("things", where=["=", "$id", id])
                for record in self.client.get("things", id), queried:
                    self.assertEqual((type(record), record.id, repr(record)),
                                     (kiln.Record, id, repr(expected)))
        for values in {"text": object()}, {1: 2}, {"at": datetime(2024, 1, 1)}:
            with self.assertRaises(Exception) as expected:
                things.add(values)
            self.assertRaises(type(expected.exception), self.client.add, "things", values)

    def test_changes_of_records(self):
        client = self.client
        client.transact(Batch().define_container("people"))
        self.assertEqual([client.put("people", 5, {"name": "Ada", "age": age, "town": "Oslo"})
                          for age in (1, 2)], [True, False])
        client.patch("people", 5, {"age": 3, "town": None, "undefined": []})
        self.assertRaises(kiln.ConflictError, client.transact,
                          Batch().delete("people", 5).expect("people", 5, "PRESENT"))
        self.assertRaises(kiln.ExistsError, client.add, "people", {}, id=5)
        self.assertRaises(kiln.NotFoundError, client.patch, "people", 6, {"age": 1})
        self.assertRaises(kiln.NotFoundError, client.add, "missing", {})
        self.assertEqual(client.options(stale=False).get("people", 5), {"name": "Ada", "age": 3})
        self.assertEqual([client.delete("people", 5), client.delete("people", 5),
                          client.get("people", 5), client.count("people")], [True, False, None, 0])

    def test_keys(self):
        client, pairs = self.client, [(b"k%04d" % n, b"%d" % n) for n in range(1100)]
        batch = Batch()
        for key, value in pairs:
            batch.key_put("keys", key, value)
        client.split(batch)
        self.assertEqual(list(client.key_scan("keys")), pairs)
        self.assertEqual(list(client.key_scan("keys", b"k0003", b"k1050", reverse=True)),
                         pairs[1049:2:-1])
        self.assertEqual(list(client.key_scan("keys", prefix=b"k001")), pairs[10:20])
        client.key_put("keys", b"\0", b"")
        self.assertEqual([client.key_get("keys", b"\0"), client.key_delete("keys", b"\0"),
                          client.key_delete("keys", b"\0"), client.key_get("keys", b"\0")],
                         [b"", True, False, None])

    def test_results_beyond_the_size_of_a_reply(self):
        client, body = self.client, "x" * (self.large // 10)
        client.transact(Batch().define_container("pages").define_field("n", int)
                        .define_index("pages", "by_n", "-n"))
        with client.loader() as loader:
            for n in range(10):
                loader.add("pages", {"n": n, "body": body})
                loader.write(Batch().key_put("large", b"%d" % n, body.encode()))
        self.assertEqual([page["n"] for page in client.search("by_n")], list(range(9, -1, -1)))
        self.assertEqual(sorted(page["n"] for page in client.query("pages")), list(range(10)))
        self.assertEqual([int(key) for key, _ in client.key_scan("large")], list(range(10)))

    def test_concurrent_calls(self):
        self.client.transact(Batch().define_container("counted"))
        ids = self.concurrently([("counted", {"n": n}) for n in range(40)])
        self.assertEqual([self.client.get("counted", id)["n"] for id in ids], list(range(40)))

    def concurrently(self, additions):
        with ThreadPoolExecutor(4) as pool:
            return list(pool.map(lambda each: self.client.add(*each), additions))

    def test_a_second_client(self):
        self.client.key_put("seen", b"k", b"v")
        with self.connect() as second:
            self.assertEqual(second.key_get("seen", b"k"), b"v")
        self.assertRaisesRegex(kiln.StateError, "closed", second.key_get, "seen", b"k")
        self.assertEqual(self.client.key_get("seen", b"k"), b"v")


class Asyncio:
    large = 1_200_000  # to save time; the synchronous client does the paging

    @classmethod
    def setUpClass(cls):
        cls.runner = cls.enterClassContext(asyncio.Runner())
        super().setUpClass()

    @classmethod
    def connect(cls):
        return Blocking(cls.runner, None).wrap(kiln.aio.connect(cls.target, timeout=TIMEOUT))

    def concurrently(self, additions):
        async def add_all():
            return await asyncio.gather(*(self.client.target.add(*each) for each in additions))
        return self.client.wrap(add_all())


class Directory(Cases, unittest.TestCase):
    @classmethod
    def make_target(cls, name):
        return shared["work"] / name


class Attached(Cases, unittest.TestCase):
    @classmethod
    def make_target(cls, name):
        return cls.enterClassContext(kiln.open())

    def test_a_batch_refuses_a_record_whose_key_is_another(self):
        self.client.sql("CREATE TABLE mixed(id INTEGER PRIMARY KEY AUTOINCREMENT, n INTEGER)")
        with self.target.write() as txn:
            lib["kiln_txn_exempt"](txn._txn, True)  # as an earlier release would store it
            self.assertEqual(txn.container("mixed").add({"id": 50, "n": 0}), 1)
        self.client.sql("INSERT INTO mixed VALUES (1, 0), (60, 0), (0, 0);"
                        "DELETE FROM mixed WHERE id = 60")
        for batch in Batch().increment("mixed", 1, "n", 1), Batch().delete("mixed", 1):
            self.assertRaises(kiln.ConstraintError, self.client.transact, batch)
        self.assertEqual(self.client.add("mixed", {"n": 0}), 61)


class Embedded(Cases, unittest.TestCase):
    @classmethod
    def make_target(cls, name):
        database = shared["node"].database(name, create=True)
        shared["node"].lead(name, timeout=TIMEOUT)
        return cls.enterClassContext(database)


class Replicated(Cases, unittest.TestCase):
    @classmethod
    def make_target(cls, name):
        return f"kiln://{shared['address']}/{name}"


class Partitioned(Replicated):
    partitions = 3


class AsyncioDirectory(Asyncio, Directory):
    def test_it_has_every_method(self):
        for sync, other in (kiln.Client, kiln.aio.Client), (kiln.Loader, kiln.aio.Loader):
            for name in (name for name in vars(sync) if not name.startswith("_")):
                self.assertEqual(*(list(inspect.signature(getattr(kind, name)).parameters.values())
                                   for kind in (sync, other)))


class AsyncioAttached(Asyncio, Attached):
    pass


class AsyncioEmbedded(Asyncio, Embedded):
    pass


class AsyncioReplicated(Asyncio, Replicated):
    pass


class AsyncioPartitioned(Asyncio, Partitioned):
    pass
