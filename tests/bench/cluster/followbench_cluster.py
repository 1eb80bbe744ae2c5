# SPDX-License-Identifier: Apache-2.0
"""What `kiln backup --follow` costs the writers of a replicated database, and what a loss of all
hosts costs the backup.  Three nodes, the writers and the backup's folder share this machine.

usage: followbench_cluster.py BIN_DIR EMPTY_DIR
"""
import atexit
import datetime
import json
import os
import random
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)) + "/../../cluster/support")
sys.argv[1] = os.path.abspath(sys.argv[1])
from restarting_nodes import Cluster, Node, kiln  # noqa: E402
from served_nodes import BIN, soon  # noqa: E402

ROUNDS, SECONDS, WRITERS = 3, 2, 16


def spawn(*words):
    process = subprocess.Popen([str(word) for word in words], stdout=subprocess.DEVNULL)
    atexit.register(process.kill)
    return process


def rate(leader):
    """Transactions a second.  The node commits several together, so its sequence is no measure."""
    begun, first = time.monotonic(), leader.info("total_commands_processed")
    time.sleep(SECONDS)
    return (leader.info("total_commands_processed") - first) / (time.monotonic() - begun)


def is_current(node):
    lag_ms = json.loads(node.ask("KILN.DB", "STATUS", "shop"))["databases"][0].get("backup_lag_ms")
    return lag_ms is not None and lag_ms < 1500


def follow(cluster, leader, prefix):
    follower = spawn(BIN + "/kiln", "backup", cluster.url("shop"), prefix, "--follow")
    soon(lambda: is_current(leader))
    return follower


def measure(name):
    """Returns the rates without and with the backup, and the seconds that a restore lacks."""
    cluster = Cluster(Node(name + "a", new=True))
    for suffix in "bc":
        cluster.add(Node(name + suffix))
    cluster.manage("create", "shop")
    cluster.ask("KILN.TXN", "shop", "TOKEN")
    leader = next(node for node in cluster.nodes
                  if isinstance(node.ask("KILN.BACKUP", "LOG", "shop"), list))
    load = spawn("redis-benchmark", "-p", leader.port, "-c", WRITERS, "-n", 10 ** 9, "-r", 10000,
                 "-q", "KILN.TXN", "shop", "KEYPUT", "c", "__rand_int__", "v" * 100)
    time.sleep(1)
    alone = rate(leader)
    follower = follow(cluster, leader, name)
    followed = (rate(leader) + rate(leader)) / 2
    follower.terminate()
    follower.wait()
    alone = (alone + rate(leader)) / 2  # before and after, which cancels a drift
    follower = follow(cluster, leader, name)
    time.sleep(1 + random.random())
    lost = time.time()
    for process in [follower, load] + [node.process for node in cluster.nodes]:
        process.kill()
    last = json.loads(kiln("restore", name + ".db", name, "--json"))["time"]
    return alone, followed, lost - datetime.datetime.fromisoformat(last).timestamp()


os.chdir(sys.argv[2])
results = [measure(f"round{n}") for n in range(ROUNDS)]
alone, followed, _ = min(results, key=lambda result: result[1] / result[0])
print(f"replicated {followed:.0f}/s alone {alone:.0f}/s {followed / alone:.2f} "
      f"loss {max(result[2] for result in results):.2f} s")
