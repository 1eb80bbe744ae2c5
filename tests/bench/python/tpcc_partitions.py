#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""TPC-C on 8 partitions stays consistent while a node is killed and partitions are split."""
import argparse
import os
import tempfile
from typing import Any

from engines import BUILD, in_child
from servers import Repeating, Server  # it adds the folder of the next two modules to the path
from cluster_harness import COPIES, Partitioned
from clusterbench_systems import Node, run, until
from tpcc_clients import Clients, check
from tpcc_data import SCHEMA, Size
from tpcc_transactions import MIX, Terminal

PARTITIONS, CLIENTS = 8, 4
SIZE = Size(warehouses=8, items=100, customers=12)
# The other tables of a warehouse have its id as the first column of their primary key.
BY_WAREHOUSE = SCHEMA.replace(" h_w_id INTEGER", " h_w_id INTEGER CONSTRAINT partition_key")


def partitions_of(cluster: Partitioned) -> Any:
    return until("the status", cluster.database)["partitions"]


def busiest_node(cluster: Partitioned) -> Node:
    """The node that leads the most partitions."""
    leaders = [partition["leader"] for partition in partitions_of(cluster)]
    return max(cluster.nodes, key=lambda node: leaders.count(node.number))


def busiest_partitions(server: Server) -> list[int]:
    """All partitions, those with the most warehouses first."""
    import kiln
    with kiln.connect(server.target) as client:
        homes = [row[0] % PARTITIONS for row in client.sql("SELECT rowid FROM district")]
    return sorted(range(PARTITIONS), key=homes.count, reverse=True)


def faults(cluster: Partitioned, clients: Clients, requests: int, partition: int) -> None:
    """The clients run so many requests before, between and after the steps."""
    clients.await_requests(requests)
    victim = busiest_node(cluster)
    victim.kill()
    clients.await_requests(requests)
    cluster.start(victim)
    clients.await_requests(requests)
    run(cluster.command("split", f"bench.{partition}"))
    clients.await_requests(requests)


def main() -> None:
    rounds, requests = (4, 100) if os.environ.get("KILN_TEST_LONG") else (1, 50)
    assert BY_WAREHOUSE != SCHEMA
    with tempfile.TemporaryDirectory() as top:
        options = argparse.Namespace(build=str(BUILD), dir=top, cache=32 << 20, patience=120)
        with Partitioned(options, COPIES) as cluster:
            def all_faults() -> None:
                for partition in partitions[:rounds]:
                    faults(cluster, clients, requests, partition)

            cluster.create(PARTITIONS)
            server, perform = Server.of(cluster, cluster.url()), Repeating()
            in_child(server.load_tpcc, SIZE, BY_WAREHOUSE)
            partitions = in_child(busiest_partitions, server)
            inputs = Terminal(SIZE, int(os.environ.get("KILN_TEST_SEED", "1"), 0))
            clients = Clients(server.connect, inputs.requests(20_000 * rounds), CLIENTS, perform)
            work = clients.run(all_faults)
            print(f"committed {dict(work.committed)}; {perform.repetitions.value} repetitions")
            assert len(work.committed) == len(MIX)
            assert len(partitions_of(cluster)) == PARTITIONS + rounds
            in_child(check, "kiln", server.connect, SIZE, work.committed)


if __name__ == "__main__":
    main()
