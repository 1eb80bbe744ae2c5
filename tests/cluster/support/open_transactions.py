# SPDX-License-Identifier: Apache-2.0
"""kiln cluster transactions, the metrics of locks and SQL, and the log of slow statements."""
import http.client
import itertools
import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from kiln import Error, connect, dbapi
from ports import free_port
from served_nodes import ENDLESS, Client, Node, expect, kiln, run, soon

FOREVER = ENDLESS + "SELECT count(*) FROM n"
numbers = itertools.count()
pool = ThreadPoolExecutor(4)


def database(*options):
    name = f"d{next(numbers)}"
    root.change("KILN.DB", "CREATE", name, *options)
    expect(root.insist("KILN.SQL", name, "CREATE TABLE t(id INTEGER PRIMARY KEY, x)"), "changes")
    return name


def url(name):
    return f"kiln://{node.address}/{name}"


def session(name, *statements):
    db = dbapi.connect(url(name), 50, isolation_level=None, check_same_thread=False)
    for statement in statements:
        db.execute(statement).fetchall()
    return db


def failure(function, *arguments):
    try:
        function(*arguments)
    except (dbapi.Error, Error) as error:
        return str(error)
    raise AssertionError("it has not failed")


def command(*words):
    return kiln("cluster", "transactions", node.address, *words)


def listed(name, client=None, **wanted):
    rows = json.loads((client or root).ask("KILN.DB", "TRANSACTIONS"))["transactions"]
    return [row for row in rows if row["database"] == name and wanted.items() <= row.items()]


def one(name, **wanted):
    soon(lambda: len(listed(name, **wanted)) == 1, 20)
    return listed(name, **wanted)[0]


def cancel(row):
    expect(command("--cancel", row["id"]), f"(0, 'transaction {row['id']} is canceled")


def gone(row):
    soon(lambda: not listed(row["database"], id=row["id"]), 20)


def values(name):
    return [x for x, in session(name).execute("SELECT x FROM t ORDER BY x")]


def page(path):
    connection = http.client.HTTPConnection(monitor)
    connection.request("GET", path)
    return connection.getresponse().read().decode()


def metric(name):
    return float(page("/metrics").split(f"\nkiln_{name} ")[1].split()[0])


def log():
    with open("node.log", encoding="utf-8") as file:
        return file.read()


def a_wait_is_in_the_metrics_and_the_log():
    """It expects that nothing has been counted, so it must be the first check."""
    name = database()
    holder = session(name, "BEGIN IMMEDIATE", *["SELECT 1"] * 20)
    waiter = pool.submit(session(name).execute, "INSERT INTO t(x) VALUES (?), ('hush')", ["hush"])
    soon(lambda: metric("transactions_waiting") == 1, 20)
    assert metric("transactions_open") == 2 and metric("transaction_oldest_seconds") > 0
    assert 22 <= metric('request_duration_seconds_count{kind="sql"}') < 40
    status = page("/status.json")
    assert json.loads(status)["transactions_waiting"] == 1 and "INSERT" not in status
    time.sleep(0.1)
    holder.execute("COMMIT")
    waiter.result(50)
    soon(lambda: metric("transactions_open") == 0, 20)
    assert metric("lock_waits_total") > 0 and metric("lock_wait_seconds_total") > 0
    assert metric("slow_statements_total") > 0
    soon(lambda: f"on {name}: INSERT INTO t(x) VALUES (?), (?)\n" in log(), 20)
    assert "hush" not in log()


def waiters_name_the_holder_and_continue_when_it_is_canceled():
    name, other = database(), database()
    holder = session(name, "BEGIN", "INSERT INTO t(x) VALUES ('lost')")
    others = session(other, "BEGIN IMMEDIATE"), session(name, "BEGIN", "SELECT * FROM t")
    held = one(name, holds_lock=True, kind="sql", state="idle", user="default",
               statement="INSERT INTO t(x) VALUES (?)")
    waiters = [pool.submit(session, name, "INSERT INTO t(x) VALUES (1)"),
               pool.submit(Client(node).ask, "KILN.SQL", name, "INSERT INTO t(x) VALUES (2)"),
               pool.submit(kiln, "sql", url(name), "INSERT INTO t(x) VALUES (?)", "3")]
    for kind, statement in ("sql", held["statement"]), ("batch", held["statement"]), \
            ("sql", "BEGIN IMMEDIATE"):
        one(name, kind=kind, state="waiting", waits_for=held["id"], statement=statement)
    one(name, state="idle", holds_lock=False, waits_for=None)
    status, table = command()
    assert status == 0 and table.split().count(held["id"]) == 4 and held["address"] in table
    assert len(json.loads(command("--json")[1])) == 6
    cancel(held)
    for waiter in waiters:
        waiter.result(50)
    expect(failure(holder.commit), "an operator has canceled")
    assert list(map(int, values(name))) == [1, 2, 3]
    holder.rollback()
    holder.execute("BEGIN IMMEDIATE")
    expect(command("--cancel", held["id"]), "no such transaction")
    for db in holder, *others:
        db.execute("COMMIT")
    assert listed(name) == listed(other) == []


def running_and_waiting_statements_are_canceled_and_not_repeated():
    name = database()
    with connect(url(name)) as client:
        for execute in session(name).execute, client.sql:
            for text in FOREVER, f"INSERT INTO t(x) {FOREVER}":
                running = pool.submit(failure, execute, text)
                cancel(row := one(name, state="running", holds_lock=text != FOREVER))
                running.result(50)
                gone(row)
            holder = session(name, "BEGIN IMMEDIATE")
            waiting = pool.submit(failure, execute, "INSERT INTO t(x) VALUES (1)")
            number = one(name, state="waiting")["id"].split(".")[1]
            expect(root.ask("KILN.DB", "TRANSACTIONS", "CANCEL", number), "OK")
            holder.commit()
            waiting.result(50)
    assert values(name) == []


def the_batch_that_executes_holds_the_lock_of_its_run():
    name = database()
    holder, clients = session(name, "BEGIN IMMEDIATE"), []
    # Four runs are in flight, so the last three batches share the next one.
    for source in *["SELECT 1"] * 5, FOREVER, "SELECT 1":
        clients.append(Client(node).send("KILN.SQL", name, f"INSERT INTO t(x) {source}"))
        soon(lambda: len(listed(name, state="waiting")) == len(clients), 20)
        time.sleep(0.01)
    holder.commit()
    cancel(one(name, holds_lock=True, address="%s:%d" % clients[5].socket.getsockname()))
    assert ["changes" in str(client.read()) for client in clients] == [True] * 5 + [False, True]


def a_concurrent_transaction_holds_no_lock_and_can_be_canceled():
    name = database()
    db = session(name, "BEGIN CONCURRENT", "INSERT INTO t(x) VALUES (1)")
    cancel(row := one(name, kind="concurrent", state="idle", holds_lock=False))
    gone(row)
    expect(failure(db.commit), "an operator has canceled")
    db.rollback()
    for text in "BEGIN CONCURRENT", "INSERT INTO t(x) VALUES (2)":
        db.execute(text)
    holder, commit = session(name, "BEGIN IMMEDIATE"), pool.submit(db.commit)
    one(name, kind="concurrent", state="waiting", waits_for=one(name, holds_lock=True)["id"])
    holder.commit()
    commit.result(50)
    assert values(name) == [2]


def a_shell_shows_its_command_without_the_data():
    name, shell = database(), Client(node)
    assert shell.begins("WRITE", name)
    expect(shell.session_batch("WRITE", name, "KEYPUT", "c", "key", "value"), "OK")
    cancel(row := one(name, kind="sql", holds_lock=True))
    assert "value" not in str(row), row
    gone(row)
    expect(shell.session("WRITE", name, "COMMIT"), "operator")
    assert kiln("get", url(name), "c", "key")[0] != 0


def a_closed_connection_leaves_the_list():
    name, shell = database(), Client(node)
    shell.begins("WRITE", name)
    row = one(name)
    shell.close()
    gone(row)


def a_statement_on_partitions_is_canceled():
    name = database("PARTITIONS", 2, "COPIES", 1)
    client = Client(node).send("KILN.SQL", name, FOREVER)
    cancel(one(name, kind="batch", address="%s:%d" % client.socket.getsockname()))
    expect(client.read(), "-CANCELED")


def every_member_is_asked_and_a_frozen_one_is_named():
    name, follower = database(), Node("follower")
    assert kiln("cluster", "join", node.address, follower.address, "--read-replica")[0] == 0
    holder, reader = session(name, "BEGIN IMMEDIATE"), Client(follower)
    reader.ask("READONLY")
    soon(lambda: reader.begins("READ", name), 20)
    rows = json.loads(kiln("cluster", "transactions", follower.address, "--json")[1])
    assert [row["id"][:2] for row in rows] == ["1.", "2."], rows
    cancel(rows[1])
    soon(lambda: not listed(name, Client(follower)), 20)
    follower.process.send_signal(signal.SIGSTOP)
    status, text = command()
    assert status == 1 and "node 2: " in text and "BEGIN IMMEDIATE" in text, text
    follower.process.kill()
    holder.commit()


def wrong_ids_are_refused():
    for words in ["--cancel"], ["1.1"], *(["--cancel", id] for id in ("1", "1.", ".1", "1.1x")):
        assert command(*words)[0] == 2, words
    for id in "9.1", "1.0", "1." + "9" * 30:
        assert command("--cancel", id)[0] == 1, id
    expect(root.ask("KILN.DB", "TRANSACTIONS", "CANCEL"), "-ERR")


def other_users_transactions_need_the_admin_right():
    """It adds users, so it must be the last check."""
    name, other = database(), database()
    root.change("KILN.USER", "ADD", "root", "secret", "@all", "admin")
    expect(root.ask("AUTH", "root", "secret"), "OK")
    root.change("KILN.USER", "ADD", "ann", "secret", name, "write", other, "admin")
    root.change("KILN.USER", "ADD", "bob", "secret", name, "write", other, "write")
    ann, bob, *shells = (Client(node, user) for user in ("ann", "bob", "bob", "bob"))
    for shell, where in zip(shells, (name, other)):
        shell.begins("WRITE", where)
    expect(Client(node).ask("KILN.DB", "TRANSACTIONS"), "-NOAUTH")
    for client, where, count in (ann, name, 0), (ann, other, 1), (bob, name, 1):
        number = one(where, user="bob")["id"].split(".")[1]
        assert len(listed(where, client)) == count
        expect(client.ask("KILN.DB", "TRANSACTIONS", "CANCEL", number), ["-NOPERM", "OK"][count])
    soon(lambda: "user ann cancels transaction" in log(), 20)


monitor, stderr = f"127.0.0.1:{free_port()}", os.dup(2)
with open("node.log", "w") as output:
    os.dup2(output.fileno(), 2)
try:
    node = Node("node", "--new", "--http-listen", monitor, "--slow-statement", "50ms")
finally:
    os.dup2(stderr, 2)
root = Client(node)
try:
    run([a_wait_is_in_the_metrics_and_the_log,
         waiters_name_the_holder_and_continue_when_it_is_canceled,
         running_and_waiting_statements_are_canceled_and_not_repeated,
         the_batch_that_executes_holds_the_lock_of_its_run,
         a_shell_shows_its_command_without_the_data, a_closed_connection_leaves_the_list,
         a_statement_on_partitions_is_canceled, wrong_ids_are_refused,
         a_concurrent_transaction_holds_no_lock_and_can_be_canceled,
         every_member_is_asked_and_a_frozen_one_is_named,
         other_users_transactions_need_the_admin_right])
finally:
    node.process.terminate()  # which ends the calls of the pool
    status = node.process.wait(60)
    print(log()[-1000:])
assert status == 0
