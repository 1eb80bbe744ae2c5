# SPDX-License-Identifier: Apache-2.0
"""Queries over views, subqueries and WITH, which kiln merges, give the results of SQLite."""
import contextlib
import os
import random
import sqlite3

import kiln.dbapi
import kiln.sqlite3
from support import Case

SCHEMA = """
CREATE TABLE a(id INTEGER PRIMARY KEY, n INTEGER, s TEXT COLLATE NOCASE, t TEXT, r REAL);
CREATE TABLE b(id INTEGER PRIMARY KEY, n INTEGER, s TEXT, up INTEGER);
CREATE TABLE words(word TEXT COLLATE NOCASE); INSERT INTO words VALUES ('X'), ('y');
CREATE INDEX a_n ON a(n); CREATE INDEX a_t ON a(lower(t)); CREATE INDEX b_up ON b(up);
INSERT INTO a VALUES (1, 3, 'x', 'X', 1), (2, NULL, 'Y', 'y', 2.5), (3, 1, 'X', '[1]', NULL),
                     (4, 3, NULL, '3', 3), (5, 2, 'z', NULL, 0);
INSERT INTO b VALUES (1, 1, 'X', 3), (2, 3, 'y', 3), (3, NULL, 'x', NULL), (7, 5, '3', 1);
"""
INNER = ["SELECT * FROM a", "SELECT * FROM b WHERE n > 1", "SELECT id, n, s FROM a WHERE r > 0",
         "SELECT n AS id, id AS n, t AS s FROM a", "SELECT id, n + 1 AS n, lower(t) AS s FROM a",
         "SELECT id, 2 AS n, s FROM b", "SELECT x.id, y.n, x.s FROM a x JOIN b y ON y.up = x.id",
         "SELECT a.id, b.n, b.s FROM a LEFT JOIN b ON up = a.id WHERE a.n IS NOT NULL",
         "SELECT id, coalesce(n, 0) AS n, s COLLATE BINARY AS s FROM a", "SELECT b.* FROM b, a",
         "SELECT id, CAST(t AS INTEGER) AS n, +s AS s FROM a", "SELECT DISTINCT n id, n, s FROM b",
         "SELECT id, n, json_extract('[[1]]', '$[' || (id - id) || ']') AS s FROM a",
         "SELECT max(id) AS id, n, min(t) AS s FROM a GROUP BY n",
         "SELECT * FROM a ORDER BY id DESC LIMIT 3", "SELECT id, n, s FROM first WHERE id <> 2",
         "SELECT id, n, s FROM a WHERE +s IN words"]  # without the +, SQLite 3.40 loses rows
OUTER = ["SELECT * FROM {v}", "SELECT min(n) FROM {v}", "SELECT s, N FROM {v} WHERE n >= ?",
         "SELECT id AS n FROM {v} ORDER BY n DESC LIMIT 2",
         "SELECT id FROM {v} ORDER BY n, id LIMIT 2",
         "SELECT * FROM {v} LEFT JOIN {w} ON w.n = v.id",
         "SELECT w.*, v.s FROM {v}, {w} WHERE v.s = w.s",
         "SELECT v.id, up FROM {v} JOIN b ON b.s = v.s",
         "SELECT v.id, t FROM a JOIN {v} ON v.s = a.s",
         "SELECT id, word FROM {v} JOIN words ON s = word",
         "SELECT b.id, v.n FROM b LEFT JOIN {v} ON v.id = b.up WHERE b.id < ? OR v.n > ?",
         "SELECT b.* FROM {v} JOIN b ON b.up = v.id ORDER BY id DESC LIMIT 1",
         "SELECT id, (SELECT count(*) FROM {w} WHERE n = up) FROM b",
         "SELECT id, (SELECT max(w.id) FROM {w} WHERE w.n < r) FROM a",
         "SELECT id FROM {v} WHERE EXISTS (SELECT * FROM a WHERE a.id = v.n AND t > s)",
         "SELECT id FROM a WHERE s IN (SELECT s FROM {v})",
         "SELECT n, count(*) FROM {v} GROUP BY n",
         "SELECT id FROM {v} WHERE id NOT IN (SELECT n FROM {w} WHERE n IS NOT NULL)",
         "SELECT n + 1 AS r FROM {v} WHERE r > 2", "SELECT count(DISTINCT s), sum(n) FROM {v}",
         "SELECT n FROM {v} UNION ALL SELECT id FROM {w} WHERE id = :two AND :one",
         "SELECT q.n, q.s FROM (SELECT (n), s COLLATE NOCASE FROM {v}) q WHERE q.s > 'X'",
         "SELECT id, rank() OVER (ORDER BY n) FROM {v}", "SELECT * FROM {v} JOIN b USING (id)"]


def outcome(db, text):
    values = {"one": 1, "two": 2} if ":one" in text else [2, 1][:text.count("?")]
    try:
        cursor = db.execute(text, values)
        return [name.lower() for name, *_ in cursor.description], sorted(map(repr, cursor))
    except sqlite3.OperationalError:
        return "fails"


class Flatten(Case):
    def connect(self, module, script=""):
        db = self.enterContext(contextlib.closing(module.connect(":memory:", isolation_level=None)))
        db.executescript(SCHEMA + "CREATE VIEW first AS SELECT * FROM a WHERE id < 5;" + script)
        return db

    def plan(self, db, text):
        return [row[3] for row in db.execute("EXPLAIN QUERY PLAN " + text)]

    def test_random_queries_give_the_rows_and_names_of_sqlite(self):
        draw = random.Random(int(os.environ.get("KILN_SEED", 1)))
        views = "".join(f"CREATE VIEW v{i} AS {text};" for i, text in enumerate(INNER))
        views += "CREATE VIEW named(id, n, s) AS SELECT up, id, s FROM b WHERE n IS NOT 3"
        peer, *own = (self.connect(module, views) for module in (sqlite3, kiln.dbapi, kiln.sqlite3))
        for outer in OUTER * (60 if os.environ.get("KILN_TEST_LONG") else 3):
            for number, inner in enumerate(INNER):
                other = draw.randrange(len(INNER))
                v = draw.choice([f"v{number}", f"({inner})", "c", "named"])
                w = draw.choice([f"v{other}", f"({INNER[other]})", "c", "a", "b"])
                text = outer.format(v=v + " v", w=w + " w")
                if "c" in (v, w):
                    text = f"WITH c AS ({inner}) {text}"
                for db in own:
                    self.assertEqual(outcome(db, text), outcome(peer, text), text)

    def test_every_spelling_has_the_plan_of_the_table(self):
        for module in kiln.dbapi, kiln.sqlite3:
            db = self.connect(module, "CREATE VIEW every AS SELECT * FROM a")
            for text in ("SELECT min(n) + 1 FROM {}", "SELECT id FROM {} WHERE lower(t) = 'x'",
                         "SELECT id FROM {} ORDER BY n NULLS LAST LIMIT 2"):
                db.execute(text.format("a"))
                for other in (text.format("every"), text.format("(SELECT * FROM a)"),
                              "WITH c AS (SELECT * FROM a) " + text.format("c")):
                    self.assertEqual(self.plan(db, other), self.plan(db, text.format("a")), other)

    def test_a_kept_statement_follows_its_view(self):
        db, text = self.connect(kiln.dbapi), "SELECT max(id) FROM first"
        for script, highest in (("", 4),
                                ("DROP VIEW first; CREATE VIEW first AS SELECT * FROM b", 7),
                                ("CREATE TEMP TABLE b(id); INSERT INTO b VALUES (8)", 7),
                                ("CREATE TEMP VIEW first AS SELECT 9 AS id", 9)):
            db.executescript(script)
            self.assertEqual(db.execute(text).fetchall(), [(highest,)], script)

    def test_with_hides_no_table_of_a_view(self):
        text = "WITH a AS (SELECT 9 AS id) SELECT max(first.id), max(a.id) FROM first, a"
        self.assertEqual(self.connect(kiln.dbapi).execute(text).fetchall(), [(4, 9)])

    def test_results_of_one_name_do_not_prevent_the_merge(self):
        text = ("EXPLAIN QUERY PLAN SELECT x.id, y.id FROM {} x JOIN {} y ON y.up = x.id "
                "ORDER BY x.id, y.id LIMIT 2")
        with contextlib.closing(kiln.dbapi.connect(":memory:")) as db:
            db.executescript(SCHEMA)
            plain, merged = ([row[3] for row in db.execute(text.format(*sources))] for sources in
                             (("a", "b"), ("(SELECT * FROM a)", "(SELECT * FROM b)")))
        self.assertEqual(len(merged), len(plain))
        self.assertGreater(len(plain), 3)  # a subquery bounds the rows
