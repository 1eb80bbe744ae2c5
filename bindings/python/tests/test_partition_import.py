# SPDX-License-Identifier: Apache-2.0
"""An export carries a SQL application between directories and partitioned databases."""
import contextlib
import pathlib
import sqlite3
import subprocess

import kiln
import kiln.dbapi
from nodes import OneNode
from test_across import PROGRAMS
from test_partition_sql import SCHEMA, TABLES, outcome

ROWS = """
CREATE TABLE pairs(a TEXT, b INTEGER, day DATE, at DATETIME, ok BOOLEAN, doc JSON,
                   PRIMARY KEY (a, b)) WITHOUT ROWID;
CREATE TRIGGER greeted AFTER INSERT ON users BEGIN INSERT INTO log VALUES ('new', new.id); END;
PRAGMA user_version = 12;
CREATE TABLE Counted(id INTEGER PRIMARY KEY AUTOINCREMENT);
INSERT INTO counted VALUES (3), (40);
DELETE FROM counted WHERE id = 40;
INSERT INTO users VALUES (7, 'a', 1, 1.0), (-3, 'b', 2, x'00ff'), (0, 'c', 3, '1'),
                         (100, 'd', 4, 1), (1, NULL, 5, NULL);
INSERT INTO stock VALUES ('s1', 1, 1.5), ('s2', 2, 2), ('s3', 3, NULL), ('s4', 4, 0.1);
INSERT INTO orders VALUES (1, 7, 's1'), (2, -3, 's1'), (3, 100, 's2'), (9, 7, 's3');
INSERT INTO pairs VALUES ('x', 1, '2024-03-01', '2024-03-01 10:00:00', 1, '{"k":[1,2]}'),
                         ('y', 2, NULL, '2024-03-01T10:00:00+02:00', 0, NULL);
"""
QUERIES = ["SELECT type, name, tbl_name, sql FROM sqlite_master", "PRAGMA user_version",
           "SELECT * FROM sqlite_sequence",
           "SELECT * FROM buyers", "SELECT * FROM pairs", "SELECT * FROM pairs WHERE a = 'y'",
           "SELECT * FROM users WHERE id = -3", "SELECT * FROM orders WHERE who = 7",
           *(f"SELECT rowid, * FROM {table}" for table in TABLES)]
CHANGES = ["INSERT INTO users(email) VALUES ('e') RETURNING id > 100, age",
           "INSERT INTO orders(who) VALUES (0) RETURNING id > 9",
           "INSERT INTO users(id) VALUES (-3)", "INSERT INTO users(email) VALUES ('A')",
           "INSERT INTO users(age) VALUES (NULL)", "INSERT INTO users(age) VALUES (60)",
           "INSERT INTO orders(who) VALUES (55)", "INSERT INTO stock VALUES ('s2', 0, 0)",
           "INSERT INTO stock VALUES ('s5', 0, 0)", "UPDATE stock SET n = 9 WHERE sku = 's3'",
           "SELECT * FROM log WHERE what = 's3'", "DELETE FROM users WHERE id = 7",
           "INSERT INTO counted DEFAULT VALUES RETURNING id",
           "SELECT who, sku FROM orders", "SELECT * FROM stock"]


class PartitionImport(OneNode):
    maxDiff = None

    def partitions(self, name, count):
        url = f"kiln://{self.address}/{name}"
        self.database(url, count)
        return url

    def kiln(self, *words, data=None, status=0):
        done = subprocess.run([PROGRAMS + "kiln", *words], input=data, timeout=120,
                              capture_output=True)
        self.assertEqual(done.returncode, status, done.stderr)
        return done

    def copy(self, source, *target, status=0):
        data = self.kiln("export", source).stdout
        return self.kiln("import", *target, data=data, status=status).stderr.decode()

    def outcomes(self, place, texts):
        with contextlib.closing(kiln.dbapi.connect(place, isolation_level=None)) as connection:
            connection.execute("PRAGMA foreign_keys = ON")
            return [outcome(connection, text, ()) for text in texts]

    def test_an_application_moves_to_partitions_and_back(self):
        self.kiln("sql", "first", "--create", SCHEMA + ROWS)
        expected = self.outcomes("first", QUERIES)
        places = ["first", self.partitions("three", 3), self.partitions("two", 2), "last"]
        for source, target in zip(places, places[1:]):
            self.copy(source, target, *(["--create"] if target == "last" else []))
            self.assertEqual(self.outcomes(target, QUERIES), expected, target)
        expected = self.outcomes("first", CHANGES)
        self.assertEqual(sum(result[0] is sqlite3.IntegrityError for result, _ in expected), 6)
        for place in places[1:]:
            self.assertEqual(self.outcomes(place, CHANGES), expected, place)

    def test_a_flexible_table_moves_to_partitions_and_back(self):
        self.kiln("sql", "first", "--create", "PRAGMA flexible_types = ON;"
                  "CREATE TABLE t(id INTEGER PRIMARY KEY, n INT CHECK (n <> 'bad'), s TEXT UNIQUE);"
                  "INSERT INTO t VALUES (1, 'one', x'00'), (2, '2', 2)")
        texts = ["SELECT * FROM t ORDER BY id", "INSERT INTO t VALUES (3, 'bad', 3)",
                 "UPDATE t SET n = 'two' WHERE s = 2 RETURNING n"]
        places = ["first", self.partitions("loose", 2), "last"]
        self.copy(places[0], places[1])
        self.copy(places[1], places[2], "--create")
        expected = self.outcomes("first", texts)
        for place in places[1:]:
            self.assertEqual(self.outcomes(place, texts), expected, place)

    def test_tables_from_partitions_join_those_of_the_target(self):
        source, target = self.partitions("source", 4), self.partitions("target", 2)
        self.kiln("sql", source, SCHEMA)
        self.kiln("sql", source, "INSERT INTO stock VALUES ('a', 1, 1e999), ('b', 2, 2);"
                  "INSERT INTO users(email) VALUES ('a'); INSERT INTO orders(who) VALUES (1)")
        self.kiln("sql", target, "CREATE TABLE own(id INTEGER PRIMARY KEY); "
                  "CREATE VIEW buyers AS SELECT 1")
        self.kiln("sql", target, "INSERT INTO own DEFAULT VALUES")
        self.assertIn("view/buyers", self.copy(source, target, status=1))
        self.kiln("sql", target, "DROP VIEW buyers")
        self.copy(source, target)
        queries = QUERIES[-len(TABLES):]
        self.assertEqual(self.outcomes(target, queries), self.outcomes(source, queries))
        self.assertIn("creates its tables", self.copy(source, target, status=1))

    def test_what_cannot_be_kept_is_refused_before_any_change(self):
        target = self.partitions("target", 2)
        for n, (text, cause) in enumerate((
                ("t(a, b AS (a + 1))", "generated column"),
                ("t(a); CREATE INDEX i ON t(a + 1)", "expression"),
                ("t(id INTEGER PRIMARY KEY); INSERT INTO t VALUES (1 << 62)", "2^62"),
                ("t(a INT CONSTRAINT partition_key); INSERT INTO t VALUES (1), (1)", "--new-ids"))):
            self.kiln("sql", f"d{n}", "--create", "CREATE TABLE fine(a); CREATE TABLE " + text)
            message = self.copy(f"d{n}", target, status=1)
            self.assertIn(cause, message)
            self.assertIn("nothing was imported", message)
            self.assertEqual(self.kiln("sql", target, "SELECT * FROM sqlite_master", "--csv")
                             .stdout.count(b"fine"), 0)
        self.copy("d3", target, "--new-ids")

    def test_expiry_with_a_text_key_asks_for_new_ids(self):
        target = self.partitions("target", 2)
        self.kiln("sql", "site", "--create", "CREATE TABLE t(token TEXT PRIMARY KEY, at, "
                  """CONSTRAINT "EXPIRE at AFTER 1 DAYS"); INSERT INTO t VALUES ('a', NULL)""")
        self.assertIn("--new-ids", self.copy("site", target, status=1).splitlines()[-1])
        self.copy("site", target, "--new-ids")

    def test_loaded_files_are_forgotten_with_a_warning(self):
        for n in 1, 2:
            pathlib.Path(f"{n}.csv").write_text("id\n" + "".join(f"{n}{k}\n" for k in range(9)))
        target = self.partitions("target", 2)
        for source in "first", f"kiln://{self.address}/whole", self.partitions("parts", 2):
            self.kiln("sql", source, "--create", "CREATE TABLE t(id INTEGER PRIMARY KEY)")
            self.kiln("record", "load", source, "t", "1.csv", "2.csv")
            self.assertIn(b"list of loaded files", self.kiln("export", source).stderr, source)
        self.copy("first", target)
        self.kiln("sql", target, "DELETE FROM t WHERE id >= 20")
        error = self.kiln("record", "load", target, "t", "1.csv", "2.csv", status=1).stderr
        self.assertIn(b"already has a record", error)
        self.assertNotIn(b"2.csv", error)

    def test_tables_of_the_first_release_arrive_as_records_only_if_asked(self):
        target = self.partitions("target", 2)
        self.kiln("sql", "old", "--create", "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT);"
                  "INSERT INTO t VALUES (5)")
        self.kiln("collection", "drop", "old", "kiln.schema")
        export = self.kiln("export", "old").stdout
        self.assertIn(b"--accept-loss", self.kiln("import", target, data=export, status=1).stderr)
        self.kiln("import", target, "--accept-loss", data=export)
        self.kiln("record", "load", target, "t", data=b'{"id":6}')
        self.assertEqual(self.outcomes(target, ["SELECT id FROM t"])[0][0][0], ["(5,)", "(6,)"])
