# SPDX-License-Identifier: Apache-2.0
"""Named databases on three kilnd processes, through RESP and the kiln command."""
import json
import socket
import struct
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from lost_hosts import lose
from ports import free_address

BIN = sys.argv[1]
NODES: dict[str, "subprocess.Popen[bytes]"] = {}


class Client:
    """One connection.  An error reply is a str that begins with '-'."""

    def __init__(self, address: str) -> None:
        with socket.create_connection(("127.0.0.1", int(address.split(":")[1])), 60) as link:
            self.file = link.makefile("rwb")

    def send(self, *words: object) -> None:
        parts = [w if isinstance(w, bytes) else str(w).encode() for w in words]
        self.file.write(b"*%d\r\n" % len(parts))
        self.file.write(b"".join(b"$%d\r\n%s\r\n" % (len(p), p) for p in parts))
        self.file.flush()

    def read(self) -> Any:
        line = self.file.readline()[:-2].decode()
        if line[0] == "*":
            return [self.read() for _ in range(int(line[1:]))]
        if line[0] == "$":
            return None if line == "$-1" else self.file.read(int(line[1:]) + 2)[:-2]
        return int(line[1:]) if line[0] == ":" else line.lstrip("+")

    def ask(self, *words: object) -> Any:
        self.send(*words)
        return self.read()


def start(*options: str) -> str:
    """The election timeout is long, so that a busy machine deposes no leader."""
    address = free_address()
    NODES[address] = subprocess.Popen(
        [BIN + "/kilnd", "--dir", "node" + address[10:], "--listen", address,
         "--peer-listen", free_address(), "--election", "2s", *options])
    for _ in range(3000):
        if NODES[address].poll() is not None:
            break
        try:
            Client(address).ask("PING")
            return address
        except OSError:
            time.sleep(0.02)
    raise AssertionError("kilnd does not start")


def kiln(verb: str, *words: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run([BIN + "/kiln", "cluster", verb, ",".join(NODES), *words],
                          capture_output=True, text=True, timeout=120)


def on_leader(*words: object) -> Any:
    for attempt in range(3000):
        reply = Client(list(NODES)[attempt % len(NODES)]).ask(*words)
        if not str(reply).startswith(("-NOTLEADER", "-TRYAGAIN", "-CLUSTERDOWN", "-UNKNOWN")):
            return reply
        time.sleep(0.01)
    raise AssertionError("no leader")


def batch(*words: object, once: tuple[str, int] | None = None) -> Any:
    """Every batch has a request id, so that it can be repeated if the leader changes."""
    return on_leader("KILN.ONCE", *(once or (time.monotonic_ns(), 0)), "KILN.TXN", "shop", *words)


def expect(got: Any, wanted: Any) -> None:
    fits = str(got).startswith(wanted) if isinstance(wanted, str) else got == wanted
    assert fits, (got, wanted)


def ids(records: list[bytes]) -> list[int]:
    return [json.loads(record)["$id"] for record in records]


def check_records() -> None:
    name, age = batch("FIELD", "name", "text", "FIELD", "age", "int")
    expect(batch("CONTAINER", "p", "VERSIONS", "p", "UNIQUE", "p", "by_name", "name",
                 "INDEX", "p", "by_age", "-age"), ["OK"] * 4)
    expect(batch("ADD", "p", '{"name":"Ada","age":36}', "PUT", "p", 2, '{"name":"Bo"}'), [1, 1])
    expect(batch("EXPECT", "p", 2, 1, "PATCH", "p", 2, '{"age":7,"tags":["a","b"]}'), ["OK", 2])
    expect(batch("GET", "p", 2, "GET", "p", 9),
           [b'{"$id":2,"$version":2,"name":"Bo","age":7,"tags":["a","b"]}', None])
    expect(batch("DELETE", "p", 1, "EXPECT", "p", 2, 1), "-CONFLICT operation 2 (EXPECT)")
    expect(batch("DELETE", "p", 1, "PUT", "p", 3, '{"name":"Bo"}'), "-EXISTS")
    expect(batch("UNSET", "p", 2, "tags", "EXPECT", "p", 1, "present"), [3, "OK"])
    rows = b"".join(bytes([10 + n, 2, name, 1, 0, 1, 97 + n, age, 2, 0]) + struct.pack("<q", n)
                    for n in range(5))
    expect(batch("LOAD", "p", rows[:-1]), "-INVALID")
    expect(batch("LOAD", "p", rows, "COUNT", "p"), [5, 7])
    search = ("SEARCH", "by_age", "{}", '{"age":2}', '{"age":7}', 3)
    position, page = batch(*search, "")[0]
    expect(ids(page), [2, 14, 13])
    position, page = batch(*search, position)[0]
    expect((position, ids(page)), (b"", [12]))
    expect(ids(batch("SEARCH", "by_name", '{"name":"Ada"}', "{}", "{}", 9, "")[0][1]), [1])
    expect(batch("SEARCH", "by_name", '{"age":1}', "{}", "{}", 9, ""), "-INVALID")
    expect(batch("ENTRIES", "by_age", "{}", "{}", "{}", 2, "")[0][1], [b"[1,36]", b"[2,7]"])
    expect(ids(batch("SCAN", "p", 2, 2)[0]), [2, 10])


def check_keys() -> None:
    expect(batch("KEYGET", "k", "a", "KEYCOUNT", "k", "-", "+", "KEYDELETE", "k", "a"),
           [None, 0, 0])
    longest = b"\xff" * 1024
    keys = [b"\0", b"a", b"a\0", b"b", longest]
    expect(batch(*[word for key in keys for word in ("KEYPUT", "k", key, key[1:2])]), ["OK"] * 5)
    for low, high, wanted in (("-", "+", keys), ("[a", "[a", [b"a"]), ("(a", "(b", [b"a\0"]),
                              ("(\0", b"[" + longest, keys[1:]), (b"(" + longest, "+", []),
                              ("[b", "[a", []), ("+", "-", []), ("-", "-", [])):
        pairs = [[key, key[1:2]] for key in wanted]
        expect(batch("KEYRANGE", "k", low, high, 9, "KEYREVRANGE", "k", low, high, 2,
                     "KEYCOUNT", "k", low, high), [pairs, pairs[::-1][:2], len(pairs)])
    expect(batch("KEYGET", "k", "a", "KEYEQUALS", "k", "a", "", "KEYEXPECT", "k", "c", "absent"),
           [b"", "OK", "OK"])
    expect(batch("KEYDELETE", "k", "a", "KEYEQUALS", "k", "b", "x"), "-CONFLICT operation 2")
    expect(batch("KEYDELETERANGE", "k", "[a", "(b", "DROPCOLLECTION", "k", "DROPCOLLECTION", "k"),
           [2, 1, 0])
    expect(batch("KEYCOUNT", "k", "a", "+"), "-INVALID")
    expect(batch("DROPCOLLECTION", "kiln.requests"), "-INVALID")


def schema(kind: bytes, name: bytes) -> dict[bytes, Any]:
    def mapping(pairs: list[Any]) -> dict[bytes, Any]:
        return dict(zip(pairs[::2], pairs[1::2]))

    rows = [mapping(row) for row in mapping(batch("SCHEMA")[0])[kind]]
    return next(row for row in rows if row[b"name"] == name)


def check_schema() -> None:
    batch("CONTAINER", "q", "LOCALFIELD", "q", "age", "text", "KEYPUT", "k", "a", "b",
          "ADD", "q", '{"age":"old","home":{"city":"Oslo"}}', "ADD", "q", '{"age":"old"}')
    expect(batch("BUILDINDEX", "q", "by_city", "home.city,-age", "BUILDUNIQUE", "q", "one", "age"),
           ["OK", "OK"])
    for name, state in ((b"by_city", b"ready"), (b"one", b"failed")):
        for _ in range(3000):
            if schema(b"indexes", name)[b"state"] != b"building":
                break
            time.sleep(0.02)
        expect(schema(b"indexes", name)[b"state"], state)
    expect(schema(b"indexes", b"by_city")[b"fields"], b"home.city,-age")
    expect(schema(b"containers", b"q")[b"records"], 2)
    expect(schema(b"collections", b"k")[b"keys"], 1)
    expect(schema(b"fields", b"city")[b"type"], b"text")
    expect(ids(batch("SEARCH", "by_city", '{"home":{"city":"Oslo"}}', "{}", "{}", 9, "")[0][1]),
           [1])
    expect(batch("INDEX", "q", "bad", "home.nowhere"), "-NOTFOUND")


def check_tokens() -> None:
    readers = [Client(address) for address in NODES]
    for reader in readers:
        reader.ask("READONLY")
    for n in range(20):
        _, token = batch("KEYPUT", "k", "n", n, "TOKEN")
        for reader in readers:
            for _ in range(60):
                reply = reader.ask("KILN.TXN", "shop", "AFTER", token, "KEYGET", "k", "n")
                if not isinstance(reply, str):
                    break
            expect(reply, ["OK", b"%d" % n])
    expect(readers[0].ask("KILN.TXN", "shop", "AFTER", token + 1000), "-TRYAGAIN")


def check_limits() -> None:
    expect(batch("GET", "p"), "-ERR GET needs 2")
    expect(batch("FLY"), "-ERR unknown operation")
    expect(batch("GET", "none", 1), "-NOTFOUND")
    expect(batch("ADD", "p", "x" * (3 << 20)), "-ERR request is too large")
    expect(batch("PUT", "p", 99, '{"text":"%s"}' % ("x" * (1 << 20))), [1])
    expect(batch(*["GET", "p", 99] * 9), "-TOOBIG")
    expect(batch("DELETE", "p", 99, *["COUNT", "p"] * 21), [1] + [7] * 21)
    expect(on_leader("KILN.TXN", "other", "COUNT", "p"), "-NOTFOUND there is no database")


def check_failover() -> None:
    with ThreadPoolExecutor(40) as pool:
        added = pool.map(lambda n: batch("ADD", "p", "{}", once=("c%d" % n, 5))[0], range(80))
        expect(len(set(added)), 80)
    first = batch("ADD", "p", "{}", once=("me", 1))
    leader = kiln("list").stdout.split()[1]
    follower = Client(next(address for address in NODES if address != leader))
    follower.ask("READWRITE")
    refusal = follower.ask("KILN.TXN", "shop", "DELETE", "p", 999)
    assert refusal == [0] or refusal.startswith(("-NOTLEADER 127.0.0.1:", "-CLUSTERDOWN")), refusal
    lose(NODES.pop(leader))
    expect(batch("ADD", "p", "{}", once=("me", 1)), first)
    expect(batch("ADD", "p", "{}", once=("me", 0)), "-STATE")
    expect(batch("COUNT", "p"), [88])
    for address in NODES:
        client = Client(address)
        client.ask("READONLY")
        for _ in range(3000):
            if client.ask("KILN.TXN", "shop", "COUNT", "p") == [88]:
                break
            time.sleep(0.01)
        else:
            raise AssertionError(address + " does not catch up")


def gigatest(*words: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run([BIN + "/gigatest", "--cluster", ",".join(NODES), *words],
                          capture_output=True, text=True, timeout=240)


def check_gigatest() -> None:
    def change(*words: object) -> None:
        expect(on_leader("KILN.ONCE", time.monotonic_ns(), 0, "KILN.TXN", "gigatest", *words), "[")

    expect(gigatest("3005", "--txn", "10", "--order", "random", "--verify").returncode, 0)
    assert "already exists" in gigatest("10").stderr
    expect(gigatest("--update", "1").returncode, 2)
    change(*[word for n in range(2901, 2911) for word in ("DELETE", "person", n)])
    assert "has 2995 of 3005 records" in gigatest("--verify").stderr
    report = json.loads(gigatest("--resume", "--verify", "--json", "-").stdout)
    assert report["ok"] and report["members_verified"] == 3 and report["objects_added"] >= 10
    change("PATCH", "person", 7, '{"age":200}')
    result = gigatest("--verify")
    assert result.returncode == 1 and '"age":200' in result.stderr
    page = gigatest("5", "--overwrite", "--remove", "--verify", "--quiet", "--html", "-")
    assert page.returncode == 0 and "<td>3 of 3 members" in page.stdout


def main() -> None:
    start("--new")
    expect(kiln("join", start(), start()).returncode, 0)
    expect(kiln("create", "shop").stdout, "database shop is created")
    assert "already exists" in kiln("create", "shop").stderr
    assert kiln("create", "a/b").returncode != 0
    check_gigatest()
    check_records()
    check_keys()
    check_schema()
    check_tokens()
    check_limits()
    check_failover()
    expect(kiln("drop", "shop").stdout, "database shop is dropped")
    assert "no database shop" in kiln("drop", "shop").stderr
    assert kiln("list").stdout == ""
    for node in NODES.values():
        node.terminate()
        expect(node.wait(60), 0)


if __name__ == "__main__":
    try:
        main()
    finally:
        for process in NODES.values():
            process.kill()
