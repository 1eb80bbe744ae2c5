# SPDX-License-Identifier: Apache-2.0
"""Requests whose ids are forgotten, that crash their node, or that meet a frozen one."""
import atexit
import contextlib
import functools
import gzip
import itertools
import os
import resource
import select
import signal
import socket
import ssl
import subprocess
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Callable, Iterator

import kiln as api
from kiln import dbapi
from served_nodes import BIN, Client, Node, expect, kiln, run, soon

CLIENTS_MAX = 16384  # whose last reply a database stores
IN_DOUBT = 10
numbers = itertools.count()
threads = ThreadPoolExecutor(8)
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))


def outcome(function: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return function(*arguments)
    except (api.Error, dbapi.Error) as error:
        return f"{type(error).__name__}: {error}"


def session(url: str) -> Any:
    return dbapi.connect(url, 50, isolation_level=None)


# ---- forgotten ids ----

class Proxied(Node):
    """It announces a proxy.  After `lose`, the proxy takes no connection until `is_open` is set."""

    def __init__(self, directory: str) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.announced = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.fault: tuple[bytes, str] | None = None
        self.held: tuple[socket.socket, bytes] | None = None
        self.is_open = threading.Event()
        self.is_open.set()
        super().__init__(directory, "--announce", self.announced, "--new")
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            near = self.listener.accept()[0]
            threading.Thread(target=self.serve, args=[near], daemon=True).start()

    def serve(self, near: socket.socket) -> None:
        with contextlib.suppress(OSError), near, \
                socket.create_connection((self.host, self.port)) as far:
            while data := (ready := select.select([near, far], [], [])[0][0]).recv(1 << 20):
                if not self.is_open.is_set():
                    return
                if ready is near and self.fault and self.fault[0] in data:
                    if self.fault[1] == "request":
                        self.held = far.dup(), data
                    else:
                        far.sendall(data)
                        while far.recv(1 << 20).startswith(b"*2\r\n:-1"):
                            far.sendall(b"KILN.SHELL MORE\r\n")
                    self.is_open.clear()
                    self.fault = None
                    return
                (far if ready is near else near).sendall(data)

    def lose(self, word: bytes, part: str, call: Callable[[], Any]) -> "Future[Any]":
        """Start the call, and lose the "request" or "reply" of its message with this word."""
        self.fault = b"COMMIT" if word == b"by_command" else word, part  # that carries the id
        future = threads.submit(outcome, call)
        soon(lambda: self.fault is None)
        return future


@functools.cache
def single() -> Proxied:
    return Proxied("single")


def crowd(node: Node, database: str, timed: bool = False) -> None:
    """So many new clients write that the database evicts all earlier ones."""
    links = [Client(node) for _ in range(100)]
    rounds, prefix = CLIENTS_MAX // len(links) + 1, f"{'kiln@' * timed}{next(numbers)}"
    sequence = time.time_ns() // 1000 if timed else 1
    for n, link in enumerate(links):
        for i in range(rounds):
            link.send("KILN.ONCE", f"{prefix}-{n}-{i}", sequence + i * timed, "KILN.TXN", database,
                      "KEYDELETERANGE", "none", "+", "-")
    for link in links:
        assert [link.read() for _ in range(rounds)] == [[0]] * rounds
        link.close()


def counters(node: Proxied) -> tuple[str, str, dict[bytes, Callable[[], Any]]]:
    """A new database, and for each interface a word of its request and a call that adds a row."""
    name = f"d{next(numbers)}"
    url = f"kiln://{node.announced}/{name}"
    session(url).execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
    return name, url, {
        b"by_batch": lambda: api.connect(url, timeout=100).add("t", {"x": "by_batch"}),
        b"by_session": lambda: session(url).execute("INSERT INTO t(x) VALUES ('by_session')"),
        b"by_command": lambda: kiln("sql", url, "INSERT INTO t(x) VALUES ('by_command')")}


def rows(url: str) -> list[bytes]:
    return [x.encode() for x, in session(url).execute("SELECT x FROM t ORDER BY id")]


def a_retry_with_a_forgotten_id_is_in_doubt() -> None:
    name, url, calls = counters(node := single())
    for word, call in calls.items():
        future = node.lose(word, "reply", call)
        crowd(node, name)
        node.is_open.set()
        if word == b"by_command":
            assert future.result()[0] == IN_DOUBT, future.result()
        else:
            expect(future.result(), "InDoubtError")
    assert rows(url) == list(calls)


def a_script_that_loses_its_transaction_runs_again() -> None:
    _, url, _ = counters(node := single())
    text = "INSERT INTO t(x) VALUES ('a') RETURNING x; INSERT INTO t(x) VALUES ('lost_once')"
    future = node.lose(b"lost_once", "reply", lambda: kiln("sql", url, text))
    node.is_open.set()
    assert future.result()[0] == 0 and future.result()[1].split() == ['{"x":"a"}'], future.result()
    assert rows(url) == [b"a", b"lost_once"]


def forgotten(word: bytes, call: Callable[[], Any], *groups: str) -> Any:
    """The outcome of a call whose reply is lost, and evicted before its retry."""
    future = (node := single()).lose(word, "reply", call)
    for group in groups:
        crowd(node, group)
    node.is_open.set()
    return future.result()


def a_commit_across_partitions_with_a_forgotten_id_is_in_doubt() -> None:
    Client(node := single()).change("KILN.DB", "CREATE", "two", "PARTITIONS", 2, "COPIES", 1)
    db = session(url := f"kiln://{node.announced}/two")
    db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, n)")
    db.execute("INSERT INTO t VALUES " + ", ".join(f"({key}, 0)" for key in range(1, 21)))
    expect(forgotten(b"DECIDE", lambda: session(url).execute("UPDATE t SET n = n + 1"),
                     "two.0", "two.1"), "InDoubtError")
    assert db.execute("SELECT n, count(*) FROM t GROUP BY n").fetchall() == [(1, 20)]


def a_load_with_a_forgotten_id_is_in_doubt() -> None:
    Client(node := single()).change("KILN.DB", "CREATE", "one", "PARTITIONS", 1, "COPIES", 1)
    name, whole, _ = counters(node)
    session(parts := f"kiln://{node.announced}/one").execute(
        "CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
    for url, word, group in (whole, b"COMMIT", name), (parts, b"by_load", "one.0"):
        load = functools.partial(kiln, "record", "load", url, "t", text='{"x": "by_load"}\n')
        status, text = forgotten(word, load, group)
        assert status == IN_DOUBT and rows(url) == [b"by_load"], (status, text, rows(url))


def gigatest_with_a_forgotten_id_is_in_doubt() -> None:
    words = [BIN + "/gigatest", "300", "--cluster", single().announced, "--db", "giga",
             "--threads", "1", "--partitions", "1", "--copies", "1"]
    assert forgotten(b"EXPECT", lambda: subprocess.call(words), "giga.0") == IN_DOUBT


def the_stored_sample_of_retired_ids_is_obeyed() -> None:
    """It has the name "me" with sequence 7, and the horizon 1700000000000000."""
    client = Client(node := single())
    with gzip.open(os.environ["KILN_SRC"] + "/tests/golden/retired1/full.backup.gz") as sample, \
            open("retired.backup", "wb") as copy:
        copy.write(sample.read())
    assert kiln("restore", f"kiln://{node.announced}/sample", "retired.backup")[0] == 0
    put = "KILN.TXN", "sample", "KEYPUT", "c", "k", "v"
    for name, last in ("me", 7), ("kiln@any", 1700000000000000):
        expect(client.insist("KILN.ONCE", name, last, *put), "-TOOOLD")
        assert isinstance(client.insist("KILN.ONCE", name, last + 1, *put), list)


def a_lost_request_is_repeated_and_its_late_original_is_refused() -> None:
    name, url, calls = counters(node := single())
    crowd(node, name, timed=True)
    crowd(node, name, timed=True)
    held = []
    for word, call in calls.items():
        future = node.lose(word, "request", call)
        node.is_open.set()
        assert "Error" not in str(future.result()), future.result()
        held.append(node.held)
    assert rows(url) == list(calls)
    crowd(node, name, timed=True)
    for link, request in filter(None, held):
        link.sendall(request)
        expect(link.recv(1000).removeprefix(b"+OK\r\n") or link.recv(1000),
               "has lost its locks" if b"COMMIT" in request else "did not run now")
    assert rows(url) == list(calls)
    expect(Client(node).ask("KILN.TXN", name, "DROPCOLLECTION", "kiln.retired"), "is reserved")


def a_name_of_the_program_is_never_forgotten() -> None:
    client = Client(node := single())
    client.change("KILN.DB", "CREATE", "whole", "PARTITIONS", 1, "COPIES", 1)
    client.insist("KILN.TXN", "whole", "CONTAINER", "c", "FIELD", "n", "int")

    def add(database: str, name: str, sequence: int) -> Any:
        return client.insist("KILN.ONCE", name, sequence, "KILN.TXN", database, "ADD", "c", "{}")

    future = 2 * time.time_ns() // 1000
    for name, sequence in ("me", 7), ("kiln@fast", future):
        assert isinstance(add("whole", name, sequence), list)
    crowd(node, "whole.0")
    assert isinstance(stored := add("whole", "recent", 1), list)
    url = f"kiln://{node.announced}/"
    assert kiln("backup", url + "whole", "whole.set")[0] == 0
    assert kiln("restore", url + "restored", "whole.set")[0] == 0
    assert add("restored", "recent", 1) == stored
    assert kiln("cluster", "split", node.announced, "whole.0")[0] == 0
    for database in "whole", "whole.0", "whole.1", "restored":
        expect(add(database, "me", 7), "-TOOOLD")
        expect(add(database, "kiln@fast", future), "-TOOOLD")
    for database in "whole", "restored":
        assert client.insist("KILN.TXN", database, "COUNT", "c") == [3]
        assert isinstance(add(database, "me", 8), list)
        assert isinstance(add(database, "kiln@punctual", time.time_ns() // 1000), list)


# ---- crashes ----

class Planted(Node):
    program = BIN + "/../tests/cluster/planted_node"

    def restart(self) -> None:
        self.process.wait(60)
        assert isinstance(words := self.process.args, list)
        self.process = subprocess.Popen([word for word in words if word != "--new"])
        atexit.register(self.process.kill)
        soon(self.listens)


@functools.cache
def cluster() -> list[Planted]:
    nodes = [Planted(f"n{i}", "--election", "500ms", *["--new"][i:]) for i in range(3)]
    assert kiln("cluster", "join", *(node.address for node in nodes))[0] == 0
    Client(nodes[0]).change("KILN.DB", "CREATE", "parts", "PARTITIONS", 1)
    session(url_of(nodes, "shop")).execute("CREATE TABLE t(x)")
    for name in "shop", "parts":
        api.connect(url_of(nodes, name)).key_put("c", "quorum", "up")
    return nodes


def url_of(nodes: list[Planted], name: str) -> str:
    return f"kiln://{','.join(node.address for node in nodes)}/{name}"


def leads(node: Node, name: str) -> bool:
    with contextlib.closing(Client(node)) as client:
        client.ask("READWRITE")
        return isinstance(client.ask("KILN.TXN", name, "TOKEN"), list)


def one_of(name: str, leader: bool) -> Planted:
    soon(lambda: any(leads(node, name) for node in cluster()))
    return next(node for node in cluster() if leads(node, name) == leader)


def crash(call: Callable[[], Any]) -> Any:
    """The call must crash exactly one node, which then starts again and replays its log."""
    nodes = cluster()
    result = outcome(call)
    soon(lambda: any(node.process.poll() is not None for node in nodes), 20)
    for name in "shop", "parts":
        api.connect(url_of(nodes, name)).key_put("c", "quorum", "up")
    crashed, = [node for node in nodes if node.process.poll() is not None]
    assert crashed.process.returncode != 0
    crashed.restart()
    soon(lambda: kiln("cluster", "status", crashed.address)[0] == 0)
    return result


def a_client_does_not_carry_a_crash_to_the_next_leader() -> None:
    shop, parts = (api.connect(url_of(cluster(), name)) for name in ("shop", "parts"))
    for call in (lambda: shop.key_put("c", "planted_segv", "v"),
                 lambda: shop.key_get("c", "planted_overflow"),
                 lambda: parts.key_put("c", "planted_abort", "v"),
                 lambda: session(url_of(cluster(), "shop")).execute("SELECT 'planted_segv'"),
                 lambda: session(url_of(cluster(), "shop")).execute(
                     "INSERT INTO t VALUES ('planted_abort')")):
        expect(result := crash(call), "the node crashed while it ran this request")
        assert "InDoubt" not in result
    (db := session(url_of(cluster(), "shop"))).execute("BEGIN IMMEDIATE")
    expect(crash(lambda: db.execute("SELECT 'planted_segv'")), "OperationalError")  # no RetryError
    assert [key for key, _ in shop.key_scan("c")] == [b"quorum"]
    assert crash(lambda: shop.key_put("c", "planted_late", "v")) is None
    assert [key for key, _ in shop.key_scan("c")] == [b"planted_late", b"quorum"]
    expect(crash(lambda: parts.transact(api.Batch().define_container("planted_segv"))), "InDoubt")


def the_command_does_not_carry_a_crash() -> None:
    url = url_of(cluster(), "shop")
    status, text = crash(lambda: kiln("put", url, "c", "planted_segv", "v"))
    assert status == 1 and "has no effect" in text and "crashed" in text, text
    status, text = crash(lambda: kiln("sql", url, "--read-only", "SELECT 'planted_overflow'"))
    assert status == 1 and "crashed" in text, text


def a_follower_or_gateway_does_not_carry_a_crash() -> None:
    for name, *words in (("shop", "KILN.TXN", "shop", "KEYGET", "c", "planted_segv"),
                         ("parts.0", "KILN.TXN", "parts", "KEYPUT", "c", "planted_segv", "v")):
        expect(crash(lambda: Client(one_of(name, False)).ask(*words)), "-CRASHED")
    client, head = Client(one_of("shop", False)), ("KILN.SESSION", "shop", "WRITE", 0, 0, 5000)
    client.ask(*head, "BEGIN", "")
    expect(crash(lambda: client.ask(*head, "SELECT 'planted_abort'", "")), "-CRASHED")


def supervised(call: Callable[[], Any]) -> Any:
    """Restart the nodes that crash during the call.  None may crash twice."""
    future, crashed = threads.submit(outcome, call), set()

    def has_ended() -> bool:
        is_done = future.done()
        for node in cluster():
            if node.process.poll() is not None:
                assert node not in crashed, "a node has crashed twice"
                crashed.add(node)
                node.restart()
        return is_done

    soon(has_ended)
    return future.result()


def a_request_to_all_partitions_crashes_no_node_twice() -> None:
    """Each node leads several partitions, and reports the crash of only one."""
    nodes = cluster()
    Client(nodes[0]).change("KILN.DB", "CREATE", "wide", "PARTITIONS", 9)
    session(url := url_of(nodes, "wide")).execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
    text, batch = "SELECT count(*) FROM t WHERE x || '' = 'planted_segv'", api.Batch()
    for n in range(50):
        batch.key_put("c", f"planted_segv{n}", "v")
    for call in (lambda: session(url).execute(text).fetchall(), lambda: kiln("sql", url, text),
                 lambda: api.connect(url).split(batch)):
        expect(supervised(call), "crashed while it ran")
        assert supervised(lambda: list(api.connect(url).sql("SELECT count(*) FROM t"))) == [(0,)]


def a_crash_is_reported_over_tls() -> None:
    assert kiln("cluster", "certs", "tls", "127.0.0.1")[0] == 0
    node = Planted("secure", "--new", "--tls-ca", "tls/ca.pem", "--tls-cert",
                   "tls/node-127.0.0.1.pem", "--tls-key", "tls/node-127.0.0.1.key",
                   tls=ssl.create_default_context(cafile="tls/ca.pem"))
    Client(node).change("KILN.DB", "CREATE", "shop")
    shop = api.connect(url_of([node], "shop"), tls_ca="tls/ca.pem")
    expect(outcome(shop.sql, "SELECT 'planted_segv'"), "InternalError")
    assert node.process.wait(60) in (-signal.SIGSEGV, -signal.SIGABRT)  # ASan aborts


def a_killed_leader_stays_invisible() -> None:
    url = url_of(cluster(), "shop")
    for number, call, wanted in (
            (signal.SIGKILL, lambda: kiln("put", url, "c", "planted_slow", "v"), (0, "")),
            (signal.SIGSEGV, lambda: api.connect(url).key_put("c", "planted_slow", "v"), None)):
        leader = one_of("shop", True)
        open("slow", "w").close()
        future = threads.submit(call)
        soon(lambda: not os.path.exists("slow"))
        leader.process.send_signal(number)
        assert future.result() == wanted, future.result()
        leader.restart()


def a_failed_check_ends_only_its_request() -> None:
    shop = api.connect(url := url_of(cluster(), "shop"))
    batch = api.Batch().key_put("checked", "a", "v").key_put("checked", "planted_check", "v")
    expect(outcome(shop.transact, batch), "InternalError")
    shop.key_put("checked", "b", "v")
    assert [key for key, _ in shop.key_scan("checked")] == [b"b"]
    assert kiln("put", url, "checked", "planted_check", "v")[0] == 1
    assert all(node.process.poll() is None for node in cluster())


def a_failed_check_ends_only_its_statement() -> None:
    db = session(url := url_of(cluster(), "shop"))
    db.execute("CREATE TABLE planted(id INTEGER PRIMARY KEY)")
    db.execute("BEGIN")
    db.execute("INSERT INTO planted VALUES (1)")
    for text in ("INSERT INTO planted VALUES (2), (3)",
                 "INSERT OR FAIL INTO planted VALUES (2), (3)",
                 "INSERT OR IGNORE INTO planted VALUES (2), (3)", "UPDATE planted SET id = abs(6)"):
        expect(outcome(db.execute, text), "internal error at sql/write/sql_record.c:")
    db.execute("INSERT INTO planted VALUES (4)")
    db.execute("COMMIT")
    text = "INSERT INTO planted VALUES (5), (6)"
    expect(outcome(db.execute, text), "internal error")
    expect(outcome(api.connect(url).sql, text), "InternalError")
    expect(kiln("sql", url, text), "(INTERNAL)")
    assert db.execute("SELECT id FROM planted").fetchall() == [(1,), (4,)]
    assert all(node.process.poll() is None for node in cluster())


# ---- timeouts ----

@contextlib.contextmanager
def frozen(*processes: "subprocess.Popen[Any]") -> Iterator[None]:
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    yield
    for process in processes:
        process.send_signal(signal.SIGCONT)


def statuses(place: str, *commands: str) -> list[int]:
    """Without its timeout, each command would wait for minutes or for ever."""
    def one(command: str) -> int:
        words, _, text = command.partition(" < ")
        began = time.monotonic()
        status, output = kiln(*words.replace("@", place).split(), "--timeout", "2s", text=text)
        print(f"{time.monotonic() - began:5.1f} s: {status}: {command!r}: {output.strip()}")
        assert "time" in output, output
        return status

    return list(threads.map(one, commands))


WRITES = ("put @ c k v", "shell @ < put c k v\n", "sql @ < INSERT INTO t VALUES (1)",
          'record load @ t < {"x": 1}\n', "load @ c < k\tv\n")


def the_timeout_ends_a_wait_for_the_writer_lock() -> None:
    for place in url_of(cluster(), "shop"), "held.db":
        holder = session(place)
        holder.execute("CREATE TABLE IF NOT EXISTS t(x)")
        assert kiln("put", place, "c", "other", "v", "--create")[0] == 0
        holder.execute("BEGIN IMMEDIATE")
        holder.execute("INSERT INTO t VALUES (0)")
        assert set(statuses(place, *WRITES)) == {1}
        holder.execute("ROLLBACK")
        assert kiln("get", place, "c", "k")[0] == 1


def the_timeout_spares_a_load_that_commits() -> None:
    url = url_of(cluster(), "shop")
    lines = "".join(f"planted_pause{n}\tv\n" for n in range(80))
    status, text = kiln("load", url, "slow", "--create", "--batch", "1", "--timeout", "4s",
                        text=lines)
    assert status == 0, text
    assert kiln("count", url, "slow") == (0, "80\n")


def the_timeout_holds_against_frozen_nodes() -> None:
    nodes = cluster()
    assert kiln("backup", url_of(nodes, "shop"), "shop.backup")[0] == 0
    with frozen(*(node.process for node in nodes)):
        for given in nodes, nodes[:1]:
            assert 0 not in statuses(url_of(given, "other"), "restore @ shop.backup",
                                     "backup @ none", "feed @ c on")
        for name in "shop", "parts":
            assert set(statuses(url_of(nodes, name), *WRITES, "get @ c k")) == {1}
        addresses = ",".join(node.address for node in nodes)
        assert 0 not in statuses(addresses, "cluster create @ new", "cluster user list @")


def the_timeout_of_a_client_holds_without_a_quorum() -> None:
    def timed(call: Callable[[], Any]) -> Any:
        began, result = time.monotonic(), outcome(call)
        print(f"{time.monotonic() - began:5.1f} s: {result}")
        return result

    nodes, leader = cluster(), one_of("shop", True)
    for stopped in [node for node in nodes if node != leader], nodes:
        shop, parts = (api.connect(url_of(nodes, name), timeout=2) for name in ("shop", "parts"))
        calls = [functools.partial(shop.key_put, "c", "late", "v"),
                 functools.partial(parts.key_put, "c", "late", "v"),
                 functools.partial(kiln, "put", url_of(nodes, "shop"), "c", "late", "v",
                                   "--timeout", "2s")]
        for call in calls:
            call()
        with frozen(*(node.process for node in stopped)):
            futures = [threads.submit(timed, call) for call in calls]
            for future in futures[:2]:
                expect(future.result(), "in time")
            assert futures[2].result()[0] in (1, IN_DOUBT)
        one_of("shop", True)
        one_of("parts.0", True)


def a_commit_on_a_frozen_leader_is_in_doubt() -> None:
    for name, group in ("shop", "shop"), ("parts", "parts.0"):
        leader = one_of(group, True)
        shell = subprocess.Popen(
            [BIN + "/kiln", "shell", url_of([leader], name), "--timeout", "2s", "--keep-going"],
            stdin=subprocess.PIPE, text=True)
        open("slow", "w").close()
        assert shell.stdin is not None
        shell.stdin.write("get c missing\nput c planted_stall v\n")
        shell.stdin.close()
        soon(lambda: not os.path.exists("slow"))
        with frozen(*(node.process for node in cluster())):
            assert shell.wait(50) == IN_DOUBT
        leader.process.kill()
        leader.restart()


def the_timeout_holds_against_a_frozen_owner() -> None:
    assert kiln("sql", "owned.db", "CREATE TABLE t(x)", "--create")[0] == 0
    owner = subprocess.Popen([BIN + "/kiln", "shell", "owned.db"], stdin=subprocess.PIPE,
                             stdout=subprocess.PIPE, text=True)
    atexit.register(owner.kill)
    assert owner.stdin is not None and owner.stdout is not None
    print("put c a 1 --create\nget c a", file=owner.stdin, flush=True)
    assert owner.stdout.readline() == "1\n"
    with frozen(owner):
        assert set(statuses("owned.db", *WRITES)) <= {1, IN_DOUBT}


run([a_retry_with_a_forgotten_id_is_in_doubt,
     a_script_that_loses_its_transaction_runs_again,
     a_commit_across_partitions_with_a_forgotten_id_is_in_doubt,
     a_load_with_a_forgotten_id_is_in_doubt, gigatest_with_a_forgotten_id_is_in_doubt,
     the_stored_sample_of_retired_ids_is_obeyed,
     a_lost_request_is_repeated_and_its_late_original_is_refused,
     a_name_of_the_program_is_never_forgotten,
     a_client_does_not_carry_a_crash_to_the_next_leader, the_command_does_not_carry_a_crash,
     a_follower_or_gateway_does_not_carry_a_crash,
     a_request_to_all_partitions_crashes_no_node_twice, a_crash_is_reported_over_tls,
     a_killed_leader_stays_invisible,
     a_failed_check_ends_only_its_request, a_failed_check_ends_only_its_statement,
     the_timeout_ends_a_wait_for_the_writer_lock, the_timeout_spares_a_load_that_commits,
     the_timeout_holds_against_frozen_nodes, the_timeout_of_a_client_holds_without_a_quorum,
     a_commit_on_a_frozen_leader_is_in_doubt,
     the_timeout_holds_against_a_frozen_owner])
