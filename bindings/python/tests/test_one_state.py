# SPDX-License-Identifier: Apache-2.0
"""With no option set, a read of partitions is one state.  Most tests commit between two reads."""
import glob
import os
import socket
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import kiln
from kiln import Batch, dbapi
from nodes import PROGRAMS, Nodes, OneNode

TABLE = "CREATE TABLE accounts(id INTEGER PRIMARY KEY, n INTEGER, note TEXT, mail TEXT UNIQUE)"
ONE = "SELECT n FROM accounts WHERE id = ?"
TOTAL = "SELECT sum(n) FROM accounts"


def fill(client, count=12, padding=1):
    client.sql(TABLE)
    for id in range(1, count + 1):
        client.sql("INSERT INTO accounts VALUES (?, 100, ?, ?)", [id, "x" * padding, f"m{id}"])


def move(client, source, target):
    client.sql("UPDATE accounts SET n = n + (CASE id WHEN ?1 THEN -7 ELSE 7 END) "
               "WHERE id IN (?1, ?2)", [source, target])


class Reads(OneNode):
    def setUp(self):
        super().setUp()
        self.url = f"kiln://{self.address}/bank"
        self.client = self.database(self.url, 4)

    def begin(self):
        connection = dbapi.connect(self.url, isolation_level=None)
        self.addCleanup(connection.close)
        connection.execute("BEGIN")
        return lambda text, *values: connection.execute(text, values).fetchall()

    def test_a_transaction_keeps_the_state_of_its_first_query(self):
        fill(self.client)
        ask = self.begin()
        self.assertEqual(ask("SELECT sum(n) FROM accounts WHERE id IN (1, 2, 3)"), [(300,)])
        move(self.client, 1, 4)
        self.assertEqual((ask(ONE, 4), ask(TOTAL)), ([(100,)], [(1200,)]))
        ask("COMMIT")

    def test_a_transaction_never_shows_half_a_transfer(self):
        fill(self.client)
        for other in 2, 5:  # in another partition, and in the same
            ask = self.begin()
            ask(ONE, 1)
            move(self.client, 1, other)
            self.assertRaises(dbapi.RetryError, ask, ONE, other)
            ask("ROLLBACK")

            ask("BEGIN")  # the next attempt takes its snapshot at once
            before = ask(ONE, 1)[0][0] + next(self.client.sql(ONE, [other]))[0]
            move(self.client, 1, other)
            self.assertEqual(ask(ONE, 1)[0][0] + ask(ONE, other)[0][0], before)

    def test_a_query_after_a_write_fits_that_write(self):
        fill(self.client)
        ask = self.begin()
        ask("UPDATE accounts SET note = 'mine' WHERE id = 1")
        self.locks_release()
        move(self.client, 1, 2)
        self.assertEqual(ask(TOTAL), [(1200,)])
        ask("COMMIT")
        mine = self.client.sql("SELECT n FROM accounts WHERE note = 'mine'")
        self.assertEqual(list(mine), [(93,)])

    def test_open_cursors_keep_their_states_and_leave_connections(self):
        fill(self.client, 13, 750000)  # the last row is in the second page of its partition
        client = self.enterContext(kiln.connect(self.url, timeout=60))
        cursors = []
        for _ in range(70):  # more than the connections of a client to one node
            cursors.append(client.sql("SELECT n, note FROM accounts WHERE id IN (1, 5, 9, 13)"))
            move(client, 1, 13)
        for moved in 0, 69:
            self.assertEqual([row.n for row in cursors[moved]],
                             [100 - 7 * moved, 100, 100, 100 + 7 * moved])

    def test_slow_partitions_are_read_in_parallel_from_the_same_pins(self):
        fill(self.client, 40, 400000)
        slow = " AND ".join(f"replace(hex(hex(note)), '3', '{n}') != ''" for n in range(6))
        rows = self.client.sql("SELECT n, note FROM accounts WHERE " + slow)
        move(self.client, 1, 40)
        self.assertEqual([row.n for row in rows], [100] * 40)

    def test_the_pages_of_a_search_command_are_one_state(self):
        self.client.sql(TABLE + "; CREATE INDEX by_n ON accounts(n)")
        self.client.sql("""
            WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < 4200)
            INSERT INTO accounts(id, n, note) SELECT i, i, hex(zeroblob(200)) FROM s""")
        with subprocess.Popen([PROGRAMS + "kiln", "index", "search", self.url, "by_n"],
                              stdout=subprocess.PIPE) as search:
            search.stdout.readline()  # the rest of the first page does not fit into the pipe
            self.client.sql("UPDATE accounts SET n = 0 WHERE id = 4200")
            self.assertEqual(len(search.stdout.readlines()), 4199)

    def test_a_unique_value_that_moves_is_always_found(self):
        def swap():
            for n in range(60):
                self.client.sql(f"""UPDATE accounts SET mail = NULL WHERE mail = 'm1';
                                    UPDATE accounts SET mail = 'm1' WHERE id = {1 + n % 2}""")

        fill(self.client)
        with ThreadPoolExecutor(1) as pool:
            swapping = pool.submit(swap)
            while not swapping.done():
                for column, expected in ("n", 100), ("count(*)", 1):
                    rows = self.client.sql(f"SELECT {column} FROM accounts WHERE mail = 'm1'")
                    self.assertEqual(list(rows), [(expected,)])
            swapping.result()


class Steps(OneNode):
    """The test sends the steps of a transaction itself, so it can stop between them."""

    def create(self, partitions):
        client = self.database(f"kiln://{self.address}/bank", partitions)
        host, port = self.address.split(":")
        connection = self.enterContext(socket.create_connection((host, int(port)), 60))
        self.wire = self.enterContext(connection.makefile("rwb"))
        return client

    def reply(self):
        line = self.wire.readline()
        self.assertIn(line[:1], (b"*", b"$", b":", b"+"), line)
        if line[:1] == b"*":
            return [self.reply() for _ in range(int(line[1:]))]
        if line[:1] == b"$":
            return self.wire.read(int(line[1:]) + 2)[:-2]
        return int(line[1:]) if line[:1] == b":" else line[1:-2]

    def send(self, partition, *words):
        words = ["KILN.TXN", f"bank.{partition}", *words]
        self.wire.write(b"*%d\r\n" % len(words))
        for word in words:
            word = word if isinstance(word, bytes) else str(word).encode()
            self.wire.write(b"$%d\r\n%s\r\n" % (len(word), word))
        self.wire.flush()
        return self.reply()[-1]

    def commit(self, home, parts):
        """Commit the operations of each partition, but finish none.  Returns their serials."""
        votes = {n: self.send(n, *words, "PREPARE", home) for n, words in parts.items()}
        self.send(home, "DECIDE",
                  b"".join(struct.pack("<IQQ", n, *vote) for n, vote in votes.items()), "")
        return {n: vote[0] for n, vote in votes.items()}

    def test_a_pin_of_one_partition_has_a_part_that_is_committed(self):
        client = self.create(4)
        ids = range(1, 81, 4)  # of one partition, and enough for a transaction to pin it
        client.sql(TABLE)
        client.sql("INSERT INTO accounts(id, n) VALUES " + ", ".join(f"({id}, 100)" for id in ids))
        connection = dbapi.connect(f"kiln://{self.address}/bank", isolation_level=None)
        self.addCleanup(connection.close)
        connection.execute("BEGIN")
        connection.execute(ONE, [1]).fetchall()  # the session now knows the table
        connection.execute("COMMIT")
        partition = client.where(id=1).partition
        self.commit((partition + 1) % 4, {partition: ["PATCH", "accounts", ids[-1], '{"n":93}']})
        connection.execute("BEGIN")
        self.assertEqual([connection.execute(ONE, [id]).fetchone()[0] for id in ids][-1], 93)

    def test_more_partitions_than_a_freeze_takes(self):
        client = self.create(129)
        keys = {client.where(b"%d" % n).partition: b"%d" % n for n in range(2000)}
        gets = Batch().key_get("keys", keys[0]).key_get("keys", keys[1])
        client.transact(Batch().key_put("keys", keys[0], b"old").key_put("keys", keys[1], b"old"))

        def half_finish(home, value):
            serials = self.commit(home, {n: ["KEYPUT", "keys", keys[n], value] for n in (0, 1)})
            self.send(0, "FINISH", home, serials[0], "COMMIT")

        half_finish(2, "all")
        self.assertEqual([value for _, value in client.key_scan("keys")], [b"all", b"all"])
        subprocess.run([PROGRAMS + "kiln", "cluster", "split", self.address, "bank.3"],
                       check=True, capture_output=True)
        half_finish(129, "new")  # the client's map lacks this home
        self.assertEqual(client.transact(gets), [b"new", b"new"])


class Cluster(Nodes):
    def test_a_read_needs_only_its_own_partitions(self):
        self.client.create(partitions=6, copies=1)
        fill(self.client)
        alive = [id for id in range(1, 13) if self.client.where(id=id).nodes != [self.addresses[2]]]
        self.assertTrue(2 < len(alive) < 12)
        self.assertEqual(list(self.client.sql(TOTAL)), [(1200,)])
        self.nodes[2].kill()
        self.nodes[2].wait()
        gets = Batch()
        for id in alive:
            gets.get("accounts", id)
        self.assertEqual([row["n"] for row in self.client.transact(gets)], [100] * len(alive))
        some = f"{TOTAL} WHERE id IN {tuple(alive)}"
        self.assertEqual(list(self.client.sql(some)), [(100 * len(alive),)])

    def test_a_cursor_finishes_on_copies_that_were_split_or_moved(self):
        def cluster(command, *words):
            subprocess.run([PROGRAMS + "kiln", "cluster", command, self.addresses[0], *words],
                           check=True, capture_output=True)

        def is_drained():
            with kiln.connect(self.url, timeout=60) as fresh:
                return all(fresh.where(id=id).nodes != [self.addresses[2]] for id in range(1, 7))

        def copies():
            return len(glob.glob("node*/databases/bank.*"))

        self.client.create(partitions=3, copies=1)
        fill(self.client, 24, 500000)
        rows = self.client.sql("SELECT id, n, note FROM accounts")
        records = self.client.query("accounts")
        next(records)
        self.client.sql("UPDATE accounts SET n = 0, note = ''")
        cluster("split", "bank.0")
        cluster("drain", "3")
        self.eventually(is_drained)
        self.assertGreater(copies(), 4)
        self.assertEqual([row[:2] for row in rows], [(id, 100) for id in range(1, 25)])
        self.assertEqual([record["n"] for record in records], [100] * 23)
        self.eventually(lambda: copies() == 4)

    def test_a_user_who_may_only_read(self):
        def add(*words):
            subprocess.run([PROGRAMS + "kiln", "cluster", "user", "add", nodes, *words],
                           input=b"secret\n", check=True, capture_output=True)

        nodes = ",".join(self.addresses[:3])
        self.client.create(partitions=4, copies=3)
        fill(self.client)
        add("root", "@all=admin")
        with mock.patch.dict(os.environ, KILN_USER="root", KILN_PASSWORD="secret"):
            add("guest", "bank=read")
        url = self.url.replace("//", "//guest:secret@")
        client = self.enterContext(kiln.connect(url))
        gets = Batch().across().get("accounts", 1).get("accounts", 2).count("accounts")
        self.assertEqual(client.transact(gets)[-1], 12)
        self.assertEqual(list(client.sql(TOTAL)), [(1200,)])
        connection = dbapi.connect(url, isolation_level=None)
        self.addCleanup(connection.close)
        connection.execute("BEGIN")
        for id in 1, 2:
            self.assertEqual(connection.execute(ONE, [id]).fetchall(), [(100,)])
        self.assertEqual(connection.execute(TOTAL).fetchall(), [(1200,)])
        connection.execute("COMMIT")
