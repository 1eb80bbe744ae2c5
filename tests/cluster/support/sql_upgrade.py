# SPDX-License-Identifier: Apache-2.0
"""A rolling upgrade from the release in KILN_RELEASE_TREE, under DB-API programs of both releases.

The database `whole` is replicated, and `parts` is partitioned.  At each step, a feature that the
release lacks must work, or be refused without effect and with a message that asks for the upgrade.
"""
import atexit
import collections
import contextlib
import os
import signal
import sqlite3
import subprocess
import sys
import time

import kiln.dbapi
from restarting_nodes import Cluster, Node
from served_nodes import BIN, soon
from upgrade_writer import ACCOUNTS

OLD = os.environ["KILN_RELEASE_TREE"]
LACKS_FEATURES = os.environ.get("KILN_RELEASE", "3ce63f37") == "3ce63f37"
RELEASES = {"new": {}, "old": {"PYTHONPATH": OLD + "/bindings/python",
                               "KILN_LIBRARY": OLD + "/build/lib/libkiln-cluster.so"}}
DATABASES = {"whole": (), "parts": ("--partitions", 3)}
SCHEMA = f"""
CREATE TABLE accounts(id INTEGER PRIMARY KEY, cents INTEGER NOT NULL);
CREATE TABLE transfers(id INTEGER PRIMARY KEY, tag TEXT UNIQUE, payer INTEGER, payee INTEGER);
CREATE TABLE files(id INTEGER PRIMARY KEY, body TEXT);
INSERT INTO accounts VALUES {", ".join(f"({n}, 0)" for n in range(ACCOUNTS))};
"""
FILES, FILE_BYTES = 1000, 9000  # over 2 MiB in each partition
CONCURRENT = "?transactions=concurrent"
# The pause is longer than a node waits for a heartbeat, which the release's client never sends.
PAUSING_CLIENT = """import kiln.dbapi, sys, time
with kiln.dbapi.connect(sys.argv[1], timeout=60) as db:
    db.execute("DELETE FROM files WHERE id = (SELECT min(id) FROM files)")
    time.sleep(7)"""


class OlderNode(Node):
    program = OLD + "/build/bin/kilnd"


class Writer:
    def __init__(self, cluster, database, release, option=""):
        self.database, self.name = database, f"{database}-{release}" + "-concurrent" * bool(option)
        with open(self.name + ".log", "w") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-B", os.path.dirname(__file__) + "/upgrade_writer.py",
                 cluster.url(database) + option, self.name],
                env={**os.environ, **RELEASES[release]}, stdin=subprocess.PIPE, stdout=log)
        atexit.register(self.process.kill)

    def lines(self):
        with open(self.name + ".log") as log:
            return log.read().split("\n")[:-1]

    def commits(self):
        assert self.process.poll() is None, f"the writer {self.name} has failed"
        return sum(line.endswith(" committed") for line in self.lines())

    def stop(self):
        self.process.stdin.close()
        assert self.process.wait(120) == 0, f"the writer {self.name} has failed"


def writers_continue(writers):
    for writer, wanted in [(writer, writer.commits() + 10) for writer in writers]:
        soon(lambda: writer.commits() >= wanted)


def connect(cluster, database):
    return contextlib.closing(
        kiln.dbapi.connect(cluster.url(database), timeout=60, isolation_level=None))


def works(db, text, *values):
    """False if it is refused because of an earlier release."""
    for _ in range(100):
        try:
            db.execute(text, values)
            return True
        except kiln.dbapi.RetryError:
            time.sleep(0.1)
        except sqlite3.Error as error:
            assert not isinstance(error, kiln.dbapi.InDoubtError), (text, error)
            assert "upgrade" in str(error), (text, error)
            return False
    raise AssertionError(f"it always conflicts: {text}")


def bulk_write_works(db):
    before = db.execute("SELECT count(*), min(body), max(body) FROM files").fetchone()
    body = os.urandom(FILE_BYTES // 2).hex()
    worked = works(db, "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ?) "
                       "REPLACE INTO files SELECT i, ? FROM n", FILES, body)
    assert db.execute("SELECT count(*), min(body), max(body) FROM files").fetchone() == (
        (FILES, body, body) if worked else before)
    return worked


def migration_works(db, step):
    """On the table that the writers change.  It returns the outcome of each statement."""
    def columns():
        return [column[0] for column in db.execute("SELECT * FROM accounts").description]

    assert works(db, f"ALTER TABLE accounts ADD plain{step} INTEGER")
    outcomes = []
    for change, name in [(f"ADD filled{step} INTEGER NOT NULL DEFAULT 7", f"filled{step}"),
                         (f"RENAME plain{step} TO renamed{step}", f"renamed{step}")]:
        outcomes.append(works(db, "ALTER TABLE accounts " + change))
        assert (name in columns()) == outcomes[-1], (change, columns())
    if outcomes[0]:
        assert db.execute(f"SELECT sum(filled{step}) FROM accounts").fetchone() == (7 * ACCOUNTS,)
    name = f"renamed{step}" if outcomes[1] else f"plain{step}"
    outcomes.append(works(db, "ALTER TABLE accounts DROP " + name))
    assert (name in columns()) != outcomes[-1], columns()
    return outcomes


def pause_check(cluster, release):
    subprocess.run([sys.executable, "-B", "-c", PAUSING_CLIENT, cluster.url("whole")],
                   env={**os.environ, **RELEASES[release]}, check=True)


def features_check(cluster, step, is_upgraded):
    print("step", step, flush=True)
    with connect(cluster, "whole") as db:
        assert bulk_write_works(db) and all(migration_works(db, step))
    with connect(cluster, "parts") as db:
        assert bulk_write_works(db) == is_upgraded
        assert migration_works(db, step) == [is_upgraded] * 3


def commits_delay(cluster, writers):
    """A commit that waits for a node renews its other parts, at a home of either release."""
    for node in cluster.nodes:
        node.process.send_signal(signal.SIGSTOP)
        time.sleep(0.6)
        node.process.send_signal(signal.SIGCONT)
        writers_continue(writers)


def staged_write_check(cluster, older):
    """While the older node is stopped, all leaders are upgraded.  But it may return to lead a
    partition, and could not finish a large part."""
    older.stop()
    with connect(cluster, "parts") as db:
        assert not bulk_write_works(db)
    older.start()
    cluster.settle()


def history_check(cluster, database, writers):
    with connect(cluster, database) as db:
        transfers = db.execute("SELECT tag, payer, payee FROM transfers").fetchall()
        cents = dict(db.execute("SELECT id, cents FROM accounts"))
    tags, outcomes = {tag for tag, _, _ in transfers}, collections.Counter()
    assert len(tags) == len(transfers)
    for _, payer, payee in transfers:
        cents[payer] += 1
        cents[payee] -= 1
    assert cents == dict.fromkeys(range(ACCOUNTS), 0), cents
    for writer in writers:
        for line in writer.lines() if writer.database == database else ():
            tag, outcome = line.split()[:2]
            assert outcome == "unknown" or (tag in tags) == (outcome == "committed"), line
            outcomes[writer.name, outcome] += 1
            tags.discard(tag)
    assert not tags, tags
    print(dict(outcomes), flush=True)


def main():
    cluster = Cluster(OlderNode("node1", new=True))
    for number in 2, 3:
        cluster.add(OlderNode(f"node{number}"))
    for database, options in DATABASES.items():
        cluster.manage("create", database, *options)
        subprocess.run([sys.executable, "-B", "-c", "import kiln.dbapi, sys; "
                        "kiln.dbapi.connect(sys.argv[1], timeout=60).executescript(sys.argv[2])",
                        cluster.url(database), SCHEMA],
                       env={**os.environ, **RELEASES["old"]}, check=True)
    writers = [Writer(cluster, database, release) for database in DATABASES for release in RELEASES]
    writers += [Writer(cluster, database, "new", CONCURRENT) for database in DATABASES]
    writers_continue(writers)
    features_check(cluster, "0", not LACKS_FEATURES)
    pause_check(cluster, "new")
    for upgraded, node in enumerate(cluster.nodes, 1):
        node.stop()
        node.program = BIN + "/kilnd"
        node.start()
        cluster.settle()
        if upgraded == 2 and LACKS_FEATURES:
            staged_write_check(cluster, cluster.nodes[2])
        for leader in sorted({upgraded, 3}):  # one of each release
            cluster.manage("transfer", leader)
            cluster.settle()
            writers_continue(writers)
            features_check(cluster, f"{upgraded}_{leader}", upgraded == 3 or not LACKS_FEATURES)
        commits_delay(cluster, writers)
    pause_check(cluster, "old")
    writers_continue(writers)
    for writer in writers:
        writer.stop()
    for database in DATABASES:
        history_check(cluster, database, writers)
    cluster.stop()


main()
