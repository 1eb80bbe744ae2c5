# SPDX-License-Identifier: Apache-2.0
"""SQL sessions under faults.  Each node announces a proxy, which loses chosen messages."""
import atexit
import contextlib
import functools
import itertools
import os
import re
import select
import signal
import socket
import subprocess
import sys
import threading

from kiln import dbapi
from served_nodes import ENDLESS, Client, Node, expect, kiln, run, soon

numbers = itertools.count()
FROZEN_CLIENT = """import os, signal, sys, kiln.dbapi
db = kiln.dbapi.connect(sys.argv[1])
db.execute("INSERT INTO t(x) VALUES ('frozen')")
os.kill(os.getpid(), signal.SIGSTOP)
db.commit()"""


class Proxied(Node):
    """`fault` is a word, and what the next request with it loses: "request" or "reply".
    Bytes in that place are sent as the reply, and the node gets no request.

    The client's connection then breaks.  `held` keeps the node's, and the request.
    """

    def __init__(self, directory, *options):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.announced = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.fault = self.held = None
        self.hides, self.names, self.sessions = False, set(), set()
        super().__init__(directory, "--announce", self.announced, *options)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=self.listener.accept()[:1],
                             daemon=True).start()

    def serve(self, near):
        with contextlib.suppress(OSError), near, \
                socket.create_connection((self.host, self.port)) as far:
            while data := (ready := select.select([near, far], [], [])[0][0]).recv(1 << 20):
                if self.hides and b"KILN.NODE" in data:  # a node that forwards does not ask that
                    return
                if b"KILN.SESSION" in data:
                    self.sessions.add(near)
                    self.names.update(re.findall(rb"ONCE\r\n\S+\r\n(\S+)", data))
                if ready is near and self.fault and self.fault[0] in data:
                    (_, lost), self.fault = self.fault, None
                    if isinstance(lost, bytes):
                        near.sendall(lost)
                        continue
                    if lost == "request":
                        self.held = far.dup(), data
                        return
                    far.sendall(data)
                    while far.recv(1 << 20).startswith(b"*2\r\n:-1"):
                        far.sendall(b"KILN.SHELL MORE\r\n")
                    return
                (far if ready is near else near).sendall(data)

    def break_sessions(self):
        while self.sessions:
            with contextlib.suppress(OSError):
                self.sessions.pop().shutdown(socket.SHUT_RDWR)


@functools.cache
def single():
    return Proxied("single", "--new")


@functools.cache
def cluster():
    nodes = [Proxied(f"n{i}", *["--new"][i:]) for i in range(3)]
    assert kiln("cluster", "join", *(node.announced for node in nodes))[0] == 0
    return nodes


def session(url, **options):
    return dbapi.connect(url, 50, isolation_level=None, **options)


def database(*addresses):
    url = f"kiln://{','.join(addresses)}/d{next(numbers)}"
    with contextlib.closing(session(url)) as db:
        db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
    return url


def name_of(url):
    return url.rsplit("/", 1)[1]


def replicated():
    """A new database's address, its leader and its followers."""
    url = database(*(node.announced for node in cluster()))
    return url, *sorted(cluster(), key=lambda node: not leads(node, url))


def leads(node, url):
    with contextlib.closing(Client(node)) as client:
        client.ask("READWRITE")
        return isinstance(client.insist("KILN.TXN", name_of(url), "TOKEN"), list)


def failure(function, *arguments):
    try:
        function(*arguments)
    except dbapi.Error as error:
        return f"{type(error).__name__}: {error}"
    raise AssertionError("it has not failed")


def values(db):
    return [x for x, in db.execute("SELECT x FROM t")]


def begun(url, begin="BEGIN"):
    db = session(url)
    db.execute(begin)
    db.execute("INSERT INTO t(x) VALUES ('open')")
    return db


def released(node, url):
    """Runs statements as a client of release 0.3.0 does: without ids and heartbeats."""
    client = Client(node)

    def execute(text):
        reply = client.ask("KILN.SESSION", name_of(url), "BEGIN", 0, 0, 50000, text, "")
        while reply[0] == -1:
            reply = client.ask("KILN.SHELL", "MORE")
        return reply

    return execute


@contextlib.contextmanager
def losing(node, word, lost):
    node.fault = word, lost
    yield
    assert node.fault is None


@contextlib.contextmanager
def frozen(node):
    node.process.send_signal(signal.SIGSTOP)
    yield
    node.process.send_signal(signal.SIGCONT)


def a_lost_reply_is_recovered():
    node = single()
    url = database(node.announced)
    for begin, end in [("BEGIN CONCURRENT", "COMMIT"), ("BEGIN", "COMMIT"),
                       ("SAVEPOINT s", "RELEASE s")]:
        db = begun(url, begin)
        with losing(node, end.encode(), "reply"):
            db.execute(end)
        assert not db.in_transaction and db.execute("DELETE FROM t").rowcount == 1
    with losing(node, b"INSERT", "reply"):
        cursor = db.execute("INSERT INTO t(x) VALUES (random()), (0.5) RETURNING x")
    assert [x for x, in cursor] == values(db) and (cursor.rowcount, cursor.lastrowid) == (2, 2)
    with losing(node, b"INSERT", "reply"):
        expect(failure(db.execute, "INSERT OR FAIL INTO t VALUES (NULL, 3), (1, 1)"), "Integrity")
    with losing(node, b"CREATE", "reply"):
        db.execute("CREATE INDEX i ON t(x)")
    for size in 70000, 600000:
        large = f"INSERT INTO t(x) VALUES (4) RETURNING zeroblob({size})"
        assert db.execute(large).fetchall() == [(bytes(size),)]
        with losing(node, b"INSERT", "reply"):
            expect(failure(db.execute, large), "InDoubtError: the statement has committed")
    with losing(node, b"DELETE", "reply"):
        assert db.execute("DELETE FROM t").rowcount == 7


def a_doubt_that_is_resolved_is_not_quoted():
    node = single()
    url = database(node.announced)
    doubt = b"it may or may not take effect"
    for reply in (b"-UNKNOWN %s\r\n" % doubt,
                  b"%%2\r\n+status\r\n:23\r\n+message\r\n$%d\r\n%s\r\n" % (len(doubt), doubt)):
        db = begun(url)
        with losing(node, b"COMMIT", reply):
            message = failure(db.execute, "COMMIT")
        assert "has no effect" in message and "may" not in message, message
        assert values(db) == []


def a_delayed_request_cannot_commit_after_its_fence():
    node = single()
    values(db := session(url := database(node.announced)))
    with losing(node, b"INSERT", "request"):
        db.execute("INSERT INTO t(x) VALUES (1)")
    node.held[0].sendall(node.held[1])
    expect(node.held[0].recv(1000), "request id")
    client, once = Client(node), ("KILN.ONCE", "me", 1)
    assert client.ask(*once, "KILN.TXN", name_of(url), "KEYDELETERANGE", "c", "+", "-") == [0]
    expect(client.ask(*once, "KILN.SESSION", name_of(url), "WRITE", 0, 0, 50000, "DELETE FROM t",
                      ""), "already used")
    db.execute("BEGIN")
    with losing(node, b"COMMIT", "request"):
        expect(failure(db.commit), "RetryError")
    assert values(db) == [1]


def a_process_reuses_its_own_client_names():
    node = single()
    url = database(node.announced)
    node.names.clear()
    for _ in range(5):
        with contextlib.closing(session(url)) as db:
            values(db)
    assert len(node.names) == 1
    if (child := os.fork()) == 0:
        values(session(url))
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0 and len({name[:32] for name in node.names}) == 2


def only_a_silent_client_loses_the_lock():
    node = single()
    urls = [database(node.announced) for _ in range(3)]
    pausing, older = begun(urls[0]), released(node, urls[1])
    expect(older("BEGIN IMMEDIATE"), "b'in_transaction', 1")
    child = subprocess.Popen([sys.executable, "-B", "-c", FROZEN_CLIENT, urls[2]],
                             stderr=subprocess.PIPE)
    atexit.register(child.kill)
    os.waitpid(child.pid, os.WUNTRACED)
    assert dbapi.connect(urls[2], 20).execute("DELETE FROM t").rowcount == 0
    child.send_signal(signal.SIGCONT)
    assert re.search(b"RetryError.*the client was silent", child.communicate()[1])
    pausing.commit()
    assert values(pausing) == ["open"]
    expect(older("COMMIT"), "b'status', 0")


def five_hundred_readers_leave_room_for_a_writer():
    url = database(single().announced)
    db, readers = session(url), [released(single(), url) for _ in range(500)]
    for execute in readers:
        execute("BEGIN")
        expect(execute("SELECT * FROM t"), "b'in_transaction', 1")
    db.execute("INSERT INTO t(x) VALUES (1)")
    assert readers[0]("SELECT * FROM t")[-1] == []
    del readers, execute
    soon(lambda: len(os.listdir(f"/proc/{single().process.pid}/task")) < 100)


def each_limit_is_refused_by_name():
    node = Node("limited", "--new", "--transactions-max", "2", "--idle-timeout", "3s",
                "--statement-timeout", "1s")
    db = session(url := database(node.address))
    held = [session(url), begun(url)]
    held[0].execute("BEGIN")
    expect(failure(db.execute, "BEGIN"), "2 open transactions (--transactions-max)")
    assert not db.in_transaction and values(db) == []
    expect(failure(db.execute, ENDLESS + "SELECT max(i) FROM n"), "(--statement-timeout)")
    soon(lambda: b"transactions_open:0" in Client(node).ask("INFO", "all"))
    for idler in held:
        assert re.match("RetryError.*--idle-timeout", failure(idler.commit))
        idler.execute("BEGIN")
    node.stop()


def a_planned_change_of_leader_leaves_no_doubt():
    url, leader, successor, _ = replicated()
    writer, reader, pooled, older = begun(url), session(url), session(url), released(leader, url)
    snapshot = session(url + "?mode=ro")
    for execute in reader.execute, snapshot.execute, older:
        execute("BEGIN")
        execute("SELECT * FROM t")
    values(pooled)
    assert kiln("cluster", "transfer", leader.announced,
                str(cluster().index(successor) + 1))[0] == 0
    soon(lambda: leads(successor, url))
    for db in writer, reader:
        expect(failure(db.commit), "RetryError")
    expect(older("COMMIT"), "-NOT_LEADER")
    pooled.execute("INSERT INTO t(x) VALUES (1)")
    assert values(writer) == [1] and values(snapshot) == []


def a_follower_relays_a_session():
    url, leader, follower, _ = replicated()
    for node in cluster():
        node.hides = True
    db = begun(f"kiln://{follower.address}/{name_of(url)}")
    assert db.execute("SELECT ?", [bytes(3 << 20)]).fetchall() == [(bytes(3 << 20),)]
    with losing(leader, b"COMMIT", "reply"):
        db.commit()
    db.execute("BEGIN IMMEDIATE")
    leader.break_sessions()
    for node in cluster():
        node.hides = False
    session(url).execute("INSERT INTO t(x) VALUES (1)")
    expect(failure(db.execute, "DELETE FROM t"), "RetryError")
    db.rollback()
    assert values(db) == ["open", 1]


def a_frozen_host_is_passed_over():
    url, leader, follower, _ = replicated()
    with frozen(follower):
        assert values(session(url.replace("//", f"//{follower.announced},"))) == []
    pooled, writer = session(url), begun(url)
    values(pooled)
    with frozen(leader):
        pooled.execute("INSERT INTO t(x) VALUES (1)")
        assert re.match("RetryError.*no longer leads", failure(writer.commit))
    assert values(writer) == [1]


run([a_lost_reply_is_recovered, a_doubt_that_is_resolved_is_not_quoted,
     a_delayed_request_cannot_commit_after_its_fence,
     a_process_reuses_its_own_client_names,
     only_a_silent_client_loses_the_lock, five_hundred_readers_leave_room_for_a_writer,
     each_limit_is_refused_by_name, a_planned_change_of_leader_leaves_no_doubt,
     a_follower_relays_a_session, a_frozen_host_is_passed_over])
single().stop()
