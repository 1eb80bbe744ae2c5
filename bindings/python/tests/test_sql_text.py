# SPDX-License-Identifier: Apache-2.0
"""What the binding learns from a text holds for any spelling, on a directory and on a node."""
import contextlib
import os
import sqlite3

import kiln
import kiln.dbapi
import kiln.sqlite3
from kiln import _native as c
from kiln._sql_text import has_part
from nodes import OneNode

SCHEMA = 'CREATE TABLE t(id INTEGER PRIMARY KEY, "insert ?" TEXT, [:select] TEXT)'
GAPS = ["", "/* INSERT ?; :a */", "-- SELECT 'x' $b;\n", "\t\r\n/**/ /*/ */"]
STATEMENTS = [
    ("iNsErT INTO t VALUES (?, ':a ''?', ?)", [1, "é"]),
    ("Replace INTO t VALUES (?3, ?, ?1)", ["first", "unused", 2, "fourth"]),
    ("WITH \"update\"(n) AS (SELECT ?) insert INTO t(id) SELECT n FROM \"update\"", [3]),
    ("wItH `delete` AS (SELECT :é) SELECT *, 'é?', :é, @b, $c::d(e) FROM `delete`",
     {"é": 1, "b": 2, "c::d(e)": 3, "unused": object}),
    ('UPDATE t SET "insert ?" = :a, [:select] = :a /* :b */ WHERE id = 1 RETURNING id', {"a": "x"}),
    ("values (7 % ?, '%s', 'a' LIKE '(%s')", [4]),
    ("SELECT 7 %s FROM (SELECT 4 AS s)", []),
    ("SELECT * FROM t WHERE id = %s", [1]),
    ("SELECT " + ", ".join("?" * 40), list(range(40))),
    ("SELECT ?", []), ("SELECT '?'", [1]), ("SELECT :a", {"b": 1}), ("SELECT ?0", []),
    ("SELECT ?99999999999999999999999", []),
    ("SELECT * FROM t ORDER BY id", []), ("delete FROM t", [])]
BOOLEANS = ["0x1", "0X100", "0x101", "256", "257", "010", "+1", "-1", "-0x1", "1.5", "0.5", ".5",
            "1e-3", "'1x'", "' 1'", "'+1'", "4294967297", "0x100000001", "0x80000001", "= 1",
            "2147483647", "2147483649", "'Yes'", "[true]", "full", "off"]


def outcome(connection, text, parameters):
    try:
        cursor = connection.execute(text, parameters)
        return cursor.fetchall(), cursor.rowcount, connection.in_transaction
    except sqlite3.Error as error:
        return type(error)
    finally:
        connection.commit()


class Texts(OneNode):
    def connect(self, module, target):
        return self.enterContext(contextlib.closing(module.connect(target, timeout=120)))

    def test_statements_run_as_in_sqlite3(self):
        url = f"kiln://{self.address}/texts"
        native = self.connect(sqlite3, ":memory:")
        ours = [self.connect(kiln.dbapi, target) for target in (":memory:", url)]
        for connection in (native, *ours):
            connection.execute(SCHEMA)
        for gap in GAPS:
            for text, parameters in STATEMENTS:
                wanted = outcome(native, gap + text, parameters)
                self.assertEqual([outcome(each, gap + text, parameters) for each in ours],
                                 [wanted] * 2, gap + text)

    def test_a_client_takes_only_the_keys_of_parameters(self):
        client = self.enterContext(kiln.connect(self.db))
        rows = client.sql("SELECT :a, ':b' \"@b\", $c(d) /* :b */", {"a": 1, "b": [], "c(d)": 2})
        self.assertEqual(list(rows), [(1, ":b", 2)])

    def test_a_trace_has_the_values(self):
        traces = []
        for module in (sqlite3, kiln.sqlite3):
            traces.append([])
            connection = self.connect(module, ":memory:")
            connection.execute(SCHEMA)
            connection.set_trace_callback(traces[-1].append)
            for text, parameters in STATEMENTS:
                outcome(connection, GAPS[1] + text, parameters)
        self.assertEqual(traces[1], traces[0])

    def test_a_lone_vacuum_runs_outside_a_transaction(self):
        db = self.enterContext(kiln.open("db", create=True))
        for text in ("vAcUuM", "; /* ; */ VACUUM [MAIN] -- x\n;;", "VACUUM /*" + "x" * 5000):
            self.assertEqual(list(db.sql(text)), [])
        self.assertRaisesRegex(kiln.InvalidError, "transaction", db.sql, "VACUUM; SELECT 1")
        self.assertEqual(list(db.sql("-- VACUUM\nSELECT 'VACUUM'")), [("VACUUM",)])

    def child_result(self, statement, query):
        """Whether a forked child gets 1 from the query; or 2 if it cannot use the connection."""
        with contextlib.closing(kiln.dbapi.connect("forked")) as connection:
            connection.execute(statement)
            if (child := os.fork()) == 0:
                try:
                    os._exit(connection.execute(query).fetchone()[0] == 1)
                finally:
                    os._exit(2)
            return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

    def test_a_forked_child_keeps_settings_and_refuses_temporaries(self):
        for statement, query, wanted in [
                ("pragma /**/ main . \"Recursive_Triggers\" (YES)", "PRAGMA recursive_triggers", 1),
                ("/* PRAGMA recursive_triggers = 1 */ PRAGMA cache_size", "PRAGMA query_only", 0),
                ("CREATE /* TEMP */ TABLE temp_free(temp)", "SELECT 1", 1),
                ("CREATE VIEW warm AS SELECT temp FROM temp_free", "SELECT 1", 1),
                ("-- (\ncreate Temporary VIEW v AS SELECT 1", "SELECT 1", 2),
                ("CREATE TABLE IF NOT EXISTS \"temp\".t(a)", "SELECT 1", 2),
                ("/**/attach ':memory:' AS other", "SELECT 1", 2)]:
            self.assertEqual(self.child_result(statement, query), wanted, statement)

    def test_the_value_of_a_pragma_is_read_as_in_sqlite(self):
        native = self.connect(sqlite3, ":memory:")
        client = self.enterContext(kiln.connect(f"kiln://{self.address}/pragmas", timeout=120))
        client.create()
        ways = [self.db.sql, self.enterContext(kiln.connect(self.db)).sql, client.sql]
        for name, runs in (("foreign_keys", ways), ("recursive_triggers", ways),
                           ("user_version", ways), ("busy_timeout", ways[:1])):
            for value in BOOLEANS:
                native.execute(text := f"PRAGMA {name} ={value}")
                wanted = native.execute(f"PRAGMA {name}").fetchall()
                for run in runs:
                    run(text)
                    self.assertEqual(list(run(f"PRAGMA {name}")), wanted, text)
                    self.assertEqual(list(run("SELECT 1")), [(1,)], text)

    def test_the_queries_that_a_serializable_transaction_repeats(self):
        for text, reads, varies in [
                ("SELECT 'FROM t', 1 IN (2) -- JOIN u", False, False),
                ("SELECT * FROM main.sqlite_master, pragma_table_info('t')", False, False),
                ("SELECT * FROM (SELECT 1), /**/ \"t\"", True, False),
                ("SELECT 1 IN t", True, False),
                ("SELECT 'random()', \"now\", date(at) FROM t WHERE at < datetime()", True, False),
                ("select * FROM t ORDER BY Random ()", True, True),
                ("SELECT (SELECT 1 WHERE 1), CURRENT_TIMESTAMP FROM t", True, True),
                ("WITH w AS (SELECT julianday(?) FROM t) SELECT * FROM w", True, True),
                ("SELECT date('NOW') FROM t", True, True),
                ("SELECT FROM FROM", True, True)]:
            self.assertEqual([has_part(text.encode(), part) for part in (c.KILN_PART_TABLES,
                                                                         c.KILN_PART_VARYING)],
                             [reads, varies], text)
