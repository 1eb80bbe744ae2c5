# SPDX-License-Identifier: Apache-2.0
"""Three nodes in one process."""
import contextlib
import importlib
import io
import os
import queue
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import kiln
import kiln.dbapi
from support import Case

sys.path.append(os.path.dirname(__file__) + "/../../../tests/cluster/support")
ports = importlib.import_module("ports")


def free_addresses(count):
    return [ports.free_address() for _ in range(count)]


class Cluster(Case):
    def start(self, count, **options):
        self.addresses = free_addresses(count)
        nodes = [self.enterContext(kiln.open_node(f"node{i}", address, found=i == 0, timeout=120,
                                                  **options))
                 for i, address in enumerate(self.addresses)]
        for address in self.addresses[1:]:
            self.leading(nodes[0], None, lambda: nodes[0].add(address))
        return nodes

    def leading(self, node, name, work):
        """A busy machine may cause an election at any time."""
        for _ in range(20):
            node.lead(name, timeout=120)
            with contextlib.suppress(kiln.NotLeaderError):
                return work()
        self.fail("the node does not stay the leader")

    def add_person(self, db, name):
        def work():
            with db.write() as txn:
                txn.container("people", create=True).add({"name": name})
                txn.define_index("by_name", "people", ["name"], unique=True)
            return txn.token
        return self.leading(db.node, db.name, work)

    def names(self, txn):
        with txn:
            return [person["name"] for person in txn.index("by_name").range()]

    def test_receipts_share_one_wait_for_a_lost_quorum(self):
        self.quorum_lose(election_ms=2000)

    def test_receipts_share_one_wait_for_the_next_leader(self):
        self.quorum_lose(election_ms=250, shared=True)

    def quorum_lose(self, **options):
        first, second = self.start(2, **options)
        db = self.leading(first, None, lambda: first.database("d", create=True))
        self.add_person(db, "Ada")
        second.close()
        receipts = []
        with contextlib.suppress(kiln.NotLeaderError, kiln.TimedOutError, kiln.ConflictError):
            for number in range(100):
                with db.write(timeout=1) as txn:
                    txn.collection("c", create=True)[b"n"] = b"%d" % number
                    receipts.append(txn.commit_async())
        for receipt in receipts[-1:]:  # a wait for each would take minutes
            self.assertRaises((kiln.InDoubtError, kiln.NotLeaderError), receipt.wait, 60)

    def test_read_replica_changes_its_role(self):
        first, = self.start(1, election_ms=2000)
        address, = free_addresses(1)
        self.enterContext(kiln.open_node("replica", address, timeout=120, election_ms=2000))
        member = self.leading(first, None, lambda: first.add_read_replica(address))
        for change, votes in ((first.promote, True), (first.demote, False)):
            self.assertEqual(first.info().members[1].read_replica, votes)
            self.leading(first, None, lambda: change(member))
            self.assertEqual(first.info().members[1].voter, votes)

    def test_replicas_follow_and_take_over(self):
        events = queue.Queue()
        nodes = self.start(3, on_event=events.put, election_ms=2000)
        first = nodes[0].database("shop", create=True)
        token = self.add_person(first, "Bob")
        second, third = nodes[1].database("shop"), nodes[2].database("shop")
        self.assertEqual(self.names(second.read(after=tuple(token), timeout=120)), ["Bob"])
        self.assertTrue(third.took_effect(token, timeout=120))
        self.assertFalse(third.took_effect((token.term + 7, token.sequence)))
        self.assertEqual(self.names(first.read(linearizable=True)), ["Bob"])
        self.assertEqual(list(second.sql("SELECT name FROM people")), [("Bob",)])
        self.assertEqual(first.sql("UPDATE people SET name = ?", ["Bob"]).changes, 1)
        for refused in (second.write, lambda: second.sql("DELETE FROM people")):
            self.assertRaisesRegex(kiln.NotLeaderError, self.addresses[0], refused)
        with self.assertRaises(kiln.TimedOutError):
            second.read(after=(token.term, token.sequence + 100), timeout=0.01)
        info = nodes[1].info("shop")
        self.assertEqual((info.is_leader, info.leader.address, len(info.members)),
                         (False, self.addresses[0], 3))

        reader = first.read()
        nodes[0].close()
        self.assertTrue(first.closed)
        self.assertRaises(kiln.StateError, reader.containers)
        self.assertRaises(kiln.StateError, nodes[0].databases)
        token = self.add_person(second, "Ada")
        self.assertEqual(self.names(third.read(after=token, timeout=120)), ["Ada", "Bob"])
        while True:
            event = events.get(timeout=120)
            if (event.kind, event.status, event.text) == (kiln.EventKind.LEADER, 0,
                                                          self.addresses[1]):
                break
        self.assertEqual(event.name, "shop")

    def test_follower_reads_every_commit_or_asks_for_less(self):
        nodes = self.start(2, election_ms=2000)
        leader, follower = nodes[0].database("shop", create=True), nodes[1].database("shop")
        leader.sql("CREATE TABLE t(n INTEGER); INSERT INTO t VALUES (0)")

        def record():
            with follower.read() as txn:
                return txn.container("t").get(1)["n"]

        with kiln.connect(follower) as client:
            connection = kiln.dbapi.connect(follower)
            reads = [record, lambda: client.get("t", 1)["n"],
                     *(lambda run=run: list(run("SELECT n FROM t"))[0][0]
                       for run in (follower.sql, client.sql, connection.execute))]
            for n, read in enumerate(reads * 10):
                leader.sql("UPDATE t SET n = ?", [n])
                self.assertEqual(read(), n, n % len(reads))
            connection.close()
            nodes[0].close()
            self.assertEqual(client.options(stale=True).get("t", 1)["n"], n)
        with follower.read(stale=True) as txn:
            self.assertEqual(list(txn.sql("SELECT n FROM t")), [(n,)])
        self.assertRaises(kiln.InvalidError, follower.read, stale=True, linearizable=True)

    def test_shared_followers_write(self):
        nodes = self.start(2, shared=True, election_ms=2000)
        dbs = [node.database("shop", create=True) for node in nodes]
        for name, writer, reader in ("Ada", *dbs), ("Bob", *reversed(dbs)):
            with reader.read() as txn:
                seen = txn.id
            with writer.write() as txn:
                txn.container("people", create=True).add({"name": name})
                txn.define_index("by_name", "people", ["name"], unique=True)
            reader.wait_for_commit(seen, timeout=120)
            self.assertIn(name, self.names(reader.read(linearizable=True)))
        for db in dbs:
            self.assertEqual(db.sql("UPDATE people SET name = name").changes, 2)

        self.leading(nodes[0], "shop", lambda: None)
        self.leading(nodes[0], None, lambda: nodes[0].demote(2))
        nodes[0].close()
        self.assertRaises(kiln.TimedOutError, dbs[1].write, timeout=0.01)
        with ThreadPoolExecutor(2) as pool:  # the close ends waits that nothing else would
            writer = pool.submit(dbs[1].write)
            watcher = pool.submit(dbs[1].wait_for_commit, dbs[1].read(stale=True).id, timeout=90)
            time.sleep(0.05)
            dbs[1].close()
            self.assertRaises((kiln.CanceledError, kiln.StateError), writer.result, 120)
            self.assertRaises(kiln.StateError, watcher.result, 60)

    def test_a_commit_without_a_quorum_is_in_doubt(self):
        nodes = self.start(2, election_ms=1000)
        db = nodes[0].database("shop", create=True)
        self.add_person(db, "Ada")
        for _ in range(20):
            txn = self.leading(nodes[0], "shop", db.write)
            txn.container("people").add({"name": "Bob"})
            nodes[1].close()
            with self.assertRaises((kiln.InDoubtError, kiln.NotLeaderError)) as raised:
                txn.commit()
            nodes[1] = self.enterContext(kiln.open_node("node1", self.addresses[1],
                                                        election_ms=1000))
            if isinstance(raised.exception, kiln.InDoubtError):
                break
        self.assertEqual(raised.exception.token, txn.token)
        later = self.add_person(db, "Cleo")
        self.assertEqual("Bob" in self.names(db.read(after=later)), db.took_effect(txn.token))

    def test_databases_come_from_embedded_ones_and_from_backups(self):
        node, = self.start(1)
        pairs, backup = self.filled(self.db, 100), io.BytesIO()
        self.db.copy("embedded")
        with kiln.open("embedded") as source:
            node.import_database("imported", source).backup(backup)
        backup.seek(0)
        with node.restore_database("restored", backup).read() as txn:
            self.assertEqual(dict(txn.collection("c")), pairs)
        self.assertEqual(node.databases(), ["imported", "restored"])
        node.drop_database("imported")
        self.assertEqual(node.databases(), ["restored"])
        self.assertRaises(kiln.NotFoundError, node.database, "imported")
        self.assertRaises(kiln.ExistsError, node.database, "restored", create=True, exclusive=True)
        self.assertRaises(kiln.InvalidError, node.database, "no blanks", create=True)
        self.assertRaises(kiln.InUseError, kiln.open_node, "node0", free_addresses(1)[0])

    def test_a_text_does_not_make_a_node_insecure(self):
        self.assertRaises(TypeError, kiln.open_node, "node", free_addresses(1)[0], insecure="false")

    def test_tls_files_reach_the_node(self):
        with self.assertRaisesRegex(kiln.Error, "cannot read the TLS CA certificate ca.pem"):
            self.start(1, tls_ca="ca.pem", tls_cert="node.pem", tls_key="node.key")
        with self.assertRaisesRegex(kiln.Error, "does not use TLS"):
            self.start(1)[0].reload()

    def test_the_exit_closes_a_node(self):
        address, = free_addresses(1)
        subprocess.run([sys.executable, "-c", f"""
import kiln
db = kiln.open_node("node", "{address}", found=True).database("shop", create=True)
with db.write() as txn:
    txn.collection("c", create=True)[b"k"] = b"v"
unfinished = db.write()"""], check=True, timeout=120)
        with kiln.open_node("node", address) as node:
            node.lead("shop")
            with node.database("shop").read() as txn:
                self.assertEqual(dict(txn.collection("c")), {b"k": b"v"})
