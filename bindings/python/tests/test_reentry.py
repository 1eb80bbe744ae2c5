# SPDX-License-Identifier: Apache-2.0
"""Signal handlers and finalizers come in between anywhere, and may call anything.

A profile function stands for them: it runs where a function begins and where a built-in returns.
KILN_PYTHON_ROUNDS makes the random part longer.
"""
import io
import itertools
import os
import sys
from unittest import mock

import kiln
from support import Case

PACKAGE = os.path.dirname(kiln.__file__)


class Interrupt(BaseException):
    pass


def throw(kind):
    raise kind


def quietly(call):
    try:
        call()
    except kiln.InvalidError:  # the library has got a null pointer
        raise
    except (kiln.Error, Interrupt, StopIteration):
        pass
    except (RuntimeError, ValueError) as error:
        if "generator" not in str(error):  # it has met a StopIteration, or is running already
            raise


def disturbed(call, intruder, is_due):
    """Make a call, and run the intruder at each place in the package where is_due() says so."""
    def profile(frame, event, _):
        if (event in ("call", "c_return") and frame.f_code.co_filename.startswith(PACKAGE)
                and is_due()):
            intruder()

    sys.setprofile(profile)
    try:
        quietly(call)
    finally:
        sys.setprofile(None)


class Scene:
    """A writer with all that it gives out, and what can be done with those by name."""

    def __init__(self, db):
        txn = self.txn = db.write(timeout=0)
        coll, people, found = txn.collection("c"), txn.container("c"), txn.index("c").range()
        cursor, file = coll.cursor(), coll.open_value(b"000001").raw
        self.iterators = pairs, records, entries = coll.scan(), people.scan(), found.entries()
        for iterator in self.iterators:
            next(iterator)

        def savepoint():
            with txn.savepoint():
                coll.delete_range(prefix=b"00001")
                raise Interrupt

        self.uses = {
            "get": lambda: coll.get(b"k"), "put_many": lambda: coll.put_many({b"k": b"v"}),
            "get_many": lambda: coll.get_many([b"k"]), "split": lambda: coll.split(3),
            "put_file": lambda: coll.put_file(b"f", io.BytesIO(bytes(9000)), 9000),
            "read": lambda: file.read(9), "cursor": cursor.next, "pairs": lambda: next(pairs),
            "add_many": lambda: people.add_many([{"n": 1}, {"n": 2}]),
            "patch": lambda: people.patch(1, {"n": 9}), "ids": lambda: people.get_many([1, 2]),
            "records": lambda: next(records), "entries": lambda: next(entries),
            "page": lambda: found.page(2), "fields": txn.fields, "savepoint": savepoint}
        self.ends = {"abort": txn.abort, "commit": txn.commit, "close": cursor.close,
                     "interrupt": lambda: throw(Interrupt), "stop": lambda: throw(StopIteration)}
        self.calls = self.uses | self.ends

    def intruder(self, name):
        call = self.calls[name]
        return call if name in ("interrupt", "stop") else lambda: quietly(call)


class Reentry(Case):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch("sys.unraisablehook", lambda _: None))  # in finalizers
        self.prepare(self.db)

    def prepare(self, db):
        self.filled(db, 20)
        with db.write() as txn:
            txn.container("c", create=True).add_many({"n": i} for i in range(5))
            txn.define_index("c", "c", ["n"])

    def at_each_place(self, call, intruder):
        """The scenes in which the intruder has come into the call, each at another place."""
        for place in itertools.count():
            scene, passed = Scene(self.db), itertools.count()
            disturbed(call(scene), intruder(scene), lambda: next(passed) == place)
            yield scene
            scene.txn.abort()
            if next(passed) <= place:
                return

    def sweep(self, name, intruder):
        for scene in self.at_each_place(lambda scene: scene.calls[name],
                                        lambda scene: scene.intruder(intruder)):
            for use in "get", "add_many", "cursor", "pairs", "records", "entries":
                quietly(scene.uses[use])

    def test_an_end_comes_into_a_call(self):
        self.sweep("get", "abort")
        self.sweep("commit", "abort")

    def test_an_interrupt_comes_into_an_end(self):
        self.sweep("abort", "interrupt")

    def test_a_stop_iteration_comes_into_a_batch(self):
        self.sweep("add_many", "stop")

    def test_an_iterator_is_entered_twice_and_loses_nothing(self):
        for which, count in (0, 20), (2, 5):
            got = []
            for scene in self.at_each_place(
                    lambda scene: lambda: got.extend(itertools.islice(scene.iterators[which], 16)),
                    lambda scene: lambda: quietly(
                        lambda: got.append(next(scene.iterators[which])))):
                self.assertEqual(1 + len(got) + len(list(scene.iterators[which])), count)
                got.clear()

    def test_anything_comes_into_anything(self):
        draw = self.random
        for _ in range(int(os.environ.get("KILN_PYTHON_ROUNDS", 30))):
            with kiln.open() as db:
                self.prepare(db)
                for _ in range(5):
                    scene, rate = Scene(db), draw.choice([0.01, 0.1])
                    scene.calls["close the database"] = db.close
                    names = [*scene.uses] * 3 + [*scene.calls]
                    for name in draw.choices(names, k=20):
                        disturbed(scene.calls[name], lambda: scene.intruder(draw.choice(names))(),
                                  lambda: draw.random() < rate)
                    scene.txn.abort()
                    if db.closed:
                        break
                    db.check()
