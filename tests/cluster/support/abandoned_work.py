# SPDX-License-Identifier: Apache-2.0
"""What a client leaves on a node when it dies, or stays silent.  Preloads let the time pass."""
import contextlib
import glob
import os
import pathlib
import select
import socket
import struct
import subprocess
import sys
import threading
import time
from unittest import mock

import kiln.dbapi
from served_nodes import Client, Node, expect, run, soon

ROWS, BYTES = (100_000, 60_000_000) if os.environ.get("KILN_TEST_LONG") else (3000, 9_000_000)
WRITER = """
import sys, kiln.dbapi
db = kiln.dbapi.connect(sys.argv[1], timeout=120)
db.execute("WITH c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT ?1) INSERT INTO t "
           "SELECT i, i, zeroblob(?2 / ?1) FROM c", [int(word) for word in sys.argv[2:]])
db.commit()
"""


@contextlib.contextmanager
def fault(name):
    pathlib.Path(name).touch()
    yield
    os.remove(name)


class Relay:
    """It forwards to the node, until a client sends `word`.  Then it sets `reached`, and drops what
    that connection sends."""

    def __init__(self):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.word, self.reached = None, threading.Event()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near = self.listener.accept()[0]
            threading.Thread(target=self.serve, args=[near], daemon=True).start()

    def serve(self, near):
        with near, socket.create_connection((node.host, node.port)) as far:
            tail, is_cut = b"", False
            with contextlib.suppress(OSError):
                while True:
                    ready = select.select([near, far], [], [])[0][0]
                    if not (data := ready.recv(1 << 20)):
                        return
                    if ready is near and self.word:
                        is_cut |= b"\r\n%s\r\n" % self.word in tail + data
                        tail = data[-16:]
                    if is_cut:
                        self.reached.set()
                    else:
                        (far if ready is near else near).sendall(data)


def a_killed_writer_leaves_no_lock_and_all_or_no_rows():
    client.change("KILN.DB", "CREATE", "bulk", "PARTITIONS", 2, "COPIES", 1)
    url = f"kiln://{relay.address}/bulk"
    for word in b"STAGE", b"STAGED", b"CLAIM", b"DECIDE", b"FINISH", b"UNSTAGE":
        with kiln.connect(url, timeout=120) as other:
            other.sql("DROP TABLE IF EXISTS t")
            other.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, email TEXT UNIQUE, pad)")
            relay.reached.clear()
            relay.word = word
            command = [sys.executable, "-B", "-c", WRITER, url, str(ROWS), str(BYTES)]
            with subprocess.Popen(command) as writer:
                soon(lambda: relay.reached.is_set() or writer.poll() is not None, 120)
                writer.kill()
            assert relay.reached.is_set(), word
            relay.word, start = None, time.monotonic()
            other.sql("REPLACE INTO t VALUES (1, 1, 0), (2, 2, 0), (3, 3, 0), (4, 4, 0)")
            print(f"  before {word.decode()}: a write after {time.monotonic() - start:.1f} s")
            count = next(other.sql("SELECT count(*) FROM t"))[0]
            assert count == (ROWS if word in (b"FINISH", b"UNSTAGE") else 4), (word, count)


def an_abandoned_stage_goes_by_itself():
    name = "sixteen_letters_"
    stage = b"".join(struct.pack("<I", len(word)) + word for word in (b"SQLGUARD", b"", b""))

    for count in 1, 2:
        client.change("KILN.DB", "CREATE", f"staged{count}", "PARTITIONS", count, "COPIES", 1)
        partition = f"staged{count}.0"

        def is_there():
            reply = client.ask("KILN.TXN", partition, "STAGED", name, "-", len(stage))
            return "no longer has the uploaded operations" not in str(reply)

        soon(lambda: not is_there())
        time.sleep(1)  # past the look with which the leader's term begins
        assert client.ask("KILN.TXN", partition, "STAGE", name, len(stage), stage) == ["OK"]
        time.sleep(1)
        assert is_there()
        with fault("clock-ahead"):
            soon(lambda: not is_there())


def session_threads():
    count = 0
    for path in glob.glob(f"/proc/{node.process.pid}/task/*/comm"):
        with contextlib.suppress(OSError):
            count += pathlib.Path(path).read_text() == "kilnd-shell\n"
    return count


def an_idle_transaction_is_ended():
    client.change("KILN.DB", "CREATE", "shop")
    soon(lambda: "changes" in str(client.ask("KILN.SQL", "shop", "CREATE TABLE t(n INTEGER)")))
    for mode, text in ("READ", "SELECT * FROM t"), ("BEGIN", "INSERT INTO t VALUES (1)"):
        def ask(text):
            return idler.ask("KILN.SESSION", "shop", mode, 0, 0, 50000, text, "")

        idler = Client(node)
        expect(ask("BEGIN"), "b'in_transaction', 1")
        assert session_threads() == 1
        with fault("waits-short"):
            expect(ask(text), "b'status', 0")
            soon(lambda: session_threads() == 0)
        expect(ask("COMMIT"), "the node has waited 60 seconds for the client")
    expect(client.ask("KILN.SQL", "shop", "SELECT count(*) FROM t"), "[[0]]")


relay = Relay()
preloads = [os.environ.get("LD_PRELOAD", ""), *map(os.path.abspath, glob.glob("*.so"))]
with mock.patch.dict(os.environ, LD_PRELOAD=" ".join(preloads)):
    node = Node("node", "--new", "--announce", relay.address, "--cache", "128m")
client = Client(node)
run([a_killed_writer_leaves_no_lock_and_all_or_no_rows, an_abandoned_stage_goes_by_itself,
     an_idle_transaction_is_ended])
node.stop()
