# SPDX-License-Identifier: Apache-2.0
"""A connection that takes a shelved database behaves like a new one (kiln/_dbapi_local.py)."""
import contextlib
import gc
import mmap
import os
import shutil
import sqlite3
import sys
import threading
import time
import traceback

import kiln
import kiln.dbapi
import kiln.sqlite3
from kiln import _dbapi_local
from support import Case


def visit(text, path="db", module=kiln.dbapi, **keywords):
    with contextlib.closing(module.connect(path, **keywords)) as connection, connection:
        return connection.execute(text).fetchall()


def descriptors():
    return len(os.listdir("/proc/self/fd"))


class Shelf(Case):
    def setUp(self):
        super().setUp()
        _dbapi_local._shelf.clear()
        self.fill("db", 1)

    def fill(self, path, number):
        visit("CREATE TABLE t(a INTEGER PRIMARY KEY, b DATE)", path)
        visit(f"INSERT INTO t VALUES ({number}, '2020-01-02')", path)

    def shelved(self):
        (entry,) = _dbapi_local._shelf.values()
        return entry

    def test_a_database_that_stays_open_serves_the_next_connection(self):
        """Django's backend keeps such a reference between its requests."""
        kept = []
        for text in ["INSERT INTO t(b) VALUES (NULL)", "SELECT a FROM t"] * 3:
            with contextlib.closing(kiln.dbapi.connect("db")) as connection, connection:
                connection.execute(text).fetchall()
                kept.append(connection._current().database)
        self.assertEqual(len(set(map(id, kept))), 1)

    def test_no_connection_gets_a_database_that_is_being_collected(self):
        others = []

        def connect_meanwhile(frame, event, _):
            code = frame.f_code
            is_closing = code.co_name == "__del__" and "_database" in code.co_filename
            if event == "call" and is_closing and not others:
                others.append(kiln.dbapi.connect("db"))

        connection = kiln.dbapi.connect("db")
        connection.executescript("INSERT INTO t(a) VALUES (2)")
        sys.setprofile(connect_meanwhile)
        try:
            connection.close()
        finally:
            sys.setprofile(None)
        with contextlib.closing(others[0]) as other:
            self.assertEqual(other.execute("SELECT count(*) FROM t").fetchall(), [(2,)])

    def test_readers_reuse_the_database_and_the_session(self):
        for module in kiln.dbapi, kiln.sqlite3:
            _dbapi_local._shelf.clear()
            visit("SELECT a FROM t", module=module)
            database = self.shelved().database
            for _ in range(100):
                self.assertEqual(visit("SELECT a FROM t", module=module), [(1,)])
                self.assertIs(self.shelved().database, database)
                self.assertIsNotNone(self.shelved().handle)

    def test_a_closed_connection_holds_no_file(self):
        gc.collect()
        before = descriptors()
        visit("SELECT a FROM t")
        self.assertTrue(self.shelved().database._handle.is_shelved)
        self.assertEqual(descriptors(), before)
        kiln.open("db").close()
        kiln.remove("db")
        self.assertRaisesRegex(sqlite3.OperationalError, "no such table", visit, "SELECT a FROM t")

    def test_it_sees_what_has_changed(self):
        self.fill("other", 7)
        shutil.copytree("db", "copy")
        visit("SELECT * FROM t")
        visit("ALTER TABLE t ADD COLUMN c DEFAULT 5", timeout=1)
        self.assertEqual(visit("SELECT a, c FROM t"), [(1, 5)])
        shutil.copytree("copy", "db", dirs_exist_ok=True)
        self.assertEqual(len(visit("SELECT * FROM t")[0]), 2)
        os.rename("db", "old")
        os.rename("other", "db")
        self.assertEqual(visit("SELECT a FROM t"), [(7,)])

    def test_files_in_another_directory_are_another_database(self):
        visit("SELECT a FROM t")
        os.mkdir("new")
        for name in os.listdir("db"):
            os.rename(f"db/{name}", f"new/{name}")
        os.rename("db", "old")
        os.rename("new", "db")
        with contextlib.closing(kiln.dbapi.connect("db")):
            self.assertEqual(visit("SELECT count(*) FROM sqlite_master", "old"), [(0,)])

    def test_it_keeps_no_large_parameter(self):
        with contextlib.closing(kiln.dbapi.connect("db")) as connection:
            connection.execute("SELECT length(?)", [bytes(1 << 20)]).fetchall()
        self.assertIsNone(self.shelved().handle)

    def test_it_writes(self):
        for number in range(2, 6):
            self.assertEqual(visit("SELECT max(a) FROM t"), [(number - 1,)])
            visit(f"INSERT INTO t(a) VALUES ({number})")

    def test_no_state_passes_to_the_next_connection(self):
        def state():
            with contextlib.closing(kiln.dbapi.connect("db")) as connection:
                found = [connection.getlimit(sqlite3.SQLITE_LIMIT_COLUMN),
                         connection.in_transaction]
                for text in ("SELECT f()", "SELECT 'a' < 'b' COLLATE c", "SELECT * FROM temp.u",
                             "SELECT * FROM pragma_query_only", "SELECT count(*) FROM t",
                             "SELECT * FROM pragma_database_list",
                             "SELECT total_changes(), last_insert_rowid()"):
                    try:
                        found.append(connection.execute(text).fetchall())
                    except sqlite3.Error as error:
                        found.append(str(error))
                return found

        fresh = state()
        for change in (lambda c: c.create_function("f", 0, lambda: 1),
                       lambda c: c.create_collation("c", lambda a, b: 0),
                       lambda c: c.setlimit(sqlite3.SQLITE_LIMIT_COLUMN, 5),
                       lambda c: c.set_progress_handler(lambda: 1, 1),
                       lambda c: c.interrupt(),
                       lambda c: c.execute("PRAGMA query_only = ON"),
                       lambda c: c.execute("ATTACH ':memory:' AS more"),
                       lambda c: c.execute("BEGIN"),
                       lambda c: c.executescript("CREATE TEMP TABLE u AS SELECT 1 AS a")):
            with contextlib.closing(kiln.dbapi.connect("db")) as connection:
                change(connection)
            self.assertEqual(state(), fresh)

    def test_no_query_or_tokenizer_passes_to_the_next_connection(self):
        options = {row[0] for row in visit("SELECT * FROM pragma_compile_options")}
        if not {"ENABLE_STMTVTAB", "ENABLE_FTS3"} <= options:
            self.skipTest("this SQLite lacks sqlite_stmt or FTS3")
        for _ in range(2):
            visit("SELECT a FROM t WHERE b = 'private'")
            self.assertNotIn("private", str(visit("SELECT sql FROM SQLITE_STMT")))
        with contextlib.closing(kiln.dbapi.connect("db")) as connection:
            simple = connection.execute("SELECT fts3_tokenizer(?)", ["simple"]).fetchall()[0]
            connection.execute("SELECT fts3_tokenizer('own', ?)", simple).fetchall()
        self.assertRaisesRegex(sqlite3.Error, "unknown tokenizer", visit,
                               "SELECT fts3_tokenizer('own')")

    def test_other_traits_get_another_session(self):
        plain = visit("SELECT b FROM t")
        self.assertNotEqual(visit("SELECT b FROM t", detect_types=sqlite3.PARSE_DECLTYPES), plain)
        self.assertEqual(visit('SELECT "word"', module=kiln.sqlite3), [("word",)])
        self.assertEqual(visit("SELECT * FROM pragma_sqlite_defaults"), [(0,)])
        for timeout in range(10):
            visit("SELECT 1", timeout=timeout)
        self.assertEqual(len(_dbapi_local._shelf), _dbapi_local._SHELF_MAX)

    def test_the_cursors_of_the_old_connection_stay_closed(self):
        old = kiln.dbapi.connect("db")
        cursor = old.execute("SELECT a FROM t")
        cursor.fetchall()
        old.close()
        with contextlib.closing(kiln.dbapi.connect("db")):
            self.assertRaises(sqlite3.ProgrammingError, cursor.execute, "SELECT a FROM t")
            self.assertRaises(sqlite3.ProgrammingError, old.execute, "SELECT a FROM t")

    def test_an_open_connection_keeps_the_database(self):
        with contextlib.closing(kiln.dbapi.connect("db")) as first:
            visit("SELECT a FROM t")
            self.assertFalse(_dbapi_local._shelf)
            self.assertEqual(first.execute("SELECT a FROM t").fetchall(), [(1,)])
        self.shelved()

    def test_an_encrypted_database_is_not_kept(self):
        secret = kiln.Secret(key=bytes(range(32)))
        visit("CREATE TABLE t(a)", "secret", secret=secret)
        visit("SELECT * FROM t", "secret", secret=secret)
        self.assertFalse(_dbapi_local._shelf)

    def test_a_forked_child_opens_it_again(self):
        visit("SELECT a FROM t")
        if (child := os.fork()) == 0:
            try:
                visit("INSERT INTO t(a) VALUES (2)")
                os._exit(0)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertEqual(visit("SELECT a FROM t"), [(1,), (2,)])

    def test_readers_see_the_commits_of_a_process_that_visits(self):
        last, committed = 60, memoryview(mmap.mmap(-1, 8)).cast("q")
        if (child := os.fork()) == 0:
            try:
                for number in range(2, last + 1):
                    visit(f"INSERT INTO t(a) VALUES ({number})", timeout=60)
                    committed[0] = number
                    time.sleep(self.random.random() / 50)
                os._exit(0)
            finally:
                traceback.print_exc()
                committed[0] = last
                os._exit(1)
        known = 0
        while known < last:
            known = committed[0]
            ((count, highest),) = visit("SELECT count(*), max(a) FROM t", timeout=60)
            self.assertEqual(count, highest)
            self.assertGreaterEqual(highest, known)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_threads_see_their_own_commits(self):
        failures = []

        def run(first):
            try:
                for number in range(first, first + 10):
                    visit(f"INSERT INTO t(a) VALUES ({number})", timeout=60)
                    for _ in range(20):
                        found = visit(f"SELECT a FROM t WHERE a = {number}", timeout=60)
                        self.assertEqual(found, [(number,)])
            except Exception as error:
                failures.append(error)

        threads = [threading.Thread(target=run, args=[100 * n]) for n in range(1, 4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(failures, [])
