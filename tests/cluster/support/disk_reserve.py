# SPDX-License-Identifier: Apache-2.0
"""A node on a tmpfs, in a mount namespace of its own.  Half of so small a disk is the reserve."""
import os
import subprocess
import time

from served_nodes import ENDLESS, Client, Node, expect, kiln, run, soon

DISK_MIB = 700
FULL = "the disks are nearly full"
PUT = ("KEYPUT", "c", "new", "v")


def free_mib():
    disk = os.statvfs("disk")
    return disk.f_bavail * disk.f_frsize >> 20


def leave_free(mib):
    with open("disk/other", "w") as other:
        os.posix_fallocate(other.fileno(), 0, max(free_mib() - mib, 1) << 20)


def fill():
    leave_free(100)
    soon(lambda: client.ask("SET", "k", "v").startswith("-OOM"))
    for database in "shop", "parts":
        soon(lambda name=database: "OOM" in client.ask("KILN.TXN", name, *PUT)[:4])


def unfill():
    os.remove("disk/other")
    soon(lambda: client.ask("SET", "k", "v") == "OK")


def exceeds_the_quota(*command):
    """A batch may reach its time limit first on a slow machine.  It then gets less space."""
    for spare_mib in 20, 5, 1, None:
        reply = client.ask(*command)
        if "time limit" not in str(reply) or spare_mib is None:
            break
        leave_free(DISK_MIB // 2 + spare_mib)
    expect(reply, "temporary files")
    leave_free(DISK_MIB // 2 + 80)


def temporary_files_leave_the_reserve():
    leave_free(DISK_MIB // 2 + 80)
    distinct = (f"{ENDLESS} SELECT count(DISTINCT zeroblob(10000) || i) FROM "
                "(SELECT i FROM n LIMIT %d)")
    for _ in range(2):  # a failure returns all that it has claimed
        expect(client.ask("KILN.SQL", "shop", distinct % 400), "[[400]]")
        for database in "shop", "parts":
            exceeds_the_quota("KILN.SQL", database, distinct % 30000)
        expect(client.session("READ", "shop", distinct % 30000), "temporary files")
    by_text = '{"order":["-text"],"select":["text","text"],"offset":799}'
    exceeds_the_quota("KILN.TXN", "shop", "QUERY", "wide", by_text, 1, "")
    loaders, piece = [Client(node) for _ in range(8)], b"x" * (1 << 20)
    replies = (each.ask("KILN.SHELL", "INPUT", "shop", piece) for each in loaders * 16)
    expect(next(reply for reply in replies if isinstance(reply, str)), "cannot store the input")
    for each in loaders:
        each.close()
    unfill()


def additions_are_refused_and_deletes_work():
    expect(client.ask("KILN.ONCE", "me", 1, "KILN.TXN", "shop", *PUT), "['OK']")
    assert kiln("backup", url, "shop.backup")[0] == 0
    fill()
    for command in [("KILN.TXN", "shop", *PUT), ("KILN.TXN", "parts", *PUT),
                    ("KILN.TXN", "shop", "KEYDELETE", "c", "k1", "ADD", "t", "{}"),
                    ("KILN.TXN", "shop", "INDEX", "t", "by_a", "a"),
                    ("KILN.SQL", "shop", "DELETE FROM t; WITH x AS (SELECT 1) UPDATE t SET a = 2"),
                    ("KILN.DB", "ALTER", "parts", "CONTAINER", "more"),
                    ("KILN.DB", "CREATE", "more"), ("KILN.RESTORE", "BEGIN", "more")]:
        reply = client.ask(*command)
        assert str(reply).startswith("-OOM") and FULL in reply, (command, reply)
    for words in [("put", url, "c", "new", "v"), ("sql", url, "INSERT INTO t VALUES (3, 4)"),
                  ("record", "put", url, "t", "{}"), ("restore", url + "2", "shop.backup")]:
        status, output = kiln(*words)
        assert status != 0 and FULL in output, (words, output)
    expect(kiln("load", url, "c", text="k\tv\n")[1], FULL)
    expect(client.ask("KILN.ONCE", "me", 1, "KILN.TXN", "shop", *PUT), "['OK']")

    assert client.ask("KILN.TXN", "shop", "KEYDELETE", "c", "k1", "DELETE", "t", 1) == [1, 1]
    expect(client.ask("KILN.SQL", "shop", "WITH x AS (SELECT 2) DELETE FROM t WHERE a IN x"),
           "b'changes', 1")
    for words in [("delete", url, "c", "k2"), ("sql", url, "ALTER TABLE t DROP COLUMN b"),
                  ("sql", url, "DROP TABLE t"), ("collection", "drop", url, "c"),
                  ("cluster", "drop", node.address, "parts")]:
        assert kiln(*words)[0] == 0, words
    expect(client.ask("KILN.TXN", "shop", *PUT), "-OOM")

    unfill()
    soon(lambda: client.ask("KILN.TXN", "shop", *PUT) == ["OK"])


def a_large_delete_on_partitions_says_how_to_proceed():
    client.change("KILN.DB", "CREATE", "bulk", "PARTITIONS", 1, "COPIES", 1)
    bulk, t = f"kiln://{node.address}/bulk", "t" * 60  # each deletion has the table's name
    # In one statement, a build with a sanitizer would exceed the time limit.
    for text in (f"CREATE TABLE {t}(id INTEGER PRIMARY KEY, email TEXT UNIQUE)",
                 *(f"{ENDLESS} INSERT INTO {t} SELECT i, i FROM n LIMIT 3000 OFFSET {done}"
                   for done in range(0, 30000, 3000))):
        status, output = kiln("sql", bulk, text)
        assert status == 0, output
    leave_free(100)
    soon(lambda: "OOM" in client.ask("KILN.TXN", "bulk", *PUT)[:4])
    expect(kiln("sql", bulk, f"DELETE FROM {t}", "--timeout", "100s")[1],
           "delete at most 1,000 rows in each")
    for where in "id <= 1000", f"id IN (SELECT id FROM {t} LIMIT 1000)":
        status, output = kiln("sql", bulk, f"DELETE FROM {t} WHERE {where}")
        assert status == 0, output
    expect(kiln("sql", bulk, f"SELECT count(*) FROM {t}")[1], "28000")
    client.change("KILN.DB", "DROP", "bulk")
    unfill()


def a_statement_stops_at_the_reserve():
    """The limit on a transaction's log, or on a slow machine the time limit, may come first."""
    insert = f"{ENDLESS} INSERT INTO t SELECT zeroblob(4000) FROM n"
    causes = FULL, "too large for the remaining disk space", "time limit"
    for name in "session", "batch":
        client.change("KILN.DB", "CREATE", name)
        soon(lambda: "changes" in str(client.ask("KILN.SQL", name, "CREATE TABLE t(b BLOB)")))
        leave_free(DISK_MIB // 2 + 10)
        reply = (client.session("WRITE", name, insert) if name == "session"
                 else client.ask("KILN.SQL", name, insert))
        assert any(cause in str(reply) for cause in causes), reply
        assert free_mib() > DISK_MIB // 8
        client.change("KILN.DB", "DROP", name)
        unfill()


def take_the_reserve():
    with open("disk/more", "w") as more:
        os.posix_fallocate(more.fileno(), 0, (free_mib() - 100) << 20)


def a_running_statement_learns_of_a_full_disk():
    """A batch may reach its time limit first on a slow machine, and is then tried again."""
    insert = f"{ENDLESS} INSERT INTO slow SELECT count(*) FROM n"
    expect(client.ask("KILN.SQL", "shop", "CREATE TABLE slow(a INTEGER)"), "changes")
    leave_free(DISK_MIB // 2 + 40)

    def stops(*command):
        soon(lambda: client.ask("KILN.TXN", "shop", *PUT) == ["OK"])
        writer = Client(node).send(*command)
        soon(lambda: all(node.is_busy() or time.sleep(0.01) for _ in range(20)))
        take_the_reserve()
        while isinstance(reply := writer.read(), list) and reply == [-1, *reply[1:2]]:
            writer.send("KILN.SHELL", "MORE")
        writer.close()
        os.remove("disk/more")
        assert FULL in str(reply) or "time limit" in str(reply), reply
        return FULL in str(reply)

    assert any(stops("KILN.SQL", "shop", insert) for _ in range(5))
    assert stops("KILN.SESSION", "shop", "WRITE", 0, 0, 50000, insert, "")
    unfill()


def a_background_build_waits_for_space():
    def state():
        return str(client.ask("KILN.TXN", "shop", "SCHEMA"))

    soon(lambda: client.ask("KILN.TXN", "shop", *PUT) == ["OK"])
    expect(client.ask("KILN.SQL", "shop", "CREATE TABLE big(n INTEGER);"
                      " INSERT INTO big VALUES (1), (2)"), "changes")
    holder = Client(node)
    assert holder.begins("WRITE", "shop")
    expect(holder.session_batch("WRITE", "shop", "BUILDINDEX", "big", "by_n", "n"), "[['OK']]")
    leave_free(100)
    soon(lambda: client.ask("SET", "k", "v").startswith("-OOM"))
    expect(holder.session("WRITE", "shop", "COMMIT"), "b'status', 0")
    time.sleep(1)
    expect(state(), "b'building'")
    unfill()
    soon(lambda: "b'building'" not in state())
    expect(state(), "b'ready'")


subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "none", "disk"], check=True)
os.environ.update(TMPDIR=os.path.abspath("disk"))
node = Node("disk/node", "--new", "--log-max", "16m")
os.environ["TMPDIR"] = os.getcwd()
client, url = Client(node), f"kiln://{node.address}/shop"
client.change("KILN.DB", "CREATE", "shop")
client.change("KILN.DB", "CREATE", "parts", "PARTITIONS", 1, "COPIES", 1)
expect(client.ask("KILN.TXN", "shop", "KEYPUT", "c", "k1", "v", "KEYPUT", "c", "k2", "v"), "OK")
expect(client.ask("KILN.SQL", "shop", f"""
    CREATE TABLE t(a INTEGER, b INTEGER); INSERT INTO t VALUES (1, 1), (2, 2);
    CREATE TABLE wide(text TEXT);
    {ENDLESS} INSERT INTO wide SELECT i || hex(zeroblob(25000)) FROM n LIMIT 800"""), "changes")
run([temporary_files_leave_the_reserve, additions_are_refused_and_deletes_work,
     a_large_delete_on_partitions_says_how_to_proceed, a_statement_stops_at_the_reserve,
     a_running_statement_learns_of_a_full_disk, a_background_build_waits_for_space])
node.stop()
