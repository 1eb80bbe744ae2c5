# SPDX-License-Identifier: Apache-2.0
"""The cases of test_examples_notes.sh."""
import contextlib
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

PATIENCE = 120  # seconds
TEXTS = ["12", "", "null", "'; DROP TABLE notes; --", "<script>alert(1)</script>", '{"$id": 7}',
         "2024-05-01T00:00:00Z", "Café 東京 🙂", "a\0b", 'line\n"two"\\']


def until(attempt, what):
    deadline = time.monotonic() + PATIENCE
    while not (result := attempt()):
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.02)
    return result


class Server:
    """gunicorn on a port of loopback.  Requests queue in the socket until a worker accepts them."""

    def __init__(self, arguments, **variables):
        self.workers = set()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.port = listener.getsockname()[1]
            self.process = subprocess.Popen(
                [sys.executable, "-m", "gunicorn", "--bind", f"fd://{listener.fileno()}",
                 "--log-level", "warning", "--timeout", str(PATIENCE), *arguments, "notes"],
                env=os.environ | variables, pass_fds=[listener.fileno()], process_group=0)

    def kill(self):
        if self.process.returncode is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def ask(self, method, path, body=None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port,
                                                           timeout=PATIENCE)) as connection:
            connection.request(method, path, body)
            reply = connection.getresponse()
            assert reply.headers["Content-Type"] == "application/json", reply.read()
            self.workers.add(int(reply.headers["X-Worker"]))
            return reply.status, json.load(reply)

    def add(self, text):
        return self.ask("POST", "/notes", json.dumps({"text": text}))

    def notes(self, query=""):
        found = {}
        while True:
            place = f"skip={len(found)}" if query else f"after={max(found, default=0)}"
            status, page = self.ask("GET", f"/notes?{place}&q={quote(query)}")
            assert status == 200, page
            if not page:
                return found
            found |= {note["id"]: note["text"] for note in page}


def kiln(*arguments):
    return subprocess.run(["kiln", *arguments], check=True, stdout=subprocess.PIPE, text=True,
                          timeout=PATIENCE).stdout


class Case(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory(dir="."))))
        self.acknowledged = {}

    def start(self, *arguments, **variables):
        server = Server(arguments, **variables)
        self.addCleanup(server.kill)
        return server

    def write_and_read(self, servers, name, count, may_fail=False):
        """One client.  It reads each of its notes back through the next server."""
        for i in range(count):
            writer, reader = servers[i % len(servers)], servers[(i + 1) % len(servers)]
            try:
                status, note = writer.add(f"note {name}x{i}")
                if may_fail and status == 503:
                    continue
                self.assertEqual(status, 201, note)
                self.acknowledged[note["id"]] = note["text"]
                for path, expected in ((f"/notes/{note['id']}", note),
                                       (f"/notes?q={name}x{i}", [note])):
                    status, result = reader.ask("GET", path)
                    if not (may_fail and status == 503):
                        self.assertEqual((status, result), (200, expected))
            except (ConnectionError, http.client.IncompleteRead):
                if not may_fail:
                    raise

    def clients(self, servers, name, count, meanwhile=None):
        before = len(self.acknowledged)
        with ThreadPoolExecutor(6) as pool:
            runs = [pool.submit(self.write_and_read, servers, f"{name}{i}", count, bool(meanwhile))
                    for i in range(6)]
            if meanwhile:
                until(lambda: len(self.acknowledged) > before + 6, "the first notes")
                meanwhile()
            for run in runs:
                run.result()
        if not meanwhile:
            self.assertEqual(len(self.acknowledged), before + 6 * count)

    def check_nothing_is_lost(self, server):
        notes = server.notes()
        self.assertLessEqual(self.acknowledged.items(), notes.items())
        self.assertEqual(len(set(notes.values())), len(notes))
        self.assertEqual(server.notes("note"), notes)

    def check_the_interface(self, writer, reader):
        for text in TEXTS:
            status, note = writer.add(text)
            self.assertEqual((status, note["text"]), (201, text))
            path = f"/notes/{note['id']}"
            self.assertEqual(reader.ask("GET", path), (200, note))
            self.assertEqual(reader.notes(text), {note["id"]: text})
            self.assertEqual(reader.ask("DELETE", path), (200, note))
            self.assertEqual([writer.ask(method, path)[0] for method in ("GET", "DELETE")],
                             [404, 404])
        for status, *request in (
                (400, "POST", "/notes", "{"), (400, "POST", "/notes", '{"text": 12}'),
                (400, "POST", "/notes", '{"text": "\\ud800"}'), (400, "POST", "/notes", "[" * 9999),
                (413, "POST", "/notes", " " * 65537), (400, "GET", "/notes?after=-1"),
                (404, "GET", "/notes/0"), (404, "GET", "/notes/" + "9" * 30), (404, "GET", "/"),
                (405, "PUT", "/notes/1")):
            self.assertEqual(writer.ask(*request)[0], status, request[:2])
        self.assertEqual(reader.notes(), {})


def is_the_owner(pid):
    """Only the owner has the log open for writing."""
    with contextlib.suppress(FileNotFoundError):
        for descriptor in os.listdir(f"/proc/{pid}/fd"):
            with contextlib.suppress(FileNotFoundError):
                link = f"/proc/{pid}/fd/{descriptor}"
                if os.readlink(link).endswith(".rfl") and os.lstat(link).st_mode & 0o200:
                    return True
    return False


class Directory(Case):
    def test_four_workers_share_it(self):
        server = self.start("--workers", "4")
        with ThreadPoolExecutor(8) as pool:
            until(lambda: list(pool.map(server.notes, [""] * 8)) and len(server.workers) == 4,
                  "a reply from each worker")
        self.check_the_interface(server, server)
        self.clients([server], "calm", 20)

        kiln("sql", "notes.db", "INSERT INTO notes(text) VALUES ('note from the shell')")
        self.assertEqual(list(server.notes("shell").values()), ["note from the shell"])
        kiln("sql", "notes.db", "INSERT INTO notes(text) VALUES ('shell')")
        self.assertEqual(list(server.notes("shell").values()), ["shell", "note from the shell"])
        kiln("sql", "notes.db", "DELETE FROM notes WHERE text = 'shell'")
        counted = kiln("sql", "notes.db", "SELECT count(*) AS n FROM notes")
        self.assertEqual(json.loads(counted), {"n": 121})

        def kill_the_owner():
            owner, = until(lambda: list(filter(is_the_owner, set(server.workers))),
                           "an owner")
            server.workers.discard(owner)
            os.kill(owner, signal.SIGKILL)

        for turn in "ab":
            self.clients([server], f"kill{turn}", 10, kill_the_owner)
            self.clients([server], f"after{turn}", 3)
        self.check_nothing_is_lost(server)

        server.process.terminate()
        self.assertEqual(server.process.wait(PATIENCE), 0)
        kiln("check", "notes.db")
        self.check_nothing_is_lost(self.start())


class Replicas(Case):
    def test_three_hosts_read_and_write(self):
        ports = os.environ["KILN_SRC"] + "/tests/cluster/support/ports.py"
        nodes = [f"127.0.0.1:{int(subprocess.check_output([sys.executable, ports]))}"
                 for _ in range(3)]

        def start(i):
            return self.start("--threads", "8", NOTES_DIR=f"node{i}", NOTES_NODE=nodes[i],
                              NOTES_FOUND=" ".join(nodes[1:]) if i == 0 else "")

        def serves(server):
            until(lambda: server.ask("GET", "/notes")[0] == 200, "a reply")

        servers = [start(i) for i in range(3)]
        for server in servers:
            serves(server)
        self.check_the_interface(servers[1], servers[2])
        # A busy machine may cause an election at any time, so requests may fail from here on.
        self.clients(servers, "calm", 9, lambda: None)
        for i in range(3):  # one of them is the leader when it is killed
            others = servers[:i] + servers[i + 1:]
            self.clients(others, f"kill{i}x", 6, servers[i].kill)
            for server in others:
                until(lambda: server.add(f"note {time.monotonic_ns()}")[0] == 201, "a write")
            servers[i] = start(i)
            serves(servers[i])
        for server in servers:
            self.check_nothing_is_lost(server)


if __name__ == "__main__":
    unittest.main()
