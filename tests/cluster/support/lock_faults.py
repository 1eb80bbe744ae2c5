# SPDX-License-Identifier: Apache-2.0
"""See long_lock_faults.sh.  Each round has a database of its own.

A *hold* lasts from the result of FOR UPDATE until the program sends its COMMIT.  The holds of one
*gate* must not overlap if their commits succeed.  No transaction changes a gate, so only the locks
can ensure that.
"""
import collections
import contextlib
import itertools
import os
import random
import sqlite3
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import kiln as library
from kiln import dbapi
from kiln._orm_transactions import FOR_UPDATE, for_update
from routed_nodes import ZONES, cluster_form, isolate, kill, kiln, mute, pause, soon, status

ROUNDS = int(os.environ.get("KILN_FAULT_ROUNDS", "20"))
RANDOM = random.Random(int(os.environ.get("KILN_SEED", "1")))
CLUSTER = cluster_form("abc")
TALLY = collections.Counter()
GATES, CLIENTS = 4, 5
CLAUSES = FOR_UPDATE, FOR_UPDATE, for_update(True, False, ()), for_update(False, True, ())
SCHEMA = f"""
CREATE TABLE gates(id INTEGER PRIMARY KEY);
CREATE TABLE visits(id INTEGER PRIMARY KEY, gate INTEGER);
INSERT INTO gates VALUES {", ".join(f"({gate})" for gate in range(1, GATES + 1))};
"""
# It holds gate 1 and stops itself.  It prints the times of its hold if its last statement succeeds.
FROZEN_HOLDER = f"""import kiln.dbapi, signal, sys, time
db = kiln.dbapi.connect(sys.argv[1], timeout=60, isolation_level=None)
db.execute("BEGIN"), db.execute("SELECT id FROM gates WHERE id = 1{FOR_UPDATE}")
print(time.monotonic(), flush=True), signal.raise_signal(signal.SIGSTOP)
end = time.monotonic()
try:
    [db.execute(text) for text in sys.argv[2:]], print(end)
except kiln.dbapi.OperationalError:
    pass"""
VISIT = "INSERT INTO visits(gate) VALUES (1)"
Hold = collections.namedtuple("Hold", "gate begin end")


class TwoHolders(AssertionError):
    pass


def url_of(name):
    return f"kiln://{CLUSTER}/{name}?transactions=concurrent"


def connect(name):
    return contextlib.closing(dbapi.connect(url_of(name), timeout=60, isolation_level=None))


def hold_run(db, clause, draw):
    """Lock one or two gates, in any order.  Returns the holds."""
    begins = {}
    db.execute("BEGIN")
    for gate in draw.sample(range(1, GATES + 1), draw.choice([1, 1, 2])):
        if db.execute("SELECT id FROM gates WHERE id = ?" + clause, [gate]).fetchall():
            begins[gate] = time.monotonic()
    time.sleep(draw.choice([0.002] * 8 + [0.05, 0.5]))
    if draw.randrange(2):
        db.execute(VISIT)
    end = time.monotonic()
    db.execute("COMMIT")
    return [Hold(gate, begin, end) for gate, begin in begins.items()]


def client_run(name, clauses, seed, holds, done):
    """Any other error than these fails the test."""
    draw = random.Random(seed)
    with connect(name) as db:
        for _ in itertools.takewhile(lambda _: not done.wait(0.002), range(100_000)):
            try:
                holds += hold_run(db, draw.choice(clauses), draw)
            except (dbapi.RetryError, dbapi.InDoubtError) as error:
                TALLY["deadlocks" if "deadlock" in str(error) else "other failures"] += 1
            except sqlite3.OperationalError as error:
                assert "NOWAIT" in str(error) or "lost its locks" in str(error), error
            db.rollback()


@contextlib.contextmanager
def contended(name, partitions, clauses=CLAUSES):
    """Yields the committed holds, and a function that waits until more of a gate have begun."""
    def continues(gate):
        def count():
            for client in clients:
                assert not client.done(), client.result()
            return sum(hold.gate == gate and hold.begin > since for hold in holds[:])

        since = time.monotonic()
        soon("the clients commit", lambda: count() >= 5)

    holds, done = [], threading.Event()
    with library.connect(url_of(name), timeout=60) as client:
        client.create(partitions)
    with connect(name) as db:
        db.executescript(SCHEMA)
    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(client_run, name, clauses, RANDOM.random(), holds, done)
                   for _ in range(CLIENTS)]
        try:
            yield holds, continues
        finally:
            done.set()
        for client in clients:
            client.result()
    kiln("drop", name)
    for earlier, later in itertools.pairwise(sorted(holds)):
        if earlier.gate == later.gate and later.begin < earlier.end:
            raise TwoHolders(name, earlier, later)
    TALLY["holds"] += len(holds)


def holder_freeze(name, holds, continues, *ending):
    """The others get the gate, and then the holder wakes."""
    with subprocess.Popen([sys.executable, "-B", "-c", FROZEN_HOLDER, url_of(name), *ending],
                          stdout=subprocess.PIPE, text=True) as holder:
        try:
            begin = float(holder.stdout.readline())
            continues(1)
            holder.send_signal(signal.SIGCONT)
            holds += [Hold(1, begin, float(end)) for end in holder.stdout]
        finally:
            holder.kill()
    TALLY["frozen holders"] += 1


def planted_check(partitions):
    """A query that locks nothing, and a commit that proves nothing."""
    for name, clauses in ("unlocked", [""]), ("unproven", CLAUSES):
        try:
            with contended(f"{name}{partitions}", partitions, clauses) as (holds, continues):
                if name == "unproven":
                    holder_freeze(f"{name}{partitions}", holds, continues)
                for gate in range(1, GATES + 1):
                    continues(gate)
        except TwoHolders:
            TALLY["planted faults found"] += 1
        else:
            raise AssertionError(f"the check misses the planted fault '{name}'")


def transfer(nodes):
    """The lead moves away, and returns."""
    kiln("transfer", nodes[0] % len(ZONES) + 1)
    return lambda: kiln("transfer", nodes[0])


def some_partition(name):
    for database in (status(1) or {"databases": []})["databases"]:
        if database["name"] == name:
            return RANDOM.choice(database["partitions"])


def fault_run(name, fault):
    end = fault([soon("a leader", lambda: (some_partition(name) or {}).get("leader"))])
    time.sleep(RANDOM.uniform(0.2, 2))
    end()
    soon("the nodes listen", lambda: all(map(status, ZONES)))
    TALLY[fault.__name__] += 1


def round_run(name, partitions, faults):
    with contended(name, partitions) as (holds, continues):
        holder_freeze(name, holds, continues, *[VISIT] * RANDOM.randrange(2), "COMMIT")
        for fault in faults:
            fault_run(name, fault)
            continues(RANDOM.randint(1, GATES))
        if partitions:
            done = kiln("split", f"{name}.{RANDOM.randrange(partitions)}")
            TALLY["splits"] += done.returncode == 0
            continues(RANDOM.randint(1, GATES))


for layout in 0, 2:
    planted_check(layout)
FAULTS = itertools.cycle([kill, pause, isolate, transfer, mute])
for index in range(1, ROUNDS + 1):
    round_run(f"round{index}", index % 2 * 2, itertools.islice(FAULTS, 3))
    print("round", index, flush=True)
print(f"{ROUNDS} rounds: {dict(sorted(TALLY.items()))}")
assert TALLY["splits"] >= ROUNDS // 4
