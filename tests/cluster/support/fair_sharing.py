# SPDX-License-Identifier: Apache-2.0
"""One user cannot stall others.  Each check leaves work that would otherwise last a minute."""
import select
import time

from served_nodes import CLOSED, ENDLESS, Client, Node, expect, kiln, run, soon

SPIN = ENDLESS + "SELECT count(*) FROM n"
SLEEP = ("AFTER", 10**15)  # holds a thread for a second, without using the CPU


def user_add(name, *rights):
    root.change("KILN.USER", "ADD", name, "secret", *rights)
    soon(lambda: Client(follower).ask("AUTH", name, "secret") == "OK")


def abandon(node, count, *command):
    clients = [Client(node, "writer") for _ in range(count)]
    for client in clients:
        client.send(*command)
    soon(leader.is_busy)
    for client in clients:
        client.close()
    soon(lambda: not any(leader.is_busy() for _ in range(5)), 50)


def answered(clients):
    replies = select.poll()
    for client in clients:
        replies.register(client.socket, select.POLLIN)
    return len(replies.poll(0))


def abandoned_reads_are_canceled():
    abandon(leader, 400, "KILN.SQL", "shop", SPIN)


def abandoned_forwarded_writes_are_canceled():
    abandon(follower, 12, "KILN.SQL", "shop", "INSERT INTO t VALUES (1); " + SPIN)
    expect(root.ask("KILN.SQL", "shop", "INSERT INTO t VALUES (2); SELECT a FROM t"), "[[2]]")


def abandoned_gateway_requests_are_canceled():
    abandon(leader, 1, "KILN.SQL", "parts", SPIN)


def abandoned_commands_are_canceled():
    abandon(leader, 1, "KILN.SESSION", "shop", "READ", 0, 0, 50000, SPIN, "")


def a_short_write_commits_after_its_client_has_gone():
    holder = Client(leader, "root")
    assert holder.begins("WRITE", "shop")
    client = Client(leader, "writer")
    listed = b"id=%d " % client.ask("CLIENT", "ID")
    client.send("KILN.TXN", "shop", "KEYPUT", "c", "left", "v").close()
    soon(lambda: listed not in root.ask("CLIENT", "LIST"))
    holder.close()
    soon(lambda: root.ask("KILN.TXN", "shop", "KEYGET", "c", "left") == [b"v"])


def a_flood_of_connected_clients_delays_nobody_else():
    flood = [Client(leader, "writer") for _ in range(800)]
    for n, client in enumerate(flood):  # together they exceed the 64 MiB for waiting batches
        client.send("KILN.TXN", "shop", *SLEEP, "KEYGET", "c", "k" * (1900000 if n < 40 else 1))
    expect(root.ask("KILN.TXN", "shop", "KEYPUT", "c", "big", "v" * 1900000), "['OK']")
    expect(root.ask("KILN.TXN", "shop", "KEYGET", "c", "k"), "[b'v']")
    expect(Client(leader, "writer").ask("KILN.TXN", "parts", "KEYGET", "c", "k"), "[None]")
    assert answered(flood[40:]) < 700
    for client in flood:
        client.close()


def slow_writers_take_turns_with_other_users():
    flood, other = [Client(leader, "writer") for _ in range(8)], Client(leader, "root")
    for client in flood:  # the first four become runs of their own, and wait for the writer lock
        client.send("KILN.SQL", "shop", "DELETE FROM t; " + SPIN)
        soon(leader.is_busy)
        time.sleep(0.02)
    time.sleep(1)
    other.send("KILN.TXN", "shop", "KEYPUT", "c", "k", "v")
    flood.pop(0).close()  # this saves the rest of its time limit
    expect(other.read(), "['OK']")
    assert answered(flood) <= 1
    for client in flood:
        client.close()
    expect(Client(leader, "writer").ask("KILN.SQL", "shop", "DELETE FROM t"), "changes")


def one_user_cannot_hold_all_backup_streams():
    user_add("keeper", "shop", "admin")
    held = [Client(leader, user) for user in ["keeper"] * 5 + ["root"] * 2]
    replies = [str(client.ask("KILN.BACKUP", "DATABASE", "shop")) for client in held]
    refused = [n for n, reply in enumerate(replies) if reply.startswith("-TRYAGAIN The node")]
    assert refused == [4, 6], replies
    for client in held:
        client.close()


def one_user_cannot_hold_all_shells():
    held = [Client(leader, "writer") for _ in range(40)]
    replies = [client.ask("KILN.SHELL", "INPUT", "shop", "x") for client in held]
    assert replies[0] == [0, 0]
    expect(replies[-1], "-TRYAGAIN the node already runs")
    expect(root.session("READ", "shop", "SELECT 7"), "[[7]]")
    for client in held:
        client.close()


def a_removed_user_loses_its_connections_on_every_node():
    user_add("leaver", "shop", "write")
    holder, queued, idle = (Client(node, "leaver") for node in (leader, leader, follower))
    reader = Client(follower, "leaver")
    expect(reader.ask("READONLY"), "OK")
    soon(lambda: reader.begins("READ", "shop"))
    assert holder.begins("WRITE", "shop")
    expect(queued.ask("CLIENT", "SETNAME", "queued"), "OK")
    queued.send("KILN.TXN", "shop", "KEYPUT", "c", "queued", "v")
    soon(lambda: any(b"name=queued" in line and b"cmd=kiln.txn" in line
                     for line in root.ask("CLIENT", "LIST").splitlines()))
    root.change("KILN.USER", "REMOVE", "leaver")
    for client in holder, idle, reader:
        assert [client.read(), client.read()] == ["-NOAUTH User leaver was removed", CLOSED]
    assert queued.read() == CLOSED
    expect(root.ask("KILN.TXN", "shop", "KEYPUT", "c", "k", "v", "KEYGET", "c", "queued"), "None")


def a_lost_right_ends_only_the_work_that_needs_it():
    user_add("demoted", "shop", "write")
    holder, reader, idle = (Client(leader, "demoted") for _ in range(3))
    assert holder.begins("WRITE", "shop")
    assert reader.begins("READ", "shop")
    root.change("KILN.USER", "GRANT", "demoted", "shop", "read")
    assert [holder.read()[:7], holder.read()] == ["-NOPERM", CLOSED]
    expect(root.ask("KILN.TXN", "shop", "KEYPUT", "c", "k", "v"), "['OK']")
    expect(reader.session_batch("READ", "shop", "KEYGET", "c", "k"), "[[b'v']]")
    expect(reader.ask("PING"), "PONG")
    root.change("KILN.USER", "PASSWORD", "demoted", "another")
    assert [reader.read()[:7], reader.read()] == ["-NOAUTH", CLOSED]
    expect(idle.ask("AUTH", "demoted", "another"), "OK")


def a_user_who_removes_itself_gets_the_reply():
    user_add("second", "@all", "admin")
    client = Client(leader, "second")
    client.change("KILN.USER", "REMOVE", "second")
    assert [client.read()[:7], client.read()] == ["-NOAUTH", CLOSED]


leader, follower = Node("leader", "--new"), Node("follower")
assert kiln("cluster", "join", leader.address, follower.address, "--read-replica")[0] == 0
root = Client(leader)
root.change("KILN.DB", "CREATE", "shop")
root.change("KILN.DB", "CREATE", "parts", "PARTITIONS", 2, "COPIES", 1)
expect(root.ask("KILN.TXN", "shop", "KEYPUT", "c", "k", "v"), "OK")
expect(root.ask("KILN.SQL", "shop", "CREATE TABLE t(a INTEGER)"), "changes")
user_add("root", "@all", "admin")
expect(root.ask("AUTH", "root", "secret"), "OK")
user_add("writer", "shop", "write", "parts", "write")
run([abandoned_reads_are_canceled, abandoned_forwarded_writes_are_canceled,
     abandoned_gateway_requests_are_canceled, abandoned_commands_are_canceled,
     a_short_write_commits_after_its_client_has_gone, slow_writers_take_turns_with_other_users,
     a_flood_of_connected_clients_delays_nobody_else, one_user_cannot_hold_all_shells,
     one_user_cannot_hold_all_backup_streams, a_removed_user_loses_its_connections_on_every_node,
     a_lost_right_ends_only_the_work_that_needs_it, a_user_who_removes_itself_gets_the_reply])
follower.stop()
leader.stop()
