# SPDX-License-Identifier: Apache-2.0
"""The package as it is meant to be used."""
import doctest
import inspect
import io
import logging
import math
import shutil
from array import array
from datetime import datetime, timedelta, timezone
from itertools import islice
from pathlib import Path

import kiln
from support import Case

NOON = datetime(2024, 5, 1, 12, 0, 0, 7, timezone(timedelta(hours=2)))


class Documents(Case):
    def test_the_tutorial(self):
        readme = str(Path(__file__).resolve().parents[1] / "README.md")
        self.assertEqual(doctest.testfile(readme, False, optionflags=doctest.ELLIPSIS).failed, 0)
        self.assertEqual(doctest.testmod(kiln).failed, 0)

    def test_all_that_is_public_has_words(self):
        for thing in (getattr(kiln, name) for name in kiln.__all__):
            self.assertTrue(thing.__doc__, thing)
            for name, member in vars(thing).items():
                if inspect.isfunction(member) and not name.startswith("_"):
                    self.assertTrue(member.__doc__, member)


class Collections(Case):
    def key(self):
        return bytes(self.random.choices(b"\x00ab\xff", k=self.random.randint(1, 4)))

    def test_against_a_dict(self):
        model, rng = {}, self.random
        with self.db.write() as txn:
            coll = txn.collection("c", create=True)
            for _ in range(600):
                pairs = [(self.key(), rng.randbytes(rng.choice([0, 9, 9, 5000]))) for _ in range(9)]
                keys = [self.key() for _ in range(5)]
                start, stop, prefix = (rng.choice([None, b"", self.key(), self.key()[:1]])
                                       for _ in range(3))
                coll.put_many(pairs)
                model.update(pairs)
                self.assertEqual(coll.get_many(keys), [model.get(key) for key in keys])
                self.assertEqual(coll.pop(keys[0], None), model.pop(keys[0], None))
                self.assertEqual(keys[1] in coll, keys[1] in model)
                coll.delete_blind(keys[2:3])
                model.pop(keys[2], None)
                self.assertEqual(coll.delete_many(keys[3:]),
                                 sum(model.pop(key, None) is not None for key in keys[3:]))
                inside = sorted(pair for pair in model.items() if pair[0].startswith(prefix or b"")
                                and (start or b"") <= pair[0] and (stop is None or pair[0] < stop))
                self.assertEqual(list(coll.scan(start, stop, prefix=prefix)), inside)
                self.assertEqual(list(coll.scan_keys(start, stop, prefix=prefix, reverse=True)),
                                 [key for key, _ in reversed(inside)])
                self.assertEqual(coll.count(start, stop, prefix=prefix), len(inside))
                if rng.random() < 0.1:
                    self.assertEqual(coll.delete_range(start, stop, prefix=prefix), len(inside))
                    model = dict(model.items() - inside)
            self.assertEqual(coll, model)

    def test_a_large_range_is_counted_in_the_background(self):
        def visits(db):
            return db.stat()["cache_hits"] + db.stat()["cache_misses"]

        with kiln.open("db") as db:
            self.filled(db, 400_000)
            with db.write() as txn:
                self.assertEqual(txn.collection("c").delete_range(stop=b"005000"), 5000)
                self.assertIsNone(txn.collection("c").delete_range(stop=b"190000"))
            db.settle()
            before = visits(db)
            with db.read() as txn:
                self.assertEqual(len(txn.collection("c")), 210_000)
            self.assertLess(visits(db) - before, 20)

    def test_a_batch_may_come_in_one_buffer(self):
        def refilled(count, buffer=bytearray(1)):
            for buffer[0] in range(count):
                yield buffer

        with self.db.write() as txn:
            coll = txn.collection("c", create=True)
            coll.put_many((each, each) for each in refilled(3))
            self.assertEqual(coll.get_many(refilled(4)), [b"\0", b"\1", b"\2", None])
            self.assertEqual(coll.delete_many(refilled(2)), 2)

    def test_an_iterator_sees_changes(self):
        for reverse in False, True:
            model = self.filled(self.db, 300)
            with self.db.write() as txn:
                coll, left = txn.collection("c"), sorted(model, reverse=reverse)
                for key, value in coll.scan(reverse=reverse):
                    self.assertEqual((key, value), (left.pop(0), model[key]))
                    if len(left) > 2 and self.random.random() < 0.3:
                        del coll[left.pop(0)]
                        coll[left[0]] = model[left[0]] = b"new"
                        if self.random.random() < 0.5:
                            del coll[key]
                self.assertEqual(left, [])

    def test_an_iterator_goes_on_after_a_renewal(self):
        model = self.filled(self.db, 100)
        with self.db.read() as txn:
            keys = iter(txn.collection("c"))
            first = next(keys)
            model = self.filled(self.db, 200)
            txn.renew()
            self.assertEqual([first, *keys], list(model))

    def test_cursors_and_pieces(self):
        model = self.filled(self.db, 20000)
        with self.db.write() as txn:
            coll = txn.collection("c")
            pieces = coll.split(4)
            self.assertEqual(len(pieces), 4)
            self.assertEqual([key for piece in pieces for key in coll.scan_keys(*piece)], [*model])
            self.assertGreater(coll.count(b"01", exact=False), 5000)
            self.assertEqual(coll.stat()["keys"], 20000)
            with coll.cursor(prefix=b"00001") as cursor:
                self.assertEqual(cursor.last(), (b"000019", b"v19"))
                self.assertIsNone(cursor.next())
                self.assertEqual(cursor.seek(b"000014x")[0], b"000015")
                cursor.delete()
                self.assertEqual(cursor.next()[0], b"000016")
                self.assertEqual(cursor.prev()[0], b"000014")
                self.assertEqual(cursor.seek_before(b"9"), (b"000019", b"v19"))
            self.assertRaises(kiln.StateError, cursor.first)

    def test_changes_of_a_value(self):
        with self.db.write() as txn:
            coll = txn.collection("c", create=True)
            self.assertEqual(coll.append(bytearray(b"k"), memoryview(b"abc")), 3)
            coll.overwrite(b"k", 2, b"XY")
            self.assertRaises(kiln.ConflictError, coll.compare_swap, b"k", None, b"")
            coll.compare_swap(b"k", b"abXY", b"")
            coll.merge(b"k", lambda old: old + b"!")
            self.assertEqual([coll.increment(b"n", -5), coll.increment(b"n")], [-5, -4])
            self.assertRaises(kiln.NotFoundError, coll.replace, b"absent", b"")
            coll.put_many([(b"wide", memoryview(array("H", [0, 0])))])
            self.assertEqual(coll.get_many([b"k", b"wide"]), [b"!", bytes(4)])
            coll.rename("d")
            self.assertEqual(txn.collections(), ["d"])
            coll.drop()
            self.assertRaises(kiln.NotFoundError, coll.get, b"k")

    def test_a_value_too_large_to_be_lent(self):
        value = self.random.randbytes(1 << 20) * 17
        with self.db.write() as txn:
            coll = txn.collection("c", create=True)
            coll.put_file(b"k", io.BytesIO(value), len(value))
            self.assertRaises(kiln.InvalidError, coll.put_file, b"k", io.BytesIO(b"short"), 9000)
            self.assertTrue(coll[b"k"] == coll.open_value(b"k").read() == value)
            self.assertTrue(coll.get_many([b"k", b"l"]) == [value, None])
            self.assertTrue(list(coll.values()) == [value])

    def test_keys_sort_as_tuples(self):
        rng = self.random
        form = kiln.KeyFormat(bool, str, int, bytes, float, datetime,
                              kiln.Descending(kiln.Unsigned))
        rows = {(rng.random() < 0.5, rng.choice(["", "a", "a\0", "é"]), rng.choice([-2**63, 0, 5]),
                 rng.choice([b"", b"\0"]), rng.choice([-math.inf, 0.5]), NOON, rng.getrandbits(64))
                for _ in range(200)}
        self.assertEqual([form.unpack(key) for key in sorted(form.pack(*row) for row in rows)],
                         sorted(rows, key=lambda row: (*row[:-1], -row[-1])))
        self.assertRaises(kiln.InvalidError, form.unpack, form.pack(True))
        self.assertRaises(kiln.TooBigError, form.pack, True, "x" * 2000)


class Records(Case):
    def setUp(self):
        super().setUp()
        self.txn = self.db.write()
        self.people = self.txn.container("people", create=True)

    def test_every_type_comes_back(self):
        record = {"text": "é\0", "none": "", "int": [-2**63, 2**63 - 1], "real": -0.5, "yes": True,
                  "bytes": [b"", b"\0"], "time": [NOON, 2**62], "many": list(range(100)),
                  "group": [{"int": 1, "group": {"text": "deep"}}, {}, {"yes": False}]}
        self.people[7] = record
        self.assertEqual(self.people.get_many([7, 8]), [record, None])
        self.assertEqual(self.people[self.people.add({"real": 2, "int": None})],
                         {"real": 2.0, "int": None})
        self.txn.define_field("int", int)
        self.assertRaises(kiln.ConstraintError, self.people.add, {"int": "one"})
        self.assertRaises(kiln.InvalidError, self.people.add, {"time": datetime.now()})
        self.assertRaises(OverflowError, self.people.add, {"int": 2**63})
        record["group"] = record
        self.assertRaises(kiln.TooBigError, self.people.add, record)
        self.assertEqual(self.txn.fields()["time"], kiln.Type.DATETIME)

    def test_a_batch_may_come_in_one_dict(self):
        values = {}
        with kiln.open() as db, db.write() as txn:
            people = txn.container("people", create=True)
            people.add_many(values for values["n"] in range(3))
            self.assertEqual([each["n"] for each in people.values()], [0, 1, 2])

    def test_a_batch_may_come_from_a_loop_over_its_own_container(self):
        with kiln.open() as db, db.write() as txn:
            people = txn.container("people", create=True)
            people.add_many([{"n": 1}, {"n": 2}])
            index = txn.define_index("by_n", "people", ["n"])
            self.assertEqual(people.add_many(islice(people.scan(), 99)), [3, 4])
            people.add_many({"n": each["n"] + 2} for each in islice(index.range(), 99))
            self.assertEqual([each["n"] for each in people.values()], [1, 2, 1, 2, 3, 3, 4, 4])
            other = txn.container("other", create=True)  # from elsewhere they are not held back
            other.add_many({"n": len(other)} for _ in people.scan())
            self.assertEqual([each["n"] for each in other.values()], list(range(8)))

    def test_an_int_is_not_rounded_to_a_double(self):
        with kiln.open() as db, db.write() as txn:
            people = txn.container("people", create=True)
            people.add_many([{"x": 0.5}, {"x": 2**53}])
            self.assertEqual(people[people.add({"x": 2**53 + 1})], {"x": 2**53 + 1})
            txn.define_field("declared", float)
            self.assertRaises(kiln.ConstraintError, people.add, {"declared": 2**53 + 1})

    def test_patches_and_versions(self):
        people = self.people
        people.set_defaults({"visits": 1})
        people.add({"tag": ["a", "b"], "order": [{"price": 1}, {"price": 2}], "old": True})
        self.assertEqual(people.patch(1, {"old": None, "never": None}), 0)
        people.keep_versions()
        patch = (kiln.Patch().insert(("tag", 1), "x").remove(("tag", -1)).increment("visits", 2)
                 .set(("order", 1, "price"), [3, 4]).append(("home", "city"), "Oslo"))
        self.assertEqual(people.patch(1, patch, version=1), 2)
        self.assertEqual(people[1], {"tag": ["a", "x"], "order": [{"price": 1}, {"price": [3, 4]}],
                                     "visits": 3, "home": {"city": "Oslo"}})
        self.assertRaises(kiln.ConflictError, people.replace, 1, {}, version=1)
        self.assertRaises(kiln.ConflictError, people.delete, 1, version=1)
        self.assertEqual((people.defaults(), people.keeps_versions()), ({"visits": 1}, True))
        people.delete(1, version=people[1].version)
        self.assertRaises(KeyError, people.__delitem__, 1)

    def test_ranges_against_a_list(self):
        rng = self.random
        rows = [(rng.choice("abc"), rng.randrange(50), i + 1) for i in range(900)]
        self.people.add_many({"city": city, "born": born} for city, born, _ in rows)
        self.txn.define_index("i", "people", ["city", "born"])
        self.assertEqual([each.id for each in self.people.scan(3, 6, reverse=True)], [5, 4, 3])
        self.assertEqual([each.id for each in self.people.scan(899)], [899, 900])
        self.txn.commit()
        for begin in [self.db.read, self.db.write] * 6:
            with begin() as txn:
                low, high, reverse = rng.randrange(10), rng.randrange(60), rng.random() < 0.5
                found = txn.index("i").range("b", low=low, high=high, high_exclusive=True,
                                             reverse=reverse)
                inside = sorted((row for row in rows if row[0] == "b" and low <= row[1] < high),
                                reverse=reverse)
                self.assertEqual([(*each.values, each.id) for each in found.entries()], inside)
                self.assertEqual([(*each.values(), each.id) for each in found], inside)
                self.assertEqual(found.count(), len(inside))
                pages = [found.page(40)]
                while pages[-1].after is not None:
                    pages.append(found.page(40, pages[-1].after))
                self.assertEqual([each.id for page in pages for each in page.records],
                                 list(found.ids()))
                self.assertEqual(len(pages), max(1, math.ceil(len(inside) / 40)))
                self.assertRaises(kiln.InvalidError, found.page, 1, b"no position")

    def test_a_name_has_a_type_for_each_container(self):
        txn = self.txn
        films, codes = (txn.container(name, create=True) for name in ("films", "codes"))
        txn.define_field("key", int)
        films.add({"key": 7, "title": "t"})
        codes.add({"key": "007", "title": "u"})
        with self.assertRaises(kiln.ConstraintError):
            films.add({"key": "seven"})
        txn.define_field("size", float, container="codes")
        codes.patch(1, {"key": "008", "size": 1})
        self.assertEqual(txn.define_index("by_key", "codes", ["key"], unique=True).get("008"),
                         {"key": "008", "title": "u", "size": 1.0})
        self.assertEqual((txn.fields()["key"], txn.fields("codes")["key"]),
                         (kiln.Type.INT, kiln.Type.TEXT))
        with self.assertRaises(kiln.NotFoundError):
            txn.drop_field("title", container="codes")
        txn.rename_field("key", "code", container="codes")
        txn.drop_field("size", container="codes")
        self.assertEqual((films[1]["key"], codes[1]), (7, {"code": "008", "title": "u"}))

    def test_the_dictionary(self):
        txn, part = self.txn, kiln.Part(("home", "mail"), kiln.Type.TEXT, True, True)
        index = txn.define_index("i", "people", [part], unique=True)
        self.assertEqual((index.info().parts, index.info().container), ((part,), "people"))
        for n in 1, 2:
            self.assertEqual(self.people.upsert(index, {"home": {"mail": "m"}, "n": n}), 1)
        with self.assertRaises(kiln.ExistsError), txn.savepoint():
            self.people.add({"home": {"mail": "m"}, "undone": 1})
            txn.flush()
        self.people.patch(1, {"undone": "now a text"})
        txn.rename_field("n", "m")
        txn.drop_field("undone")
        self.assertEqual(index.get("m"), {"home": {"mail": "m"}, "m": 2})
        index.rename("j")
        self.people.rename("folk")
        self.assertEqual((txn.indexes(), txn.containers()), (["j"], ["folk"]))
        index.drop()
        self.people.add({"m": 2})
        txn.define_index("late", "folk", ["m"], unique=True, background=True).suspend()
        self.assertEqual(txn.index("late").info().state, kiln.IndexState.SUSPENDED)
        txn.index("late").resume()
        txn.commit()
        self.assertRaises(kiln.ExistsError, self.db.wait_for_index, "late")
        self.db.wait_for_tasks()


class Care(Case):
    def test_backups(self):
        with kiln.open("db", archive_dir="archive", durability=kiln.Durability.OS) as db:
            self.filled(db, 10)
            db.backup(Path("full"))
            self.filled(db, 20)
            self.assertTrue(db.backup(more := io.BytesIO(), since="full").incremental)
            self.filled(db, 30)
            with db.read() as txn:
                until = txn.id
            self.filled(db, 40)
            db.archive_now()
            db.archive_now()
            db.backup("last")
        self.assertEqual(kiln.prune_archive("archive", "full"), [])
        self.assertEqual(kiln.prune_archive("archive", "last", dry_run=True),
                         [min(file.name for file in Path("archive").iterdir())])
        self.assertFalse(kiln.backup_info("full").incremental)
        self.assertRaises(kiln.CorruptError, kiln.verify_backup,
                          ["full", io.BytesIO(more.getvalue()[:-9])])
        kiln.restore("copy", ["full", io.BytesIO(more.getvalue())], archive_dir="archive",
                     until=until)
        with kiln.open("copy", readonly=True) as db, db.read() as txn:
            self.assertEqual(len(txn.collection("c")), 30)
            self.assertRaises(kiln.ReadOnlyError, db.write)
        kiln.remove("copy")
        self.assertRaises(kiln.NotFoundError, kiln.open, "copy", create=False)

    def test_a_backup_to_an_open_file_is_no_more_readable_than_the_database(self):
        with kiln.open("db") as db:
            self.filled(db, 10)
            for mode in ("wb", "w+b"):
                with open("backup", mode) as file:
                    Path("db/data.kdb").chmod(0o600)
                    Path("backup").chmod(0o644)
                    self.assertEqual(db.backup(file).stream_bytes, file.tell())
                self.assertEqual(Path("backup").stat().st_mode & 0o777, 0o600)
                kiln.verify_backup("backup")

    def test_report_of_a_restore_after_a_copy_was_put_back(self):
        with kiln.open("db", archive_dir="archive") as db:
            db.backup("full")
        shutil.copytree("db", "snapshot")
        for path, count in ("db", 10), ("snapshot", 5):
            with kiln.open(path, archive_dir="archive") as db:
                self.filled(db, count)
                db.archive_now()
        report = kiln.verify_backup("full", archive_dir="archive")
        self.assertEqual((report.other_histories, report.restored_segments), (1, 0))
        self.assertEqual(bool(report.clock_back), report.clock_back_txn_id != 0)
        again = kiln.restore("copy", "full", archive_dir="archive", until=report.time)
        self.assertEqual(again.txn_id, report.txn_id)
        with kiln.open("copy") as db, db.read() as txn:
            self.assertEqual(len(txn.collection("c")), 5)

    def test_messages_and_events(self):
        events = []
        with self.assertLogs("kiln", logging.INFO) as logs:
            with kiln.open("db", on_event=events.append) as db:
                self.assertRaises(kiln.InUseError, kiln.open, "db", wait=0.01)
                self.filled(db, 1)
                db.checkpoint()
                db.warm()
        end = next(event for event in events if event.kind == kiln.EventKind.CHECKPOINT_END)
        self.assertIn(f"INFO:kiln:{end.text}", logs.output)

    def test_damage_is_found_and_the_rest_rescued(self):
        model = self.filled(self.db, 5000)
        self.db.copy("db")
        data = Path("db/data.kdb")
        data.write_bytes(data.read_bytes().replace(b"v2500", b"w2500"))
        with kiln.open("db", readonly=True) as db, self.assertRaises(kiln.CorruptError) as caught:
            db.check()
        self.assertTrue(caught.exception.__notes__)
        loss, = kiln.rescue("db", "new")
        self.assertEqual((loss.kind, loss.name), (kiln.LossKind.KEYS, "c"))
        with kiln.open("new") as db, db.read() as txn:
            self.assertEqual(txn.collection("c"), {key: value for key, value in model.items()
                                                   if not loss.low <= key < loss.high})
