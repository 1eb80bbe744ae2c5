# SPDX-License-Identifier: Apache-2.0
"""Operations on a single key, which the accelerator runs."""
import contextlib
import copy
import gc
import importlib.util
import operator
import os
import pathlib
import pickle
import signal
import subprocess
import sys
import threading
import time
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import kiln
from kiln import _accelerate, _native, _records
from support import Case


def operations(coll: kiln.Collection) -> list[Callable[[Any], object]]:
    """Each takes a key.  In this order they all succeed, and leave the key absent."""
    return [lambda key: coll.insert(key, b"1"), lambda key: coll.replace(key, b"2"),
            lambda key: operator.setitem(coll, key, b"3"), coll.get, coll.__getitem__,
            lambda key: coll.append(key, b"4"), lambda key: coll.compare_swap(key, b"34", b""),
            coll.__contains__, coll.__delitem__, coll.discard]


class SingleKeys(Case):
    def setUp(self) -> None:
        super().setUp()
        self.txn = self.db.write()
        self.coll = self.txn.collection("c", create=True)

    def all_raise(self, kind: type[Exception], text: str, key: object = b"k") -> None:
        for operation in operations(self.coll):
            self.assertRaisesRegex(kind, text, operation, key)

    def test_an_unusable_accelerator_is_ignored(self) -> None:
        with mock.patch.object(_accelerate, "_INTERFACE_VERSION", 0):
            self.assertIsNone(_accelerate._load())
        pathlib.Path(_accelerate._FILE).write_bytes(b"not a library")
        with mock.patch.object(_accelerate, "library_folder", os.getcwd()):
            self.assertIsNone(_accelerate._load())

    def test_arguments_and_results(self) -> None:
        for kind in bytes, bytearray, memoryview, type("Subclass", (bytes,), {}):
            self.assertEqual([operation(kind(b"a\0b")) for operation in operations(self.coll)],
                             [None, None, None, b"3", b"3", 2, None, True, None, False])
            for value in b"", b"\0v":
                self.coll[b"k"] = kind(value)
                self.assertEqual(self.coll[b"k"], value)
        self.assertEqual(self.coll.get(key=b"absent", default=7), 7)
        large = bytes(1 << 24)  # kiln_get refuses it with KILN_TOOBIG
        self.coll.replace(value=large, key=b"k")
        self.assertTrue(self.coll[b"k"] == large)

    def test_errors(self) -> None:
        self.all_raise(TypeError, "expected bytes, not str", "k")
        self.assertRaises(TypeError, self.coll.insert, b"k", None)
        self.assertRaises(kiln.TooBigError, self.coll.insert, bytes(1025), b"")
        self.assertRaises(kiln.NotFoundError, self.coll.replace, b"k", b"")
        self.assertRaises(KeyError, self.coll.__getitem__, b"k")
        self.coll[b"k"] = b""
        self.assertRaises(kiln.ExistsError, self.coll.insert, b"k", b"")
        self.txn.commit()
        self.all_raise(kiln.StateError, "ended")
        self.all_raise(kiln.StateError, "ended", "k")
        self.coll = self.db.read().collection("c")
        self.assertRaises(kiln.ReadOnlyError, self.coll.insert, b"new", b"")
        self.assertRaises(kiln.ReadOnlyError, self.coll.discard, b"k")
        self.db.close()
        self.all_raise(kiln.StateError, "closed")

    def test_a_dropped_collection(self) -> None:
        self.coll.drop()
        self.all_raise(kiln.NotFoundError, "collection")

    def test_get_many_with_values_that_grow_and_shrink(self) -> None:
        pairs = {b"%04d" % n: bytes([n % 256]) * (70000 if n // 50 == 2 else n % 3)
                 for n in range(3000)}
        self.coll.put_many(pairs)
        keys = [*pairs, b"absent", b"0101"]
        self.assertTrue(self.coll.get_many(keys) == list(map(pairs.get, keys)))

    def test_each_get_of_an_index_gives_the_first_record(self) -> None:
        people = self.txn.container("people", create=True)
        people.add_many([{"town": "Oslo", "age": 9}, {"town": "Oslo", "age": 7}, {"age": 1}])
        index = self.txn.define_index("by_town", "people", ["town", "age"])
        for _ in range(2):  # the first get reads the parts
            found = [index.get(*values) for values in (["Oslo"], ["Oslo", 9], [None], ["Rome"])]
            self.assertEqual([record and record.id for record in found], [2, 1, 3, None])
        self.assertRaises(kiln.InvalidError, index.get, "Oslo", 9, 1)
        index.drop()
        self.assertRaises(kiln.NotFoundError, index.get, "Oslo")
        self.txn.abort()
        self.assertRaises(kiln.StateError, index.get, "Oslo")

    def test_a_member_that_another_language_has_inserted_into_an_array(self) -> None:
        things = self.txn.container("things", create=True)
        number, dictionary = things.add({"a": [1, None, 2]}), things._dictionary
        path, items = [(dictionary.find("a")[0], 1)], dictionary.flatten({"b": 3})
        _records._record_patch(dictionary, number, [(_native.KILN_EDIT_INSERT, path, items)], 0)
        self.assertEqual(things[number], {"a": [1, None, 2], "b": 3})

    def test_a_patch_that_gives_its_container_a_field_of_its_own(self) -> None:
        self.txn.container("other", create=True).add({"a": 1, "c": "text"})
        things = self.txn.container("things", create=True)
        olds: list[Any] = [[], [None], [[]]]
        for number in [things.add({"c": old, "z": 0}) for old in olds]:
            things.patch(number, {"c": [5, 6] if number == 2 else 5})
        self.assertEqual([record["c"] for record in things.scan()], [5, [5, 6], 5])
        things.patch(1, {"a": 1, "g": {"a": "x"}})
        self.assertEqual(things[1], {"c": 5, "z": 0, "a": 1, "g": {"a": "x"}})

    def test_a_patch_removes_a_member_without_values(self) -> None:
        """Its name has a field that was hidden since, or none at all."""
        self.txn.container("other", create=True).add({"c": "text"})
        things = self.txn.container("things", create=True)
        number = things.add({"c": [None], "q": [[]], "r": None, "g": [{"q": None}, {"q": []}]})
        things.add({"c": 1})
        things.patch(number, kiln.Patch().remove("c").remove(("g", 1, "q")).remove(("none", "q")))
        self.assertEqual(things[number], {"q": [[]], "r": None, "g": [{"q": None}, {}]})
        things.patch(number, kiln.Patch().remove("q").set("r", None).remove(("g", 7, "q")))
        self.assertEqual(things[number], {"g": [{"q": None}, {}]})

    def test_a_scan_sees_changes(self) -> None:
        self.coll.update({b"a": b"", b"c": b"", b"d": b""})
        keys = iter(self.coll)
        next(keys)
        self.coll[b"b"] = b""
        self.assertEqual(next(keys), b"b")
        del self.coll[b"c"]
        self.assertEqual(list(keys), [b"d"])

    def test_arguments_by_name(self) -> None:
        self.coll.insert(value=b"1", key=b"k")
        self.coll.compare_swap(b"k", desired=b"2", expected=b"1")
        self.assertEqual(self.coll.append(b"k", data=b"3"), 2)
        self.assertEqual(self.coll.get(default=7, key=b"absent"), 7)
        self.assertEqual(self.txn.collection(name="c").cursor().seek(key=b"a"), (b"k", b"23"))
        for text, call in [("needs the argument 'value'", lambda: self.coll.insert(b"k")),
                           ("repeated argument 'key'", lambda: self.coll.get(b"k", key=b"k")),
                           ("unexpected .* 'data'", lambda: self.coll.discard(b"k", data=b"")),
                           ("at most 1", lambda: self.txn.collection("c", True)),
                           ("cannot create", kiln.Collection)]:
            self.assertRaisesRegex(TypeError, text, call)

    def test_a_thread_waits_for_a_call_that_began_without_the_lock(self) -> None:
        def read(size: int) -> bytes:
            waiting.append(pool.submit(self.coll.get, b"k"))
            waiting.append(pool.submit(self.coll.merge, b"k", lambda value: value))
            time.sleep(0.05)
            return b"x" * size

        waiting: list[Any] = []
        with ThreadPoolExecutor(2) as pool:
            self.coll.put_file(b"k", mock.Mock(read=read), 3)
        self.assertEqual([each.result() for each in waiting], [b"xxx", None])

    def test_the_first_batch_of_a_scan(self) -> None:
        pairs = [(b"%02d" % n, bytes(n % 3 * 30000)) for n in range(40)]
        self.coll.put_many(pairs)
        self.txn.commit()
        coll = (txn := self.db.read()).collection("c")
        for count in range(41):
            stop = b"%02d" % count
            self.assertEqual(list(coll.scan(stop=stop)), pairs[:count])
            self.assertEqual(list(coll.scan_keys(stop=stop, reverse=True)),
                             [key for key, _ in reversed(pairs[:count])])
        begun, fresh, late = (coll.scan_keys(b"38") for _ in range(3))
        self.assertEqual(next(begun), b"38")
        with self.db.write() as writer:
            del writer.collection("c")[b"38"]
            writer.collection("c")[b"99"] = b""
        txn.renew()
        self.assertEqual([list(begun), list(fresh)], [[b"39", b"99"]] * 2)
        txn.abort()
        self.assertRaises(kiln.StateError, next, late)

    def test_a_forked_child_gets_no_first_batch(self) -> None:
        self.coll[b"k"] = b"v"
        self.txn.commit()
        scan = self.db.read().collection("c").scan()
        if (child := os.fork()) == 0:
            try:
                self.assertRaises(kiln.StateError, next, scan)
                os._exit(0)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_a_bad_label_leaves_no_reader(self) -> None:
        try:
            self.db.read(label=5)
        except TypeError:
            self.assertEqual(self.db._handle.transactions, {self.txn._handle})
        else:
            self.fail("the label is accepted")

    def test_a_collection_is_copied_but_not_pickled(self) -> None:
        self.coll[b"k"] = b"v"
        self.assertEqual(copy.copy(self.coll)[b"k"], b"v")
        self.assertRaises(TypeError, pickle.dumps, self.coll, 0)

    def test_a_callback_is_refused(self) -> None:
        def read(size: int) -> bytes:
            self.all_raise(kiln.StateError, "inside")
            return bytes(size)

        self.coll.put_file(b"k", mock.Mock(read=read), 9000)

    def test_threads_share_a_transaction_until_a_close(self) -> None:
        started = threading.Barrier(4)

        def work(key: bytes) -> None:
            for operation in operations(self.coll) * 100:
                operation(key)
            started.wait(60)
            with self.assertRaisesRegex(kiln.StateError, "closed"):
                while True:
                    self.coll[key] = key

        with ThreadPoolExecutor(3) as pool, self.db:
            results = pool.map(work, [b"a", b"b", b"c"])
            started.wait(60)
        list(results)

    def test_a_put_releases_the_gil(self) -> None:
        stop, value, deadline = threading.Event(), bytes(1 << 16), time.monotonic() + 60

        def work() -> None:
            while not stop.is_set() and time.monotonic() < deadline:
                self.coll[b"k"] = value

        # With this interval, the main thread runs only when the worker releases the GIL.
        self.addCleanup(sys.setswitchinterval, sys.getswitchinterval())
        sys.setswitchinterval(120)
        worker = threading.Thread(target=work)
        worker.start()
        while not (busy := self.txn._handle.busy) and worker.is_alive():
            time.sleep(0.001)
        stop.set()
        worker.join()
        self.assertEqual(busy, worker.ident)

    def test_an_interrupt_leaves_the_transaction_unlocked(self) -> None:
        gc.collect()  # a finalizer would swallow the exception
        self.addCleanup(signal.signal, signal.SIGALRM,
                        signal.signal(signal.SIGALRM, signal.default_int_handler))
        for _ in range(100):
            with self.assertRaises(KeyboardInterrupt):
                signal.setitimer(signal.ITIMER_REAL, self.random.uniform(1e-6, 1e-3))
                while True:
                    self.coll[b"k"] = b"v"
            self.assertRaises(RuntimeError, self.txn._handle.lock.release)

    def test_an_interrupt_in_the_end_of_a_transaction_leaves_no_handle(self) -> None:
        def interrupt(frame: Any, event: str, _: object) -> None:
            if event == "call" and frame.f_code.co_name == "tidy":
                raise KeyboardInterrupt  # which also removes this function

        with kiln.open() as db:
            txn = db.write()
            sys.setprofile(interrupt)
            self.assertRaises(KeyboardInterrupt, txn.abort)
            self.assertFalse(db._handle.transactions or db._handle.writers.open)

    def test_a_fork_while_another_thread_has_the_lock(self) -> None:
        with ThreadPoolExecutor(1) as pool:
            pool.submit(self.txn._handle.lock.acquire).result()
            if (child := os.fork()) == 0:
                try:
                    signal.alarm(60)
                    self.all_raise(kiln.StateError, "fork")
                    os._exit(0)
                finally:
                    os._exit(1)
            pool.submit(self.txn._handle.lock.release).result()
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    @unittest.skipUnless(importlib.util.find_spec("gevent"), "gevent is not installed")
    def test_a_greenlet_waits_for_the_lock(self) -> None:
        subprocess.run([sys.executable, "-c", """if True:
            import gevent.monkey, kiln
            gevent.monkey.patch_all()
            coll = kiln.open().write().collection("c", create=True)
            reader = gevent.spawn(coll.get, b"k")
            coll.merge(b"k", lambda _: gevent.sleep(0.01) or b"merged")
            assert reader.get() == b"merged"
            """], check=True, timeout=120)

    def test_nothing_leaks(self) -> None:
        handle, key = self.txn._handle, os.urandom(8)
        watched = key, self.coll, handle, handle.pointer
        gc.collect()
        counts, blocks = list(map(sys.getrefcount, watched)), sys.getallocatedblocks()
        for _ in range(1000):
            self.db.read().abort()
            for operation in operations(self.coll) + operations(self.coll)[1:]:
                with contextlib.suppress(kiln.NotFoundError):
                    operation(key)
        del operation
        gc.collect()
        self.assertEqual(list(map(sys.getrefcount, watched)), counts)
        self.assertLess(sys.getallocatedblocks() - blocks, 900)
