# SPDX-License-Identifier: Apache-2.0
"""Hot rows, generated keys and large transactions on a partitioned database."""
import contextlib
import os
import random
import socket
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import kiln
import kiln.dbapi
from nodes import OneNode

ROWS = 100_000 if os.environ.get("KILN_TEST_LONG") else 12_000
SHOP = """
CREATE TABLE items(id INTEGER PRIMARY KEY, price INTEGER, n INTEGER CHECK (n >= 0));
CREATE TABLE orders(id INTEGER PRIMARY KEY, who INTEGER CONSTRAINT partition_key NOT NULL,
                    item INTEGER REFERENCES items, seen INTEGER);
"""
WEAK_SECONDS = 1
TAKE = "UPDATE items SET n = n - 1 WHERE id = 1 AND n > 0"
COUNTING = "WITH c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT {})"


class PartitionWrites(OneNode):
    options = "--cache", "128m"

    def create(self, schema, partitions=4, name="shop"):
        self.url = f"kiln://{self.address}/{name}"
        self.client = self.database(self.url, partitions)
        self.client.sql(schema)
        return self.connect()

    def connect(self):
        db = kiln.dbapi.connect(self.url, timeout=120, check_same_thread=False)
        self.addCleanup(db.close)
        db.execute("PRAGMA foreign_keys = ON")
        return db

    def rows(self, text):
        return [tuple(row) for row in self.client.sql(text)]

    def stock(self, n):
        self.client.sql(f"DELETE FROM orders; REPLACE INTO items VALUES (1, 5, {n})")

    def counter(self, name):
        host, port = self.address.split(":")
        with socket.create_connection((host, int(port))) as node:
            node.sendall(b"INFO stats\r\n")
            for line in node.makefile("rb"):
                if line.startswith(name.encode() + b":"):
                    return int(line.split(b":")[1])
        self.fail(f"the node has no {name}")

    def commands(self):
        return self.counter("total_commands_processed")

    @contextlib.contextmanager
    def few_requests(self, rows):
        before = self.commands()
        yield
        self.assertLess(self.commands() - before, 200 + rows // 20)

    # ---- hot rows ----

    def test_sixteen_clients_buy_one_item_until_it_is_sold_out(self):
        self.create(SHOP)

        def counting(db, who):
            if taken := db.execute(TAKE).rowcount:
                db.execute("INSERT INTO orders(who, item) VALUES (?, 1)", [who])
            return taken

        def returning(db, who):
            order = db.execute("INSERT INTO orders(who, item) SELECT ?, id FROM items "
                               "WHERE id = 1 AND price = 5", [who]).lastrowid
            if left := db.execute(TAKE + " RETURNING n").fetchall():
                self.assertEqual(db.execute("SELECT n FROM items WHERE id = 1").fetchall(), left)
                db.execute("UPDATE orders SET seen = ? WHERE id = ?", [left[0][0], order])
            else:
                db.rollback()
            return len(left)

        def reading(db, who):
            db.execute("BEGIN IMMEDIATE")
            left, = db.execute("SELECT n FROM items WHERE id = 1").fetchone()
            if left:
                db.execute("UPDATE items SET n = ? WHERE id = 1", [left - 1])
                db.execute("INSERT INTO orders(who, item) VALUES (?, 1)", [who])
            return left > 0

        def buy_once(order, who, db):
            for _ in range(100):
                began = time.monotonic()
                try:
                    with db:
                        return order(db, who)
                except kiln.dbapi.RetryError as error:
                    conflicts.append(error)
                finally:
                    seconds.append(time.monotonic() - began)
            raise conflicts[-1]

        def buy(order, who, db):
            return sum(buy_once(order, who, db) for _ in range(5))

        clients = [self.connect() for _ in range(16)]
        for order in counting, reading, returning:
            with self.subTest(order.__name__), ThreadPoolExecutor(16) as pool:
                conflicts, seconds = [], []
                self.stock(60)
                self.assertEqual(sum(pool.map(buy, [order] * 16, range(16), clients)), 60)
                # On a busy machine, one that reads first can outlast its weak lock.
                if order is not reading or max(seconds) < WEAK_SECONDS:
                    self.assertEqual(conflicts, [])
                self.assertEqual(self.rows("SELECT n, (SELECT count(*) FROM orders) FROM items"),
                                 [(0, 60)])
        self.assertEqual(self.rows("SELECT seen FROM orders ORDER BY 1"), [(n,) for n in range(60)])

    def test_transactions_that_have_lost_their_locks_take_from_one_row(self):
        self.create(SHOP + "CREATE TRIGGER noted AFTER UPDATE ON items BEGIN "
                           "INSERT INTO orders(who, seen) VALUES (0, new.n); END")
        self.stock(3)
        clients = [self.connect() for _ in range(4)]
        for each in clients:
            self.assertEqual(each.execute(TAKE).rowcount, 1)
            self.locks_release()
        for each in clients[:3]:
            each.commit()
        self.assertRaises(kiln.dbapi.RetryError, clients[3].commit)
        self.assertEqual(self.rows("SELECT seen FROM orders ORDER BY 1"), [(0,), (1,), (2,)])
        self.assertEqual(clients[3].execute(TAKE).rowcount, 0)

    def test_a_transaction_commits_only_if_all_that_it_returned_still_holds(self):
        db = self.create(SHOP)
        for texts, stock, commits in [
            ([TAKE], 2, True),
            ([TAKE], 1, False),
            ([TAKE + " RETURNING n"], 9, False),
            ([TAKE + " RETURNING price", "SELECT n > 3 FROM items WHERE id = 1"], 9, True),
            ([TAKE, "SELECT n > 3 FROM items WHERE id = 1"], 5, False),
            (["UPDATE items SET n = n - 2 WHERE id = 1"], 2, False),
            (["UPDATE items SET n = n - 10 WHERE id = 1", TAKE], 9, True),
            (["UPDATE items SET n = 8 - n WHERE id = 1", TAKE], 9, False),
            (["SAVEPOINT s", TAKE, TAKE, "ROLLBACK TO s", TAKE, "RELEASE s"], 9, True),
        ]:
            with self.subTest(texts=texts, stock=stock):
                self.stock(stock)
                order = db.execute("INSERT INTO orders(who, item) VALUES (7, 1)").lastrowid
                for text in texts:
                    with contextlib.suppress(sqlite3.IntegrityError):
                        db.execute(text).fetchall()
                self.locks_release()
                self.client.sql(TAKE)
                if commits:
                    db.commit()
                else:
                    with self.assertRaises(kiln.dbapi.RetryError) as caught:
                        db.commit()
                    self.assertEqual(caught.exception.sqlite_errorcode & 0xFF, sqlite3.SQLITE_BUSY)
                self.assertFalse(db.in_transaction)
                self.assertEqual(self.rows("SELECT n FROM items"), [(stock - 1 - commits,)])
                self.assertEqual(self.rows("SELECT id FROM orders"), [(order,)] * commits)

    def test_a_pattern_does_not_conflict_with_rows_that_lack_its_text(self):
        db = self.create("CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT)")
        for number, where in enumerate(["LIKE 'TRIAL%'", "LIKE '%ria_ 1'", "GLOB '*rial*'"], 2):
            self.client.sql("REPLACE INTO t VALUES (1, 'trial 1')")
            # A replay keeps only 8 MiB of random values, so the commit must have no conflict.
            db.execute("BEGIN")
            db.execute("SELECT " + "length(randomblob(1e6)), " * 9 + "random()")
            self.assertEqual(db.execute(f"DELETE FROM t WHERE name {where}").rowcount, 1)
            self.client.sql("INSERT INTO t VALUES (?, 'order')", [number])
            db.commit()
        db.execute("DELETE FROM t WHERE name LIKE 'trial%'")
        self.client.sql("INSERT INTO t VALUES (9, 'Trial 9')")
        self.assertRaises(kiln.dbapi.RetryError, db.commit)

    def test_patterns_in_a_transaction_select_what_sqlite_does(self):
        schema = "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT)"
        db, model = self.create(schema), sqlite3.connect(":memory:")
        self.addCleanup(model.close)
        model.execute(schema)
        letters = [*"aAbe1 ßéÉİıΣςﬁ한ᄒ😀", "\u0301", "\u0345", "\u0323", "\u1161", "\u11ab", "\u00ad"]
        choose = random.Random(1)
        names = ["".join(choose.choices(letters, k=6)) for _ in range(300)]
        for each in db, model:
            each.executemany("INSERT INTO t VALUES (?, ?)", enumerate([*names, None, "", 1111]))
            each.commit()
        for name in [*names, "1111"]:
            part = name[choose.randrange(3):][:choose.randint(1, 4)]
            for operator, pattern in ("LIKE", f"%{part.replace('a', 'A')}%"), ("GLOB", f"*{part}*"):
                text = f"SELECT id FROM t WHERE name {operator} ? ORDER BY id"
                db.execute("BEGIN")
                self.assertEqual(db.execute(text, [pattern]).fetchall(),
                                 model.execute(text, [pattern]).fetchall(), ascii(pattern))
                db.rollback()

    def test_a_pattern_with_a_replaced_character_selects_what_sqlite_does(self):
        schema = "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT)"
        db, model = self.create(schema), sqlite3.connect(":memory:")
        self.addCleanup(model.close)
        model.execute(schema)
        for each in db, model:
            each.execute("INSERT INTO t VALUES (1, ?), (2, ?)", ["abc\ufffd", "abc\uffff"])
            each.commit()
            each.execute("BEGIN")
        for ending in "c080", "efbfbd", "efbfbe":
            text = f"SELECT id FROM t WHERE name LIKE 'abc' || x'{ending}' ORDER BY id"
            self.assertEqual(db.execute(text).fetchall(), model.execute(text).fetchall(), ending)

    def test_a_statement_that_always_conflicts_names_that_cause(self):
        other = self.create(SHOP)
        self.stock(1)
        self.client.sql(COUNTING.format(300) + " INSERT INTO orders(who) SELECT i FROM c")
        done = threading.Event()

        def disturb():
            while not done.is_set():
                with other:
                    other.execute("UPDATE items SET n = n + 1")

        slow = f"({COUNTING.format(100000)} SELECT max(i) + n FROM c)"
        update = f"UPDATE orders SET seen = (SELECT {slow} FROM items)"
        began = time.monotonic()
        self.client.sql(update)
        # Conflicts count as the cause only if there is time for several attempts.
        timeout = max(3, 10 * (time.monotonic() - began))
        with ThreadPoolExecutor(1) as pool:
            pool.submit(disturb)
            try:
                with self.assertRaisesRegex(kiln.Error, "kept changing what it had read"):
                    for _ in range(100):  # an attempt can be lucky
                        self.client.options(timeout=timeout).sql(update)
            finally:
                done.set()

    def test_a_deleted_parent_is_a_conflict(self):
        db = self.create("CREATE TABLE p(id INTEGER PRIMARY KEY);"
                         "CREATE TABLE c(p REFERENCES p DEFERRABLE INITIALLY DEFERRED)")
        self.client.sql("INSERT INTO p VALUES (1)")
        db.execute("INSERT INTO c VALUES (1)")
        self.client.sql("DELETE FROM p")
        self.assertRaises(kiln.dbapi.RetryError, db.commit)
        self.assertEqual(self.rows("SELECT * FROM c"), [])

    def test_a_violation_that_only_an_outdated_read_has_caused_is_none(self):
        db = self.create("CREATE TABLE p(id INTEGER PRIMARY KEY, n INTEGER);"
                         "CREATE TABLE c(id INTEGER PRIMARY KEY, "
                         "p REFERENCES p DEFERRABLE INITIALLY DEFERRED)")
        db.execute("INSERT INTO c VALUES (1, 1)")
        self.client.sql("INSERT INTO p VALUES (1, 2)")
        db.commit()
        db.execute("BEGIN")
        number, = db.execute("SELECT n FROM p WHERE id = 1").fetchone()
        self.client.sql("INSERT INTO c VALUES (2, 1); UPDATE p SET n = 3")
        with self.assertRaises(kiln.dbapi.RetryError):
            db.execute("INSERT INTO c VALUES (?, 1)", [number])
        db.rollback()

    def test_a_generated_key_avoids_one_that_another_connection_has_given(self):
        tables = {"a": "id INTEGER PRIMARY KEY, n INTEGER", "b": "n INTEGER",
                  "c": "id INTEGER PRIMARY KEY, n INTEGER CONSTRAINT partition_key NOT NULL"}
        ours = self.create("".join(f"CREATE TABLE {t}({body});" for t, body in tables.items()))
        theirs = self.connect()
        for table in tables:
            key = "rowid" if table == "b" else "id"
            for count, distance in [(1, 1)] * 5 + [(50, 40), (50, 1), (1, 1)]:
                with ours:
                    ours.executemany(f"INSERT INTO {table}(n) VALUES (?)", [[1]] * (count - 1))
                    last = ours.execute(f"INSERT INTO {table}(n) VALUES (1)").lastrowid
                with theirs:
                    theirs.execute(f"INSERT INTO {table}({key}, n) VALUES ({last + distance}, 2)")
            self.assertEqual(self.rows(f"SELECT count(*) FROM {table}"), [(114,)])

    # ---- large transactions ----

    def test_a_transaction_changes_many_rows(self):
        for partitions in 1, 3:
            db = self.create("CREATE TABLE t(id INTEGER PRIMARY KEY, email TEXT UNIQUE, n INTEGER, "
                             "pad TEXT)", partitions, f"large{partitions}")
            pad = "x" * (8_000_000 // ROWS)
            with self.few_requests(ROWS), db:
                db.executemany("INSERT INTO t VALUES (?, ?, 0, ?)",
                               ((n, f"{n}@x", pad) for n in range(1, ROWS + 1)))
            with self.few_requests(ROWS), db:
                self.assertEqual(db.executemany("UPDATE t SET n = ?1 WHERE id = ?1",
                                                ([n] for n in range(1, ROWS + 9))).rowcount, ROWS)
            with self.few_requests(ROWS):
                self.client.sql("UPDATE t SET n = n * 2, email = email || 'y'")
            self.assertEqual(self.rows("SELECT sum(n), count(*) FROM t WHERE email LIKE '%xy'"),
                             [(ROWS * (ROWS + 1), ROWS)])
            with self.few_requests(ROWS), db:
                self.assertEqual(db.execute("DELETE FROM t WHERE n > 2").rowcount, ROWS - 1)
            self.assertEqual(self.rows("SELECT email FROM t"), [("1@xy",)])

    def test_lookups_in_bulk_give_the_results_of_sqlite(self):
        schema = """
            CREATE TABLE users(id INTEGER PRIMARY KEY, email TEXT UNIQUE COLLATE NOCASE, n INTEGER);
            CREATE TABLE likes(who INTEGER NOT NULL REFERENCES users ON DELETE CASCADE,
                               what INTEGER, PRIMARY KEY (who, what));
            CREATE TABLE log(id INTEGER PRIMARY KEY, what);
            CREATE TRIGGER logged AFTER DELETE ON likes BEGIN
                INSERT INTO log(what) VALUES (old.who); END"""
        ours = self.create(schema)
        theirs = self.enterContext(contextlib.closing(sqlite3.connect(":memory:")))
        theirs.executescript(schema + "; PRAGMA foreign_keys = ON")
        many = range(1, 1500)
        for text, sets in [
            ("INSERT INTO users VALUES (?, ?, 0)", [(2 * n, f"u{2 * n}") for n in many]),
            ("INSERT INTO users VALUES (?, ?, 0) ON CONFLICT(email) DO UPDATE SET n = n + 1",
             [(n + 5000, f"U{n}") for n in many]),
            ("INSERT OR IGNORE INTO users VALUES (?, ?, 0)", [(n, f"v{n % 900}") for n in many]),
            ("INSERT INTO users VALUES (?, ?, 0)",
             [(n + 9000, f"w{n}" if n != 1200 else "U2") for n in many]),
            ("INSERT INTO likes VALUES (?, ?)", [(2 * (n % 700 + 1), n % 13) for n in many]),
            ("INSERT INTO likes VALUES (?, 20)", [[2 * n if n != 1300 else 8000] for n in many]),
            (COUNTING.format(1400) + "INSERT INTO likes SELECT 2 * i, 21 FROM c", [()]),
            (COUNTING.format(1600) + "INSERT INTO likes SELECT 2 * i, 22 FROM c", [()]),
            ("UPDATE users SET n = n + (SELECT count(*) FROM likes WHERE who = id) WHERE id < 2500",
             [()]),
            ("DELETE FROM users WHERE id BETWEEN 100 AND 2200", [()]),
        ]:
            outcomes = []
            with self.subTest(text), self.few_requests(6000):
                for db in ours, theirs:
                    try:
                        db.execute("BEGIN")
                        cursor = db.executemany(text, sets) if sets[0] else db.execute(text)
                        outcomes.append(cursor.rowcount if text[0] != "W" else None)
                    except sqlite3.IntegrityError as error:
                        outcomes.append(str(error).split()[0])
                    db.commit()
                self.assertEqual(*outcomes)
            for query in ("SELECT * FROM users ORDER BY 1", "SELECT * FROM likes ORDER BY 1, 2",
                          "SELECT what FROM log ORDER BY 1"):
                self.assertEqual(self.rows(query), theirs.execute(query).fetchall(), text)

    def test_a_transaction_checks_many_unused_unique_values(self):
        db = self.create("CREATE TABLE t(id INTEGER PRIMARY KEY, email TEXT UNIQUE)", 2)
        with db:
            for first in range(0, 80_000, 400):
                db.executemany("INSERT OR IGNORE INTO t VALUES (?1, ?1)",
                               [[n] for n in range(first + 1, first + 401)])
        self.assertEqual(self.rows("SELECT count(*) FROM t"), [(80_000,)])

    def test_a_trial_cannot_roll_the_transaction_back(self):
        db = self.create("""CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p INTEGER);
            CREATE TRIGGER checked BEFORE INSERT ON c WHEN NOT EXISTS
                (SELECT 1 FROM p WHERE id = new.p) BEGIN SELECT RAISE(ROLLBACK, 'orphan'); END""")
        self.client.sql(COUNTING.format(99) + "INSERT INTO p SELECT i FROM c")
        with db:
            db.executemany("INSERT INTO c VALUES (?)", [[n] for n in range(1, 100)])
        self.assertEqual(self.rows("SELECT count(*) FROM main.c"), [(99,)])

    def test_a_large_transaction_is_atomic(self):
        db = self.create("CREATE TABLE t(id INTEGER PRIMARY KEY, email TEXT UNIQUE, pad TEXT)", 2)
        db.executemany("INSERT INTO t VALUES (?, ?, ?)",
                       [(n, str(n), "x" * 9000) for n in range(1, 600)])
        self.client.sql("INSERT INTO t VALUES (700, '555', '')")
        self.assertRaises(kiln.dbapi.RetryError, db.commit)
        self.assertEqual(self.rows("SELECT id FROM t"), [(700,)])

    def test_a_transaction_above_the_limit_is_refused_before_it_sends_anything(self):
        db = self.create("CREATE TABLE t(id INTEGER PRIMARY KEY, pad)")
        db.execute("BEGIN")
        db.execute(COUNTING.format(130) + "INSERT INTO t SELECT i, zeroblob(1 << 20) FROM c")
        before = self.counter("total_net_input_bytes")
        self.assertRaisesRegex(sqlite3.DataError, "128 MiB", db.commit)
        self.assertLess(self.counter("total_net_input_bytes") - before, 1 << 20)  # not one row
        self.assertEqual(self.rows("SELECT count(*) FROM t"), [(0,)])
