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
from kiln._library import lib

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
        with kiln.open(path, shared=True) as db, db.write() as txn:
            lib["kiln_txn_exempt"](txn._txn, True)  # an earlier release may have stored a list
            txn.container("t").add_many({"id": id, "g": g} | ({} if x is None else {"x": x})
                                        for id, (g, x) in enumerate(rows, 1))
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
                CREATE TEMP TABLE own(id); INSERT INTO own VALUES (1), (2)""")

    def test_a_search_for_a_number_draws_once(self) -> None:
        texts = [f"SELECT id FROM {source} WHERE {name} = draw()"
                 for source in ("t", "every") for name in ("id", "k")]
        texts += [form.format("b.k = draw(a.n)") for form in JOINS] + ["SELECT id FROM one"]
        for text in texts:
            self.assertEqual(drawn(self.ours, text), drawn(self.native, text), text)

    def test_any_other_condition_draws_for_each_row(self) -> None:
        # SQLite makes one call for a search, which the table ignores.  So row n draws n + 1.
        self.ours.executescript("""
            ATTACH ':memory:' AS aux; CREATE TABLE aux.start(x); CREATE TABLE aux.found(n);
            CREATE VIEW aux.far AS SELECT * FROM t WHERE w = 'w' || (draw() - 1);
            CREATE TEMP VIEW near AS SELECT w AS word FROM t;
            CREATE TRIGGER aux.counts AFTER INSERT ON start
            BEGIN INSERT INTO found SELECT count(*) FROM t WHERE n = draw() - 1; END""")
        for source in ("t WHERE n = draw() - 1", "t WHERE sku = 's' || (draw() - 1) AND +n",
                       "every WHERE u = draw() - 1", "near WHERE word = 'w' || (draw() - 1)", "far",
                       "kiln_each('t', 'n') WHERE value = draw() - 1",
                       "(SELECT value FROM kiln_each('t', 'n')) WHERE value = draw() - 1"):
            text = f"SELECT 0 FROM own WHERE id = 1 UNION ALL SELECT count(*) FROM {source}"
            self.assertEqual(drawn(self.ours, text), [(0,), (ROWS,)], text)
        drawn(self.ours, "INSERT INTO start VALUES (1)")
        self.assertEqual(drawn(self.ours, "SELECT n FROM found"), [(ROWS,)])

    def test_a_function_that_is_not_random_gives_the_rows_of_sqlite(self) -> None:
        for text in [form.format(condition) for condition in JOINED for form in JOINS]:
            for connection in self.native, self.ours:
                connection.create_function("draw", -1, lambda value: value)
            self.assertEqual(self.ours.execute(text).fetchall(),
                             self.native.execute(text).fetchall(), text)


@unittest.skipIf(os.environ.get("KILN_SANITIZE"), "a plain program cannot load the extension")
class Extension(unittest.TestCase):
    def setUp(self) -> None:
        self.connection = attached(self, """
            CREATE TABLE p(keep BOOLEAN, word TEXT, n INTEGER);
            CREATE VIEW kept AS SELECT n FROM p WHERE keep = 'true';
            INSERT INTO p VALUES ('true', 'Fox', 1)""")

    def test_a_hidden_collation_is_found_in_an_attached_view(self) -> None:
        self.connection.executescript("""
            ATTACH ':memory:' AS aux;
            CREATE VIEW aux.far AS SELECT n FROM p WHERE word IN (SELECT 'fox' COLLATE NOCASE);
            CREATE TEMP VIEW near AS SELECT * FROM far""")
        for source in "far", "aux.far", "near":
            self.assertEqual(self.connection.execute(f"SELECT * FROM {source}").fetchall(), [(1,)])

    def test_a_hidden_collation_is_found_in_a_trigger_that_a_cascade_fires(self) -> None:
        self.connection.executescript("""
            PRAGMA foreign_keys = ON; CREATE TABLE parent(id INTEGER PRIMARY KEY);
            CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE, x); CREATE TABLE found(n);
            CREATE TRIGGER gone AFTER DELETE ON child BEGIN
            INSERT INTO found SELECT n FROM p WHERE word IN (SELECT OLD.x COLLATE NOCASE); END;
            INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1, 'fox');
            DELETE FROM parent""")
        self.assertEqual(self.connection.execute("SELECT * FROM found").fetchall(), [(1,)])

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
        traced: list[str] = []
        self.connection.set_trace_callback(traced.append)
        for source in "near", "seen", "(SELECT value AS x FROM json_each('[1]'))":
            text = f"SELECT n FROM {source} CROSS JOIN p WHERE n = x AND keep = 1"
            self.assertEqual(self.connection.execute(text).fetchall(), [(1,)], text)
        self.assertEqual([text for text in traced if '"aux"' in text], [])

    def test_a_stored_view_is_read_without_a_trusted_schema(self) -> None:
        self.connection.executescript("PRAGMA trusted_schema = OFF; SELECT kiln_refresh()")
        self.assertEqual(self.connection.execute("SELECT * FROM kept").fetchall(), [(1,)])
