# SPDX-License-Identifier: Apache-2.0
"""SQL sessions on a node.  The checks count the node's work through INFO."""
import contextlib
import glob
import itertools
import signal
import socket
import ssl
import struct
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from unittest import mock

from kiln import Batch, connect, dbapi
from kiln._accelerate import accelerator
from served_nodes import CLOSED, ENDLESS, Client, Node, expect, kiln, run, soon

numbers = itertools.count()


def info(name, admin=None):
    text = (admin or root).ask("INFO", "all").decode()
    return int(text.split(f"\n{name}:")[1].split()[0])


def database(admin=None):
    name = f"d{next(numbers)}"
    (admin or root).change("KILN.DB", "CREATE", name)
    expect((admin or root).ask("KILN.SQL", name, "CREATE TABLE t(id INTEGER PRIMARY KEY, x)"),
           "changes")
    return name


def session(name, address=None, **options):
    return dbapi.connect(f"kiln://{address or node.address}/{name}", 50, isolation_level=None,
                         **options)


def failure(function, *arguments):
    try:
        function(*arguments)
    except dbapi.Error as error:
        return f"{type(error).__name__}: {error}"
    raise AssertionError("it has not failed")


def words(name, text, mode="WRITE"):
    return "KILN.SESSION", name, mode, 0, 0, 50000, text, ""


def encoded(*command):
    parts = [str(word).encode() for word in command]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(p), p) for p in parts)


def result(client):
    """The map of a reply, or an error."""
    reply = client.read()
    while isinstance(reply, list) and reply[0] == -1:
        reply = client.ask("KILN.SHELL", "MORE")
    return dict(zip(reply[::2], reply[1::2])) if isinstance(reply, list) else reply


def sql(client, *request):
    return result(client.send(*words(*request)))


def begun(server, name, user=None):
    """A connection whose transaction has inserted a row."""
    client = Client(server, user)
    for text in "BEGIN IMMEDIATE", "INSERT INTO t(x) VALUES ('open')":
        assert sql(client, name, text)[b"in_transaction"] == 1
    return client


def statements_stay_compiled_for_all_clients():
    name = database()
    with connect(f"kiln://{node.address}/{name}") as client:
        opened, compiled = info("sql_connections_opened"), info("sql_statements_compiled")
        for i in range(100):
            with contextlib.closing(session(name)) as db:
                assert db.execute("SELECT count(*), ? FROM t", [i]).fetchall() == [(0, i)]
            assert list(client.sql("SELECT count(*), ? FROM t", [i])) == [(0, i)]
    assert info("sql_connections_opened") - opened < 10
    assert info("sql_statements_compiled") - compiled < 10


def pages_for_a_client_of_0_4_follow_create_table():
    name = database()
    expect(root.ask("KILN.SQL", name, "CREATE TABLE u(word TEXT COLLATE NOCASE, unused INTEGER);"
                    "INSERT INTO u(word) VALUES ('ADA'), ('BOB')"), "changes")
    table, _, page = root.ask(
        "KILN.TXN", name, "SQLTABLE", "u", "DECLARED", "", "PAGE", 10, 1000, "",
        "SQLPAGE", "\0\1u\0", "", "SELECT 1, word FROM u WHERE word = 'ada'", " AND 1", "", "")
    assert [column[0] for column in table[2]] == [b"word", b"unused"], table
    assert b"ADA" in page and b"BOB" not in page, page


def a_read_of_partitions_opens_one_connection_for_each():
    def cost(counter, table):
        before = info(counter)
        for _ in range(20):
            assert list(client.sql(f"SELECT sum(n) FROM {table}")) == [(36,)]
        return (info(counter) - before) / 20

    def survey():
        before = info("sql_connections_opened")
        assert root.ask("KILN.TXN", "parts.0", "SQLTABLE", "declared", "ALL", "")[0][0] == 2
        return info("sql_connections_opened") - before

    with connect(f"kiln://{node.address}/parts") as client:
        client.create(4, copies=1)
        client.sql("CREATE TABLE declared(id INTEGER PRIMARY KEY, n INTEGER)")
        client.transact(Batch().define_container("inferred"))
        for n in range(1, 9):
            client.add("declared", {"n": n}, n)
            client.add("inferred", {"n": n}, n)
        assert cost("sql_connections_opened", "inferred") < 6  # surveys and pages share them
        # JOIN, FREEZE, CUT, RELEASE, four pages and UNPIN; surveys would be four more.
        assert cost("total_commands_processed", "declared") < 12
        survey()
        assert survey() == 0
        client.sql("CREATE VIEW v AS SELECT 1")  # the idle connection would not notice it
        assert survey() == 1
    root.change("KILN.DB", "DROP", "parts")
    soon(lambda: not glob.glob("node/databases/parts.*"))


def a_reused_connection_has_no_state_of_another_client():
    name = database()
    first, second = session(name), session(name)
    first.execute("CREATE TABLE child(id INTEGER REFERENCES t)")
    second.execute("PRAGMA foreign_keys = OFF")
    for setting in "PRAGMA foreign_keys = ON", "PRAGMA foreign_keys(1)":
        first.execute("PRAGMA foreign_keys = OFF")
        first.execute(setting)
        expect(failure(first.execute, "INSERT INTO child VALUES (7)"), "FOREIGN KEY")
        assert second.execute("INSERT INTO child VALUES (7)").rowcount == 1
    second.execute("EXPLAIN PRAGMA recursive_triggers = ON")
    assert first.execute("PRAGMA recursive_triggers").fetchall() == [(0,)]
    first.execute("INSERT INTO t VALUES (70, 1)")
    assert session(name).execute("SELECT last_insert_rowid()").fetchall() == [(0,)]
    assert first.execute("SELECT last_insert_rowid()").fetchall() == [(70,)]
    expect(failure(session(name + "?mode=ro").execute, "INSERT INTO t VALUES (71, 1)"), "read-only")
    for _ in range(2):
        counters = "SELECT changes(), total_changes(), last_insert_rowid()"
        expect(root.ask("KILN.SQL", name, counters), "[[0, 0, 0]]")
        expect(root.ask("KILN.SQL", name, "PRAGMA foreign_keys"), "[[1]]")
        expect(root.ask("KILN.SQL", name, "PRAGMA foreign_keys = OFF; INSERT INTO t(x) VALUES (1)"),
               "changes")
        expect(failure(first.execute, "SELECT changes()"), "not available")


def cached_statements_follow_the_schema():
    name = database()
    db, empty = session(name), "SELECT * FROM t LIMIT 0"
    for columns in ["id", "x"], ["id", "x", "y"]:
        assert [column[0] for column in db.execute(empty).description] == columns
        root.ask("KILN.SQL", name, "ALTER TABLE t ADD COLUMN y")
    expect(root.ask("KILN.SQL", name, "DROP TABLE t"), "changes")
    expect(failure(db.execute, empty), "no such table")
    # The columns of a container without a declaration come from its records.
    expect(root.ask("KILN.TXN", name, "CONTAINER", "a", "CONTAINER", "b", "ADD", "a", '{"p":1}',
                    "ADD", "b", '{"q":2}'), "1, 1]")
    assert db.execute("SELECT * FROM a").fetchall() == [(1,)]
    expect(root.ask("KILN.TXN", name, "PUT", "a", 1, '{"p":1,"q":3}'), "[")
    assert db.execute("SELECT * FROM a").fetchall() == [(1, 3)]


def the_cache_keeps_a_busy_statement_among_many():
    db = session(database())
    compiled = info("sql_statements_compiled")
    for i in range(400):
        assert db.execute(f"SELECT {i}").fetchall() == db.execute("SELECT ?", [i]).fetchall()
    assert 400 < info("sql_statements_compiled") - compiled < 410


def transactions_bypass_the_loop(server=None, **options):
    admin = Client(server or node)
    db = session(database(admin), (server or node).address, **options)
    before = info("total_commands_processed", admin)
    db.execute("BEGIN IMMEDIATE")
    for i in range(1000):
        assert db.execute("INSERT INTO t(x) VALUES (?)", [i / 3]).lastrowid == i + 1
    db.execute("COMMIT")
    assert info("total_commands_processed", admin) - before < 500
    assert db.execute("SELECT x FROM t").fetchall() == [(i / 3,) for i in range(1000)]


def requests_and_replies_of_any_size_keep_their_order(server=None, **options):
    db = session(database(Client(server or node)), (server or node).address, **options)
    db.execute("BEGIN")
    for size in 0, 1, 16000, 17000, 32700, 33000, 100000, 262000, 263000, 900000, 3000000, 2:
        value = bytes(range(251)) * (size // 251) + b"\r\n" * (size % 251)
        assert db.execute("SELECT ?", [value]).fetchall() == [(value,)]
        assert db.execute("SELECT zeroblob(?)", [size]).fetchall() == [(bytes(size),)]
    late = ENDLESS + "SELECT iif(i < 90000, i, abs(-9223372036854775807 - 1)) FROM n"
    expect(failure(db.execute, late), "overflow")
    assert db.in_transaction and db.execute("SELECT 1").fetchall() == [(1,)]


def other_input_returns_to_the_loop(server=None):
    server = server or node
    name, other = database(Client(server)), database(Client(server))
    client = begun(server, name)
    count = encoded(*words(name, "SELECT count(*) FROM t"))
    for cut in range(1, len(count), 7):
        client.socket.sendall(count[:cut])
        time.sleep(0.002)
        client.socket.sendall(count[cut:])
        assert result(client)[b"rows"] == [[1]]
    client.socket.sendall(count + b"PING\r\n" + count)
    replies = result(client)[b"rows"], client.read(), result(client)[b"rows"]
    assert replies == ([[1]], "PONG", [[1]])
    for command, reply in (((*words(name, "")[:3], "x", 0, 0, "", ""), "-INVALID"),
                           (words(other, "DELETE FROM t"), "another database"),
                           (("ECHO", "x"), "x"), (("KILN.SHELL", "MORE"), "no command")):
        assert sql(client, name, "SELECT 1")[b"in_transaction"] == 1
        expect(client.ask(*command), reply)
    assert sql(client, name, "COMMIT")[b"status"] == 0
    expect(Client(server).ask("KILN.SQL", name, "SELECT x FROM t"), "[[b'open']]")


def a_reply_that_the_kernel_does_not_take_arrives_whole(server=None):
    server = server or node
    name = database(Client(server))
    client = begun(server, name)
    for _ in range(50):  # each is sent before the earlier replies are read
        client.send(*words(name, "SELECT zeroblob(250000)"))
        time.sleep(0.005)
    assert all(result(client)[b"rows"] == [[bytes(250000)]] for _ in range(50))


def the_same_holds_with_tls():
    assert kiln("cluster", "certs", "tls", "127.0.0.1")[0] == 0
    secure = Node("secure", "--new", "--tls-ca", "tls/ca.pem", "--tls-cert",
                  "tls/node-127.0.0.1.pem", "--tls-key", "tls/node-127.0.0.1.key",
                  tls=ssl.create_default_context(cafile="tls/ca.pem"))
    transactions_bypass_the_loop(secure, tls_ca="tls/ca.pem")
    requests_and_replies_of_any_size_keep_their_order(secure, tls_ca="tls/ca.pem")
    other_input_returns_to_the_loop(secure)
    a_reply_that_the_kernel_does_not_take_arrives_whole(secure)
    secure.stop()


def concurrent_sessions_lose_no_update():
    name = database()
    session(name).execute("INSERT INTO t VALUES (1, 0)")

    def increment(_):
        with contextlib.closing(session(name)) as db:
            for _ in range(25):
                db.execute("BEGIN IMMEDIATE")
                (x,), = db.execute("SELECT x FROM t")
                db.execute("UPDATE t SET x = ?", [x + 1])
                db.execute("COMMIT")
                assert db.execute("SELECT x FROM t").fetchone()[0] > x

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(increment, range(8)))
    assert session(name).execute("SELECT x FROM t").fetchall() == [(200,)]


def a_commit_does_not_wait_long_for_those_that_are_expected():
    name = database()
    first, queued = begun(node, name), [Client(node) for _ in range(4)]
    for client in queued:
        client.send(*words(name, "BEGIN IMMEDIATE"))
    soon(lambda: info("blocked_clients") >= 4)
    first.send(*words(name, "COMMIT"))
    for _ in range(10):  # the node replies every second; the next writer stays idle
        if (reply := first.read())[0] != -1:
            break
        first.send("KILN.SHELL", "MORE")
    assert reply[:2] == [b"status", 0]
    expect(root.ask("KILN.SQL", name, "SELECT x FROM t"), "[[b'open']]")
    for client in queued:
        client.close()


def idle_sessions_take_no_place():
    name = database()
    sessions = [session(name) for _ in range(150)]
    assert all(db.execute("SELECT 1").fetchall() == [(1,)] for db in sessions)


def an_abandoned_session_leaves_nothing():
    name = database()
    for running, resets in itertools.product((False, True), repeat=2):
        client = begun(node, name)
        if running:
            client.send(*words(name, ENDLESS + "SELECT count(*) FROM n"))
        if resets:
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()
        assert session(name).execute("DELETE FROM t").rowcount == 0

    def shells():
        names = []
        for path in glob.glob(f"/proc/{node.process.pid}/task/*/comm"):
            with contextlib.suppress(OSError), open(path) as comm:
                names.append(comm.read())
        return names.count("kilnd-shell\n")

    idle = session(name)
    idle.execute("SELECT 1")
    soon(lambda: shells() == 0 and info("sql_connections_idle") == 0)
    assert idle.execute("SELECT count(*) FROM t").fetchall() == [(0,)]


def a_dropped_database_is_removed_and_named():
    name = database()
    db = session(name)
    db.execute("SELECT * FROM t")
    root.change("KILN.DB", "DROP", name)
    soon(lambda: not glob.glob(f"node/databases/{name}.*"))
    expect(failure(db.execute, "SELECT * FROM t"), f"no database {name}")
    root.change("KILN.DB", "CREATE", name, "PARTITIONS", 2, "COPIES", 1)
    expect(failure(db.execute, "SELECT * FROM t"), "created again with partitions")


def executemany_sends_batches():
    db = session(database())
    for begins in True, False:
        db.execute("DELETE FROM t")
        if begins:
            db.execute("BEGIN")
        sets = [[i] for i in range(5000)]
        with mock.patch.object(accelerator, "session_sql", wraps=accelerator.session_sql) as sent:
            assert db.executemany("INSERT INTO t(x) VALUES (?)", sets).rowcount == 5000
        db.commit()
        assert 0 < sent.call_count < 10
        assert db.execute("SELECT x FROM t").fetchall() == [(i,) for i in range(5000)]


def ordinary_statements_are_sent_without_python_code():
    db, frames = session(database()), []

    def work():
        db.execute("UPDATE t SET x = ?", [1])
        return db.execute("SELECT ?", [7]).fetchone()

    db.execute("BEGIN")
    work()
    db.interrupt()  # between two statements it has no effect
    work()
    assert not db._session._interrupted.is_set()
    sys.setprofile(lambda frame, event, _: event == "call" and frames.append(frame.f_code.co_name))
    row = work()
    sys.setprofile(None)
    assert row == (7,) and frames == ["work"], frames
    with ThreadPoolExecutor(1) as pool:
        expect(pool.submit(failure, db.execute, "SELECT 1").result(), "thread")
    cursor = db.cursor()
    db.close()
    expect(failure(cursor.execute, "SELECT 1"), "closed")


def such_statements_can_be_interrupted_and_closed():
    db, endless = session(database(), check_same_thread=False), ENDLESS + "SELECT max(i) FROM n"
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(failure, db.execute, endless)
        while not wait([running], 0.05).done:
            db.interrupt()
    expect(running.result(), "interrupted")
    assert db.execute("SELECT 1").fetchone() == (1,)

    def close_and_raise(*_):
        db.close()
        raise dbapi.DataError("from the handler")

    handle = db._session._handle
    previous = signal.signal(signal.SIGUSR1, close_and_raise)
    threading.Timer(0.2, signal.raise_signal, [signal.SIGUSR1]).start()
    expect(failure(db.execute, endless), "from the handler")
    signal.signal(signal.SIGUSR1, previous)
    assert handle._free is None, "the call has not freed the session"


def rights_hold_inside_a_transaction():
    """It adds users, so it must be the last check."""
    name = database()
    root.change("KILN.USER", "ADD", "root", "secret", "@all", "admin")
    expect(root.ask("AUTH", "root", "secret"), "OK")
    for user, right in ("reader", "read"), ("writer", "write"):
        root.change("KILN.USER", "ADD", user, "secret", name, right)
    reader = Client(node, "reader")
    expect(sql(reader, database(), "SELECT 1", "READ"), "-NOPERM")
    for mode in "WRITE", "BEGIN":
        expect(sql(reader, name, "DELETE FROM t", mode), "-NOPERM")
    assert sql(reader, name, "BEGIN", "READ")[b"in_transaction"] == 1
    expect(sql(reader, name, "DELETE FROM t"), "-NOPERM")
    expect(sql(reader, name, "DELETE FROM t", "READ")[b"message"], "read-only")

    writer, replies = begun(node, name, "writer"), []

    def insist():
        with contextlib.suppress(OSError):
            while not replies or isinstance(replies[-1], dict):
                replies[:] = [sql(writer, name, "UPDATE t SET x = 1")]

    with ThreadPoolExecutor(1) as pool:
        busy = pool.submit(insist)
        root.change("KILN.USER", "GRANT", "writer", name, "read")
        busy.result(50)
    assert writer.read() == CLOSED
    expect(root.ask("KILN.SQL", name, "DELETE FROM t"), "b'changes', 0")


node = Node("node", "--new")
root = Client(node)
run([statements_stay_compiled_for_all_clients, a_reused_connection_has_no_state_of_another_client,
     pages_for_a_client_of_0_4_follow_create_table,
     a_read_of_partitions_opens_one_connection_for_each,
     cached_statements_follow_the_schema, the_cache_keeps_a_busy_statement_among_many,
     transactions_bypass_the_loop, requests_and_replies_of_any_size_keep_their_order,
     other_input_returns_to_the_loop, a_reply_that_the_kernel_does_not_take_arrives_whole,
     the_same_holds_with_tls, concurrent_sessions_lose_no_update,
     a_commit_does_not_wait_long_for_those_that_are_expected, idle_sessions_take_no_place,
     an_abandoned_session_leaves_nothing, a_dropped_database_is_removed_and_named,
     executemany_sends_batches, ordinary_statements_are_sent_without_python_code,
     such_statements_can_be_interrupted_and_closed, rights_hold_inside_a_transaction])
node.stop()
