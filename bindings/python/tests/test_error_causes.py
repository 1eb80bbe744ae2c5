# SPDX-License-Identifier: Apache-2.0
"""The errors of a cluster name their cause, and not a step that came before it."""
import contextlib
import functools
import signal
import sqlite3
import subprocess
from unittest import mock

import kiln
import kiln.dbapi
from nodes import PROGRAMS, Nodes


class Causes(Nodes):
    def backup(self, *words):
        return subprocess.run([PROGRAMS + "kiln", "backup", self.url, *words], capture_output=True,
                              text=True, timeout=120)

    def test_a_schema_change_that_times_out_says_so(self):
        self.client.create(partitions=3, copies=1)
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, a)")
        through_follower = self.enterContext(kiln.connect(f"kiln://{self.addresses[1]}/bank"))
        through_follower.sql("SELECT * FROM t")
        self.nodes[2].send_signal(signal.SIGSTOP)
        with self.assertRaises(kiln.InDoubtError) as caught:
            through_follower.options(timeout=3).transact(
                kiln.Batch().operation("INDEX", "t", "i", "a"))
        self.assertRegex(str(caught.exception), "not finished the schema change of database bank")
        self.assertNotIn("MOVED", str(caught.exception))

    def test_a_stopped_cluster_is_named_and_not_locked(self):
        self.client.create(partitions=2, copies=3)
        self.client.sql("CREATE TABLE t(id INTEGER PRIMARY KEY)")
        self.client.sql("INSERT INTO t VALUES (1), (2)")
        self.client.sql("SELECT * FROM t")
        for node in self.nodes.values():
            node.kill()
            node.wait()
        self.assertRaisesRegex(kiln.TimedOutError, "served", self.client.options(timeout=1).sql,
                               "INSERT INTO t DEFAULT VALUES")
        with mock.patch("kiln.connect", functools.partial(kiln.connect, timeout=1)):
            self.assertRaisesRegex(sqlite3.OperationalError, "^no node served", kiln.dbapi.connect,
                                   self.url)

    def test_a_database_that_is_created_again_is_no_earlier_release(self):
        for before, after in (0, 2), (2, 0):
            self.client.create(partitions=before, copies=1 if before else 0)
            with contextlib.closing(kiln.dbapi.connect(self.url, timeout=60)) as db:
                db.execute("CREATE TABLE t(a)")
                self.client.drop()
                self.client.create(partitions=after, copies=1 if after else 0)
                for text in "CREATE TABLE u(a)", "SELECT * FROM t":
                    with self.subTest(text, before=before), self.assertRaisesRegex(
                            sqlite3.Error, "dropped|no longer partitioned|no such table"):
                        for _ in range(2):
                            db.execute(text)
            self.client.drop()

    def test_an_incremental_backup_does_not_blame_a_sound_base(self):
        self.client.create(partitions=2, copies=1)
        self.assertEqual(self.backup("sunday").returncode, 0)
        self.client.drop()
        self.client.create()
        self.assertIn("has no partitions", self.backup("a", "--since", "sunday").stderr)
        for node in self.nodes.values():
            node.kill()
            node.wait()
        self.assertRegex(self.backup("b", "--since", "sunday", "--timeout", "3s").stderr,
                         "|".join(self.addresses[:3]))
