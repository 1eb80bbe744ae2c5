# SPDX-License-Identifier: Apache-2.0
"""kilnd processes in network namespaces, and their faults.

The caller runs in a namespace of its own (namespace.sh), and routes between those of the nodes.
"""
import atexit
import json
import signal
import subprocess
import sys
import time

BUILD = sys.argv[1]
ZONES, ADDRESSES, HOLDERS, PROCESSES = {}, {}, {}, {}  # by node


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True, timeout=60)


def kiln(verb, *words, at=None):
    at = at or ",".join(ADDRESSES.values())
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
            ["nsenter", "--net=/proc/%d/ns/net" % HOLDERS[node].pid,
             BUILD + "/bin/kilnd", "--dir", str(node), "--listen", ADDRESSES[node], "--cache",
             "32m", "--insecure", *options],
            stderr=log)


def cluster_form(zones):
    """Start a node for each letter, which is its zone.  Returns their addresses."""
    ZONES.update(enumerate(zones, 1))
    ADDRESSES.update({node: "10.0.%d.2:7379" % node for node in ZONES})
    atexit.register(lambda: [each.kill() for each in [*PROCESSES.values(), *HOLDERS.values()]])
    network_create()
    for node, zone in ZONES.items():
        start(node, *(["--new"] if node == 1 else []))
        soon("the node starts", lambda: status(node))
        done = kiln(*(("set", 1) if node == 1 else ("add", ADDRESSES[node])), "--zone", zone,
                    at=ADDRESSES[1])
        assert done.returncode == 0, done
    return ",".join(ADDRESSES.values())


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
