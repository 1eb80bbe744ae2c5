# SPDX-License-Identifier: Apache-2.0
"""Clients that are closed, interrupted or canceled at a bad time."""
import asyncio
import itertools
import os
import signal
import socket
import subprocess
import sys
import textwrap
import threading
from concurrent.futures import ThreadPoolExecutor

import kiln
import kiln.dbapi
from kiln import _client_handles
from support import Case
from test_cluster import free_addresses

COUNTING = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "
ENDLESS = COUNTING + "SELECT count(*) FROM n"
PAGES = COUNTING + "SELECT i, zeroblob(100000) FROM n LIMIT 1000"
LONG = 3600  # seconds; a test that waits for a timeout hangs


class Lifetimes(Case):
    def silent_address(self):
        server = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        return f"kiln://127.0.0.1:{server.getsockname()[1]}/shop"

    def test_kinds_of_target(self):
        self.assertRaises(kiln.NotFoundError, kiln.connect("shop").key_get, "c", b"k")
        self.assertFalse(os.path.exists("shop"))
        with kiln.connect(b"shop") as client:
            client.create()
            client.key_put("c", b"k", b"v")
        self.assertEqual(kiln.connect(kiln.open("shop")).options().key_get("c", b"k"), b"v")
        for target in None, 7:
            self.assertRaises(TypeError, kiln.connect, target)
        self.db.close()
        self.assertRaises(kiln.StateError, kiln.connect, self.db)

    def test_a_path_of_none_is_no_database_in_memory(self):
        self.assertRaisesRegex(TypeError, "without a path", kiln.open, None)
        self.assertRaisesRegex(TypeError, "without a path", kiln.open, path=None)
        self.assertRaisesRegex(kiln.dbapi.ProgrammingError, "is empty", kiln.dbapi.connect, "")

    def test_an_address_with_a_zero_byte_is_not_quoted(self):
        with self.assertRaises(kiln.InvalidError) as caught:
            kiln.connect("kiln://ada:fish@127.0.0.1:1/shop\0")
        self.assertNotIn("fish", str(caught.exception))

    def test_every_end_of_a_loader_stores_its_rows_except_an_abort(self):
        ends = {"loader.close(); loader.close(); os._exit(0)": 1,
                "del loader; gc.collect(); client.close(); os._exit(0)": 1,
                "db.close(); loader.close(); os._exit(0)": 1,
                "pass": 1,
                "loader.abort(); loader.close()": 0,
                "with contextlib.suppress(OSError), loader: raise OSError": 0}
        for number, (end, stored) in enumerate(ends.items()):
            for target in "db", "'directory'":
                if target != "db" and end.startswith("db."):
                    continue
                path = f"{number}{len(target)}"
                subprocess.run([sys.executable, "-c", textwrap.dedent(f"""
                    import contextlib, gc, os, kiln
                    db = kiln.open({path!r}) if {target == "db"} else {path!r}
                    client = kiln.connect(db)
                    {target == "db"} or client.create()
                    client.key_put("c", b"first", b"")
                    loader = client.loader()
                    loader.write(kiln.Batch().key_put("c", b"k", b"v"))
                    {end}""")], check=True)
                with self.subTest(end=end, target=target), kiln.connect(path) as client:
                    self.assertEqual(len(list(client.key_scan("c"))), 1 + stored)

    def test_a_close_reports_the_rows_that_a_loader_cannot_store(self):
        client = kiln.connect(self.db)
        client.transact(kiln.Batch().define_container("t").define_field("n", int))
        loader = client.loader()
        loader.add("t", {"n": "no number"})
        self.assertRaises(kiln.InvalidError, loader.close)
        loader.close()
        client.loader().add("t", {"n": "no number"})
        self.assertRaises(kiln.InvalidError, self.db.close)
        self.assertTrue(self.db.closed)

    def test_the_close_of_a_node_stores_the_rows_of_a_loader(self):
        address = free_addresses(1)[0]
        with kiln.open_node("node", address, found=True, timeout=120) as node:
            loader = kiln.connect(node.database("shop", create=True)).loader()
            loader.write(kiln.Batch().key_put("c", b"k", b"v"))
        with kiln.open_node("node", address, timeout=120) as node:
            self.assertEqual(kiln.connect(node.database("shop")).key_get("c", b"k"), b"v")

    def test_an_exit_fails_if_a_loader_cannot_store_its_rows(self):
        program = textwrap.dedent("""
            import multiprocessing, sys, kiln
            def load():
                client = kiln.connect("shop")
                client.create(exist_ok=True)
                client.transact(kiln.Batch().define_container("t").define_field("n", int))
                client.loader().add("t", {"n": "no number"})
                print("buffered")
            """)
        in_child = ("child = multiprocessing.get_context('fork').Process(target=load); "
                    "child.start(); child.join(); sys.exit(child.exitcode)")
        for end in "load()", in_child:
            with self.subTest(end=end):
                ended = subprocess.run([sys.executable, "-c", program + end], capture_output=True)
                self.assertEqual((ended.returncode, ended.stdout), (1, b"buffered\n"))
                self.assertIn(b"cannot store the rows of an open loader", ended.stderr)

    def test_an_asynchronous_close_stores_the_rows_of_a_loader(self):
        async def load():
            async with await kiln.aio.connect(self.db) as client:
                for key, end in (b"closed", "close"), (b"aborted", "abort"), (b"left", None):
                    loader = await client.loader()
                    await loader.write(kiln.Batch().key_put("c", key, b""))
                    if end:
                        await getattr(loader, end)()
            await loader.close()

        asyncio.run(load())
        with self.db.read() as txn:
            self.assertEqual(dict(txn.collection("c")), {b"closed": b"", b"left": b""})

    def test_iterators_and_loaders_outlive_the_close_of_their_client(self):
        with kiln.connect("shop") as client:
            client.create()
            rows, loader = client.sql(PAGES), client.loader()
        with loader:
            loader.write(kiln.Batch().key_put("c", b"k", b"v"))
        self.assertEqual(len(list(itertools.islice(rows, 100))), 100)
        del rows
        with kiln.open("shop") as db, db.read() as txn:
            self.assertEqual(dict(txn.collection("c")), {b"k": b"v"})

    def test_every_write_under_the_threads_own_writer_is_refused(self):
        client = kiln.connect(self.db, timeout=1)
        with self.db.write():
            for words in (("KEYDELETERANGE", "c", "-", "+"), ("keyput", "c", "k", "v"),
                          ("DROPCOLLECTION", "c")):
                with self.assertRaisesRegex(kiln.StateError, "deadlock"):
                    client.transact(kiln.Batch().operation(*words))
            read = kiln.Batch().operation("keycount", "c", "-", "+")
            self.assertEqual(client.transact(read), [0])
            with self.assertRaises(kiln.InvalidError):
                client.transact(kiln.Batch().operation("UNKNOWN"))

    def test_the_database_or_node_closes_first(self):
        node = self.enterContext(kiln.open_node("node", free_addresses(1)[0], found=True))
        replica = node.database("shop", create=True)
        node.lead("shop")
        for owner, database in (self.db, self.db), (node, replica):
            client = kiln.connect(database)
            rows, loader = client.sql(PAGES), client.loader()
            owner.close()
            self.assertTrue(database.closed)
            for call in lambda: list(rows), loader.flush, client.partitions:
                self.assertRaisesRegex(kiln.StateError, "closed", call)
            client.close()

    def test_a_close_cancels_the_calls_of_other_threads(self):
        client = kiln.connect(self.db, timeout=LONG)
        with ThreadPoolExecutor() as pool:
            calls = [pool.submit(client.sql, ENDLESS)]
            closer = threading.Timer(0.05, self.db.close)
            closer.start()
            self.assertRaises((kiln.CanceledError, kiln.StateError), client.sql, ENDLESS)
            closer.join()
            for call in calls:
                self.assertRaises((kiln.CanceledError, kiln.StateError), call.result)

    def test_a_writer_does_not_wait_for_itself(self):
        client = kiln.connect(self.db, timeout=LONG)
        with self.db.write():
            self.assertRaisesRegex(kiln.StateError, "deadlock", client.key_put, "c", b"k", b"")
            self.assertRaisesRegex(kiln.StateError, "deadlock", client.sql, "CREATE TABLE t(a INT)")
            self.assertIsNone(client.key_get("c", b"k"))

    def test_a_signal_interrupts(self):
        before = signal.signal(signal.SIGALRM, signal.default_int_handler)
        self.addCleanup(signal.signal, signal.SIGALRM, before)
        local, remote = (kiln.connect(target, timeout=LONG)
                         for target in (self.db, self.silent_address()))
        for call in lambda: local.sql(ENDLESS), lambda: remote.key_get("c", b"k"):
            with self.assertRaises(KeyboardInterrupt):
                signal.setitimer(signal.ITIMER_REAL, 0.05)
                call()
            self.assertEqual(list(local.sql("SELECT 1")), [(1,)])

    def test_exit_and_fork(self):
        done = subprocess.run([sys.executable, "-c", textwrap.dedent(f"""
            import contextlib, os, sys, threading, kiln
            def endless(client):
                with contextlib.suppress(kiln.Error):
                    client.sql({ENDLESS!r})
            clients = [kiln.connect(target) for target in ("one", kiln.open("two"))]
            for client in clients:
                client.create(exist_ok=True)
                client.key_put("c", b"k", b"v")
                threading.Thread(target=endless, args=[client], daemon=True).start()
            rows = [client.sql({PAGES!r}) for client in clients]
            assert "asyncio" not in sys.modules
            if os.fork() == 0:
                for call in [each.partitions for each in clients] + [lambda: list(rows[0])]:
                    with contextlib.suppress(kiln.StateError):
                        call()
                        os._exit(1)
                sys.exit(clients[0].close())
            assert os.wait()[1] == 0
            """)], capture_output=True, timeout=240)
        self.assertEqual(done.returncode, 0, done.stderr.decode())
        for path in "one", "two":
            with kiln.open(path) as db:
                self.assertEqual(db.stat()["recovered_txns"], 0)

    def run_and_check_for_leaks(self, coroutine):
        before = set(_client_handles._clients)
        asyncio.run(coroutine)
        for thread in threading.enumerate():
            if thread.name == "kiln-aio-close":
                thread.join()
        self.assertEqual([each for each in threading.enumerate() if "kiln-aio" in each.name], [])
        self.assertLessEqual(_client_handles._clients, before)

    def test_asyncio_calls_wait_on_a_bounded_number_of_threads(self):
        async def main():
            async with kiln.aio.connect(self.db, timeout=LONG) as client:
                with self.db.write():
                    puts = [asyncio.create_task(client.key_put("c", b"%d" % n, b""))
                            for n in range(100)]
                    await asyncio.sleep(0.02)
                    self.assertEqual(sum("kiln-aio" in each.name for each in threading.enumerate()),
                                     16)
                    puts.pop().cancel()
                    await asyncio.sleep(0)
            self.assertTrue(all(put.done() and put.exception() is None for put in puts))

        self.run_and_check_for_leaks(main())
        with self.db.read() as txn:
            self.assertEqual(len(txn.collection("c")), 99)

    def test_asyncio_cancellation(self):
        async def cancel(coroutine, delay=0):
            task = asyncio.create_task(coroutine)
            await asyncio.sleep(delay)
            task.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await task

        async def main():
            await cancel(kiln.aio.connect(self.db))
            async with kiln.aio.connect(self.silent_address(), timeout=LONG) as remote:
                await cancel(remote.key_get("c", b"k"), 0.02)
            async with await kiln.aio.connect(self.db, timeout=LONG) as client:
                await cancel(client.sql(ENDLESS), 0.02)
                await cancel(client.sql(PAGES))
                await cancel(client.loader())
                rows = await client.sql(COUNTING + "SELECT i, zeroblob(2000) FROM n "
                                                   "WHERE i < 3000")
                await cancel(drain(rows), 0.02)
                with self.assertRaisesRegex(kiln.StateError, "canceled"):
                    await anext(rows)
                while client._sync._handle._children:
                    await asyncio.sleep(0.01)
                self.assertEqual([row async for row in client.sql("SELECT 1")], [(1,)])
                unread = await client.sql(PAGES)
            with self.assertRaisesRegex(kiln.StateError, "closed"):
                await drain(unread)

        async def drain(rows):
            async for _ in rows:
                pass

        self.run_and_check_for_leaks(asyncio.wait_for(main(), 240))
        self.assertEqual(self.db.stat()["readers"], 0)
