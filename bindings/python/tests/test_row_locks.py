# SPDX-License-Identifier: Apache-2.0
"""Row locks, on partitions and in the concurrent mode."""
import contextlib
import json
import signal
import sqlite3
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import kiln.dbapi
from kiln._orm_transactions import FOR_UPDATE, for_update
from kiln.dbapi import RetryError
from nodes import PROGRAMS, OneNode
from test_concurrent import OPTION, run, series

NOWAIT, SKIP = for_update(True, False, ()), for_update(False, True, ())
NEXT = "SELECT id FROM jobs WHERE done = 0 ORDER BY id LIMIT {}"
HOLDER = """import sys, kiln.dbapi
db = kiln.dbapi.connect(sys.argv[1], isolation_level=None)
db.execute("BEGIN"), db.execute(sys.argv[2]), print(flush=True), input()
try:
    db.execute("INSERT INTO tags(name) VALUES ('late')"), db.commit()
except kiln.dbapi.OperationalError:
    print("refused")
"""


def job(number, clause=FOR_UPDATE):
    return f"SELECT done FROM jobs WHERE id = {number}{clause}"


class Both:
    def setUp(self):
        super().setUp()
        self.url = f"kiln://{self.address}/shop{OPTION}"
        self.client = self.enterContext(kiln.connect(self.url, timeout=120))
        self.client.create(**self.layout)
        self.addCleanup(self.client.drop)
        self.client.sql("CREATE TABLE jobs(id INTEGER PRIMARY KEY, done INTEGER, team INTEGER);"
                        "CREATE TABLE teams(id INTEGER PRIMARY KEY, n INTEGER);"
                        "CREATE TABLE pairs(a TEXT, b INT, n, PRIMARY KEY (a, b)) WITHOUT ROWID;"
                        "CREATE TABLE tags(id INTEGER PRIMARY KEY, name TEXT UNIQUE, n DEFAULT 1)")
        self.client.sql(series(40) + "INSERT INTO jobs SELECT i, 0, 1 FROM c;"
                        "INSERT INTO teams VALUES (1, 0), (-2, 0)")
        self.pool = self.enterContext(ThreadPoolExecutor(8))
        self.a, self.b = self.connect(), self.connect()

    def connect(self, timeout=100):
        return self.enterContext(contextlib.closing(kiln.dbapi.connect(
            self.url, timeout, isolation_level=None, check_same_thread=False)))

    def command(self, *words):
        return subprocess.check_output([PROGRAMS + "kiln", "cluster", "transactions", self.address,
                                        *words], text=True)

    def blocked(self, db, script):
        """Start a script.  Returns its future once a transaction waits."""
        future = self.pool.submit(run, db, script)
        for _ in range(6000):
            self.listed = json.loads(self.command("--json"))
            self.assertFalse(future.done() and (future.result(), True))
            if any(row["state"] == "waiting" for row in self.listed):
                return future
            time.sleep(0.01)
        self.fail("it never waited")

    def locked(self, table="jobs"):
        """The ids of the rows that other transactions have locked."""
        with contextlib.closing(self.connect()) as db:
            free = run(db, f"BEGIN; SELECT id FROM {table}{SKIP}")
            rows = run(db, f"ROLLBACK; SELECT id FROM {table}")
            return sorted(key for key, in set(rows) - set(free))

    def together(self, count, work):
        return list(self.pool.map(work, [self.connect() for _ in range(count)]))

    def test_a_waiter_is_listed_and_then_reads_the_newest_rows(self):
        run(self.a, f"BEGIN; {job(1)}; INSERT INTO tags(name) VALUES ('child')")
        waiter = self.blocked(self.b, f"BEGIN; {job(1)}; SELECT name FROM tags")
        holder, = {row["id"] for row in self.listed if row["holds_rows"]}
        self.assertEqual({row["waits_for"] for row in self.listed}, {holder, None})
        self.a.commit()
        self.assertEqual(waiter.result(), [("child",)])
        waiter = self.blocked(self.a, f"BEGIN; {NEXT.format(2)}{FOR_UPDATE}")
        run(self.b, "UPDATE jobs SET done = 1 WHERE id = 1; COMMIT")
        self.assertEqual(waiter.result(), [(2,), (3,)])
        self.a.commit()
        self.assertEqual(self.locked(), [])

    def test_a_query_locks_the_rows_that_it_returns(self):
        self.client.sql("CREATE VIEW few AS SELECT * FROM jobs WHERE id < 3")
        join = "SELECT j.id FROM jobs AS j LEFT JOIN teams ON teams.id = team WHERE j.id = ?"
        for text, jobs, teams in [
            (f"SELECT 1 FROM jobs WHERE id % 9 = ? ORDER BY -id LIMIT 2{FOR_UPDATE}", [25, 34], []),
            (f"SELECT id AS x FROM jobs WHERE id > ? ORDER BY x LIMIT 1 OFFSET 1{NOWAIT}", [9], []),
            (f"SELECT id FROM jobs ORDER BY 1 DESC LIMIT ? - 5{SKIP}", [39, 40], []),
            (join + FOR_UPDATE, [7], [1]), (join + SKIP, [7], [1]),
            (join + for_update(False, True, ['"j"']), [7], []),
            (f"SELECT * FROM teams WHERE id < 0 * ?{FOR_UPDATE}", [], [-2]),
            (f"SELECT n, ? FROM teams WHERE id IN (SELECT team FROM jobs WHERE id = 3{FOR_UPDATE})",
             [3], []),
            (f"WITH k(i) AS (SELECT ?) SELECT 1 FROM jobs WHERE id IN k{SKIP}", [7], []),
            (f"SELECT ? FROM few{FOR_UPDATE}", [1, 2], []),
        ]:
            with self.subTest(text):
                expected = self.a.execute(text, [7]).fetchall()
                self.a.execute("BEGIN")
                self.assertEqual(self.a.execute(text, [7]).fetchall(), expected)
                found = self.locked(), self.locked("teams")
                self.a.rollback()
                self.assertEqual(found, (jobs, teams))

    def test_nowait_fails_at_once_and_the_transaction_continues(self):
        pair = f"SELECT n FROM pairs WHERE a = 'x' AND b = 1{NOWAIT}"
        run(self.a, f"INSERT INTO pairs VALUES ('x', 1, 0); BEGIN; {job(1)}; {pair}")
        run(self.b, "BEGIN; UPDATE teams SET n = 5 WHERE id = 1")
        for text in job(1, NOWAIT), pair:
            with self.assertRaisesRegex(sqlite3.OperationalError, "locked.*NOWAIT") as caught:
                run(self.b, text)
            self.assertNotIsInstance(caught.exception, RetryError)
        run(self.b, f"{job(2, NOWAIT)}; COMMIT")
        self.assertEqual(run(self.b, "SELECT max(n) FROM teams"), [(5,)])

    def test_skip_locked_passes_any_number_of_rows_but_no_subquery_does(self):
        run(self.a, f"BEGIN; {NEXT.format(30)}{FOR_UPDATE}")
        self.assertEqual(run(self.b, f"BEGIN; {NEXT.format(2)}{SKIP}"), [(31,), (32,)])
        run(self.b, f"UPDATE jobs SET done = 1 WHERE id IN ({NEXT.format(3)}{SKIP})")
        self.assertEqual(run(self.b, NEXT.format(1) + SKIP), [(34,)])
        self.assertEqual(run(self.b, "SELECT id FROM jobs j WHERE NOT EXISTS (SELECT 1 FROM jobs "
                                     f"WHERE id < j.id AND done = 0){SKIP}"), [])
        run(self.a, "UPDATE jobs SET done = 1 WHERE id = 1; COMMIT")
        self.assertEqual(run(self.b, "COMMIT; SELECT sum(done) FROM jobs"), [(4,)])

    def test_a_queue_runs_each_job_once(self):
        def work(db):
            taken = []
            while rows := run(db, f"BEGIN IMMEDIATE; {NEXT.format(1)}{clause}"):
                taken += rows[0]
                run(db, f"UPDATE jobs SET done = 1 WHERE id = {taken[-1]}; COMMIT")
            db.commit()
            return taken

        for clause in SKIP, FOR_UPDATE:
            self.assertCountEqual(sum(self.together(4, work), []), range(1, 41))
            self.client.sql("UPDATE jobs SET done = 0")

    def test_writers_wait_for_a_holder(self):
        change = "UPDATE jobs SET done = done * 2 + 2 WHERE id = 1"
        for script in change, f"BEGIN; {change}; COMMIT":
            (done,), = run(self.a, f"BEGIN; {job(1)}")
            writer = self.blocked(self.b, script)
            run(self.a, f"UPDATE jobs SET done = {done + 1} WHERE id = 1; COMMIT")
            writer.result()
        self.assertEqual(run(self.a, job(1)), [(12,)])

    def test_a_racing_duplicate_fails_at_its_statement(self):
        for number, text in enumerate(["INSERT INTO tags(name) VALUES ('{}')",
                                       "INSERT INTO teams VALUES (5{}, 0)",
                                       "INSERT INTO pairs VALUES ('a', {}, 0)"] * 2):
            run(self.a, "BEGIN;" + text.format(number))
            second = self.blocked(self.b, "BEGIN;" + text.format(number))
            self.a.execute("COMMIT" if number < 3 else "ROLLBACK")
            self.assertIsInstance(second.exception(),
                                  sqlite3.IntegrityError if number < 3 else type(None))
            self.b.commit()

    def test_upserts_and_lookups_before_an_insert_need_no_repetition(self):
        def work(db):
            for i in range(8):
                run(db, f"BEGIN; INSERT INTO tags(name) VALUES ('u{i}') "
                        "ON CONFLICT(name) DO UPDATE SET n = n + 1; COMMIT")
                rows = run(db, f"BEGIN; SELECT n FROM tags WHERE name = 'f{i}'{FOR_UPDATE}")
                run(db, f"UPDATE tags SET n = {rows[0][0] + 1} WHERE name = 'f{i}'; COMMIT" if rows
                    else f"INSERT INTO tags(name) VALUES ('f{i}'); COMMIT")

        self.together(4, work)
        self.assertEqual(run(self.a, "SELECT count(*), min(n), max(n) FROM tags"), [(16, 4, 4)])

    def test_for_update_locks_a_unique_value_that_no_row_has(self):
        self.client.sql("CREATE TABLE users(mail TEXT COLLATE NOCASE UNIQUE, n DEFAULT 1)")
        for lookup, insert in [("tags WHERE name = 'x'", "tags(name) VALUES ('x')"),
                               ("users WHERE mail = 'Ann'", "users(mail) VALUES ('aNN')"),
                               ("teams WHERE id = 7", "teams VALUES (7, 1)")]:
            query = f"BEGIN; SELECT n FROM {lookup}{FOR_UPDATE}"
            self.assertEqual(run(self.a, query), [])
            waiter = self.blocked(self.b, query)
            run(self.a, f"INSERT INTO {insert}; COMMIT")
            self.assertEqual(waiter.result(), [(1,)])
            self.b.commit()

    def test_a_wait_in_a_transaction_ends_at_the_timeout(self):
        run(self.a, f"BEGIN; {job(1)}")
        db = self.connect(0.05)
        db.execute("BEGIN")
        waiter = self.pool.submit(db.execute, job(1))
        self.assertRegex(str(waiter.exception(20)), "locked")

    def test_a_clause_that_would_lock_nothing_is_refused(self):
        for clause in (";" + FOR_UPDATE, FOR_UPDATE.lower(), " /*kiln: FOR UPDATE*/",
                       " -- kiln: FOR UPDATE", FOR_UPDATE + " /* kiln: SKIP  LOCKED */",
                       " /* kiln: NOWAIT */", FOR_UPDATE + "; /* kiln: NOWAIT */"):
            with self.subTest(clause):
                self.a.execute("BEGIN")
                self.assertRaisesRegex(sqlite3.Error, "FOR UPDATE", self.a.execute, job(1, clause))
                self.a.rollback()
        self.a.execute("BEGIN")
        for clause in " /* kiln: a remark */", " AND '/* kiln: nowait */' != ''", FOR_UPDATE + ";":
            self.assertEqual(self.a.execute(job(1, clause)).fetchall(), [(0,)])
        self.assertEqual(self.locked(), [1])

    def test_a_lookup_in_begin_immediate_only_delays_others(self):
        for db in self.a, self.b:
            run(db, "BEGIN IMMEDIATE; SELECT * FROM tags WHERE name = 'x'")
        self.assertTrue(any(row["holds_rows"] for row in json.loads(self.command("--json"))))
        run(self.a, job(1, ""))
        self.assertEqual(self.locked(), [])

    def test_a_deadlock_fails_one_side(self):
        sides = self.a, self.b, self.connect()

        def work(number):
            try:
                return run(sides[number], f"{job((number + 1) % 3 + 1)}; COMMIT")
            except RetryError as error:
                self.assertRegex(str(error), "deadlock")
                self.assertRaises(RetryError, sides[number].commit)

        for number, db in enumerate(sides):
            run(db, f"BEGIN; {job(number + 1)}")
        self.assertEqual(list(self.pool.map(work, range(3))).count(None), 1)

    def test_updates_in_opposite_orders_both_commit(self):
        change = "UPDATE jobs SET done = done + 1 WHERE id = {} RETURNING id"
        for db, number in (self.a, 1), (self.b, 2):
            run(db, "BEGIN;" + change.format(number))
        first = self.blocked(self.a, change.format(2) + "; COMMIT")
        run(self.b, change.format(1) + "; COMMIT")
        first.result()
        self.assertEqual(run(self.a, "SELECT sum(done) FROM jobs"), [(4,)])

    def test_a_close_or_a_cancel_releases_the_locks(self):
        run(self.a, f"BEGIN; {job(1)}")
        self.a.close()
        for script in "COMMIT", "UPDATE teams SET n = 1; COMMIT":
            run(self.b, f"BEGIN; {job(1)}")
            self.command("--cancel", *{row["id"] for row in json.loads(self.command("--json"))})
            run(self.connect(), f"BEGIN; {job(1)}; COMMIT")
            self.assertRaises(sqlite3.OperationalError, run, self.b, script)
            self.b.rollback()
        self.assertEqual(run(self.b, "SELECT max(n) FROM teams"), [(0,)])

    def test_a_frozen_holder_loses_its_lock_and_one_that_pauses_does_not(self):
        run(self.a, f"BEGIN; {job(2)}")
        child = self.enterContext(subprocess.Popen(
            [sys.executable, "-c", HOLDER, self.url, job(1)], text=True, stdin=subprocess.PIPE,
            stdout=subprocess.PIPE))
        self.addCleanup(child.kill)
        child.stdout.readline()
        child.send_signal(signal.SIGSTOP)
        run(self.b, f"BEGIN; {job(1)}")
        self.assertEqual(self.locked(), [1, 2])
        child.send_signal(signal.SIGCONT)
        self.assertEqual(child.communicate("\n")[0], "refused\n")
        for db in self.a, self.b:
            db.commit()

    def test_a_loop_with_a_limit_fetches_each_row_a_few_times(self):
        self.client.sql(series(400) + "INSERT INTO tags(n) SELECT printf('%.9000c', 'x') FROM c")
        run(self.a, "BEGIN")
        for _ in range(400):
            self.a.execute("DELETE FROM tags WHERE id = ?",
                           *run(self.a, "SELECT id FROM tags ORDER BY id LIMIT 1"))
        self.assertEqual(run(self.a, "COMMIT; SELECT count(*) FROM tags"), [(0,)])


class Partitions(Both, OneNode):
    layout = {"partitions": 2, "copies": 1}

    def test_a_batch_changes_no_locked_row(self):
        run(self.a, f"BEGIN; {job(1)}")
        with kiln.connect(self.url, timeout=0.3) as hasty:
            self.assertRaises(kiln.Error, hasty.delete, "jobs", 1)
        run(self.a, "UPDATE jobs SET done = 1 WHERE id = 1; COMMIT")
        self.client.delete("jobs", 1)

    def test_a_split_ends_only_a_transaction_with_for_update(self):
        run(self.a, f"BEGIN; {job(1)}; UPDATE teams SET n = 1 WHERE id = -2")
        run(self.b, "BEGIN; UPDATE jobs SET done = 1 WHERE id = 3")
        for name in "shop.0", "shop.1":
            subprocess.run([PROGRAMS + "kiln", "cluster", "split", self.address, name],
                           check=True, capture_output=True)
        self.assertRaisesRegex(RetryError, "lost its locks", self.a.commit)
        self.assertEqual(run(self.b, "COMMIT; SELECT sum(done) FROM jobs"), [(1,)])


class Replicas(Both, OneNode):
    layout = {}

    def test_a_wait_ends_at_the_timeout(self):
        run(self.a, f"BEGIN; {job(1)}")
        db = self.connect(0.05)
        for script in "UPDATE jobs SET done = 1", f"BEGIN; {job(1)}", \
                "ROLLBACK; BEGIN; DELETE FROM jobs; COMMIT":
            self.assertRaisesRegex(sqlite3.OperationalError, "locked", run, db, script)
        self.a.commit()
        self.assertEqual(run(db, "COMMIT; SELECT count(*) FROM jobs"), [(0,)])

    def test_a_transaction_that_would_copy_a_table_takes_the_writer_lock(self):
        self.client.sql(series(600) + "INSERT INTO tags(n) SELECT printf('%.9000c', 'x') FROM c")
        self.assertEqual(run(self.a, "BEGIN; INSERT INTO tags DEFAULT VALUES;"
                                     "SELECT count(*) FROM tags"), [(601,)])
        self.assertEqual([row["holds_lock"] for row in json.loads(self.command("--json"))], [True])
        self.a.commit()
