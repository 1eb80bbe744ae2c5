# SPDX-License-Identifier: Apache-2.0
"""Placement of partitions on kilnd processes, through RESP and the kiln command.

With KILN_GOLDEN_RECORD set to a path, it records tests/golden/node6 there instead.  The same
steps without the splits made node4.
"""
import glob
import json
import os
import random
import subprocess
import threading
import time
from typing import Any, Callable

from hosted_databases import BIN, NODES, Client, expect, kiln, start
from lost_hosts import lose, reap

PARTITIONS = 6
NO_EFFECT = ("-NOTLEADER", "-TRYAGAIN", "-CLUSTERDOWN", "-STALEMAP")
ADDRESSES: dict[int, str] = {}


def ok(verb: str, *words: object) -> str:
    done = kiln(verb, *map(str, words))
    assert done.returncode == 0, (verb, words, done.stdout, done.stderr)
    return done.stdout


def refused(reason: str, verb: str, *words: object) -> None:
    done = kiln(verb, *map(str, words))
    assert done.returncode in (1, 2) and reason in done.stderr, (verb, done.stdout, done.stderr)


def soon(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def new_node(*options: str) -> str:
    ADDRESSES[len(ADDRESSES) + 1] = start("--cache", "16m", *options)
    return ADDRESSES[len(ADDRESSES)]


def directory(node: int) -> str:
    return "node" + ADDRESSES[node][10:]


def kill(node: int) -> "subprocess.Popen[bytes]":
    process = NODES.pop(ADDRESSES[node])
    lose(process)
    return process


def revive(node: int, process: "subprocess.Popen[bytes]") -> None:
    reap(process)
    assert isinstance(process.args, list)
    NODES[ADDRESSES[node]] = subprocess.Popen([word for word in process.args if word != "--new"])


def placement() -> Any:
    return json.loads(kiln("status", "--json").stdout)["placement"]


def copies() -> dict[int, int]:
    return {node["id"]: node["copies"] for node in placement()["nodes"]}


def files(node: int) -> int:
    return len(glob.glob(directory(node) + "/databases/shop.*"))


def on_partition(key: str, *words: object, failures: list[str] | None = None) -> Any:
    """Follow the map until the key's partition runs the batch."""
    deadline, attempt = time.monotonic() + 120, 0
    while time.monotonic() < deadline:
        attempt += 1
        try:
            addresses = list(NODES)
            place = Client(addresses[attempt % len(addresses)]).ask(
                "KILN.DB", "WHERE", "shop", "KEY", key)
            reply = place if isinstance(place, str) else Client(place[1][0][1].decode()).ask(
                "KILN.TXN", "shop.%d" % place[0], *words)
        except (OSError, IndexError) as error:
            reply = "-LOST %r" % error
        if not isinstance(reply, str):
            return reply
        if failures is not None and not reply.startswith(NO_EFFECT):
            failures.append(reply)
        time.sleep(0.02)
    raise AssertionError(reply)


class Writer(threading.Thread):
    """Writes the keys 0, 1, ... until it is stopped."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.count, self.running = 0, True
        self.failures: list[str] = []

    def run(self) -> None:
        while self.running:
            key = str(self.count)
            on_partition(key, "KEYPUT", "k", key, key, failures=self.failures)
            self.count += 1
            time.sleep(0.03)


def check_keys(count: int) -> None:
    for key in map(str, range(count)):
        expect(on_partition(key, "KEYGET", "k", key), [key.encode()])


def check_create() -> None:
    ok("add", new_node(), new_node(), "--zone", "b")
    refused("needs 3 zones", "create", "shop", "--partitions", PARTITIONS)
    refused("1 to 1024", "create", "shop", "--partitions", 1025)
    refused("--copies needs --partitions", "create", "shop", "--copies", 2)
    refused("a zone has", "set", 1, "--zone", "a b")
    refused("no node 9", "set", 9, "--weight", 1)
    ok("set", 1, "--zone", "a")
    ok("set", 3, "--zone", "c")
    ok("create", "plain")
    ok("create", "shop", "--partitions", PARTITIONS, "--copies", 3)
    refused("already exists", "create", "shop")
    refused("already exists", "create", "plain", "--partitions", 1)
    expect([line.split()[0] for line in ok("list").splitlines()], ["plain", "shop"])
    expect(ok("where", "shop", 8, "--id"), "partition shop.2\nnode ")
    expect(Client(ADDRESSES[2]).ask("KILN.TXN", "shop.0@1", "TOKEN"), "-STALEMAP")
    expect(Client(ADDRESSES[2]).ask("KILN.TXN", "shop.6", "TOKEN"), "-NOTFOUND")
    refused("needs 3 zones", "drain", 3)
    refused("needs 3 zones", "remove", 3)
    refused("needs 3 zones", "demote", 3)


def check_fresh_snapshot() -> None:
    """A move sends recent writes in its snapshot, and not as log entries."""
    def snapshot_bytes() -> int:
        info = Client(ADDRESSES[1]).ask("INFO", "raft").decode()
        return int(info.split("raft_snapshot_bytes:")[1].split()[0])

    ok("create", "big", "--partitions", 1, "--copies", 1)
    ok("place", "big.0", 1)
    for key in range(6):
        value = random.Random(key).randbytes(1 << 20)
        soon(lambda: Client(ADDRESSES[1]).ask("KILN.TXN", "big.0", "KEYPUT", "k", key, value)
             == ["OK"])
    before = snapshot_bytes()
    ok("place", "big.0", 2)
    assert snapshot_bytes() - before >= 2 << 20
    ok("drop", "big")


def check_moves() -> None:
    """Copies leave node 3 and return to it."""
    address = new_node()
    assert "dry run: 3 moves" in ok("add", address, "--zone", "c", "--dry-run")
    expect(copies(), {1: 6, 2: 6, 3: 6})
    assert "3 moves done" in ok("add", address, "--zone", "c")
    expect(copies(), {1: 6, 2: 6, 3: 3, 4: 3})
    assert "next kiln cluster rebalance" in ok("set", 4, "--weight", 100)
    assert "0 moves done" in ok("rebalance")
    ok("drain", 3)
    expect(copies(), {1: 6, 2: 6, 3: 0, 4: 6})
    soon(lambda: files(3) == 0)
    expect(Client(ADDRESSES[3]).ask("KILN.TXN", "shop.0", "TOKEN"), "-STALEMAP")
    ok("drain", 3, "--cancel")
    expect(copies(), {1: 6, 2: 6, 3: 3, 4: 3})
    refused("same zone", "place", "shop.2", 1, 3, 4)
    ok("place", "shop.2", 4, 1, 2)
    soon(lambda: ok("where", "shop", 8, "--id").splitlines()[1].startswith("node 4 "))


def check_dead_target() -> None:
    """A move waits for its target, survives the cluster's leader, and can be cancelled."""
    target = kill(3)
    ok("place", "shop.2", 3, 1, 2, "--background")
    soon(lambda: [move["stuck"] for move in placement()["moves"]] == ["target"])
    ok("rebalance", "--cancel")
    expect(placement()["moves"], [])
    ok("place", "shop.2", 3, 1, 2, "--background")
    revive(3, target)
    leader = json.loads(kiln("status", "--json").stdout)["leader"]
    revive(leader, kill(leader))
    ok("place", "shop.2", 3, 1, 2)
    assert "node 3 " in ok("where", "shop", 8, "--id")


def check_replace() -> None:
    ok("create", "single", "--partitions", 1, "--copies", 1)
    ok("place", "single.0", 2)
    kill(2)
    address = new_node()
    soon(lambda: "has no quorum" in kiln("replace", "2", address, "--dry-run").stderr)
    refused("single.0 has no quorum", "replace", 2, address, "--dry-run")
    refused("single.0 has no quorum", "replace", 2, address, "--timeout", "30s")
    ok("drop", "single")
    assert "dry run: 6 moves" in ok("replace", 2, address, "--dry-run")
    ok("replace", 2, address)
    expect([(node["zone"], node["copies"]) for node in placement()["nodes"] if node["id"] == 5],
           [("b", 6)])
    ok("remove", 4)
    NODES.pop(ADDRESSES[4]).wait(60)
    expect(copies(), {1: 6, 3: 6, 5: 6})


def run(*words: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run([BIN + "/kiln", *words], capture_output=True, text=True, timeout=120)


def check_recover(count: int) -> None:
    """A killed node's copies are complete once their logs are applied."""
    reader = Client(ADDRESSES[5])
    reader.ask("READONLY")

    def keys_in(partition: int) -> int:
        reply = reader.ask("KILN.TXN", "shop.%d" % partition, "KEYCOUNT", "k", "-", "+")
        return 0 if isinstance(reply, str) else int(reply[0])

    soon(lambda: sum(map(keys_in, range(PARTITIONS))) == count)
    reap(process := kill(5))
    done = run("cluster", "recover", directory(5), "rescued")
    assert done.returncode == 0 and "6 of its 6 partitions" in done.stdout, done
    expect(sum(len(run("scan", path, "k").stdout.splitlines())
               for path in glob.glob("rescued/databases/shop.*")), count)
    assert "databases/shop.0\n" in run("list", directory(5)).stderr
    revive(5, process)


def stop_all() -> None:
    for process in NODES.values():
        process.terminate()
    while NODES:
        expect(NODES.popitem()[1].wait(60), 0)


def golden_record(archive: str) -> None:
    """One killed node of which one partition has left and returned, and the other was split."""
    new_node("--new")
    ok("set", 1, "--zone", "a", "--weight", "7")
    ok("create", "shop", "--partitions", 2, "--copies", 1)
    for key in map(str, range(8)):
        on_partition(key, "KEYPUT", "k", key, key)
        if key == "3":
            ok("join", new_node())
            ok("place", "shop.1", 2)
            ok("remove", 2)
            NODES.pop(ADDRESSES[2]).wait(60)
    ok("split", "shop.0")
    ok("split", "shop", "--above", "1g")
    reap(kill(1))
    os.rename(directory(1), "node1")
    subprocess.run(["sh", "-ec", "find node1 -type f -exec fallocate --dig-holes {} \\; ; "
                    "tar -c --sparse --hole-detection=raw --sort=name --owner=0 --group=0 "
                    '--numeric-owner --mtime=@1 node1 | gzip -9n >"$1"', "sh", archive], check=True)


def check_golden(name: str, partitions: int) -> None:
    os.mkdir(name)
    archive = f"{os.environ['KILN_SRC']}/tests/golden/{name}/node.tar.gz"
    subprocess.run(["tar", "-xzf", archive, "-C", name], check=True)
    start("--dir", name + "/node1")
    check_keys(8)
    expect([(node["zone"], node["weight"], node["copies"]) for node in placement()["nodes"]],
           [("a", 7, partitions)])
    stop_all()


def main() -> None:
    check_golden("node4", 2)
    check_golden("node6", 3)
    new_node("--new")
    check_create()
    check_fresh_snapshot()
    writer = Writer()
    writer.start()
    check_moves()
    expect(writer.failures, [])
    check_dead_target()
    check_replace()
    writer.running = False
    writer.join()
    check_keys(writer.count)
    check_recover(writer.count)
    ok("drop", "shop")
    soon(lambda: files(1) + files(3) + files(5) == 0)
    stop_all()


if __name__ == "__main__":
    try:
        if "KILN_GOLDEN_RECORD" in os.environ:
            golden_record(os.environ["KILN_GOLDEN_RECORD"])
        else:
            main()
    finally:
        for running in NODES.values():
            running.kill()
