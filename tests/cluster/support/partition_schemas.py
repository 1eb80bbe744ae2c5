# SPDX-License-Identifier: Apache-2.0
"""Schema changes, backups and restores of a partitioned database on three kilnd processes."""
import glob
import json
import os
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Callable

from hosted_databases import BIN, NODES, Client, expect, free_address
from lost_hosts import lose, reap

COUNT = 4
LONG = os.environ.get("KILN_TEST_LONG") == "1"
PASSING = ("-NOTLEADER", "-TRYAGAIN", "-CLUSTERDOWN", "-UNKNOWN", "-STALEMAP")
PEERS: dict[str, str] = {}
LOST: dict[str, "subprocess.Popen[bytes]"] = {}


def start(address: str, *options: str) -> bool:
    """The election timeout is long, so that a busy machine deposes no leader."""
    if address in LOST:
        reap(LOST.pop(address))
    NODES[address] = subprocess.Popen(
        [BIN + "/kilnd", "--dir", "node" + address[10:], "--listen", address,
         "--peer-listen", PEERS.setdefault(address, free_address()), "--election", "2s", *options])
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
    LOST[address] = NODES.pop(address)
    lose(LOST[address])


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
    expect(add(3, price=1.5), "-NOFIELD double@1 price")
    expect(batch(0, "CONTAINER", "x"), "-INVALID CONTAINER cannot be sent to one partition")
    expect(alter("BUILDUNIQUE orders u item"), "-INVALID unique index 'u' lacks the partition key")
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


def kiln(*words: str, fails: str | None = None) -> str:
    """With `fails`, the command must fail with a message that contains it."""
    done = subprocess.run([BIN + "/kiln", *words], capture_output=True, text=True, timeout=300)
    assert done.returncode == 0 if fails is None else done.returncode and fails in done.stderr, done
    return done.stdout


def url(name: str) -> str:
    return "kiln://%s/%s" % (",".join(NODES), name)


def contents(name: str) -> list[Any]:
    return [definitions(name)] + [
        batch(n, "SCAN", "orders", 1, 999, "ENTRIES", "i0", "{}", "{}", "{}", 999, "",
              "KEYRANGE", "k", "-", "+", 999, name=name) for n in range(COUNT)]


def databases() -> list[bytes]:
    return sorted(row[0] for row in anywhere("KILN.DB", "LIST"))


def check_backups() -> None:
    for key in range(8):
        batch(where(key), "KEYPUT", "k", key, "value", "ADD", "orders",
              json.dumps({"customer": key, "f0": key}))
    kiln("backup", url("shop"), "full", "--compress")
    kiln("backup", url("shop"), "full", fails="already exists")
    kiln("backup", url("shop"), "-", fails="is a directory")
    before = contents("shop")
    alter("FIELD late text")
    kept, deleted = add(5, late="yes")[0], add(5)[0]
    batch(where(5), "PATCH", "orders", kept, '{"f0":1}', "DELETE", "orders", deleted)
    report = json.loads(kiln("backup", url("shop"), "more", "--since", "full", "--json"))
    expect([report["incremental"], report["full_partitions"]], [True, 0])
    assert "verified: all" in kiln("backup", "verify", "full", "more")

    kiln("restore", url("old"), "full", "--copies", "1")
    expect(contents("old"), before)
    kiln("restore", url("new"), "full", "more")
    expect(contents("new"), contents("shop"))
    expect(batch(where(5), "ADD", "orders", '{"customer":5}', name="new"), [deleted + 4096])
    expect(alter("FIELD later int", "new"), alter("FIELD later int"))

    kiln("restore", url("new"), "full", fails="already exists")
    kiln("restore", url("bad"), "more", fails="is incremental")
    kiln("restore", url("bad"), "full", "full", fails="not based on")
    kiln("restore", url("bad"), "full", "--copies", "4", fails="--copies")
    kiln("restore", "directory", "full", fails="to an address")
    expect(anywhere("KILN.RESTORE", "BEGIN", "shop.0"), "-STATE")
    shutil.copytree("full", "damaged")
    with open("damaged/2.backup", "r+b") as file:
        file.seek(-20, os.SEEK_END)
        file.write(b"oops")
    kiln("backup", "verify", "damaged", fails="partition 2")
    kiln("restore", url("bad"), "damaged", fails="partition 2")
    os.rename("damaged/1.backup", "damaged/2.backup")
    kiln("restore", url("bad"), "damaged", fails="1.backup")
    soon(lambda: databases() == [b"new", b"old", b"shop"])
    soon(lambda: not glob.glob("node*/databases/bad*"))
    assert not glob.glob("kiln-restore-*")


def check_backups_without_a_node() -> None:
    last = list(NODES)[-1]
    kill(last)
    kiln("backup", url("old"), "none", "--timeout", "1s", fails="partition ")
    assert not os.path.exists("none") and not os.path.exists("none.partial")
    kiln("backup", url("shop"), "most", "--since", "more")
    assert start(last)
    kiln("restore", url("newest"), "full", "more", "most", "--copies", "1")
    expect(contents("newest"), contents("shop"))


def check_golden_backups() -> None:
    golden = os.environ["KILN_SRC"] + "/tests/golden/backup_set1/"
    kiln("restore", url("golden"), golden + "full", golden + "more")
    expect(batch(1, "GET", "orders", 1, name="golden"),
           [b'{"$id":1,"$version":2,"customer":0,"item":"milk"}'])
    expect(batch(0, "COUNT", "orders", "KEYGET", "carts", 7, name="golden"), [3, b"empty"])
    expect(batch(0, "ADD", "orders", '{"customer":1,"item":"tea"}', name="golden"), "-EXISTS")
    expect(batch(0, "ADD", "orders", '{"item":"tea"}', name="golden"), "-CONSTRAINT")


def check_a_restore_in_many_steps() -> None:
    """One partition exceeds a step of the copy.  The long test also kills its leader meanwhile."""
    count, text = 40 if LONG else 5, "x" * (1 << 20)
    expect(anywhere("KILN.DB", "CREATE", "big", "PARTITIONS", 1, "COPIES", 1), "OK")
    alter("CONTAINER c FIELD t text", "big")
    for n in range(1, count + 1):
        batch(0, "ADD", "c", json.dumps({"t": text}), name="big")
        batch(0, "KEYPUT", "k", n, text, name="big")
    kiln("backup", url("big"), "big")
    with ThreadPoolExecutor(1) as pool:
        restore = pool.submit(kiln, "restore", url("big2"), "big", "--copies", "3" if LONG else "1")
        if LONG:
            soon(lambda: b"big2" in databases())
            time.sleep(1)
            leader = anywhere("KILN.DB", "WHERE", "big2", "ID", 1)[1][0][1].decode()
            kill(leader)
            assert start(leader)
        restore.result()
    expect(batch(0, "COUNT", "c", "KEYCOUNT", "k", "-", "+", "KEYGET", "k", 5, name="big2"),
           [count, count, text.encode()])


def check_an_abandoned_restore() -> None:
    assert anywhere("KILN.RESTORE", "CREATE", "left", 1, 3, "") > 0
    soon(lambda: "restored" in str(Client(list(NODES)[0]).ask("KILN.TXN", "left.0", "TOKEN")))
    if LONG:
        soon(lambda: b"left" not in databases())


def check_changes_after_a_power_cut() -> None:
    """One node does not return, so the others never learn its release.  They refuse nothing."""
    url = "kiln://%s/cut" % ",".join(NODES)
    expect(anywhere("KILN.DB", "CREATE", "cut", "PARTITIONS", 2, "COPIES", 3), "OK")
    kiln("sql", url, "CREATE TABLE orders(id INTEGER PRIMARY KEY, item TEXT)")
    kiln("sql", url, "INSERT INTO orders VALUES (1, 'tea')")
    addresses = list(NODES)
    for address in addresses:
        kill(address)
    assert start(addresses[0]) and start(addresses[1])
    for change in ("ADD COLUMN paid INTEGER DEFAULT 7", "RENAME COLUMN item TO product",
                   "ADD CONSTRAINT change_feed"):
        kiln("sql", url, "ALTER TABLE orders " + change, "--timeout", "60s")
    assert "tea7" in kiln("sql", url, "SELECT product || paid FROM orders")
    expect(alter("COMPRESS orders ON", "cut"), ["OK"])
    kiln("cluster", "split", addresses[0], "cut", "--above", "1g")  # raises the cluster version
    assert start(addresses[2])


def main() -> None:
    os.environ["TMPDIR"] = os.getcwd()
    try:
        start_new("--new")
        start_new()
        start_new()
        kiln("cluster", "join", *NODES, "--timeout", "60s")
        expect(anywhere("KILN.DB", "CREATE", "shop", "PARTITIONS", COUNT, "COPIES", 3), "OK")
        check_changes()
        check_a_partition_that_is_down()
        check_backups()
        check_backups_without_a_node()
        check_golden_backups()
        check_a_restore_in_many_steps()
        check_an_abandoned_restore()
        check_changes_after_a_power_cut()
    finally:
        for node in NODES.values():
            node.kill()
            node.wait()


if __name__ == "__main__":
    main()
