# SPDX-License-Identifier: Apache-2.0
"""Snapshots, exports and imports of a partitioned database on three kilnd processes.

With the argument `pause`, it only measures how long a snapshot delays the writers."""
import contextlib
import glob
import json
import os
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Iterator

from hosted_databases import BIN, NODES, Client, expect
from partition_schemas import alter, anywhere, batch, kill, kiln, soon, start, start_new, url

COUNT = 4


def create(name: str, partitions: int, copies: int = 3) -> None:
    expect(anywhere("KILN.DB", "CREATE", name, "PARTITIONS", partitions, "COPIES", copies), "OK")


def leader(name: str) -> str:
    for _ in range(3000):
        for node in NODES:
            if isinstance(Client(node).ask("KILN.TXN", name, "TOKEN"), list):
                return node
        time.sleep(0.02)
    raise AssertionError(name + " has no leader")


def lead_elsewhere(name: str) -> None:
    before = leader(name)
    ids = [n for n, node in enumerate(NODES, 1) if node != before] + [list(NODES).index(before) + 1]
    kiln("cluster", "place", ",".join(NODES), name, *map(str, ids))
    soon(lambda: leader(name) != before)


def export(database: str, path: str) -> None:
    with open(path, "wb") as file:
        done = subprocess.run([BIN + "/kiln", "export", database], stdout=file,
                              stderr=subprocess.PIPE, timeout=300)
    assert done.returncode == 0 and b"warning" not in done.stderr, done


# ---- the commands of a node ----

def hold(limit_ms: int) -> Client:
    """It waits for the end of the rest that follows the previous hold."""
    client = Client(leader("one.0"))
    soon(lambda: bool(client.ask("KILN.SNAPSHOT", "HOLD", limit_ms, "one.0") == "OK"))
    return client


def put(value: int) -> Client:
    client = Client(leader("one.0"))
    client.send("KILN.TXN", "one.0", "KEYPUT", "k", "key", value)
    return client


def check_holds() -> None:
    get = ("KILN.TXN", "one.0", "KEYGET", "k", "key")
    expect(put(1).read(), ["OK"])
    begun = time.monotonic()
    holder, writer = hold(4000), put(2)
    holder.ask("READWRITE")  # nothing is forwarded
    expect(Client(leader("one.0")).ask("KILN.SNAPSHOT", "HOLD", 1, "one.0"), "-")
    time.sleep(0.2)
    assert holder.ask("KILN.SNAPSHOT", "PIN", "READ", 4000, "one.0", 0) > 0
    released = holder.ask("KILN.SNAPSHOT", "RELEASE")
    expect(writer.read(), ["OK"])
    assert released == "OK" or time.monotonic() - begun >= 4, released
    if released == "OK":
        expect(holder.ask(*get), [b"1"])
    expect(holder.ask("KILN.TXN", "whole", "TOKEN"), "-TRYAGAIN The snapshot of this connection")
    expect(holder.ask("KILN.SNAPSHOT", "PIN", "READ", 1, "one.0", 0), "-STATE")
    expect([holder.ask("RESET"), holder.ask(*get)], ["RESET", [b"2"]])

    holder = hold(100)  # it expires
    expect(put(3).read(), ["OK"])
    expect(holder.ask("KILN.SNAPSHOT", "RELEASE"), "-TIMEOUT")

    holder = hold(4000)  # its client leaves
    holder.file.close()
    expect(put(4).read(), ["OK"])

    client = Client(leader("one.0"))
    for words, error in [(("HOLD", 4001, "one.0"), "-INVALID"), (("HOLD", 1, "one"), "-INVALID"),
                         (("HOLD", 1, "one.1"), "-NOTFOUND"), (("RELEASE",), "-TIMEOUT"),
                         (("PIN", "READ", 1, "one.0", 0, "one.0", 0), "-INVALID"),
                         (("PIN", "READ", 1, "one.0", 0, "one.0"), "-ERR syntax"),
                         (("PIN", "READ", 1, "one.0", 1 << 30), "-TIMEOUT"),
                         (("PIN", "BACKUP", 1, "one.0", 1 << 30), "-TIMEOUT")]:
        expect(client.ask("KILN.SNAPSHOT", *words), error)
    expect(client.ask("KILN.BACKUP", "DATABASE", "one.0", "PIN", 7), "-CONFLICT")


def check_a_reader_holds_briefly() -> None:
    """It adds users, so it must be the last check."""
    def login(user: str, node: str) -> Client:
        client = Client(node)
        soon(lambda: bool(client.ask("AUTH", user, "secret") == "OK"))
        return client

    def takes(client: Client) -> bool:
        return bool(client.ask("KILN.SNAPSHOT", "HOLD", 4000, "shop.0") == "OK")

    node = leader("shop.0")
    anywhere("KILN.USER", "ADD", "root", "secret", "@all", "admin")
    root = login("root", node)
    for other in NODES:  # one of them leads
        login("root", other).ask("KILN.USER", "ADD", "guest", "secret", "shop", "read")
    guest = login("guest", node)
    begun = time.monotonic()
    soon(lambda: takes(guest))
    time.sleep(1.2)  # its 250 ms, and the rest that all users wait for
    expect(guest.ask("KILN.SNAPSHOT", "RELEASE"), "-TIMEOUT")
    assert not takes(guest) or time.monotonic() - begun >= 2.5
    guest.file.close()
    soon(lambda: takes(root))


def check_a_change_of_leader() -> None:
    holder = hold(4000)
    lead_elsewhere("one.0")
    assert holder.ask("KILN.SNAPSHOT", "RELEASE").startswith(("-TRYAGAIN", "-TIMEOUT"))


def save(node: str, path: str, *options: object) -> None:
    client = Client(node)
    assert isinstance(client.ask("KILN.BACKUP", "DATABASE", "one.0", *options), int)
    with open(path, "wb") as file:
        while chunk := client.ask("KILN.BACKUP", "NEXT"):
            assert isinstance(chunk, bytes), chunk
            file.write(chunk)


def check_a_pin_outlasts_checkpoints() -> None:
    """The pin is on a follower, and each of the other backups writes a checkpoint there."""
    token = batch(0, "KEYPUT", "k", "key", "pinned", "TOKEN", name="one")[1]
    node = next(node for node in NODES if node != leader("one.0"))
    owner = Client(node)
    pin = owner.ask("KILN.SNAPSHOT", "PIN", "BACKUP", 4000, "one.0", token)
    reader = Client(node)
    reader.ask("READONLY")
    for n in range(4):
        token = batch(0, "KEYPUT", "k", "key", n, "TOKEN", name="one")[1]
        soon(lambda: bool(reader.ask("KILN.TXN", "one.0", "AFTER", token) == ["OK"]))
        save(node, "later.backup")
    save(node, "pinned.backup", "PIN", pin)
    kiln("restore", "pinned", "pinned.backup")
    expect(kiln("get", "pinned", "k", "key").strip(), "pinned")
    expect(owner.ask("KILN.BACKUP", "DATABASE", "one.0", "PIN", pin), "-CONFLICT")


# ---- backups and exports under writes ----

@contextlib.contextmanager
def writing() -> Iterator[None]:
    """Add the ids in ascending order, so a true state has all of them up to some id.  Of each five,
    the first two are one transaction across partitions."""
    stop = threading.Event()

    def write() -> None:
        for n in range(1, 100000, 5):
            if stop.is_set():
                return
            for first, count in (n, 2), (n + 2, 1), (n + 3, 1), (n + 4, 1):
                puts = [word for i in range(count) for word in ("PUT", "log", first + i, "{}")]
                reply = Client(list(NODES)[0]).ask("KILN.TXN", "shop", "ACROSS", *puts)
                assert isinstance(reply, list), reply

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
        writer.result()


def ids(database: str) -> list[int]:
    lines = kiln("record", "dump", database, "log").splitlines()
    return [json.loads(line)["$id"] for line in lines]


def check_state(found: list[int], least: int) -> None:
    assert sorted(found) == list(range(1, len(found) + 1)) and len(found) >= least, found
    assert len(found) % 5 != 1, found


def check_backup(sets: list[str], least: int) -> None:
    kiln("restore", url(sets[-1]), *sets, "--copies", "1")
    check_state(ids(url(sets[-1])), least)
    expect(anywhere("KILN.DB", "DROP", sets[-1]), "OK")


def check_prepared_parts() -> None:
    """A hold waits for a prepared part, lets it finish, and refuses the next."""
    holder, client = Client(leader("shop.0")), Client(leader("shop.0"))
    prepare = ("KILN.TXN", "shop.0", "PUT", "log", COUNT, "{}", "PREPARE", 1)
    serial = client.ask(*prepare)[-1][0]
    expect(holder.ask("KILN.SNAPSHOT", "HOLD", 20, "shop.0"), "-TIMEOUT")
    time.sleep(0.5)  # the rest
    holder.send("KILN.SNAPSHOT", "HOLD", 4000, "shop.0")
    time.sleep(0.1)
    assert isinstance(client.ask("KILN.TXN", "shop.0", "FINISH", 1, serial, "ABORT"), list)
    expect(holder.read(), "OK")
    expect(client.ask(*prepare), "-LOCKED the partition is held")
    expect(holder.ask("KILN.SNAPSHOT", "RELEASE"), "OK")


def check_a_shared_freeze() -> None:
    """One reader takes the turn, one joins in time, and one comes after a later commit."""
    create("pair", 2, 1)
    alter("CONTAINER log", "pair")
    for name in "pair.0", "pair.1":
        kiln("cluster", "place", ",".join(NODES), name, "1")
    soon(lambda: leader("pair.0") == leader("pair.1") == next(iter(NODES)))
    taker, joiner, late, lane, writer = (Client(leader("pair.0")) for _ in range(5))
    join = ("KILN.SNAPSHOT", "JOIN", 7, 4000, "pair.0", "pair.1")
    count = ("KILN.TXN", "pair.0", "COUNT", "log")
    guards = (version.to_bytes(16, "little") for version in range(9))
    guard = next(guard for guard in guards
                 if writer.ask("KILN.TXN", "pair.0", "SQLGUARD", guard, bytes(8)) == ["OK"])
    undecided = writer.ask("KILN.TXN", "pair.0", "PUT", "log", 2, "{}", "PREPARE", 1)[-1][0]

    def queue_up() -> None:
        expect(taker.ask(*join), 0)
        joiner.send(*join)
        soon(lambda: writer.ask("CLIENT", "LIST").count(b"kiln.snapshot|join") == 2)

    queue_up()  # pins that were never confirmed are not shared
    homes = b"".join(n.to_bytes(4, "little") + bytes(8) for n in range(2))
    expect(taker.ask("KILN.SNAPSHOT", "FREEZE", 98, "ALL"), [1, homes])
    expect([taker.ask("KILN.SNAPSHOT", "CUT", 0, guard, ""), taker.ask("RESET")], ["OK", "RESET"])
    expect([joiner.read(), joiner.ask("RESET")], [0, "RESET"])
    queue_up()
    expect(taker.ask("KILN.SNAPSHOT", "FREEZE", 99, "ALL"), [1, homes])
    writer.send("KILN.TXN", "pair.0", "PUT", "log", 4, "{}")
    expect(taker.ask("KILN.SNAPSHOT", "CUT", 0, guard, ""), "OK")
    expect(taker.ask("KILN.SNAPSHOT", "RELEASE"), "OK")
    expect([joiner.read(), writer.read()], [99, [1]])
    expect([taker.ask(*count), joiner.ask(*count)], [[0], [0]])
    expect([late.ask(*join), late.ask("RESET")], [0, "RESET"])
    expect(late.ask("KILN.SNAPSHOT", "ADOPT", 99), "-TRYAGAIN")
    expect(lane.ask("KILN.SNAPSHOT", "ADOPT", joiner.ask("KILN.SNAPSHOT", "LEND", "pair.0")), "OK")
    expect([lane.ask(*count), joiner.ask(*count)[:9]], [[0], "-TRYAGAIN"])
    writer.ask("KILN.TXN", "pair.0", "FINISH", 1, undecided, "ABORT")
    expect([taker.ask("KILN.SNAPSHOT", "UNPIN"), taker.ask(*count)], ["OK", [1]])
    for words in ("FREEZE", 1, "ALL"), ("CUT", 0, guard, ""), ("RELEASE",):
        expect(taker.ask("KILN.SNAPSHOT", *words), "-TIMEOUT")
    expect(anywhere("KILN.DB", "DROP", "pair"), "OK")


def check_a_sealed_source() -> None:
    """A prepared part keeps a split in its last step, so that the hold meets it."""
    create("halves", 2)
    alter("CONTAINER log", "halves")
    client = Client(leader("halves.0"))
    serial = client.ask("KILN.TXN", "halves.0", "PUT", "log", 2, "{}", "PREPARE", 1)[-1][0]
    kiln("cluster", "split", ",".join(NODES), "halves.0", "--background")

    def is_late() -> bool:
        plan = client.ask("KILN.CLUSTER", "PLAN")
        return b"state=sealed" in plan or b"name=halves partitions=3" in plan

    soon(is_late)
    reply = client.ask("KILN.SNAPSHOT", "HOLD", 100, "halves.0")
    if b"state=sealed" in client.ask("KILN.CLUSTER", "PLAN"):  # or the part has expired
        assert reply.startswith(("-TRYAGAIN A partition is being split", "-NOTLEADER")), reply
    client.file.close()
    anywhere("KILN.TXN", "halves.0", "FINISH", 1, serial, "ABORT")
    expect(anywhere("KILN.DB", "DROP", "halves"), "OK")


def check_a_replaced_container() -> None:
    """Partition 1 has replaced the container, and partition 0 has not, when a hold begins.

    A part in partition 1 keeps the change pending until partition 0 has a part too.  Because of the
    new index, the change then waits for that part, as the hold does."""
    def prepare(n: int) -> Any:
        return clients[n].ask("KILN.TXN", "swap.%d" % n, "DELETE", "d", 2 + n, "PREPARE", 1 - n)

    def finish(n: int, reply: Any) -> None:
        assert isinstance(reply, list), reply
        clients[n].ask("KILN.TXN", "swap.%d" % n, "FINISH", 1 - n, reply[-1][0], "ABORT")

    def is_frozen() -> bool:
        return not isinstance(clients[0].ask("KILN.TXN", "swap.0", "DELETE", "c", 4), list)

    create("swap", 2, 1)
    alter("CONTAINER c CONTAINER d FIELD n int", "swap")
    clients = [Client(leader("swap.%d" % n)) for n in range(2)]
    reader = Client(leader("swap.0"))
    expect(reader.ask("KILN.SNAPSHOT", "ON"), "OK")
    with ThreadPoolExecutor(1) as pool:
        for _ in range(4):
            expect(anywhere("KILN.TXN", "swap", "ACROSS", "PUT", "c", 1, "{}", "PUT", "c", 2, "{}"),
                   ["OK", 1, 1])
            first = prepare(1)
            change = pool.submit(alter, "DROPCONTAINER c CONTAINER c INDEX c by_n n", "swap")
            soon(lambda: change.done() or is_frozen())
            second = prepare(0)
            finish(1, first)
            soon(lambda: bool(clients[1].ask("KILN.TXN", "swap.1", "COUNT", "c") == [0]))
            reader.send("KILN.TXN", "swap", "COUNT", "c")
            time.sleep(0.1)
            finish(0, second)
            expect(reader.read(), [0])
            change.result()
    reads = ("KILN.TXN", "swap", "COUNT", "c"), ("KILN.SQL", "swap", "SELECT count(*) FROM c")
    for n, words in enumerate(reads):
        before = reader.ask(*words)
        alter("CONTAINER e%d" % n, "swap")  # the gateway's map is now older than the pins
        assert isinstance(before, list) and reader.ask(*words) == before, before
    expect(anywhere("KILN.DB", "DROP", "swap"), "OK")


def check_under_writes() -> None:
    for n in range(COUNT * 4):  # so that --rate stretches a backup
        anywhere("KILN.TXN", "shop", "KEYPUT", "filler", n, "x" * 100000)
    with writing():
        soon(lambda: int(kiln("count", url("shop"), "log")) >= 20)
        kiln("backup", url("shop"), "full", "--rate", "4M")
        lead_elsewhere("shop.1")
        least = len(ids(url("shop")))
        report = json.loads(kiln("backup", url("shop"), "more", "--since", "full", "--json"))
        export(url("shop"), "shop.export")
    assert report["incremental"] and report["full_partitions"] < COUNT, report
    check_backup(["full"], 20)
    check_backup(["full", "more"], least)
    kiln("import", "exported", "shop.export")
    check_state(ids("exported"), least)


def check_a_lost_source() -> None:
    with ThreadPoolExecutor(1) as pool:
        victim = leader("shop.%d" % (COUNT - 1))
        backup = pool.submit(kiln, "backup", url("shop"), "again", "--rate", "1M")
        soon(lambda: bool(glob.glob("again*/0.backup")))
        kill(victim)
        backup.result()
    assert "verified: all" in kiln("backup", "verify", "again")


def check_pins_at_an_end() -> None:
    """Pins keep neither a dropped database's files, nor a node from stopping."""
    def pins(name: str) -> list[Client]:
        clients = [Client(node), Client(node)]
        for client, kind in zip(clients, ("READ", "BACKUP")):
            assert client.ask("KILN.SNAPSHOT", "PIN", kind, 4000, name, 0) > 0
        return clients

    node = next(iter(NODES))
    dropped, kept = pins("one.0"), pins("shop.0")
    expect(anywhere("KILN.DB", "DROP", "one"), "OK")
    expect([client.file.read() for client in dropped], [b"", b""])
    soon(lambda: not glob.glob("node%s/databases/one.*" % node[10:]))
    expect([client.ask("PING") for client in kept], ["PONG", "PONG"])
    NODES[node].terminate()
    expect(NODES.pop(node).wait(120), 0)
    assert start(node)


# ---- imports ----

def check_imports() -> None:
    def owners(name: str) -> str:
        return kiln("sql", url(name), "SELECT number, o.rowid, email FROM orders o "
                    "JOIN customers c ON c.rowid = customer ORDER BY 1")

    for name, partitions in [("four", 4), ("eight", 8), ("two", 2), ("three", 3)]:
        create(name, partitions, 1)
    alter("CONTAINER customers CONTAINER orders FIELD email text FIELD customer int "
          "FIELD number int PARTITIONKEY customers email PARTITIONKEY orders customer "
          "UNIQUE customers by_email email", "four")
    for n in range(30):
        customer = anywhere("KILN.TXN", "four", "ADD", "customers", '{"email":"c%d@x"}' % n)[0]
        order = json.dumps({"customer": customer, "number": n})
        anywhere("KILN.TXN", "four", "ADD", "orders", order)
    export(url("four"), "four.export")
    expect(kiln("import", "stopover", "four.export"), "60\n")
    export("stopover", "stopover.export")
    assert "c29@x" in owners("four")
    for name, path in [("eight", "four.export"), ("two", "stopover.export")]:
        expect(kiln("import", url(name), path), "60\n")
        assert owners(name) == owners("four")
        assert kiln("list", url(name)) == kiln("list", url("four"))

    kiln("import", url("three"), "four.export", fails="belongs to another partition")
    assert kiln("list", url("three")) == ""
    kiln("import", url("three"), "four.export", "--new-ids", "--id-map", "four.export",
         fails="cannot create")
    kiln("import", url("three"), "four.export", "--new-ids", "--id-map", "ids.csv")
    assert "@x" not in owners("three")  # a stale reference finds no other customer
    with open("ids.csv") as file:
        expect(len(file.readlines()), 61)


# ---- the pause ----

def measure_pause() -> None:
    """One client writes to 32 partitions in turn.  Print its longest write during each command."""
    create("wide", 32)
    alter("CONTAINER log", "wide")
    time.sleep(5)  # until the leaders are spread
    clients = [Client(leader("wide.%d" % n)) for n in range(32)]
    commands: dict[str, Any] = {"idle": lambda _: time.sleep(0.5),
                                "export": lambda _: export(url("wide"), "wide.export"),
                                "backup": lambda n: kiln("backup", url("wide"), "wide%d" % n)}
    with ThreadPoolExecutor(1) as pool:
        for label, command in commands.items():
            longest = []
            for run in range(11):
                running, times = pool.submit(command, run), [0.0]
                while not running.done():
                    n, begun = len(times) % 32, time.monotonic()
                    assert clients[n].ask("KILN.TXN", "wide.%d" % n, "ADD", "log", "{}")[0] > 0
                    times.append(1000 * (time.monotonic() - begun))
                running.result()
                longest.append(max(times))
            print("%s: median %.0f ms, worst %.0f ms" % (label, statistics.median(longest),
                                                         max(longest)))


def main() -> None:
    os.environ["TMPDIR"] = os.getcwd()
    try:
        start_new("--new")
        start_new()
        start_new()
        for node in list(NODES)[1:]:  # one by one, so that their ids ascend
            kiln("cluster", "join", next(iter(NODES)), node, "--timeout", "60s")
        if sys.argv[2:] == ["pause"]:
            measure_pause()
            return
        create("one", 1)
        expect(anywhere("KILN.DB", "CREATE", "whole"), "OK")
        check_holds()
        check_a_change_of_leader()
        check_a_pin_outlasts_checkpoints()
        check_imports()
        create("shop", COUNT)
        alter("CONTAINER log")
        check_prepared_parts()
        check_a_shared_freeze()
        check_a_sealed_source()
        check_a_replaced_container()
        check_under_writes()
        check_a_lost_source()
        check_pins_at_an_end()
        check_a_reader_holds_briefly()
    finally:
        for process in NODES.values():
            process.kill()
            process.wait()


if __name__ == "__main__":
    main()
