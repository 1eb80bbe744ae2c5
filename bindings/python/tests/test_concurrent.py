# SPDX-License-Identifier: Apache-2.0
"""Concurrent transactions.  What `Both` tests also holds on partitions."""
import contextlib
import os
import random
import socket
import sqlite3
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import kiln
import kiln.dbapi
from kiln.dbapi import RetryError
from nodes import PROGRAMS, OneNode
from test_partition_sql import SCHEMA, SEEDS, TABLES, outcome, statement

OPTION = "?transactions=concurrent"
TAKE = "UPDATE items SET n = n - 1 WHERE id = 1 AND n > 0"
NEXT_JOB = ("UPDATE jobs SET state = 'taken' WHERE id = "
            "(SELECT id FROM jobs WHERE state = ? ORDER BY id LIMIT 1) RETURNING id")


def run(connection, script):
    """Returns the rows of the last statement."""
    return [connection.execute(text).fetchall() for text in script.split(";")][-1]


def series(count):
    return f"WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < {count}) "


class Both:
    def setUp(self):
        super().setUp()
        self.url = f"kiln://{self.address}/shop"
        self.client = self.enterContext(kiln.connect(self.url + OPTION, timeout=120))
        self.client.create(**self.layout)
        self.addCleanup(self.client.drop)
        self.client.sql("CREATE TABLE items(id INTEGER PRIMARY KEY, n INTEGER);"
                        "CREATE TABLE jobs(id INTEGER PRIMARY KEY, state TEXT, rank INTEGER)")
        self.client.sql("INSERT INTO items VALUES (1, 100), (2, 100)")
        self.a, self.b = self.connect(), self.connect()

    def connect(self, target=None):
        return self.enterContext(contextlib.closing(kiln.dbapi.connect(
            target or self.url + OPTION, isolation_level=None, check_same_thread=False)))

    def together(self, count, work):
        with ThreadPoolExecutor(count) as pool:
            return list(pool.map(work, [self.connect() for _ in range(count)]))

    def test_open_transactions_do_not_wait_for_each_other(self):
        ways = [(self.connect(self.url), "BEGIN CONCURRENT", "COMMIT"), (self.a, "BEGIN", "END"),
                (self.b, "BEGIN IMMEDIATE", "COMMIT"), (self.connect(), "SAVEPOINT s", "RELEASE s")]
        for _ in range(2):
            keys = [run(db, f"{begin}; INSERT INTO jobs DEFAULT VALUES RETURNING id")[0]
                    for db, begin, _ in ways]
            self.assertEqual(self.client.sql("DELETE FROM jobs").changes, 0)
            for db, _, end in reversed(ways):
                db.execute(end)
            self.assertCountEqual(run(self.a, "DELETE FROM jobs RETURNING id"), keys)

    def test_write_skew_and_phantoms_are_conflicts(self):
        for script in [
            "SELECT sum(n) FROM items; UPDATE items SET n = 0 WHERE id = {}",
            "UPDATE items SET n = 0 WHERE id = {}; SELECT sum(n) FROM items",
            "UPDATE items SET n = 0 WHERE id = {} AND (SELECT min(n) FROM items) > 0",
            "SELECT count(*) FROM jobs WHERE rank > 0; INSERT INTO jobs(rank) VALUES ({})",
            "INSERT INTO jobs(rank) VALUES ({}); SELECT rank FROM jobs ORDER BY rank LIMIT 1",
            "INSERT INTO jobs(rank) SELECT {} WHERE NOT EXISTS (SELECT 1 FROM jobs)",
        ]:
            with self.subTest(script):
                self.client.sql("UPDATE items SET n = 100; DELETE FROM jobs")
                run(self.a, "BEGIN;" + script.format(1))
                run(self.b, "BEGIN;" + script.format(2))
                self.a.commit()
                self.assertRaises(RetryError, self.b.commit)
                self.assertEqual(run(self.b, "SELECT id FROM items WHERE n = 0 UNION ALL "
                                             "SELECT rank FROM jobs"), [(1,)])

    def test_a_replay_keeps_keys_times_and_random_values(self):
        run(self.a, "CREATE TABLE t(id INTEGER PRIMARY KEY, at DEFAULT (julianday('now')),"
                    "token DEFAULT (randomblob(9)), n)")
        rows = run(self.a, "BEGIN; SELECT random(), julianday('now');"
                           "INSERT INTO t(n) VALUES (random()), (rand()) RETURNING *")
        self.a.execute(TAKE + " AND (SELECT n FROM items WHERE id = 2) > 0")
        self.b.execute("UPDATE items SET n = 5 WHERE id = 2")
        time.sleep(0.002)
        self.assertEqual(run(self.a, "COMMIT; SELECT * FROM t"), rows)
        self.assertEqual(run(self.a, "SELECT n FROM items"), [(99,), (5,)])

    def test_a_broken_rule_has_its_extended_code(self):
        run(self.a, "CREATE TABLE t(id INTEGER PRIMARY KEY, email TEXT NOT NULL UNIQUE);"
                    "INSERT INTO t VALUES (1, 'a')")
        for kind, row in ("UNIQUE", "2, 'a'"), ("NOTNULL", "2, NULL"), ("PRIMARYKEY", "1, 'b'"):
            with self.assertRaises(sqlite3.IntegrityError) as raised:
                run(self.a, f"BEGIN; INSERT INTO t VALUES ({row})")
            self.assertEqual(raised.exception.sqlite_errorname, "SQLITE_CONSTRAINT_" + kind)
            self.a.rollback()

    def test_a_migration_is_a_conflict_only_if_it_changes_a_result(self):
        for later in "COMMIT", "INSERT INTO items(n) VALUES (0); COMMIT":
            run(self.a, f"BEGIN; SELECT * FROM items WHERE id = 2; {TAKE}")
            run(self.b, f"BEGIN; ALTER TABLE jobs ADD COLUMN c{len(later)}; COMMIT")
            run(self.a, later)
        run(self.a, f"BEGIN; {TAKE}")
        self.b.execute("CREATE TRIGGER no BEFORE UPDATE ON items "
                       "BEGIN SELECT RAISE(ABORT, 'no'); END")
        self.assertRaises(RetryError, self.a.commit)
        self.assertEqual(run(self.a, "SELECT sum(n) FROM items"), [(198,)])

    def test_transactions_wait_at_a_row_whose_value_they_see(self):
        def work(db):
            seen = []
            for script in [f"{TAKE} RETURNING n", f"{TAKE}; SELECT n FROM items WHERE id = 1",
                           "SELECT n FROM items WHERE id = 1 /* kiln: FOR UPDATE */;"
                           f"{TAKE} RETURNING n"] * 4:
                seen += run(db, f"BEGIN IMMEDIATE; {script}")[0]
                db.commit()
            return seen

        self.assertCountEqual(sum(self.together(4, work), []), range(52, 100))

    def test_the_first_rows_of_an_order_are_those_of_a_directory(self):
        rng, theirs = random.Random(1), self.connect("directory")
        run(theirs, "CREATE TABLE jobs(id INTEGER PRIMARY KEY, state TEXT, rank INTEGER)")
        for db in self.a, theirs:
            run(db, series(300) + "INSERT INTO jobs SELECT i, 's' || (i % 3), "
                                  "nullif(i * 7 % 11, 0) FROM c")
        for _ in range(60):
            query = "SELECT id FROM jobs {} ORDER BY {} LIMIT {}".format(*map(rng.choice, [
                ["", "WHERE state = 's1'", "WHERE id % 97 = 0", "WHERE state LIKE '%2'"],
                ["id", "id DESC", "rank, id", "rank DESC, id", "state, rank, id DESC"],
                ["1", "3", "2 OFFSET 5"]]))
            change = rng.choice(["DELETE FROM jobs", "UPDATE jobs SET rank = 5, state = 'x'"])
            script = "BEGIN;" + f"{change} WHERE id IN ({query});" * 3 + query
            self.assertEqual(run(self.a, script), run(theirs, script), script)
            self.a.rollback()
            theirs.rollback()

    def test_taking_a_job_does_not_fetch_the_queue(self):
        self.client.sql(series(50) + "INSERT INTO jobs(state) SELECT 'new' FROM c")
        self.a.execute("BEGIN")
        # With RETURNING, the statement would pin a snapshot for the later reads.
        self.assertEqual(self.a.execute(NEXT_JOB.partition("RETURNING")[0], ["new"]).rowcount, 1)
        run(self.b, "UPDATE jobs SET rank = 1 WHERE id = 50")
        # On partitions, a row that had been fetched would be the old one.
        self.assertEqual(run(self.a, "SELECT rank FROM jobs WHERE id = 50" if self.layout else
                             "SELECT 1"), [(1,)])
        self.a.commit()


class Partitions(Both, OneNode):
    layout = {"partitions": 2, "copies": 1}

    def requests(self):
        with socket.create_connection(self.address.split(":")) as node, node.makefile() as lines:
            node.sendall(b"INFO stats\r\n")
            return next(int(line.split(":")[1]) for line in lines if "total_commands_p" in line)

    def test_a_key_costs_few_requests_with_many_new_connections(self):
        before = self.requests()
        self.together(16, lambda db: run(db, "INSERT INTO jobs DEFAULT VALUES;" * 8))
        self.assertLess((self.requests() - before) / 16 / 8, 5)


class Replicas(Both, OneNode):
    layout = {}

    def test_random_statements_behave_as_on_a_directory(self):
        """The other writer makes the commit check its reads, or replay."""
        for seed in SEEDS:
            rng, theirs = random.Random(seed), self.connect(f"directory{seed}")
            for db in self.a, theirs:
                db.executescript("BEGIN; DROP VIEW IF EXISTS buyers;"
                                 + "".join(f"DROP TABLE IF EXISTS {name};" for name in TABLES)
                                 + SCHEMA + f"COMMIT; PRAGMA foreign_keys = {seed % 2}")
            for number in range(600):
                text, values = statement(rng)
                steps = [text] + [f"SELECT * FROM {name}" for name in TABLES if number % 20 == 0]
                if not theirs.in_transaction and rng.random() < 0.8:
                    run(theirs, "BEGIN")
                    run(self.a, "BEGIN; UPDATE items SET n = n + 1 WHERE id = 1")
                    run(self.b, f"UPDATE items SET n = n + 1 WHERE id = {rng.choice([1, 2])}")
                for step in steps:
                    self.assertEqual(outcome(self.a, step, values), outcome(theirs, step, values),
                                     (seed, number, step, values))
            self.a.rollback()

    def test_what_partitions_refuse_works(self):
        theirs = self.connect("directory")
        for number, script in enumerate([
            "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, a, b AS (a * 2), d DOCUMENT);"
            "CREATE UNIQUE INDEX u ON t(lower(a)) WHERE a != 5;"
            "CREATE TABLE w(k TEXT PRIMARY KEY, v) WITHOUT ROWID; INSERT INTO t(a) VALUES ('x')",
            "INSERT INTO t(a) VALUES (5), (5) RETURNING *; INSERT INTO t(id, a) VALUES (-1, 'X')",
            "INSERT INTO t(id, a) VALUES (0, 0), (40, 4); DELETE FROM t WHERE id = 40",
            "INSERT INTO t(a, d) VALUES (6, '{\"new\": [1]}'); SELECT id FROM t WHERE \"d.new\"",
            "UPDATE t SET id = id + 50, a = a + 1 WHERE b = 12; SELECT last_insert_rowid()",
            "INSERT INTO t(a) VALUES (8); SELECT * FROM sqlite_sequence",
            "INSERT INTO w VALUES ('a', 1); PRAGMA table_info(w); PRAGMA user_version = 3",
            "REPLACE INTO w VALUES ('a', 2); SAVEPOINT s; DELETE FROM w; DROP INDEX u;"
            "ROLLBACK TO s",
            "UPDATE w SET v = 3; CREATE TABLE c AS SELECT * FROM w; SELECT * FROM c",
            "UPDATE sqlite_sequence SET seq = 900; INSERT INTO t(a) VALUES (9)",
        ]):
            for text in (f"BEGIN CONCURRENT; {script}; COMMIT; SELECT * FROM t; SELECT * FROM w;"
                         "SELECT * FROM sqlite_sequence").split(";"):
                self.assertEqual(outcome(self.a, text, ()), outcome(theirs, text, ()),
                                 (number, text))

    def test_every_other_writer_causes_a_conflict(self):
        def expire():
            self.client.sql("UPDATE items SET due = '2001-01-01' WHERE id = 2")
            for _ in range(3000):
                if not run(self.b, "SELECT 1 FROM items WHERE id = 2"):
                    break
                time.sleep(0.01)

        self.client.sql("ALTER TABLE items ADD COLUMN due DATETIME; CREATE INDEX d ON items(due)")
        self.client.transact(kiln.Batch().expire("items", "due"))
        for write in [lambda: run(self.b, "BEGIN EXCLUSIVE; UPDATE items SET n = 7; COMMIT"),
                      lambda: self.client.add("items", {"n": 1}), expire,
                      lambda: subprocess.run([PROGRAMS + "kiln", "sql", self.url + OPTION,
                                              "BEGIN CONCURRENT; DELETE FROM items; COMMIT"],
                                             check=True, capture_output=True)]:
            run(self.a, "BEGIN; INSERT INTO jobs(rank) SELECT sum(n) FROM items RETURNING rank")
            write()
            self.assertRaises(RetryError, self.a.commit)

    def test_writes_continue_while_an_index_is_built(self):
        self.client.sql(series(50000) + "INSERT INTO jobs(rank) SELECT i * 7919 % 50021 FROM c")
        with socket.create_connection(self.address.split(":")) as node:
            node.sendall(b"KILN.TXN shop BUILDUNIQUE jobs ranks rank\r\n")
            self.assertIn(b"OK", node.recv(99))
        run(self.a, "BEGIN; UPDATE jobs SET rank = -rank WHERE id = 1; COMMIT;" * 3)
        self.assertEqual(run(self.a, "SELECT id FROM jobs WHERE rank < 0"), [(1,)])

    def test_containers_that_sql_has_not_defined(self):
        self.client.sql("ALTER TABLE items ADD tags TEXT ARRAY")
        self.client.add("items", {"n": 1, "tags": ["x"]})
        self.client.transact(kiln.Batch().define_container("loose").add("loose", {"a": 1}))
        for db in self.a, self.b:
            run(db, "BEGIN; INSERT INTO loose VALUES (2); UPDATE items SET n = n + 1")
        self.client.add("loose", {"a": 3})
        self.b.commit()
        self.assertEqual(run(self.a, "COMMIT; SELECT a FROM loose"), [(1,), (2,), (2,), (3,)])
        self.assertEqual(self.client.get("items", 3), {"id": 3, "n": 3, "tags": ["x"]})

    def test_a_commit_that_times_out_can_be_repeated(self):
        db = self.enterContext(contextlib.closing(kiln.dbapi.connect(self.url + OPTION, 0.05)))
        db.execute(TAKE)
        run(self.b, f"BEGIN EXCLUSIVE; {TAKE}")
        self.assertRaisesRegex(sqlite3.OperationalError, "locked", db.commit)
        self.b.commit()
        self.assertTrue(db.in_transaction)
        self.assertEqual(run(db, "COMMIT; SELECT n FROM items"), [(98,), (100,)])

    def test_a_key_below_one_takes_no_id_of_another_row(self):
        self.assertEqual(run(self.a, "INSERT INTO items VALUES (0, 0), (-1, 0); BEGIN;"
                                     "REPLACE INTO items VALUES (0, 1); SELECT sum(n) FROM items"),
                         [(201,)])
        self.a.commit()

    def test_a_unique_value_moves_to_an_earlier_row(self):
        run(self.a, "UPDATE items SET n = id; CREATE UNIQUE INDEX u ON items(n); BEGIN;"
                    "DELETE FROM items WHERE id = 2; UPDATE items SET n = 2; COMMIT")
        self.assertEqual(run(self.a, "SELECT * FROM items WHERE n = 2"), [(1, 2)])

    def test_a_feed_gets_every_change_in_its_order(self):
        run(self.a, "CREATE TABLE f(id INTEGER PRIMARY KEY, CONSTRAINT change_feed)")
        with self.client.watch("f", wait=0) as watcher:
            run(self.a, "BEGIN; INSERT INTO f VALUES (2), (1); DELETE FROM f WHERE id = 2; COMMIT")
            self.assertEqual([change.id for change in watcher], [2, 1, 2])

    def test_a_feed_and_a_query_without_an_order_do_not_conflict(self):
        run(self.a, "CREATE TABLE f(id INTEGER PRIMARY KEY, a INT, b INT, CONSTRAINT change_feed);"
                    "CREATE INDEX by_a ON f(a); INSERT INTO f WITH RECURSIVE n(i) AS"
                    " (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000) SELECT i, -i, 0 FROM n")
        for count in 5, 100, 1000:
            rows = run(self.a, "BEGIN; UPDATE f SET b = b + 1 WHERE id = 1;"
                               f"SELECT * FROM f WHERE a >= -{count}")
            self.assertEqual(len(rows), count)
            self.a.commit()
        run(self.a, "BEGIN; UPDATE f SET b = 0 WHERE id = 1;"
                    "SELECT id FROM f WHERE id < 4 ORDER BY a")
        run(self.b, "UPDATE f SET a = -9 WHERE id = 2")
        self.assertRaises(kiln.dbapi.RetryError, self.a.commit)

    def test_a_feed_and_a_limit_without_an_order_do_not_conflict(self):
        run(self.a, "CREATE TABLE f(id INTEGER PRIMARY KEY, a INT, b INT, CONSTRAINT change_feed);"
                    "CREATE INDEX by_a ON f(a); INSERT INTO f WITH RECURSIVE n(i) AS"
                    " (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000) SELECT i, -i, 0 FROM n")
        taken = []
        for count in 5, 100, 1000, 4000:
            taken += run(self.a, "BEGIN; UPDATE f SET b = 1 WHERE id IN (SELECT id FROM f"
                                 f" WHERE a >= -{count} AND b = 0 LIMIT 1) RETURNING id")
            self.a.commit()
        self.assertCountEqual(run(self.a, "SELECT id FROM f WHERE b = 1"), taken)

    def test_a_feed_gets_each_change_that_was_not_undone(self):
        run(self.a, "CREATE TABLE f(id INTEGER PRIMARY KEY, a UNIQUE, CONSTRAINT change_feed)")
        histories = []
        for mode in "EXCLUSIVE", "CONCURRENT":
            with self.client.watch("f", wait=0) as watcher:
                run(self.a, f"BEGIN {mode}; INSERT INTO f VALUES (2, 'x'), (1, 'y');"
                            "UPDATE f SET a = 'z' WHERE id = 2; SAVEPOINT s; DELETE FROM f;"
                            "ROLLBACK TO s; INSERT OR IGNORE INTO f VALUES (3, 'y');"
                            "UPDATE f SET id = 7 WHERE id = 1; REPLACE INTO f VALUES (8, 'z')")
                self.assertRaises(kiln.dbapi.IntegrityError, run, self.a, "UPDATE f SET a = 1")
                run(self.a, "DELETE FROM f WHERE id = 8; DELETE FROM f WHERE id = 7; COMMIT")
                histories.append([(change.op, change.id, change.value) for change in watcher])
        self.assertEqual(len(histories[0]), 9)
        self.assertEqual(histories[1], histories[0])

    def test_other_writers_avoid_a_generated_key(self):
        run(self.a, "BEGIN; INSERT INTO jobs DEFAULT VALUES")
        run(self.connect(self.url), "INSERT INTO jobs DEFAULT VALUES")
        self.client.add("jobs", {"rank": 1})
        subprocess.run([PROGRAMS + "kiln", "sql", self.url, "INSERT INTO jobs DEFAULT VALUES"],
                       check=True, capture_output=True)
        run(self.a, "INSERT INTO jobs DEFAULT VALUES; COMMIT")
        (key,), = run(self.a, "BEGIN; REPLACE INTO jobs DEFAULT VALUES RETURNING id")
        run(self.b, f"INSERT INTO jobs(id) VALUES ({key})")
        self.assertRaises(RetryError, self.a.commit)
        self.assertEqual(run(self.a, "DELETE FROM jobs; INSERT INTO jobs DEFAULT VALUES "
                                     "RETURNING id"), [(1,)])

    def test_reads_have_one_snapshot_and_a_failure_lasts_until_the_rollback(self):
        for later in TAKE, "DROP TABLE jobs":
            before = run(self.a, "BEGIN; SELECT n FROM items")
            run(self.b, TAKE)
            self.assertEqual(run(self.a, "SELECT n FROM items"), before)
            for text in later, "INSERT INTO jobs DEFAULT VALUES", "COMMIT":
                self.assertRaises(RetryError, self.a.execute, text)
            self.assertFalse(self.a.in_transaction)
        self.assertEqual(run(self.a, "SELECT * FROM jobs"), [])

    def test_a_transaction_past_the_limit_takes_the_writer_lock(self):
        run(self.a, f"BEGIN; {TAKE};" + series(300) + "REPLACE INTO jobs(id, state) "
                                                      "SELECT 1, hex(zeroblob(500000)) FROM c")
        self.assertEqual(run(self.a, "SELECT n, length(state) FROM items JOIN jobs USING (id)"),
                         [(99, 1000000)])
        self.assertEqual(run(self.a, f"ROLLBACK; BEGIN; {TAKE}; SELECT zeroblob(600000)"),
                         [(bytes(600000),)])

    def test_a_directory_accepts_both_ways_to_ask(self):
        run(self.connect("plain" + OPTION), "BEGIN CONCURRENT; CREATE TABLE t(a); COMMIT")
        with kiln.connect("plain" + OPTION) as client:
            client.sql("INSERT INTO t VALUES (1)")
        self.assertEqual(os.listdir(), ["plain"])
        self.assertRaisesRegex(kiln.Error, "only option", kiln.connect, self.url + "?x=y")
        self.assertRaisesRegex(sqlite3.Error, "use concurrent", self.connect,
                               self.url + "?transactions=x")
