# SPDX-License-Identifier: Apache-2.0
"""Statements that kiln's tables must answer as native ones do, or refuse."""
import contextlib
import itertools
import math
import os
import sqlite3
import tempfile
import unittest
from typing import Any

import kiln.dbapi

ROWS = 20
SCHEMA = f"""
    CREATE TABLE t(id INTEGER PRIMARY KEY, k INTEGER, sku TEXT UNIQUE, u UNIQUE, n INTEGER, w TEXT);
    CREATE INDEX by_k ON t(k); CREATE VIEW every AS SELECT * FROM t;
    CREATE VIEW one AS SELECT * FROM t WHERE sku = 's' || draw();
    CREATE TABLE codes(code TEXT UNIQUE); INSERT INTO codes VALUES (2), (3), ('04');
    CREATE TABLE log(id INTEGER); CREATE TABLE cause(x);
    CREATE TRIGGER copy AFTER INSERT ON cause
    BEGIN INSERT INTO log SELECT id FROM t WHERE sku = 's' || draw(); END;
    WITH c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < {ROWS})
    INSERT INTO t SELECT i, i, 's' || i, i, i, 'w' || i FROM c"""
JOINED = ["b.sku = 's' || draw(a.n)", "b.u = draw(a.n)", "b.k = draw(a.n)", "draw(a.w) = b.id",
          "b.sku > 's' || draw(a.n)", "b.n < draw(a.n)", "b.w <> 'w' || draw(a.n)"]
JOINS = ["SELECT count(*) FROM t a CROSS JOIN t b ON {}",
         "SELECT count(b.id) FROM t a LEFT JOIN t b ON {}",
         "SELECT (SELECT count(*) FROM t b WHERE {}) FROM t a ORDER BY a.id"]
# An alias hides the call, and the column makes a text of its number.
NUMBERED = """SELECT count(*) FROM (SELECT draw(n) AS d FROM t) a CROSS JOIN codes ON code = d"""


def connected(case: unittest.TestCase, module: Any, path: str = ":memory:") -> Any:
    return case.enterContext(contextlib.closing(module.connect(path, isolation_level=None)))


def drawn(connection: Any, text: str) -> Any:
    """The rows of a statement in which draw() counts from 1."""
    numbers = itertools.count(1)
    connection.create_function("draw", -1, lambda *_: next(numbers))
    return connection.execute(text).fetchall()


class VaryingFunctions(unittest.TestCase):
    def setUp(self) -> None:
        self.native, self.ours = connected(self, sqlite3), connected(self, kiln.dbapi)
        for connection in self.native, self.ours:
            connection.create_function("draw", -1, int)
            connection.executescript(SCHEMA)
        self.native.execute("PRAGMA automatic_index = OFF")

    def test_a_function_is_called_as_often_as_in_sqlite(self) -> None:
        conditions = ["id = draw()", "k = draw()", "sku = 's' || draw()", "'s' || draw() = sku",
                      "u = draw()", "n = draw()", "w = 'w' || draw()", "id IN (draw(), draw())",
                      "sku IN ('s' || draw(), 's7')", "n IN (draw(), 0)", "n <= draw()",
                      "sku BETWEEN 's' || draw() AND 's1'", "sku = (SELECT 's' || draw())",
                      "k <> draw()", "sku NOT IN ('s' || draw(), '')",
                      "sku = 's' || draw() OR k = 9",
                      "id IN (SELECT id FROM t WHERE sku = 's' || draw())"]
        texts = [form.format(condition) for condition in conditions for form in (
            "SELECT id FROM t WHERE {} ORDER BY 1", "SELECT count(*) FROM every WHERE {}",
            "UPDATE t SET n = n WHERE {} RETURNING 1")]
        for text in texts + ["SELECT id FROM one", "INSERT INTO cause VALUES (1)",
                             "SELECT * FROM log",
                             "SELECT count(*) FROM t a LEFT JOIN t b ON b.w = 'w' || draw()"]:
            self.assertEqual(drawn(self.ours, text), drawn(self.native, text), text)

    def test_a_new_definition_of_a_function_is_noticed(self) -> None:
        text = "SELECT count(*) FROM t WHERE n = draw()"
        self.ours.create_function("draw", -1, lambda: 1, deterministic=True)
        self.assertIn("filter", str(self.ours.execute(f"EXPLAIN QUERY PLAN {text}").fetchall()))
        self.assertEqual(drawn(self.ours, text + " AND 1"), [(ROWS,)])

    def test_an_index_serves_a_function_that_may_vary(self) -> None:
        self.ours.execute("WITH c(i) AS (SELECT 100 UNION ALL SELECT i + 1 FROM c WHERE i < 2000) "
                          "INSERT INTO t(sku, u) SELECT i, i FROM c")
        for condition in "sku = 's' || draw()", "sku IN (draw(), 1)", "sku = draw() OR u = draw()":
            plan = drawn(self.ours, f"EXPLAIN QUERY PLAN SELECT * FROM t WHERE {condition}")
            self.assertIn("index t_sku", str(plan))

    def test_a_function_of_a_column_is_called_once_for_each_search(self) -> None:
        for condition in JOINED:
            for form in JOINS:
                text = form.format(condition)
                self.assertEqual(drawn(self.ours, text), drawn(self.native, text), text)
        self.assertEqual(drawn(self.ours, NUMBERED), drawn(self.native, NUMBERED))

    def test_kiln_each_calls_a_function_for_each_row(self) -> None:
        text = "SELECT count(*) FROM kiln_each('t', 'n') WHERE value = draw()"
        self.assertEqual(drawn(self.ours, text), [(ROWS,)])

    def test_a_trigger_calls_a_function_for_each_row(self) -> None:
        for connection in self.native, self.ours:
            connection.executescript("""
                CREATE TABLE named(a TEXT COLLATE NOCASE);
                CREATE TRIGGER mark AFTER INSERT ON named WHEN abs(NEW.a <> 'x' || draw()) BEGIN
                    UPDATE t SET n = abs(NEW.a = 's' || draw());
                    INSERT INTO log SELECT abs(NEW.a < 's' || draw()) FROM t AS other; END""")
            drawn(connection, "INSERT INTO named VALUES ('S3')")
        text = "SELECT sum(n), (SELECT sum(id) FROM log) FROM t"
        self.assertEqual(drawn(self.ours, text), drawn(self.native, text))


class StoredNan(unittest.TestCase):
    LEVELS = [2.0, math.nan, None, -1.0, math.inf, -math.nan, 0.5, -math.inf]
    INDEXES = ["", "(x)", "(x DESC)", "(g, x)", "(x, g)", "(g, x DESC, id)", "(g) WHERE x IS NULL",
               "(x) WHERE x > 0", "(x) WHERE x IS NOT NULL"]

    def statements(self) -> list:
        tests = ["> 0", ">= 2", "<> 2", "IS NOT NULL", "< 'a'", "> 9e999", ">= 9e999", "< 1",
                 "IS NULL", "IS (SELECT NULL)", "BETWEEN 0 AND 'a'", "IN (2, 0.5)", "IS NOT 2"]
        conditions = ["1", "g = 1", "g IN (1, 3)", "(x, id) > (0.5, 9)"] + [
            f"{other}x {test}" for test in tests for other in ("", "g = 1 AND ", "g = 3 AND ")]
        forms = ["SELECT id FROM t WHERE {} ORDER BY id", "SELECT count(*) FROM t WHERE {}",
                 "SELECT x FROM t WHERE {} ORDER BY x LIMIT 4", "SELECT max(x) FROM t WHERE {}",
                 "SELECT x FROM t WHERE {} ORDER BY x DESC LIMIT 9 OFFSET 2",
                 "SELECT min(x) FROM t WHERE {}"]
        orders = ["x", "x DESC", "x NULLS LAST", "x DESC NULLS FIRST", "g, x", "g DESC, x DESC",
                  "x, g", "g, x NULLS LAST"]
        return [form.format(condition) for condition in conditions for form in forms] + [
            f"SELECT x, id FROM t {where} ORDER BY {order}, id {limit}" for order in orders
            for where in ("", "WHERE g = 1", "WHERE g IN (1, 2)") for limit in ("", "LIMIT 5")
        ] + ["SELECT x FROM t ORDER BY x DESC", "SELECT x FROM t ORDER BY x LIMIT 5",
             "SELECT x FROM t ORDER BY x DESC LIMIT 5", "SELECT DISTINCT x FROM t ORDER BY 1",
             "SELECT x, count(*) FROM t GROUP BY x", "SELECT g, x, count(*) FROM t GROUP BY g, x",
             "SELECT count(DISTINCT x), min(x) + 1, max(x) FROM t",
             "SELECT count(*) FROM t a JOIN t b ON b.x IS a.x",
             "SELECT count(*) FROM t a JOIN t b ON b.g = a.g AND b.x > a.id % 3"]

    def compare(self, declared: str, levels: list) -> None:
        path = self.enterContext(tempfile.TemporaryDirectory()) + "/db"
        native, ours = connected(self, sqlite3), connected(self, kiln.dbapi, path)
        # Group 3 has no NaN, so an index on (g, x) can serve it.
        rows = [(i % 3, levels[i % len(levels)]) if i % 7 else (3, i / 2 if i % 2 else None)
                for i in range(1, 301)]
        for connection in native, ours:
            connection.execute(f"CREATE TABLE t(id INTEGER PRIMARY KEY, g INTEGER, x {declared})")
        native.executemany("INSERT INTO t(g, x) VALUES (?, ?)",
                           [(g, x[0] if isinstance(x, list) else x) for g, x in rows])
        with kiln.connect(path) as client:
            batch = kiln.Batch()
            for number, (g, x) in enumerate(rows, 1):
                batch.put("t", number, {"g": g} if x is None else {"g": g, "x": x})
            client.transact(batch)
        expected = {text: native.execute(text).fetchall() for text in self.statements()}
        for index in self.INDEXES:
            ours.execute("DROP INDEX IF EXISTS i")
            ours.executescript(index and f"CREATE INDEX i ON t{index}")
            for text, wanted in expected.items():
                self.assertEqual(ours.execute(text).fetchall(), wanted, (index, text))

    def test_it_is_null_in_a_real_column(self) -> None:
        self.compare("REAL", self.LEVELS)

    def test_it_is_null_in_a_column_of_any_type(self) -> None:
        self.compare("", self.LEVELS + ["a", "b", b"c"])
        self.compare("NUMERIC", self.LEVELS + ["a"])

    def test_only_the_first_occurrence_counts(self) -> None:
        self.compare("REAL", self.LEVELS + [[math.nan, 3.0], [1.5, math.nan]])

    def test_an_index_serves_until_it_has_one(self) -> None:
        path = self.enterContext(tempfile.TemporaryDirectory()) + "/db"
        ours = connected(self, kiln.dbapi, path)
        ours.executescript("""
            CREATE TABLE t(id INTEGER PRIMARY KEY, g INTEGER, x); CREATE INDEX i ON t(g, x);
            CREATE INDEX open ON t(id) WHERE x IS NULL;
            WITH c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < 2000)
            INSERT INTO t SELECT i, i % 2, i + 0.0 FROM c""")
        first = "SELECT id FROM t WHERE g = 1 ORDER BY x LIMIT 1"
        for _ in range(3):  # a repeated lookup keeps its plan
            self.assertEqual(ours.execute(first).fetchall(), [(1,)])
        plan = str(ours.execute(f"EXPLAIN QUERY PLAN {first}").fetchall())
        self.assertRegex(plan, "index i")
        self.assertNotIn("sort", plan)
        both = "SELECT id FROM t ORDER BY g, x LIMIT 1 OFFSET 1000"
        self.assertNotIn("sort", str(ours.execute(f"EXPLAIN QUERY PLAN {both}").fetchall()))
        self.assertEqual(ours.execute(both).fetchall(), [(1,)])
        with kiln.connect(path) as client:
            client.put("t", 2001, {"g": 1, "x": math.nan})
        self.assertEqual(ours.execute(first).fetchall(), [(2001,)])
        self.assertEqual(ours.execute(both).fetchall(), [(2001,)])
        nulls = "SELECT id FROM t WHERE x IS NULL"
        self.assertEqual(ours.execute(nulls).fetchall(), [(2001,)])
        self.assertIn("index open", str(ours.execute(f"EXPLAIN QUERY PLAN {nulls}").fetchall()))


class FarInstants(unittest.TestCase):
    def test_a_result_without_the_collation_sorts_as_instants(self) -> None:
        ours = connected(self, kiln.dbapi)
        ours.executescript("""
            CREATE TABLE t(id INTEGER PRIMARY KEY, at INSTANT);
            INSERT INTO t(at) VALUES ('-0044-03-15'), ('-0001-03-15'), ('9000-01-01'),
                                     ('10000-01-01')""")
        wanted = ours.execute("SELECT at FROM t ORDER BY id").fetchall()
        inner, mixed = "(SELECT at FROM t b WHERE b.id = t.id)", "coalesce(at, 'never')"
        for query in (f"SELECT {inner} AS m FROM t", f"SELECT DISTINCT {mixed} AS m FROM t",
                      f"SELECT {mixed} AS m FROM t GROUP BY id",
                      f"SELECT {mixed} AS m FROM t UNION ALL SELECT 'x' WHERE 0",
                      f"SELECT {inner} AS m FROM t UNION SELECT {inner} FROM t"):
            for form in "{} ORDER BY m", "{} ORDER BY 1", "SELECT * FROM ({}) ORDER BY m":
                text = form.format(query)
                self.assertEqual(ours.execute(text).fetchall(), wanted, text)
            self.assertEqual(ours.execute(f"SELECT max(m) FROM ({query})").fetchall(), wanted[-1:])


class Affinities(unittest.TestCase):
    def test_a_parameter_keeps_the_affinity_of_the_column_that_it_replaces(self) -> None:
        script = """
            CREATE TABLE t(id INTEGER PRIMARY KEY, s TEXT, u, n INTEGER);
            CREATE TABLE k(s INTEGER, u INTEGER); INSERT INTO k VALUES (77, 77);
            CREATE INDEX i ON t(s); CREATE INDEX j ON t(u);
            INSERT INTO t VALUES (1, '077', '077', 77), (2, '77', '77', 77), (3, '77.0', 77, 77);
            CREATE VIEW same_s AS SELECT * FROM t WHERE s = n;
            CREATE VIEW same_u AS SELECT * FROM t WHERE u = n"""
        ours, theirs = connected(self, kiln.dbapi), sqlite3.connect(":memory:")
        self.addCleanup(theirs.close)
        ours.executescript(script)
        theirs.executescript(script)
        for column, form in itertools.product("su", [
                "t WHERE {0} = ?", "t WHERE {0} = 77 AND ?", "t WHERE {0} = n AND n = ?",
                "t WHERE {0} <= n AND n = ?", "t WHERE {0} = CAST(? AS INTEGER)",
                "t WHERE {0} = CAST(77 AS INTEGER) AND ?", "same_{0} WHERE n = ?",
                "(SELECT id, {0} AS a, n AS b FROM t) WHERE a = b AND b = ?",
                "k CROSS JOIN t USING ({0}) WHERE k.{0} = ?",
                "t a JOIN (SELECT n AS z FROM t) ON a.{0} = z WHERE z = ?"]):
            text = f"SELECT id FROM {form.format(column)} ORDER BY 1"
            self.assertEqual(ours.execute(text, [77]).fetchall(),
                             theirs.execute(text, [77]).fetchall(), text)


class Lists(unittest.TestCase):
    def test_not_in_finds_its_column_behind_any_alias(self) -> None:
        ours = connected(self, kiln.dbapi)
        ours.executescript("""
            CREATE TABLE a(x INT); CREATE TABLE e(x INT); CREATE INDEX i ON e(x);
            INSERT INTO a VALUES (1), (2); INSERT INTO e VALUES (1)""")
        for source in "a", "(a) z", "(a y) z", 'a "kiln$in"':
            text = f"SELECT (SELECT sum(x) FROM {source} WHERE x NOT IN (SELECT x FROM e)) FROM a"
            self.assertEqual(ours.execute(text).fetchall(), [(2,), (2,)], text)

    def test_not_in_follows_the_rules_for_nulls(self) -> None:
        ours = connected(self, kiln.dbapi)
        ours.executescript("""
            CREATE TABLE a(x INT); CREATE TABLE e(x INT); CREATE INDEX i ON e(x);
            INSERT INTO a VALUES (1), (2), (NULL)""")
        text = "SELECT count(*) FROM a WHERE x NOT IN (SELECT x FROM e)"
        for value, before in (1, 3), (None, 1), (7, 0):
            self.assertEqual(ours.execute(text).fetchall(), [(before,)], value)
            ours.execute("INSERT INTO e VALUES (?)", [value])


class Schemas(unittest.TestCase):
    def test_a_table_is_found_only_in_its_own(self) -> None:
        ours = connected(self, kiln.dbapi)
        ours.executescript("CREATE TABLE t(n); INSERT INTO t VALUES (1)")
        for text in ("SELECT count(*) FROM shop.t", "SELECT 1 IN shop.t", "DELETE FROM shop.t",
                     "PRAGMA sqlite_defaults = ON; SELECT * FROM shop.t"):
            with self.assertRaisesRegex(sqlite3.Error, "no such table: shop.t"):
                ours.executescript(text)


def attached(case: unittest.TestCase, schema: str) -> Any:
    path = case.enterContext(tempfile.TemporaryDirectory()) + "/db"
    with contextlib.closing(connected(case, kiln.dbapi, path)) as creator:
        creator.create_function("draw", -1, int)
        creator.executescript(schema)
    connection = connected(case, sqlite3)
    connection.enable_load_extension(True)
    connection.load_extension(
        os.path.join(os.path.dirname(os.environ["KILN_LIBRARY"]), "kiln_sqlite"))
    connection.create_function("draw", -1, int)
    connection.execute("SELECT kiln_attach(?)", [path])
    return connection


@unittest.skipIf(os.environ.get("KILN_SANITIZE"), "a plain program cannot load the extension")
class VaryingFunctionsInTheExtension(unittest.TestCase):
    def setUp(self) -> None:
        self.native, self.ours = connected(self, sqlite3), attached(self, SCHEMA)
        self.native.create_function("draw", -1, int)
        self.native.executescript(SCHEMA)
        for connection in self.native, self.ours:
            connection.executescript("""
                CREATE TEMP VIEW mine AS SELECT * FROM t WHERE sku = 's' || draw();
                CREATE TEMP TABLE own(id); INSERT INTO own VALUES (1), (2)""")

    def test_a_function_is_called_as_often_as_in_sqlite(self) -> None:
        conditions = ["id = draw()", "k = draw()", "sku = 's' || draw()", "'s' || draw() = sku",
                      "u = draw()", "n = draw()", "w = 'w' || draw()", "n <= draw()",
                      "n IN (draw(), 0)", "k <> draw()"]
        texts = [form.format(condition) for condition in conditions for form in (
            "SELECT id FROM t WHERE {} ORDER BY 1", "SELECT count(*) FROM every WHERE {}",
            "INSERT INTO own SELECT id FROM t WHERE {}",
            "SELECT 0 FROM t WHERE id = 1 UNION ALL SELECT count(*) FROM t WHERE {}")]
        texts += [form.format(condition) for condition in JOINED for form in JOINS]
        for text in texts + ["SELECT id FROM mine", "SELECT id FROM one", NUMBERED,
                             "SELECT count(*) FROM own", "DELETE FROM t WHERE n = draw()",
                             "SELECT count(*) FROM t"]:
            self.assertEqual(drawn(self.ours, text), drawn(self.native, text), text)

    def test_a_statement_is_noted_whenever_it_was_compiled(self) -> None:
        numbers = itertools.count()
        self.ours.create_function("draw", -1, lambda: next(numbers) % ROWS + 1)
        text = "SELECT count(*) FROM mine"
        rows = self.ours.execute("SELECT id FROM t")  # its cursor stays open
        self.assertEqual(self.ours.execute(text).fetchall(), [(1,)])
        self.assertEqual(len(rows.fetchall()), ROWS)
        for change in ("SELECT 1", "CREATE TEMP TABLE a(x)", "BEGIN", "CREATE TEMP TABLE b(x)",
                       "EXPLAIN SELECT * FROM t", "COMMIT"):
            self.ours.execute(change)
            self.assertEqual(self.ours.execute(text).fetchall(), [(1,)], change)

    def test_kiln_each_checks_each_row_with_a_value_of_its_own(self) -> None:
        for source in "kiln_each('t', 'n')", "(SELECT value FROM kiln_each('t', 'n'))":
            # SQLite makes one call for a search, which the table ignores.
            text = f"SELECT count(*) FROM {source} WHERE value = draw() - 1"
            self.assertEqual(drawn(self.ours, text), [(ROWS,)], text)

    def test_a_statement_that_has_returned_a_row_is_refused(self) -> None:
        with self.assertRaisesRegex(sqlite3.Error, "register the function as deterministic"):
            drawn(self.ours, "SELECT id FROM own UNION ALL SELECT id FROM t WHERE n = draw()")


@unittest.skipIf(os.environ.get("KILN_SANITIZE"), "a plain program cannot load the extension")
class Extension(unittest.TestCase):
    def setUp(self) -> None:
        self.connection = attached(self, """
            CREATE TABLE p(keep BOOLEAN, tags TEXT ARRAY, at INSTANT, word TEXT, n INTEGER);
            CREATE VIEW latest AS SELECT max(at) AS m FROM p;
            INSERT INTO p VALUES ('true', '["a", "b"]', '2024-03-01', '2024-03-01T00:00Z', 1);
            CREATE TABLE q(id INTEGER PRIMARY KEY, flag TEXT, list TEXT, day TEXT);
            INSERT INTO q VALUES (1, '1', '["a","b"]', '2024-03-01 00:00:00')""")
        self.connection.executescript("""
            CREATE TEMP TABLE own AS SELECT * FROM q;
            CREATE TEMP VIEW mine AS SELECT count(*) FROM p, q WHERE tags = list""")

    def test_a_comparison_that_may_need_a_conversion_is_refused(self) -> None:
        for value in ["keep = lower('TRUE')", "coalesce(keep, 'false') = n",
                      "tags = '[\"a\", ' || '\"b\"]'", "word = at",
                      "word IN (SELECT at FROM p)", "'2024-03-01T00:00Z' IN (at, NULL)",
                      "max(at) > '2024-03-01'", "max(at) >= '2024-03-01T00:00Z'",
                      "(SELECT keep FROM p EXCEPT SELECT 'true')", "keep = group_concat(word)",
                      "(SELECT word FROM p INTERSECT SELECT at FROM p)"]:
            with self.assertRaisesRegex(sqlite3.Error, "cannot compare column p", msg=value):
                self.connection.execute(f"SELECT {value} FROM p").fetchall()

    def test_sqlite_does_not_decide_a_comparison_by_itself(self) -> None:
        for condition, values in [("keep = 1 AND keep = 'true'", []),
                                  ("keep = 1 COLLATE BINARY AND keep = 'true'", []),
                                  ("keep = ? COLLATE BINARY AND +keep = ?", [1, "true"]),
                                  ("keep = ? AND keep IN (?, 7)", [1, "true"]),
                                  ("tags = ? AND tags = ?", ['["a","b"]', '["a", "b"]'])]:
            with self.assertRaisesRegex(sqlite3.Error, "cannot compare", msg=condition):
                self.connection.execute(f"SELECT n FROM p WHERE {condition}", values).fetchall()

    def test_the_values_of_rows_are_refused_only_if_one_needs_a_conversion(self) -> None:
        texts = [f"SELECT count(*) FROM p, {table} WHERE {condition}" for table in ("q", "own")
                 for condition in ("keep = flag", "tags = list", "list = tags", "day = at",
                                   "tags = trim(list)", "coalesce(flag, 0) + 0 = 1 AND keep = flag"
                                   " OR keep = coalesce(flag, 0)")]
        texts += ["SELECT count(*) FROM p WHERE tags IN (SELECT list FROM own)",
                  "SELECT count(*) FROM p WHERE tags = (SELECT min(list) FROM q)",
                  "WITH w AS (SELECT list FROM q) SELECT count(*) FROM p, w WHERE tags = list",
                  "SELECT count(*) FROM (SELECT tags FROM p INTERSECT SELECT list FROM q)",
                  "SELECT * FROM mine"]
        for text in texts:
            self.assertEqual(self.connection.execute(text).fetchall(), [(1,)], text)
        for table in "q", "own":
            self.connection.execute(
                f"""INSERT INTO {table} VALUES (2, 'true', '["a", "b"]', '2024-03-01T00:00Z')""")
        for text in texts:
            with self.assertRaisesRegex(sqlite3.Error, "stores that as|with 'true'", msg=text):
                self.connection.execute(text).fetchall()
        text = "SELECT count(*) FROM p, q WHERE id = ? AND tags = list"
        self.assertEqual(self.connection.execute(text, [1]).fetchall(), [(1,)])
        with self.assertRaisesRegex(sqlite3.Error, "stores that as"):
            self.connection.execute(text, [2]).fetchall()

    def test_the_views_and_triggers_of_an_attached_database_are_checked(self) -> None:
        self.connection.executescript("""
            ATTACH ':memory:' AS aux; CREATE TABLE aux.cause(x);
            CREATE VIEW aux.lists AS SELECT tags AS l FROM p;
            CREATE VIEW aux.spaced AS SELECT n FROM p WHERE tags = '["a", "b"]';
            CREATE TRIGGER aux.mark AFTER INSERT ON cause
            BEGIN UPDATE p SET n = 2 WHERE tags = '["a", "b"]'; END""")
        for form in ("SELECT 1 FROM lists WHERE l = ?", "SELECT 1 FROM aux.lists WHERE l = ?",
                     "SELECT 1 FROM aux.p WHERE tags = ?"):
            self.assertEqual(self.connection.execute(form, ['["a","b"]']).fetchall(), [(1,)])
            with self.assertRaisesRegex(sqlite3.Error, "stores that as", msg=form):
                self.connection.execute(form, ['["a", "b"]'])
        for text in "SELECT * FROM spaced", "INSERT INTO cause VALUES (1)":
            with self.assertRaisesRegex(sqlite3.Error, "stores that as", msg=text):
                self.connection.execute(text)

    def fired(self, query: str, value: str) -> Any:
        self.connection.executescript(f"""
            DROP TABLE IF EXISTS cause; CREATE TABLE cause(x, y);
            CREATE TRIGGER mark AFTER INSERT ON cause BEGIN UPDATE cause SET y = ({query}); END""")
        self.connection.execute("INSERT INTO cause(x) VALUES (NULL), (?)", [value])
        return self.connection.execute("SELECT max(y) FROM cause").fetchone()[0]

    def test_a_native_trigger_is_refused_only_for_a_value_that_needs_a_conversion(self) -> None:
        forms = ["p WHERE {} = NEW.x", "p WHERE n = 1 AND (NEW.x = {})", "p WHERE {} IS NEW.x",
                 "p WHERE {} IN (NEW.x, NULL)", "p WHERE {} BETWEEN NEW.x AND NEW.x",
                 "q LEFT JOIN p ON {} = coalesce(NEW.x, NULL)", "p WHERE {} = (SELECT NEW.x)"]
        for column, stored, other in [("keep", "1", "true"), ("tags", '["a","b"]', '["a", "b"]')]:
            for form in forms + ["p WHERE {} <> NEW.x", "p WHERE NEW.x IS NOT {} AND NEW.x > ''"]:
                query = "SELECT count(n) FROM " + form.format(column)
                self.assertEqual(self.fired(query, stored), form in forms, query)
                with self.assertRaisesRegex(sqlite3.Error, "stores that|with 'true'", msg=query):
                    self.fired(query, other)
        for form in forms:
            query = "SELECT count(n) FROM " + form.format("at")
            self.assertEqual(self.fired(query, "2024-03-01T00:00Z"), 1, query)
        with self.assertRaisesRegex(sqlite3.Error, "stores that as"):
            self.fired("SELECT n FROM p WHERE NEW.x <> at", "2024-03-01T00:00Z")

    def test_a_native_trigger_runs_if_no_table_receives_its_value(self) -> None:
        for query, value in [("SELECT keep = NEW.x FROM p", "1"),
                             ("SELECT n FROM p WHERE tags = NEW.x OR n = 7", '["a","b"]'),
                             ("SELECT n FROM p WHERE NEW.x IS NULL OR keep = NEW.x", "1")]:
            self.assertEqual(self.fired(query, value), 1, query)
        both = """SELECT count(*) + (SELECT count(*) FROM p WHERE keep = NEW.y)
                  FROM p WHERE at <> NEW.x"""
        self.assertEqual(self.fired(both, "2024-03-01"), 0)

    def test_an_attached_database_that_no_statement_uses_is_not_locked(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        other = sqlite3.connect(f"{folder.name}/aux", isolation_level=None, timeout=0)
        self.addCleanup(other.close)
        other.execute("CREATE TABLE z(x)")
        self.connection.execute("ATTACH ? AS aux", [f"{folder.name}/aux"])
        self.connection.executescript("""
            CREATE TABLE near(x); INSERT INTO near VALUES (1); SELECT * FROM z;
            CREATE VIEW seen AS SELECT * FROM near; PRAGMA busy_timeout = 0""")
        other.execute("BEGIN EXCLUSIVE")
        for source in "near", "seen", "(SELECT value AS x FROM json_each('[1]'))":
            text = f"SELECT n FROM p, {source} WHERE n = x AND keep = 1"
            self.assertEqual(self.connection.execute(text).fetchall(), [(1,)], text)

    def test_a_trigger_that_a_cascade_fires_is_checked(self) -> None:
        self.connection.executescript("""
            PRAGMA foreign_keys = ON; CREATE TABLE parent(id INTEGER PRIMARY KEY);
            CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE, x);
            CREATE TRIGGER gone AFTER DELETE ON child BEGIN DELETE FROM p WHERE tags = OLD.x; END;
            INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1, '["a", "b"]')""")
        with self.assertRaisesRegex(sqlite3.Error, "stores that as"):
            self.connection.execute("DELETE FROM parent")

    def test_each_run_checks_its_parameters(self) -> None:
        text = "SELECT max(at) = trim(?) FROM p"
        self.assertEqual(self.connection.execute(text, ["2024-03-01 00:00:00"]).fetchall(), [(1,)])
        with self.assertRaisesRegex(sqlite3.Error, "stores that as 2024-03-01 00:00:00"):
            self.connection.execute(text, ["2024-03-01T00:00Z"]).fetchall()

    def test_any_other_comparison_is_answered(self) -> None:
        for value in ["keep = n", "keep = (n IS NOT NULL)", "coalesce(keep, 0) = 1", "at = word",
                      "tags = json_array('a', 'b')", "coalesce(tags, '[]') <> '[]'", "tags <> n",
                      "'2024-03-01T00:00Z' = at", "word COLLATE kiln_time = at",
                      "max(at) >= '2024-03-01'", "'2025' > max(at)", "max(at) = datetime(word)",
                      "keep <> CAST(word AS INTEGER)", "CAST(tags AS TEXT) <> word",
                      "(SELECT count(*) FROM latest WHERE m = '2024-03-01T00:00Z')",
                      "EXISTS (SELECT at FROM p INTERSECT SELECT word FROM p)"]:
            self.assertEqual(self.connection.execute(f"SELECT {value} FROM p").fetchall(), [(1,)],
                             value)
