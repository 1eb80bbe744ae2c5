# SPDX-License-Identifier: Apache-2.0
"""Three nodes of kiln, of etcd or of Redis on loopback, and their clients.  See README.md."""

import base64
import ctypes
import http.client
import json
import os
import re
import selectors
import shutil
import signal
import socket
import subprocess
import tempfile
import time

VALUE_BYTES = 128
KEYS = 100000  # of the rows that fit into any cache
WARM_UP_S = 0.5
LIBC = ctypes.CDLL(None)
PR_SET_PDEATHSIG = 1


class Failure(Exception):
    """A figure cannot be had."""


def spawn(arguments, **options):
    """A child that the system kills when this process ends, however that ends."""
    return subprocess.Popen([str(word) for word in arguments], stdin=subprocess.DEVNULL,
                            preexec_fn=lambda: LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL),
                            start_new_session=True, **options)


def run(arguments):
    child = spawn(arguments, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    output = child.communicate()[0]
    if child.returncode != 0:
        raise Failure(f"{os.path.basename(arguments[0])}: {output.strip()[-300:]}")
    return output


def until(what, condition, seconds=60):
    """The first true result of the condition.  A node that does not answer is waited for."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            result = condition()
            if result:
                return result
        except (OSError, http.client.HTTPException):
            pass
        time.sleep(0.02)
    raise Failure(f"{what}: not within {seconds} s")


def resp_request(*words):
    words = [str(word) for word in words]
    return (f"*{len(words)}\r\n" + "".join(f"${len(w)}\r\n{w}\r\n" for w in words)).encode()


class Node:
    def __init__(self, parent, number):
        self.dir = f"{parent}/node{number}"
        self.number = number
        self.process = None
        self.keepers = [socket.socket(), socket.socket()]  # as port_keep of utils/cluster/kiln_local.c
        for keeper in self.keepers:
            keeper.bind(("127.0.0.1", 0))
            keeper.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.port, self.peer_port = (keeper.getsockname()[1] for keeper in self.keepers)
        self.address = f"127.0.0.1:{self.port}"
        self.peer_address = f"127.0.0.1:{self.peer_port}"

    def start(self, arguments):
        with open(self.dir + ".txt", "ab") as output:
            self.process = spawn(arguments, stdout=output, stderr=output)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None

    def ask(self, *words):
        """A command of RESP whose reply is one line or one string."""
        with socket.create_connection(("127.0.0.1", self.port), 10) as link:
            link.sendall(resp_request(*words))
            with link.makefile("rb") as stream:
                line = stream.readline().decode()
                if not line.startswith(("+", ":", "$")):
                    raise OSError(f"{words[0]}: {line.strip() or 'no answer'}")
                return stream.read(int(line[1:])).decode() if line[0] == "$" else line[1:].strip()

    def memory(self, name):
        with open(f"/proc/{self.process.pid}/status") as status:
            return 1024 * int(re.search(name + r":\s*(\d+)", status.read())[1])


class Load:
    """clusterbench_load at work, for the time of a `with`."""

    def __init__(self, system, mode, shape, keys):
        self.path = system.dir + "/load.txt"
        with open(self.path, "wb") as output:
            self.process = spawn([system.options.build + "/tests/bench/cluster/clusterbench_load",
                                  system.leader().address, mode, *shape, keys],
                                 stdout=output, stderr=subprocess.PIPE, text=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()

    def samples(self):
        if self.process.poll():
            raise Failure(self.process.stderr.read().strip())
        with open(self.path) as lines:
            return [tuple(map(float, line.split())) for line in lines if line.endswith("\n")]

    def rate(self, begin, end):
        """Requests a second between the reports that enclose these times."""
        def enclosing():
            samples = self.samples()
            before = [sample for sample in samples if sample[0] <= begin]
            behind = [sample for sample in samples if sample[0] > end]
            return before and behind and (before[-1], behind[0])
        first, last = until("a report of the load", enclosing)
        return (last[1] - first[1]) / (last[0] - first[0])

    def steady_rate(self, seconds):
        until("the first report of the load", self.samples)
        begin = time.monotonic() + WARM_UP_S
        time.sleep(WARM_UP_S + seconds)
        return self.rate(begin, begin + seconds)


class System:
    """Three nodes that live for the time of a `with`."""

    def __init__(self, options):
        self.options = options
        self.dir = tempfile.mkdtemp(dir=options.dir)
        self.nodes = [Node(self.dir, number) for number in (1, 2, 3)]

    def __enter__(self):
        try:
            self.form()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.kill()
            for keeper in node.keepers:
                keeper.close()
        shutil.rmtree(self.dir)

    def leader(self):
        running = [node for node in self.nodes if node.process]
        return until("a leader", lambda: next(filter(self.leads, running), None))

    def gap(self, how):
        """Seconds from a signal to the leader until a write that was begun later is acknowledged.

        Every 5 ms one more write is sent, on a new connection, to the other nodes in turn.  None is
        waited for, so the figure owes nothing to a client's timeouts."""
        victim = self.leader()
        others = [node for node in self.nodes if node is not victim]
        probes = selectors.DefaultSelector()
        sent, gap = 0, None
        begin = time.monotonic()
        victim.process.send_signal(how)
        os.waitid(os.P_PID, victim.process.pid, os.WEXITED | os.WSTOPPED | os.WNOWAIT)
        while gap is None and time.monotonic() < begin + 30:
            if time.monotonic() >= begin + 0.005 * sent:
                link = socket.create_connection(("127.0.0.1", others[sent % 2].port), 10)
                link.sendall(self.PROBE)
                probes.register(link, selectors.EVENT_READ)
                sent += 1
            for key, _ in probes.select(max(0, begin + 0.005 * sent - time.monotonic())):
                if key.fileobj.recv(4096).startswith(self.PROBE_SUCCESS) and gap is None:
                    gap = time.monotonic() - begin
                probes.unregister(key.fileobj)
                key.fileobj.close()
        for key in list(probes.get_map().values()):
            key.fileobj.close()
        probes.close()
        if gap is None:
            raise Failure("no write within 30 s of the leader's end")
        victim.kill()
        self.start(victim)
        until("the restarted node is level", self.is_level)
        return gap


class RespSystem(System):
    WRITE = "set"

    def rate(self, reads, depth, seconds):
        with Load(self, "get" if reads else self.WRITE, (depth, 1), KEYS) as load:
            return load.steady_rate(seconds)

    def fill(self, keys):
        with Load(self, "fill", (8, 256), keys) as load:
            load.process.wait()
            load.samples()

    def pipelined_rate(self, seconds):
        def benchmark(requests):
            output = run(["redis-benchmark", "-p", self.leader().port, "-t", "set", "-P", 16, "-c",
                          50, "-d", VALUE_BYTES, "-r", KEYS, "-n", requests, "--csv"])
            return float(re.search(r'"SET","([0-9.]+)"', output)[1])
        return benchmark(max(8000, int(benchmark(40000) * seconds)))


class Kiln(RespSystem):
    PROBE = resp_request("SET", "probe", "x" * VALUE_BYTES)
    PROBE_SUCCESS = b"+OK"

    def program(self):
        return self.options.build + "/bin/kilnd"

    def start(self, node, *more):
        node.start([self.program(), "--dir", node.dir, "--listen", node.address,
                    "--peer-listen", node.peer_address, "--cache", self.options.cache, *more])
        until("kilnd answers", lambda: node.ask("PING"))

    def command(self, name, *arguments):
        return [self.options.build + "/bin/kiln", "cluster", name, self.leader().address,
                *arguments]

    def form(self):
        for node in self.nodes:
            self.start(node, *(["--new"] if node is self.nodes[0] else []))
        run(self.command("join", *(node.address for node in self.nodes[1:])))

    def status(self, node):
        words = node.ask("KILN.CLUSTER", "STATUS").split("\n")[0].split()[1:]
        pairs = (word.split("=") for word in words)
        return {name: int(value) if value.isdigit() else value for name, value in pairs}

    def leads(self, node):
        return self.status(node)["role"] == "leader"

    def is_level(self):
        views = [self.status(node) for node in self.nodes]
        return all(view["leader"] and view["applied"] == views[0]["last"] for view in views)


class Redis(RespSystem):
    """A master and two replicas: with a synced log, or as a Redis Cluster that keeps nothing."""
    WRITE = "set-wait"

    def __init__(self, options, durable):
        super().__init__(options)
        self.durable = durable

    def form(self):
        master = self.nodes[0]
        for node in self.nodes:
            os.mkdir(node.dir)
            mode = (["--appendonly", "yes", "--appendfsync", "always"] if self.durable else
                    ["--cluster-enabled", "yes", "--cluster-port", node.peer_port])
            node.start(["redis-server", "--bind", "127.0.0.1", "--port", node.port, "--dir",
                        node.dir, "--save", "", "--repl-diskless-sync-delay", 0,
                        "--auto-aof-rewrite-percentage", 0, *mode])
            until("redis-server answers", lambda: node.ask("PING"))
        if not self.durable:
            master.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        for node in self.nodes[1:]:
            if self.durable:
                node.ask("REPLICAOF", "127.0.0.1", master.port)
            else:
                node.ask("CLUSTER", "MEET", "127.0.0.1", master.port, master.peer_port)
                name = master.ask("CLUSTER", "MYID")
                until("a replica", lambda: node.ask("CLUSTER", "REPLICATE", name))
        until("two replicas", lambda: master.ask("INFO", "replication").count("state=online") == 2)
        until("a write", lambda: master.ask("SET", "probe", "x"))
        for node in self.nodes[1:]:
            until("a replica's log", lambda: "aof_rewrite_in_progress:0" in node.ask("INFO"))

    def leader(self):
        return self.nodes[0]


class Etcd(System):
    KEY = b"{0000000}:0000000000"
    PUT = json.dumps({"key": base64.b64encode(KEY).decode(),
                      "value": base64.b64encode(b"x" * VALUE_BYTES).decode()})
    PROBE = (f"POST /v3/kv/put HTTP/1.1\r\nHost: etcd\r\nContent-Length: {len(PUT)}\r\n\r\n{PUT}"
             .encode())
    PROBE_SUCCESS = b"HTTP/1.1 200"

    def __init__(self, options, *timing):
        super().__init__(options)
        self.timing = timing

    def start(self, node):
        members = ",".join(f"n{n.number}=http://{n.peer_address}" for n in self.nodes)
        client, peer = "http://" + node.address, "http://" + node.peer_address
        node.start(["etcd", "--name", f"n{node.number}", "--data-dir", node.dir,
                    "--listen-client-urls", client, "--advertise-client-urls", client,
                    "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                    "--initial-cluster", members, "--quota-backend-bytes", 8 << 30, *self.timing])

    def form(self):
        for node in self.nodes:
            self.start(node)
        until("etcd takes a write", lambda: self.http(self.leader(), "/v3/kv/put", self.PUT))
        until("etcd is level", self.is_level)

    def http(self, node, path, body=None):
        link = http.client.HTTPConnection("127.0.0.1", node.port, timeout=5)
        try:
            link.request("POST" if body else "GET", path, body)
            response = link.getresponse()
            if response.status != 200:
                raise OSError(f"etcd: {path}: status {response.status}")
            return response.read().decode()
        finally:
            link.close()

    def status(self, node):
        return json.loads(self.http(node, "/v3/maintenance/status", "{}"))

    def leads(self, node):
        status = self.status(node)
        return status.get("leader") == status["header"]["member_id"]

    def is_level(self):
        views = [self.status(node) for node in self.nodes]
        return all("leader" in view and view.get("raftAppliedIndex") == views[0]["raftIndex"]
                   for view in views)

    def handled(self, node, method):
        """How many calls have succeeded, and how many have not."""
        pattern = r'grpc_server_handled_total\{grpc_code="(\w+)",grpc_method="%s".* (\S+)' % method
        counts = {code: float(n) for code, n in re.findall(pattern, self.http(node, "/metrics"))}
        return counts.pop("OK"), sum(counts.values())

    def h2load(self, method, connections, streams, seconds):
        """gRPC answers a failure with status 200 too, so etcd's own count must bear h2load out."""
        message = b"\x0a" + bytes([len(self.KEY)]) + self.KEY  # field 1, the key
        if method == "Put":  # field 2, the value; its size is a varint of two bytes
            message += bytes([0x12, VALUE_BYTES & 127 | 128, VALUE_BYTES >> 7]) + b"x" * VALUE_BYTES
        with open(self.dir + "/body", "wb") as body:
            body.write(b"\0" + len(message).to_bytes(4, "big") + message)
        node = self.leader()
        before = self.handled(node, method)
        output = run(["h2load", "-c", connections, "-m", streams, "-d", self.dir + "/body", "-D",
                      f"{int(seconds * 1000)}ms", "--warm-up-time",
                      f"{int(WARM_UP_S * 1000)}ms", "-H", "content-type: application/grpc", "-H",
                      "te: trailers", f"http://{node.address}/etcdserverpb.KV/{method}"])
        counted = int(re.search(r"(\d+) succeeded", output)[1])
        good, bad = (now - then for now, then in zip(self.handled(node, method), before))
        if not 0 < counted <= good or bad > 2 * connections * streams:  # the last ones are cut off
            raise Failure(f"h2load counts {counted}, etcd {good:.0f} good and {bad:.0f} bad calls")
        return counted / seconds

    def rate(self, reads, depth, seconds):
        """The better of `depth` connections, and one connection with so many streams."""
        shapes = {(depth, 1), (1, depth)}
        return max(self.h2load("Range" if reads else "Put", *shape, seconds) for shape in shapes)
