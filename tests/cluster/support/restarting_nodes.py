# SPDX-License-Identifier: Apache-2.0
"""kilnd processes that keep their addresses and may restart with other options."""
import atexit
import json
import os
import subprocess
import time

from lost_hosts import FROZEN, lose, reap
from ports import free_port
from served_nodes import BIN, CLOSED, Client, soon

PASSING = ("-NOTLEADER", "-TRYAGAIN", "-CLUSTERDOWN", "-UNKNOWN", "-STALEMAP", "-MOVED", CLOSED)
ENVIRONMENT = dict(os.environ)  # of the nodes and of the kiln command


def kiln(*words, text="", status=0):
    """Returns what it has printed."""
    done = subprocess.run([BIN + "/kiln", *map(str, words)], input=text, capture_output=True,
                          text=True, timeout=120, env=ENVIRONMENT)
    assert done.returncode == status, (done.returncode, done.stderr, str(words)[:500])
    return done.stdout + done.stderr


class Node:
    """The election timeout is long, so that a busy machine deposes no leader."""

    host, tls, program = "127.0.0.1", None, BIN + "/kilnd"

    def __init__(self, directory, *options, new=False):
        self.directory, self.options, self.process = directory, options, None
        for _ in range(5):  # another process may take a port first
            self.port, self.peer_port = free_port(), free_port()
            self.address = f"{self.host}:{self.port}"
            if self.attempt(*["--new"] * new) is None:
                return
        raise AssertionError(self.log())

    def attempt(self, *more):
        """Returns None if it runs, and else its exit status."""
        if self.process in FROZEN:
            reap(self.process)
        with open(self.directory.replace("/", "-") + ".log", "wb") as log:
            self.process = subprocess.Popen(
                [self.program, "--dir", self.directory, "--listen", self.address,
                 "--peer-listen", f"{self.host}:{self.peer_port}", "--election", "1s", "--cache",
                 "16m", *self.options, *more], stderr=log, env=ENVIRONMENT)
        atexit.register(self.process.kill)
        soon(lambda: self.process.poll() is not None or "ready to accept" in self.log())
        return self.process.poll()

    def start(self, *options):
        self.options = options or self.options
        assert self.attempt() is None, self.log()

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log()

    def kill(self):
        reap(self.process)

    def lose(self):
        lose(self.process)

    def runs(self):
        return self.process not in FROZEN and self.process.poll() is None

    def log(self):
        with open(self.directory.replace("/", "-") + ".log") as log:
            return log.read()

    def ask(self, *words):
        client = Client(self)
        reply = client.ask(*words)
        client.close()
        return reply

    def info(self, name):
        return int(self.ask("INFO", "everything").decode().split(name + ":")[1].split()[0])


class Cluster:
    def __init__(self, first):
        self.nodes = [first]

    def addresses(self):
        return ",".join(node.address for node in self.nodes if node.runs())

    def url(self, name=""):
        return f"kiln://{self.addresses()}/{name}".rstrip("/")

    def manage(self, verb, *words, **more):
        return kiln("cluster", *verb.split(), self.addresses(), *words, **more)

    def add(self, node):
        self.manage("add", node.address)
        self.nodes.append(node)

    def ask(self, *words):
        """Try the nodes in turn.  The command must be safe to repeat."""
        for attempt in range(6000):
            node = self.nodes[attempt % len(self.nodes)]
            if node.runs() and not str(reply := node.ask(*words)).startswith(PASSING):
                return reply
            time.sleep(0.01)
        raise AssertionError((words, reply))

    def sql(self, name, statement):
        """The values of the only row."""
        return list(json.loads(kiln("sql", self.url(name), "--json", statement)).values())

    def settle(self):
        soon(lambda: subprocess.run([BIN + "/kiln", "cluster", "status", self.addresses()],
                                    capture_output=True, env=ENVIRONMENT).returncode == 0)

    def stop(self):
        for node in self.nodes:
            if node.runs():
                node.stop()
