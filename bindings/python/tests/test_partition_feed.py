# SPDX-License-Identifier: Apache-2.0
"""The feed and expiry of a partitioned database, on kilnd processes."""
import subprocess
import threading
import time

import kiln
from kiln import Batch
from nodes import PROGRAMS, Nodes, OneNode

PAST, NEVER = 1000000000, 9000000000


class PartitionFeed(OneNode):
    def setUp(self):
        super().setUp()
        self.url = f"kiln://{self.address}/shop"

    def shop(self, partitions, url=None):
        client = self.enterContext(kiln.connect(url or self.url, timeout=120))
        client.create(partitions=partitions, copies=min(partitions, 1))
        self.addCleanup(client.drop)
        client.transact(Batch().define_container("t").define_field("n", int)
                        .define_field("text", str).define_index("t", "by_n", "n")
                        .operation("FEED", "t", "ON").operation("KEYFEED", "keys", "OLD"))
        return client

    def kiln(self, *words, **options):
        done = subprocess.run([PROGRAMS + "kiln", *words], capture_output=True, timeout=240,
                              **options)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def split(self):
        self.kiln("cluster", "split", self.address, "shop")

    def watch(self, client, **options):
        return self.enterContext(client.watch("t", "keys", **{"wait": 0, **options}))

    def eventually(self, condition):
        for _ in range(600):
            if condition():
                return
            time.sleep(0.1)
        self.fail("it never happened")

    def test_a_waiting_reader_gets_the_change_of_any_partition(self):
        for partitions in 3, 20:  # its requests wait on the node; it polls
            client = self.shop(partitions, f"{self.url}{partitions}")
            client.put("t", 99, {"n": 0})
            watcher = self.watch(client, wait=60)
            for id in range(1, partitions + 1):
                writer = threading.Timer(0.02, client.put, ("t", id, {"n": id}))
                writer.start()
                self.assertEqual(next(watcher)[:3], ("insert", "t", id))
                writer.join()
            self.assertEqual(list(self.watch(client, position=watcher.position)), [])

    def test_a_position_is_continued_after_splits(self):
        client = self.shop(2)
        watcher = self.watch(client)
        first = watcher.position
        for n in range(3):
            for id in range(1, 17):
                client.put("t", id, {"n": n})
            if n < 2:
                self.split()
        for reader in watcher, self.watch(client, position=first):
            seen = sorted(((change.id, change.value["n"]) for change in reader), key=lambda c: c[0])
            self.assertEqual(seen, [(id, n) for id in range(1, 17) for n in range(3)])

    def test_a_split_inside_a_commit_does_not_divide_it(self):
        client = self.shop(1)
        watcher, batch = self.watch(client), Batch()
        for id in range(1, 301):
            batch.put("t", id, {"text": "x" * 4000})
        client.transact(batch)
        seen = [next(watcher)]
        self.split()
        client.put("t", 2, {"n": 1})
        seen += watcher
        self.assertEqual([(change.id, change.last) for change in seen],
                         [(id, id == 300) for id in range(1, 301)] + [(2, True)])

    def test_a_snapshot_is_continued_after_a_split_and_is_ready_once(self):
        client = self.shop(2)
        with client.loader() as loader:
            for id in range(1, 1001):
                loader.write(Batch().put("t", id, {"text": "x" * 2000})
                             .key_put("keys", b"%d" % id, b""))
        watcher = self.watch(client, snapshot=True)
        seen = [next(watcher)]
        while not seen[-1].last:
            seen.append(next(watcher))
        self.split()
        seen += self.watch(client, position=watcher.position)
        self.assertEqual([change.op for change in seen].index("ready"), len(seen) - 1)
        self.assertEqual(sorted(change.id or int(change.key) for change in seen[:-1]),
                         sorted(2 * list(range(1, 1001))))

    def test_each_share_of_a_snapshot_ends_with_a_position(self):
        client = self.shop(3)
        for id in range(1, 7):
            client.put("t", id, {"n": id})
        seen = list(self.watch(client, snapshot=True))
        self.assertEqual([change.last for change in seen], 2 * [False, True] + [False, False, True])
        rest = list(self.watch(client, position=seen[1].position))
        self.assertEqual(sorted(change.id for change in seen[:2] + rest[:-1]), list(range(1, 7)))

    def test_the_positions_of_other_databases_are_refused(self):
        client, plain = self.shop(2), self.shop(0, self.url + "0")
        client.put("t", 1, {"n": 1})
        position = self.watch(client).position
        self.kiln("backup", self.url, "saved")
        self.kiln("restore", self.url + "2", "saved")
        restored = self.enterContext(kiln.connect(self.url + "2"))
        self.addCleanup(restored.drop)
        self.assertRaises(kiln.GapError, self.watch, restored, position=position)
        self.assertEqual([change.op for change in self.watch(restored, snapshot=True)],
                         ["insert", "ready"])
        for other in self.shop(3, self.url + "3"), self.shop(1, self.url + "1"):
            self.assertRaises(kiln.GapError, self.watch, other, position=position)
        self.assertRaises(kiln.GapError, self.watch, client, position=self.watch(plain).position)
        self.assertRaises(kiln.InvalidError, self.watch, plain, position=position)
        head, first, second = position.split(",")
        for wrong in ("nonsense", head, f"{head},{first}", f"{position},{second}", position + ",",
                      f"{head},0.0=x", f"{head},1.0=", f"{head},1.0=x", f"{head},-1.0=x"):
            self.assertRaises(kiln.InvalidError, self.watch, client, position=wrong)

    def test_a_dropped_database_ends_its_reader(self):
        with kiln.connect(self.url, timeout=120) as client:
            client.create(partitions=2, copies=1)
            client.transact(Batch().operation("KEYFEED", "keys", "ON"))
            watcher = client.watch("keys", wait=0)
            client.drop()
            self.shop(1)
            self.assertRaises((kiln.NotFoundError, kiln.GapError), next, watcher)

    def test_due_records_are_deleted_in_every_partition(self):
        client = self.shop(2)
        for id in range(1, 11):
            client.put("t", id, {"n": PAST + id if id > 3 else 1 << 60})
        self.assertEqual(self.kiln("expire", self.url, "t", "n"),
                         b"t: 7 due, 3 with an unreadable time\n")
        self.eventually(lambda: client.count("t") == 3)
        self.split()
        self.kiln("expire", self.url, "--accept-clock")
        self.assertEqual(self.kiln("expire", self.url), b"t\tn\t0s\n")
        watcher = self.watch(client)
        with client.loader() as loader:
            for id in range(1, 2001):
                loader.write(Batch().put("t", id, {"n": PAST + id if id > 10 else NEVER}))
        self.eventually(lambda: client.count("t") == 10)
        self.assertEqual(sorted(change.id for change in watcher if change.op == "delete"),
                         list(range(11, 2001)))
        self.kiln("expire", self.url, "t", "--off")
        self.assertEqual(self.kiln("expire", self.url), b"")

    def test_the_settings_travel_with_an_export(self):
        client = self.shop(2)
        client.transact(Batch().operation("EXPIRE", "t", "n", 60).operation("FEEDKEEP", 777, 0))
        client.put("t", 1, {"n": NEVER})
        other = self.database(self.url + "2", 3)
        self.kiln("import", self.url + "2", input=self.kiln("export", self.url))
        watcher = self.watch(other)
        other.key_put("keys", b"k", b"v")
        other.put("t", 2, {"n": PAST})
        self.eventually(lambda: other.count("t") == 1)
        self.assertEqual(sorted(change.op for change in watcher), ["delete", "insert", "put"])
        self.assertIn("777", repr(other.split(Batch().operation("SCHEMA"))))

    def test_sql_keeps_and_changes_the_settings(self):
        client = self.database(self.url, 2)

        def sql(text):
            return list(client.sql(text))

        sql("CREATE TABLE t(id INTEGER PRIMARY KEY, at INTEGER, CONSTRAINT change_feed)")
        sql("CREATE INDEX by_at ON t(at)")
        sql("ALTER TABLE t EXPIRE at")
        watcher = self.enterContext(client.watch("t", wait=60))
        sql("CREATE TABLE log(id INTEGER)")
        trigger = "CREATE TRIGGER gone AFTER DELETE ON t BEGIN INSERT INTO log VALUES (1); END"
        for text in ("DROP INDEX by_at", trigger, "CREATE TABLE child(id REFERENCES t)"):
            self.assertRaisesRegex(Exception, "expir", sql, text)
        sql(f"INSERT INTO t VALUES (1, {PAST})")
        self.assertEqual([next(watcher).op for _ in range(2)], ["insert", "delete"])
        sql("ALTER TABLE t EXPIRE OFF")
        sql(trigger)
        self.assertRaisesRegex(kiln.StateError, "trigger", client.transact,
                               Batch().operation("EXPIRE", "t", "at", 0))
        sql("INSERT INTO t VALUES (2, 2)")
        sql("ALTER TABLE t ADD COLUMN state TEXT DEFAULT 'new'")
        with self.assertRaises(kiln.GapError):  # a request in flight may have got the insert
            self.assertEqual(next(watcher).op, "insert")
            next(watcher)
        self.assertEqual(next(self.enterContext(client.watch("t", snapshot=True))).value["state"],
                         "new")
        sql("ALTER TABLE t DROP CONSTRAINT change_feed")
        self.assertRaises(kiln.StateError, client.watch, "t")


class Failures(Nodes):
    def test_a_partition_that_is_down_delays_no_other(self):
        self.client.create(partitions=3, copies=1)
        self.client.transact(Batch().operation("KEYFEED", "keys", "ON"))
        homes = {self.client.where(key).nodes[0]: key for key in (b"%d" % n for n in range(99))}
        watcher = self.enterContext(self.client.options(timeout=3).watch("keys", wait=0))
        self.client.key_put("keys", homes[self.addresses[2]], b"")
        self.lose(2)
        self.client.key_put("keys", homes[self.addresses[0]], b"")
        self.assertEqual(next(watcher).key, homes[self.addresses[0]])
        self.assertRaisesRegex(kiln.DiskError, "partition bank", next, watcher)
        self.start(2)
        with self.client.watch("keys", position=watcher.position, wait=0) as again:
            self.assertEqual([change.key for change in again], [homes[self.addresses[2]]])
        self.assertEqual([change.key for change in watcher], [homes[self.addresses[2]]])

    def test_a_new_leader_deletes_the_due_records(self):
        self.client.create(partitions=3, copies=3)
        self.client.transact(Batch().define_container("t").define_field("at", int)
                             .define_index("t", "by_at", "at").operation("EXPIRE", "t", "at", 3))
        for id in range(1, 10):
            self.client.put("t", id, {"at": int(time.time())})
        self.lose(self.addresses.index(self.client.where(id=1).nodes[0]))
        self.eventually(lambda: self.client.count("t") == 0)
