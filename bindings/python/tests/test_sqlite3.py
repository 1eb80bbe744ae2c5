# SPDX-License-Identifier: Apache-2.0
"""kiln.sqlite3 beside Python's sqlite3.  KILN_TEST_SCALE multiplies the generated statements."""
import concurrent.futures
import contextlib
import os
import random
import sqlite3
import tempfile
import unittest

import kiln.dbapi
import kiln.sqlite3

KEYWORDS = ("match like glob regexp offset desc asc do by left right full cross inner natural end "
            "window over filter key row rows first last nulls of replace begin conflict").split()


def pair(case):
    return [case.enterContext(contextlib.closing(module.connect(":memory:", isolation_level=None)))
            for module in (sqlite3, kiln.sqlite3)]


def outcome(connection, text):
    try:
        return sorted(connection.execute(text).fetchall(), key=repr)
    except sqlite3.Error as error:
        return "refused" if "cannot" in str(error) else "error"


class Generator:
    """Expressions over texts, without parentheses wherever precedence may decide."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.names = self.random.sample(KEYWORDS, 3)

    def value(self, leaves, depth):
        pick = self.random.choice
        if depth == 0 or self.random.random() < 0.5:
            return pick(leaves if self.random.random() < 0.7 else ["'a'", "'B'", "'b '", "NULL"])
        a, b = self.value(leaves, depth - 1), self.value(leaves, depth - 1)
        test = self.condition(leaves, depth - 1)
        return pick([f"({a})", f"+{a}", f"{a} || {b}", f"lower({a})", f"max({a}, {b})",
                     f"CAST({a} AS TEXT)", f"coalesce({a}, {b})", f"iif({test}, {a}, {b})",
                     f"CASE WHEN {test} THEN {a} END", f"CASE {a} WHEN {b} THEN 'a' ELSE 'A' END"])

    def condition(self, leaves, depth):
        pick = self.random.choice
        if depth > 0 and self.random.random() < 0.3:
            a, b = self.condition(leaves, depth - 1), self.condition(leaves, depth - 1)
            return pick([f"{a} AND {b}", f"{a} OR {b}", f"NOT {a}", f"({a})"])
        a, b, c = (self.value(leaves, depth) for _ in range(3))
        return pick([f"{a} = {b}", f"{a} < {b}", f"{a} <> {b}", f"{a} IS {b}", f"{a} NOTNULL",
                     f"{a} BETWEEN {b} AND {c}", f"{a} IN ({b}, {c})", f"({a}, {c}) = ({b}, {c})"])


class KeywordsAsNames(unittest.TestCase):
    def compare(self, connections, text):
        theirs, ours = (outcome(connection, text) for connection in connections)
        if ours != "refused":
            self.assertEqual(theirs, ours, text)
        return ours not in ("refused", "error")

    def schema_round(self, seed):
        generator, connections = Generator(seed), pair(self)
        a, b, c = names = generator.names
        row = [f"NEW.{name}" for name in names]
        for connection in connections:
            connection.executescript(f"""
                CREATE TABLE t("{a}" TEXT COLLATE NOCASE, "{b}" TEXT, "{c}" TEXT COLLATE RTRIM);
                CREATE TABLE u("{a}" TEXT, "{b}" TEXT COLLATE NOCASE, "{c}" TEXT);
                CREATE INDEX i ON u("{b}"); CREATE INDEX j ON u(lower("{a}")); CREATE TABLE hit(n);
                WITH v(x) AS (VALUES ('a'), ('A'), ('b '), (NULL))
                INSERT INTO u SELECT * FROM v p, v q, v r""")
        ran = 0
        for _ in range(20):
            ran += self.compare(
                connections, f"SELECT rowid FROM u WHERE {generator.condition(names, 2)}")
            trigger = ("CREATE TRIGGER g AFTER INSERT ON t BEGIN INSERT INTO hit SELECT rowid "
                       f"FROM u WHERE {generator.condition(names + row, 2)}; END")
            if self.compare(connections, trigger):
                self.compare(connections, "INSERT INTO t VALUES ('A', 'a', 'b')")
                self.assertEqual(*(outcome(each, "SELECT n FROM hit") for each in connections),
                                 trigger)
            for connection in connections:
                connection.executescript("DROP TRIGGER IF EXISTS g; DELETE FROM hit")
        self.doCleanups()
        return ran

    def test_queries_and_triggers_agree(self):
        rounds = 20 * int(os.environ.get("KILN_TEST_SCALE", "1"))
        self.assertGreater(sum(self.schema_round(seed) for seed in range(rounds)), 5 * rounds)


class Defaults(unittest.TestCase):
    def test_types_quotes_and_checks_are_those_of_sqlite(self):
        for connection in pair(self):
            connection.executescript('CREATE TABLE t(n INTEGER); INSERT INTO t VALUES ("seven")')
            self.assertEqual(connection.execute("SELECT n FROM t").fetchall(), [("seven",)])
            self.assertEqual(connection.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
            self.assertGreater(connection.execute("PRAGMA page_count").fetchone()[0], 0)

    def test_page_count_falls_with_auto_vacuum(self):
        path = self.enterContext(tempfile.TemporaryDirectory())
        for module in sqlite3, kiln.sqlite3:
            with contextlib.closing(module.connect(f"{path}/{module.__name__}")) as connection:
                connection.executescript("PRAGMA auto_vacuum = FULL; CREATE TABLE t(a)")
                counts = []
                for text in "INSERT INTO t VALUES (randomblob(2000000))", "DELETE FROM t":
                    connection.executescript(text)
                    counts += connection.execute("PRAGMA page_count").fetchone()
                self.assertGreater(counts[0], 10 * counts[1])
                self.assertEqual(connection.execute("PRAGMA freelist_count").fetchall(), [(0,)])

    def test_page_count_omits_only_pages_that_are_free_or_blank(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        for size in 4096, 8192, 65536:
            with kiln.open(f"{folder}/{size}", create=True, page_bytes=size) as database, \
                    contextlib.closing(kiln.sqlite3.connect(database)) as connection:
                connection.executescript("CREATE TABLE t(a); PRAGMA wal_checkpoint")
                [(pages,)], [(free,)], _, [(used,)] = (
                    connection.execute(f"PRAGMA {name}").fetchall() for name in
                    ("page_count", "freelist_count", "auto_vacuum = FULL", "page_count"))
            with open(f"{folder}/{size}/data.kdb", "rb") as file:
                blank = sum(not any(file.read(size)) for _ in range(65536 // size))
            self.assertEqual(used, pages - free - blank)

    def test_a_copied_column_keeps_only_its_affinity(self):
        for connection in pair(self):
            connection.executescript("CREATE TABLE t(a INTEGER, b TIMESTAMP, c VARCHAR(9), d); "
                                     "CREATE TABLE u AS SELECT * FROM t")
            self.assertEqual([row[2] for row in connection.execute("PRAGMA table_info(u)")],
                             ["INT", "NUM", "TEXT", ""])

    def test_the_error_of_a_function_is_kept_as_the_cause(self):
        connection = pair(self)[1]
        kiln.sqlite3.enable_callback_tracebacks(True)
        connection.create_function("fails", 0, lambda: 1 / 0)
        with self.assertRaises(sqlite3.OperationalError) as caught:
            connection.execute("SELECT fails()")
        self.assertIsInstance(caught.exception.__cause__, ZeroDivisionError)

    def test_temp_is_listed_only_if_the_program_uses_it(self):
        for connection in pair(self):
            connection.executescript("CREATE TABLE t(a); CREATE VIEW v AS SELECT a FROM t")
            for names in ["main"], ["main", "temp"]:
                self.assertEqual([row[1] for row in connection.execute("PRAGMA database_list")],
                                 names)
                connection.execute("CREATE TEMP TABLE IF NOT EXISTS own(a)")

    def test_an_unknown_name_has_the_message_of_sqlite(self):
        for connection in pair(self):
            connection.execute("CREATE TABLE t(name)")
            self.assertRaisesRegex(sqlite3.OperationalError, "^no such column: nme$",
                                   connection.execute, "SELECT nme FROM t")

    def test_an_aggregate_of_the_program_sees_all_rows_beside_a_minimum(self):
        class Count(list):
            step, finalize = list.append, list.__len__

        for connection in pair(self):
            connection.create_aggregate("round", 1, Count)
            connection.executescript(
                "CREATE TABLE t(n INTEGER PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)")
            row = connection.execute("SELECT min(n), round(1) FROM t").fetchone()
            self.assertEqual(row, (1, 3))

    def test_a_statement_is_planned_again_after_its_table_has_grown(self):
        connection, seen = pair(self)[1], []
        connection.create_function("seen", 1, lambda number: seen.append(number) or 1)
        connection.executescript("""CREATE TABLE users(id INTEGER PRIMARY KEY);
            CREATE TABLE posts(id INTEGER PRIMARY KEY, author INTEGER, created INTEGER);
            CREATE INDEX by_time ON posts(created)""")
        query = ("SELECT p.id FROM posts p JOIN users u ON u.id = p.author WHERE seen(p.id) "
                 "ORDER BY p.created DESC LIMIT 10")
        for numbers in range(1, 4), range(4, 20000):
            connection.execute("BEGIN")
            connection.executemany("INSERT INTO users VALUES (?)", [[n] for n in numbers])
            connection.executemany("INSERT INTO posts VALUES (?, ?, ?)", [[n] * 3 for n in numbers])
            connection.execute("COMMIT")
            connection.execute(query).fetchall()
        seen.clear()
        self.assertEqual(connection.execute(query).fetchone(), (19999,))
        self.assertLess(len(seen), 100)


class Statistics(unittest.TestCase):
    SCHEMA = """
        CREATE TABLE "a ""t"(id INTEGER PRIMARY KEY, a TEXT COLLATE NOCASE, "b ""c", n INTEGER);
        CREATE INDEX folded ON "a ""t"(a, "b ""c" DESC);
        CREATE INDEX exact ON "a ""t"(a COLLATE BINARY);
        CREATE INDEX computed ON "a ""t"(n % 3, a || 'x' COLLATE NOCASE);
        CREATE TABLE keyed(a, b, c UNIQUE, PRIMARY KEY(a, b)) WITHOUT ROWID;
        CREATE TABLE some(a, b); CREATE UNIQUE INDEX part ON some(a) WHERE b IS NOT 2 OR a IS NULL;
        CREATE TABLE plain(a); CREATE TABLE empty(a UNIQUE); CREATE VIEW v AS SELECT a FROM plain;
        INSERT INTO some VALUES (NULL, 0)"""
    STEPS = """ANALYZE missing; DROP TABLE sqlite_stat1; INSERT INTO sqlite_stat1 VALUES (1, 2, 3);
        BEGIN; ANALYZE; ROLLBACK; ANALYZE v; DROP TABLE sqlite_stat1; ANALYZE sqlite_master;
        ANALYZE EXACT; ANALYZE main.some; ANALYZE sqlite_autoindex_keyed_1; ANALYZE main;
        DELETE FROM plain WHERE a; ANALYZE plain; ANALYZE main.; ANALYZE plain plain;
        INSERT INTO sqlite_stat1 VALUES ('gone', NULL, ''), ('gone', NULL, '');
        UPDATE sqlite_stat1 SET stat = '7 7' WHERE idx = 'part'; ANALYZE folded;
        ANALYZE json_each; ANALYZE sqlite_stat1;
        DELETE FROM sqlite_stat1 WHERE tbl = 'keyed'; DROP INDEX folded; DROP TABLE some;
        CREATE TEMP TABLE own(a); ATTACH ':memory:' AS aux; CREATE TABLE aux.t(a UNIQUE);
        INSERT INTO aux.t VALUES (1); ANALYZE own; ANALYZE t; INSERT INTO aux.t VALUES (2); ANALYZE;
        PRAGMA query_only = ON; ANALYZE; PRAGMA query_only = OFF;
        DROP TABLE IF EXISTS main.sqlite_stat1"""

    def state(self, connection):
        listed = outcome(connection, "SELECT name, sql FROM main.sqlite_master "
                                     "WHERE name = 'sqlite_stat1'")
        return [listed, listed and outcome(connection, "SELECT * FROM main.sqlite_stat1"),
                outcome(connection, "SELECT schema, ncol FROM pragma_table_list "
                                    "WHERE name = 'sqlite_stat1'"),
                outcome(connection, "SELECT * FROM aux.sqlite_stat1 WHERE tbl = 't'") or "error"]

    def fill(self, connection, seed):
        pick = random.Random(seed).choice
        connection.executescript(self.SCHEMA)
        for n in range(pick([1, 12, 60])):
            a, b = (pick([None, "a", "A", "b", b"a", 1, 1.0, "1", n, n, n]) for _ in range(2))
            connection.execute('INSERT INTO "a ""t" VALUES (NULL, ?, ?, ?)', (a, b, n))
            connection.execute("INSERT OR IGNORE INTO keyed VALUES (?, ?, nullif(?, 3))", (a, b, n))
            connection.execute("INSERT OR IGNORE INTO some VALUES (?, ?)", (a, n % 3))
            connection.execute("INSERT INTO plain VALUES (?)", (n % 2,))

    def test_the_rows_are_those_of_sqlite(self):
        for seed in range(8):
            connections = pair(self)
            for connection in connections:
                self.fill(connection, seed)
            for text in self.STEPS.split(";"):
                theirs, ours = ([outcome(each, text) == [], self.state(each)]
                                for each in connections)
                self.assertEqual(ours, theirs, (seed, text))

    def test_the_rows_last_and_are_copied(self):
        path = self.enterContext(tempfile.TemporaryDirectory()) + "/db"
        with contextlib.closing(kiln.sqlite3.connect(path)) as connection:
            connection.executescript("CREATE TABLE t(a); INSERT INTO t VALUES (1), (2); ANALYZE")
        source = self.enterContext(contextlib.closing(kiln.sqlite3.connect(path)))
        copy, loaded = pair(self)[1], pair(self)[1]
        source.backup(copy)
        loaded.executescript("\n".join(source.iterdump()))
        for connection in source, copy, loaded:
            self.assertEqual(outcome(connection, "SELECT * FROM sqlite_stat1"), [("t", None, "2")])
        pair(self)[1].backup(copy)
        self.assertEqual(outcome(copy, "SELECT name FROM sqlite_master"), [])

    def test_without_the_defaults_there_are_none(self):
        connection = pair(self)[1]
        connection.executescript("""CREATE TABLE t(a); INSERT INTO t VALUES (1); ANALYZE;
            PRAGMA sqlite_defaults = OFF; INSERT INTO t VALUES (2); ANALYZE;
            INSERT INTO sqlite_stat1 VALUES ('u', NULL, '9')""")
        self.assertEqual(self.state(connection)[:3], [[], [], []])
        self.assertEqual(outcome(connection, "SELECT * FROM sqlite_stat1"), [])
        connection.execute("PRAGMA sqlite_defaults = ON")
        self.assertEqual(self.state(connection)[1], [("t", None, "1")])


class Synchronous(unittest.TestCase):
    def levels(self, connection):
        self.enterContext(contextlib.closing(connection))
        seen = []
        for setting in ("cache_size = 9", "synchronous = OFF", "synchronous = EXTRA",
                        "main.synchronous(NORMAL)", "sqlite_defaults = OFF"):
            connection.execute(f"PRAGMA {setting}")
            seen += connection.execute("PRAGMA synchronous").fetchone()
        return seen

    def test_it_reports_the_level_in_force(self):
        path = self.enterContext(tempfile.TemporaryDirectory())
        self.assertEqual(self.levels(kiln.dbapi.connect(path + "/a")), [2, 2, 3, 2, 2])
        self.assertEqual(self.levels(kiln.sqlite3.connect(path + "/b")), [2, 0, 3, 1, 2])
        database = self.enterContext(
            kiln.open(path + "/c", create=True, durability=kiln.Durability.OS))
        self.assertEqual(self.levels(kiln.dbapi.connect(database)), [1, 1, 3, 1, 1])

    def test_a_full_commit_without_a_change_syncs_once(self):
        path = self.enterContext(tempfile.TemporaryDirectory())
        database = self.enterContext(kiln.open(path, create=True, durability=kiln.Durability.OS))
        weak, full = (self.enterContext(contextlib.closing(
            kiln.dbapi.connect(database, isolation_level=None))) for _ in range(2))
        weak.execute("CREATE TABLE t(a PRIMARY KEY)")
        full.execute("PRAGMA synchronous = FULL")
        scripts = ("BEGIN IMMEDIATE; COMMIT", "INSERT OR IGNORE INTO t VALUES (0)",
                   "DELETE FROM t WHERE a < 0")
        for number, script in enumerate(scripts):
            weak.execute("INSERT INTO t VALUES (?)", (number,))
            before = database.stat()["rfl_syncs"]
            full.executescript(script)
            full.executescript(script)
            self.assertEqual(database.stat()["rfl_syncs"], before + 1, script)


class Tracing(unittest.TestCase):
    def trace(self, connection):
        seen = []
        connection.isolation_level = ""
        connection.set_trace_callback(lambda text: (seen.append(text), 1 / 0))
        connection.executescript("CREATE TABLE t(a, b$c);CREATE INDEX i ON t(a);")
        connection.executemany("INSERT INTO t VALUES (?, ?)", [(1, "it's"), (None, b"\0\xff")])
        connection.execute("SELECT ?2, '?', ?, ?1 /* ? */ AS \"?\" -- ?", [1.5, -2, "é"])
        connection.execute("SELECT :a, @c, $c, :a, b$c FROM t", {"a": 1, "c": 2})
        self.assertEqual(connection.total_changes, 2)
        connection.commit()
        connection.set_trace_callback(None)
        connection.execute("SELECT 1")
        return seen

    def test_the_statements_are_those_of_sqlite(self):
        theirs, ours = map(self.trace, pair(self))
        self.assertEqual(ours, theirs)
        self.assertEqual(len(ours), 8)

    def test_an_interrupt_in_the_callback_stops_the_statement(self):
        def interrupt(text):
            raise KeyboardInterrupt

        connection = pair(self)[1]
        connection.set_trace_callback(interrupt)
        self.assertRaises(KeyboardInterrupt, connection.execute, "CREATE TABLE t(a)")
        connection.set_trace_callback(None)
        connection.execute("CREATE TABLE t(a)")

    def test_an_extension_is_refused_when_it_is_loaded(self):
        connection = pair(self)[1]
        connection.enable_load_extension(True)
        self.assertRaisesRegex(sqlite3.NotSupportedError, "no extension",
                               connection.load_extension, "spatialite")


class OrdinaryCalls(unittest.TestCase):
    def test_another_thread_reads_the_state_while_a_statement_runs(self):
        thread = self.enterContext(concurrent.futures.ThreadPoolExecutor(1))
        for connection in pair(self):
            def state():
                return connection.total_changes, connection.in_transaction
            connection.create_function("state", 0, lambda: str(thread.submit(state).result()))
            connection.executescript("BEGIN; CREATE TABLE t(a); INSERT INTO t VALUES (1), (2)")
            self.assertEqual(connection.execute("SELECT state()").fetchone(), ("(2, True)",))
            connection.close()
            self.assertRaises(sqlite3.ProgrammingError, state)

    def test_an_option_switches_foreign_keys_inside_a_transaction(self):
        connection, option = pair(self)[1], kiln.sqlite3.SQLITE_DBCONFIG_ENABLE_FKEY
        connection.executescript("""
            CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p);
            CREATE TABLE d(p REFERENCES p DEFERRABLE INITIALLY DEFERRED)""")
        connection.execute("BEGIN")
        orphan = "INSERT INTO c VALUES (?)", [1]
        connection.execute(*orphan)
        connection.setconfig(option)
        self.assertTrue(connection.getconfig(option))
        self.assertRaises(sqlite3.IntegrityError, connection.execute, *orphan)
        connection.execute("INSERT INTO d VALUES (2)")
        self.assertRaises(sqlite3.IntegrityError, connection.setconfig, option, False)
        connection.execute("DELETE FROM d")
        connection.setconfig(option, False)
        connection.execute(*orphan)
        connection.commit()
        self.assertEqual(connection.execute("SELECT * FROM c").fetchall(), [(1,), (1,)])

    def test_an_option_takes_effect_or_is_remembered_or_is_refused(self):
        module, connection = kiln.sqlite3, pair(self)[1]
        connection.execute('SELECT "word"').fetchall()
        connection.setconfig(module.SQLITE_DBCONFIG_DQS_DML, False)
        pair(self)[1].backup(connection)
        self.assertRaises(sqlite3.OperationalError, connection.execute, 'SELECT "word"')
        connection.setconfig(module.SQLITE_DBCONFIG_LEGACY_ALTER_TABLE)
        self.assertEqual(connection.execute("PRAGMA legacy_alter_table").fetchall(), [(1,)])
        for value in True, False:
            connection.setconfig(module.SQLITE_DBCONFIG_DEFENSIVE, value)
            self.assertIs(connection.getconfig(module.SQLITE_DBCONFIG_DEFENSIVE), value)
        self.assertRaises(sqlite3.NotSupportedError, connection.setconfig,
                          module.SQLITE_DBCONFIG_ENABLE_TRIGGER, False)
        self.assertRaises(ValueError, connection.getconfig, 1001)

    def test_a_backup_takes_a_target_of_another_thread(self):
        thread = self.enterContext(concurrent.futures.ThreadPoolExecutor(1))
        source, target = pair(self)[1], thread.submit(kiln.sqlite3.connect, ":memory:").result()
        source.executescript("CREATE TABLE t AS SELECT 7")
        source.backup(target)
        rows = thread.submit(lambda: target.execute("SELECT * FROM t").fetchall())
        self.assertEqual(rows.result(), [(7,)])
        thread.submit(target.close).result()

    def test_an_immutable_database_is_read_only(self):
        path = self.enterContext(tempfile.TemporaryDirectory()) + "/db"
        with contextlib.closing(kiln.sqlite3.connect(f"file:{path}?immutable=0", uri=True)) as db:
            db.execute("CREATE TABLE t AS SELECT 7")
        with contextlib.closing(kiln.sqlite3.connect(f"file:{path}?immutable=1", uri=True)) as db:
            self.assertEqual(db.execute("SELECT * FROM t").fetchall(), [(7,)])
            self.assertRaises(sqlite3.OperationalError, db.execute, "DELETE FROM t")

    def test_only_an_empty_file_is_replaced_and_stays_private(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        for form in "{}", "file:{}?mode=rw":
            descriptor, path = tempfile.mkstemp(dir=folder)
            self.addCleanup(os.close, descriptor)
            self.assertRaises(sqlite3.OperationalError, kiln.sqlite3.connect,
                              f"file:{path}?mode=ro", uri=True)
            with contextlib.closing(kiln.sqlite3.connect(form.format(path), uri=True)) as db:
                db.execute("CREATE TABLE t(a)")
            self.assertEqual(oct(os.stat(path).st_mode), "0o40700")
        with open(path := folder + "/filled", "w") as file:
            file.write("x")
        self.assertRaises(sqlite3.OperationalError, kiln.sqlite3.connect, path)
        self.assertEqual(os.path.getsize(path), 1)


class Backup(unittest.TestCase):
    SOURCE = """
        CREATE TABLE child(parent REFERENCES "the ""parent", n INTEGER, twice AS (2 * n), rowid);
        CREATE TABLE "the ""parent"(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE);
        CREATE TABLE keyed(k TEXT PRIMARY KEY, v BLOB) WITHOUT ROWID;
        CREATE INDEX by_n ON child(n); CREATE VIEW names AS SELECT name FROM "the ""parent";
        INSERT INTO "the ""parent" VALUES (-4, 'a'), (5, 'b'), (9, 'c');
        INSERT INTO child(_rowid_, parent, n, rowid) VALUES (70, 5, 'seven', 1), (3, -4, 0.5, 2);
        INSERT INTO keyed VALUES ('k', x'00ff'); DELETE FROM "the ""parent" WHERE id = 9;
        CREATE TRIGGER empties AFTER INSERT ON keyed BEGIN DELETE FROM child; END;
        CREATE TABLE numbered(n INT PRIMARY KEY); INSERT INTO numbered(rowid, n) VALUES (8, 2);
        PRAGMA user_version = 7"""
    QUERIES = ("SELECT type, name, sql FROM sqlite_master", "SELECT _rowid_, * FROM child",
               "SELECT * FROM names", "SELECT * FROM keyed", "SELECT * FROM sqlite_sequence",
               "SELECT rowid, n FROM numbered", "PRAGMA user_version", "PRAGMA foreign_keys")

    def test_the_copy_is_that_of_sqlite(self):
        copies = []
        for source, target in zip(pair(self), pair(self)):
            source.executescript(self.SOURCE)
            source.text_factory = bytes
            target.executescript("PRAGMA foreign_keys = ON; CREATE TABLE old(a); "
                                 "CREATE TABLE child(b); CREATE VIEW v AS SELECT * FROM old")
            source.backup(target)
            copies.append([sorted(target.execute(text), key=repr) for text in self.QUERIES])
        self.assertEqual(*copies)

    def test_many_rows_are_copied_and_a_failed_insert_leaves_both_usable(self):
        source, target = pair(self)[1], pair(self)[1]
        source.executescript("""CREATE TABLE t AS WITH n(x) AS (SELECT 1 UNION ALL SELECT x + 1
            FROM n WHERE x < 3000) SELECT x, x / 4.0, 'a' || x, zeroblob(x), NULL FROM n""")
        limit = target.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, 2000)
        self.assertRaises(sqlite3.DataError, source.backup, target)
        self.assertEqual(target.execute("SELECT * FROM sqlite_master").fetchall(), [])
        target.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, limit)
        source.backup(target)
        self.assertEqual(*(side.execute("SELECT * FROM t").fetchall() for side in (source, target)))

    def test_a_strict_table_stays_strict(self):
        source, target = pair(self)[1], pair(self)[1]
        source.executescript("PRAGMA flexible_types = OFF; CREATE TABLE t(n INTEGER)")
        source.backup(target)
        self.assertRaises(sqlite3.IntegrityError, target.execute, "INSERT INTO t VALUES ('a')")
        target.executescript("CREATE TABLE u(n INTEGER); INSERT INTO u VALUES ('a')")

    def test_views_and_triggers_keep_their_dialects(self):
        source, copied, loaded = pair(self)[1], pair(self)[1], pair(self)[1]
        source.executescript("""CREATE TABLE t(a); CREATE VIEW loose AS SELECT "word";
            CREATE TRIGGER noted AFTER INSERT ON t BEGIN UPDATE t SET a = "set"; END;
            PRAGMA sqlite_defaults = OFF; CREATE VIEW typo AS SELECT "b" FROM t""")
        source.backup(copied)
        loaded.executescript("PRAGMA sqlite_defaults = OFF;" + "\n".join(source.iterdump()))
        for copy, setting in (copied, "ON"), (copied, "OFF"), (loaded, "ON"), (loaded, "OFF"):
            copy.executescript(f"PRAGMA sqlite_defaults = {setting}; INSERT INTO t VALUES (1)")
            self.assertEqual(copy.execute("SELECT * FROM loose, t").fetchone(), ("word", "set"))
            with self.assertRaisesRegex(sqlite3.Error, "no such column: b"):
                copy.execute("SELECT * FROM typo")

    def test_a_refusal_leaves_the_target_unchanged(self):
        target = pair(self)[1]
        target.executescript("CREATE TABLE old(a); INSERT INTO old VALUES (1)")
        for problem, create in {
                "collection": lambda txn: txn.collection("c", create=True),
                "container": lambda txn: txn.container("c", create=True).add({"a": 1}),
                "DOCUMENT": lambda txn: txn.sql("CREATE TABLE t(d DOCUMENT)")}.items():
            with kiln.open() as database:
                with database.write() as txn:
                    create(txn)
                with self.assertRaisesRegex(sqlite3.NotSupportedError, problem):
                    kiln.sqlite3.connect(database).backup(target)
        source = pair(self)[1]
        source.executescript("BEGIN; CREATE TABLE t(a)")
        self.assertRaisesRegex(sqlite3.OperationalError, "commit first", source.backup, target)
        self.assertRaisesRegex(sqlite3.OperationalError, "in use", target.backup, source)
        self.assertEqual(target.execute("SELECT * FROM old").fetchall(), [(1,)])
        self.assertFalse(target.in_transaction)
