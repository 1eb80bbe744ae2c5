# SPDX-License-Identifier: Apache-2.0
"""The rows of `serverbench.py --delay`: every link passes through a relay.  See README.md."""
import argparse
import contextlib
import gc
import os
import signal
import socket
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from engines import FORK, in_child
from servers import REQUESTS_PER_SECOND_MAX, Repeating, Server, in_turns
from cluster_harness import COPIES, Partitioned, Relay, Replicated, process_cpu_seconds
from cluster_peers import Postgres
from clusterbench_systems import Failure, Node, resp_request, until
from orm_jobs import jobs_check, jobs_fill, run_job
from orm_orders import SPARE_PRODUCT, Shop, order, order_requests, shop_check, shop_fill
from sqlalchemy import create_engine
from tpcc_clients import Clients, check
from tpcc_data import Size
from tpcc_transactions import Request, Terminal

LOCKING, CONCURRENT, SERIALIZABLE = "locking", "concurrent", "concurrent SERIALIZABLE"
PEER, PEER_SERIALIZABLE = "PostgreSQL", "PostgreSQL SERIALIZABLE"
NEAR_MS, FAR_MS, FARTHER_MS = 1, 10, 30
# What a further client does before its commit.
NEIGHBOURS: dict[str, Callable[[], object]] = {
    "pausing": lambda: time.sleep(0.5), "idle": lambda: time.sleep(600),
    "vanished": lambda: signal.raise_signal(signal.SIGSTOP)}


class Turn(NamedTuple):
    rate: float
    cores: float        # that are busy, on the whole machine
    relay_cores: float  # the relay's part of them
    repetitions: float  # for a transaction


def report(what: str, name: str, values: Sequence[float], more: str = "") -> None:
    print(f"{what}: {name} {median(values):.3f} ({min(values):.3f} to {max(values):.3f}){more}",
          flush=True)


def turns_report(what: str, turns: dict[str, Sequence[Turn]], *pairs: tuple[str, str]) -> None:
    """The rates, and for each pair the ratios of the rounds."""
    for name, rounds in turns.items():
        rates, *others = zip(*rounds)
        report(what, name, rates, "/s on {:.2f} cores, relay {:.2f}; {:.3f} repetitions".format(
            *map(median, others)))
    for own, other in pairs:
        if other in turns and all(turn.rate for turn in turns[other]):
            report(what, f"{own} over {other}",
                   [a.rate / b.rate for a, b in zip(turns[own], turns[other])])


def idle_seconds() -> float:
    ticks = Path("/proc/stat").read_text().split()[4:6]  # idle, and waiting for I/O
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


@contextlib.contextmanager
def neighbour(server: Server, kind: str) -> Iterator[None]:
    """A further client, which has written in its transaction when the block starts."""
    def before_commit() -> None:
        has_written.value = True
        NEIGHBOURS[kind]()

    def work() -> None:
        shop, perform = Shop(server), Repeating()
        for _ in range(1000):
            perform(shop, (order, (SPARE_PRODUCT, before_commit)))

    has_written, process = FORK.Value("b", False, lock=False), FORK.Process(target=work)
    process.start()
    try:
        until(f"the {kind} client writes", lambda: has_written.value or not process.is_alive())
        yield
        if not process.is_alive():
            raise Failure(f"the {kind} client has failed")
    finally:
        process.kill()
        process.join()


def order_ms(server: Server, shop: Shop | None = None, key: int = 1) -> float:
    """Without `shop`, the time includes a new engine and its connection."""
    perform, start = Repeating(), time.monotonic()
    perform(shop := shop or Shop(server), (order, (key,)))
    return 1000 * (time.monotonic() - start)


def reconnecting_ms(server: Server, count: int) -> float:
    """The median time of orders on new connections, after one order that warms the process."""
    shop, times = Shop(server), []
    for _, (key,) in order_requests(1 + count):
        times.append(order_ms(server, shop, key))
        shop.close()
    return median(times[1:])


@contextlib.contextmanager
def pooled(server: Server) -> Iterator[Callable[[], float]]:
    """A process that has placed an order.  The function times a second one on its connection."""
    def work() -> None:
        shop = Shop(server)
        for _ in range(2):
            far.recv()
            far.send(order_ms(server, shop))

    def timed() -> float:
        near.send(None)
        try:
            return float(near.recv())
        except EOFError as error:
            raise Failure("the pooled connection has failed") from error

    (near, far), process = FORK.Pipe(), FORK.Process(target=work)
    process.start()
    far.close()
    try:
        timed()
        yield timed
    finally:
        process.kill()
        process.join()


class Bench:
    """Both systems.  Each is idle while the other is measured."""

    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.options, self.relay = options, stack.enter_context(Relay(options))
        self.kiln = stack.enter_context(Replicated(options).through(self.relay))
        own = Server.of(self.kiln, self.kiln.url())
        self.servers = {LOCKING: own, CONCURRENT: own._replace(is_concurrent=True),
                        SERIALIZABLE: own._replace(is_concurrent=True, is_serializable=True)}
        if options.peers:
            create_engine("postgresql+psycopg2://")  # so that the clients inherit its modules
            postgres = Postgres(options)
            postgres.port = self.relay.port_to(postgres.port)
            postgres.settings += ["deadlock_timeout=20ms", "max_pred_locks_per_page=64",
                                  "max_pred_locks_per_transaction=2048"]
            peer = Server.of(stack.enter_context(postgres), postgres.target + " sslmode=disable")
            self.servers |= {PEER: peer, PEER_SERIALIZABLE: peer._replace(is_serializable=True)}
        self.committed = {True: Counter[str](), False: Counter[str]()}  # by Server.is_kiln
        for server in self.chosen(LOCKING, PEER).values():
            in_child(shop_fill, server)
        for round_trip_ms in NEAR_MS, FAR_MS:
            self.relay.delay(round_trip_ms)
            report(f"a round trip of {round_trip_ms} ms", "PING", self.pings_ms(), " ms")

    def run(self, row: str) -> None:
        self.relay.delay(NEAR_MS)
        getattr(self, "row_" + row)()
        self.relay.delay(0)
        for server in self.chosen(LOCKING, PEER).values():
            in_child(shop_check, server, self.committed[server.is_kiln]["order"])

    def chosen(self, *names: str) -> dict[str, Server]:
        return {name: self.servers[name] for name in names if name in self.servers}

    def rounds(self, cases: dict[str, Any],
               measure: Callable[[Any, int], Any]) -> dict[str, Sequence[Any]]:
        return dict(zip(cases, zip(*in_turns(self.options, list(cases.values()), measure))))

    def pings_ms(self) -> list[float]:
        port, times = self.relay.port_to(self.kiln.nodes[0].port), []
        with socket.create_connection(("127.0.0.1", port), 60) as link:
            for _ in range(50):
                link.sendall(resp_request("PING"))
                link.recv(100)
                times.append(1000 * time.monotonic())
        return [end - start for start, end in zip(times, times[1:])]

    def clocks(self) -> tuple[float, float, float]:
        return time.monotonic(), idle_seconds(), process_cpu_seconds(self.relay.process.pid)

    def turn(self, server: Server, requests: list[Request], count: int, kind: str = "") -> Turn:
        def measure() -> None:
            clients.await_warm()
            time.sleep(seconds / 8)
            with neighbour(server, kind) if kind else contextlib.nullcontext():
                before, rate = self.clocks(), clients.rate(seconds)
                elapsed, idle, relay = (b - a for a, b in zip(before, self.clocks()))
            figures.extend((rate, (os.cpu_count() or 1) - idle / elapsed, relay / elapsed))

        has_orm, perform, figures = requests[0][0] in (order, run_job), Repeating(), list[float]()
        seconds = self.options.seconds / (2 if has_orm else 1)
        clients = Clients((lambda: Shop(server)) if has_orm else server.connect, requests, count,
                          perform)
        gc.freeze()  # or each client's collector would copy the pages of this process
        work = clients.run(measure)
        self.committed[server.is_kiln] += work.committed
        return Turn(*figures, perform.repetitions.value / work.count)

    def request_count(self) -> int:
        return round(REQUESTS_PER_SECOND_MAX * (self.options.seconds + 1))

    def row_orders(self) -> None:
        requests = order_requests(self.request_count())
        for round_trip_ms in NEAR_MS, FAR_MS:
            self.relay.delay(round_trip_ms)
            for count in self.options.clients, 4 * self.options.clients:
                turns = self.rounds(self.servers, lambda each, _: self.turn(each, requests, count))
                turns_report(f"orders, {round_trip_ms} ms, {count} clients", turns,
                             (CONCURRENT, PEER), (SERIALIZABLE, PEER_SERIALIZABLE))

    def row_queue(self) -> None:
        requests: list[Request] = [(run_job, ())] * self.request_count()
        databases = self.chosen(LOCKING, PEER).values()
        for server in databases:
            in_child(jobs_fill, server, len(requests) * self.options.rounds)
        turns = self.rounds(self.chosen(LOCKING, CONCURRENT, PEER),
                            lambda each, _: self.turn(each, requests, self.options.clients))
        for server in databases:
            in_child(jobs_check, server, self.committed[server.is_kiln]["run_job"])
        turns_report(f"queue, {NEAR_MS} ms, {self.options.clients} clients", turns,
                     (CONCURRENT, PEER))

    def row_neighbours(self) -> None:
        requests = order_requests(self.request_count())
        for name, server in self.chosen(LOCKING, SERIALIZABLE, PEER_SERIALIZABLE).items():
            turns = self.rounds({kind or "none": kind for kind in ("", *NEIGHBOURS)},
                                lambda kind, _: self.turn(server, requests, self.options.clients,
                                                          kind))
            turns_report(f"neighbour, {name}", turns, *((kind, "none") for kind in NEIGHBOURS))

    def row_tpcc(self) -> None:
        options, servers = self.options, self.chosen(LOCKING, CONCURRENT, PEER, PEER_SERIALIZABLE)
        size = Size(options.warehouses, round(100_000 * options.scale), round(3000 * options.scale))
        for name in LOCKING, CONCURRENT:  # the harness has its own `item` in the other database
            servers[name] = servers[name]._replace(target=self.kiln.url("sql"))
        databases = [servers[name] for name in self.chosen(LOCKING, PEER)]
        self.relay.delay(0)
        for server in databases:
            in_child(server.load_tpcc, size)
        requests = [Terminal(size, 2 + index).requests(self.request_count())
                    for index in range(options.rounds)]
        self.relay.delay(NEAR_MS)
        turns = self.rounds(servers, lambda server, index: self.turn(server, requests[index],
                                                                     options.clients))
        for server in databases:
            in_child(check, server.target, server.connect, size, self.committed[server.is_kiln])
        turns_report(f"TPC-C, {NEAR_MS} ms, {options.clients} clients", turns,
                     (LOCKING, PEER_SERIALIZABLE), (CONCURRENT, PEER_SERIALIZABLE))

    def frozen_ms(self, victim: Node) -> tuple[float, float]:
        """An order on a pooled connection and one on a new one.  The victim is their first host."""
        others = [node for node in self.kiln.nodes if node is not victim]
        hosts = ",".join(self.relay.address_to(node.port) for node in (victim, *others))
        server = self.servers[CONCURRENT]._replace(target=f"kiln://{hosts}/bench")
        with pooled(server) as pooled_ms:
            victim.process.send_signal(signal.SIGSTOP)
            try:
                until("the election", lambda: any(map(self.kiln.leads, others)))
                times = pooled_ms(), in_child(order_ms, server)
            finally:
                victim.process.send_signal(signal.SIGCONT)
        self.committed[True]["order"] += 3
        until("level replicas", self.kiln.is_level)
        return times

    def row_frozen(self) -> None:
        def measure(offset: int, _: int) -> tuple[float, float]:
            nodes = self.kiln.nodes
            return self.frozen_ms(nodes[nodes.index(self.kiln.leader()) - offset])

        for role, rounds in self.rounds({"follower": 1, "leader": 0}, measure).items():
            for name, times in zip(("pooled", "new"), zip(*rounds)):
                report(f"a frozen {role}", name, times, " ms")

    def row_trips(self) -> None:
        """The time grows with the delay by the number of round trips that follow each other."""
        def measure(server: Server, _: int) -> float:
            times = []
            for round_trip_ms in FAR_MS, FARTHER_MS:
                self.relay.delay(round_trip_ms)
                times.append(in_child(reconnecting_ms, server, count))
            return float(times[1] - times[0]) / (FARTHER_MS - FAR_MS)

        count, others = 3, self.chosen(CONCURRENT, PEER)
        orders = self.options.rounds * 2 * (1 + count)
        with Partitioned(self.options, COPIES).through(self.relay) as cluster:
            cluster.create(self.options.partitions[1])
            parts = Server.of(cluster, cluster.url())
            in_child(shop_fill, parts)
            trips = self.rounds({"partitions": parts, **others}, measure)
            self.relay.delay(0)
            in_child(shop_check, parts, orders)
        for server in others.values():
            self.committed[server.is_kiln]["order"] += orders
        for name, counts in trips.items():
            report("round trips", name, counts)
