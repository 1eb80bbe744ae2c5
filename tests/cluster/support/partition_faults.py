# SPDX-License-Identifier: Apache-2.0
"""See long_partition_faults.sh.  This process routes between the nodes' network namespaces.

Each transaction adds a record and puts a key.  Adding is not idempotent, so a retry that took
effect twice leaves two records.
"""
import collections
import ctypes as ct
import glob
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time

BUILD = sys.argv[1]
ROUNDS = int(os.environ.get("KILN_FAULT_ROUNDS", "100"))
RANDOM = random.Random(int(os.environ.get("KILN_SEED", "1")))
ZONES = dict(enumerate("abcabca", 1))
PARTITIONS, WRITERS, IN_DOUBT = 12, 4, 23
ADDRESSES = {node: "10.0.%d.2:7379" % node for node in ZONES}
CLUSTER = ",".join(ADDRESSES.values())
HOLDERS, PROCESSES = {}, {}
LIB = ct.CDLL(BUILD + "/lib/libkiln-client.so")


class Reply(ct.Structure):
    def value(self):
        if self.type == 5:
            return [self.elements[n].value() for n in range(self.count)]
        return self.integer if self.type == 1 else ct.string_at(self.data, self.size)


Reply._fields_ = [("type", ct.c_int), ("status", ct.c_int), ("integer", ct.c_int64),
                  ("real", ct.c_double), ("data", ct.c_void_p), ("size", ct.c_size_t),
                  ("elements", ct.POINTER(Reply)), ("count", ct.c_size_t)]


class Call(ct.Structure):
    _fields_ = [("size", ct.c_size_t), ("flags", ct.c_uint32), ("timeout_ms", ct.c_uint32),
                ("partition", ct.c_uint32), ("reserved", ct.c_uint32), ("node", ct.c_char_p)]


class Error(ct.Structure):
    _fields_ = [("status", ct.c_int), ("errno", ct.c_int), ("file", ct.c_char_p),
                ("line", ct.c_int), ("text", ct.c_char_p)]


LIB.kiln_client_error.restype = ct.POINTER(Error)
CLIENT = ct.c_void_p()


def transact(*words, **options):
    """Returns the status, and the reply or the message."""
    batch, reply = ct.c_void_p(), ct.POINTER(Reply)()
    LIB.kiln_client_batch_new(ct.byref(batch))
    LIB.kiln_client_batch_words(batch, ct.c_size_t(len(words)),
                                (ct.c_char_p * len(words))(*(str(w).encode() for w in words)), None)
    call = Call(size=ct.sizeof(Call), **options)
    status = LIB.kiln_client_transact(CLIENT, batch, ct.byref(call), ct.byref(reply))
    value = reply.contents.value() if reply else LIB.kiln_client_error().contents.text
    LIB.kiln_client_reply_free(reply)
    LIB.kiln_client_batch_free(batch)
    return status, value


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True, timeout=60)


def kiln(verb, *words, at=CLUSTER):
    return subprocess.run([BUILD + "/bin/kiln", "cluster", verb, at, *map(str, words)],
                          capture_output=True, text=True, timeout=120)


def soon(what, condition, seconds=120):
    end = time.monotonic() + seconds
    while not (result := condition()):
        for node, process in PROCESSES.items():
            assert process.poll() is None, "node %d has exited" % node
        assert time.monotonic() < end, "timed out: %s\n%s" % (what, kiln("status").stdout)
        time.sleep(0.03)
    return result


def status(node):
    done = subprocess.run(["redis-cli", "-u", "redis://" + ADDRESSES[node], "KILN.DB", "STATUS"],
                          capture_output=True, text=True, timeout=60)
    return json.loads(done.stdout) if done.stdout.startswith("{") else None


def network_create():
    shell("ip link set lo up; echo 1 >/proc/sys/net/ipv4/ip_forward")
    for node in ZONES:
        HOLDERS[node] = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"],
                                         stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        HOLDERS[node].stdout.readline()
        shell(f"""ip link add name to{node} type veth peer name eth0 netns {HOLDERS[node].pid}
            ip address add 10.0.{node}.1/24 dev to{node}; ip link set to{node} up
            nsenter --net=/proc/{HOLDERS[node].pid}/ns/net sh -ec 'ip link set lo up
                ip address add 10.0.{node}.2/24 dev eth0; ip link set eth0 up
                ip route add default via 10.0.{node}.1'""")


def start(node, *options):
    with open("%d.log" % node, "ab") as log:
        PROCESSES[node] = subprocess.Popen(
            ["nsenter", "--net=/proc/%d/ns/net" % HOLDERS[node].pid, BUILD + "/bin/kilnd", "--dir",
             str(node), "--listen", ADDRESSES[node], "--cache", "32m", *options], stderr=log)


class Writer(threading.Thread):
    """Short timeouts make some outcomes unknown, and long ones make the client retry."""

    def __init__(self, first):
        super().__init__(daemon=True)
        self.next, self.running, self.outcomes = first, True, {}

    def run(self):
        while self.running:
            record = json.dumps({"n": self.next, "pad": "x" * 200})
            self.outcomes[self.next], _ = transact(
                "ADD", "ledger", record, "KEYPUT", "marks", self.next, "",
                timeout_ms=200 if self.next // WRITERS % 2 else 10000)
            self.next += WRITERS
            time.sleep(0.005)


# ---- faults: each returns the function that ends it ----

def kill(nodes):
    for node in nodes:
        PROCESSES[node].kill()
        PROCESSES.pop(node).wait()
    return lambda: [start(node) for node in nodes]


def pause(nodes):
    for node in nodes:
        PROCESSES[node].send_signal(signal.SIGSTOP)
    return lambda: [PROCESSES[node].send_signal(signal.SIGCONT) for node in nodes]


def block(routes):
    def rules(verb):
        subprocess.run(["ip", "-batch", "-"], check=True, timeout=60, text=True, input="".join(
            "rule %s from 10.0.%d.2 to 10.0.%d.2 blackhole\n" % (verb, *route) for route in routes))
    rules("add")
    return lambda: rules("del")


def isolate(nodes):
    """From the other nodes; clients still reach both sides."""
    return block([(a, b) for a in ZONES for b in ZONES if (a in nodes) != (b in nodes)])


def mute(nodes):
    """They receive, but what they send to other nodes is lost."""
    return block([(a, b) for a in nodes for b in ZONES if b not in nodes])


def moves_in_flight():
    """Returns the status and its moving partitions.  If the plan is complete, it changes it."""
    seen = status(RANDOM.choice(list(ZONES)))
    if seen is None or not seen["databases"]:
        return None
    if seen["databases"][0]["moves_left"] == 0:
        node = RANDOM.choice(seen["nodes"])
        drained = [other["id"] for other in seen["nodes"] if other["draining"]]
        if drained:
            kiln("drain", drained[0], "--cancel", "--background")
        elif RANDOM.random() < 0.7:
            kiln("drain", node["id"], "--background")
        else:
            kiln("set", node["id"], "--weight", RANDOM.choice([30, 100, 300]), "--background")
            kiln("rebalance", "--background")
    moving = [partition for partition in seen["databases"][0]["partitions"] if partition["move"]]
    return (seen, moving) if moving else None


def round_run(tally):
    seen, moving = soon("a move begins", moves_in_flight)
    partition, zone = RANDOM.choice(moving), RANDOM.choice("abc")
    whom, nodes = RANDOM.choice([
        ("source", [partition["move"]["from"]]), ("target", [partition["move"]["to"]]),
        ("partition leader", [partition["leader"] or 1]), ("cluster leader", [seen["leader"] or 1]),
        ("zone", [node for node in ZONES if ZONES[node] == zone]),
        ("any three", RANDOM.sample(list(ZONES), 3)), ("all", list(ZONES))])
    fault = kill if whom == "all" else RANDOM.choice([kill, kill, pause, isolate, mute])
    tally[fault.__name__] += 1
    tally[whom] += 1
    end = fault(nodes)
    time.sleep(RANDOM.uniform(0.2, 1.5))
    end()


def settled():
    seen = status(1)
    shop = seen and seen["databases"] and seen["databases"][0]
    return (shop and (shop["moves_left"], shop["leaderless"], shop["degraded"]) == (0, 0, 0)
            and all(not partition["move"] for partition in shop["partitions"]) and shop)


def copy_read(partition, node):
    """The numbers of one copy's records, and its keys."""
    where = {"flags": 3, "partition": partition, "node": ADDRESSES[node].encode()}
    records, first = [], 1
    while True:
        code, reply = transact("SCAN", "ledger", first, 10000, **where)
        assert code == 0, (reply, partition, node)
        records += map(json.loads, reply[0])
        if len(reply[0]) < 10000:
            break
        first = records[-1]["$id"] + 1
    code, reply = transact("KEYRANGE", "marks", "-", "+", 100000, **where)
    assert code == 0, (reply, partition, node)
    return [record["n"] for record in records], [int(pair[0]) for pair in reply[0]]


def verify(outcomes):
    stored = collections.Counter()
    for partition in soon("the cluster settles", settled)["partitions"]:
        number, planned = partition["number"], partition["planned"]
        assert sorted(ZONES[node] for node in planned) == ["a", "b", "c"], partition

        def agreed():
            copies = [copy_read(number, node) for node in planned]
            return copies.count(copies[0]) == 3 and copies[0]

        numbers, keys = soon("the copies of partition %d agree" % number, agreed)
        assert sorted(numbers) == sorted(keys), "a transaction is incomplete or duplicated"
        stored.update(numbers)
        soon("only the planned nodes have partition %d" % number, lambda: sorted(planned) == sorted(
            int(path.split("/")[0]) for path in glob.glob("*/databases/shop.%d.*" % number)))
    for n, code in outcomes.items():
        assert stored.pop(n, 0) in {0: [1], IN_DOUBT: [0, 1]}.get(code, [0]), (n, code)
    assert not stored, stored


def main():
    network_create()
    for node, zone in ZONES.items():
        start(node, *(["--new"] if node == 1 else []))
        soon("the node starts", lambda: status(node))
        done = kiln(*(("set", 1) if node == 1 else ("add", ADDRESSES[node])), "--zone", zone,
                    at=ADDRESSES[1])
        assert done.returncode == 0, done
    assert kiln("create", "shop", "--partitions", PARTITIONS).returncode == 0
    assert LIB.kiln_client_open(("kiln://%s/shop" % CLUSTER).encode(), None, ct.byref(CLIENT)) == 0
    assert transact("CONTAINER", "ledger", "FIELD", "n", "int", "FIELD", "pad", "text",
                    "PARTITIONKEY", "ledger", "n")[0] == 0
    writers, tally = [Writer(first) for first in range(WRITERS)], collections.Counter()
    for writer in writers:
        writer.start()
    for _ in range(ROUNDS):
        round_run(tally)
    for writer in writers:
        writer.running = False
    outcomes = {}
    for writer in writers:
        writer.join(120)
        outcomes.update(writer.outcomes)
    verify(outcomes)
    codes = collections.Counter(outcomes.values())
    assert codes[0] >= ROUNDS and set(codes) <= {0, 12, IN_DOUBT}, codes
    print("%d rounds: %s" % (ROUNDS, dict(sorted(tally.items()))))
    print("transactions: %d acknowledged, %d timed out without effect, %d in doubt"
          % (codes[0], codes[12], codes[IN_DOUBT]))


try:
    main()
finally:
    for each in [*PROCESSES.values(), *HOLDERS.values()]:
        each.kill()
