# SPDX-License-Identifier: Apache-2.0
"""Loops, batches and savepoints that meet each other, and values that are looked at late."""
import contextlib
import http
import itertools
from unittest import mock

import kiln
from kiln import _collections
from support import Case


class Loops(Case):
    def setUp(self):
        super().setUp()
        self.keys = list(self.filled(self.db, 20))
        self.txn = self.enterContext(self.db.write())
        self.coll = self.txn.collection("c")

    def roll_back(self):
        with contextlib.suppress(ZeroDivisionError), self.txn.savepoint():
            self.coll[b"x"] = b""
            1 / 0

    def test_a_cursor_goes_on_behind_a_rollback(self):
        for step, keys in ("next", self.keys[3:9]), ("prev", self.keys[8:2:-1]):
            cursor, seen = self.coll.cursor(self.keys[3], self.keys[9]), []
            for key, _ in itertools.islice(iter(getattr(cursor, step), None), 30):
                seen.append(key)
                self.roll_back()
            self.assertEqual(seen, keys)
        with contextlib.suppress(ZeroDivisionError), self.txn.savepoint():
            self.coll[self.keys[4] + b"+"] = b""
            cursor.seek(self.keys[4] + b"+")
            1 / 0
        self.assertEqual(cursor.next()[0], self.keys[5])

    def test_a_scan_does_not_take_a_lost_collection_for_its_end(self):
        scan = self.coll.scan()
        next(scan)
        self.coll.drop()
        self.assertRaises(kiln.NotFoundError, list, scan)

    def test_a_container_that_is_gone_does_not_pass_for_an_empty_one(self):
        people = self.txn.container("people", create=True)
        self.assertEqual((people.get(1, 7), 1 in people), (7, False))
        people.drop()
        self.assertRaises(kiln.NotFoundError, people.get, 1)
        self.assertRaises(kiln.NotFoundError, people.__contains__, 1)

    @mock.patch.object(_collections, "_BATCH", 8)
    def test_a_batch_may_come_from_a_scan_of_its_collection(self):
        for reverse, mark in (False, b"z"), (True, b"!"):
            before = dict(self.coll)
            scan = self.coll.scan(reverse=reverse)
            self.coll.put_many((mark + key, value) for key, value in scan)
            self.assertEqual(self.coll, before | {mark + key: before[key] for key in before})

    @mock.patch.object(_collections, "_BATCH", 8)
    def test_a_batch_may_come_from_a_cursor_of_its_collection(self):
        pairs = itertools.islice(iter(self.coll.cursor().next, None), 100)
        self.coll.put_many((b"z" + key, value) for key, value in pairs)
        self.assertEqual(list(self.coll), self.keys + [b"z" + key for key in self.keys])
        self.assertEqual(self.txn._handle.scans, {})

    def test_a_cursor_deletes_its_pair_behind_a_rollback(self):
        cursor = self.coll.cursor(self.keys[3])
        while cursor.next():
            self.roll_back()
            cursor.delete()
        self.assertEqual(list(self.coll), self.keys[:3])

    def test_records_from_a_scan_may_need_a_local_field(self):
        with kiln.open() as db, db.write() as txn:
            txn.container("other", create=True).add({"x": 1})
            records = txn.container("records", create=True)
            records.add_many([{"y": 1}, {"y": "two"}])
            ids = records.add_many({"x": each["y"]} for each in records.scan())
            self.assertEqual(records.get_many(ids), [{"x": 1}, {"x": "two"}])

    def test_a_subclass_of_int_takes_no_type_of_another_container(self):
        with kiln.open() as db, db.write() as txn:
            txn.container("other", create=True).add({"code": 1.5})
            records = txn.container("records", create=True)
            self.assertIs(type(records[records.add({"code": http.HTTPStatus.OK})]["code"]), int)

    @mock.patch.object(_collections, "_BATCH", 8)
    def test_a_batch_behind_its_scan_is_not_kept_in_memory(self):
        first = self.keys[0]
        self.coll.put_many((key, self.coll[first] + b"+") for key in self.coll)
        self.assertEqual(self.coll[self.keys[-1]], b"v0++")

    def test_a_savepoint_ends_those_that_were_set_after_it(self):
        def tried():
            with self.txn.savepoint():
                yield

        waiting, left = tried(), tried()
        with contextlib.suppress(ZeroDivisionError), self.txn.savepoint():
            self.coll.clear()
            next(waiting), next(left)
            1 / 0
        self.assertEqual(list(self.coll), self.keys)
        with self.txn.savepoint():
            self.coll.clear()
            left.close()
            self.assertRaises(kiln.StateError, next, waiting)
        self.assertEqual(len(self.coll), 0)

    def test_a_patch_copies_its_values(self):
        people, patch = self.txn.container("people", create=True), kiln.Patch()
        buffer, group = bytearray(1), {}
        for buffer[0] in 1, 2:
            group["n"] = [buffer]
            patch.append("piece", buffer).append("group", group)
        people.patch(people.add({}), patch)
        self.assertEqual(people[1]["piece"], [b"\1", b"\2"])
        self.assertEqual(people[1]["group"], [{"n": [b"\1"]}, {"n": [b"\2"]}])
        group.update(left=group, right=group)
        self.assertRaises(kiln.TooBigError, patch.set, "group", group)

    def test_different_values_do_not_make_one_key(self):
        self.assertEqual(kiln.KeyFormat(float).pack(2**53), kiln.KeyFormat(float).pack(2.0**53))
        self.assertRaises(kiln.InvalidError, kiln.KeyFormat(float).pack, 2**53 + 1)
        for value in "false", None, 2:
            self.assertRaises(TypeError, kiln.KeyFormat(bool).pack, value)
