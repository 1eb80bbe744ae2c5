# SPDX-License-Identifier: Apache-2.0
"""The change feed through watch(), SQL's constraint, and the commands feed and watch."""
import asyncio
import contextlib
import gc
import json
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from unittest import mock

import kiln
from kiln import Batch
from nodes import PROGRAMS, OneNode
from support import Case

RECORD = {"text": 'a "{" é', "bytes": b"\0\xff", "at": datetime(2024, 2, 29, tzinfo=timezone.utc),
          "home": {"floor": 3, "$id": "x"}, "list": [1.5, float("inf")], "$$int": 1}


def brief(changes):
    return [(each.op, each.source, each.id or each.key, each.value, each.old) for each in changes]


def command(*words, status=0):
    done = subprocess.run([PROGRAMS + "kiln", *words], capture_output=True, text=True, timeout=120)
    assert done.returncode == status, (words, done.returncode, done.stderr)
    return done.stderr if status else done.stdout


def await_wait(watcher):
    """Until another thread is inside the library."""
    while not watcher._handle._calls:
        time.sleep(0.001)


class Everywhere:
    """`client` is one of `target`, which has a container `t` and a collection `c` with feeds."""

    def prepare(self):
        self.client.transact(Batch().define_container("t").define_container("quiet")
                             .feed("t", old=True).key_feed("c", old=True))

    def test_records(self):
        with self.client.watch("t", old=True, wait=0) as watcher:
            self.client.put("t", 7, RECORD)
            self.client.put("t", 7, {"n": 1, "$id": "flat"})
            self.client.delete("t", 7)
            changes = list(watcher)
        self.assertEqual(brief(changes), [("insert", "t", 7, RECORD, None),
                                          ("update", "t", 7, {"n": 1, "$id": "flat"}, RECORD),
                                          ("delete", "t", 7, None, {"n": 1, "$id": "flat"})])
        self.assertEqual(changes[0].value.id, 7)
        self.assertLess(abs(changes[0].time_ns - time.time_ns()), 600e9)

    def test_keys_and_commit_ends(self):
        with self.client.watch("c", "t", wait=0) as watcher:
            start = watcher.position
            self.client.transact(Batch().key_put("c", b"{a}\xff", b"").key_put("c", b"{a}b", b"\0"))
            self.client.key_delete("c", b"{a}b")
            first = next(watcher)
            self.assertEqual(watcher.position, start)
            changes = [first, *watcher]
        self.assertCountEqual(brief(changes), [("put", "c", b"{a}\xff", b"", None),
                                               ("put", "c", b"{a}b", b"\0", None),
                                               ("delete", "c", b"{a}b", None, None)])
        self.assertEqual([each.last for each in changes], [False, True, True])
        with self.client.watch("c", "t", position=changes[1].position, wait=0) as watcher:
            self.assertEqual(list(watcher), changes[2:])

    def test_snapshot_in_many_pages(self):
        batch = Batch()
        for id in range(1, 1501):
            batch.put("t", id, {"text": "x" * 600})
        self.client.split(batch)
        with self.client.watch("t", snapshot=True, wait=0) as watcher:
            *items, ready = watcher
            self.assertEqual(sorted(each.id for each in items), list(range(1, 1501)))
            self.assertTrue(all(each.snapshot for each in items))
            self.assertEqual((ready.op, ready.source, ready.last), ("ready", None, True))
            self.client.delete("t", 3)
            self.assertEqual(brief(watcher), [("delete", "t", 3, None, None)])

    def test_position_passes_other_sources(self):
        with self.client.watch("t", wait=0) as watcher:
            start = watcher.position
            self.client.key_put("c", b"k", b"v")
            self.assertEqual(list(watcher), [])
            self.assertNotEqual(watcher.position, start)

    def test_refusals(self):
        self.assertRaises(kiln.InvalidError, self.client.watch)
        self.assertRaises(TypeError, self.client.watch, ["t"])
        self.assertRaises(kiln.InvalidError, self.client.watch, "t", wait=-1)
        self.assertRaisesRegex(kiln.Error, "position", self.client.watch, "t", position="nonsense")
        self.assertRaisesRegex(kiln.NotFoundError, "absent", self.client.watch, "t", "absent")
        self.assertRaisesRegex(kiln.StateError, "quiet", self.client.watch, "quiet")
        self.assertRaises(TypeError, Batch().feed, "t", "off")
        self.assertRaises(kiln.InvalidError, Batch().feed_keep, 0)

    def test_gap(self):
        with self.client.watch("t") as watcher:
            position = watcher.position
        self.client.transact(Batch().feed("t", False))
        self.client.put("t", 1, {"n": 1})
        self.client.transact(Batch().feed("t"))
        with self.assertRaises(kiln.GapError):
            list(self.client.watch("t", position=position, wait=0))
        self.assertIn("GAP", command("watch", self.target, "t", "--from", position, "--once",
                                     status=8))

    def test_a_wait_ends(self):
        with ThreadPoolExecutor(1) as pool, self.client.watch("t") as watcher:
            waiting = pool.submit(next, watcher)
            await_wait(watcher)
            self.client.put("t", 1, {"n": 1})
            self.assertEqual(waiting.result(60).id, 1)
            waiting = pool.submit(list, watcher)
            await_wait(watcher)
            watcher.close()
            self.assertEqual(waiting.result(60), [])
        with ThreadPoolExecutor(1) as pool, kiln.connect(self.target) as client:
            watcher = client.watch("t")
            waiting = pool.submit(list, watcher)
            await_wait(watcher)
            client.close()
            self.assertRaisesRegex(kiln.StateError, "client is closed", waiting.result, 60)

    def test_ctrl_c(self):
        with self.client.watch("t") as watcher:
            def interrupt():
                await_wait(watcher)
                signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

            self.addCleanup(signal.signal, signal.SIGINT,
                            signal.signal(signal.SIGINT, signal.default_int_handler))
            with self.assertRaises(KeyboardInterrupt):
                threading.Thread(target=interrupt).start()
                next(watcher)
            self.client.put("t", 1, {"n": 1})
            self.assertEqual(next(watcher).id, 1)

    def test_exit_while_threads_wait(self):
        done = subprocess.run([sys.executable, "-c", """if True:
            import asyncio, kiln, sys, threading, time
            watcher = kiln.connect(sys.argv[1]).watch("t")
            threading.Thread(target=list, args=[watcher], daemon=True).start()
            async def follow():
                async for _ in (await kiln.aio.connect(sys.argv[1])).watch("t"):
                    pass
            async def main():
                task = asyncio.create_task(follow())
                await asyncio.sleep(0.3)
            asyncio.run(main())""", self.target], capture_output=True, timeout=120)
        self.assertEqual((done.returncode, done.stderr), (0, b""))

    def test_asyncio(self):
        async def main():
            async with kiln.aio.connect(self.target) as client:
                watchers = [await client.watch("t") for _ in range(20)]  # more than it has threads
                for _ in range(3):
                    with self.assertRaises(TimeoutError):
                        await asyncio.wait_for(anext(watchers[0]), 0.01)
                waits = [asyncio.ensure_future(anext(each)) for each in watchers]
                await client.put("t", 1, {"n": 1})
                self.assertEqual({each.id for each in await asyncio.gather(*waits)}, {1})
                self.assertEqual(
                    [each.op async for each in client.watch("t", snapshot=True, wait=0)],
                    ["insert", "ready"])
                closed, orphan = (asyncio.ensure_future(anext(each, None)) for each in watchers[:2])
                await asyncio.sleep(0.01)
                await watchers[0].close()
                self.assertIsNone(await closed)
            with self.assertRaises(kiln.StateError):
                await orphan

        asyncio.run(asyncio.wait_for(main(), 120))

    def test_sql(self):
        def clauses():
            text = next(self.client.sql("SELECT sql FROM sqlite_master WHERE name = 'p'"))[0]
            return [part.split()[0] for part in text.split("CONSTRAINT")[1:]]

        self.client.sql("CREATE TABLE p(id INTEGER PRIMARY KEY, cents INTEGER, "
                        "CONSTRAINT change_feed CHECK (1), CONSTRAINT compressed)")
        self.assertEqual(clauses(), ["compressed", "change_feed"])
        self.assertRaises(kiln.StateError, self.client.watch, "p", old=True)
        self.client.sql("ALTER TABLE p ADD CONSTRAINT change_feed_old")
        self.assertEqual(clauses(), ["compressed", "change_feed_old"])
        with (contextlib.closing(kiln.dbapi.connect(self.target)) as connection,
              self.client.watch("p", old=True, wait=0) as watcher):
            for text, end in (("INSERT INTO p VALUES (4, 10)", connection.commit),
                              ("DELETE FROM p", connection.rollback),
                              ("UPDATE p SET cents = 11", connection.commit)):
                connection.execute(text)
                end()
            first, second = {"id": 4, "cents": 10}, {"id": 4, "cents": 11}
            self.assertEqual(brief(watcher), [("insert", "p", 4, first, None),
                                              ("update", "p", 4, second, first)])
        self.client.sql("ALTER TABLE p DROP CONSTRAINT change_feed")
        self.assertEqual(clauses(), ["compressed"])
        self.assertRaises(kiln.StateError, self.client.watch, "p")
        self.assertRaisesRegex(kiln.Error, "change_feed applies to a whole table", self.client.sql,
                               "CREATE TABLE q(n INTEGER CONSTRAINT change_feed)")

    def test_sql_deletes_a_row_before_it_inserts_the_successor(self):
        self.client.sql("CREATE TABLE s(token TEXT PRIMARY KEY, n, CONSTRAINT change_feed_old)")
        self.client.sql("INSERT INTO s VALUES ('a', 1)")
        texts = ["REPLACE INTO s VALUES ('a', 2)", "INSERT OR REPLACE INTO s VALUES ('a', 3)"]
        if not getattr(self, "partitions", 0):  # there, a rowid names the partition
            texts.append("UPDATE s SET rowid = 9, n = 4")
        cache = {"a": 1}
        with (contextlib.closing(kiln.dbapi.connect(self.target)) as connection,
              self.client.watch("s", old=True, wait=0) as watcher):
            for n, text in enumerate(texts, 2):
                connection.execute(text)
                connection.commit()
                for change in watcher:
                    if change.old is not None:
                        del cache[change.old["token"]]
                    if change.value is not None:
                        cache[change.value["token"]] = change.value["n"]
                self.assertEqual(cache, {"a": n}, text)

    def test_errors_name_the_mistake(self):
        self.assertRaisesRegex(TypeError, "must be a str, not list", self.client.watch, ["t"])
        self.assertNotIn("CHANGES", command("watch", self.target, "quiet", status=1))
        words = "watch", self.target, "t", "--once", "--from", ""
        self.assertIn("is empty", command(*words, status=2))
        self.assertIn("ready", command(*words, "--snapshot"))

    def test_command_watch_ends_with_its_pipeline(self):
        words = PROGRAMS + "kiln", "watch", self.target, "t"
        watch = subprocess.Popen(words, stdout=subprocess.PIPE)
        self.enterContext(watch)
        self.addCleanup(watch.kill)
        watch.stdout.readline()
        watch.stdout.close()
        self.assertIn(watch.wait(60), (0, -signal.SIGPIPE))

    def test_command_feed(self):
        command("feed", self.target, "quiet", "on", "--keep", "2d", "--keep-bytes", "64m")
        command("feed", self.target, "t", "off")
        command("feed", self.target, "new", "old", "--create")
        self.client.put("quiet", 1, {"n": 1})
        shown = json.loads(command("feed", self.target, "--json"))
        self.assertCountEqual([tuple(each.values()) for each in shown["sources"]], [
            ("c", "collection", "old"), ("new", "collection", "old"), ("quiet", "container", "on")])
        self.assertEqual((shown["keep_seconds"], shown["keep_bytes"]), (2 * 86400, 64 << 20))
        self.assertGreater(shown["changes"], 0)
        self.assertIn("quiet\tcontainer\ton\n", command("feed", self.target))
        self.assertIn("no collection or", command("feed", self.target, "x", "on", status=1))
        for words in (["t"], ["t", "yes"], ["--keep", "0"], ["--keep-bytes", "x"]):
            command("feed", self.target, *words, status=2)

    def test_command_watch(self):
        self.client.key_put("c", b"k", b"\xff")
        lines = [json.loads(line) for line in
                 command("watch", self.target, "c", "t", "--snapshot", "--once").splitlines()]
        item, ready = (line for line in lines if line["op"] != "position")
        self.assertEqual([item[name] for name in ("op", "collection", "key", "value", "snapshot")],
                         ["put", "c", "k", {"$bytes": "ff"}, True])
        self.assertEqual(ready["op"], "ready")
        words = "watch", self.target, "t", "--old", "--from", lines[-1]["position"]
        watch = subprocess.Popen([PROGRAMS + "kiln", *words], stdout=subprocess.PIPE)
        self.enterContext(watch)
        self.addCleanup(watch.kill)
        lines = map(json.loads, watch.stdout)
        self.assertEqual(next(lines)["op"], "position")
        self.client.put("t", 5, {"n": 1})
        self.client.delete("t", 5)
        changes = (line for line in lines if line["op"] != "position")
        for expected in ({"op": "insert", "value": {"$id": 5, "n": 1}},
                         {"op": "delete", "old": {"$id": 5, "n": 1}}):
            self.assertEqual(next(changes), expected | {"container": "t", "id": 5, "time": mock.ANY,
                                                        "position": mock.ANY})
        self.client.key_put("c", b"k", b"another source")
        self.assertEqual(next(lines)["op"], "position")
        watch.terminate()
        self.assertEqual(watch.wait(60), 0)


class Directory(Everywhere, Case):
    def setUp(self):
        super().setUp()
        self.target = "shop.db"
        self.client = self.enterContext(kiln.connect(self.target))
        self.client.create()
        self.prepare()

    def test_a_row_stays_if_its_successor_is_refused(self):
        self.client.sql("CREATE TABLE s(token TEXT PRIMARY KEY, body TEXT, CONSTRAINT change_feed);"
                        "INSERT INTO s VALUES ('a', 'short')")
        command("index", "define", self.target, "by_word", "s", "body:words")
        too_many_words = " ".join(f"w{n}" for n in range(100_001))
        with (contextlib.closing(kiln.dbapi.connect(self.target)) as connection,
              self.client.watch("s", wait=0) as watcher):
            self.assertRaises(kiln.dbapi.Error, connection.execute,
                              "REPLACE INTO s VALUES ('a', ?)", [too_many_words])
            connection.commit()
            self.assertEqual(connection.execute("SELECT * FROM s").fetchall(), [("a", "short")])
            self.assertEqual(list(watcher), [])

    def test_list_and_stat(self):
        self.client.put("t", 1, {"n": 1})
        self.client.close()
        listed = json.loads(command("list", self.target, "--json"))
        self.assertEqual({row["name"]: row.get("feed") for row in
                          listed["collections"] + listed["containers"]},
                         {"c": "old", "t": "old", "quiet": None})
        self.assertEqual(json.loads(command("stat", self.target, "--json"))["feed"]["sources"], 2)
        self.assertIn("change feed", command("stat", self.target, "--human"))


class Replicated(Everywhere, OneNode):
    partitions = 0

    def setUp(self):
        super().setUp()
        self.target = f"kiln://{self.address}/{self._testMethodName}"
        self.client = self.enterContext(kiln.connect(self.target, timeout=120))
        self.client.create(self.partitions, min(self.partitions, 1))
        self.addCleanup(self.client.drop)
        self.prepare()


class Partitioned(Replicated):
    partitions = 3


class Embedded(Case):
    def setUp(self):
        super().setUp()
        with self.db.write() as txn:
            txn.container("t", create=True).feed(old=True)
            txn.collection("t", create=True)
            txn.feed_keep(timedelta(hours=1), 1 << 20)

    def test_a_name_means_the_sources_with_a_feed(self):
        for expected in (["insert"], ["put", "update"]):
            with self.db.watch("t", wait=0) as watcher:
                with self.db.write() as txn:
                    txn.container("t")[1] = {"n": len(expected)}
                    txn.collection("t")[b"k"] = b"v"
                self.assertEqual(sorted(each.op for each in watcher), expected)
            with self.db.write() as txn:
                txn.collection("t").feed()

    def test_close_ends_a_wait(self):
        with ThreadPoolExecutor(1) as pool:
            watcher = self.db.watch("t")
            waiting = pool.submit(list, watcher)
            await_wait(watcher)
            self.db.close()
            self.assertRaises(kiln.StateError, waiting.result, 60)

    def test_its_client_is_freed(self):
        gc.collect()
        before = len(kiln._client_handles._clients)
        self.db.watch("t")
        closed = self.db.watch("t")
        closed.close()
        self.assertRaises(kiln.NotFoundError, self.db.watch, "absent")
        self.assertEqual(len(kiln._client_handles._clients), before)

    def test_an_interrupted_conversion_loses_nothing(self):
        with self.db.watch("t", wait=0) as watcher:
            self.db.sql("INSERT INTO t(rowid) VALUES (1), (2)")
            with mock.patch("kiln._watch.from_json", side_effect=[{}, KeyboardInterrupt]):
                self.assertRaises(KeyboardInterrupt, next, watcher)
            self.assertEqual([each.id for each in watcher], [1, 2])
