# SPDX-License-Identifier: Apache-2.0
"""kiln cluster revive on five kilnd processes.

shop.0 is on the nodes 3, 4 and 5, shop.1 on 1, 2 and 3, and four.0 on all but node 1.
Node 3 misses the split of halves.0, which is on the same nodes as shop.0."""
import contextlib
import signal
import subprocess
import time
from typing import Any

from hosted_databases import NODES, Client, expect, kiln
from moving_partitions import ADDRESSES, copies, kill, new_node, ok, refused, revive, soon, stop_all
from partition_schemas import alter, anywhere, batch

OPTIONS = ("--election", "500ms", "--heartbeat", "50ms")
WARY_SECONDS = 5  # ten election timeouts


def copy(node: int, name: str) -> dict[str, int]:
    with contextlib.suppress(OSError):
        reply = Client(ADDRESSES[node]).ask("KILN.CLUSTER", "COPY", name)
        if str(reply).startswith("-NOTFOUND"):  # the node does not have that catalog yet
            return {}
        words = reply.decode().split()[1:]
        return {word.split("=")[0]: int(word.split("=")[1]) for word in words}
    return {}


def put(name: str, record: int, value: str, *words: object) -> Any:
    reply = anywhere("KILN.TXN", name, "PUT", "c", record, '{"v":"%s"}' % value, *words)
    assert isinstance(reply, list), reply
    return reply


def values(name: str) -> list[str]:
    """It waits until no record is locked."""
    def read() -> Any:
        return anywhere("KILN.TXN", name, "SCAN", "c", 1, 99)

    soon(lambda: isinstance(read(), list))
    return [record.split(b'"')[-2].decode() for record in read()[0]]


def has_caught_up(node: int, name: str) -> bool:
    """It has an entry that follows the revival's, and all that any copy has."""
    own = copy(node, name)
    return own.get("last_term", 0) >> 32 == own.get("revivals") and all(
        own["last"] >= copy(other, name).get("last", 0) for other in ADDRESSES)


def set_up() -> None:
    new_node("--new", *OPTIONS)
    for _ in range(4):
        ok("add", new_node(*OPTIONS))
    ok("create", "shop", "--partitions", 2)
    ok("create", "four", "--partitions", 1, "--copies", 4)
    ok("create", "halves", "--partitions", 1)
    ok("place", "halves.0", 4, 5, 3, "--background")
    ok("place", "shop.0", 4, 5, 3, "--background")
    ok("place", "shop.1", 1, 2, 3, "--background")
    ok("place", "four.0", 3, 2, 4, 5)
    for name in "shop", "four":
        expect(alter("CONTAINER c FIELD v text", name), ["OK", 1])
    expect(alter("CONTAINER u UNIQUE u one_v v"), ["OK", "OK"])
    refused("has a quorum", "revive", "shop", "--accept-loss")
    refused("has a quorum of reachable", "revive", "shop.0", "--accept-loss")
    refused("no partition shop.2", "revive", "shop.2")
    refused("name a database or a partition", "revive", "shop.x")


def lose_commits() -> Any:
    """Node 3 misses the last commits, and has the earlier ones only in its log.  Returns the
    processes of the nodes 4 and 5, which are lost."""
    put("shop.0", 2, "kept")
    put("four.0", 1, "old")
    put("shop.0", 4, "never", "PREPARE", 1)
    soon(lambda: has_caught_up(3, "shop.0") and has_caught_up(3, "four.0"))
    third = kill(3)
    put("shop.0", 6, "lost")
    put("four.0", 2, "new")
    ok("split", "halves.0")
    token = max(copy(node, "shop.0")["last"] for node in (4, 5))
    soon(lambda: all(copy(node, "shop.0")["reported"] >= token for node in (1, 2)))
    put("shop.1", 1, "never", "PREPARE", 0)
    lost = kill(4), kill(5)
    soon(lambda: not copy(2, "four.0")["writable"])  # or node 3 would catch up
    revive(3, third)
    soon(lambda: "the survivor" in kiln("revive", "shop.0", "--dry-run").stdout)
    return lost


def check_unfilled_successors() -> None:
    for name in "halves.1", "halves.0":  # only a catalog that has the split names the first
        soon(lambda: copy(3, name).get("last", 0) > 0)
        refused("its split never filled", "revive", name, "--accept-loss")
        expect(copy(3, name)["revivals"], 0)
    ok("drop", "halves")


def check_revival() -> None:
    refused("has no quorum of reachable copies", "remove", 4)
    refused("add --accept-loss", "revive", "shop")
    report = ok("revive", "shop", "--dry-run", "--accept-loss")
    assert "node 4: does not respond" in report and "shop.1" not in report, report
    expect(copy(3, "shop.0")["revivals"], 0)
    report = ok("revive", "shop", "--accept-loss")
    assert "lost: the commits of the entries" in report or "may be lost" in report, report
    assert "revived on node 3" in report and "half applied" in report, report
    assert "unique index 'one_v'" in report, report
    report = ok("revive", "four.0", "--accept-loss")
    assert "revived on node 2" in report and "unique index" not in report, report
    refused("has a quorum of reachable", "revive", "shop.0", "--accept-loss")
    put("shop.0", 8, "later")
    expect([values("shop.0"), values("shop.1")], [["kept", "later"], []])
    expect(values("four.0"), ["old", "new"])
    expect(alter("INDEX c by_v v"), ["OK"])


def check_a_return(lost: Any) -> None:
    """The lost nodes are a quorum of the old history, and at first they reach nothing else."""
    others = list(NODES.values())
    for process in others:
        process.send_signal(signal.SIGSTOP)
    begun = time.monotonic()
    with open("returned.log", "wb") as log:
        NODES[ADDRESSES[4]] = subprocess.Popen(lost[0].args, stderr=log)
    revive(5, lost[1])
    for _ in range(25):
        writes = any(copy(node, "shop.0").get("writable") for node in (4, 5))
        assert not writes or time.monotonic() - begun >= WARY_SECONDS
        time.sleep(0.1)
    for process in others:
        process.send_signal(signal.SIGCONT)
    soon(lambda: copy(4, "shop.0").get("revivals") == 1 and copy(4, "shop.0")["writable"] == 1)
    expect(values("shop.0"), ["kept", "later"])
    with open("returned.log", "rb") as returned:
        assert b"partition shop.0 was revived from another copy" in returned.read()


def check_a_second_revival() -> None:
    put("shop.0", 10, "again")
    soon(lambda: has_caught_up(5, "shop.0"))
    kill(3)
    kill(4)
    soon(lambda: "the survivor" in kiln("revive", "shop.0", "--dry-run").stdout)
    assert "revived on node 5" in ok("revive", "shop.0", "--accept-loss")
    ok("drop", "four")
    ok("remove", 3)
    ok("remove", 4)
    expect(copies(), {1: 2, 2: 2, 5: 2})
    kill(5)
    expect(values("shop.0"), ["kept", "later", "again"])
    expect(batch(0, "COUNT", "c"), [3])


if __name__ == "__main__":
    try:
        set_up()
        processes = lose_commits()
        check_unfilled_successors()
        check_revival()
        check_a_return(processes)
        check_a_second_revival()
        stop_all()
    finally:
        for running in NODES.values():
            running.kill()
