# SPDX-License-Identifier: Apache-2.0
"""Exits, multiprocessing children, gevent and Ctrl-C."""
import importlib.util
import os
import signal
import subprocess
import sys
import textwrap
import unittest
from concurrent.futures import ThreadPoolExecutor

import kiln
from support import Case

# Commits of this database are lost unless it is closed.
HELPERS = """
def start():
    global db
    import kiln
    db = kiln.open("db", durability=kiln.Durability.LAZY, lazy_ms=600000)
def put(key):
    with db.write() as txn:
        txn.collection("c", create=True)[key] = b""
"""


class Programs(Case):
    def keys_after(self, text):
        with open("program.py", "w") as file:
            file.write(HELPERS + textwrap.dedent(text))
        done = subprocess.run([sys.executable, "program.py"], capture_output=True, timeout=240)
        self.assertEqual((done.returncode, done.stderr.decode()), (0, ""))
        with kiln.open("db") as db, db.read() as txn:
            self.assertEqual(db.stat()["recovered_txns"], 0)
            return b" ".join(txn.collection("c")).decode()

    def test_exit_handlers_run_before_the_close(self):
        self.assertEqual(self.keys_after("""
            import atexit
            atexit.register(put, b"early")
            start()
            atexit.register(put, b"late")
            """), "early late")

    def test_an_open_while_the_interpreter_ends(self):
        self.assertEqual(self.keys_after("""
            import kiln
            class Late:
                def __del__(self, open=kiln.open):
                    with open("db") as db, db.write() as txn:
                        txn.collection("c", create=True)[b"finalizer"] = b""
            late = Late()
            """), "finalizer")

    def test_children_of_multiprocessing_close(self):
        self.assertEqual(self.keys_after("""
            import atexit, multiprocessing, threading
            def late():
                threading.main_thread().join()
                put(b"thread")
            def work(method):
                start()
                put(method.encode())
                if method == "spawn":
                    atexit.register(put, b"atexit")
                if method == "forkserver":
                    threading.Thread(target=late).start()
            if __name__ == "__main__":
                for method in "spawn", "forkserver", "fork":
                    child = multiprocessing.get_context(method).Process(target=work, args=[method])
                    child.start()
                    child.join()
            """), "atexit fork forkserver spawn thread")

    @unittest.skipUnless(importlib.util.find_spec("gevent"), "gevent is not installed")
    def test_greenlets_take_turns(self):
        self.assertEqual(self.keys_after("""
            from gevent import monkey
            monkey.patch_all()
            import gevent, kiln, threading, time
            start()
            order = []
            def work(name):
                for _ in range(2):
                    with db.write() as txn:
                        order.append(name)
                        time.sleep(0.005)
                        txn.collection("c", create=True)[name.encode()] = b""
            writers = [gevent.spawn(work, name) for name in "abc"]
            gevent.joinall([*writers, gevent.spawn(db.compact)], raise_error=True)
            assert "".join(order) == "abcabc", order

            told = threading.Event()
            gevent.spawn_later(0.01, db.close)
            db = kiln.open("db", wait=None, on_event=lambda event: told.set())
            put(b"d")
            db.checkpoint()
            assert told.wait(120)
            """), "a b c d")


class Interrupts(Case):
    def interrupted(self, call):
        """The call cannot end by itself, so the signal must end it."""
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            call()

    def setUp(self):
        super().setUp()
        self.addCleanup(signal.signal, signal.SIGALRM,
                        signal.signal(signal.SIGALRM, signal.default_int_handler))
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)

    def test_each_wait_ends(self):
        with kiln.open("db", archive_dir="archive") as db, ThreadPoolExecutor(1) as pool:
            self.filled(db, 1000)
            self.interrupted(lambda: kiln.open("db", wait=None))
            self.interrupted(lambda: db.backup("backup", bytes_per_second=1))
            self.assertFalse([name for name in os.listdir() if name.startswith("backup")])
            with pool.submit(db.write).result():
                for call in db.write, db.compact, db.archive_now:
                    self.interrupted(call)
            db.compact()
            db.check()

    def test_a_handler_may_write_while_the_main_thread_waits(self):
        def handler(*_):
            held.abort()
            self.filled(self.db, 1)

        with ThreadPoolExecutor(1) as pool:
            held = pool.submit(self.db.write).result()
            signal.signal(signal.SIGALRM, handler)
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            with self.db.write() as txn:
                self.assertEqual(len(txn.collection("c")), 1)


class Imports(Case):
    def run_program(self, text):
        subprocess.run([sys.executable, "-c", textwrap.dedent(text)], check=True, timeout=120)

    def test_keys_load_neither_sql_nor_the_cluster(self):
        self.run_program("""
            import sys, kiln
            assert "kiln._database" not in sys.modules
            with kiln.open("db") as db, db.write() as txn:
                txn.collection("c", create=True)[b"k"] = b"v"
            assert not {"kiln._client", "kiln._cluster", "kiln.dbapi"} & set(sys.modules)
            maps = open("/proc/self/maps").read()
            assert "libkiln-sql" not in maps and "libkiln-client" not in maps
            """)

    def test_threads_may_race_for_the_first_use_of_each_name(self):
        self.run_program("""
            import kiln
            from concurrent.futures import ThreadPoolExecutor
            assert set(kiln.__all__) <= set(dir(kiln))
            with ThreadPoolExecutor(16) as pool:
                values = pool.map(lambda name: getattr(kiln, name), kiln.__all__)
                assert [value.__name__ for value in values] == kiln.__all__
            """)
