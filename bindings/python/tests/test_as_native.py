# SPDX-License-Identifier: Apache-2.0
"""Statements in which SQLite treats a virtual table unlike its own give a native table's result."""
import contextlib
import itertools
import os
import sqlite3
from collections.abc import Iterable
from typing import Any

import kiln.dbapi
from nodes import OneNode

TABLES = {
    "plain": "(doc INTEGER, v INTEGER)",
    "keyed": "(id INTEGER PRIMARY KEY, doc INTEGER, v INTEGER)",
    "clustered": "(doc INTEGER PRIMARY KEY, v INTEGER) WITHOUT ROWID",
    "named": "(oid INTEGER PRIMARY KEY, doc INTEGER, v INTEGER)",
    "owner": "(oid INTEGER, doc INTEGER, v INTEGER)",
}
SCHEMA = [f"CREATE TABLE {name}{columns}" for name, columns in TABLES.items()] + [
    "CREATE TABLE log(v INTEGER PRIMARY KEY)",
    "CREATE VIEW tagged AS SELECT v FROM named WHERE EXISTS "
    "(SELECT 1 FROM clustered WHERE clustered.doc = oid)",
    "CREATE VIEW joined AS SELECT oid, id FROM owner, keyed"]
ROWS = ["INSERT INTO plain(rowid, doc, v) VALUES (10, 20, 1), (20, 30, 2)",
        "INSERT INTO keyed VALUES (-5, 10, 3), (20, 20, 4)",
        "INSERT INTO clustered VALUES (10, 5), (30, 6)",
        "INSERT INTO named VALUES (10, 30, 7), (-20, 10, 8)",
        "INSERT INTO owner(rowid, oid, doc, v) VALUES (1, 30, 10, 9), (2, 20, 20, 10)"]
CONTENTS = " UNION ALL ".join(f"SELECT '{name}', doc, v FROM {name}" for name in TABLES) + \
    " UNION ALL SELECT 'log', 0, v FROM log"
ONE_TABLE = [
    "SELECT {n} FROM {a}", "SELECT x.{n} FROM {a} x", "SELECT v AS {n} FROM {a} WHERE {n} < 7",
    "DELETE FROM {a} WHERE {n} = 10", "DELETE FROM {a} WHERE doc = 10 RETURNING {n}",
    "UPDATE {a} SET v = v + {n}",
    "UPDATE {a} SET v = (SELECT max(v) FROM {a}) + {n} WHERE doc = 10"]
SUBQUERIES = [
    "SELECT v FROM {a} WHERE EXISTS (SELECT 1 FROM {b} y WHERE y.doc = {n})",
    "DELETE FROM {a} WHERE NOT EXISTS (SELECT 1 FROM {b} y WHERE y.doc = {n})",
    "UPDATE {a} SET v = (SELECT count(*) FROM {b} y WHERE y.doc = {n})"]
JOINS = [
    "SELECT {n} FROM {a} x, {b} y", "SELECT x.v FROM {a} x JOIN {b} y ON y.doc = {n}",
    "SELECT x.v * 0 AS {n}, count(*) FROM {a} x, {b} y GROUP BY {n} ORDER BY {n}",
    "SELECT * FROM (SELECT {n} FROM (SELECT v AS {n} FROM {a}), {b})",
    "SELECT v FROM owner WHERE EXISTS (SELECT 1 FROM {a} x, {b} y WHERE x.doc = {n})",
    "UPDATE {a} SET v = {n} FROM {b} y WHERE y.doc = 20"]
OTHERS = ["SELECT * FROM tagged", "SELECT * FROM joined", "SELECT _rowid_ FROM named",
          "SELECT oid FROM joined, keyed",
          "SELECT count(*) FROM keyed JOIN owner USING (oid)",
          "SELECT oid FROM owner LEFT JOIN named USING (oid), keyed",
          *(f"SELECT v FROM owner WHERE EXISTS (SELECT 1 FROM keyed k, {other} WHERE k.doc = oid)"
            for other in ("json_each('[1]')", "(SELECT 1)", "tagged")),
          "SELECT oid FROM owner, keyed UNION SELECT 1 ORDER BY oid",
          "INSERT INTO clustered(rowid, doc, v) VALUES (7, 8, 9)",
          "INSERT INTO clustered VALUES (10, 0) ON CONFLICT DO UPDATE SET v = excluded.oid",
          "INSERT INTO clustered VALUES (10, 0) ON CONFLICT DO UPDATE SET oid = 3"]
UPDATES = [f"UPDATE {table} SET {values} FROM (SELECT 1 AS n UNION SELECT 2) WHERE {condition}"
           for table in ("plain", "keyed", "clustered")
           for values in ("v = sum(n)", "v = count(*)", "(doc, v) = (max(n), total(n))",
                          "v = sum(n) OVER ()", "v = (SELECT sum(n))")
           for condition in ("0", "doc = 99", "doc = 30 AND n > 2",
                             "doc IN (20, 30) AND v % 4 = 2")]
DOCUMENTS = ["CREATE TABLE docs(id INTEGER PRIMARY KEY, v INTEGER, meta JSON)",
             'CREATE TABLE flat(id INTEGER PRIMARY KEY, "meta.v" INTEGER)',
             'CREATE VIEW counted AS SELECT v AS "meta.v", count(*) FROM docs GROUP BY "meta.v"',
             """INSERT INTO docs VALUES (1, 6, '{"v":1}'), (2, 5, '{"v":1}')""",
             "INSERT INTO flat VALUES (1, 5)"]
RIVALS_OF_PATHS = [
    'SELECT v AS "meta.v", count(*) FROM docs GROUP BY "meta.v"',
    'SELECT v AS "meta.v" FROM docs WHERE "meta.v" = 5',
    'SELECT v AS "meta.v" FROM docs ORDER BY +"meta.v" LIMIT 1',
    'SELECT id, count(*) AS "meta.n" FROM docs GROUP BY id HAVING "meta.n" > 0',
    'SELECT docs.id FROM docs JOIN flat ON "meta.v" = v',
    'WITH w("meta.v") AS (SELECT 5) SELECT id FROM docs, w WHERE v = "meta.v"',
    "SELECT * FROM counted"]
TRIGGERS = [
    "CREATE TRIGGER a BEFORE INSERT ON keyed BEGIN INSERT INTO log VALUES (-1); END",
    "CREATE TRIGGER b AFTER UPDATE ON clustered BEGIN INSERT INTO log VALUES (new.v); "
    "UPDATE keyed SET v = sum(p.v) FROM plain p WHERE p.doc = 99; "
    "DELETE FROM named WHERE NOT EXISTS (SELECT 1 FROM clustered c WHERE c.doc = oid); END"]


def spelled(forms: list[str], names: Iterable[str] = ("rowid", "OID", "[_rowid_]")) -> list[str]:
    return sorted({form.format(a=a, b=b, n=n)
                   for form, a, b, n in itertools.product(forms, TABLES, TABLES, names)})


def outcome(db: Any, text: str) -> object:
    """The rows and the contents afterwards, or None for an error.  Nothing stays changed."""
    writes = not text.startswith("SELECT")
    try:
        if not writes:
            return sorted(db.execute(text).fetchall(), key=repr)
        db.execute("BEGIN")
        return [sorted(db.execute(query).fetchall(), key=repr) for query in (text, CONTENTS)]
    except sqlite3.Error:
        return None
    finally:
        if db.in_transaction:
            db.execute("ROLLBACK")


class AsNative(OneNode):
    def filled(self, module: Any, target: str, more: Iterable[str] = ()) -> Any:
        db = self.enterContext(contextlib.closing(module.connect(target, isolation_level=None)))
        for text in *SCHEMA, *ROWS, *more:
            db.execute(text)
        return db

    def compare(self, db: Any, texts: list[str], more: Iterable[str] = ()) -> None:
        native = self.filled(sqlite3, ":memory:", more)
        wanted = {text: outcome(native, text) for text in texts}
        self.assertGreater(sum(result is not None for result in wanted.values()), len(texts) / 3)
        wrong = [f"{text}: {result}, not {wanted[text]}" for text in texts
                 if (result := outcome(db, text)) != wanted[text]]
        self.assertEqual(len(wrong), 0, "\n".join(wrong[:40]))

    def extension(self) -> sqlite3.Connection:
        if os.environ.get("KILN_SANITIZE") or not hasattr(sqlite3.Connection, "load_extension"):
            self.skipTest("this Python cannot load the extension")
        self.filled(kiln.dbapi, "db").close()
        db = sqlite3.connect(":memory:", isolation_level=None)
        self.addCleanup(db.close)
        db.enable_load_extension(True)
        db.load_extension(os.path.dirname(os.environ["KILN_LIBRARY"]) + "/kiln_sqlite")
        db.execute("SELECT kiln_attach('db')").fetchall()
        return db

    def test_names_of_the_rowid(self) -> None:
        self.compare(self.filled(kiln.dbapi, "db"),
                     spelled(ONE_TABLE + SUBQUERIES + JOINS) + OTHERS)

    def test_names_that_resemble_paths(self) -> None:
        self.compare(self.filled(kiln.dbapi, "db", DOCUMENTS), RIVALS_OF_PATHS, DOCUMENTS)

    def test_aggregates_in_an_update(self) -> None:
        self.compare(self.filled(kiln.dbapi, "db"),
                     UPDATES + [text + " RETURNING v" for text in UPDATES])

    def test_triggers(self) -> None:
        more = [*TRIGGERS, "CREATE TRIGGER c AFTER DELETE ON clustered BEGIN SELECT old.rowid; END"]
        self.compare(self.filled(kiln.dbapi, "db", more), UPDATES + ["DELETE FROM clustered"], more)

    def test_partitions(self) -> None:
        url = f"kiln://{self.address}/parts"
        self.database(url, 3)
        db = self.enterContext(contextlib.closing(kiln.dbapi.connect(url, isolation_level=None)))
        for text in *SCHEMA, *ROWS, *DOCUMENTS:
            db.execute(text)
        self.compare(db, RIVALS_OF_PATHS, DOCUMENTS)
        self.compare(db, spelled(SUBQUERIES[:2] + JOINS[:2], ["oid"]) + OTHERS + UPDATES[:28])
        self.assertEqual(len(set(db.execute("SELECT kiln$record FROM clustered"))), 2)

    def test_extension(self) -> None:
        texts = spelled(ONE_TABLE + SUBQUERIES + JOINS) + OTHERS
        self.compare(self.extension(), [text for text in texts if text.startswith("SELECT")])

    def test_temporary_triggers(self) -> None:
        db = self.filled(kiln.dbapi, "db")
        db.executescript("CREATE TEMP TABLE t(n); CREATE TEMP TRIGGER sums AFTER INSERT ON t BEGIN "
                         "UPDATE plain SET v = count(n) FROM t WHERE doc = 99; END;"
                         "INSERT INTO t VALUES (1), (2);"
                         "CREATE TEMP TRIGGER adds AFTER DELETE ON t BEGIN "
                         "INSERT INTO plain VALUES (old.n, 0); END; DELETE FROM t")
        self.assertRaisesRegex(sqlite3.Error, "cannot tell", db.execute, "INSERT INTO t VALUES (3)")
        self.assertEqual(db.execute("SELECT doc FROM plain ORDER BY 1").fetchall(),
                         [(1,), (2,), (20,), (30,)])

    def test_a_null_that_a_temporary_trigger_gives_is_no_default(self) -> None:
        db = self.filled(kiln.dbapi, "db")
        db.executescript("""
            CREATE TABLE t(n INT, d DEFAULT 'x'); CREATE TEMP TABLE own(a);
            CREATE TEMP TRIGGER one AFTER INSERT ON own
            BEGIN INSERT INTO t(n, d) VALUES (1, new.a); END; INSERT INTO own VALUES (NULL);
            CREATE TEMP TRIGGER two AFTER DELETE ON own BEGIN INSERT INTO t(n) VALUES (2); END""")
        self.assertRaisesRegex(sqlite3.Error, "cannot tell NULL from the DEFAULT", db.execute,
                               "DELETE FROM own")
        db.executescript("DROP TRIGGER one; DELETE FROM own")
        self.assertEqual(db.execute("SELECT * FROM t ORDER BY n").fetchall(), [(1, None), (2, "x")])

    def test_fail_and_rollback_under_a_temporary_trigger(self) -> None:
        db = self.filled(kiln.dbapi, "db")
        db.executescript("""
            CREATE TABLE u(n); CREATE TRIGGER stop AFTER INSERT ON u BEGIN SELECT CASE new.n
            WHEN 2 THEN RAISE(FAIL, 'two') WHEN 3 THEN RAISE(ROLLBACK, 'three') END; END;
            CREATE TEMP TABLE own(n);
            CREATE TEMP TRIGGER copy AFTER INSERT ON own BEGIN INSERT INTO u VALUES (new.n); END""")
        self.assertRaisesRegex(sqlite3.Error, "two", db.execute, "INSERT INTO own VALUES (1), (2)")
        db.executescript("BEGIN; INSERT INTO own VALUES (1)")
        self.assertRaisesRegex(sqlite3.Error, "three", db.execute, "INSERT INTO own VALUES (3)")
        self.assertEqual(db.execute("SELECT * FROM u").fetchall(), [(1,), (2,)])

    def test_an_untrusted_schema_cannot_call_the_programs_functions(self) -> None:
        db = self.filled(kiln.dbapi, "db")
        db.create_function("own", 0, lambda: 5)
        db.executescript("""
            CREATE TABLE w(a DEFAULT (own()), b); CREATE VIEW v AS SELECT a FROM w;
            INSERT INTO w(b) VALUES (1); PRAGMA trusted_schema = OFF""")
        self.assertEqual(db.execute("SELECT * FROM v").fetchall(), [(5,)])
        self.assertRaisesRegex(sqlite3.Error, "unsafe use of own", db.execute,
                               "INSERT INTO w(b) VALUES (1)")

    def test_the_record_column_joins_a_search(self) -> None:
        db = self.filled(kiln.dbapi, "db")
        db.executescript("CREATE TABLE w(k TEXT PRIMARY KEY, tags TEXT ARRAY) WITHOUT ROWID;"
                         """INSERT INTO w VALUES ('a', '["x"]'), ('b', '["y"]')""")
        text = "SELECT k FROM kiln_each('w', 'tags') CROSS JOIN w ON kiln$record = record"
        self.assertEqual(db.execute(text + " WHERE value = 'y'").fetchall(), [("b",)])
