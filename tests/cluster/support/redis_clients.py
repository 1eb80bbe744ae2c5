# SPDX-License-Identifier: Apache-2.0
"""redis_clients.py KILND [CASE...] -- the cases of tests/cluster/test_server_clients.sh.

KILN_VALUE_MB sets the size of the large value (100; at most 512).
"""
import hashlib
import os
import random
import re
import resource
import signal
import socket
import subprocess
import sys
import time
import traceback

import redis
from redis.cluster import RedisCluster

PATIENCE = 60  # seconds that any condition is waited for
MB = 1 << 20


def soon(condition):
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, "a condition has not come true"
        time.sleep(0.02)


def same(got, wanted):
    assert got == wanted, f"{got!r:.300} is not {wanted!r:.300}"


def free_port():
    """One below those that the system hands out; so is the port 10,000 above it, for peers."""
    while True:
        port = random.randrange(5000, 5900)
        try:
            for each in port, port + 10000:
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", each))
            return port
        except OSError:
            pass


class Wire:
    """A connection that knows no more of the protocol than where a reply ends."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), PATIENCE)
        self.file = self.socket.makefile("rb")

    def reply(self):
        line = self.file.readline()
        kind = line[:1]
        count = int(line[1:]) if kind in (b"$", b"=", b"*", b"~", b"%") else -1
        if kind in (b"$", b"=") and count >= 0:
            return line + self.file.read(count + 2)
        return line + b"".join(self.reply() for _ in range(count * (2 if kind == b"%" else 1)))

    def ask(self, line):
        self.socket.sendall(line.encode() + b"\r\n")
        return self.reply()

    def close(self):
        self.file.close()
        self.socket.close()


class Process:
    def __init__(self, command, executable=None):
        self.port = free_port()
        self.process = subprocess.Popen(command(self.port), executable=executable,
                                        stdout=subprocess.DEVNULL)
        self.client = redis.Redis(port=self.port, socket_timeout=PATIENCE)
        started.append(self.process)

    def answers(self, *command):
        assert self.process.poll() is None, "the server has ended"
        try:
            return self.client.execute_command(*command)
        except redis.RedisError:
            return False

    def status_bytes(self, field):
        with open(f"/proc/{self.process.pid}/status") as status:
            return int(re.search(field + r":\s*(\d+)", status.read())[1]) << 10

    def run(self, program, *words):
        done = subprocess.run([program, "-p", str(self.port), *words], capture_output=True,
                              text=True, timeout=2 * PATIENCE, check=True)
        return done.stdout + done.stderr


# Each line is a connection, and each part of it a command with one reply.
CONVERSATIONS = r"""
foo;foo a b;foo "a\nb" LONG x;LONG;ping;ping a;ping a b;echo;echo "";time x;asking;role x
select 0;select 1;select x;select -1;select 99999999999;readonly;readwrite;reset;quit
auth a;auth default a;auth x a;auth a b c;hello 4;hello x;hello 3 foo;hello 3 auth a
hello 3 setname "a b";hello 3 auth x y;hello;hello 3 setname n;client getname;get a;hello 2;get a
wait 0 0;wait 1 10;wait x 0;wait 0 -1;wait 0 x;shutdown x;shutdown abort;shutdown save nosave
client;client foo;client id x;client setname;client getname;client setname a;client getname
client setname "";client getname;client no-evict on;client no-evict x;client reply x;client reply on
client kill 1.2.3.4:5;client kill id 0;client kill id x;client kill id 99999;client kill type foo
client kill a b;client kill user foo;client kill skipme x;client kill id 1 x;client kill type pubsub
client list type foo;client list id x;client list x;client list id 0;client list type master
client getredir;client tracking off;command count x;command foo;command docs foo;command info foo
command getkeys get;command getkeys get a b;command getkeys mset a b c d;command getkeys foo a
command getkeys ping a;command getkeys object encoding a;command getkeys rename a b;command list x
command getkeys watch a b;command list filterby a b;command list filterby pattern msetn?
command info get;command info echo select readwrite client|id;hello 3;command info get echo
config;config get;config set a;config set a b;config set a b c;config set databases 3;config foo
config resetstat;config get save;config get nothing;hello 3;config get maxmemory;info cluster
cluster;cluster foo;cluster keyslot;cluster keyslot a{b}c;cluster keyslot "";cluster replicas x
cluster countkeysinslot x;cluster countkeysinslot 16384;cluster getkeysinslot 20000 1;info foo
set k v;cluster countkeysinslot 7629;cluster getkeysinslot 7629 5;cluster getkeysinslot 1 -1;del k
exec;discard;multi;multi;watch a;exec;multi;foo;exec;multi;set a 1;set b 1;exec;watch a b;unwatch
multi;mset a 1 b 1;exec;multi;exec x;exec;multi;shutdown;exec;multi;get;exec;multi;discard x;exec
multi;ping;select 0;select 1;unwatch;wait 5 0;echo a;exec;multi;reset;exec;multi;client foo;exec
watch a;multi;set b x;incr b;ping;del b;exec;watch a;set a 1;multi;del a;exec;del a;multi;quit
hello 3;watch a;set a 1;multi;exec;multi;get b;del a;exec
*x
*1\r\n$x
*1\r\n+a
*1\r\n$536870913
get "a
"""
GUARDED = r"""
get a;get;foo;ping;multi;exec;hello 3;hello 3 auth default x;auth x;auth p;ping;reset;ping;quit
hello 3 auth default p setname n;client getname
*11
*1\r\n$16385
"""


def compare(theirs, ours, conversations):
    differences = []
    for conversation in conversations.strip().split("\n"):
        wires = Wire(theirs.port), Wire(ours.port)
        for line in conversation.replace("LONG", "long" * 50).split(";"):
            replies = [wire.ask(line.replace(r"\r\n", "\r\n")) for wire in wires]
            replies = [re.sub(rb"(id\r\n:|\$\d\r\n7\.0\.)\d+", b"", reply) for reply in replies]
            if replies[0] != replies[1]:
                differences.append(f"{line}\n  redis {replies[0]}\n  kilnd {replies[1]}")
        for wire in wires:
            wire.close()
    assert not differences, "\n".join(differences)


def words_are_those_of_redis(node):
    # This program of redis-tools is the server when it is called by that name.  Debian's package
    # redis-server adds only the link, and would start a service.
    theirs = Process(lambda port: ["redis-server", "--bind", "127.0.0.1", "--port", str(port),
                                   "--cluster-enabled", "yes", "--save", ""], "redis-check-rdb")
    soon(lambda: theirs.answers("PING"))
    if not theirs.client.info()["redis_version"].startswith("7.0."):
        return "\nSKIPPED the comparison with Redis: redis-server is not version 7.0"
    same(Wire(theirs.port).ask("cluster addslotsrange 0 16383"), b"+OK\r\n")
    soon(lambda: theirs.answers("DEL", "a") is not False)
    compare(theirs, node, CONVERSATIONS)

    known = theirs.client.command()
    for name, ours in node.client.command().items():
        # In Redis, OBJECT has its keys in subcommands, and READONLY lacks the argument ANY.
        if name.startswith("kiln.") or name in ("object", "readonly"):
            continue
        for field in "arity", "first_key_pos", "last_key_pos", "step_count":
            same((name, field, ours[field]), (name, field, known[name][field]))

    with open("password", "w", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
        file.write("p\n")
    guarded = start_node("guarded", "--password-file", "password")
    soon(lambda: guarded.answers("AUTH", "p"))
    theirs.client.config_set("requirepass", "p")
    compare(theirs, guarded, GUARDED)


def the_programs_of_redis_work(node):
    same(node.run("redis-cli", "-c", "set", "k", "v"), "OK\n")
    same(node.run("redis-cli", "-3", "get", "k"), "v\n")
    assert "k\n" in node.run("redis-cli", "--scan")
    assert "All 16384 slots covered" in node.run("redis-cli", "--cluster", "check",
                                                 f"127.0.0.1:{node.port}")
    report = node.run("redis-benchmark", "-q", "-n", "3200", "-P", "16", "-c", "10",
                      "-t", "ping,set,get,incr,mset")
    assert report.count("requests per second") == 6 and "WARNING" not in report, report
    same(node.client.get("counter:__rand_int__"), b"3200")
    piped = subprocess.run(["redis-cli", "-p", str(node.port), "--pipe"], capture_output=True,
                           input=b"incr n\r\n" * 5000, timeout=PATIENCE, check=True)
    assert b"errors: 0, replies: 5000" in piped.stdout, piped


def the_library_of_python_works(node):
    plain = redis.Redis(port=node.port, client_name="me", decode_responses=True)
    same(plain.client_getname(), "me")
    assert "me" in [each["name"] for each in plain.client_list()]
    same(plain.client_info()["id"], plain.client_id())
    same(plain.info()["role"], "master")

    def double(pipeline):
        number = int(pipeline.get("x") or 1)
        if number == 1:
            node.client.set("x", 21)
        pipeline.multi()
        pipeline.set("x", 2 * number)

    plain.transaction(double, "x")
    same(plain.get("x"), "42")

    # It sends all of a pipeline before it reads any reply, and these are 10 MB.
    plain.set("wide", "w" * 500)
    pipeline = plain.pipeline(transaction=False)
    for _ in range(20000):
        pipeline.get("wide")
    same(pipeline.execute(), ["w" * 500] * 20000)

    cluster = RedisCluster(host="127.0.0.1", port=node.port, read_from_replicas=True)
    cluster.mset_nonatomic({"a": 1, "b": 2})
    same(cluster.mget_nonatomic("a", "b"), [b"1", b"2"])
    same(cluster.pipeline().incr("a").incr("b").execute(), [2, 3])
    same(cluster.cluster_info()["cluster_state"], "ok")
    same(list(cluster.cluster_nodes()), [f"127.0.0.1:{node.port}"])
    same(cluster.dbsize(), len(cluster.keys()))
    for client in plain, cluster:
        client.close()


def clients_find_their_way_from_a_follower(_):
    leader, follower = start_node("first"), start_node("second", found=False)
    soon(lambda: leader.answers("SET", "a", "1") and follower.answers("PING"))
    who = dict(line.split(":", 1) for line in follower.answers("KILN.NODE").decode().split())
    soon(lambda: leader.answers("KILN.CLUSTER", "JOIN", who["uuid"], who["peer_address"],
                                who["client_address"]))
    soon(lambda: "cluster_state:ok" in follower.run("redis-cli", "cluster", "info"))
    soon(lambda: follower.run("redis-cli", "cluster", "slots").count("127.0.0.1") == 2)
    aware = Wire(follower.port)
    same(aware.ask("readwrite"), b"+OK\r\n")
    same(aware.ask("get a"), b"-MOVED 15495 127.0.0.1:%d\r\n" % leader.port)
    same(follower.run("redis-cli", "-c", "incr", "a"), "2\n")
    assert "All nodes agree" in follower.run("redis-cli", "--cluster", "check",
                                             f"127.0.0.1:{follower.port}")
    cluster = RedisCluster(host="127.0.0.1", port=follower.port)
    same((len(cluster.get_replicas()), cluster.incr("a")), (1, 3))
    cluster.close()

    writer, reader = Wire(leader.port), Wire(follower.port)
    same(reader.ask("readonly"), b"+OK\r\n")
    for n in range(100, 120):
        same(writer.ask(f"set a {n}"), b"+OK\r\n")
        same(reader.ask("kiln.after " + writer.ask("kiln.token").split()[1].decode()), b"+OK\r\n")
        same(reader.ask("get a"), b"$3\r\n%d\r\n" % n)
    same(writer.ask("wait 1 0"), b":1\r\n")


def a_large_value_is_never_whole_in_memory(_):
    node = start_node("large")
    soon(lambda: node.answers("SET", "a", "b"))
    size = int(os.environ.get("KILN_VALUE_MB", 100)) * MB
    before, wire = node.status_bytes("VmHWM"), Wire(node.port)
    sent, heard, noise = hashlib.md5(), hashlib.md5(), os.urandom(MB - 8)
    wire.socket.sendall(b"*3\r\n$3\r\nSET\r\n$1\r\nv\r\n$%d\r\n" % size)
    for n in range(size // MB):
        part = b"%8d" % n + noise
        sent.update(part)
        wire.socket.sendall(part)
    same(wire.ask(""), b"+OK\r\n")
    wire.socket.sendall(b"get v\r\n")
    same(wire.file.readline(), b"$%d\r\n" % size)
    for _ in range(size // MB):
        heard.update(wire.file.read(MB))
    same(heard.hexdigest(), sent.hexdigest())
    growth = node.status_bytes("VmHWM") - before
    assert SANITIZED or growth < 80 * MB, f"the node has grown by {growth // MB} MiB"
    return f"{size // MB} MiB have made the node {growth // MB} MiB larger"


def a_slow_reader_holds_little_and_harms_nobody(node):
    node.client.set("block", "b" * 60000)
    wire = Wire(node.port)
    wire.socket.setblocking(False)

    def is_paused():
        try:
            wire.socket.send(b"get block\r\n" * 5000)
        except BlockingIOError:
            pass
        return node.client.info("memory")["mem_clients_normal"] > 30 * MB

    soon(is_paused)
    for n in range(50):
        is_paused()
        same(node.client.incr("other"), n + 1)
    soon(lambda: is_paused() and node.client.info("clients")["paused_clients"] == 1)
    assert node.client.info("memory")["mem_clients_normal"] < 40 * MB
    wire.close()
    soon(lambda: node.client.info("memory")["mem_clients_normal"] < MB)


def ten_thousand_clients_with_half_a_command_stay(node):
    count = min(10000, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - 1000)
    before, crowd = node.status_bytes("VmRSS"), []
    for _ in range(count):
        crowd.append(socket.create_connection(("127.0.0.1", node.port), PATIENCE))
        crowd[-1].sendall(b"*3\r\n$6\r\nINCRBY\r\n$5\r\ncrowd\r\n$1")
    soon(lambda: node.client.info("clients")["connected_clients"] > count)
    same(node.client.incr("crowd"), 1)
    growth = node.status_bytes("VmRSS") - before
    assert SANITIZED or growth < 30 * MB, f"the node has grown by {growth // MB} MiB"
    for each in crowd:
        each.sendall(b"\r\n1\r\n")
        each.shutdown(socket.SHUT_WR)
    same(sorted(int(each.recv(100)[1:]) for each in crowd), list(range(2, count + 2)))
    for each in crowd:
        each.close()
    soon(lambda: node.client.info("clients")["connected_clients"] < 10)
    return f"{count} of them, {growth // count} bytes each"


def no_round_does_much_of_a_large_request(node):
    """By the loop's own processor time, of which a round that copies the request takes a fifth."""
    def loop_usec():
        with open(f"/proc/{node.process.pid}/task/{node.process.pid}/stat") as stat:
            return sum(map(int, stat.read().split()[13:15])) * 1000000 // os.sysconf("SC_CLK_TCK")

    def is_even():
        node.client.config_resetstat()
        before = loop_usec()
        same(node.client.exists(*[b"k" * 60000] * 1000), 0)
        return node.client.info("cpu")["loop_round_cpu_usec_max"] * 20 < loop_usec() - before

    soon(is_even)
    turns = node.client.info("cpu")["loop_turns"]
    transaction = node.client.pipeline().config_resetstat().info("cpu")
    same({value for name, value in transaction.execute()[1].items() if "loop" in name}, {0})
    assert turns > 100


def start_node(directory, *options, found=True):
    """The time of an election is so long that a busy machine deposes no leader."""
    options += ("--new",) if found else ()
    return Process(lambda port: [sys.argv[1], "--dir", directory, "--cache", "16m",
                                 "--election", "10s",
                                 "--listen", f"127.0.0.1:{port}", "--clients-max", "10100",
                                 "--log-level", "error", *options])


def main():
    descriptors = min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 20000)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    node, failed = start_node("node"), False
    soon(lambda: node.answers("DEL", "a") is not False)
    for case in CASES:
        if sys.argv[2:] and case.__name__ not in sys.argv[2:]:
            continue
        try:
            print(f"{case.__name__}: {case(node) or 'passed'}", flush=True)
        except Exception:
            print(f"{case.__name__}: FAILED\n{traceback.format_exc()}", flush=True)
            failed = True
    same(node.run("redis-cli", "shutdown"), "")
    same(node.process.wait(PATIENCE), 0)
    return failed


SANITIZED = bool(os.environ.get("KILN_SANITIZE"))
CASES = [words_are_those_of_redis, the_programs_of_redis_work, the_library_of_python_works,
         clients_find_their_way_from_a_follower, a_large_value_is_never_whole_in_memory,
         a_slow_reader_holds_little_and_harms_nobody,
         ten_thousand_clients_with_half_a_command_stay, no_round_does_much_of_a_large_request]
started = []
try:
    sys.exit(main())
finally:
    for process in started:
        process.kill()
        process.wait()
