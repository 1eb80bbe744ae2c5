# SPDX-License-Identifier: Apache-2.0
"""Several processes on one directory, and waits for a commit."""
import asyncio
import contextlib
import importlib.util
import json
import os
import signal
import subprocess
import sys
import textwrap
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import kiln
from support import Case

PATIENCE = 120
OTHER = """
import json, kiln, os, sys
db = kiln.open("db", shared=True)
for line in sys.stdin:
    exec(json.loads(line))
    print("done", flush=True)
"""


class Other:
    """A process that has the database open as `db`, and runs the statements that it is sent."""

    def __init__(self, case):
        self.process = case.enterContext(subprocess.Popen(
            [sys.executable, "-c", OTHER], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            text=True))
        case.addCleanup(self.process.kill)
        self.run("")

    def send(self, text):
        print(json.dumps(textwrap.dedent(text)), file=self.process.stdin, flush=True)

    def wait(self):
        assert self.process.stdout.readline() == "done\n"

    def run(self, text):
        self.send(text)
        self.wait()

    def kill(self):
        self.process.kill()
        self.process.wait()


INCREMENT = """
for _ in range(%d):
    with db.write() as txn:
        c = txn.collection("c", create=True)
        c[b"n"] = b"%%d" %% (int(c.get(b"n", b"0")) + 1)
"""


def increment(db, count=1):
    exec(INCREMENT % count, {"db": db})


def counter(db):
    with db.read() as txn:
        return int(txn.collection("c")[b"n"])


def newest(db):
    with db.read() as txn:
        return txn.id


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.005)


class AsOwner(Case):
    """This process opens the database first.  AsGuest runs the same cases the other way round."""

    def start(self):
        self.db = self.enterContext(kiln.open("db", shared=True))
        self.other = Other(self)

    def setUp(self):
        super().setUp()
        self.start()

    def test_no_increment_is_lost(self):
        self.other.send(INCREMENT % 50)
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(increment, [self.db] * 2, [25] * 2))
        self.other.wait()
        self.assertEqual(counter(self.db), 100)
        self.other.run("txn = db.write(); txn.collection('c').clear()")
        self.other.kill()
        increment(self.db)
        self.assertEqual(counter(self.db), 101)
        self.db.check()

    def test_an_exclusive_open_names_the_remedy(self):
        self.assertRaisesRegex(kiln.InUseError, "with shared=True", kiln.open, "db")

    def test_names_follow_the_other_process(self):
        client = self.enterContext(kiln.connect("db"))
        attached = self.enterContext(kiln.connect(self.db))
        with self.db.write() as txn:
            txn.container("t", create=True).add({"a": 1, "b": "x"})
            txn.collection("c", create=True)[b"k"] = b"old"
        reader = self.enterContext(self.db.read())

        def expect(record):
            reader.renew()
            self.assertEqual(list(reader.container("t").values()), [record])
            for source in self.db, client, attached:
                self.assertEqual([row._asdict() for row in source.sql("SELECT * FROM t")], [record])
            self.assertEqual(list(client.query("t")), [record])

        expect({"a": 1, "b": "x"})
        self.other.run("with db.write() as txn: txn.rename_field('a', 'z')")
        expect({"z": 1, "b": "x"})
        with self.db.write() as txn:  # the other process may use its numbers again
            txn.container("aborted", create=True).add({"gone": 1})
            self.assertEqual(list(txn.sql("SELECT * FROM aborted")), [(1,)])
            txn.abort()
        self.other.run("""
            with db.write() as txn:
                txn.container("t").drop()
                txn.collection("c").drop()
                txn.container("t", create=True).add({"a": "text", "n": 2.5})
                txn.collection("c", create=True)[b"k"] = b"new"
            """)
        expect({"a": "text", "n": 2.5})
        self.assertEqual(client.key_get("c", b"k"), b"new")
        client.patch("t", 1, {"a": "again"})
        self.other.run("assert list(db.sql('SELECT a FROM t')) == [('again',)]")

    def test_a_forked_child_is_refused_and_harms_nothing(self):
        self.other.run("""
            import warnings
            warnings.simplefilter("ignore")
            txn = db.write()
            txn.collection("c", create=True)[b"n"] = b"1"
            if (child := os.fork()) == 0:
                for call in db.read, db.write, txn.commit, lambda: db.wait_for_commit(0):
                    try:
                        call()
                        os._exit(1)
                    except kiln.StateError as error:
                        assert "before a fork" in str(error)
                with kiln.open("db", shared=True) as own, own.read() as reader:
                    assert reader.collections() == []
                sys.exit(0)
            assert os.waitpid(child, 0)[1] == 0
            txn.commit()
            """)
        increment(self.db)
        self.other.run(INCREMENT % 1)
        self.assertEqual(counter(self.db), 3)

    def test_a_forked_child_does_not_keep_its_dead_parent_s_lock(self):
        self.other.run("""
            txn = db.write()
            if os.fork() == 0:
                sys.stdin.read()  # until the case ends
                os._exit(0)
            """)
        self.other.kill()
        self.db.write(timeout=PATIENCE).commit()

    def test_a_wait_for_the_other_writer_can_be_ended(self):
        self.other.run("txn = db.write()")
        self.assertRaises(kiln.TimedOutError, self.db.write, timeout=0.01)
        with interrupted(self):
            self.db.write()
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(self.db.write)
            until(lambda: self.db._handle.calls)
            closing = threading.Thread(target=self.db.close)
            closing.start()
            self.assertRaises((kiln.CanceledError, kiln.StateError), waiting.result, PATIENCE)
        self.other.run("txn.commit()")
        closing.join()
        self.assertTrue(self.db.closed)

    def test_a_thread_does_not_wait_for_itself_through_a_second_open(self):
        with kiln.open("./db", shared=True) as second:
            with self.db.write():
                self.assertRaisesRegex(kiln.StateError, "deadlock", second.write)
            increment(second)
        self.assertEqual(counter(self.db), 1)

    def test_a_commit_ends_a_wait(self):
        seen = newest(self.db)
        self.assertRaises(kiln.TimedOutError, self.db.wait_for_commit, seen, timeout=0.01)
        self.assertRaises(kiln.InvalidError, self.db.wait_for_commit, seen, timeout=-1)
        with interrupted(self):
            self.db.wait_for_commit(seen)
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(self.db.wait_for_commit, seen, timeout=PATIENCE)
            until(lambda: self.db._handle.wakers)
            self.other.run(INCREMENT % 1)
            waiting.result()
            self.db.wait_for_commit(seen, timeout=0)
            waiting = pool.submit(self.db.wait_for_commit, 2**63, timeout=PATIENCE)
            until(lambda: increment(self.db) or waiting.done())  # such an id means the newest
            waiting.result()
            waiting = pool.submit(self.db.wait_for_commit, newest(self.db), timeout=PATIENCE)
            until(lambda: self.db._handle.wakers)
            self.db.close()
            self.assertRaisesRegex(kiln.StateError, "closed", waiting.result)

    def test_tasks_wait_for_a_commit(self):
        async def main():
            def wait(timeout=PATIENCE):
                return asyncio.create_task(kiln.aio.wait_for_commit(self.db, seen, timeout=timeout))

            seen, descriptors = newest(self.db), len(os.listdir("/proc/self/fd"))
            canceled, *tasks = (wait() for _ in range(100))
            with self.assertRaises(kiln.TimedOutError):
                await wait(0.01)
            self.assertLess(len(os.listdir("/proc/self/fd")), descriptors + 10)
            canceled.cancel()
            self.assertFalse(any(task.done() for task in tasks))
            self.other.send(INCREMENT % 1)
            await asyncio.gather(*tasks)
            self.assertEqual(counter(self.db), 1)
            self.other.wait()
            seen = newest(self.db)
            with self.assertRaises(kiln.TimedOutError):
                await wait(0)
            self.assertFalse(self.db._handle.wakers)
            asyncio.get_running_loop().call_later(0.01, self.db.close)
            with self.assertRaisesRegex(kiln.StateError, "closed"):
                await wait()

        asyncio.run(main())

    @unittest.skipUnless(importlib.util.find_spec("gevent"), "gevent is not installed")
    def test_greenlets_run_during_a_wait(self):
        subprocess.run([sys.executable, "-c", textwrap.dedent("""
            from gevent import monkey
            monkey.patch_all()
            import gevent, kiln
            def work():
                with kiln.open("db", shared=True) as own, own.write() as txn:
                    gevent.sleep(0.01)
                    txn.container("t", create=True).add({"a": 1})
            db = kiln.open("db", shared=True)
            writers = [gevent.spawn(work) for _ in range(3)]
            db.wait_for_commit(db.read().id)
            gevent.joinall(writers, raise_error=True)
            """)], check=True, timeout=PATIENCE)
        self.assertEqual(list(self.db.sql("SELECT count(*) FROM t")), [(3,)])


class AsGuest(AsOwner):
    def start(self):
        self.other = Other(self)
        self.db = self.enterContext(kiln.open("db", shared=True))


class Paths(Case):
    def test_a_new_database_at_the_path_of_a_moved_one_has_its_own_lock(self):
        with kiln.open("db") as old, old.write():
            os.rename("db", "moved")
            with kiln.open("db") as new:
                increment(new)
                self.assertEqual(counter(new), 1)
            os.rename("db", "new")
            os.rename("moved", "db")


@contextlib.contextmanager
def interrupted(case):
    """The block cannot end by itself, so the signal must end it."""
    previous = signal.signal(signal.SIGALRM, signal.default_int_handler)
    try:
        with case.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)
