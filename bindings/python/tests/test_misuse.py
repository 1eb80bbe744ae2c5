# SPDX-License-Identifier: Apache-2.0
"""Nothing that a program does with the package crashes the interpreter or hangs it."""
import contextlib
import copy
import ctypes as ct
import functools
import gc
import inspect
import io
import itertools
import os
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import kiln
from kiln import _handles, _library, _native
from support import Case

ODD = [None, 0, 1, -1, 2**32, 2**64, 1.5, True, "", "c", "n", "a\0b", "\udc80", b"", b"000001",
       b"x" * 1024, b"x" * 1025, [], [None], [b"k", b""], [(b"k", b"v")], ["n"], (1, 2), {},
       {"n": 1}, {"": 1}, {"n": {}}, {1: 1}, int, object(), kiln.Patch().increment(("n", "n")),
       kiln.Patch().append("n", None), kiln.Patch().insert(("n", 5), [1, 2]), [kiln.Part(())]]
REFUSALS = (kiln.Error, TypeError, ValueError, OverflowError, KeyError, AttributeError)


def everything(txn):
    """One of each kind of object that a transaction gives out."""
    coll, people = txn.collection("c", create=True), txn.container("c", create=True)
    coll.put_many((b"%06d" % i, b"v") for i in range(40))
    people.add_many({"n": i} for i in range(5))
    index = txn.define_index("c", "c", ["n"])
    return [txn, coll, people, index, index.range(), coll.cursor(), coll.open_value(b"000001").raw]


def methods(thing):
    return [getattr(thing, name) for name, member in vars(type(thing)).items()
            if inspect.isfunction(member) and (name[0] != "_" or name.endswith("item__"))]


class Misuse(Case):
    def try_oddly(self, method):
        least = sum(each.default is each.empty and each.kind == each.POSITIONAL_OR_KEYWORD
                    for each in inspect.signature(method).parameters.values())
        try:
            result = method(*self.random.choices(ODD, k=least + self.random.choice([0, 0, 1])))
            if hasattr(result, "__next__") or isinstance(result, kiln.Range):
                list(itertools.islice(result, 3))
        except REFUSALS:
            pass

    def test_any_call_with_any_arguments_in_any_order(self):
        for _ in range(int(os.environ.get("KILN_PYTHON_ROUNDS", 30))):
            with kiln.open() as db:
                things = everything(db.write())
                calls = [method for thing in things for method in methods(thing)
                         if method.__name__ not in ("commit", "abort", "drop")] * 4
                calls += [thing.drop for thing in things[1:4]]
                calls.append(self.random.choice([things[0].commit, things[0].abort, db.close]))
                for method in self.random.sample(calls, len(calls)):
                    self.try_oddly(method)

    def test_use_after_the_end(self):
        for end in "commit", "abort", "close":
            txn, coll, people, index, found, cursor, file = everything(self.db.write())
            iterators = [iter(coll), iter(people), iter(found)]
            list(map(next, iterators))
            getattr(self.db if end == "close" else txn, end)()
            for call in (txn.commit, txn.__enter__, coll.clear, people.defaults, index.info,
                         found.count, cursor.first, file.read, *(i.__next__ for i in iterators)):
                self.assertRaises(kiln.StateError, call)
        for call in self.db.read, self.db.write, self.db.stat, self.db.check, self.db.compact:
            self.assertRaises(kiln.StateError, call)

    def test_a_close_does_not_pass_for_a_commit(self):
        with self.assertRaises(kiln.StateError), self.db.write():
            self.db.close()

    def test_a_thread_does_not_wait_for_itself(self):
        with self.db.write() as txn:
            self.assertRaises(kiln.StateError, self.db.write)
            self.assertRaises(kiln.StateError, self.db.compact)
            self.assertRaises(kiln.TimedOutError, self.db.write, timeout=0.01)
            self.assertRaises(TypeError, copy.copy, txn)

    def test_collection_in_any_order(self):
        for cyclic in [False, True] * 8:
            db = kiln.open()
            things = [db, *everything(db.write())]
            things += [iter(things[2]), iter(things[3]), iter(things[5])]
            list(map(next, things[-3:]))
            del db
            self.random.shuffle(things)
            if cyclic:
                things.append(things)
            del things
            if cyclic:
                gc.collect()
            self.assertEqual(_handles.databases, {self.db._handle})

    def test_a_writer_that_is_dropped_gives_up_its_turn(self):
        self.db.write().collection("c", create=True)
        self.assertEqual(self.db.write(timeout=0).collections(), [])

    def test_threads_on_one_transaction_and_a_close(self):
        _, coll, people, _, found, cursor, _ = everything(self.db.write())
        started = threading.Barrier(6)

        def work(call):
            call()
            started.wait(60)
            with self.assertRaises((kiln.StateError, kiln.CanceledError)):
                while True:
                    call()

        def wait_for_the_turn():
            while True:
                self.db.write().abort()

        calls = [lambda: coll.increment(b"n"), lambda: (cursor.next(), list(coll), list(found)),
                 lambda: people.patch(1, {"n": 7}), self.db.read, self.db.check]
        with ThreadPoolExecutor(6) as pool, self.db:
            results = [pool.submit(work, call) for call in calls]
            results.append(pool.submit(self.assertRaises, kiln.StateError, wait_for_the_turn))
            started.wait(60)
            while coll.increment(b"n") < 50:
                pass
            self.db.close()
            for result in results:
                result.result()

    def test_callbacks_that_raise_or_come_back(self):
        self.filled(self.db, 1000)
        self.assertRaises(ZeroDivisionError, self.db.check, progress=lambda *_: 1 / 0)
        self.assertRaises(kiln.StateError, self.db.check, progress=lambda *_: self.db.close())
        self.assertRaises(SystemExit, self.db.backup, mock.Mock(write=lambda _: sys.exit()))
        with self.db.write() as txn:
            coll = txn.collection("c")
            for call in txn.abort, txn.commit, coll.clear, self.db.close:
                self.assertRaises(kiln.StateError, coll.put_file, b"k",
                                  mock.Mock(read=lambda _: call()), 9000)
            self.assertRaises(kiln.InvalidError, coll.put_file, b"k",
                              mock.Mock(read=lambda size: bytes(size + 1)), 9000)
            self.assertEqual(len(coll), 1000)

    def test_a_signal_that_is_pending_when_a_callback_begins(self):
        self.addCleanup(signal.signal, signal.SIGINT,
                        signal.signal(signal.SIGINT, signal.default_int_handler))
        callbacks, answers = _library.Callbacks(), []
        callback = callbacks.wrap(_native.kiln_compact_progress, lambda *_: None)
        steps = [functools.partial(getattr(ct.CDLL(None), "raise"), signal.SIGINT),
                 functools.partial(callback, None, 0, 0)]
        answers.extend(map(functools.partial.__call__, steps))  # no bytecode runs between the two
        self.assertEqual(answers, [0, _native.KILN_CANCELED])
        self.assertRaises(KeyboardInterrupt, callbacks.check, _native.KILN_CANCELED)

    def test_interrupts_at_any_moment(self):
        def interrupt(*_):
            raise KeyboardInterrupt

        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, interrupt))
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)
        self.enterContext(mock.patch("sys.unraisablehook", lambda _: None))  # in finalizers
        for _ in range(300):
            try:
                signal.setitimer(signal.ITIMER_REAL, self.random.uniform(1e-6, 0.002))
                with self.db.write(timeout=60) as txn:
                    everything(txn)[1].put_file(b"k", io.BytesIO(bytes(9000)), 9000)
                    txn.fields()
                signal.setitimer(signal.ITIMER_REAL, 0)
            except KeyboardInterrupt:
                pass
            txn = None
        self.db.write().abort()
        self.db.check()
        with ThreadPoolExecutor(1) as pool, pool.submit(self.db.write).result():
            with self.assertRaises(KeyboardInterrupt):
                signal.setitimer(signal.ITIMER_REAL, 0.01)
                self.db.write()

    def test_a_writer_that_only_a_cycle_refers_to_blocks_nothing(self):
        for timeout in (None, 0):
            cycle = [self.db.write()]
            cycle.append(cycle)
            del cycle
            self.db.write(timeout=timeout).abort()

    def test_an_interrupt_on_entry_to_any_function_of_a_commit_frees_the_lock(self):
        def interrupt(*_):
            if next(calls) == nth:
                raise KeyboardInterrupt

        self.addCleanup(sys.settrace, None)
        for nth in range(6):
            txn, calls = self.db.write(timeout=0), iter(range(100))
            with contextlib.suppress(KeyboardInterrupt):
                sys.settrace(interrupt)
                txn.commit()
                sys.settrace(None)
            txn.abort()
        self.db.write(timeout=0).abort()

    def test_fork(self):
        with kiln.open("db") as db, db.write() as txn:
            things = everything(txn)
            if (child := os.fork()) == 0:
                try:
                    self.assertRaisesRegex(kiln.StateError, "fork", things[1].get, b"k")
                    self.assertRaises(kiln.StateError, db.read)
                    self.assertRaises(kiln.StateError, txn.commit)
                    del things
                    db.close()
                    with kiln.open() as own:
                        self.filled(own, 10)
                    os._exit(0)
                finally:
                    os._exit(1)
            self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_exit_with_everything_open(self):
        program = """if True:
            import kiln, threading
            db = kiln.open("db", durability=kiln.Durability.LAZY, lazy_ms=60000)
            with db.write() as txn:
                txn.collection("c", create=True)[b"k"] = b"v"
            cursor = db.write().collection("c").cursor()
            def work(call):
                try:
                    while True:
                        call()
                except kiln.Error:
                    pass
            for call in cursor.next, db.check, db.write:
                threading.Thread(target=work, args=[call], daemon=True).start()
            """
        done = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=120)
        self.assertEqual((done.returncode, done.stderr), (0, b""))
        with kiln.open("db") as db:
            self.assertEqual(db.stat()["recovered_txns"], 0)
            self.assertEqual(db.read().collection("c"), {b"k": b"v"})
