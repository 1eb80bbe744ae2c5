# SPDX-License-Identifier: Apache-2.0
"""The loss of a majority: kiln cluster recover, the old hosts' return, and clients meanwhile."""
import contextlib
import ctypes
import functools
import glob
import os
import shlex
import socket
import ssl
import struct
import subprocess
from unittest import mock

import kiln as binding
from kiln import dbapi
from ports import free_port
from served_nodes import BIN, Client, Node, expect, kiln, run, soon

QUICK = "--election", "500ms", "--heartbeat", "50ms"
NO_MEMBER = 78  # the exit status after which the service manager does not restart a node
REFUSE, REPLACED = 2, 7
XXH3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits_withSeed
XXH3.argtypes, XXH3.restype = (ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64), ctypes.c_uint64
HOSTS = []


class Host(Node):
    """A node that can start again at its addresses.  Its log is DIRECTORY.log."""

    def __init__(self, directory, *options, tls=None):
        super().__init__(directory, *QUICK, *options, tls=tls)
        self.directory, self.peer = directory, self.process.args[6]
        self.options = [word for word in self.process.args[7:] if word != "--new"]
        HOSTS.append(self)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def start(self, *words, peer=None):
        """It returns when the node listens, or has ended."""
        with open(self.directory + ".log", "wb") as log:
            self.process = subprocess.Popen(
                [self.program, "--listen", self.address, "--peer-listen", peer or self.peer,
                 *self.options, *(words or ("--dir", self.directory))], stderr=log)
        soon(lambda: self.process.poll() is not None or self.listens())

    def log(self):
        with open(self.directory + ".log") as log:
            return log.read()

    def cluster_id(self):
        info = Client(self).ask("INFO", "server").decode()
        return bytes.fromhex(info.split("cluster_id:")[1][:32])


def ok(*words, status=0):
    got, text = kiln(*map(str, words))
    assert got == status, (words, got, text)
    return text


def cluster(name, count):
    hosts = [Host(f"{name}{n}", *["--new"][n:]) for n in range(count)]
    if count > 1:
        ok("cluster", "join", *(host.address for host in hosts))
    return hosts


def addresses(*hosts):
    return ",".join(host.address for host in hosts)


def url(name, *hosts):
    return f"kiln://{addresses(*hosts)}/{name}"


def session(address):
    return dbapi.connect(address, 50, isolation_level=None)


def rows(address, table="users"):
    with contextlib.closing(session(address)) as db:
        return db.execute(f"SELECT * FROM {table} ORDER BY 1").fetchall()


def failure(function, *arguments):
    try:
        function(*arguments)
    except (dbapi.Error, binding.Error) as error:
        return f"{type(error).__name__}: {error}"
    raise AssertionError("it has not failed")


def users(first, end):
    return [(n, f"{n}@example.org") for n in range(first, end)]


def users_add(address, first, end):
    with contextlib.closing(session(address)) as db:
        db.execute("CREATE TABLE IF NOT EXISTS users(id INTEGER PRIMARY KEY, mail TEXT UNIQUE)")
        db.execute("BEGIN")
        db.executemany("INSERT INTO users VALUES (?, ?)", users(first, end))
        db.commit()


def has_all(host, name, count):
    """The host's own copies have that many users, and no prepared part can add one."""
    with binding.connect(url(name, host)) as client, contextlib.suppress(binding.Error):
        return client.options(stale=True, node=host.address).count("users") == count
    return False


def impatient(address):
    """A session whose requests give up after a second."""
    with mock.patch("kiln.connect", functools.partial(binding.connect, timeout=1)):
        for _ in range(60):
            with contextlib.suppress(dbapi.OperationalError):
                db = dbapi.connect(address, 1, isolation_level=None)
                db.execute("SELECT 1 FROM users").fetchall()
                return db
    raise AssertionError("no session")


def manual_commands():
    with open(os.environ["KILN_SRC"] + "/docs/operating/cluster.md") as page:
        block = page.read().split("## Recover from the loss of a quorum")[1].split("```")[1]
    return [shlex.split(line, comments=True) for line in block.splitlines()[1:]]


def stops_for_good(host):
    assert host.process.wait(60) == NO_MEMBER, host.log()
    host.start()
    assert host.process.wait(60) == NO_MEMBER, host.log()
    expect(host.log(), "a recovery has replaced, and cannot start again")


# ---- the whole story ----

def check_survivor_is_read(survivor, names):
    """The nodes refuse an ordinary stale read once they lag by five seconds."""
    reader = Client(survivor)
    reader.ask("READONLY")
    soon(lambda: "CLUSTERDOWN" in str(reader.ask("KILN.TXN", "plain", "COUNT", "users")))
    for name in names:
        with open(name + ".export", "wb") as export:
            subprocess.run([BIN + "/kiln", "export", url(name, survivor), "--stale"],
                           stdout=export, check=True)
        ok("import", name + ".db", name + ".export", "--create")
        assert rows(name + ".db") == users(1, 301)


def two_of_three_hosts_are_lost():
    a, b, c = old = cluster("c", 3)
    names = "plain", "parts"
    ok("cluster", "create", addresses(*old), "plain")
    ok("cluster", "create", addresses(*old), "parts", "--partitions", 3)
    for name in names:
        users_add(url(name, *old), 1, 201)
    ok("cluster", "split", addresses(*old), "parts.1")
    for name in names:
        users_add(url(name, *old), 201, 301)
        soon(lambda: has_all(c, name, 300))
    kept = {name: session(url(name, *old)) for name in names}
    waiting = {name: impatient(url(name, *old)) for name in names}
    a.kill()
    b.kill()
    for db in waiting.values():
        for text in "SELECT * FROM users", "UPDATE users SET mail = NULL WHERE id = 0":
            message = failure(db.execute, text)
            assert "locked" not in message, message
    check_survivor_is_read(c, names)
    c.kill()

    d, e = Host("d"), Host("e")
    words = {"c": c.directory, "$C:7379": c.address, "$D:7379": d.address, "$E:7379": e.address}
    recover, start, *others = ([words.get(w, w) for w in line] for line in manual_commands())
    report = ok(*recover[1:])
    for text in "parts: 4 of its 4 partitions", "May be lost", "half applied", "'users_mail_key'":
        expect(report, text)
    with open("kilnd.conf", "w"):
        c.start(*[word for word in start[1:] if word != "&"])
    for name in names:
        assert kept[name].execute("SELECT * FROM users ORDER BY 1").fetchall() == users(1, 301)
        kept[name].execute("INSERT INTO users VALUES (?, ?)", users(301, 302)[0])
        expect(failure(kept[name].execute, "INSERT INTO users VALUES (999, '7@example.org')"),
               "IntegrityError")
    assert kiln("cluster", "status", c.address)[0] != 0, "one copy of three counts as healthy"
    for line in others:
        ok(*line[1:])

    a.start()
    b.start()
    for name in names:
        users_add(url(name, *old), 302, 401)
    for host in a, b:
        stops_for_good(host)
    for name in names:
        soon(lambda: has_all(d, name, 400) and has_all(e, name, 400))
    c.kill()
    for name in names:
        assert rows(url(name, d, e)) == users(1, 401)

    # The report's remedy for a broken index, and an old host's last commits.
    ok("cluster", "create", addresses(d, e), "again", "--partitions", 2, "--copies", 2)
    with open("again.export", "wb") as export:
        subprocess.run([BIN + "/kiln", "export", url("parts", d, e)], stdout=export, check=True)
    ok("import", url("again", d, e), "again.export")
    assert rows(url("again", d, e)) == users(1, 401)
    ok("cluster", "recover", a.directory, "late")


# ---- several survivors ----

def part_prepare(host, record):
    reply = Client(host).insist("KILN.TXN", "shop.0", "PUT", "c", record, "{}", "PREPARE", 1)
    return struct.pack("<IQQ", 0, *reply[-1])


def ids(host):
    with binding.connect(url("shop", host)) as client:
        return [row[0] for row in client.sql('SELECT rowid FROM c ORDER BY 1')]


def transactions_in_flight_follow_their_decisions():
    """Each partition has one copy.  Partition 0 is being split, and waits for two parts."""
    a, b, c = old = cluster("t", 3)
    ok("cluster", "create", addresses(*old), "shop", "--partitions", 2, "--copies", 1)
    ok("cluster", "place", addresses(*old), "shop.0", 1)
    ok("cluster", "place", addresses(*old), "shop.1", 2)
    ok("container", "define", url("shop", *old), "c")
    b.kill()
    decided = part_prepare(a, 2)
    part_prepare(a, 4)
    ok("cluster", "split", addresses(a, c), "shop.0", "--background")
    soon(lambda: "being split" in str(
        Client(a).ask("KILN.TXN", "shop.0", "GET", "c", 6, "PREPARE", 1)))
    a.kill()
    c.kill()
    b.start()
    reply = Client(b).insist("KILN.TXN", "shop.1", "PUT", "c", 1, "{}", "DECIDE", decided, "")
    assert isinstance(reply, list), reply
    b.kill()

    expect(ok("cluster", "recover", c.directory, "none", status=6), "shop: LOST")
    report = ok("cluster", "recover", b.directory, "half", status=6)
    for text in "partition shop.0: LOST", "1 of its 2 partitions", "EMPTY":
        expect(report, text)
    b.start("--dir", "half", "--new")
    ok("record", "put", url("shop", b), "c", '{"$id":8}')
    assert ids(b) == [1, 8]
    b.kill()
    expect(ok("cluster", "recover", a.directory, "half", "mixed", status=1), "different clusters")

    report = ok("cluster", "recover", c.directory, b.directory, a.directory, "whole")
    expect(report, "2 of its 2 partitions")
    expect(report, "1 prepared parts will be committed")
    assert len(glob.glob("whole/databases/*")) == len(os.listdir("whole/databases")) == 2
    a.start("--dir", "whole", "--new")
    assert ids(a) == [1, 2]
    with binding.connect(url("shop", a)) as client:
        client.sql("DELETE FROM c WHERE rowid IN (1, 2)")  # a sealed source would refuse its part
    ok("cluster", "split", a.address, "shop.0")


# ---- who can stop a node ----

def notice(successor):
    body = struct.pack("<Q", REPLACED) + successor
    head = struct.pack("<IBBBB", 16 + len(body), 0, REFUSE, 0, 0)
    return head + struct.pack("<Q", XXH3(body, len(body), int.from_bytes(head, "little"))) + body


def successor_of(host):
    return b"next" + host.cluster_id()[:12]


def answer(peer, message, count, tls=None):
    """Take a lost member's peer address, and answer `count` connections with the message."""
    with socket.create_server(("127.0.0.1", int(peer.split(":")[1]))) as listener:
        listener.settimeout(60)
        for _ in range(count):
            link = listener.accept()[0]
            link.settimeout(60)
            with contextlib.suppress(OSError), link, \
                    tls.wrap_socket(link, server_side=True) if tls else link as stream:
                stream.recv(4096)
                stream.sendall(message)
                stream.recv(1)


def only_a_successor_at_a_members_address_stops_a_node():
    a, b, c = old = cluster("w", 3)
    ok("backup", url("", a).rstrip("/"), "w.backup", "--redis")
    c.kill()
    a.kill()
    a.start()  # for its log
    ok("cluster", "recover", c.directory, "rehearsed")
    rehearsal = Host("rehearsed", "--new")
    assert rehearsal.cluster_id()[4:] == a.cluster_id()[:12]

    os.mkdir("restored")
    ok("restore", "restored/db", "w.backup")
    c.start("--dir", "restored", "--new")
    soon(lambda: "belongs to cluster" in a.log())
    c.kill()

    with socket.create_connection(("127.0.0.1", int(a.peer.split(":")[1])), 60) as stranger:
        stranger.sendall(notice(successor_of(a)))
        assert stranger.recv(1) == b""
    answer(c.peer, notice(b"some other clust"), 3)  # so one node has dialed again
    assert all(host.process.poll() is None for host in old[:2])
    soon(lambda: b"unreachable_members:1" in Client(a).ask("INFO", "server"))

    answer(c.peer, notice(successor_of(a)), 1)  # one node tells the other
    for host in a, b:
        stops_for_good(host)


def only_a_nodes_certificate_stops_a_node():
    def options(name):
        return "--tls-ca", "tls/ca.pem", "--tls-cert", f"{name}.pem", "--tls-key", f"{name}.key"

    def serving(name):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{name}.pem", f"{name}.key")
        return context

    ok("cluster", "certs", "tls", "127.0.0.1", "--client", "app")
    subprocess.run(shlex.split(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=web -CA "
        "tls/ca.pem -CAkey tls/ca.key -keyout tls/web.key -out tls/web.pem -addext "
        "subjectAltName=IP:127.0.0.1 -addext extendedKeyUsage=serverAuth"), check=True)
    tls = ssl.create_default_context(cafile="tls/ca.pem")
    a, b = (Host(f"s{n}", *options("tls/node-127.0.0.1"), *["--new"][n:], tls=tls) for n in (0, 1))
    ok("cluster", "join", a.address, b.address, "--tls-ca", "tls/ca.pem")
    b.kill()
    message = notice(successor_of(a))
    for name in "tls/client-app", "tls/web":
        answer(b.peer, message, 2, serving(name))
    assert a.process.poll() is None
    answer(b.peer, message, 1, serving("tls/node-127.0.0.1"))
    assert a.process.wait(60) == NO_MEMBER


# ---- clients ----

def a_client_of_both_clusters_uses_the_newer():
    """The successor has another peer address, so the old nodes never hear of it."""
    a, b, c = old = cluster("b", 3)
    users_add(address := url("shop", *old), 1, 2)
    soon(lambda: has_all(c, "shop", 1))
    client = binding.connect(address, timeout=2)
    c.kill()
    ok("cluster", "recover", c.directory, "newer")
    c.start("--dir", "newer", "--new", peer=f"127.0.0.1:{free_port()}")
    users_add(url("shop", c), 2, 3)
    assert rows(url("shop", a, b)) == users(1, 2)

    # A client waits only briefly for the other addresses, which a busy machine may exceed.
    assert sum(rows(address) == users(1, 3) for _ in range(30)) >= 24

    def sees_newer():
        with contextlib.suppress(binding.Error):
            return client.options(stale=True, node=c.address).count("users") == 2
        return False

    soon(sees_newer)
    c.kill()
    expect(failure(client.sql, "INSERT INTO users VALUES (3, 'lost')"), "in time")
    assert rows(url("shop", a, b)) == users(1, 2)


def a_connection_outlives_a_restore():
    host, = cluster("r", 1)
    for name, options in ("plain", ()), ("parts", ("--partitions", 2, "--copies", 1)):
        ok("cluster", "create", host.address, name, *options)
        users_add(address := url(name, host), 1, 2)
        texts = ["INSERT INTO users VALUES (3, '3@example.org')", "SELECT * FROM users",
                 "UPDATE users SET mail = mail WHERE id = 1", "CREATE INDEX i ON users(id, mail)"]
        sessions = [session(address) for _ in range(len(texts) + 1)]
        for n, db in enumerate(sessions):  # a restored database has a lower schema version
            db.execute(f"CREATE TABLE t{n}(id INTEGER PRIMARY KEY)")
        for db in sessions:
            db.execute("DELETE FROM t0")
        ok("backup", address, name + ".backup")
        users_add(address, 2, 3)
        begun = sessions.pop()
        begun.execute("BEGIN")
        begun.execute("INSERT INTO t0 VALUES (1)")
        ok("cluster", "drop", host.address, name)
        ok("restore", address, name + ".backup")
        for db, text in zip(sessions, texts):
            db.execute(text).fetchall()
        failure(begun.commit)
        begun.rollback()
        begun.execute("INSERT INTO t0 VALUES (2)")
        assert (rows(address), rows(address, "t0")) == (users(1, 2) + users(3, 4), [(2,)])


def alone(check):
    """No host of a check survives it."""
    @functools.wraps(check)
    def wrapped():
        try:
            check()
        finally:
            while HOSTS:
                HOSTS.pop().kill()
    return wrapped


run(map(alone, [two_of_three_hosts_are_lost, transactions_in_flight_follow_their_decisions,
                only_a_successor_at_a_members_address_stops_a_node,
                only_a_nodes_certificate_stops_a_node, a_client_of_both_clusters_uses_the_newer,
                a_connection_outlives_a_restore]))
