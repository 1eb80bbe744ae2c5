# SPDX-License-Identifier: Apache-2.0
"""Schema changes, backups and restores of a partitioned database on three kilnd processes."""
import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Callable

from hosted_databases import BIN, NODES, Client, expect, free_address

COUNT = 4
LONG = os.environ.get("KILN_TEST_LONG") == "1"
PASSING = ("-NOTLEADER", "-TRYAGAIN", "-CLUSTERDOWN", "-UNKNOWN", "-STALEMAP")
PEERS: dict[str, str] = {}


def start(address: str, *options: str) -> bool:
    NODES[address] = subprocess.Popen(
        [BIN + "/kilnd", "--dir", "node" + address[10:], "--listen", address,
         "--peer-listen", PEERS.setdefault(address, free_address()), *options])
    for _ in range(3000):
        if NODES[address].poll() is not None:
            break
        try:
            Client(address).ask("PING")
            return True
        except OSError:
            time.sleep(0.02)
    NODES.pop(address).kill()
    return False


def start_new(*options: str) -> None:
    assert any(start(free_address(), *options) for _ in range(5))  # a port may be taken first


def kill(address: str) -> None:
    NODES[address].kill()
    NODES.pop(address).wait()


def soon(holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 90
    while not holds():
        assert time.monotonic() < deadline, holds
        time.sleep(0.02)


def anywhere(*words: object) -> Any:
    """Try the nodes in turn, with one request id for a batch or a change."""
    if words[0] == "KILN.TXN" or words[1] == "ALTER":
        words = ("KILN.ONCE", os.urandom(8).hex(), 0, *words)
    for attempt in range(6000):
        reply = Client(list(NODES)[attempt % len(NODES)]).ask(*words)
        if not str(reply).startswith(PASSING):
            return reply
        time.sleep(0.01)
    raise AssertionError((words, reply))


def alter(text: str, name: str = "shop") -> Any:
    return anywhere("KILN.DB", "ALTER", name, *text.split())


def batch(partition: int, *words: object, name: str = "shop") -> Any:
    return anywhere("KILN.TXN", "%s.%d" % (name, partition), *words)


def where(key: object) -> int:
    return int(anywhere("KILN.DB", "WHERE", "shop", "KEY", key)[0])


def add(customer: int, **fields: object) -> Any:
    return batch(where(customer), "ADD", "orders", json.dumps({"customer": customer, **fields}))


def definitions(name: str = "shop") -> dict[str, list[dict[bytes, Any]]]:
    """The containers, fields and indexes, which must be the same in all partitions."""
    found = []
    for partition in range(COUNT):
        lists = batch(partition, "SCHEMA", name=name)[0]
        found.append({kind.decode(): [{key: value for key, value in zip(row[::2], row[1::2])
                                       if key != b"records"} for row in rows]
                      for kind, rows in zip(lists[2::2], lists[3::2])})
    assert all(each == found[0] for each in found), found
    return found[0]


def names(kind: str, name: str = "shop") -> list[bytes]:
    return [row[b"name"] for row in definitions(name)[kind]]


def check_changes() -> None:
    expect(alter("CONTAINER orders VERSIONS orders FIELD customer int FIELD item text "
                 "PARTITIONKEY orders customer INDEX orders by_item item"),
           ["OK", "OK", 1, 2, "OK", "OK"])
    assert definitions()["containers"][0][b"partition_key"] == b"customer"
    for customer in range(12):
        assert add(customer, item="tea")[0] % COUNT == where(customer)
    expect(add(3, price=1.5), "-NOFIELD double price")
    expect(batch(0, "CONTAINER", "x"), "-INVALID CONTAINER cannot be sent to one partition")
    expect(alter("UNIQUE orders u item"), "-INVALID unique index 'u' must include")
    add(3, item="tea")
    expect(alter("DROPINDEX by_item UNIQUE orders u customer,item"),
           "-EXISTS the change was undone: partition %d: " % where(3))
    expect(alter("PARTITIONKEY orders item"), "-STATE the change was undone")
    expect(names("indexes"), [b"by_item"])
    expect(alter("FIELD item text"), [2])
    expect(alter("COUNT orders"), "-INVALID operation 1")
    expect(alter("CONTAINER c", "other"), "-NOTFOUND")

    again = ("KILN.ONCE", "me", 1, "KILN.DB", "ALTER", "shop", "DROPINDEX", "by_item")
    expect([anywhere(*again), anywhere(*again)], [["OK"], ["OK"]])
    with ThreadPoolExecutor(4) as pool:
        replies = list(pool.map(alter, ["FIELD f%d int INDEX orders i%d f%d" % (n, n, n)
                                        for n in range(4)]))
    expect(sorted(reply[0] for reply in replies), [3, 4, 5, 6])
    expect(len(names("indexes")), 4)


def is_frozen() -> bool:
    return any("schema change" in str(Client(node).ask("KILN.TXN", "solo.%d" % n, "ADD", "c", "{}"))
               for node in NODES for n in range(COUNT))


def check_a_partition_that_is_down() -> None:
    """Each partition has one copy, so a node that is down takes a partition with it."""
    expect(anywhere("KILN.DB", "CREATE", "solo", "PARTITIONS", COUNT, "COPIES", 1), "OK")
    expect(alter("CONTAINER c FIELD n int", "solo"), ["OK", 1])
    first, second, last = NODES
    kill(last)
    if LONG:
        expect(alter("DROPCONTAINER c", "solo"), "-TIMEOUT the change was undone: partition")
        expect(Client(first).ask("KILN.DB", "ALTER", "solo", "FIELD", "m", "int"),
               "-UNKNOWN The change is stored")
    client = Client(first)
    client.send("KILN.DB", "ALTER", "solo", "DROPCONTAINER", "c", "CONTAINER", "c", "VERSIONS", "c")
    soon(is_frozen)
    kill(first)  # no process that knows of the command survives
    kill(second)
    assert start(first) and start(second) and start(last)
    expect(alter("FIELD z int", "solo"), [3 if LONG else 2])
    expect(definitions("solo")["containers"][0][b"versions"], 1)
    expect([batch(n, "COUNT", "c", name="solo") for n in range(COUNT)], [[0]] * COUNT)
    expect(anywhere("KILN.DB", "DROP", "solo"), "OK")


def main() -> None:
    try:
        start_new("--new")
        start_new()
        start_new()
        assert subprocess.run([BIN + "/kiln", "cluster", "join", *NODES, "--timeout", "60s"],
                              check=False).returncode == 0
        expect(anywhere("KILN.DB", "CREATE", "shop", "PARTITIONS", COUNT, "COPIES", 3), "OK")
        check_changes()
        check_a_partition_that_is_down()
    finally:
        for node in NODES.values():
            node.kill()
            node.wait()


if __name__ == "__main__":
    main()
