# SPDX-License-Identifier: Apache-2.0
"""SQL that writes to a partitioned database.  SQLite or a directory gives the expected results."""
import contextlib
import os
import random
import select
import socket
import socketserver
import sqlite3
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import kiln
import kiln.dbapi
from kiln import Batch
from nodes import OneNode
from test_across import PROGRAMS, command

SEEDS = range(40 if os.environ.get("KILN_TEST_LONG") else 2)
SCHEMA = """
CREATE TABLE users(id INTEGER PRIMARY KEY, email TEXT UNIQUE COLLATE NOCASE,
                   age INTEGER NOT NULL DEFAULT 7 CHECK (age < 60), note);
CREATE TABLE stock(sku TEXT PRIMARY KEY NOT NULL, n INTEGER CHECK (n >= 0), price REAL);
CREATE TABLE orders(id INTEGER PRIMARY KEY,
                    who INTEGER CONSTRAINT partition_key NOT NULL
                        REFERENCES users ON DELETE CASCADE ON UPDATE CASCADE,
                    sku TEXT REFERENCES stock DEFERRABLE INITIALLY DEFERRED, UNIQUE (who, sku));
CREATE TABLE log(what TEXT, amount NUMERIC);
CREATE INDEX by_age ON users(age DESC);
CREATE INDEX unnoted ON users(email) WHERE note IS NULL;
CREATE VIEW buyers AS SELECT email, sku FROM users JOIN orders ON who = users.id;
CREATE TRIGGER logged AFTER UPDATE OF n ON stock BEGIN INSERT INTO log VALUES (new.sku, new.n); END;
"""
STATEMENTS = [
    "INSERT {or} INTO users VALUES (:id, :email, :n, :any) RETURNING *",
    "INSERT {or} INTO users(id, email) VALUES (:id, :email), (:other, NULL)",
    "INSERT INTO users(id, email) VALUES (:id, :email) ON CONFLICT(email) DO UPDATE "
    "SET age = age + 1 RETURNING id, age",
    "INSERT INTO users(id) SELECT id + 9 FROM users WHERE age = :n AND id < 9",
    "UPDATE {or} users SET email = :email WHERE id = :id",
    "UPDATE users SET id = :other WHERE id = :id",
    "UPDATE users SET age = age + :n WHERE age < :n OR note IS NULL",
    "UPDATE users SET note = (SELECT count(*) FROM orders WHERE who = users.id) WHERE id > :id",
    "DELETE FROM users WHERE email = :email RETURNING id",
    "DELETE FROM users WHERE id IN (:id, :other) AND note IS NOT NULL",
    "INSERT {or} INTO stock VALUES (:sku, :n, 1e999)",
    "INSERT INTO stock VALUES (:sku, :n, :n) ON CONFLICT DO UPDATE SET n = n + excluded.n",
    "UPDATE stock SET n = n - :n WHERE sku = :sku RETURNING n, price + 0.5",
    "UPDATE stock SET sku = :sku WHERE sku = 's' || :id",
    "UPDATE stock SET price = age FROM users WHERE id = :id AND n > age",
    "DELETE FROM stock WHERE n < :n AND sku NOT IN (SELECT sku FROM orders)",
    "INSERT {or} INTO orders VALUES (:other, :id, :sku)",
    "INSERT {or} INTO orders SELECT :n, id, :sku FROM users WHERE id >= :id ORDER BY id LIMIT 1",
    "UPDATE orders SET who = :id WHERE id = :other",
    "DELETE FROM orders WHERE who = :id AND sku > :sku",
    "DELETE FROM log WHERE amount > :n OR what LIKE :sku",
    "SELECT * FROM users WHERE id = :id",
    "SELECT * FROM users WHERE note = :any OR email = upper(:email) ORDER BY +id",
    "SELECT id FROM users WHERE note IS NULL AND email > :email",
    "SELECT * FROM buyers WHERE sku >= :sku",
    "SELECT count(*), sum(n), max(sku) FROM stock",
    "SELECT sku, count(id) FROM stock LEFT JOIN orders USING (sku) GROUP BY 1",
]
CONTROLS = ["BEGIN", "BEGIN", "COMMIT", "COMMIT", "COMMIT", "ROLLBACK", "SAVEPOINT a",
            "SAVEPOINT b", "RELEASE a", "RELEASE b", "ROLLBACK TO a", "ROLLBACK TO b"]
TABLES = "users", "stock", "orders", "log"


def statement(rng):
    if rng.random() < 0.15:
        return rng.choice(CONTROLS), {}
    action = rng.choice(["", "", "", "OR IGNORE", "OR REPLACE", "OR FAIL", "OR ROLLBACK"])
    return rng.choice(STATEMENTS).format(**{"or": action}), {
        "id": rng.randrange(-2, 12), "other": rng.randrange(-2, 12), "n": rng.randrange(20),
        "email": rng.choice("abcdefghABCD") + "@x", "sku": f"s{rng.randrange(8)}",
        "any": rng.choice([None, 1, 1.0, 2.5, "1", b"\0\xff", ""])}


def outcome(connection, text, values):
    try:
        cursor = connection.execute(text, values)
        result = sorted(map(repr, cursor)), cursor.rowcount
    except sqlite3.Error as error:
        result = type(error), str(error).split(" (")[0].split(":")[0]
    return result, connection.in_transaction


class Relay(socketserver.BaseRequestHandler):
    """Connects a client to server.node.  In replies, it replaces server.swap[0] with [1]."""

    def handle(self):
        with socket.create_connection(self.server.node) as node, contextlib.suppress(OSError):
            while data := (source := select.select([node, self.request], [], [])[0][0]).recv(65536):
                if source is node:
                    self.request.sendall(data.replace(*self.server.swap))
                else:
                    node.sendall(data)


class PartitionSql(OneNode):
    def setUp(self):
        super().setUp()
        self.url = f"kiln://{self.address}/shop"
        self.client = self.database(self.url, 4)

    def connect(self, url=None):
        return self.enterContext(contextlib.closing(
            kiln.dbapi.connect(url or self.url, isolation_level=None)))

    def rows(self, text, *values):
        return [tuple(row) for row in self.client.sql(text, values)]

    def kiln(self, *words, text=None):
        done = subprocess.run([PROGRAMS + "kiln", *words], input=text, text=True, timeout=120,
                              errors="replace", stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.returncode, done.stdout

    def split(self, name):
        status, output = self.kiln("cluster", "split", self.address, name)
        self.assertEqual(status, 0, output)

    def conflicts(self, connection, text):
        with self.assertRaisesRegex(sqlite3.OperationalError, "conflicts with another") as caught:
            connection.execute(text)
        self.assertEqual(caught.exception.sqlite_errorcode & 0xFF, sqlite3.SQLITE_BUSY)

    def test_random_statements_behave_as_in_sqlite(self):
        for seed in SEEDS:
            rng, ours = random.Random(seed), self.connect()
            # SQLite can count a deferred violation of a row that a failed statement did not store.
            theirs = self.connect(f"directory{seed}") if seed % 2 else self.enterContext(
                contextlib.closing(sqlite3.connect(":memory:", isolation_level=None)))
            for each in ours, theirs:
                each.executescript("BEGIN; DROP VIEW IF EXISTS buyers;"
                                   + "".join(f"DROP TABLE IF EXISTS {name};" for name in TABLES)
                                   + SCHEMA + f"COMMIT; PRAGMA foreign_keys = {seed % 2}")
            for number in range(500 if len(SEEDS) > 2 else 200):
                text, values = statement(rng)
                steps = [text] + [f"SELECT * FROM {name}" for name in TABLES if number % 50 == 49]
                for step in steps:
                    self.assertEqual(outcome(ours, step, values), outcome(theirs, step, values),
                                     (seed, number, step, values))
            for each in ours, theirs:
                each.rollback()
            for name in TABLES:
                self.assertCountEqual(self.rows(f"SELECT * FROM {name}"),
                                      theirs.execute(f"SELECT * FROM {name}").fetchall())

    def test_a_client_gets_what_a_directory_gives(self):
        directory = self.enterContext(kiln.connect("directory"))
        directory.create()

        def result(client, text):
            try:
                rows = client.sql(text)
                return [tuple(row) for row in rows], rows.columns, rows.changes, rows.last_id
            except kiln.Error as error:
                return type(error), str(error)

        for client in self.client, directory:
            client.transact(Batch().define_container("loose"))
            client.transact(Batch().put("loose", 1, {"a": 1, "tags": ["x"], "g": {"h": None}}))
        for text in [
            SCHEMA, "CREATE TABLE users(x)", "CREATE TABLE IF NOT EXISTS users(x)",
            "INSERT INTO users(email) VALUES ('a'), ('b'), ('c') RETURNING id, age",
            "INSERT INTO users(id) VALUES (100)", "INSERT INTO users(note) VALUES (x'00')",
            "INSERT INTO users(id) VALUES (2)", "INSERT INTO users(id, email) VALUES (9, 'A')",
            "INSERT INTO users(id, age) VALUES (9, 'old')", "INSERT INTO users(nope) VALUES (1)",
            "INSERT INTO users(id, age) VALUES (9, NULL)", "UPDATE users SET age = 99",
            "INSERT INTO users(id) VALUES (2); DELETE FROM users WHERE id = 2",
            "INSERT INTO users(id) VALUES (8); UPDATE users SET age = 1 WHERE id = 8; SELECT nope",
            "INSERT INTO users(id) VALUES (8); SELECT count(*) FROM users",
            "PRAGMA foreign_keys = ON; INSERT INTO orders VALUES (1, 1, 'none')",
            "INSERT INTO orders VALUES (1, 77, 'none'), (2, 1, 'tea')", "SELECT * FROM buyers",
            "ALTER TABLE users ADD COLUMN city TEXT", "UPDATE users SET city = 'Oslo' WHERE id < 3",
            "ALTER TABLE log ADD COLUMN at INSTANT NOT NULL DEFAULT '2024-03-01'",
            "INSERT INTO log(what) VALUES ('x') RETURNING rowid, *",
            "CREATE UNIQUE INDEX one ON users(city, id)", "DROP INDEX by_age", "DROP INDEX by_age",
            "CREATE TABLE docs(id INTEGER PRIMARY KEY, d DOCUMENT, t TEXT ARRAY, j JSON, "
            "b BOOLEAN)",
            """INSERT INTO docs VALUES (1, '{"k":[1],"l":null}', '["a"]', '{"p":5}', 'true')""",
            """INSERT INTO docs(id, t) VALUES (1, '[]')""",
            "INSERT INTO users(id, email) VALUES (9, 'a'); DELETE FROM users WHERE id = 1",
            "UPDATE users SET email = 'x' WHERE id = 1; UPDATE users SET email = 'a' WHERE id = 2;"
            "UPDATE users SET email = 'b' WHERE id = 1",
            "UPDATE docs SET d = json_set(d, '$.m', 'new'), b = 0", 'SELECT *, "j.p" FROM docs',
            "UPDATE loose SET a = a + 1 RETURNING *", "INSERT INTO loose(a) VALUES (5)",
            "SELECT * FROM loose ORDER BY a", "SELECT * FROM users ORDER BY id",
            "SELECT type, name, sql FROM sqlite_master ORDER BY 2", "DROP TABLE orders",
            "DELETE FROM orders", "DELETE FROM users",
        ]:
            self.assertEqual(result(self.client, text), result(directory, text), text)

    def test_an_empty_array_may_be_older_than_its_field(self):
        directory = self.enterContext(kiln.connect("directory"))
        directory.create()
        for client in directory, self.client:
            def rows(text):
                return [tuple(row) for row in client.sql(text)]

            client.transact(Batch().define_container("t"))
            client.put("t", 1, {"n": 1, "tags": []})
            client.put("t", 2, {"n": 2, "text": "x" * 100000, "tags": []})  # read by its fields
            client.put("t", 3, {"n": 3, "tags": []})
            client.put("t", 4, {"n": 4, "tags": []})
            client.put("t", 5, {"n": 5, "tags": ["x"]})
            self.assertEqual(rows("SELECT tags FROM t ORDER BY n"), [("[]",)] * 4 + [('["x"]',)])
            self.assertEqual(rows("UPDATE t SET n = n + 0 WHERE n = 1 RETURNING tags"), [("[]",)])
            client.sql("UPDATE t SET tags = NULL WHERE n = 3")
            client.sql("UPDATE t SET tags = '[null]' WHERE n = 4")
            self.assertEqual(rows("SELECT n FROM t WHERE tags IS NULL"), [(3,)])
            self.assertEqual([dict(client.get("t", id)) for id in (1, 3, 4)],
                             [{"n": 1, "tags": []}, {"n": 3}, {"n": 4, "tags": [None]}])

    def test_a_key_is_its_record_id_and_finds_one_partition(self):
        self.client.sql(SCHEMA)
        self.client.sql("INSERT INTO users(id, email) VALUES (17, 'a'), (0, 'b'), (-5, 'c')")
        self.client.transact(Batch().increment("users", 17, "age", 1))
        self.assertEqual(self.rows("SELECT id, age FROM users WHERE id IN (17, 0, -5) ORDER BY id"),
                         [(-5, 7), (0, 7), (17, 8)])
        for table, condition in ("users", "id = -5"), ("stock", "sku = 'a'"), ("orders", "who = 1"):
            plan = self.rows(f"EXPLAIN QUERY PLAN SELECT * FROM {table} WHERE {condition}")
            self.assertIn("in 1 of 4 partitions", plan[0][3])
        for batch in (Batch().put("users", 9, {"id": 10}), Batch().patch("users", 17, {"id": 18}),
                      Batch().increment("users", 17, "id", 4)):
            with self.assertRaisesRegex(kiln.ConstraintError, "equal the record's id|refers to it"):
                self.client.transact(batch)
        with self.assertRaisesRegex(kiln.ConstraintError, "needs its INTEGER PRIMARY KEY"):
            self.client.add("orders", {"who": 17})
        with self.assertRaisesRegex(kiln.ConstraintError, "has a foreign key"):
            self.client.add("orders", {"id": 5, "who": 17})

    def test_a_random_limit_gives_the_first_rows(self):
        db = self.connect()
        db.execute("CREATE TABLE t(n INTEGER)")
        db.executemany("INSERT INTO t VALUES (?)", [(n,) for n in range(100)])
        for is_many in ("random() > 0", "rand() < 0.5", "uuidv4() < '8'",
                        "substr(uuidv7(), 32) < '8'"):
            for _ in range(30):
                rows = db.execute(f"SELECT n FROM t ORDER BY n LIMIT 1 + 49 * ({is_many})")
                self.assertIn([n for n, in rows], ([0], list(range(50))), is_many)

    def test_a_random_operand_is_drawn_as_often_as_in_sqlite(self):
        draw = "1 + abs(random() % 20)"
        with kiln.connect("directory") as directory:
            directory.create()
            for client in self.client, directory:
                client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, u INTEGER UNIQUE, k INTEGER, "
                           "sku TEXT UNIQUE, n INTEGER, word TEXT); CREATE INDEX by_k ON t(k);"
                           f"CREATE VIEW one AS SELECT * FROM t WHERE k = {draw}")
                client.sql("INSERT INTO t VALUES " + ", ".join(
                    f"({n}, {n}, {n}, 's{n}', 0, '0')" for n in range(1, 21)))

                def counts(text):
                    return {len(list(client.sql(text))) for _ in range(12)}

                for text in [f"SELECT * FROM t WHERE {where}" for where in (
                        f"id = {draw}", f"{draw} = t.id", f"rowid = {draw}", f"u = {draw}",
                        f"k = {draw} AND n = 0", "id = CASE WHEN random() > 0 THEN 1 ELSE 2 END",
                        f"sku = (SELECT 's' || ({draw}))",
                        '"t"."sku" IN (SELECT U0."sku" FROM "t" U0 ORDER BY random() LIMIT 1)',
                        f"sku = 's' || 1 AND {draw} > 0", "sku = upper('s') OR id = 1 "
                        "ORDER BY sku = random()", f"id IN (SELECT id FROM t WHERE id = {draw})")
                ] + ["SELECT * FROM one", f"UPDATE t SET n = 0 WHERE id = {draw} RETURNING id",
                     f"SELECT * FROM (SELECT {draw} AS r FROM t WHERE id = 1) JOIN t ON id = r",
                     "SELECT * FROM t a CROSS JOIN t b ON b.id = (SELECT id FROM t WHERE n = a.n "
                     "ORDER BY random() LIMIT 1) WHERE a.id = 1"]:
                    self.assertEqual(counts(text), {1}, text)
                for where in "n = random() & 1", "word = '' || (random() & 1)":
                    self.assertTrue(counts(f"SELECT * FROM t WHERE {where}") - {0, 20}, where)
                    self.assertGreater(max(counts(f"SELECT * FROM t WHERE {where}")), 7, where)
                self.assertEqual(counts("SELECT * FROM t WHERE k < 'a' || random()"), {20})
                for where in (f"sku = 's' || ({draw})", f"id IN ({draw}, {draw})",
                              "sku BETWEEN 's' AND 's' || random()"):
                    for verb in "SELECT *", "DELETE":
                        with self.assertRaisesRegex(kiln.Error, "with a random value.*SELECT"):
                            list(client.sql(f"{verb} FROM t WHERE {where}"))
        db = self.connect()
        for _ in range(12):
            self.assertEqual(len(db.execute("SELECT * FROM t WHERE id = 1 + "
                                            "CAST(rand() * 20 AS INTEGER)").fetchall()), 1)

    def test_a_trigger_does_not_draw_once_for_all_rows(self):
        db = self.connect()
        db.executescript("CREATE TABLE t(a TEXT COLLATE NOCASE); CREATE TABLE log(n INTEGER)")
        for call in "random", "rand", "uuidv4", "uuidv7", '"random"':
            with self.assertRaisesRegex(sqlite3.Error, "add COLLATE after it"):
                db.executescript("DROP TRIGGER IF EXISTS drawn; CREATE TRIGGER drawn AFTER INSERT "
                                 f"ON t BEGIN UPDATE log SET n = abs(new.a = {call}()); END")
                db.execute("INSERT INTO t VALUES ('a')")
            db.rollback()

    def test_forked_workers_get_different_random_values(self):
        def draw(target, text):
            if target == "extension":
                with contextlib.closing(sqlite3.connect(":memory:")) as native:
                    native.enable_load_extension(True)
                    native.load_extension(PROGRAMS + "../lib/kiln_sqlite")
                    native.execute("SELECT kiln_attach('directory')")
                    return native.execute(text).fetchall()[0][0]
            with kiln.connect(target) as client:
                return next(client.sql(text))[0]

        with kiln.connect("directory") as directory:
            directory.create()
            for client in self.client, directory:
                client.sql("CREATE TABLE t(n INTEGER)")
        reads, writes = "SELECT random()", "INSERT INTO t VALUES (random()) RETURNING n"
        for case in (("directory", reads), ("extension", reads), (self.url, reads),
                     (self.url, writes)):
            values = {draw(*case)}
            for _ in range(2):
                reader, writer = os.pipe()
                if (child := os.fork()) == 0:
                    try:
                        os.write(writer, b"%d" % draw(*case))
                    finally:
                        os._exit(0)
                os.close(writer)
                with open(reader) as pipe:
                    values.add(int(pipe.read()))
                os.waitpid(child, 0)
            with self.subTest(case):
                self.assertEqual(len(values), 3)

    def test_new_keys_are_unique(self):
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, n);"
                        "CREATE TABLE k(name TEXT PRIMARY KEY, n)")

        def insert(number):
            with contextlib.closing(kiln.dbapi.connect(self.url, isolation_level=None)) as each:
                return [(each.execute("INSERT INTO t(n) VALUES (?)", [n]).lastrowid,
                         each.execute("INSERT INTO k VALUES (?, ?)", [str(n), n]).lastrowid, n)
                        for n in range(20 * number, 20 * number + 20)]

        with ThreadPoolExecutor(4) as pool:
            expected = sum(pool.map(insert, range(4)), [])
        self.assertCountEqual(self.rows("SELECT id, k.rowid, n FROM t JOIN k USING (n)"), expected)
        first = self.client.sql("INSERT INTO t(n) VALUES (0)").last_id
        self.connect().executemany("INSERT INTO t VALUES (?, 0)", [[first + n] for n in (1, 2, 3)])
        self.assertGreater(self.client.sql("INSERT INTO t(n) VALUES (0)").last_id, first + 3)

    def test_a_commit_fails_if_its_reads_have_changed(self):
        self.client.sql(SCHEMA)
        ours = self.connect()
        for read, change, conflicts in [
            ("SELECT age FROM users WHERE id = 1", "UPDATE users SET age = 9 WHERE id = 1", True),
            ("SELECT age FROM users WHERE id = 1", "UPDATE users SET age = 9 WHERE id = 5", False),
            ("SELECT 1 FROM users WHERE id = 3", "INSERT INTO users(id) VALUES (3)", True),
            ("SELECT 1 FROM users WHERE email = 'a'", "DELETE FROM users WHERE id = 1", True),
            ("SELECT 1 FROM users WHERE age > 20", "INSERT INTO users(age) VALUES (30)", True),
            ("SELECT 1 FROM users WHERE age > 20", "INSERT INTO users(age) VALUES (10)", False),
            ("SELECT 1 FROM orders WHERE who = 1", "INSERT INTO orders(who) VALUES (1)", True),
            ("INSERT INTO users(email) VALUES ('z')", "INSERT INTO users(email) VALUES ('Z')",
             True),
            ("INSERT INTO users(id) VALUES (3); DELETE FROM users WHERE id = 3",
             "INSERT INTO users(id) VALUES (3)", True),
            ("SAVEPOINT s; DELETE FROM users WHERE id = 5; ROLLBACK TO s",
             "DELETE FROM users WHERE id = 5", True),
            ("INSERT INTO users(id) VALUES (3)", "CREATE INDEX later ON users(note)", False),
        ]:
            with self.subTest(read=read, change=change):
                self.client.sql("DELETE FROM users; DELETE FROM log;"
                                "INSERT INTO users(id, email) VALUES (1, 'a'), (5, 'b')")
                for text in f"BEGIN; {read}; INSERT INTO log VALUES ('mine', 1)".split(";"):
                    ours.execute(text)
                self.locks_release()
                self.client.sql(change)
                self.conflicts(ours, "COMMIT") if conflicts else ours.execute("COMMIT")
                self.assertFalse(ours.in_transaction)
                self.assertEqual(self.rows("SELECT count(*) FROM log"), [(int(not conflicts),)])

    def test_outdated_reads_give_a_conflict_and_no_false_violation(self):
        """The statements violate nothing in the state that the transaction has begun to read."""
        self.client.sql(SCHEMA)
        ours = self.connect()
        ours.execute("PRAGMA foreign_keys = ON")
        for change, statements in [
            ("INSERT INTO users(id) VALUES (6)",
             ["SELECT * FROM users WHERE id = 6", "INSERT INTO users(id) VALUES (6)"]),
            ("DELETE FROM users WHERE id = 5", ["INSERT INTO orders(who) VALUES (5)"]),
            ("UPDATE stock SET n = 0 WHERE sku = 'tea'",
             ["UPDATE stock SET n = n - 5 WHERE sku = 'tea'"]),
            ("DELETE FROM stock WHERE sku = 'tea'",
             ["INSERT INTO orders(who, sku) VALUES (1, 'tea')", "COMMIT"]),
        ]:
            with self.subTest(change=change):
                self.client.sql("DELETE FROM users; DELETE FROM stock;"
                                "INSERT INTO users(id, age) VALUES (1, 5), (5, 0);"
                                "INSERT INTO stock(sku, n) VALUES ('tea', 5)")
                ours.execute("BEGIN")
                self.assertEqual(ours.execute("SELECT age FROM users WHERE id = 1").fetchall(),
                                 [(5,)])
                self.client.sql(f"UPDATE users SET age = 6 WHERE id = 1; {change}")
                try:
                    with self.assertRaisesRegex(sqlite3.OperationalError, "conflicts with another"):
                        for text in statements:
                            ours.execute(text)
                finally:
                    ours.rollback()

    def test_concurrent_transfers_keep_the_total(self):
        self.client.sql("CREATE TABLE accounts(id INTEGER PRIMARY KEY, n INTEGER CHECK (n >= 0));"
                        "CREATE TABLE moves(a INTEGER CONSTRAINT partition_key NOT NULL, "
                        "b INTEGER)")
        self.client.sql("INSERT INTO accounts SELECT value, 9 FROM json_each('[1,2,3,4,5,6,7,8]')")

        def committed(connection, body):
            for _ in range(1000):
                try:
                    connection.execute("BEGIN")
                    result = body()
                    connection.execute("COMMIT")
                    return result
                except sqlite3.OperationalError as error:
                    self.assertIn("conflicts with another", str(error))
                    connection.rollback()
            self.fail("it never committed")

        def teller(number):
            rng, done = random.Random(number), 0
            with contextlib.closing(kiln.dbapi.connect(self.url, isolation_level=None)) as each:
                def balance(account):
                    rows = each.execute("SELECT n FROM accounts WHERE id = ?", [account])
                    return rows.fetchone()[0]

                def transfer():
                    have, other = balance(a), balance(b)
                    if have >= 3:
                        each.executemany("UPDATE accounts SET n = ? WHERE id = ?",
                                         [(have - 3, a), (other + 3, b)])
                        each.execute("INSERT INTO moves VALUES (?, ?)", (a, b))
                    return have >= 3

                for _ in range(20 * len(SEEDS)):
                    a, b = rng.sample(range(1, 9), 2)
                    if number == 0:
                        total = committed(each, lambda: sum(map(balance, range(1, 9))))
                        self.assertEqual(total, 72)
                    elif number % 2:
                        done += committed(each, transfer)
                    else:
                        with contextlib.suppress(kiln.ConstraintError):
                            self.client.sql(f"UPDATE accounts SET n = n - 3 WHERE id = {a};"
                                            f"UPDATE accounts SET n = n + 3 WHERE id = {b};"
                                            f"INSERT INTO moves VALUES ({a}, {b})")
                            done += 1
            return done

        with ThreadPoolExecutor(6) as pool:
            done = sum(pool.map(teller, range(6)))
        expected, moves = dict.fromkeys(range(1, 9), 9), self.rows("SELECT a, b FROM moves")
        for a, b in moves:
            expected[a] -= 3
            expected[b] += 3
        self.assertEqual((len(moves), dict(self.rows("SELECT * FROM accounts"))), (done, expected))
        self.assertGreater(done, 50)

    def test_concurrent_inserts_see_no_phantoms(self):
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER);"
                        "CREATE TABLE k(g INTEGER CONSTRAINT partition_key NOT NULL, n INTEGER)")

        def insert(number):
            for _ in range(10):
                self.client.sql("INSERT INTO t(n) SELECT count(*) FROM t WHERE n >= 0")
                self.client.sql("INSERT INTO k SELECT ?1, count(*) FROM k WHERE g IN (1, 2, 3, 4)",
                                [number])

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(insert, range(1, 5)))
        for table in "tk":
            self.assertEqual(self.rows(f"SELECT n FROM {table} ORDER BY n"),
                             [(n,) for n in range(40)])

    def test_one_of_several_concurrent_duplicates_is_stored(self):
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, email TEXT, who INTEGER)")
        self.client.sql("INSERT INTO t VALUES (1, 'a0', 9), (2, 'A0', 9)")
        unique = "CREATE UNIQUE INDEX one ON t(email COLLATE NOCASE)"
        self.assertRaises(kiln.ExistsError, self.client.sql, unique)
        self.client.sql("DELETE FROM t WHERE id = 2")
        self.client.sql(unique)

        def insert(who):
            stored = []
            for n in range(20):
                try:
                    self.client.sql("INSERT INTO t(email, who) VALUES (?, ?)",
                                    [f"{'aA'[who % 2]}{n}", who])
                    stored.append((f"a{n}", who))
                except kiln.ExistsError as error:
                    self.assertIn("UNIQUE constraint failed", str(error))
            return stored

        with ThreadPoolExecutor(4) as pool:
            stored = sum(pool.map(insert, range(4)), [("a0", 9)])
        self.assertCountEqual([email for email, _ in stored], [f"a{n}" for n in range(20)])
        self.assertCountEqual(self.rows("SELECT lower(email), who FROM t"), stored)

    def test_a_transaction_checks_its_reads_in_both_halves_of_a_split(self):
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER); CREATE TABLE log(n)")
        self.client.sql("WITH c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 64) "
                        "INSERT INTO t SELECT n, n % 3 FROM c WHERE n <= 48 OR n % 2")
        # Each transaction reads one id, or the rows with its own n.  Partition 0 has the ids 4n.
        cases = [(f"id = {id}", f"UPDATE t SET n = 7 WHERE id = {id}") for id in (4, 8, 12, 16)]
        cases += [(f"n = {id}", f"INSERT INTO t VALUES ({id}, {id})") for id in (52, 56, 60, 64)]
        cases += [("id BETWEEN 17 AND 48", None), ("id = 20", None), ("id = 24", None)]
        connections = [self.connect() for _ in cases]
        for number, (each, (condition, _)) in enumerate(zip(connections, cases)):
            for text in ("BEGIN", f"SELECT * FROM t WHERE {condition}",
                         f"INSERT INTO t VALUES ({-number}, -1)"):
                each.execute(text)
        idle = [self.connect() for _ in range(3)]
        for each in idle:
            each.execute("BEGIN")
            each.execute("SELECT 1")
        self.split("shop.0")
        self.split("shop.4")
        for each, (condition, change) in zip(connections, cases):
            with self.subTest(condition):
                if change:
                    self.client.sql(change)
                self.conflicts(each, "COMMIT") if change else each.execute("COMMIT")
        self.assertEqual(self.rows("SELECT id FROM t WHERE n = -1 ORDER BY id"),
                         [(-10,), (-9,), (-8,)])
        for each, text, changes in zip(idle, ["UPDATE t SET n = 9 WHERE id BETWEEN 1 AND 48",
                                              "INSERT INTO t(n) VALUES (0)",
                                              "INSERT INTO log VALUES (1)"], [48, 1, 1]):
            self.assertEqual(each.execute(text).rowcount, changes)
            each.execute("COMMIT")

    def test_no_statement_fails_during_splits(self):
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER UNIQUE);"
                        "CREATE TABLE k(name TEXT PRIMARY KEY, n INTEGER)")
        self.client.sql("INSERT INTO k SELECT value, 0 FROM json_each('[0,1,2,3,4,5,6,7]')")
        ended = threading.Event()

        def write(number):
            with contextlib.closing(kiln.dbapi.connect(self.url, isolation_level=None)) as each:
                for count in range(1, 100000):
                    if number < 2:
                        self.client.sql("INSERT INTO t(n) SELECT count(*) FROM t")
                    else:  # no other thread has these rows, so it never conflicts
                        each.execute("BEGIN")
                        for name in number, number + 4:
                            each.execute("UPDATE k SET n = n + 1 WHERE name = ?", [str(name)])
                        each.execute("COMMIT")
                        self.assertEqual(each.execute("SELECT n FROM k WHERE +name = ?",
                                                      [str(number)]).fetchall(), [(count,)])
                    if ended.wait(0.01):
                        return count

        with ThreadPoolExecutor(4) as pool:
            counts = pool.map(write, range(4))
            try:
                self.split("shop")
            finally:
                ended.set()
            counts = list(counts)
        self.assertEqual(self.client.partitions(), 8)
        self.assertEqual(self.rows("SELECT n FROM t ORDER BY n"),
                         [(n,) for n in range(sum(counts[:2]))])
        self.assertEqual([n for n, in self.rows("SELECT n FROM k ORDER BY name")],
                         2 * [0, 0, *counts[2:]])
        self.assertRaises(kiln.ExistsError, self.client.sql, "INSERT INTO t(n) VALUES (0)")

    def test_no_command_drops_a_declaration_silently(self):
        self.client.sql(SCHEMA)
        self.client.sql("INSERT INTO users(id, email) VALUES (1, 'a')")
        status, output = self.kiln("record", "load", self.url, "stock", text='{"sku":"a","n":-1}')
        self.assertEqual(status, 1)
        self.assertIn("CHECK constraint failed", output)
        for words in ("backup", self.url, "saved"), ("restore", self.url + "2", "saved"):
            status, output = self.kiln(*words)
            self.assertEqual(status, 0, output)
        with kiln.connect(self.url + "2") as copy:
            for text, message in (("INSERT INTO stock VALUES ('a', -1, 0)", "CHECK"),
                                  ("INSERT INTO users(id) VALUES (1)", "UNIQUE"),
                                  ("INSERT INTO users(email) VALUES ('A')", "UNIQUE")):
                self.assertRaisesRegex(kiln.Error, message, copy.sql, text)
            self.assertEqual(copy.sql("INSERT INTO users(email) VALUES ('b')").changes, 1)
            copy.drop()

    def test_another_connection_sees_a_new_schema(self):
        ours = self.connect()
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, a)")
        ours.execute("INSERT INTO t VALUES (1, 1)")
        self.client.sql("DROP TABLE t; CREATE TABLE t(id INTEGER PRIMARY KEY, a CHECK (a > 1))")
        with self.assertRaisesRegex(sqlite3.IntegrityError, "CHECK"):
            ours.execute("INSERT INTO t VALUES (1, 1)")
        self.client.sql("ALTER TABLE t ADD b; PRAGMA user_version = 3")
        self.assertEqual([row[1] for row in ours.execute("PRAGMA table_info(t)")], ["id", "a", "b"])
        self.assertEqual(ours.execute("PRAGMA user_version").fetchall(), [(3,)])
        self.client.transact(Batch().operation("DROPCONTAINER", "t"))
        self.assertEqual(ours.execute("SELECT name FROM sqlite_master").fetchall(), [])

    def test_a_schema_change_is_a_conflict_before_the_map_shows_it(self):
        relay = self.enterContext(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay))
        relay.node, relay.swap, relay.daemon_threads = self.address.split(":"), (b"", b""), True
        threading.Thread(target=relay.serve_forever, args=[0.01]).start()
        self.addCleanup(relay.shutdown)

        def map_read():
            with socket.create_connection(relay.node) as node:
                node.sendall(b"KILN.DB MAP shop\r\n")
                return node.recv(65536)

        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY)")
        for key, text in enumerate(["DELETE FROM t WHERE id = 9", "COMMIT"]):
            ours = self.connect(f"kiln://127.0.0.1:{relay.server_address[1]}/shop")
            ours.executescript(f"BEGIN; INSERT INTO t(id) VALUES ({key})")
            old = map_read()
            self.client.sql(f"ALTER TABLE t ADD COLUMN c{key}")
            relay.swap = map_read(), old  # as on a node that lags
            with self.subTest(text):
                self.conflicts(ours, text)
            relay.swap = b"", b""
            ours.rollback()
            ours.executescript(f"BEGIN; INSERT INTO t(id) VALUES ({key}); COMMIT")

    def test_a_read_sees_the_newest_views_and_columns(self):
        writer, reader = self.connect(), self.connect()
        writer.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, c)")
        writer.execute("INSERT INTO t VALUES (1, 1)")
        for k, source in enumerate(["c * {} FROM t", "c * {} FROM t", "{}", "{}"]):
            writer.execute("DROP VIEW IF EXISTS v")
            writer.execute("CREATE VIEW v AS SELECT " + source.format(k))
            self.assertEqual(reader.execute("SELECT * FROM v").fetchall(), [(k,)])
        writer.execute("ALTER TABLE t ADD COLUMN d")
        self.assertEqual(reader.execute("SELECT * FROM t").fetchall(), [(1, 1, None)])

    def test_refusals_change_nothing(self):
        self.client.sql(SCHEMA)
        self.client.sql("INSERT INTO users(id) VALUES (1), (2)")
        before = self.rows("SELECT * FROM sqlite_master")
        many = "WITH c(n) AS (SELECT 10 UNION ALL SELECT n + 1 FROM c LIMIT {}) "
        for text, message in [
            ("CREATE TABLE x(a, b AS (a + 1))", "generated column is not"),
            ("CREATE TABLE x(a REAL CONSTRAINT partition_key NOT NULL)", "belongs to one column"),
            ("CREATE TABLE x(a INT, CONSTRAINT partition_key UNIQUE (a))", "belongs to one column"),
            ("CREATE INDEX x ON users(lower(email))", "index on an expression"),
            ("ALTER TABLE users ADD x DEFAULT (random())", "has rows"),
            ("ALTER TABLE log ADD x TEXT CONSTRAINT partition_key", "partition key"),
            ("CREATE TABLE x AS SELECT * FROM users", "and rows; create the table, and then fill"),
            ("PRAGMA foreign_keys = ON; DROP TABLE users", "and rows; first delete the rows"),
            (many.format(130) + "INSERT INTO log SELECT '', zeroblob(1 << 20) FROM c",
             "^the transaction is too large.* 128 MiB"),
            ("CREATE TABLE x(a); DELETE FROM users", "both the schema and rows"),
            ("DELETE FROM users; CREATE TABLE x(a)", "and rows; use two transactions$"),
            ("INSERT INTO stock(rowid, sku) VALUES (1, 'a')", "omit the rowid"),
            ("INSERT INTO users(id) VALUES (1 << 62)", "between -2"),
            (many.format(-1) + "INSERT INTO users(id) SELECT n FROM c LIMIT 300000",
             "250000 times"),
        ]:
            with self.subTest(text), self.assertRaisesRegex(kiln.Error, message):
                self.client.sql(text)
        self.assertEqual(self.rows("SELECT * FROM sqlite_master"), before)
        self.assertEqual(self.rows("SELECT id FROM users ORDER BY id"), [(1,), (2,)])
        for text, values, message in [("VACUUM", [], "^VACUUM is not allowed"),
                                      ("DELETE FROM users WHERE id=%s", [1], '"%": syntax error'),
                                      ("SELECT '=%s', 5 %?", [1, 2], "number of bindings")]:
            with self.subTest(text), self.assertRaisesRegex(sqlite3.Error, message):
                self.connect().execute(text, values)
        self.assertRaisesRegex(kiln.InvalidError, r"as \? or :name", self.rows, "SELECT %s", 1)
        with self.assertRaisesRegex(sqlite3.OperationalError, "read-only"):
            self.connect(self.url + "?mode=ro").execute("DELETE FROM users")
        self.assertEqual(
            self.client.sql(many.format(900) + "INSERT INTO users(id) SELECT n FROM c").changes,
            900)

    def test_a_stray_field_must_go_before_its_column_is_added(self):
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT)")
        id, = self.client.transact(Batch().operation("COPYADD", "t", '{"nmae": "ada"}', ""))
        with self.assertRaisesRegex(kiln.ExistsError, "first remove it from the container's rec"):
            self.client.sql("ALTER TABLE t ADD COLUMN nmae TEXT")
        self.client.transact(Batch().unset("t", id, "nmae"))
        self.client.sql("ALTER TABLE t ADD COLUMN nmae TEXT")
        self.assertEqual(self.rows("SELECT * FROM t"), [(id, None, None)])

    def test_a_split_reports_only_its_database(self):
        for name, partitions in ("other", 1), ("whole", 0):
            client = self.enterContext(kiln.connect(f"kiln://{self.address}/{name}", timeout=120))
            client.create(partitions, partitions)
            self.addCleanup(client.drop)
        status, output = self.kiln("cluster", "split", self.address, "other.0")
        self.assertIn("database other: 2 partitions", output)
        self.assertNotIn("shop", output)
        status, output = self.kiln("cluster", "split", self.address, "whole")
        self.assertEqual(status, 1)
        self.assertIn("a database without partitions cannot be split", output)

    def test_the_command_and_the_gateway(self):
        for words, text in [
            ([], SCHEMA), (["INSERT INTO stock VALUES (?, ?, 1.5) RETURNING *", "tea", "3"], None),
            ([], "BEGIN; DELETE FROM stock; ROLLBACK; UPDATE stock SET n = 2; SELECT * FROM log;"),
            (["DELETE FROM log; UPDATE stock SET n = -1"], None), (["SELECT * FROM log"], None),
        ]:
            self.assertEqual(self.kiln("sql", self.url, *words, text=text),
                             self.kiln("sql", "directory", *words, text=text))
        reply = command(self.address, "KILN.SQL", "shop", "UPDATE stock SET n = n + ? RETURNING n",
                        "INT", "40")
        self.assertRegex(reply, r"rows \*1 \*1 :42 .* changes :1")
