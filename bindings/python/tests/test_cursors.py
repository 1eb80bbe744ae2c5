# SPDX-License-Identifier: Apache-2.0
"""A read in pages is one state, on every kind of database.  What it keeps on a node is released."""
import asyncio
import itertools
import socket
import subprocess
from unittest import mock

import kiln
import kiln.aio
from nodes import PROGRAMS, Nodes, OneNode
from support import Case

ROWS = 2500
TOTAL = 100 * ROWS
LARGE = "SELECT n, zeroblob(5000) FROM accounts"  # more than a reply holds
READS = {
    "query": lambda client: (row["n"] for row in client.query("accounts")),
    "sorted": lambda client: (n for n, in client.query("accounts", select=["n"], order=["-id"])),
    "grouped": lambda client: (n for n, in client.query(
        "accounts", select=["sum(n)"], group=["id"], order=["-min(id)"])),
    "search": lambda client: (row["n"] for row in client.search("by_n")),
    "keys": lambda client: (int(value) for _, value in client.key_scan("balances")),
    "reverse": lambda client: (int(n) for _, n in client.key_scan("balances", reverse=True)),
    "sql": lambda client: (row.n for row in client.sql(LARGE)),
}


def fill(client):
    client.sql("CREATE TABLE accounts(id INTEGER PRIMARY KEY, n INTEGER);"
               "CREATE INDEX by_n ON accounts(n)")
    client.sql("WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT ?) "
               "INSERT INTO accounts SELECT i, 100 FROM s", [ROWS])
    batch = kiln.Batch()
    for id in range(1, ROWS + 1):
        batch.key_put("balances", b"%05d" % id, b"100")
    client.split(batch)
    return client


def transfer(client, amount):
    """The first account has so much more than at the start, and the last so much less."""
    client.sql("UPDATE accounts SET n = 100 + iif(id = 1, ?1, -?1) WHERE id IN (1, ?2)",
               [amount, ROWS])
    client.transact(kiln.Batch().across().key_put("balances", b"%05d" % 1, b"%d" % (100 + amount))
                    .key_put("balances", b"%05d" % ROWS, b"%d" % (100 - amount)))


def connected(address):
    host, port = address.split(":")
    return socket.create_connection((host, int(port)), timeout=120)


def info(address, name):
    with connected(address) as connection, connection.makefile() as lines:
        connection.sendall(b"INFO\r\nQUIT\r\n")
        return next(int(line.split(":")[1]) for line in lines if line.startswith(name + ":"))


class OneState:
    def test_every_read_is_the_state_of_its_first_row(self):
        client = fill(self.connect())
        for name, read in READS.items():
            with self.subTest(name):
                transfer(client, 0)
                values = read(client)
                first = next(values)
                transfer(client, 50)
                self.assertEqual([first, *values], [100] * ROWS)

    def test_a_large_value_may_follow_others_in_a_page(self):
        client, sizes = self.connect(), [900_000, 1_900_000, 10, 1_900_000]
        for key, size in enumerate(sizes):
            client.key_put("large", b"%d" % key, bytes(size))
        self.assertEqual([len(value) for _, value in client.key_scan("large")], sizes)

    def test_a_slow_loop_keeps_its_cursor(self):
        client = fill(self.connect())
        for name, keep in ("query", "kiln_client_rows_keep"), ("sql", "kiln_client_sql_keep"):
            library = kiln._library.lib
            with mock.patch("kiln._client_rows._KEEP_SECONDS", 0), \
                    mock.patch.object(library, keep, wraps=getattr(library, keep)) as kept:
                self.assertEqual(sum(READS[name](client)), TOTAL)
            self.assertGreater(kept.call_count, 10)


class Directory(OneState, Case):
    def connect(self):
        client = self.enterContext(kiln.connect("bank.db"))
        client.create()
        return client

    def test_a_slow_loop_of_asyncio_keeps_its_cursor(self):
        """It does so while it takes the rows that were read ahead."""
        async def loop():
            async with kiln.aio.connect("bank.db") as client, client.query("accounts") as rows:
                await anext(rows)
                before = kept.call_count
                for _ in range(300):
                    await anext(rows)
                self.assertGreaterEqual(kept.call_count, before + 2)
                self.assertEqual(len([row async for row in rows]), ROWS - 301)

        fill(self.connect())
        with mock.patch("kiln._client_rows._KEEP_SECONDS", 0), \
                mock.patch("kiln.aio._AHEAD_SECONDS", 120), \
                mock.patch("kiln.aio._REFILL_SECONDS", 0), \
                mock.patch.object(kiln._library.lib, "kiln_client_rows_keep") as kept:
            asyncio.run(loop())

    def test_another_process_writes_meanwhile(self):
        client = fill(self.connect())
        reads = [read(client) for read in READS.values()]
        for values in reads:
            next(values)
        subprocess.run([PROGRAMS + "kiln", "sql", "bank.db", "DROP TABLE accounts"], check=True)
        for values in reads:
            self.assertEqual(list(values), [100] * (ROWS - 1))


class Attached(OneState, Case):
    def connect(self):
        return self.enterContext(kiln.connect(self.enterContext(kiln.open())))


class Partitioned(OneState, OneNode):
    def connect(self):
        return self.database(f"kiln://{self.address}/parts", 3)

    def test_a_query_continues_on_each_partition(self):
        client, count = self.connect(), 12000
        client.sql("CREATE TABLE events(id INTEGER PRIMARY KEY, n INTEGER)")
        client.sql("WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT ?) "
                   "INSERT INTO events SELECT i, i * 7919 % 6000 FROM s", [count])
        groups = [[n, 2] for n in range(6000)]
        self.assertEqual(list(client.query("events", select=["n"], order=["-n"])),
                         [[n // 2] for n in reversed(range(count))])
        self.assertEqual(list(client.query("events", select=["n", "count(*)"], group=["n"])),
                         groups)
        self.assertEqual(list(client.query("events", select=["n", "count(*)"], group=["n"],
                                           order=["-n"])), groups[::-1])

    def test_one_partition_has_a_cursor_too(self):
        client = fill(self.connect())
        one = client.options(partition=0)
        for read in (lambda: one.query("accounts", select=["n"]),
                     lambda: one.sql("SELECT n, zeroblob(20000) FROM accounts")):
            client.sql("UPDATE accounts SET n = 100")
            rows = iter(read())
            next(rows)
            client.sql("UPDATE accounts SET n = 0")
            self.assertEqual({row[0] for row in rows}, {100})


class Replicated(OneState, OneNode):
    def connect(self):
        client = self.enterContext(kiln.connect(f"kiln://{self.address}/copies", timeout=120))
        client.create()
        self.addCleanup(client.drop)
        return client

    def test_a_cursor_that_ends_early_returns_its_connection(self):
        client = fill(self.connect())
        before = info(self.address, "total_connections_received")
        for _ in range(300):  # more than a user may keep
            self.assertEqual(len(list(itertools.islice(client.query("accounts"), 5))), 5)
        self.assertLess(info(self.address, "total_connections_received"), before + 10)

    def test_open_cursors_are_limited(self):
        client = fill(self.connect())
        scans = [client.key_scan("balances") for _ in range(257)]
        for scan in scans[:-1]:
            next(scan)
        with self.assertRaisesRegex(kiln.InUseError, "256 for one user"):
            next(scans.pop())
        self.assertEqual(len(list(client.key_scan("balances", prefix=b"0001"))), 10)
        self.assertEqual(len(list(scans.pop())), ROWS - 1)
        self.assertEqual(sum(READS["keys"](client)), TOTAL)

    def test_open_sql_cursors_have_their_own_limit(self):
        client, text = fill(self.connect()), "SELECT zeroblob(1000000) FROM accounts LIMIT 10"
        results = [client.sql(text) for _ in range(32)]
        with self.assertRaisesRegex(kiln.InUseError, "32 for one user"):
            client.sql(text)
        self.assertEqual(list(client.sql("SELECT count(*) FROM accounts")), [(ROWS,)])
        self.assertEqual(sum(READS["keys"](client)), TOTAL)
        self.assertEqual(len(list(results.pop())), 10)
        self.assertEqual(len(list(client.sql(text))), 10)

    def test_an_estimate_reads_only_the_ends_of_its_range(self):
        client, batch = self.connect(), kiln.Batch()
        for key in range(6000):  # the pages between the ends hold far fewer keys
            batch.key_put("uneven", b"%05d" % key, bytes(700 * (2500 <= key < 3500)))
        client.transact(batch)
        exact, estimate = (int(subprocess.check_output(
            [PROGRAMS + "kiln", "count", f"kiln://{self.address}/copies", "uneven",
             "--from", "01000", "--to", "05000", *options])) for options in ([], ["--estimate"]))
        self.assertEqual(exact, 4000)
        self.assertNotEqual(estimate, exact)

    def test_only_the_last_statement_has_rows(self):
        client = fill(self.connect())
        self.assertEqual(list(client.sql(LARGE + "; SELECT count(*) FROM accounts")), [(ROWS,)])

    def test_an_error_in_a_later_page_is_raised(self):
        rows = fill(self.connect()).sql(
            f"SELECT zeroblob(5000), abs(-9223372036854775807 - id / {ROWS}) FROM accounts")
        with self.assertRaisesRegex(kiln.Error, "overflow"):
            list(rows)


class Failover(Nodes):
    def setUp(self):
        super().setUp()
        self.client.create()
        fill(self.client)

    def leader(self):
        self.client.count("accounts")
        return self.addresses.index(self.client.where(id=1).nodes[0])

    def test_a_cursor_outlasts_its_leader_but_not_its_node(self):
        for _ in range(5):  # on a slow machine, the leader may change while they open
            first = self.leader()
            kept, lost = ([read(self.client) for read in READS.values()] for _ in range(2))
            for values in kept + lost:
                self.assertEqual(next(values), 100)
            if self.leader() == first:
                break
        self.eventually(lambda: subprocess.run(
            [PROGRAMS + "kiln", "cluster", "transfer", self.addresses[first]],
            capture_output=True) and self.leader() != first)
        transfer(self.client, 50)
        for values in kept:
            self.assertEqual(list(values), [100] * (ROWS - 1))
        self.nodes[first].kill()
        self.nodes[first].wait()
        for values in lost:
            with self.assertRaisesRegex(kiln.ConflictError, "lost its node"):
                list(values)

    def test_a_follower_serves_a_stale_cursor_and_forwards_another(self):
        follower = self.addresses[(self.leader() + 1) % 3]
        stale = self.client.options(stale=True, node=follower)
        self.eventually(lambda: len(list(stale.key_scan("balances"))) == ROWS)
        reads = [read(stale) for read in READS.values()]
        for values in reads:
            next(values)
        with connected(follower) as connection, connection.makefile() as lines:
            connection.sendall(b"KILN.TXN bank CURSOR KEYREVRANGE balances - + 2499\r\n")
            self.assertIn("00002\n", lines)
            transfer(self.client, 50)
            connection.sendall(b"KILN.TXN bank NEXT\r\nQUIT\r\n")
            self.assertEqual(lines.read().split()[-4:], ["00001", "$3", "100", "+OK"])
        for values in reads:
            self.assertEqual(list(values), [100] * (ROWS - 1))
