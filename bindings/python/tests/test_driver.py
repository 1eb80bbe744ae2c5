# SPDX-License-Identifier: Apache-2.0
"""The C code of kiln.dbapi: signals, threads, forks, misuse, and what it caches."""
import _thread
import contextlib
import functools
import gc
import importlib.util
import itertools
import operator
import os
import pickle
import signal
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import weakref
from concurrent.futures import ThreadPoolExecutor

import kiln
from kiln import dbapi

TIMEOUT = 120
COUNTING = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n {}) "
ENDLESS = COUNTING.format("") + "SELECT max(i) FROM n"


class Case(unittest.TestCase):
    def setUp(self):
        self.path = self.enterContext(tempfile.TemporaryDirectory()) + "/db"
        self.db = self.connect(check_same_thread=False)
        self.db.executescript("CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER)")

    def connect(self, timeout=TIMEOUT, **options):
        return self.enterContext(contextlib.closing(dbapi.connect(self.path, timeout, **options)))

    def fill(self, count):
        with self.db:
            self.db.executemany("INSERT INTO t(n) VALUES (?)", [(n,) for n in range(count)])

    def count(self, db=None):
        return (db or self.db).execute("SELECT count(*) FROM t").fetchone()[0]

    def handle(self, number, handler):
        self.addCleanup(signal.signal, number, signal.signal(number, handler))


class Signals(Case):
    def test_no_interrupt_is_lost(self):
        self.fill(1000)
        self.handle(signal.SIGALRM, signal.default_int_handler)
        gc.collect()  # a finalizer would swallow the exception
        for attempt in range(200):
            with self.assertRaises(KeyboardInterrupt):
                signal.setitimer(signal.ITIMER_REAL, 1e-5 * (1 + attempt))
                for _ in range(10**6):
                    self.db.execute("SELECT n FROM t WHERE id = 1").fetchall()
                    self.db.execute("SELECT n FROM t").fetchone()

    def test_no_interrupt_is_lost_in_a_finalizer(self):
        self.fill(1100)
        database = self.db._session.database
        with database.write() as writer:
            writer.collection("c", create=True).put_many({b"a": b"", b"b": b""})
        reader = self.enterContext(database.read())
        collection = reader.collection("c")
        for create in (collection.cursor, lambda: reader.sql("SELECT id FROM t"),
                       lambda: database.sql("SELECT id FROM t"), lambda: dbapi.connect(database),
                       database.read,
                       lambda: next(scan := collection.scan()) and scan):
            self.assert_interrupted_when_dropped([create()])
        self.assertEqual(database._handle.transactions, {self.db._native, reader._handle})

    def assert_interrupted_when_dropped(self, objects):
        def timeout(*_):
            raise TimeoutError

        self.handle(signal.SIGALRM, timeout)
        with self.assertRaises(TimeoutError):  # no Python code runs between the first two steps
            list(map(operator.call, (functools.partial(_thread.interrupt_main, signal.SIGALRM),
                                     objects.clear, lambda: None)))

    def test_ctrl_c_stops_a_query_and_a_wait(self):
        self.handle(signal.SIGTERM, print)  # so that only SIGINT is examined
        self.handle(signal.SIGINT, signal.default_int_handler)
        self.connect().execute("BEGIN IMMEDIATE")
        for sql in ENDLESS, "DELETE FROM t":
            timer = threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGINT))
            with self.assertRaises(KeyboardInterrupt):
                timer.start()
                self.db.execute(sql)
            timer.join()

    def test_ctrl_c_keeps_the_earlier_writes_of_the_transaction(self):
        self.handle(signal.SIGVTALRM, signal.default_int_handler)
        self.db.execute("INSERT INTO t VALUES (1, 1)")
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_VIRTUAL, 0.01)
            slow = COUNTING.format("LIMIT 2e6") + "SELECT max(i) FROM n"
            self.db.execute(f"INSERT INTO t(n) {slow}")
            time.sleep(TIMEOUT)
        self.db.commit()
        self.assertEqual(self.db.execute("SELECT n FROM t WHERE id = 1").fetchall(), [(1,)])

    def test_a_handler_uses_the_connection_and_its_cursor(self):
        cursor, handled, inside = self.db.cursor(), [], []

        def handler(*_):
            if not inside:
                inside.append(True)
                cursor.execute("INSERT INTO t(n) VALUES (-1)")
                self.db.commit()
                handled.append(inside.pop())

        self.handle(signal.SIGALRM, handler)
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)
        for _ in range(40):
            count = len(handled)
            signal.setitimer(signal.ITIMER_REAL, 0.0005)
            while len(handled) == count:
                with self.db:
                    cursor.execute("INSERT INTO t(n) VALUES (1)")
        signal.setitimer(signal.ITIMER_REAL, 0.01)
        cursor.execute(COUNTING.format("LIMIT 2e6") + "SELECT max(i) FROM n")
        self.assertEqual(self.db.execute("SELECT count(*) FROM t WHERE n < 0").fetchall(), [(41,)])

    def test_a_child_connects_while_a_thread_of_its_parent_runs_sql(self):
        subprocess.run([sys.executable, "-W", "ignore", "-c", f"""if True:
            import os, signal, threading, kiln.dbapi
            def allocate(db=kiln.dbapi.connect(":memory:", check_same_thread=False)):
                db.execute("{COUNTING.format('')} SELECT max(upper(hex(i) || hex(i))) FROM n")
            threading.Thread(target=allocate, daemon=True).start()
            for _ in range(60):
                if (child := os.fork()) == 0:
                    signal.alarm(30)
                    kiln.dbapi.connect(":memory:").execute("SELECT 1")
                    os._exit(0)
                if os.waitpid(child, 0)[1]:
                    os._exit(1)
            os._exit(0)
            """], check=True, timeout=TIMEOUT)


class Threads(Case):
    def test_each_cursor_gets_its_own_lastrowid(self):
        def insert(thread):
            return [(self.db.execute("INSERT INTO t(n) VALUES (?)", [thread]).lastrowid, thread)
                    for _ in range(500)]

        with ThreadPoolExecutor(4) as pool:
            seen = sorted(itertools.chain(*pool.map(insert, range(4))))
        self.assertEqual(self.db.execute("SELECT * FROM t ORDER BY id").fetchall(), seen)

    def test_a_statement_releases_the_gil_and_a_close_waits_for_it(self):
        started = threading.Event()
        self.db.create_function("started", 0, started.set)
        with ThreadPoolExecutor(2) as pool:
            query = pool.submit(self.db.execute, ENDLESS + " WHERE i > 1 OR started()")
            started.wait(TIMEOUT)
            close = pool.submit(self.db.close)
            self.db.interrupt()
            self.assertRaisesRegex(dbapi.OperationalError, "^interrupted$", query.result)
            close.result()

    def test_a_failed_write_counts_for_the_deadlock_check(self):
        database = self.db._session.database
        for values in "(1, 1), (1, 1)", "(1, 'x')", "(1, 1), (2, abs(-9223372036854775808))":
            self.assertRaises(dbapi.Error, self.db.execute, f"INSERT INTO t VALUES {values}")
            self.assertRaisesRegex(kiln.StateError, "deadlock", database.write)
            self.db.rollback()

    def test_the_writer_is_the_thread_that_has_last_written(self):
        database = self.db._session.database
        with ThreadPoolExecutor(1) as pool:
            for _ in range(2):
                pool.submit(self.fill, 1).result()
                self.db.execute("DELETE FROM t")
                self.assertRaisesRegex(kiln.StateError, "deadlock", database.write)
                self.db.commit()

    def test_threads_misuse_one_cursor_until_a_close(self):
        self.fill(700)
        cursor, started = self.db.cursor(), threading.Barrier(4)

        def work(_):
            with self.assertRaisesRegex(dbapi.ProgrammingError, "closed"):
                for turn in range(10**6):
                    cursor.execute("SELECT id, n FROM t")
                    self.assertTrue(all(id == n + 1 for id, n in cursor.fetchmany(turn % 300)))
                    self.db.execute("SELECT * FROM t").fetchone()
                    self.db.execute("UPDATE t SET n = n WHERE id = 1")
                    if turn == 200:
                        started.wait(TIMEOUT)

        with ThreadPoolExecutor(3) as pool:
            results = pool.map(work, range(3))
            started.wait(TIMEOUT)
            self.db.close()
        list(results)


@unittest.skipUnless(importlib.util.find_spec("gevent"), "gevent is not installed")
@unittest.skipIf("address" in os.environ.get("KILN_SANITIZE", ""), "ASan cannot follow greenlets")
class Greenlets(unittest.TestCase):
    def run_together(self, *calls):
        """pause() lets the next greenlet run."""
        subprocess.run([sys.executable, "-c", f"""if True:
            import gevent.monkey; gevent.monkey.patch_all()
            import contextlib, kiln.dbapi
            pause = lambda: gevent.sleep(0.01) or 1
            class Slow:
                __conform__ = lambda self, protocol: pause()
            database = kiln.open()
            database.sql("CREATE TABLE t(n NOT NULL)")
            db, other = [kiln.dbapi.connect(database, 10) for _ in range(2)]
            db.create_function("pause", 0, pause)
            INSERT = "INSERT INTO t VALUES (?)"
            def write():
                with other:
                    other.execute(INSERT, [1])
                    pause(), pause()
            def fail():
                with contextlib.suppress(kiln.dbapi.IntegrityError):
                    db.execute(INSERT, [None])
            gevent.joinall([gevent.spawn(eval, call, globals()) for call in {calls!r}],
                           raise_error=True)
            """], check=True, timeout=TIMEOUT)

    def test_another_begins_to_write_while_the_parameters_are_produced(self):
        for call in ("db.execute(INSERT, [Slow()])", "db.executemany(INSERT, [[Slow()]])",
                     "db.executemany(INSERT, ([pause()] for _ in range(2)))"):
            self.run_together(call, "write()")

    def test_each_transaction_waits_for_the_other_writer(self):
        self.run_together("db.execute(INSERT, [1]), db.commit(), pause(), db.execute(INSERT, [2])",
                          "write()")

    def test_a_failed_write_keeps_the_writer_lock(self):
        self.run_together("fail(), pause(), db.commit()", "write()")

    def test_others_wait_for_a_callback_that_sleeps(self):
        for waiter in "db.execute('SELECT pause()')", "db.close()":  # two would run in any order
            self.run_together("db.execute('SELECT pause()')", waiter)
        self.run_together("db.set_progress_handler(lambda: not pause(), 9), db.execute('SELECT 1')",
                          "database.close()")


class Results(Case):
    def test_a_short_result_holds_no_snapshot(self):
        self.fill(100)
        unfinished = self.db.execute("SELECT id FROM t")
        with self.connect() as other:
            other.execute("DELETE FROM t")
        self.assertEqual(self.count(), 0)
        self.assertEqual(len(unfinished.fetchall()), 100)

    def test_a_short_result_does_not_see_later_writes(self):
        self.fill(100)
        for row in itertools.islice(self.db.execute("SELECT n FROM t"), 1000):
            self.db.execute("INSERT INTO t(n) VALUES (?)", row)
        self.assertEqual(self.count(), 200)
        unfinished = self.db.execute("SELECT n FROM t")
        self.db.execute("DROP TABLE t")
        self.assertEqual(len(unfinished.fetchall()), 200)

    def test_the_first_row_needs_few_others(self):
        self.fill(1000)
        seen = []
        self.db.create_function("seen", 1, seen.append)
        cursors = [self.db.execute("SELECT seen(n) FROM t") for _ in range(10)]
        self.assertEqual([cursor.fetchone() for cursor in cursors], [(None,)] * 10)
        self.assertLess(len(seen), 300)

    def test_an_error_belongs_to_its_own_cursor(self):
        self.fill(100)
        failing = self.db.execute("SELECT abs(-9223372036854775807 - (n = 50)) FROM t")
        self.db.execute("DELETE FROM t")
        self.assertRaisesRegex(dbapi.OperationalError, "overflow", failing.fetchall)
        self.assertEqual(failing.fetchall(), [])

    def test_a_cached_statement_follows_the_schema_and_the_converters(self):
        db = self.connect(detect_types=dbapi.PARSE_DECLTYPES, isolation_level=None)
        self.addCleanup(dbapi.converters.pop, "LATE")
        for columns, expected in ("a", (7,)), ("b", (7,)), ("b late", (7,)), ("b late", (b"7",)):
            db.executescript(f"DROP TABLE t; CREATE TABLE t({columns}); INSERT INTO t VALUES (7)")
            if expected == (b"7",):
                dbapi.register_converter("late", bytes)
            cursor = db.execute("SELECT * FROM t")
            self.assertEqual((cursor.description[0][0], cursor.fetchone()), (columns[0], expected))

    def test_a_small_cache_keeps_the_statements_in_use(self):
        self.fill(600)
        for size in 0, 2:
            db = self.connect(cached_statements=size)
            cursors = [db.execute(f"SELECT n + {at % 5} FROM t") for at in range(10)]
            self.assertEqual([cursor.fetchall()[-1][0] for cursor in cursors],
                             [599 + at % 5 for at in range(10)])

    def test_an_adapter_for_a_base_type(self):
        self.assertEqual(self.db.execute("SELECT ?", [True]).fetchone(), (1,))
        dbapi.register_adapter(bool, str)
        self.addCleanup(dbapi.adapters.pop, (bool, dbapi.PrepareProtocol))
        self.assertEqual(self.db.execute("SELECT ?", [True]).fetchone(), ("True",))

    def test_a_converter_gets_the_digits_that_sqlite3_gives(self):
        dbapi.register_converter("digits", bytes)
        self.addCleanup(dbapi.converters.pop, "DIGITS")
        found = []
        for module in sqlite3, dbapi:
            db = module.connect(":memory:", detect_types=dbapi.PARSE_COLNAMES)
            found.append(db.execute('SELECT 0.1 + 0.2 "[digits]", 1e999 "[digits]"').fetchall())
            db.close()
        self.assertEqual(*found)

    def test_an_iterator_of_executemany_sees_its_rows(self):
        self.db.executemany("INSERT INTO t(n) VALUES (?)", ([self.count()] for _ in range(5)))
        self.assertEqual(self.db.execute("SELECT n FROM t").fetchall(), [*zip(range(5))])

    def test_a_bad_set_in_a_long_list_keeps_those_before_it(self):
        for bad, error in ((1, 0), dbapi.IntegrityError), (([], 0), dbapi.ProgrammingError):
            sets = [(id, 0) for id in range(1, 1000)]
            sets[700] = bad
            self.assertRaises(error, self.db.executemany, "INSERT INTO t VALUES (?, ?)", sets)
            self.assertEqual(self.count(), 700)
            self.db.rollback()

    def test_rows(self):
        class Foreign(sqlite3.Row):
            def double(self):
                return 2 * self["A"]

        class Own(dbapi.Row):
            def __init__(self, cursor, values):
                super().__init__(cursor, values)
                self.connection = cursor.connection

        for factory in sqlite3.Row, dbapi.Row, Foreign, Own:
            self.db.row_factory = factory
            row = self.db.execute("SELECT 4 AS a, 'x' AS 'b\"c'").fetchone()
            self.assertIsInstance(row, factory)
            self.assertEqual((dict(row), list(row)), ({"a": 4, 'b"c': "x"}, [4, "x"]))
            if factory is sqlite3.Row:
                self.assertEqual((pickle.loads(pickle.dumps(row)), row.index("x")), (row, 1))
            self.assertEqual(getattr(row, "double", lambda: 8)(), 8)
        self.assertIs(row.connection, self.db)

    def test_a_subclass_of_row_with_other_values(self):
        class Early(dbapi.Row):
            def __new__(cls, cursor, values):
                return super().__new__(cls, cursor, [value + 1 for value in values])

        class Late(dbapi.Row):
            def __init__(self, cursor, values, *, added):
                super().__init__(cursor, [value + added for value in values] if added else values)

        cursor = self.db.execute("SELECT 1")
        self.assertEqual([*Early(cursor, (1,)), *Late(cursor, (1,), added=0)], [2, 1])
        self.assertRaisesRegex(TypeError, "__new__", Late, cursor, (1,), added=1)


class Options(Case):
    def test_a_progress_handler(self):
        calls = []
        self.db.set_progress_handler(lambda: calls.append(1), 1)
        self.db.execute("SELECT 1")
        self.assertTrue(calls)
        for handler in (lambda: True), (lambda: 1 / 0):
            self.db.set_progress_handler(handler, 1000)
            with self.assertRaises(dbapi.OperationalError) as caught:
                self.db.execute(ENDLESS)
            self.assertEqual(caught.exception.sqlite_errorname, "SQLITE_INTERRUPT")
            self.assertEqual(caught.exception.args, ("interrupted",))
        counts = []
        for steps in 1000, 100_000:
            calls.clear()
            self.db.set_progress_handler(lambda: calls.append(1), steps)
            self.db.execute(COUNTING.format("LIMIT 1e5") + "SELECT max(i) FROM n")
            counts.append(len(calls))
        self.assertAlmostEqual(counts[0] / 100, counts[1], delta=1.5)
        self.db.set_progress_handler(None, 1)
        self.assertEqual(self.count(), 0)

    def test_a_progress_handler_does_not_stop_the_end_of_a_transaction(self):
        for end in self.db.commit, self.db.rollback:
            self.db.set_progress_handler(None, 0)
            self.db.execute("INSERT INTO t(n) VALUES (1)")
            self.db.set_progress_handler(lambda: True, 10)
            end()
        self.assertEqual((self.db.total_changes, self.count(self.connect())), (2, 1))

    def test_numbers_of_any_size_and_type(self):
        self.assertEqual(self.count(self.connect(cached_statements=1e3, detect_types=1 << 40)), 0)

    def test_a_closed_connection_forgets_its_session(self):
        session = weakref.ref(self.db._native)
        self.db.close()
        self.assertIsNone(session())  # or it would serve an address after another __init__

    def test_the_size_of_the_cache(self):
        database = self.db._session.database
        by_default = database.stat()["cache_limit_bytes"]
        with contextlib.closing(dbapi.connect(self.path + "-side", cache_bytes=8 << 20)):
            self.assertEqual(database.stat()["cache_limit_bytes"], by_default)
        for size in 48 << 20, 32 << 20, 0:
            self.connect(cache_bytes=size)
            self.assertEqual(database.stat()["cache_limit_bytes"], size or 32 << 20)

    def test_the_schema_version_grows_for_every_connection(self):
        def version(db):
            return db.execute("PRAGMA main.schema_version").fetchone()[0]

        other = self.connect()
        for sql in ("CREATE VIEW v AS SELECT 1", "DROP VIEW v", "ALTER TABLE t ADD m",
                    "CREATE INDEX i ON t(n)",
                    "CREATE TRIGGER g AFTER DELETE ON t BEGIN SELECT 1; END",
                    "DROP TRIGGER g", "ALTER TABLE t RENAME m TO k", "DROP TABLE t"):
            before = version(other)
            self.fill(2)
            self.assertEqual(version(other), before)
            self.db.executescript(sql)
            self.assertGreater(version(other), before, sql)
            self.assertEqual(version(self.db), version(other))
        self.assertRaises(dbapi.DatabaseError, self.db.execute, "PRAGMA schema_version = 1")

    def test_total_changes_and_the_timeout(self):
        self.fill(3)
        self.db.execute("UPDATE t SET n = 7 WHERE id = 1")
        self.assertEqual(self.db.total_changes, 4)
        self.assertEqual(self.connect(7).execute("PRAGMA busy_timeout").fetchall(), [(7000,)])

    def test_subclasses_replace_methods(self):
        class Logging(dbapi.Cursor):
            def __init__(self, connection):
                super().__init__(connection)
                self.connection = connection

            def execute(self, sql, parameters):
                log.append(sql)
                return super().execute(sql, parameters)

        class Connection(dbapi.Connection):
            def cursor(self):
                return super().cursor(factory=Logging)

            def commit(self):
                log.append("commit")

        log = []
        with self.connect(factory=Connection) as db:
            self.assertEqual(db.execute("SELECT 1").fetchall(), [(1,)])
        self.assertEqual(log, ["SELECT 1", "commit"])


class Misuse(Case):
    def test_wrong_arguments(self):
        cursor = self.db.cursor()
        for call, arguments in ((cursor.execute, ()), (cursor.execute, ("", (), 1)),
                                (cursor.execute, (None,)), (cursor.executemany, ("", 1)),
                                (cursor.executescript, (b"",)), (cursor.fetchmany, ("1",)),
                                (self.db.cursor, (str,)), (self.db.execute, ()),
                                (self.db.set_progress_handler, (None, "1")),
                                (dbapi.Connection.commit, (1,)),
                                (dbapi.Cursor.fetchall, (self.db,))):
            self.assertRaises(TypeError, call, *arguments)
        self.assertRaises(AttributeError, dbapi.Cursor(None).execute, "SELECT 1")
        self.assertRaises(dbapi.ProgrammingError, dbapi.Cursor.__new__(dbapi.Cursor).fetchall)
        self.assertRaises(dbapi.ProgrammingError, dbapi.Connection.__new__(dbapi.Connection).cursor)
        self.assertRaises(dbapi.ProgrammingError, cursor.__init__, self.connect())
        self.assertRaises(dbapi.ProgrammingError, setattr, cursor, "connection", self.connect())
        self.assertRaises(dbapi.ProgrammingError, delattr, cursor, "connection")
        cursor.execute("SELECT 1").row_factory = sqlite3.Row
        cursor.description = 5
        self.assertRaises(TypeError, cursor.fetchone)

    def test_an_interpreter_without_the_gil_is_refused(self):
        done = subprocess.run([sys.executable, "-c", "import sys; sys._is_gil_enabled = bool; "
                               "import kiln"], capture_output=True, text=True, timeout=TIMEOUT)
        self.assertRegex(done.stderr, "ImportError: .*PYTHON_GIL")

    def test_every_callback_may_close_or_reuse_anything(self):
        class Adapted:
            def __conform__(self, protocol):
                return act()

        def through_the_text_factory():
            db.text_factory = lambda _: act()
            cursor.execute("SELECT 'x' FROM t").fetchall()

        def through_the_row_factory():
            cursor.row_factory = lambda *_: act()
            cursor.execute("SELECT n FROM t").fetchall()

        def through_a_function():
            db.create_function("f", 0, lambda: act())
            cursor.execute("SELECT iif(n > 20, f(), 0) FROM t").fetchall()

        def through_a_collation():
            db.create_collation("c", lambda *_: act() or 0)
            cursor.execute("SELECT n FROM t ORDER BY n || '' COLLATE c").fetchall()

        def through_a_progress_handler():
            db.set_progress_handler(lambda: act(), 1)
            cursor.execute("SELECT n FROM t").fetchall()

        def act():
            if not acted:
                acted.append(True)
                eval(action, {"db": db, "cursor": cursor, "gc": gc})

        self.fill(600)
        for action, use in itertools.product(
                ("db.close()", "cursor.close()", "cursor.execute('SELECT 1')", "cursor.fetchall()",
                 "db.rollback()", "db.create_function('f', 0, None)", "gc.collect()",
                 "db.set_progress_handler(None, 0)", "db.__init__(':memory:')"),
                (lambda: cursor.execute("SELECT ?, ?", [Adapted(), "x"]).fetchall(),
                 lambda: cursor.executemany("DELETE FROM t WHERE id = ?", [[1], [Adapted()], [2]]),
                 through_the_text_factory, through_the_row_factory, through_a_function,
                 through_a_collation, through_a_progress_handler)):
            with contextlib.closing(dbapi.connect(self.path)) as db:
                cursor, acted = db.cursor(), []
                with contextlib.suppress(dbapi.ProgrammingError, dbapi.OperationalError):
                    use()
                self.assertTrue(acted)
        self.assertEqual(self.count(), 600)

    def test_an_unfinished_window_function_is_ended(self):
        class Window:
            def __init__(self):
                instances.add(self)

            step = inverse = lambda self, value: None
            value = lambda self: 1  # noqa: E731
            finalize = lambda self: 1 / 0  # noqa: E731

        instances = weakref.WeakSet()
        self.fill(600)
        self.db.create_window_function("w", 1, Window)
        sql = "SELECT w(n) OVER (ORDER BY id ROWS 1 PRECEDING) FROM t"
        self.db.execute(sql).close()
        kept = self.db.execute(sql)
        self.assertEqual((self.count(), kept.fetchone(), len(instances)), (600, (1,), 1))
        self.db.close()
        self.assertEqual(len(instances), 0)

    def test_a_connection_in_a_cycle_with_its_function_is_collected(self):
        self.db.close()
        db = dbapi.connect(self.path)
        db.create_function("f", 0, db.cursor().close)
        del db
        gc.collect()
        kiln.open(self.path).close()

    def test_nothing_leaks(self):
        def work():
            for at in range(300):
                db.execute(f"SELECT f(?), ?, {at} AS '[x]'", [text, blob]).fetchall()
                db.executemany("INSERT INTO t(n) VALUES (length(:a))", [{"a": text}] * 3)
                db.execute("SELECT n, ? FROM t", (text,)).fetchone()
                for sql, values in (("SELECT ?, ?", [text, []]), ("oops", ()),
                                    ("SELECT f(1, 2)", ())):
                    with contextlib.suppress(dbapi.Error):
                        db.execute(sql, values)
                db.rollback()

        db, text, blob = self.connect(detect_types=3), "é" * 9, bytearray(9)
        db.create_function("f", 1, str.upper)
        db.row_factory = sqlite3.Row
        work()
        gc.collect()
        watched = text, blob, db, db._native
        counts, blocks = list(map(sys.getrefcount, watched)), sys.getallocatedblocks()
        work()
        gc.collect()
        self.assertEqual(list(map(sys.getrefcount, watched)), counts)
        self.assertLess(sys.getallocatedblocks() - blocks, 250)
