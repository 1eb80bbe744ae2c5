# SPDX-License-Identifier: Apache-2.0
"""Random calls against dicts: loops and cursors beside writes, savepoints, renewals and drops.

A seed always gives the same run.  KILN_TEST_SEED is the first, KILN_MODEL_RUNS their number.
"""
import contextlib
import itertools
import os
import random
import unittest
from unittest import mock

import kiln
from kiln import _collections, _records
from support import SEED

RUNS = int(os.environ.get("KILN_MODEL_RUNS") or 12)
STEPS = 1000
GONE, END = "gone", "end"


class Halfway(Exception):
    pass


def outcome(call, *arguments):
    try:
        return call(*arguments)
    except kiln.NotFoundError:
        return GONE


def same(got, *allowed):
    assert got in allowed, f"{got!r} is not {' or '.join(map(repr, allowed))}"


def copied(state):
    """A state has the rows of each Thing that exists.  Rows are replaced, and never changed."""
    return {thing: dict(rows) for thing, rows in state.items()}


class Thing:
    """A collection, container or index.  One of the same name that is made later is another."""

    def __init__(self, kind, container=None):
        self.kind, self.container = kind, container


class Walk:
    """The place of a loop or a cursor in the rows of a thing whose keys are `inside`."""

    def __init__(self, thing, inside):
        self.thing, self.inside, self.place = thing, inside, None

    def rows(self, state):
        if self.thing.kind == "index":
            return {(each["n"], key): (key, each)
                    for key, each in state[self.thing.container].items() if self.inside(each["n"])}
        return {key: (key, value) for key, value in state[self.thing].items() if self.inside(key)}

    def following(self, state, reverse, also_here=False):
        """The next place and what is given there."""
        if self.thing not in state:
            return self.place, GONE
        rows = self.rows(state)
        ahead = [key for key in rows if self.place is None or (also_here and key == self.place)
                 or (key < self.place if reverse else key > self.place)]
        place = (max if reverse else min)(ahead, default=None)
        return place, rows.get(place, END)


class Run:
    def __init__(self, seed, db):
        self.random, self.db, self.trace = random.Random(seed), db, []
        self.commits, self.cursors = [{}], []
        self.reader, self.reader_loops, self.reader_commit = db.read(), [], 0
        self.begin()

    def begin(self):
        self.txn, self.state = self.db.write(), copied(self.commits[-1])
        self.handles, self.loops = {}, []
        self.deleters = set()  # cursors that have not moved since they deleted their pair
        self.cursors = [(cursor, walk, reads) for cursor, walk, reads in self.cursors if reads]
        self.guards, self.saved = [], {}  # savepoints not yet left; the states of those still set

    def go(self):
        moves = {
            self.put: 8, self.delete: 3, self.delete_range: 1, self.put_many: 5, self.read_keys: 3,
            self.write_record: 8, self.patch: 3, self.add_many: 3, self.read_records: 2,
            self.open_loop: 7, self.step_loop: 22, self.open_cursor: 2, self.move_cursor: 12,
            self.set_savepoint: 5, self.end_savepoint: 6, self.try_in_vain: 3, self.drop: 1,
            self.ask_old_handle: 2, self.end: 1.5, self.renew: 1, self.read_on: 6}
        for move in self.random.choices(list(moves), list(moves.values()), k=STEPS):
            self.trace.append(move.__name__)
            move()
        self.compare(self.txn, self.state)
        self.txn.commit()
        self.db.check()

    # ---- ingredients ----

    def chance(self, one_in=2):
        return self.random.randrange(one_in) == 0

    def key(self):
        return bytes(self.random.choices(b"\0ab\xff", k=self.random.randint(1, 3)))

    def value(self):
        return self.random.randbytes(self.random.choice((0, 1, 3, 3, 3, 3, 8, 5000)))

    def record(self):
        n = self.random.randrange(8)
        return {"n": n, f"field{self.random.randrange(20)}": self.random.randbytes(3)}

    def bounds(self):
        start, stop, prefix = (self.key() if self.chance(4) else None for _ in range(3))
        prefix = prefix and prefix[:1]
        return dict(start=start, stop=stop, prefix=prefix), lambda key: (
            (start or b"") <= key and (not stop or key < stop) and key.startswith(prefix or b""))

    def open(self, txn, thing):
        return getattr(txn, thing.kind)(thing.kind)

    def need(self, kind):
        """The thing of a kind, made if there is none, with the writer's handle and its rows."""
        thing = next((each for each in self.state if each.kind == kind), None)
        if thing is None:
            thing = Thing(kind, self.need("container")[0] if kind == "index" else None)
            self.state[thing] = {}
            if kind == "index":
                self.txn.define_index(kind, "container", [kiln.Part("n", int)])
            else:
                getattr(self.txn, kind)(kind, create=True)
        if thing not in self.handles:
            self.handles[thing] = self.open(self.txn, thing)
        return thing, self.handles[thing], self.state[thing]

    def source(self, things, refill, fails_at=None):
        """A list, or a generator that gives all in one object and uses the transaction itself."""
        def generate():
            for i, each in enumerate(things):
                if i == fails_at:
                    raise Halfway
                if self.chance(6):
                    self.try_in_vain()
                yield refill(each)
        return things if fails_at is None and isinstance(things, list) and self.chance() \
            else generate()

    def compare(self, txn, state):
        for thing in state:
            handle, rows = self.open(txn, thing), Walk(thing, lambda key: True).rows(state)
            got = [(each.id, each) for each in handle] if thing.container else list(handle.items())
            same((got, len(handle)), ([rows[key] for key in sorted(rows)], len(rows)))

    # ---- collections ----

    def put(self):
        (_, coll, rows), key, value = self.need("collection"), self.key(), self.value()
        if self.chance(4):
            rows[key] = rows.get(key, b"") + value
            same(coll.append(key, value), len(rows[key]))
        else:
            coll[key] = rows[key] = value

    def delete(self):
        _, coll, rows = self.need("collection")
        keys, buffer = [self.key() for _ in range(self.random.randrange(6))], bytearray()
        count = coll.delete_many(self.source(keys, lambda key: buffer.__init__(key) or buffer))
        same(count, sum(rows.pop(key, None) is not None for key in keys))

    def delete_range(self):
        (_, coll, rows), (bounds, inside) = self.need("collection"), self.bounds()
        same(coll.delete_range(**bounds), len([rows.pop(key) for key in list(rows) if inside(key)]))

    def read_keys(self):
        (_, coll, rows), (bounds, inside) = self.need("collection"), self.bounds()
        keys, buffer = [self.key() for _ in range(6)], bytearray()
        same(coll.get_many(self.source(keys, lambda key: buffer.__init__(key) or buffer)),
             [rows.get(key) for key in keys])
        same(coll.count(**bounds), sum(map(inside, rows)))

    def put_many(self):
        (_, coll, rows), buffers = self.need("collection"), (bytearray(), bytearray())
        pairs = given = [(self.key(), self.value()) for _ in range(self.random.randrange(12))]
        if self.chance():  # of a loop over the same collection, to keys that it could come to
            (bounds, inside), reverse, mark = self.bounds(), self.chance(), self.key()[:1]
            loop = coll.scan(**bounds, reverse=reverse) if self.chance() else \
                iter(getattr(coll.cursor(**bounds), "prev" if reverse else "next"), None)
            given = (((mark + key)[:3], value + b"+") for key, value in loop)
            pairs = [((mark + key)[:3], rows[key] + b"+")
                     for key in sorted(filter(inside, rows), reverse=reverse)]

        def refill(pair):
            buffers[0][:], buffers[1][:] = pair
            return buffers

        fails_at = self.random.randrange(len(pairs)) if pairs and self.chance(4) else None
        try:
            coll.put_many(self.source(given, refill, fails_at))
            same(fails_at, None)
        except Halfway:
            same(dict(coll.items()), *(rows | dict(pairs[:n]) for n in range(fails_at + 1)))
            pairs = coll.items()
        rows.update(pairs)
        same(dict(coll.items()), rows)

    # ---- records ----

    def write_record(self):
        (_, container, rows), record = self.need("container"), self.record()
        key = self.random.choice(list(rows)) if rows and self.chance() else None
        if key is None:
            key = container.add(record)
            assert key > max(rows, default=0)
            rows[key] = record
        elif self.chance():
            container[key] = rows[key] = record
        else:
            del container[key], rows[key]

    def patch(self):
        (_, container, rows), patch, buffer = self.need("container"), kiln.Patch(), bytearray()
        if rows:
            key, pieces = self.random.choice(list(rows)), [self.key(), self.key()]
            patch.increment("n", delta := self.random.randint(-2, 2)).remove("piece")
            for buffer[:] in pieces:
                patch.append("piece", buffer)
            container.patch(key, patch)
            rows[key] = rows[key] | {"n": rows[key]["n"] + delta, "piece": pieces}

    def add_many(self):
        thing, container, rows = self.need("container")
        records = given = [self.record() for _ in range(self.random.randrange(7))]
        if self.chance() and len(rows) < 12:
            loop, walk, reverse = self.loop(self.txn, self.need("index")[0] if self.chance()
                                            else thing)
            found = walk.rows(self.state)
            records = [found[key][1] for key in sorted(found, reverse=reverse)]
            given = itertools.islice((record for _, record in loop), len(records) + 1)
        fails_at = self.random.randrange(len(records)) if records and self.chance(4) else None
        one = {}
        try:
            ids = container.add_many(
                self.source(given, lambda each: one.clear() or one.update(each) or one, fails_at))
            same((len(ids), fails_at), (len(records), None))
        except Halfway:
            ids = [key for key in container if key not in rows]
            assert len(ids) <= fails_at
        rows.update(zip(ids, records))
        while len(rows) > 30:
            key = self.random.choice(list(rows))
            del container[key], rows[key]

    def read_records(self):
        (_, index, _), (_, container, rows) = self.need("index"), self.need("container")
        keys = [self.random.randint(1, max(rows, default=1) + 1) for _ in range(6)]
        same(container.get_many(iter(keys)), [rows.get(key) for key in keys])
        low = self.random.randrange(8)
        found = sorted((each["n"], key) for key, each in rows.items() if each["n"] >= low)
        page = index.range(low=low).page(3)
        rest = index.range(low=low).page(len(rows), page.after).records if page.after else []
        same([(each["n"], each.id) for each in page.records + rest], found)
        same(index.range(low=low).count(), len(found))

    # ---- loops and cursors ----

    def loop(self, txn, thing):
        handle, reverse = self.open(txn, thing), self.chance()
        if thing.kind == "collection":
            bounds, inside = self.bounds()
            return handle.scan(**bounds, reverse=reverse), Walk(thing, inside), reverse
        low, high = self.random.randrange(4), self.random.choice((5, 40, 1 << 40))
        records = iter(handle.range(low=low, high=high, high_exclusive=True, reverse=reverse)) \
            if thing.container else handle.scan(low, high, reverse=reverse)
        return (((each.id, each) for each in records), Walk(thing, lambda n: low <= n < high),
                reverse)

    def open_loop(self):
        thing = self.need(self.random.choice(("collection", "container", "index")))[0]
        self.loops = self.loops[-4:] + [self.loop(self.txn, thing)]

    def step_loop(self):
        if self.loops:
            loop, walk, reverse = entry = self.random.choice(self.loops)
            walk.place, wanted = walk.following(self.state, reverse)
            same(outcome(next, loop, END), wanted)
            if wanted in (GONE, END):
                self.loops.remove(entry)

    def open_cursor(self):
        (thing, coll, _), (bounds, inside) = self.need("collection"), self.bounds()
        reads = thing in self.commits[self.reader_commit] and self.chance(3)
        cursor = (self.open(self.reader, thing) if reads else coll).cursor(**bounds)
        self.cursors = self.cursors[-1:] + [(cursor, Walk(thing, inside), reads)]

    def move_cursor(self):
        if not self.cursors:
            return
        (cursor, walk, reads), reverse = self.random.choice(self.cursors), self.chance()
        how, arguments = self.random.choice(("step",) * 5 + ("edge", "seek", "delete")), ()
        state = self.commits[self.reader_commit] if reads else self.state
        self.trace.append(f"({how})")
        if how == "delete":
            return None if reads else self.delete_at(cursor, walk)
        self.deleters.discard(cursor)
        if how != "step":
            walk.place = self.key() if how == "seek" else None
            arguments = (walk.place,) if how == "seek" else ()
        name = {"step": ("next", "prev"), "edge": ("first", "last"),
                "seek": ("seek", "seek_before")}[how][reverse]
        walk.place, wanted = walk.following(state, reverse, how == "seek")
        same(outcome(getattr(cursor, name), *arguments) or END, wanted)
        if wanted == GONE:  # as any move that finds nothing
            walk.place = None

    def delete_at(self, cursor, walk):
        rows = self.state.get(walk.thing, {})
        if walk.place in rows and cursor in self.deleters:
            # The key was put again, and the cursor is at it only if a rollback came since.
            with contextlib.suppress(kiln.StateError):
                cursor.delete()
                del rows[walk.place]
        elif rows.pop(walk.place, None) is not None:
            cursor.delete()
            self.deleters.add(cursor)
        else:
            with contextlib.suppress(kiln.NotFoundError, kiln.StateError):
                same(cursor.delete(), "an error")

    # ---- savepoints, drops and ends ----

    def set_savepoint(self):
        guard = self.txn.savepoint()
        guard.__enter__()
        self.guards.append(guard)
        self.saved[guard] = copied(self.state)

    def end_savepoint(self):
        if not self.guards:
            return
        guard = self.guards.pop(self.random.randrange(len(self.guards)) if self.chance(3) else -1)
        kind = self.random.choice((None, Halfway, Halfway, GeneratorExit))
        is_refused = guard not in self.saved and kind is not GeneratorExit
        try:
            same((guard.__exit__(kind, kind and kind(), None), is_refused), (False, False))
        except kiln.StateError:
            assert is_refused
        while guard in self.saved:
            state = self.saved.popitem()[1]
            self.state = state if kind else self.state

    def try_in_vain(self):
        with contextlib.suppress(kiln.InvalidError), self.txn.savepoint():
            self.txn.container("container", create=True).add(self.record())
            self.txn.collection("collection", create=True).clear()
            self.txn.collection("collection").put_many([(self.key(), b""), (b"", b"")])
            raise AssertionError("an empty key was taken")

    def drop(self):
        thing, handle, _ = self.need(self.random.choice(("collection", "container", "index")))
        handle.drop()
        self.state = {each: rows for each, rows in self.state.items()
                      if thing not in (each, each.container)}

    def ask_old_handle(self):
        for thing, handle in self.handles.items():
            if thing.kind != "index":
                key, rows = self.key() if thing.kind == "collection" else 1, self.state.get(thing)
                same(outcome(handle.get, key), GONE if rows is None else rows.get(key))
                same(outcome(handle.__contains__, key), GONE if rows is None else key in rows)

    def end(self):
        self.compare(self.txn, self.state)
        if self.chance(4):
            self.txn.abort()
        else:
            self.txn.commit()
            self.commits.append(self.state)
        for loop, _, _ in self.loops:
            with contextlib.suppress(kiln.StateError):
                same(next(loop, END), "an error")
        self.begin()

    # ---- a reader beside the writer ----

    def renew(self):
        self.compare(self.reader, self.commits[self.reader_commit])
        self.reader.renew()
        self.reader_commit = len(self.commits) - 1

    def read_on(self):
        """What a loop has read ahead is of an earlier commit, but it never goes back to one."""
        now = self.reader_commit
        if self.commits[now] and len(self.reader_loops) < 3:
            thing = self.random.choice(list(self.commits[now]))
            self.reader_loops.append((*self.loop(self.reader, thing), now))
        if self.reader_loops:
            loop, walk, reverse, since = self.reader_loops.pop(0)
            steps = [walk.following(state, reverse) for state in self.commits[since:now + 1]]
            got, allowed = outcome(next, loop, END), [row for _, row in steps]
            same(got, *allowed)
            walk.place = steps[allowed.index(got)][0]
            if got not in (GONE, END):
                self.reader_loops.append((loop, walk, reverse, since + allowed.index(got)))


class Model(unittest.TestCase):
    @mock.patch.object(_collections, "_BATCH", 4)
    @mock.patch.object(_records, "BATCH", 4)
    def test_random_calls_do_what_they_do_to_dicts(self):
        for seed in range(SEED, SEED + RUNS):
            with kiln.open() as db:
                run = Run(seed, db)
                try:
                    run.go()
                except Exception as error:
                    error.add_note(f"the last moves: {' '.join(run.trace[-20:])}\n"
                                   f"replay: KILN_TEST_SEED={seed} KILN_MODEL_RUNS=1")
                    raise
