# SPDX-License-Identifier: Apache-2.0
"""The client, with a partitioned database on one kilnd."""
import math
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone

import kiln
from support import Case
from test_cluster import free_addresses


class Client(Case):
    def setUp(self):
        super().setUp()
        self.address, peer = free_addresses(2)
        program = os.path.dirname(os.environ["KILN_LIBRARY"]) + "/../bin/kilnd"
        node = self.enterContext(subprocess.Popen(
            [program, "--new", "--dir", "node", "--listen", self.address, "--peer-listen", peer],
            stderr=subprocess.DEVNULL))
        self.addCleanup(node.kill)
        self.client = self.enterContext(kiln.connect(f"kiln://{self.address}/shop", timeout=120))
        self.client.create(partitions=4, copies=1)
        self.client.transact(kiln.Batch().define_container("all"))

    def test_values_and_errors(self):
        client = self.client
        self.assertRaisesRegex(kiln.ExistsError, "shop already exists", client.create)
        record = {"text": 'a "1" \\ é', "big": 1 << 62, "real": 2.0, "odd": [-math.inf, 1e300],
                  "yes": True, "bytes": b"\0\xff", "home": {"$id": "x", "$$int": "y"},
                  "at": datetime(2024, 2, 29, 13, 5, 0, 250001, timezone.utc)}
        id = client.add("all", record)
        found = client.options(stale=True).get("all", id)
        self.assertEqual((found.id, repr(found)), (id, repr(record)))
        self.assertEqual((client.partitions(), client.where(id=id)), (4, (id % 4, [self.address])))
        client.key_put("c", b"\0k", b"")
        self.assertEqual([client.key_get("c", key) for key in (b"\0k", b"k")], [b"", None])

        both = kiln.Batch().put("all", 1001, {}).expect("all", 1002, "PRESENT")
        self.assertRaises(kiln.ConflictError, client.transact, both)
        self.assertIsNone(client.get("all", 1001))
        self.assertEqual([type(result) for result in client.split(both, return_errors=True)],
                         [bool, kiln.ConflictError])
        self.assertRaises(kiln.ConflictError, client.split, both)
        self.assertEqual(client.sql('DELETE FROM "all"').changes, 2)

    def test_loads_and_queries(self):
        client = self.client
        client.transact(kiln.Batch().define_container("orders").define_field("customer", int)
                        .define_field("cents", int).partition_key("orders", "customer")
                        .define_index("orders", "by_cents", "-cents"))
        with client.loader() as loader:
            for cents in range(1500):
                loader.add("orders", {"customer": cents % 10, "cents": cents})
        with ThreadPoolExecutor(4) as pool:
            self.assertEqual(list(pool.map(client.count, ["orders"] * 8)), [1500] * 8)
        found = list(client.search("by_cents"))
        self.assertEqual([record["cents"] for record in found], list(range(1499, -1, -1)))
        self.assertEqual(found[0].id % 4, client.where(9).partition)
        self.assertEqual(list(client.query("orders", where=["<", "cents", 4],
                                           select=["sum(cents)"])), [[6]])
        rows = client.sql("SELECT count(*) n, ?, ?, ? FROM orders WHERE cents < ?",
                          ["é", b"\xff", 0.5, 7])
        client.close()
        self.assertEqual([(row.n, *row[1:]) for row in rows], [(7, "é", b"\xff", 0.5)])
        self.assertRaisesRegex(kiln.StateError, "closed", client.count, "orders")
