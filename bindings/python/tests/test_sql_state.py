# SPDX-License-Identifier: Apache-2.0
"""Pragmas, temporary objects and counters belong to the handle, whichever session runs a text."""
import signal
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import kiln
from support import Case

COUNTING = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "
SCHEMA = f"""
    CREATE TABLE users(id INTEGER PRIMARY KEY, n INTEGER CHECK (n >= 0));
    CREATE TABLE posts(who REFERENCES users ON DELETE CASCADE);
    CREATE TABLE later(who REFERENCES users DEFERRABLE INITIALLY DEFERRED);
    CREATE TRIGGER down AFTER UPDATE ON users WHEN new.n > 0
        BEGIN UPDATE users SET n = n - 1 WHERE id = new.id; END;
    {COUNTING} INSERT INTO users SELECT i, 0 FROM n LIMIT 3000"""
# A pragma, and statements whose outcome it changes.
PROBES = {
    "foreign_keys": ["INSERT INTO posts VALUES (-1)", "SELECT * FROM pragma_foreign_keys"],
    "recursive_triggers": ["UPDATE users SET n = 3 WHERE id = 1",
                           "SELECT n FROM users WHERE id = 1"],
    "case_sensitive_like": ["SELECT 'a' LIKE 'A'"],
    "query_only": ["DELETE FROM posts", "PRAGMA query_only"],
    "ignore_check_constraints": ["UPDATE users SET n = -1 WHERE id = 2"],
}


def outcome(sql, text):
    try:
        return [tuple(row) for row in sql(text)]
    except (kiln.Error, sqlite3.Error):
        return "error"


class State(Case):
    def setUp(self):
        super().setUp()
        self.db.sql(SCHEMA)

    def values(self, text):
        return [row[0] for row in self.db.sql(text)]

    def occupy(self):
        """An open result keeps its session, so the next query gets another."""
        return [self.enterContext(self.db.sql("SELECT id FROM users")) for _ in range(5)]

    def test_settings_hold_in_every_session_and_thread(self):
        oracle = sqlite3.connect(":memory:", isolation_level=None)
        self.addCleanup(oracle.close)
        oracle.executescript(SCHEMA)
        pool = self.enterContext(ThreadPoolExecutor(2))
        for name, texts in PROBES.items():
            for form in ("PRAGMA {} = ON", "/* ; */ pragma main.\"{}\"(0); SELECT 1 -- PRAGMA"):
                earlier = self.occupy()
                oracle.executescript(form.format(name))
                self.db.sql(form.format(name))
                for rows in earlier:
                    rows.close()
                for text in texts * 2:
                    self.assertEqual(pool.submit(outcome, self.db.sql, text).result(),
                                     outcome(oracle.execute, text), (form, name, text))
                    self.occupy()

    def test_a_setting_reaches_compiled_statements(self):
        def run_in_five_sessions():
            text = "SELECT 'a' LIKE 'A' FROM users"
            results = [self.enterContext(self.db.sql(text)) for _ in range(5)]
            return {row[0] for rows in results for row in rows}

        self.assertEqual(run_in_five_sessions(), {1})
        self.db.sql("PRAGMA case_sensitive_like = ON")
        self.assertEqual(run_in_five_sessions(), {0})

    def test_a_setting_outlasts_its_transaction_and_a_later_error(self):
        with self.db.read() as txn:
            self.assertRaises(kiln.InvalidError, txn.sql, "PRAGMA case_sensitive_like=1; SELECT x")
        self.assertEqual(self.values("SELECT 'a' LIKE 'A'"), [0])
        with kiln.open() as other:
            self.assertEqual(list(other.sql("SELECT 'a' LIKE 'A'")), [(1,)])

    def test_flexible_types(self):
        self.db.sql("PRAGMA flexible_types = ON")
        self.occupy()
        self.db.sql("CREATE TABLE loose(n INTEGER)")
        self.assertEqual(self.values("INSERT INTO loose VALUES ('one') RETURNING n"), ["one"])

    def test_a_deferred_key_is_reported(self):
        self.db.sql("PRAGMA foreign_keys = ON; CREATE TEMP TABLE kept(x)")
        self.assertRaises(kiln.ConstraintError, self.db.sql, "INSERT INTO later VALUES (-1)")
        with self.db.write() as txn:
            self.assertRaises(kiln.ConstraintError, txn.sql, "INSERT INTO later VALUES (-1)")
            self.assertRaisesRegex(kiln.InvalidError, "one call", txn.sql,
                                   "PRAGMA defer_foreign_keys = ON")
            txn.sql("PRAGMA defer_foreign_keys = ON; INSERT INTO posts VALUES (-2);"
                    "INSERT INTO users VALUES (-2, 0)")
        self.assertEqual(self.values("SELECT * FROM later UNION ALL SELECT * FROM posts "
                                     "UNION ALL SELECT * FROM kept"), [-2])

    def test_temporary_and_attached_objects(self):
        self.db.sql("CREATE TEMP TABLE \"my ids\" AS SELECT id FROM users")
        self.assertRaises(kiln.InvalidError, self.db.sql, "CREATE TEMP TABLE posts(x); SELECT y")
        self.occupy()
        self.db.sql("INSERT INTO posts VALUES (7)")
        self.assertEqual(self.values("SELECT * FROM main.posts"), [])
        self.assertEqual(self.values("SELECT * FROM posts"), [7])
        self.db.sql("ATTACH ? AS other", ["other.sqlite"])
        self.db.sql("CREATE TABLE other.seen(id)")
        for (number,) in self.db.sql("SELECT id FROM [My Ids]"):
            if number % 1000 == 0:
                self.db.sql("INSERT INTO seen VALUES (?)", [number])
        with ThreadPoolExecutor(4) as pool:
            self.assertEqual(list(pool.map(self.values, ["SELECT sum(id) FROM seen"] * 40)),
                             [[6000]] * 40)
        self.db.sql("DROP TABLE posts; DETACH other")
        self.assertEqual(self.values("SELECT * FROM posts"), [])
        self.assertRaises(kiln.InvalidError, self.db.sql, "SELECT * FROM seen")

    def test_a_conditional_text_writes_a_temporary_table_once(self):
        self.db.sql("CREATE TEMP TABLE once(x)")
        self.db.sql("DROP TABLE IF EXISTS absent; INSERT INTO once VALUES (1); DELETE FROM users")
        self.assertEqual(self.values("SELECT * FROM once"), [1])

    def test_counters(self):
        [before] = self.values("SELECT total_changes()")
        self.occupy()
        self.db.sql("INSERT INTO users VALUES (5000, 0), (5001, 0)")
        self.occupy()
        self.assertEqual(list(self.db.sql("SELECT last_insert_rowid(), CHANGES (), "
                                          "total_changes()")), [(5001, 2, before + 2)])
        self.db.sql("INSERT INTO posts VALUES (last_insert_rowid())")
        self.assertEqual(self.values("SELECT * FROM posts"), [5001])

    def test_counters_in_a_view(self):
        self.db.sql("CREATE VIEW latest AS SELECT last_insert_rowid() id, changes() n")
        self.db.sql("CREATE VIEW above AS SELECT id FROM users WHERE id >= (SELECT id FROM latest)")
        self.db.sql("CREATE VIEW total AS SELECT total_changes()")
        self.db.sql("INSERT INTO users VALUES (5000, 0), (5001, 0)")
        self.occupy()
        self.assertEqual(list(self.db.sql("SELECT * FROM latest")), [(5001, 2)])
        self.assertEqual(self.values("SELECT * FROM total"), self.values("SELECT total_changes()"))
        with self.db.read() as txn:
            self.assertEqual(list(txn.sql("SELECT * FROM above WHERE id > ?", [0])), [(5001,)])

    def test_state_outlasts_an_interrupt(self):
        self.db.sql("CREATE TEMP TABLE one AS SELECT 1")
        self.addCleanup(signal.signal, signal.SIGALRM,
                        signal.signal(signal.SIGALRM, signal.default_int_handler))
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            self.db.sql(f"{COUNTING} SELECT count(*) FROM n, one")
        self.assertEqual(self.values("SELECT count(*) FROM one, users a, users b WHERE a.id < 20 "
                                     "AND a.n + b.n = 0"), [19 * 3000])

    def test_a_query_with_such_words_is_still_fetched_in_batches(self):
        self.db.sql("CREATE TEMP TABLE one AS SELECT 1")
        with self.db.sql(f"{COUNTING} SELECT i AS changes, i AS temp FROM n") as endless:
            self.assertEqual(next(endless), (1, 1))

    def test_the_temporary_schema_is_listed(self):
        self.db.sql("CREATE TEMP TABLE one(x)")
        for table in ("temp.sqlite_master", '"TEMP" . [sqlite_schema]', "sqlite_temp_master"):
            self.assertEqual(self.values(f"SELECT name FROM {table}"), ["one"])
