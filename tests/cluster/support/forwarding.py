# SPDX-License-Identifier: Apache-2.0
"""Clients without cluster support, connected to any of three kilnd processes."""
import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Callable

import redis
from hosted_databases import NODES, Client, expect, kiln, start
from lost_hosts import lose

TXN = ("KILN.TXN", "shop")
CLIENTS_MAX = 64


def plain(address: str) -> "redis.Redis[bytes]":
    return redis.Redis("127.0.0.1", int(address.split(":")[1]), socket_timeout=60)


def soon(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.01)


def check_commands(follower: str) -> None:
    client = plain(follower)
    pipeline = client.pipeline(transaction=False)
    for _ in range(1000):
        pipeline.incr("n").get("n").echo("x")
    expect(pipeline.execute(), [r for n in range(1, 1001) for r in (n, b"%d" % n, b"x")])
    expect(client.pipeline().incr("n").ping().echo("x").get("n").execute(),
           [1001, True, b"x", b"1001"])
    large = bytes(range(256)) * 20000
    expect([client.set("large", large), client.get("large") == large], [True, True])
    expect(client.wait(1, 0) >= 1, True)
    expect(client.info()["role"], "slave")

    wire = Client(follower)
    expect([wire.ask("KILN.ONCE", "me", 1, "INCR", "once") for _ in range(2)], [1, 1])
    expect(wire.ask("INCR", "large"), "-ERR value is not an integer")
    expect(wire.ask("KILN.DB", "CREATE", "shop"), "OK")
    expect(wire.ask(*TXN, "CONTAINER", "p", "COUNT", "p"), ["OK", 0])
    expect(wire.ask("KILN.TXN", "other", "SCHEMA"), "-NOTFOUND")
    wire.send("HELLO", 3)
    wire.send("GET", "absent")
    assert b"_\r\n" in itertools.islice(wire.file, 27), "RESP3 has another null"


def check_watch(follower: str) -> None:
    wire, other = Client(follower), Client(follower)
    for interferes in (False, True):
        expect([wire.ask("SET", "w", 1), wire.ask("WATCH", "w")], ["OK", "OK"])
        if interferes:
            expect(other.ask("SET", "w", 5), "OK")
        expect([wire.ask("MULTI"), wire.ask("INCR", "w")], ["OK", "QUEUED"])
        expect(wire.ask("EXEC"), [] if interferes else [2])
    expect(wire.ask("GET", "w"), b"5")


def check_direct(follower: str, leader: str) -> None:
    for greeting in (["CLUSTER", "MYID"], ["READONLY"], ["READWRITE"], ["ASKING"]):
        wire = Client(follower)
        wire.ask(*greeting)
        expect(wire.ask("SET", "a", 1), "-MOVED 15495 " + leader)
    wire, writer = Client(follower), Client(follower)
    expect(writer.ask("SET", "a", 2), "OK")
    token = int(writer.ask("KILN.TOKEN"))
    expect(writer.ask("SET", "a", 3), "OK")
    assert int(writer.ask("KILN.TOKEN")) > token > 0


def check_full_leader(follower: str, leader: str) -> None:
    """A leader with too many clients has run nothing, so the follower tries again."""
    admin, wire, crowd = plain(leader), Client(follower), []
    admin.ping()
    try:
        while len(crowd) <= CLIENTS_MAX:
            crowd.append(Client(leader))
            if crowd[-1].ask("PING") != "PONG":
                break
    except ConnectionError:
        pass
    refused = admin.info()["rejected_connections"]
    wire.send("INCR", "crowded")
    soon(lambda: admin.info()["rejected_connections"] > refused or admin.exists("crowded"))
    crowd.clear()
    expect(wire.read(), 1)


def check_handovers() -> None:
    """On each node, a connection of each kind sees no error, no gap and no repetition."""
    stop = threading.Event()
    counts = {}

    def work(address: str, kind: str) -> None:
        wire, key = Client(address), address + kind
        counts[key] = 0
        while not stop.is_set():
            n = counts[key]
            if kind == "pipeline":
                for _ in range(20):
                    wire.send("INCR", key)
                expect([wire.read() for _ in range(20)], list(range(n + 1, n + 21)))
            elif kind == "transaction":
                replies = [wire.ask(*words) for words in (["MULTI"], ["INCR", key], ["EXEC"])]
                expect(replies, ["OK", "QUEUED", [n + 1]])
            else:
                expect(wire.ask(*TXN, "KEYPUT", key, n, "", "KEYCOUNT", key, "-", "+"),
                       ["OK", n + 1])
            counts[key] += 20 if kind == "pipeline" else 1
            time.sleep(0.002)

    with ThreadPoolExecutor(9) as pool:
        jobs = [pool.submit(work, a, k) for a in NODES for k in ("pipeline", "transaction", "db")]
        try:
            for member in "2312":
                expect(kiln("transfer", member).returncode, 0)
                before = dict(counts)
                soon(lambda: any(job.done() for job in jobs)
                     or all(counts[key] > count + 2 for key, count in before.items()))
        finally:
            stop.set()
    for job in jobs:
        job.result()


def check_crash(follower: str, leader: str, third: str) -> None:
    wire = Client(follower)
    expect(wire.ask("SET", "k", "v"), "OK")
    lose(NODES.pop(leader))
    expect([wire.ask("GET", "k"), wire.ask("INCR", "after")], [b"v", 1])
    NODES[third].kill()
    NODES.pop(third).wait()
    expect(wire.ask("GET", "k"), "-CLUSTERDOWN")
    NODES[follower].terminate()
    expect(NODES[follower].wait(60), 0)


def main() -> None:
    first = start("--new", "--clients-max", str(CLIENTS_MAX))
    second, third = start(), start()
    expect(kiln("join", second, third).returncode, 0)
    check_commands(second)
    check_watch(second)
    check_direct(second, first)
    check_full_leader(second, first)
    check_handovers()
    check_crash(first, second, third)


try:
    main()
finally:
    for process in NODES.values():
        process.kill()
