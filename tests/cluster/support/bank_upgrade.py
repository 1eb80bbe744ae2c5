# SPDX-License-Identifier: Apache-2.0
"""A rolling upgrade from the release in KILN_RELEASE_TREE, with a partitioned database under load.

tests/released/long_released_programs.sh runs it.  Tellers of both releases work throughout, and
none of their transactions may time out or stay in doubt.
"""
import atexit
import os
import subprocess
import sys
import time

from bank import Teller, bank_open, census, history_check
from kiln import Batch, Error, connect
from routed_nodes import BUILD, BUILDS, PROCESSES, ZONES, cluster_form, soon, start, status

OLD = os.environ["KILN_RELEASE_TREE"]
BUILDS.update(dict.fromkeys(range(1, 5), OLD + "/build"))
CLUSTER = cluster_form("abca")
URL = "kiln://%s/bank" % CLUSTER
CLIENT = connect(URL)
TELLERS = {}


def teller_start(name, **environment):
    TELLERS[name] = subprocess.Popen(
        [sys.executable, "-B", os.path.dirname(__file__) + "/bank.py", URL, name, "bank"],
        env={**os.environ, **environment})
    atexit.register(TELLERS[name].kill)


def load_continues():
    """Every teller has ten more transactions acknowledged."""
    def count(name):
        assert TELLERS[name].poll() is None, "the teller %s has failed" % name
        path = "bank/%s.log" % name
        return open(path).read().count('"acknowledged"') if os.path.exists(path) else 0

    for name, wanted in {name: count(name) + 10 for name in TELLERS}.items():
        soon("the teller %s works" % name, lambda: count(name) >= wanted)


def is_healthy():
    views = [status(node) for node in ZONES]
    return all(view and view["databases"] and view["databases"][0]["leaderless"] == 0
               and view["databases"][0]["degraded"] == 0 for view in views)


def upgrade(node):
    PROCESSES[node].terminate()
    assert PROCESSES.pop(node).wait(60) == 0
    del BUILDS[node]
    start(node)
    soon("the cluster has recovered", is_healthy)


def across_try():
    """Returns the error, if any.  The keys are in all partitions."""
    batch = Batch().across()
    for n in range(32):
        batch.key_put("probes", b"%d" % n, b"")
    try:
        CLIENT.transact(batch)
    except Error as error:
        return "%s: %s" % (type(error).__name__, error)
    return None


def refusals_check():
    error = across_try() or "it was accepted"
    print("with %d old nodes, ACROSS: %s" % (len(BUILDS), error))
    assert "earlier release" in error or "unknown operation" in error, error
    assert not list(CLIENT.key_scan("probes")), "a refused transaction has had an effect"


def main():
    CLIENT.create(4)
    bank_open(CLIENT, "bank")
    CLIENT.split(Batch().key_put("probes", b"0", b"").key_delete("probes", b"0"))
    teller_start("new")
    for name in ("old1", "old2"):
        teller_start(name, PYTHONPATH=OLD + "/bindings/python",
                     KILN_LIBRARY=OLD + "/build/lib/libkiln.so")
    for node in ZONES:
        load_continues()
        refusals_check()
        upgrade(node)
    soon("ACROSS is accepted", lambda: across_try() is None)
    teller = Teller(URL, "across", "bank", 30)
    for _ in range(100):
        teller.step()
        time.sleep(0.02)
    begin = time.monotonic()
    subprocess.run([BUILD + "/bin/kiln", "backup", URL, "backup"], check=True, timeout=120)
    times = begin, time.monotonic()
    load_continues()
    open("bank/closed", "w").close()
    assert [process.wait(60) for process in TELLERS.values()] == [0] * len(TELLERS)
    copy = "kiln://%s/copy" % CLUSTER
    subprocess.run([BUILD + "/bin/kiln", "restore", copy, "backup"], check=True, timeout=120)
    tally = history_check(URL, "bank", [census(connect(copy), "bank", "backup", *times)])
    print("transactions:", dict(tally))
    assert set(tally) <= {"acknowledged", "refused"}, "a request has failed during the upgrade"


main()
