# SPDX-License-Identifier: Apache-2.0
"""kilnd processes and RESP connections, for the tests of how clients share a node."""
import atexit
import glob
import socket
import subprocess
import sys
import time

from ports import free_port

BIN = sys.argv[1]
ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "
CLOSED = "(closed)"


def soon(condition, seconds=60):
    end = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.02)


def expect(got, wanted):
    assert wanted in str(got), (str(got)[:500], wanted)


class Client:
    """One connection.  An error reply is a str that begins with '-'."""

    def __init__(self, node, user=None):
        self.socket = socket.create_connection((node.host, node.port), 50)
        if node.tls:
            self.socket = node.tls.wrap_socket(self.socket, server_hostname=node.host)
        self.file = self.socket.makefile("rb")
        if user:
            expect(self.ask("AUTH", user, "secret"), "OK")

    def send(self, *words):
        parts = [w if isinstance(w, bytes) else str(w).encode() for w in words]
        body = b"".join(b"$%d\r\n%s\r\n" % (len(p), p) for p in parts)
        self.socket.sendall(b"*%d\r\n" % len(parts) + body)
        return self

    def read(self):
        try:
            line = self.file.readline().decode()
        except ConnectionResetError:
            line = ""
        if not line:
            return CLOSED
        line = line[:-2]
        assert line[:1] in tuple("*$:+-"), repr(line)
        if line[0] == "*":
            return [self.read() for _ in range(int(line[1:]))]
        if line[0] == "$":
            return None if line == "$-1" else self.file.read(int(line[1:]) + 2)[:-2]
        return int(line[1:]) if line[0] == ":" else line.lstrip("+")

    def ask(self, *words):
        return self.send(*words).read()

    def insist(self, *words):
        """Like ask, but it repeats a request that the node cannot serve yet."""
        for _ in range(3000):
            reply = self.ask(*words)
            if not str(reply).startswith(("-TRYAGAIN", "-CLUSTERDOWN")):
                break
            time.sleep(0.02)
        return reply

    def change(self, *words):
        """A change of the catalog, which must succeed."""
        reply = str(self.insist(*words))
        assert reply == "OK" or reply.isdigit(), (words, reply)

    def session(self, mode, database, text, values=b""):
        """One request of a SQL session.  Returns its result as a text, or an error."""
        reply = self.ask("KILN.SESSION", database, mode, 0, 0, 50000, text, values)
        parts = []
        while isinstance(reply, list) and reply[0] == -1:
            parts += reply[2:]
            reply = self.ask("KILN.SHELL", "MORE")
        return str(reply + parts) if isinstance(reply, list) else reply

    def begins(self, mode, database):
        """Opens a transaction.  With the mode WRITE, it takes the writer lock."""
        text = "BEGIN IMMEDIATE" if mode == "WRITE" else "BEGIN"
        is_open = "b'in_transaction', 1" in self.session(mode, database, text)
        return self.ask("PING") == "PONG" and is_open  # which also makes the connection idle

    def session_batch(self, mode, database, *words):
        """Runs operations in the open transaction.  Each word has fewer than 128 bytes."""
        kiln_bytes = 5
        values = b"".join(bytes([kiln_bytes, len(word)]) + word.encode() for word in words)
        return self.session(mode, database, "/*operations*/", values)

    def close(self):
        self.file.close()
        self.socket.close()


class Node:
    """The election timeout is long, so that a busy machine deposes no leader."""

    program = BIN + "/kilnd"

    def __init__(self, directory, *options, host="127.0.0.1", tls=None):
        self.host, self.tls = host, tls
        self.port = free_port()
        self.address = f"{host}:{self.port}"
        self.process = subprocess.Popen(
            [self.program, "--dir", directory, "--listen", self.address, "--peer-listen",
             f"127.0.0.1:{free_port()}", "--election", "2s", "--cache", "16m", *options])
        atexit.register(self.process.kill)
        soon(lambda: self.process.poll() is not None or self.listens())
        assert self.process.poll() is None, "kilnd does not start"

    def listens(self):
        try:
            return Client(self).ask("PING") != CLOSED
        except OSError:
            return False

    def is_busy(self):
        """Does a thread run a batch or a command, or wait for a processor to do so?"""
        for path in glob.glob(f"/proc/{self.process.pid}/task/*/stat"):
            try:
                with open(path) as stat:
                    if stat.read().split()[1:3] in (["(kilnd-batch)", "R"], ["(kilnd-shell)", "R"]):
                        return True
            except OSError:  # the thread has ended
                pass
        return False

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0


def kiln(*words, text=""):
    done = subprocess.run([BIN + "/kiln", *words], input=text, capture_output=True, text=True,
                          timeout=120)
    return done.returncode, done.stdout + done.stderr


def run(checks):
    for check in checks:
        if len(sys.argv) == 2 or any(part in check.__name__ for part in sys.argv[2:]):
            print(check.__name__, flush=True)
            check()
