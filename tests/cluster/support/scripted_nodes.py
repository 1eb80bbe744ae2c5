# SPDX-License-Identifier: Apache-2.0
"""Two fronts pass commands to one real node, except where a case scripts the reply."""
import socket
import socketserver
import subprocess
import threading
import time

from hosted_databases import BIN, NODES, expect, start

DIE = b""  # run the command, and close the connection instead of replying
SLOW = b"-TRYAGAIN after two seconds\r\n"
MUTE = b"-ERR too late\r\n"  # it is sent once the client has closed the connection
SCRIPT: dict[bytes, list[bytes]] = {}  # the next replies to the commands that contain the key
SEEN: list[tuple[str, bytes]] = []


def message_read(stream):
    line = stream.readline()
    if line[:1] in (b"$", b"=") and line[1:2] != b"-":
        return line + stream.read(int(line[1:]) + 2)
    count = int(line[1:]) * (2 if line[:1] == b"%" else 1) if line[:1] in (b"*", b"%") else 0
    return line + b"".join(message_read(stream) for _ in range(count))


class Front(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self):
        with socket.create_connection(("127.0.0.1", REAL[10:])) as far, far.makefile("rb") as back:
            try:
                while (request := message_read(self.rfile)) and self.serve(request, far, back):
                    pass
            except ConnectionError:
                pass

    def serve(self, request, far, back):
        words = b" ".join(request.split(b"\r\n")[2::2])
        SEEN.append(("127.0.0.1:%d" % self.server.server_address[1], words))
        reply = next((left.pop(0) for key, left in SCRIPT.items() if key in words and left), None)
        if not reply:
            far.sendall(request)
            real = message_read(back)
            reply = real if reply is None else reply
        time.sleep(2 if reply is SLOW else 0)
        if reply is MUTE:
            self.rfile.read()
        self.wfile.write(reply)
        return reply


class Refuser(socketserver.StreamRequestHandler):
    def handle(self):
        self.rfile.readline()
        self.wfile.write(b"-ERR this port requires TLS\r\n")


class Late(Front):
    """It serves a connection after a silence, but within the time that a client allows a node."""
    seconds = 1.8

    def handle(self):
        time.sleep(self.seconds)
        super().handle()


def front(handler=Front):
    server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return "127.0.0.1:%d" % server.server_address[1]


def kiln(status, key, replies, *words, stdin=""):
    """Returns the output, and the fronts that have received a command with the key."""
    SEEN.clear()
    SCRIPT.clear()
    SCRIPT[key] = list(replies)
    done = subprocess.run([BIN + "/kiln", *words], input=stdin, capture_output=True, text=True,
                          timeout=120)
    assert done.returncode == status, (words, done.returncode, done.stdout, done.stderr)
    return done.stdout + done.stderr, [address for address, words in SEEN if key in words]


def check_leader_commands():
    redirect = b"-NOTLEADER %s\r\n" % OTHER.encode()
    refusals = [b"-TRYAGAIN later\r\n", redirect]
    expect(kiln(0, b"CREATE", refusals, "cluster", "create", FIRST, "a")[1], [FIRST, FIRST, OTHER])
    for lost in b"-UNKNOWN maybe\r\n", DIE:
        expect(kiln(10, b"DROP", [lost], "cluster", "drop", FIRST, "a")[1], [FIRST])
        expect(len(kiln(0, b"REBALANCE", [lost], "cluster", "rebalance", FIRST)[1]), 2)
        expect(kiln(1, b"KILN.USER", [lost], "cluster", "user", "list", FIRST)[1], [FIRST])
    # A second split would divide the half again, so the user must learn that the first may stand.
    said, sent = kiln(10, b"SPLIT", [DIE], "cluster", "split", FIRST, "a.0")
    assert "may have run" in said and sent == [FIRST], (said, sent)
    # Both fronts lead to one node, so a command whose reply is late must not go to the other.
    both = f"{FIRST},{OTHER}"
    expect(kiln(10, b"DROP", [MUTE], "cluster", "drop", both, "a", "--timeout", "3s")[1], [FIRST])
    expect(kiln(0, b"REBALANCE", [SLOW], "cluster", "rebalance", both)[1], [FIRST, FIRST])
    # Only the code of an error counts.
    expect(kiln(1, b"CREATE", [b"-STATE no TRYAGAIN\r\n"], "cluster", "create", FIRST, "a")[1],
           [FIRST])
    said, _ = kiln(5, b"CREATE", [b"-CLUSTERDOWN none\r\n"] * 9999, "cluster", "create", FIRST, "a",
                   "--timeout", "2s")
    assert "nothing was changed" in said, said
    # A node that is to join may refuse the connection, and says why.
    said, _ = kiln(1, b"JOIN", [], "cluster", "join", FIRST, front(Refuser))
    assert "requires TLS" in said, said


def check_shells():
    url = f"kiln://{FIRST}/shop"
    kiln(0, b"WRITE", [], "record", "put", url, "p", "{}", "--create")
    # A commit whose reply is lost is not repeated, and a transaction that is lost is.
    expect(len(kiln(0, b"COMMIT", [DIE], "record", "put", url, "p", "{}")[1]), 1)
    expect(len(kiln(0, b"BEGIN EXCLUSIVE", [DIE], "record", "delete", url, "p", "2")[1]), 2)
    expect(len(kiln(0, b"ADD", [DIE], "record", "put", url, "p", "{}")[1]), 2)
    expect(kiln(0, b"READ", [], "count", url, "p")[0], "2\n")
    expect(kiln(0, b"SCHEMA", [DIE], "count", url, "p")[0], "2\n")
    # A read that may have printed does not begin again.
    assert "output is incomplete" in kiln(1, b"ITEMS", [DIE], "record", "dump", url, "p")[0]
    # A large value is printed piece by piece, and a scan of keys does not fetch it.
    kiln(0, b"UPLOAD", [DIE], "put", url, "large", "k", "--file", "-", "--create",
         stdin="x" * 9_000_000)
    expect(len(kiln(0, b"KEYPIECE", [DIE], "get", url, "large", "k", "--raw")[0]), 9_000_000)
    said, _ = kiln(1, b"KEYPIECE", [None, DIE], "get", url, "large", "k")
    assert said.startswith("xxx") and "output is incomplete" in said, said[-200:]
    expect(kiln(0, b"KEYPIECE", [], "scan", url, "large", "--keys"), ("k\n", []))
    kiln(0, b"WRITE", [], "collection", "drop", url, "large")
    # A listing takes no round trip for each container.
    kiln(0, b"WRITE", [], "shell", url + "_many", "--create",
         stdin="".join(f"record put c{n} '{{\"$id\":{n}}}' --create\n" for n in range(1, 21)))
    said, sent = kiln(0, b"STAT", [], "list", url + "_many")
    assert "c17\tcontainer\tlast id 17" in said and len(sent) < 5, (said, sent)
    # An attempt that fails late is repeated, but not after the timeout.
    expect(kiln(0, b"READ", [SLOW], "count", url, "p")[0], "2\n")
    expect(kiln(1, b"READ", [SLOW], "count", url, "p", "--timeout", "1s")[0].count("TIMEOUT"), 1)
    said, sent = kiln(1, b"ADD", [DIE], "shell", url, "--keep-going",
                      stdin="begin\nrecord put p {}\nrecord put p {}\ncommit\n")
    expect((said.count("transaction is lost"), len(sent)), (3, 1))
    # The map says whether a database is partitioned, and a message does not.
    said, _ = kiln(1, b"READ", [b"-INVALID database shop is partitioned\r\n"], "count", url, "p")
    assert "database shop is partitioned" in said, said
    # The shell's connection outlives its database.
    with subprocess.Popen([BIN + "/kiln", "shell", f"kiln://{FIRST}/moved", "--create"], text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as shell:
        print("put c k old --create\nget c k", file=shell.stdin, flush=True)
        expect(shell.stdout.readline(), "old\n")
        kiln(0, b"DROP", [], "cluster", "drop", FIRST, "moved")
        kiln(0, b"CREATE", [], "cluster", "create", FIRST, "moved", "--partitions", "2", "--copies",
             "1")
        expect(shell.communicate("put c k new --create\nget c k\n", 120)[0], "new\n")


def check_streams():
    url, busy = f"kiln://{FIRST}/shop", b"-TRYAGAIN busy\r\n"
    expect(kiln(0, b"BACKUP DATABASE", [busy], "backup", f"kiln://{OTHER},{FIRST}/shop", "one")[1],
           [OTHER, FIRST])
    # A node that does not confirm its state reports its lag.  However small that is, the node must
    # serve a read that waits for a quorum.
    both, lag = f"kiln://{OTHER},{FIRST}/shop", b":1\r\n"
    expect(kiln(0, b"BACKUP DATABASE", [lag], "backup", both, "confirmed")[1], [OTHER, OTHER])
    expect(kiln(0, b"KILN.BACKUP", [lag, busy], "backup", both, "unconfirmed")[1][:3],
           [OTHER, OTHER, FIRST])
    expect(len(kiln(0, b"BEGIN", [busy], "restore", url + "2", "one")[1]), 2)
    said, sent = kiln(10, b"RESTORE END", [DIE], "restore", url + "3", "one")
    assert "may still be created" in said and len(sent) == 1, (said, sent)
    # A partition's stream starts again, but not for ever.
    url = f"kiln://{FIRST}/moved"
    assert len(kiln(0, b"BACKUP NEXT", [DIE], "backup", url, "set")[1]) > 2
    kiln(1, b"BACKUP NEXT", [DIE] * 99, "backup", url, "never")
    assert len(SCRIPT[b"BACKUP NEXT"]) >= 99 - 2 * 5 * 4  # partitions, streams, snapshots
    # A query that loses its pins fails.
    assert "snapshot has lost" in kiln(1, b"KEYRANGE", [DIE], "scan", url, "c", "--snapshot")[0]
    expect(kiln(0, b"SNAPSHOT", [], "count", f"kiln://{FIRST}/shop", "p", "--snapshot"),
           ("2\n", []))
    kiln(0, b"RESTORE DATA", [DIE], "restore", url + "2", "set")
    expect(kiln(0, b"GET", [], "get", url + "2", "c", "k")[0].strip(), "new")


def check_silence():
    late, later = front(Late), front(Late)
    expect(kiln(0, b"MAP", [], "count", f"kiln://{late},{FIRST}/shop", "p")[1][0], FIRST)
    expect(set(kiln(0, b"READ", [], "count", f"kiln://{late},{FIRST}/shop", "p")[1]), {FIRST})
    expect(kiln(0, b"STATUS", [], "cluster", "list", f"{late},{FIRST}")[1][0], FIRST)
    expect(kiln(0, b"BACKUP DATABASE", [], "backup", f"kiln://{late},{FIRST}/shop", "two")[1],
           [FIRST])
    # Nodes that are all slow are still reached.
    Late.seconds = 0.4
    kiln(0, b"READ", [], "count", f"kiln://{late},{later}/shop", "p")
    kiln(0, b"STATUS", [], "cluster", "list", f"{late},{later}")


FIRST, OTHER = front(), front()
try:
    REAL = start("--new", "--announce", FIRST)
    check_leader_commands()
    check_shells()
    check_streams()
    check_silence()
finally:
    for process in NODES.values():
        process.kill()
