# SPDX-License-Identifier: Apache-2.0
"""kiln.dbapi gives the results and errors of the module sqlite3, on every kind of database."""
import contextlib
import datetime
import itertools
import os
import signal
import sqlite3
import subprocess
import sys
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import kiln
from kiln import dbapi
from test_cluster import free_addresses

TIMEOUT = 120
ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"
SCHEMA = """CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT UNIQUE, n INTEGER CHECK (n >= 0));
            INSERT INTO t(name, n) VALUES ('a', 1), ('b', 2), ('c', 3);"""
BIN = os.path.dirname(os.environ["KILN_LIBRARY"]) + "/../bin/"
numbers = itertools.count()


def start_kilnd(folder, address, peer, *options):
    return subprocess.Popen([BIN + "kilnd", "--dir", folder, "--listen", address,
                             "--peer-listen", peer, *options], stderr=subprocess.DEVNULL)


def outcome(function, *arguments):
    try:
        return repr(function(*arguments))
    except Exception as error:
        return type(error), getattr(error, "sqlite_errorname", None)


def step(connection, sql, *parameters):
    """Everything that a program can see of one statement."""
    cursor = connection.cursor()
    return (sql, outcome(lambda: cursor.execute(sql, *parameters).fetchall()), cursor.description,
            cursor.rowcount, cursor.lastrowid, connection.in_transaction)


def side_by_side(**options):
    """The test is a generator of observations, which must equal those on sqlite3."""
    def decorate(observe):
        def test(self):
            seen = []
            for connect, target in ((sqlite3.connect, f"{self.work}/{next(numbers)}.sqlite"),
                                    (dbapi.connect, self.target)):
                with contextlib.closing(connect(target, TIMEOUT, **options)) as connection:
                    connection.executescript(SCHEMA)
                    seen.append(list(observe(self, connection)))
            self.assertTrue(seen[0])
            for expected, found in zip(*seen, strict=True):
                self.assertEqual(expected, found)
        return test
    return decorate


class Cases:
    @classmethod
    def setUpClass(cls):
        cls.work = cls.enterClassContext(tempfile.TemporaryDirectory())

    def connect(self, timeout=TIMEOUT, **options):
        connection = dbapi.connect(self.target, timeout, **options)
        self.addCleanup(connection.close)
        return connection

    @side_by_side()
    def test_statements_and_implicit_transactions(self, db):
        for sql in ("SELECT * FROM t", "SELECT * FROM t WHERE 0", "", "-- nothing", "SELECT 1; ",
                    "/* x */ insert INTO t(name) VALUES ('d')", "UPDATE t SET n = 7 WHERE id > 2",
                    "CREATE TABLE u(x TEXT)", "ROLLBACK", "SELECT * FROM u", "COMMIT",
                    "WITH w AS (SELECT 1) DELETE FROM t WHERE id IN w", "SAVEPOINT s",
                    "REPLACE INTO t VALUES (9, 'b', 0)", "BEGIN", "RELEASE s",
                    "DELETE FROM t WHERE 0",
                    "INSERT INTO t(name) VALUES ('e'), ('f') RETURNING id", "END",
                    "SELECT last_insert_rowid(), * FROM t ORDER BY id", "SELECT 1; SELECT 2",
                    "SELECT '\0'", "SELEC", b"SELECT 1", "SELECT CAST(x'ff' AS TEXT) IS NULL"):
            yield step(db, sql)
        yield outcome(lambda: db.execute("SELECT CAST(x'ff' AS TEXT)").fetchall())

    @side_by_side()
    def test_constraints_have_their_codes(self, db):
        yield step(db, "PRAGMA foreign_keys = ON")
        db.executescript("""CREATE TABLE c(t INTEGER NOT NULL REFERENCES t);
            CREATE TABLE d(t INTEGER REFERENCES t DEFERRABLE INITIALLY DEFERRED)""")
        for sql in ("INSERT INTO t VALUES (1, 'x', 0)", "INSERT INTO t VALUES (7, 'a', 0)",
                    "UPDATE t SET n = -1", "INSERT INTO c VALUES (NULL)",
                    "INSERT INTO c VALUES (8)",
                    "INSERT INTO t VALUES ('x', 'x', 0)", "INSERT INTO d VALUES (8)", "COMMIT",
                    "INSERT OR ROLLBACK INTO t VALUES (7, 'a', 0)", "SELECT * FROM d"):
            yield step(db, sql)

    @side_by_side()
    def test_parameters(self, db):
        class Conforms:
            def __conform__(self, protocol):
                return "conformed"

        for value in (None, True, -2**63, 2**63, 0.1, 1e300, float("inf"), float("nan"), "", "é\0x",
                      "\ud800", b"", b"\0\xff", bytearray(b"a"), memoryview(b"b"), [], Conforms()):
            yield step(db, "SELECT ?1, typeof(?1)", [value])
        for sql, values in (("SELECT :a, @b, :a, '?' -- ?", {"a": 1, "b": 2, "c": []}),
                            ("SELECT :a", {}), ("SELECT ?", {"a": 1}), ("SELECT ?, ?", [1]),
                            ("SELECT ?", (1, 2)), ("SELECT ?3, ?, ?1", range(4)), ("SELECT ?", 5),
                            ("SELECT ?", "x"), ("DELETE FROM t WHERE id = ?", [])):
            yield step(db, sql, values)

    @side_by_side()
    def test_executemany_and_executescript(self, db):
        insert = "INSERT INTO t(name) VALUES (?)"
        for sql, sets in ((insert, ([f"n{i}"] for i in range(700))), (insert, []),
                          (insert, [["x"], ["a"], ["y"]]), (insert, [["z"], [[]], ["w"]]),
                          ("UPDATE t SET n = 5 WHERE id < :i", [{"i": 3}, {"i": 4}]),
                          ("UPDATE t SET n = n + 1 WHERE id = 1", [(), ()]), ("SELECT ?", [[1]])):
            cursor = db.cursor()
            yield outcome(lambda: cursor.executemany(sql, sets).rowcount), cursor.lastrowid
            yield step(db, "SELECT count(*), sum(n), max(name) FROM t")
        yield outcome(lambda: db.executescript(
            "DELETE FROM t WHERE id > 3; SELECT ';'; BEGIN; DELETE FROM t; oops; COMMIT") is None)
        yield db.in_transaction, db.rollback(), step(db, "SELECT * FROM t")

    @side_by_side()
    def test_the_iterator_of_executemany_uses_the_connection(self, db):
        insert = "INSERT INTO t(name) VALUES (?)"

        def count():
            return db.execute("SELECT count(*) FROM t").fetchone()[0]

        def names(prefix, between):
            for i in range(7):
                yield [f"{prefix}{i}"]
                if i == 2:
                    between()

        def catches():
            yield from (["p"], ["a"])
            with contextlib.suppress(sqlite3.IntegrityError):
                count()
            yield ["q"]

        class Counts:
            def __conform__(self, protocol):
                return f"adapted {count()}"

        for sets in (([f"read {count()}"] for _ in range(5)), ([Counts()] for _ in range(5)),
                     catches(), names("commit", db.commit), names("rollback", db.rollback),
                     names("delete", lambda: db.execute("DELETE FROM t WHERE id > 3")),
                     names("nested", lambda: db.executemany(insert, [[f"{count()}"], [None]]))):
            yield outcome(lambda: db.executemany(insert, sets).rowcount)
            db.commit()
            yield db.execute("SELECT name FROM t ORDER BY id").fetchall()

    @side_by_side(isolation_level=None)
    def test_executemany_without_a_transaction(self, db):
        names = [[f"n{i}"] for i in range(9)]
        for verb, sets in (("INSERT", names), ("INSERT", [["p"], ["q"], ["r"], ["a"], ["s"]]),
                           ("INSERT OR ROLLBACK", [["t"], ["u"], ["v"], ["a"], ["w"]]),
                           ("INSERT OR IGNORE", [*names, ["x"], ["y"], [[]], ["z"]])):
            cursor = db.cursor()
            yield outcome(
                lambda: cursor.executemany(f"{verb} INTO t(name) VALUES (?)", sets).rowcount)
            yield step(db, "SELECT name FROM t ORDER BY id")
        db.executescript("""PRAGMA foreign_keys = ON; CREATE TABLE d(
            id INTEGER PRIMARY KEY, next INTEGER REFERENCES d DEFERRABLE INITIALLY DEFERRED)""")
        yield outcome(lambda: db.executemany("INSERT INTO d VALUES (?, ?)",
                                             [(1, 1), (2, 1), (3, 4), (4, 1), (5, 1)]).rowcount)
        yield step(db, "SELECT * FROM d")

    @side_by_side(isolation_level=None)
    def test_isolation_level_and_with(self, db):
        yield step(db, "DELETE FROM t WHERE id = 1"), db.isolation_level
        for level in ("immediate", "often", 3):
            yield outcome(setattr, db, "isolation_level", level), db.isolation_level
        with contextlib.suppress(KeyError), db:
            yield step(db, "DELETE FROM t")
            raise KeyError
        with db:
            yield step(db, "DELETE FROM t WHERE id = 2")
        yield step(db, "UPDATE t SET n = 9")
        db.isolation_level = None
        yield db.in_transaction, db.rollback(), step(db, "SELECT * FROM t")

    @side_by_side()
    def test_fetching(self, db):
        db.executemany("INSERT INTO t(n) VALUES (?)", ([i] for i in range(1000)))
        first, second = (db.execute("SELECT id FROM t ORDER BY id") for _ in range(2))
        yield first.fetchone(), first.fetchmany(), second.fetchmany(600), next(first)
        db.commit()
        first.arraysize = 300
        yield first.fetchmany(), list(second), first.fetchall(), first.fetchone()
        first.close()
        yield outcome(first.fetchone), outcome(first.execute, "SELECT 1")
        db.close()
        yield [outcome(call) for call in (second.fetchall, db.cursor, db.commit, db.close)]

    @side_by_side(detect_types=sqlite3.PARSE_DECLTYPES | sqlite3.PARSE_COLNAMES)
    def test_factories_and_converters(self, db):
        sqlite3.register_converter("raw", repr)
        db.execute("CREATE TABLE d(day DATE, at TIMESTAMP, x raw(3))")
        for value in (1, 2.0, 1e20, "", "é", b"\0", None):
            moment = datetime.datetime(2024, 2, 29, 1, 2, 3, 4)
            db.execute("INSERT INTO d VALUES (?, ?, ?)", [moment.date(), moment, value])
        yield step(db, 'SELECT *, day AS "d [raw]", 0.5 AS "[raw]", 1 AS "e [unknown]" FROM d')
        db.row_factory, db.text_factory = sqlite3.Row, bytes
        row, same = (db.execute("SELECT id, name AS Name FROM t").fetchone() for _ in range(2))
        yield row.keys(), row["NAME"], row[-1], row[:1], len(row), dict(row), row == same
        yield outcome(row.__getitem__, "none"), hash(row) == hash(same)
        db.row_factory = lambda cursor, values: (cursor.description[0][0], values)
        yield step(db, "SELECT name FROM t")

    def test_connections_are_isolated(self):
        first, second = self.connect(), self.connect(0.05)
        first.executescript(SCHEMA)
        second.execute("BEGIN")
        self.assertEqual(second.execute("SELECT count(*) FROM t").fetchall(), [(3,)])
        first.execute("DELETE FROM t")
        self.assertEqual(step(second, "DELETE FROM t")[1], (dbapi.OperationalError, "SQLITE_BUSY"))
        first.commit()
        self.assertEqual(second.execute("SELECT count(*) FROM t").fetchall(), [(3,)])
        self.assertRaisesRegex(dbapi.OperationalError, "locked", second.execute, "DELETE FROM t")
        second.rollback()
        first.execute("INSERT INTO t(n) VALUES (1)")
        first.close()
        self.assertEqual(self.connect().execute("DELETE FROM t").rowcount, 0)

    def test_immediate_transactions_of_threads_never_conflict(self):
        def increment(_):
            with contextlib.closing(dbapi.connect(self.target, TIMEOUT)) as db, db:
                db.execute("BEGIN IMMEDIATE")
                (n,), = db.execute("SELECT n FROM t WHERE id = 1")
                db.execute("UPDATE t SET n = ? WHERE id = 1", [n + 1])

        db = self.connect()
        db.executescript(SCHEMA)
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(increment, range(24)))
            self.assertRaises(dbapi.ProgrammingError, pool.submit(db.cursor).result)
        self.assertEqual(db.execute("SELECT n FROM t WHERE id = 1").fetchall(), [(25,)])

    def test_interrupt(self):
        db, ended = self.connect(), threading.Event()

        def interrupt():
            while not ended.wait(0.05):
                db.interrupt()

        with ThreadPoolExecutor(1) as pool:
            pool.submit(interrupt)
            found = step(db, ENDLESS)[1]
            ended.set()
        self.assertEqual(found, (dbapi.OperationalError, "SQLITE_INTERRUPT"))
        self.assertEqual(db.execute("SELECT 1").fetchall(), [(1,)])

    def test_autocommit_off_always_has_a_transaction(self):
        self.connect().executescript(SCHEMA)
        db = self.connect(autocommit=False)
        db.execute("DROP TABLE t")
        db.rollback()
        self.assertTrue(db.in_transaction)
        db.execute("DELETE FROM t")
        db.autocommit = True
        self.assertEqual(self.connect().execute("SELECT * FROM t").fetchall(), [])


class ByName(Cases):
    """A directory or an address."""

    def test_modes(self):
        prefix = "" if self.target.startswith("kiln:") else "file:"
        self.assertEqual(outcome(lambda: dbapi.connect(f"{prefix}{self.target}?mode=rw", uri=True)),
                         (dbapi.OperationalError, "SQLITE_CANTOPEN"))
        self.connect().executescript(SCHEMA)
        with contextlib.closing(dbapi.connect(f"{prefix}{self.target}?mode=ro", uri=True)) as db:
            self.assertEqual(step(db, "DELETE FROM t")[1],
                             (dbapi.OperationalError, "SQLITE_READONLY"))
            self.assertEqual(db.execute("SELECT count(*) FROM t").fetchall(), [(3,)])

    def test_a_forked_child_reopens_an_idle_connection(self):
        idle, busy = self.connect(), self.connect()
        idle.executescript(SCHEMA + "PRAGMA foreign_keys = ON")
        busy.execute("BEGIN")
        if (child := os.fork()) == 0:
            try:
                self.assertRaisesRegex(dbapi.ProgrammingError, "fork", busy.execute, "SELECT 1")
                busy.close()
                with idle:
                    idle.execute("UPDATE t SET n = ?",
                                 idle.execute("PRAGMA foreign_keys").fetchone())
                os._exit(0)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertEqual(busy.execute("SELECT sum(n) FROM t").fetchall(), [(3,)])

    def test_a_close_rolls_back_while_a_forked_child_lives(self):
        db = self.connect()
        db.executescript(SCHEMA + "BEGIN; DELETE FROM t")
        if (child := os.fork()) == 0:
            signal.alarm(TIMEOUT)
            signal.pause()
            os._exit(0)
        self.addCleanup(os.waitpid, child, 0)
        self.addCleanup(os.kill, child, signal.SIGKILL)
        db.close()
        # A node would end the idle transaction after 60 seconds.
        self.assertEqual(self.connect(timeout=45).execute("DELETE FROM t").rowcount, 3)


class Directory(ByName, unittest.TestCase):
    def setUp(self):
        self.target = f"{self.work}/{next(numbers)}"

    @side_by_side()
    def test_functions_aggregates_and_collations(self, db):
        class Sum:
            total = 0

            def step(self, value):
                self.total += value

            def inverse(self, value):
                self.total -= value

            def value(self):
                return self.total

            finalize = value

        db.create_function("same", 1, lambda value: value, deterministic=True)
        db.create_function("shown", -1, lambda *values: repr(values))
        db.create_function("fails", 0, lambda: 1 / 0)
        db.create_function("odd", 0, list)
        db.create_aggregate("adds", 1, Sum)
        db.create_window_function("slides", 1, Sum)
        db.create_collation("back", lambda a, b: (a < b) - (a > b))
        for sql in ("SELECT same(1), same(0.5), same(''), same('é'), same(x''), same(NULL)",
                    "SELECT shown(), shown(name, x'00', n) FROM t", "SELECT odd()", "SELECT same()",
                    "UPDATE t SET n = iif(id = 3, fails(), 0)", "SELECT adds(n) FROM t WHERE 0",
                    "SELECT id / 2, adds(n), adds(id * 2) FROM t GROUP BY 1",
                    "SELECT adds(name) FROM t", "SELECT name FROM t ORDER BY name COLLATE back",
                    "SELECT slides(n) OVER (ORDER BY id ROWS 1 PRECEDING) FROM t",
                    "SELECT name FROM t WHERE name > 'a' COLLATE back"):
            yield step(db, sql)
        db.create_collation("back", None)
        yield outcome(db.execute, "SELECT name FROM t ORDER BY name COLLATE back")
        yield outcome(db.create_function, "f", 1000, len), db.total_changes

    def test_what_would_be_silently_different_is_refused(self):
        db = self.connect()
        for call in (lambda: db.create_function("LIKE", 2, max), lambda: db.set_authorizer(max),
                     lambda: db.create_collation("NOCASE", max), lambda: db.backup(db),
                     lambda: dbapi.connect("file:x?vfs=unix", uri=True)):
            self.assertRaises(dbapi.NotSupportedError, call)
        for misuse in (db.close, lambda: db.execute("SELECT 1")):
            db.create_function("f", 0, misuse)
            with self.assertRaises(dbapi.OperationalError) as caught:
                db.execute("SELECT f()")
            self.assertIsInstance(caught.exception.__cause__, dbapi.ProgrammingError)

    def test_a_signal_on_entry_to_a_function_fails_the_statement(self):
        db = self.connect(isolation_level=None)
        db.executescript(SCHEMA)
        db.create_function("f", 1, abs)
        self.addCleanup(signal.signal, signal.SIGVTALRM,
                        signal.signal(signal.SIGVTALRM, signal.default_int_handler))
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_VIRTUAL, 0.02)
            db.execute(f"UPDATE t SET n = f(({ENDLESS.replace('FROM n)', 'FROM n LIMIT 1e6)')}))")
        self.assertEqual(db.execute("SELECT n FROM t").fetchall(), [(1,), (2,), (3,)])

    def test_a_dropped_cursor_releases_its_snapshot(self):
        reader, writer = self.connect(), self.connect(isolation_level=None)
        writer.executescript(SCHEMA + "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 "
                             "FROM n LIMIT 1000) INSERT INTO t(n) SELECT i FROM n")
        reader.execute("SELECT * FROM t").fetchone()
        writer.execute("DELETE FROM t")
        self.assertEqual(reader.execute("SELECT count(*) FROM t").fetchall(), [(0,)])

    def test_the_last_close_releases_the_directory(self):
        first, second = self.connect(), dbapi.connect(self.target + "/.")
        self.assertIs(first._session.database, second._session.database)
        cursor = first.execute("SELECT 1")
        first.close()
        self.assertRaises(kiln.InUseError, kiln.open, self.target)
        del second
        kiln.open(self.target).close()
        self.assertRaises(dbapi.ProgrammingError, cursor.fetchall)

    def test_memory(self):
        shared = "file:name?mode=memory&cache=shared"
        for target, count in ((":memory:", 0), (shared, 1)):
            first, second = (dbapi.connect(target, uri=True) for _ in range(2))
            first.executescript(SCHEMA)
            self.assertEqual(second.execute("SELECT count(*) FROM sqlite_master WHERE name = 't'")
                             .fetchall(), [(count,)])

    @side_by_side()
    def test_iterdump(self, db):
        yield list(db.iterdump())

    def test_greenlets_wait_for_each_other(self):
        self.connect().executescript(SCHEMA)
        subprocess.run([sys.executable, "-c", f"""if True:
            import gevent.monkey; gevent.monkey.patch_all()
            import kiln.dbapi
            def write():
                with kiln.dbapi.connect({self.target!r}, {TIMEOUT}) as db:
                    db.execute("UPDATE t SET n = n + 1")
                    gevent.sleep(0.01)
            gevent.joinall([gevent.spawn(write) for _ in range(3)], raise_error=True)
            """], check=True, timeout=TIMEOUT / 2)
        self.assertEqual(self.connect().execute("SELECT min(n) FROM t").fetchall(), [(4,)])


class EmbeddedNode(Cases, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.node = cls.enterClassContext(kiln.open_node(
            f"{cls.work}/node", *free_addresses(1), found=True, shared=True, timeout=TIMEOUT))

    def setUp(self):
        self.target = self.enterContext(self.node.database(f"d{next(numbers)}", create=True))

    def test_closing_the_database_closes_its_connections(self):
        db = self.connect()
        db.executescript(SCHEMA + "BEGIN; DELETE FROM t")
        self.target.close()
        self.assertRaisesRegex(dbapi.ProgrammingError, "closed", db.commit)


class Address(ByName, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.address, peer = free_addresses(2)
        node = cls.enterClassContext(start_kilnd(f"{cls.work}/node", cls.address, peer, "--new"))
        cls.addClassCleanup(node.kill)

    def setUp(self):
        self.target = f"kiln://{self.address}/d{next(numbers)}"

    def test_what_needs_this_process_is_refused(self):
        db = self.connect()
        self.assertRaisesRegex(dbapi.NotSupportedError, "node", db.create_function, "f", 0, int)
        for sql in ("SELECT changes()", "CREATE TEMP TABLE x(y)", "ATTACH ':memory:' AS x"):
            self.assertRaises(dbapi.DatabaseError, db.execute, sql)

    def test_a_result_and_a_load_of_many_replies(self):
        db, rows = self.connect(), [(i, bytes([i % 256]) * 3000) for i in range(1000)]
        db.execute("CREATE TABLE b(i INTEGER, data BLOB)")
        db.executemany("INSERT INTO b VALUES (?, ?)", rows)
        self.assertTrue(db.execute("SELECT * FROM b ORDER BY i").fetchall() == rows)

    def test_large_parameters(self):
        db = self.connect(isolation_level=None)
        db.execute("CREATE TABLE b(data BLOB)")
        values = [bytes(range(251)) * count for count in (2500, 2500, 4070, 4090, 14000)]
        db.execute("INSERT INTO b VALUES (?)", values[-1:])
        self.assertEqual(db.execute("SELECT count(*) FROM b WHERE data IN (?, ?, ?, ?)",
                                    values[-1:] * 4).fetchall(), [(1,)])
        db.execute("BEGIN")
        db.executemany("INSERT INTO b VALUES (?)", zip(values))
        for arguments in (("SELECT ?", [bytes(16 << 20)]), (f"SELECT '{'x' * (1 << 20)}'",)):
            self.assertRaisesRegex(dbapi.DataError, "too large", db.execute, *arguments)
        db.commit()
        self.assertTrue(db.execute("SELECT * FROM b").fetchall() == [*zip(values[-1:] + values)])


class Failover(unittest.TestCase):
    def test_lost_and_doubtful_transactions(self):
        work = self.enterContext(tempfile.TemporaryDirectory())
        address, peer = free_addresses(2)

        def start(*options):
            node = self.enterContext(start_kilnd(work, address, peer, *options))
            self.addCleanup(node.kill)
            with kiln.connect(f"kiln://{address}/shop", timeout=TIMEOUT) as client:
                client.create(exist_ok=True)
                client.sql("SELECT 1")
            return node

        node = start("--new")
        db, idle = (dbapi.connect(f"kiln://{address}/shop", TIMEOUT) for _ in range(2))
        idle.executescript(SCHEMA)
        db.execute("DELETE FROM t")
        node.kill()
        node.wait()
        node = start()
        for _ in range(2):
            self.assertRaisesRegex(dbapi.RetryError, "lost", db.execute, "UPDATE t SET n = 0")
        self.assertRaisesRegex(dbapi.OperationalError, "has no effect", db.commit)
        idle.executescript("DELETE FROM t WHERE id = 1")
        self.assertEqual(db.execute("SELECT n FROM t").fetchall(), [(2,), (3,)])

        # The node dies once it has the COMMIT in its socket.
        db.execute("DELETE FROM t")
        node.send_signal(signal.SIGSTOP)
        os.waitpid(node.pid, os.WUNTRACED)
        killer = threading.Thread(target=kill_when_unread, args=(node, address))
        killer.start()
        self.assertRaises(dbapi.InDoubtError, db.commit)
        killer.join()
        self.assertFalse(db.in_transaction)


def kill_when_unread(node, address):
    port = f":{int(address.split(':')[1]):04X}"
    for _ in range(TIMEOUT * 100):
        with open("/proc/net/tcp") as table:
            if any(row[1].endswith(port) and row[3] == "01" and int(row[4][9:], 16) > 1
                   for row in map(str.split, table)):
                break
        threading.Event().wait(0.01)
    node.kill()
