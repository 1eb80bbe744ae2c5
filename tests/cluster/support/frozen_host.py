# SPDX-License-Identifier: Apache-2.0
"""New connections while one of three hosts is frozen.  The times are printed, and not checked."""
import os
import signal
import subprocess
import time

import kiln.dbapi
from restarting_nodes import BIN, Cluster, Node, soon
from restarting_nodes import kiln as command


def timed(name, work, *words, **more):
    start = time.monotonic()
    result = work(*words, **more)
    print(f"{time.monotonic() - start:6.2f} s  {name}", flush=True)
    return result


def client_read(url):
    with kiln.connect(url, timeout=20) as client:
        assert len(list(client.sql("SELECT * FROM t"))) == 1


def session_read(url):
    db = kiln.dbapi.connect(url, 20)
    assert db.execute("SELECT * FROM t").fetchall() == [(1,)]
    db.close()


def connect_all(addresses, tag):
    print(addresses)
    for name in "shop", "parts":
        url = f"kiln://{addresses}/{name}"
        timed("kiln put, " + name, command, "put", url, "c", "k", "v", "--create")
        timed("client, " + name, client_read, url)
        timed("DB-API, " + name, session_read, url)
        timed("kiln record load, " + name, command, "record", "load", url, "r", "--create",
              text="{}\n")
        timed("kiln backup, " + name, command, "backup", url, name + tag)
    timed("kiln cluster list", command, "cluster", "list", addresses)


def freeze(node):
    node.process.send_signal(signal.SIGSTOP)
    os.waitpid(node.process.pid, os.WUNTRACED)


def main():
    first, second, third = (Node(name, "--election", "300ms", new=name == "a") for name in "abc")
    cluster = Cluster(first)
    cluster.add(second)
    cluster.add(third)
    cluster.manage("create", "shop")
    cluster.manage("create", "parts", "--partitions", 3)
    for name in "shop", "parts":
        command("sql", cluster.url(name), "CREATE TABLE t(id INTEGER PRIMARY KEY)")
        command("sql", cluster.url(name), "INSERT INTO t VALUES (1)")
    cluster.settle()

    # No node announces these addresses, so the client looks for the leader at each of them.
    freeze(third)
    connect_all(",".join(f"localhost:{node.port}" for node in (second, third, first)), "1")
    third.process.send_signal(signal.SIGCONT)
    cluster.settle()

    freeze(first)
    connect_all(cluster.addresses(), "2")
    timed("gateway", soon, lambda: second.ask("KILN.TXN", "parts", "COUNT", "t") == [1])
    timed("gigatest", subprocess.run, [BIN + "/gigatest", "10", "--cluster", cluster.addresses()],
          check=True, timeout=120, stdout=subprocess.DEVNULL)


main()
