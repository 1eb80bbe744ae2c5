# SPDX-License-Identifier: Apache-2.0
"""A row of a widened column compares as it would in a table with only rows of its own type."""
import datetime
import json
import pathlib
import sqlite3
import subprocess
import types

import kiln
import kiln.dbapi
from nodes import PROGRAMS, OneNode

NOON = datetime.datetime(2024, 1, 5, 12, tzinfo=datetime.timezone.utc)
VALUES = {
    "integers": [0, 1, 7, 12, 2024],
    "reals": [2.5, 7.25],
    "texts": ["7", "007", "x", "true", "1", "2024", "2.5", "2024-01-05T12:00Z, or so",
              "2024-01-05 12:00:00", '{"a":1}'],
    "booleans": [True, False],
    "instants": [NOON, NOON + datetime.timedelta(hours=1, microseconds=5),
                 datetime.datetime(2024, 1, 1, tzinfo=datetime.timezone.utc)],
    "objects": [{"a": 1}, {"a": 2}],
}
# In m4, SQL has one value for true and 1, and for an instant or an object and its text.
TABLES = {"m1": ["integers", "texts", "instants"], "m2": ["booleans", "texts", "reals"],
          "m3": ["instants", "objects", "integers"],
          "m4": ["integers", "booleans", "texts", "instants", "objects"]}
AMBIGUOUS = "cannot tell the (booleans|instants|objects) of column .* use the column where"
# These compare a value that has passed through a sorter or a subquery.
LOSES_TYPES = "LIMIT 99", "GROUP BY", "(SELECT n FROM @ b", "(SELECT max(n)"
TEXTS = ["7", "7.0", " 12", "007", "x", "true", "FALSE", "1", "2.5", "2024", "2024-01-05T12:30Z",
         "2024-01-05T13:00:00+01:00", "10000-01-01", '{"a": 1}']
OPERANDS = TEXTS + [7, 0, 1, 2.5, 2024, None]
CONDITIONS = [
    "n = ?", "? = n", "n <> ?", "n >= ?", "? > n", "n IS ?", "n IN (?, 12)", "n NOT IN (?, 12)",
    "n BETWEEN ?1 AND ?1", "CASE n WHEN ? THEN 1 END", "n = coalesce(?, NULL)", "NOT n = ?",
    "n = (SELECT ?)", "n IN (SELECT ?)", "n = CAST(? AS TEXT)", "n = CAST(? AS INTEGER)",
    "(n, k) = (?, k)", "(n, 1) IN (SELECT ?, 1)", "(n, k) > (?, 0)", "coalesce(n, NULL) = ?",
    "nullif(n, ?) IS NULL", "n = ? OR k = 0", "? IN (SELECT n FROM @ b WHERE b.k = a.k)",
    "? NOT IN (SELECT n FROM @ b WHERE b.k = a.k)", "? = (SELECT n FROM @ b WHERE b.k = a.k)",
    "? = (SELECT max(n) FROM @ b WHERE b.k = a.k)",
]
QUERIES = [f"SELECT k FROM @ a WHERE {condition}" for condition in CONDITIONS] + [
    "SELECT k, n = ? FROM @", "SELECT k FROM (SELECT k, n m FROM @ LIMIT 99) WHERE m = ?",
    "SELECT k FROM @ GROUP BY k HAVING sum(n = ?) > 0", "SELECT k FROM @_view WHERE n = ?",
    "SELECT k, o.id FROM @ a JOIN o ON o.id = 1 WHERE n IN (?, 'x')",
]
JOINS = [
    "SELECT k, id FROM @ CROSS JOIN o ON n = o.#", "SELECT k, id FROM o CROSS JOIN @ ON o.# = n",
    "SELECT k, id FROM @ LEFT JOIN o ON n = o.#", "SELECT k, id FROM o JOIN @ ON n < o.#",
    "SELECT k, id FROM o CROSS JOIN @ ON n = o.# || ''",
    "SELECT k FROM @ WHERE n IN (SELECT # FROM o)",
    "SELECT k FROM @ WHERE n NOT IN (SELECT # FROM o)",
]


class Widened(OneNode):
    def targets(self):
        kiln.open("directory").close()
        yield "directory", self.enterContext(kiln.connect("directory"))
        url = f"kiln://{self.address}/whole"
        client = self.enterContext(kiln.connect(url, timeout=120))
        client.create()
        self.addCleanup(client.drop)
        yield url, client
        url = f"kiln://{self.address}/split"
        yield url, self.database(url, 3)

    def create(self, url, client, name, kind):
        """The table gets the columns k and n, and no row."""
        value = VALUES[kind][0]
        path = pathlib.Path(f"{name}.jsonl")
        path.write_text(json.dumps({"k": 0, "n": "x" if kind == "texts" else value},
                                   default=datetime.datetime.isoformat) + "\n")
        done = subprocess.run([PROGRAMS + "kiln", "record", "load", url, name, path, "--create"],
                              capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        client.sql(f"DELETE FROM {name}")
        client.sql(f"CREATE VIEW {name}_view AS SELECT * FROM {name} WHERE n <> '12'")

    def fill(self, url, client):
        key = 0
        for kind in VALUES:
            self.create(url, client, kind, kind)
        for name, kinds in TABLES.items():
            self.create(url, client, name, kinds[0])
        for kind, values in VALUES.items():
            for value in values:
                key += 1
                for name in [kind] + [name for name in TABLES if kind in TABLES[name]]:
                    client.add(name, {"k": key, "n": value}, key)
        client.sql("CREATE TABLE o(id INTEGER PRIMARY KEY, t TEXT, i INTEGER, u, "
                   "c TEXT COLLATE NOCASE)")
        for number, text in enumerate(TEXTS + ["X"], 1):
            client.sql("INSERT INTO o VALUES (?1, ?2, ?1, iif(?1 = 7, 7, ?2), ?2)", [number, text])

    def compare(self, client, name, kinds, text, values=()):
        def rows(table):
            return [tuple(row) for row in client.sql(text.replace("@", table), values)]

        expected = [row for kind in kinds for row in rows(kind)]
        try:
            found = rows(name)
        except kiln.Error as error:
            self.assertRegex(str(error), AMBIGUOUS)
            self.assertTrue(any(part in text for part in LOSES_TYPES), (name, text, values))
            return
        self.assertEqual(sorted(found, key=repr), sorted(expected, key=repr), (name, text, values))

    def compare_all(self, client, name, kinds, count):
        for text in self.random.sample(QUERIES, min(8 * count, len(QUERIES))):
            for operand in self.random.sample(OPERANDS, count):
                if self.random.random() < 0.5:
                    self.compare(client, name, kinds, text, [operand])
                else:
                    literal = "NULL" if operand is None else repr(operand)
                    self.compare(client, name, kinds, text.replace("?1", "?").replace("?", literal))
        columns = "tc" if "instants" in kinds else "tiuc"  # instants refuse a column's number
        for text in JOINS:
            for column in self.random.sample(columns, min(count, len(columns))):
                self.compare(client, name, kinds, text.replace("#", column))

    def test_other_rows_change_no_answer(self):
        for url, client in self.targets():
            with self.subTest(url=url):
                count = 4 if url == "directory" else 1
                self.fill(url, client)
                for name, kinds in TABLES.items():
                    self.compare_all(client, name, kinds, count)
                    client.sql(f"CREATE INDEX {name}_n ON {name}(n)")
                    self.compare_all(client, name, kinds, count)
                    client.sql(f"DELETE FROM {name} WHERE k NOT IN (SELECT k FROM {kinds[0]})")
                    self.compare_all(client, name, kinds[:1], 1)

    def test_two_widened_columns(self):
        for url, client in self.targets():
            self.fill(url, client)
            for text in ["SELECT a.k, b.k FROM @ a CROSS JOIN % b ON a.n = b.n",
                         "SELECT a.k, b.k FROM % b CROSS JOIN @ a ON a.n = b.n",
                         "SELECT a.k, b.k FROM @ a JOIN % b ON a.n < b.n",
                         "SELECT a.k, b.k FROM @ a, % b "
                         "WHERE a.n IN (SELECT n FROM % WHERE k = b.k)"]:
                def rows(left, right):
                    named = text.replace("@", left).replace("%", right)
                    return [tuple(row) for row in client.sql(named)]

                # A column of instants refuses a number from a column, so those pairs are left out.
                client.sql("DELETE FROM m1 WHERE k IN (SELECT k FROM instants)")
                expected = [row for left in TABLES["m1"][:2] for right in TABLES["m2"]
                            for row in rows(left, right)]
                self.assertEqual(sorted(rows("m1", "m2")), sorted(expected), (url, text))

    def test_a_form_without_a_comparison_is_refused_if_it_would_convert(self):
        for url, client in self.targets():
            self.fill(url, client)
            for text in ["SELECT 1 FROM m1 FULL JOIN texts USING (n)",
                         "SELECT n FROM m2 INTERSECT SELECT 'true'",
                         "SELECT 1 FROM o WHERE (t, id) = (SELECT n, k FROM m1)"]:
                with self.assertRaisesRegex(kiln.Error, r"(m[12]\.| )n .* several types; use"):
                    list(client.sql(text))
            self.compare(client, "m2", TABLES["m2"], "SELECT @.k FROM @ JOIN integers USING (n)")
            self.compare(client, "m1", ["m1"], "SELECT n FROM @ UNION SELECT 'x'")

    def small(self, url, client):
        self.create(url, client, "t", "integers")
        for key, value in enumerate([7, 1, "x"], 1):
            client.add("t", {"k": key, "n": value}, key)
        client.sql("CREATE TABLE u(id INTEGER PRIMARY KEY, n TEXT)")
        client.sql("INSERT INTO u VALUES (1, '7'), (2, 'x')")

    def test_using_and_natural_convert(self):
        both = [(1, 7, 1), (3, "x", 2)]
        for url, client in self.targets():
            self.small(url, client)
            client.sql("CREATE VIEW joined AS SELECT * FROM t JOIN u USING (n)")
            for text, expected in [
                ("SELECT * FROM t JOIN u USING (n) ORDER BY k", both),
                ("SELECT * FROM joined ORDER BY k", both),
                ("SELECT k, n, id FROM t NATURAL JOIN u ORDER BY n", both),
                ("SELECT*FROM(SELECT * FROM t)NATURAL JOIN(SELECT * FROM u)ORDER BY k", both),
                ("SELECT * FROM t LEFT JOIN(SELECT n FROM u)USING(n) ORDER BY k",
                 [(1, 7), (2, 1), (3, "x")]),
                ("SELECT * FROM u JOIN t USING (n) WHERE n = '7'", [(1, "7", 1)]),
                ("SELECT -k AS n FROM t JOIN u USING (n) ORDER BY n", [(-3,), (-1,)]),
                ("SELECT (SELECT n) FROM t JOIN u USING (n) ORDER BY k", [(7,), ("x",)]),
                ("SELECT n FROM t JOIN u USING (n) UNION SELECT 8 ORDER BY n",
                 [(7,), (8,), ("x",)]),
                ("SELECT * FROM t a JOIN u USING (n) JOIN t b USING (k, n) ORDER BY k", both),
            ]:
                self.assertEqual([tuple(row) for row in client.sql(text)], expected, (url, text))

    def test_a_widened_column_stays_so_in_a_declaration(self):
        for url, client in self.targets():
            self.small(url, client)
            steps = [("t", "ALTER TABLE t ADD z")]
            if not url.endswith("split"):
                steps = [("t", "ALTER TABLE t RENAME n TO m; ALTER TABLE t RENAME m TO n"),
                         ("copied", "CREATE TABLE copied AS SELECT * FROM t"), *steps,
                         ("t", "ALTER TABLE t RENAME k TO j")]
            for table, text in steps:
                for statement in text.split(";"):
                    client.sql(statement)
                rows = client.sql(f"SELECT n FROM {table} WHERE n = '7' OR n = 'true'")
                self.assertEqual([row[0] for row in rows], [7], (url, text))
            client.sql("UPDATE t SET z = 7")
            self.assertEqual(list(client.sql("SELECT 1 FROM t WHERE z = '7'")), [], url)

    def test_a_declared_column_converts_each_type_that_it_gets(self):
        operands = {2: "true", 4: "2024-01-05T13:00:00+01:00", 6: '{"a": 1}'}
        for url, client in self.targets():
            self.create(url, client, "t", "integers")
            client.add("t", {"k": 0, "n": "x"}, 9)
            client.sql("ALTER TABLE t ADD z")
            values = [1, True, "2024-01-05 12:00:00", NOON, '{"a":1}', {"a": 1}]
            for key, value in enumerate(values, 1):
                client.add("t", {"k": key, "n": value}, key)
            tables = ["t"]
            if not url.endswith("split"):
                client.sql("CREATE TABLE copied AS SELECT * FROM t")
                tables.append("copied")
            for table in tables:
                for key, text in operands.items():
                    self.assertEqual(self.keys(client, f"{table} WHERE n = ?", text), [key], url)
                self.assertEqual(self.keys(client, f"{table} WHERE n = ?", 1), [1, 2], url)

    def keys(self, connection, rest, *values):
        return sorted(row[0] for row in connection.sql(f"SELECT k FROM {rest}", values))

    def test_only_a_value_that_may_have_two_types_is_refused(self):
        text = "(SELECT k, n FROM t WHERE k <= ? ORDER BY -k LIMIT 9) WHERE n = ?"
        for url, client in self.targets():
            self.create(url, client, "t", "booleans")
            for key, value in enumerate([True, 7, 1], 1):
                client.add("t", {"k": key, "n": value}, key)
            self.assertEqual(self.keys(client, text, 2, "true"), [1], url)
            self.assertEqual(self.keys(client, text, 3, "1"), [1, 3], url)
            with self.assertRaisesRegex(kiln.Error, AMBIGUOUS):
                self.keys(client, text, 3, "true")
            rows = client.sql("SELECT sum(n = 'true'), count(*) FROM t")
            self.assertEqual([tuple(row) for row in rows], [(1, 3)], url)
            client.sql("CREATE TABLE u(k INTEGER PRIMARY KEY, s TEXT)")
            client.sql("INSERT INTO u VALUES (1, 'x'), (2, 'true')")
            compound = "SELECT n FROM t UNION SELECT s FROM u WHERE k <= ? ORDER BY t.n"
            self.assertEqual([row[0] for row in client.sql(compound, [1])], [1, 7, "x"], url)
            with self.assertRaisesRegex(kiln.Error, "the booleans of column .* in UNION"):
                list(client.sql(compound, [2]))

    def test_an_equality_does_not_replace_the_column_in_another_comparison(self):
        for url, client in self.targets():
            self.create(url, client, "t", "integers")
            for key, value in enumerate([7, True, "x", 1], 1):
                client.add("t", {"k": key, "n": value}, key)
            for condition, key in [("n = '7' AND n < 10", 1), ("t.n = 7 AND '007' = n", 1),
                                   ("n = 1 AND (n = 'true')", 2),
                                   ("rowid - 1 = n AND n = 'true'", 2)]:
                self.assertEqual(self.keys(client, f"t WHERE {condition}"), [key], (url, condition))

    def test_a_write_notices_the_type_that_it_adds(self):
        noon = "'2024-01-05T12:00Z'"
        cases = [([True, "x"], "1", "'true'", 0), ([NOON, 5], "'2024-01-05 12:00:00'", noon, 0),
                 ([True, 5], "'7'", "7", 1), ([b"a", "x"], "7", "'7'", 1)]
        for url, client in self.targets():
            client.sql("CREATE TABLE log(found)")
            for number, (values, added, operand, count) in enumerate(cases):
                for t in f"returns{number}", f"fires{number}":
                    client.transact(kiln.Batch().define_container(t))
                    for key, value in enumerate(values, 1):
                        client.add(t, {"k": key, "n": value}, key)
                rows = client.sql(f"INSERT INTO returns{number} VALUES (3, {added}) "
                                  f"RETURNING n = {operand}")
                self.assertEqual([row[0] for row in rows], [count], (url, added))
                client.sql(f"CREATE VIEW {t}_view AS SELECT n = {operand} FROM {t} WHERE k = 3")
                client.sql(f"CREATE TRIGGER {t}_noted AFTER INSERT ON {t} BEGIN INSERT INTO log "
                           f"VALUES (new.n = {operand}), ((SELECT * FROM {t}_view)); END")
                client.sql(f"INSERT INTO {t} VALUES (3, {added})")
                rows = client.sql("DELETE FROM log RETURNING found")
                # As in SQLite, a column of NEW has no affinity.
                self.assertEqual([row[0] for row in rows], [0, count], (url, added))

    def test_a_record_cannot_widen_a_declared_column(self):
        for url, client in self.targets():
            for table in "kept", "emptied":
                client.transact(kiln.Batch().define_container(table))
                client.put(table, 1, {"k": 1, table: "x"})
                client.sql(f"ALTER TABLE {table} ADD z")
                client.sql("DELETE FROM emptied" if table == "emptied" else "SELECT 1")
                with self.assertRaisesRegex(kiln.Error, "which cannot hold|SQL has declared"):
                    client.put(table, 2, {"k": 2, table: 5})
                with self.assertRaises(kiln.Error):
                    client.put(table, 2, {"k": 2, table: True})
                client.put(table, 3, {"k": 3, table: "y"})
                self.assertEqual(self.keys(client, f"{table} WHERE {table} > 'x' AND z IS NULL"),
                                 [3], url)

    def test_a_search_finds_what_a_record_gives_a_column_without_a_type(self):
        for url, client in self.targets():
            for table, kind in ("untyped", ""), ("dated", "DATETIME"):
                client.sql(f"CREATE TABLE {table}(k INTEGER, n {kind})")
                for key, value in enumerate([True, NOON, "z", "z"], 1):
                    client.put(table, key, {"k": key, "n": value})
                client.patch(table, 4, {"n": True})
                self.assertEqual(self.keys(client, f"{table} WHERE n = 1"), [1, 4], url)
                self.assertEqual(self.keys(client, f"{table} WHERE n = '2024-01-05 12:00:00'"), [2])
                with self.assertRaisesRegex(kiln.Error, "n cannot hold an object; store it as"):
                    client.put(table, 5, {"n": {"a": 1}})

    def test_an_added_column_changes_no_answer_for_a_declared_any(self):
        pathlib.Path("any.jsonl").write_text('{"k": 1, "n": true}\n{"k": 2, "n": {"a": 1}}\n')
        for url, client in self.targets():
            subprocess.run([PROGRAMS + "kiln", "record", "load", url, "t", "any.jsonl", "--create",
                            "--type", "n:any"], check=True, capture_output=True)
            client.sql("ALTER TABLE t ADD z")
            client.put("t", 9, {"k": 3, "n": {"a": 1}})
            for operand, keys in (1, [1]), ("true", []), ('{"a":1}', [2, 3]):
                self.assertEqual(self.keys(client, "t WHERE n = ?", operand), keys, url)

    def test_an_object_that_an_earlier_release_has_stored_reads_as_json(self):
        with kiln.open("directory") as db:
            with db.write() as txn:
                txn.define_field("n", kiln.Type.ANY)
                for value in None, {"a": 1}, {"a": 2}:
                    txn.container("t", create=True).add({"n": value})
            with db.write() as txn:
                txn.collection("kiln.sql", create=True)[b"t"] = b"CREATE TABLE t(n)"
        with kiln.open("directory") as db:
            self.assertEqual([row[0] for row in db.sql("SELECT n FROM t")],
                             [None, '{"a":1}', '{"a":2}'])
            self.assertEqual([row[0] for row in db.sql("SELECT min(n) FROM t")], ['{"a":1}'])

    def test_a_copy_keeps_its_shape(self):
        text, rows = '["a"]', [{"k": 1, "s": '["a"]'}, {"k": 2, "s": ["b"]}, {"k": 3, "s": "x"}]
        for url, client in self.targets():
            def check(statement, table, wanted, source=rows, trigger=None):
                for name in "t", "u":
                    client.transact(kiln.Batch().define_container(name))
                    client.put(name, 1, {"k": 0, "s": "x", "other": "x"})
                    client.sql(f"DELETE FROM {name}")
                for row in source:
                    client.put("t", row["k"], row)
                if trigger:
                    client.sql(f"CREATE TRIGGER noted AFTER UPDATE ON t BEGIN {trigger}; END")
                client.sql(statement)
                client.sql("DROP TRIGGER IF EXISTS noted")
                ids = client.sql(f"SELECT rowid FROM {table} WHERE other NOT NULL ORDER BY k")
                self.assertEqual([client.get(table, row[0])["other"] for row in list(ids)], wanted,
                                 (url, statement))

            copies = [row["s"] for row in rows]
            check("UPDATE t SET other = s", "t", [text], rows[:1])  # s has never had an array
            check("INSERT INTO u(k, other) SELECT k, s FROM t", "u", [text], rows[:1])
            check("UPDATE t SET other = s", "t", copies)
            check("UPDATE t SET (k, other) = (SELECT k, coalesce(s, 1))", "t", copies)
            check("INSERT INTO u SELECT k, NULL, s FROM t ORDER BY -k", "u", copies)
            check("INSERT INTO t(k, other) SELECT k + 9, s FROM t", "t", copies)
            check("UPDATE t SET other = json(s) WHERE k = 1", "t", [["a"]])
            check(f"UPDATE t SET other = '{text}' WHERE s = '{text}'", "t", [["a"]])
            check("UPDATE t SET other = s", "t", [text], [{"k": 1, "s": text, "other": ["a"]}])
            check("UPDATE t SET k = k + 9", "u", copies,
                  trigger="INSERT INTO u(k, other) VALUES (new.k, new.s)")
            with self.assertRaisesRegex(kiln.Error, "reads it both as an array and as a text"):
                check("INSERT INTO u(k, other) SELECT k, s FROM t ORDER BY -k", "u", [],
                      [rows[0], {"k": 2, "s": ["a"]}])

    def test_the_extension_is_right_or_fails(self):
        url, client = next(self.targets())
        self.fill(url, client)
        client.sql("CREATE INDEX m2_n ON m2(n)")
        client.sql("CREATE INDEX m4_n ON m4(n)")
        client.transact(kiln.Batch().define_container("nested"))
        for value in 7, "x":
            client.add("nested", {"g": {"m": value}})
        client.close()
        connection = sqlite3.connect(":memory:")
        self.addCleanup(connection.close)
        connection.enable_load_extension(True)
        connection.load_extension(PROGRAMS + "../lib/kiln_sqlite")
        connection.execute("SELECT kiln_attach('directory')")

        def is_answered(name, text, values=()):
            def rows(table):
                return connection.execute(text.replace("@", table), values).fetchall()

            expected = [row for kind in TABLES[name] for row in rows(kind)]
            try:
                found = rows(name)
            except sqlite3.Error as error:
                self.assertRegex(str(error), "cannot compare .*column (m.\\.)?n ")
                return False
            self.assertEqual(sorted(found, key=repr), sorted(expected, key=repr),
                             (name, text, values))
            return True

        others = ["n = ? AND n > 10", "n = ? AND n < 10", "n = ? AND k > 1", "n BETWEEN 3 AND ?"]
        queries = QUERIES + [f"SELECT k FROM @ WHERE {condition}" for condition in others] + [
            "SELECT k FROM (SELECT DISTINCT k, n FROM @) WHERE n = ?",
            "SELECT k, id FROM o LEFT JOIN @ ON n = ? AND k = id WHERE k",
            "SELECT k FROM @ NATURAL JOIN (SELECT ? AS n)"]
        for name in TABLES:
            for operand in OPERANDS:
                literal = "NULL" if operand is None else repr(operand)
                for text in self.random.sample(queries, 12):
                    if "(n, 1) IN" in text:  # the extension refuses it for a column of texts
                        continue
                    is_answered(name, text, [operand])
                    is_answered(name, text.replace("?1", "?").replace("?", literal))
                if isinstance(operand, str):
                    self.assertTrue(is_answered(name, f"SELECT k, n FROM @ WHERE n = {literal}"))
            for text in JOINS:
                for column in "tiuc":
                    answered = is_answered(name, text.replace("#", column))
                    self.assertTrue(answered or column != "i" or "||" in text, (name, text))
            for operand in 12, "x":
                self.assertTrue(is_answered(name, "SELECT k FROM @ WHERE n = ?", [operand]))
            is_answered(name, "SELECT k FROM @ WHERE n = '7' AND n < 10")
            self.assertTrue(is_answered(name, "SELECT * FROM @_view"))
        nested = """SELECT "g.m" FROM nested WHERE "g.m" = '7'"""
        self.assertEqual(connection.execute(nested).fetchall(), [(7,)])
        with self.assertRaisesRegex(sqlite3.Error, "both with = and in another way"):
            connection.execute(nested + ' AND "g.m" < 10')
        self.assertFalse(is_answered("m1", "SELECT k FROM @ WHERE k-? AND n = ?", [-1, "7"]))
        self.assertFalse(is_answered("m1", "SELECT k FROM @ WHERE n = ?", ["7"]))

    def test_a_declared_any_converts_nothing(self):
        pathlib.Path("any.jsonl").write_text('{"n": 1}\n{"n": "x"}\n')
        for url, client in self.targets():
            subprocess.run([PROGRAMS + "kiln", "record", "load", url, "t", "any.jsonl", "--create",
                            "--type", "n:any"], check=True, capture_output=True)
            for text, count in [("SELECT n FROM t WHERE n IN ('true', '1')", 0),
                                ("SELECT n FROM t a FULL JOIN t b USING (n)", 2),
                                ("SELECT n FROM t UNION SELECT 'true'", 3)]:
                self.assertEqual(len(list(client.sql(text))), count, (url, text))

    def test_a_member_with_a_substitute_still_converts(self):
        for url, client in self.targets():
            if url.endswith("split"):
                continue
            client.sql("CREATE TABLE t(id INTEGER, ok BOOLEAN, g DOCUMENT, doc DOCUMENT)")
            for document in [{"id": 7, "ok": True, "g": {"a": 1}}, {"id": "x", "ok": "x", "g": 1},
                             {"id": 7, "ok": 1, "g": '{"a":1}'}]:
                client.sql("INSERT INTO t(doc) VALUES (?)", [json.dumps(document)])
                for condition, operand in ('"doc.ok"', "true"), ('"doc.g"', '{"a": 1}'):
                    rows = client.sql(f'SELECT 1 FROM t WHERE "doc.id" = ? AND {condition} = ?',
                                      ["7", operand])
                    self.assertEqual(len(list(rows)), 1, (url, document, condition))

    def test_a_member_stays_an_instant_or_bytes(self):
        text = """SELECT "doc.at", "doc.y" FROM t WHERE "doc.at" = '2024-01-05T13:00+01:00'"""
        for url, client in self.targets():
            client.sql("CREATE TABLE t(at INSTANT, y BLOB, doc DOCUMENT)")
            client.put("t", 1, {"doc": {"at": NOON, "y": b"ab"}})
            for document in [{}] if url.endswith("split") else [{}, {"at": "x", "y": 1}]:
                client.sql("INSERT INTO t(doc) VALUES (?)", [json.dumps(document)])
                self.assertEqual([tuple(row) for row in client.sql(text)],
                                 [("2024-01-05 12:00:00", b"ab")], (url, document))

    def test_a_query_converts_a_string_for_instants(self):
        for url, client in self.targets():
            self.fill(url, client)
            for operator in "=", "!=", "<", ">=", "in":
                def keys(table):
                    text = "2024-01-05T13:00:00+01:00"
                    where = [operator, "n", [text] if operator == "in" else text]
                    return [row[0] for row in client.query(table, where=where, select=["k"])]

                client.sql("DELETE FROM m1 WHERE k IN (SELECT k FROM integers)")
                self.assertEqual(sorted(keys("m1")), sorted(keys("texts") + keys("instants")), url)

    def test_a_query_converts_digits_for_the_first_type(self):
        operands = {"y": "cafe", "at": str(int(NOON.timestamp()) * 1000000)}
        for url, client in self.targets():
            client.transact(kiln.Batch().define_container("t"))
            for key, record in enumerate([{"y": b"\xca\xfe", "at": NOON}, {"y": 1, "at": 1}], 1):
                client.put("t", key, record)
                for name, text in operands.items():
                    for operator, count in ("=", 1), (">", 0), (">=", 1):
                        rows = client.query("t", where=[operator, name, text])
                        self.assertEqual(len(list(rows)), count, (url, key, name, operator))

    def test_a_query_converts_digits_for_a_later_type(self):
        operands = {"y": "cafe", "at": str(int(NOON.timestamp()) * 1000000)}
        for url, client in self.targets():
            client.transact(kiln.Batch().define_container("t"))
            for key, record in enumerate([{"y": 1, "at": 1}, {"y": b"\xca\xfe", "at": NOON}], 1):
                client.put("t", key, record)
            for name, text in operands.items():
                for operator, count in ("=", 1), (">", 0), (">=", 1):
                    rows = client.query("t", where=[operator, name, text])
                    self.assertEqual(len(list(rows)), count, (url, name, operator))

    def test_writes_triggers_and_named_parameters(self):
        url, client = next(self.targets())
        self.fill(url, client)
        client.sql("CREATE TABLE log(k)")
        client.sql("CREATE TRIGGER noted AFTER UPDATE ON m2 WHEN new.n = 'true' "
                   "BEGIN INSERT INTO log VALUES (new.k); END")
        client.sql("UPDATE m2 SET k = k + ? WHERE n = ? AND k > ?", [100, "true", 0])
        self.assertEqual(sorted(row[0] for row in client.sql("SELECT k FROM log")), [111, 118])
        deleted = client.sql("DELETE FROM m1 WHERE :seven = n AND k > :zero RETURNING k",
                             {"zero": 0, "seven": "7"})
        self.assertEqual(sorted(row[0] for row in deleted), [3, 8])

    def test_a_statement_and_a_view_notice_a_new_type(self):
        for url, client in self.targets():
            self.create(url, client, "t", "texts")
            client.sql("CREATE VIEW kept AS SELECT k FROM t WHERE n = 'true'")
            for key, (value, count) in enumerate([("x", 0), (2.5, 0), (True, 1), ("true", 2)], 1):
                client.add("t", {"k": key, "n": value}, key)
                self.assertEqual(len(list(client.sql("SELECT k FROM kept"))), count, url)
                self.assertEqual(len(list(client.sql("SELECT k FROM t WHERE n = ?", ["true"]))),
                                 count, url)

    def test_a_temporary_view_and_trigger_notice_a_new_type(self):
        db = self.enterContext(kiln.open("directory"))
        session = kiln.dbapi.connect(db, isolation_level=None)
        self.addCleanup(session.close)
        client = types.SimpleNamespace(sql=lambda *given: session.execute(*given).fetchall())

        def add(key, value):
            with db.write() as txn:
                txn.container("t", create=True).add({"k": key, "n": value})

        add(0, "x")
        for text in [
            "CREATE TEMP TABLE log(k)", "CREATE TEMP TABLE fired(k)",
            "CREATE TEMP VIEW kept AS SELECT k FROM t WHERE n = 'true'",
            "CREATE TEMP VIEW joined AS SELECT n FROM t FULL JOIN (SELECT '7' n) USING (n)",
            "CREATE TEMP TRIGGER passed INSTEAD OF INSERT ON kept "
            "BEGIN INSERT INTO fired VALUES (1); END",
            "CREATE TEMP TRIGGER noted AFTER INSERT ON fired "
            "BEGIN INSERT INTO log SELECT k FROM t WHERE n = 'true'; END",
        ]:
            client.sql(text)
        log = "log"
        steps = [("x", []), (2.5, []), (True, [3]), ("true", [3, 4]), (1, [3, 4])]
        for key, (value, keys) in enumerate(steps, 1):
            add(key, value)
            for begin, end in ("BEGIN", "ROLLBACK"), ("SELECT 1", f"DELETE FROM {log}"):
                client.sql(begin)
                self.assertEqual(self.keys(client, "kept"), keys, value)
                client.sql("INSERT INTO kept VALUES (0)")
                self.assertEqual(self.keys(client, log), keys, value)
                client.sql(end)
            client.sql(f"ALTER TABLE {log} RENAME TO log{key}")
            log = f"log{key}"
        with self.assertRaisesRegex(kiln.dbapi.Error, "t.n in USING or NATURAL"):
            list(client.sql("SELECT * FROM joined"))

    def mixed(self, client, name, values):
        client.transact(kiln.Batch().define_container(name))
        for key, value in enumerate(values, 1):
            client.put(name, key, {"k": key, "n": value})

    def stored(self, client, name):
        """The representations, because Python takes True for 1."""
        ids = list(client.sql(f"SELECT rowid FROM {name} ORDER BY k"))
        return [repr(client.get(name, row[0])["n"]) for row in ids]

    def test_an_update_stores_the_twin_of_a_value(self):
        values, twins = [True, NOON, {"a": 1}], [1, "2024-01-05 12:00:00", '{"a":1}']
        for url, client in self.targets():
            self.mixed(client, "t", values)
            before = self.stored(client, "t")
            for text in ["UPDATE t SET n = n", "UPDATE t SET k = k + 0",
                         "UPDATE t SET k = o.k FROM t o WHERE o.k = t.k"]:
                client.sql(text)
                self.assertEqual(self.stored(client, "t"), before, (url, text))
            for key, twin in enumerate(twins, 1):
                client.sql("UPDATE t SET n = ? WHERE k = ?", [twin, key])
            self.assertEqual(self.stored(client, "t"), list(map(repr, twins)), url)

    def test_a_temporary_trigger_stores_the_twin_of_a_value(self):
        cases = [("UPDATE t SET n = 1 WHERE n = 'true'", "1"), ("UPDATE t SET n = k WHERE n", "1"),
                 ("UPDATE t SET n = NEW.x WHERE n", "1"), ("UPDATE t SET n = n", "True"),
                 ("UPDATE t SET k = x FROM fired WHERE k = x", "True"),
                 ("UPDATE t SET n = (SELECT n FROM u WHERE k = 1) WHERE k = 1", "True")]
        with kiln.open("directory") as db:
            with db.write() as txn:
                txn.define_field("m", kiln.Type.ANY)
                for name in "tu":
                    txn.container(name, create=True)
                txn.container("declared", create=True).add({"m": True})
        with kiln.connect("directory") as client:
            self.mixed(client, "u", [True, "x"])
        for text, stored in cases + [("UPDATE declared SET m = 1", "1")]:
            with kiln.connect("directory") as client:
                self.mixed(client, "t", [True, "x"])
            with kiln.open("directory") as db:
                db.sql("CREATE TEMP TABLE fired(x)")
                db.sql(f"CREATE TEMP TRIGGER sets AFTER INSERT ON fired BEGIN {text}; END")
                db.sql("INSERT INTO fired VALUES (1)")
            with kiln.connect("directory") as client:
                name, field = ("declared", "m") if "declared" in text else ("t", "n")
                self.assertEqual(repr(client.get(name, 1)[field]), stored, text)

    def test_a_copy_keeps_its_type(self):
        for url, client in self.targets():
            self.mixed(client, "t", [True, NOON, {"a": 1}, 7, "x"])
            self.mixed(client, "u", [7, "x"])
            before = self.stored(client, "t")
            for text in ["INSERT INTO u SELECT * FROM t",
                         "INSERT INTO u(n, k) SELECT n, k FROM t ORDER BY -k"]:
                client.sql("DELETE FROM u")
                client.sql(text)
                self.assertEqual(self.stored(client, "u"), before, (url, text))
            client.sql("UPDATE u SET n = 0")
            client.sql("UPDATE u SET n = (SELECT n FROM t WHERE t.k = u.k)")
            self.assertEqual(self.stored(client, "u"), before, url)
            client.sql("UPDATE u SET n = k WHERE n = 'true'")
            self.assertEqual(self.stored(client, "u")[0], "1", url)

    def test_a_copy_of_twins_is_right_or_fails(self):
        for url, client in self.targets():
            self.mixed(client, "t", [True, 1, "x"])
            self.mixed(client, "u", [7, "x"])
            client.sql("DELETE FROM u")
            before = self.stored(client, "t")
            rows = client.sql("INSERT INTO u SELECT * FROM t WHERE k = 1 RETURNING n = 'true'")
            self.assertEqual([row[0] for row in rows], [1], url)
            client.sql("DELETE FROM u")
            with self.assertRaisesRegex(kiln.Error, AMBIGUOUS):
                client.sql("INSERT INTO u SELECT * FROM t ORDER BY -k")
            client.sql("INSERT INTO u SELECT * FROM t")
            client.sql("UPDATE t SET n = n")
            for name in "tu":
                self.assertEqual(self.stored(client, name), before, url)
