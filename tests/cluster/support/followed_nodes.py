# SPDX-License-Identifier: Apache-2.0
"""Continuous backup of replicated and partitioned databases, into folders.

With KILN_GOLDEN_RECORD set to a path, it records tests/golden/follow_sets1 there.
"""
import atexit
import contextlib
import datetime
import glob
import json
import os
import pathlib
import shutil
import signal
import subprocess
import threading
import time
import urllib.request

from restarting_nodes import ENVIRONMENT, Cluster, Node, kiln
from ports import free_port
from served_nodes import BIN, ENDLESS, Client, expect, run, soon

MARKER = "zq7marker"
SMALL_LOG = ("--log-max", "4m")  # a checkpoint after each MiB
ROUNDS = int(os.getenv("KILN_TEST_SCALE", "1"))
os.makedirs("tmp")
ENVIRONMENT["TMPDIR"] = os.path.abspath("tmp")


def cluster_of(name, count, *options):
    cluster = Cluster(Node(name + "1", *options, new=True))
    for n in range(1, count):
        cluster.add(Node(f"{name}{n + 1}", *options))
    cluster.manage("create", "shop")
    return cluster


def status(node, name="shop"):
    return json.loads(node.ask("KILN.DB", "STATUS", name))["databases"][0]


def leader(cluster):
    cluster.ask("KILN.TXN", "shop", "TOKEN")
    return next(node for node in cluster.nodes
                if node.runs() and isinstance(node.ask("KILN.BACKUP", "LOG", "shop"), list))


def put(cluster, n, size=100):
    """Commit n leaves the keys 1 to n, and n under the key "last"."""
    reply = cluster.ask("KILN.TXN", "shop", "KEYPUT", "c", n, MARKER.ljust(size), "KEYPUT", "c",
                        "last", n)
    assert isinstance(reply, list), reply


def last_of(database, *key):
    last = int(kiln("get", database, "c", "last", *key))
    assert int(kiln("count", database, "c", *key)) == last + 1
    return last


def restored(prefix, *options, key=()):
    shutil.rmtree("restored", ignore_errors=True)
    kiln("restore", "restored", prefix, *options, *key)
    kiln("check", "restored", *key)
    return last_of("restored", *key)


def at(moment):
    return "--to-time", datetime.datetime.fromtimestamp(moment, datetime.timezone.utc).isoformat()


class Follower:
    def __init__(self, cluster, prefix, *options, name="shop", waits=True):
        self.cluster, self.prefix, self.name = cluster, prefix, name
        os.makedirs(prefix, exist_ok=True)
        self.words = [BIN + "/kiln", "backup", cluster.url(name), prefix, "--follow", *options]
        self.start()
        if waits:
            self.catch_up()

    def start(self):
        with open(self.prefix + ".log", "ab") as log:
            self.process = subprocess.Popen(self.words, stdout=log, stderr=log, env=ENVIRONMENT)
        atexit.register(self.process.kill)

    def log(self):
        with open(self.prefix + ".log") as log:
            return log.read()

    def catch_up(self):
        """Wait until every running node says that the backup has the present."""
        begun = time.time()

        def has_it(node):
            assert self.process.poll() is None, self.log()
            asked, lag_ms = time.time(), status(node, self.name).get("backup_lag_ms")
            return lag_ms is not None and asked - (lag_ms + 1) / 1000 > begun

        soon(lambda: all(has_it(node) for node in self.cluster.nodes if node.runs()))

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log()

    def kill(self):
        self.process.kill()
        self.process.wait()


class Writer(threading.Thread):
    """Some commits span several entries."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster, self.stops, self.times = cluster, False, []
        self.start()

    def run(self):
        while not self.stops:
            begun, n = time.time(), len(self.times) + 1
            while len(self.times) < n:
                with contextlib.suppress(OSError):  # the node was killed just now
                    put(self.cluster, n, 700000 if n % 100 == 50 else 100)
                    self.times.append((begun, time.time()))
                time.sleep(0.01)

    def advance(self, count):
        goal = len(self.times) + count
        soon(lambda: len(self.times) >= goal)

    def stop(self):
        self.stops = True
        self.join()
        return len(self.times)


def leaders_and_followers_are_killed():
    cluster = cluster_of("kills", 3)
    follower = Follower(cluster, "kills", "--every", "3s")
    writer = Writer(cluster)
    moments = []
    for turn in range(2 * ROUNDS):
        writer.advance(60)
        moments.append(time.time())
        follower.catch_up()
        writer.advance(5)
        if turn % 2 == 1:
            follower.kill()
        (node := leader(cluster)).lose()
        writer.advance(20)
        moments.append(time.time())
        node.start()
        if turn % 2 == 1:
            follower.start()
    count = writer.stop()
    follower.catch_up()
    follower.stop()
    assert "gap" not in follower.log(), follower.log()
    assert restored("kills") == count
    for moment in moments:
        returned, begun = (sum(times[i] < moment for times in writer.times) for i in (1, 0))
        assert returned <= restored("kills", *at(moment), "--accept-loss") <= begun
    kiln("restore", cluster.url("copy"), "kills", *at(moments[0]))
    assert last_of(cluster.url("copy")) == restored("kills", *at(moments[0]))
    kiln("backup", "verify", "kills")
    expect(kiln("restore", "bad", "kills", "--to-txn", 5, status=1), "each replica")
    assert os.listdir("tmp") == []
    cluster.stop()


def the_log_carries_every_kind_of_change():
    cluster = cluster_of("kinds", 1)
    url = cluster.url("shop")
    follower = Follower(cluster, "kinds")
    kiln("sql", url, "CREATE TABLE t (id INTEGER PRIMARY KEY, k INTEGER, text TEXT)")
    kiln("sql", url, "CREATE INDEX by_k ON t (k)")
    fill = (f"{ENDLESS}INSERT INTO t (k, text) SELECT random(), 'note ' || i || "
            f"printf('%.*c', i % 1000 / 999 * 9000 + 200, 'x') FROM n LIMIT {30000 * ROUNDS}")
    kiln("sql", url, fill)
    kiln("compress", url, "t")
    kiln("sql", url, fill)
    kiln("sql", url, "CREATE INDEX by_text ON t (text) WHERE id < 900")
    kiln("sql", url, "BEGIN; UPDATE t SET k = 0; ROLLBACK; DELETE FROM t WHERE id % 3 = 0")
    follower.catch_up()
    follower.stop()
    kiln("restore", "kinds.db", "kinds")
    kiln("check", "kinds.db")
    assert kiln("record", "dump", "kinds.db", "t") == kiln("record", "dump", url, "t")
    kiln("sql", "kinds.db", "INSERT INTO t (k) VALUES (1)")
    kiln("check", "kinds.db")
    cluster.stop()


def write_past_a_checkpoint(cluster, first, count):
    before = [node.info("\ncheckpoints") for node in cluster.nodes]
    for n in range(first, first + count):
        put(cluster, n, 100000)
    soon(lambda: all(node.info("\ncheckpoints") > old
                     for node, old in zip(cluster.nodes, before)))


def every_node_keeps_a_bounded_tail():
    cluster = cluster_of("tail", 3, *SMALL_LOG)
    put(cluster, 1)
    follower = Follower(cluster, "tail")
    follower.stop()
    write_past_a_checkpoint(cluster, 2, 25)
    soon(lambda: all(status(node)["backup_lag_bytes"] > 2500000 for node in cluster.nodes))
    (node := leader(cluster)).stop()
    follower.start()
    follower.catch_up()
    assert "gap" not in follower.log(), follower.log()
    assert restored("tail") == 26
    node.start()

    follower.stop()
    write_past_a_checkpoint(cluster, 27, 40)
    inside = time.time()
    write_past_a_checkpoint(cluster, 67, 40)
    follower.start()
    follower.catch_up()
    expect(follower.log(), "gap")
    assert restored("tail") == 106
    expect(kiln("restore", "bad", "tail", *at(inside), status=1), "gap")
    follower.stop()
    cluster.stop()


def a_node_had_a_wrong_clock():
    """The time of its checkpoints stays a year ahead after the clock is corrected."""
    subprocess.run(["cc", "-D_GNU_SOURCE", "-shared", "-fPIC", "-o", "sick.so",
                    os.environ["KILN_SRC"] + "/tests/cluster/preload/sick_host.c"], check=True)
    usual = dict(ENVIRONMENT)
    ENVIRONMENT.update(LD_PRELOAD=os.path.abspath("sick.so"),
                       ASAN_OPTIONS=os.getenv("ASAN_OPTIONS", "") + ":verify_asan_link_order=0")
    cluster = cluster_of("clock", 1)
    ENVIRONMENT.clear()
    ENVIRONMENT.update(usual)
    cluster.manage("create", "parts", "--partitions", 2, "--copies", 1)
    put(cluster, 1)
    follower = Follower(cluster, "clock")
    with open("clock-ahead", "w"):
        put(cluster, 2)
        kiln("put", cluster.url("parts"), "c", "first", "1", "--create")
        ahead = Follower(cluster, "ahead", waits=False)
        soon(lambda: "stored base" in ahead.log())
        time.sleep(1)
        ahead.stop()
    os.unlink("clock-ahead")
    put(cluster, 3)
    moment = time.time()
    follower.stop()
    expect(kiln("restore", "clock.db", "clock", *at(moment), status=1), "went back")
    assert not os.path.exists("clock.db")
    assert restored("clock", *at(moment), "--accept-loss") == 1
    assert len(os.listdir("ahead/bases")) == 1
    for name in ("shop", "parts"):
        kiln("backup", cluster.url(name), "clock-" + name, "--keep", "1d")
        kiln("restore", cluster.url(name + "2"), "clock-" + name, *at(time.time()), "--accept-loss")
    cluster.stop()


def a_cluster_prefix_is_pruned():
    cluster = cluster_of("keep", 1)
    follower = Follower(cluster, "keep", "--keep", "3s", "--every", "1s")
    moments = []
    while min(os.listdir("keep/bases")) < "0000000003":
        put(cluster, len(moments) + 1)
        moments.append(time.time())
        time.sleep(0.5)
    follower.stop()
    stopped = time.time()
    for n, moment in enumerate(moments):
        assert moment < stopped - 3 or restored("keep", *at(moment)) == n + 1
    kiln("backup", "verify", "keep")
    cluster.stop()


def a_replaced_log_is_not_continued():
    """The copy of the node reaches the same index in the same term, with other commits."""
    cluster = cluster_of("fork", 1)
    node = cluster.nodes[0]
    put(cluster, 1)
    node.stop()
    shutil.copytree(node.directory, "fork.copy")
    node.start()
    put(cluster, 2)
    _, *position, _, section = cluster.ask("KILN.BACKUP", "LOG", "shop")
    assert section == b""

    node.stop()
    node.start()
    reply = cluster.ask("KILN.BACKUP", "LOG", "shop", *position)
    assert reply[1] == position[0] + 1, reply

    node.stop()
    shutil.rmtree(node.directory)
    os.rename("fork.copy", node.directory)
    node.start()
    expect(cluster.ask("KILN.BACKUP", "LOG", "shop", *position), "-GAP")
    put(cluster, 2, 101)
    assert cluster.ask("KILN.BACKUP", "LOG", "shop")[1] == position[0]
    expect(cluster.ask("KILN.BACKUP", "LOG", "shop", *position), "-GAP")

    for words in (("LOG", "shop", 1), ("LOG", "shop", -1, 0), ("LOG", "none"), ("LOG", "shop.0"),
                  ("REPORT", "shop", 1), ("REPORT", "shop", "a", 1, 1, "")):
        assert cluster.ask("KILN.BACKUP", *words).startswith("-"), words
    follower = Follower(cluster, "fork")
    cluster.manage("drop", "shop")
    cluster.manage("create", "shop")
    assert follower.process.wait(60) == 1
    expect(follower.log(), "another database")
    cluster.stop()


def a_restored_database_continues_its_prefix():
    old, new = cluster_of("line", 1), cluster_of("heir", 1)

    def restore(*options):
        new.manage("drop", "shop")
        kiln("restore", new.url("shop"), "line", *options)

    def refusal(cluster, name="shop"):
        return kiln("backup", cluster.url(name), "line", "--follow", status=1)

    put(old, 1)
    follower = Follower(old, "line")
    expect(refusal(new), "belongs to another database")
    restore()
    expect(refusal(new), "another copy")  # its follower replies to the claim
    put(old, 2)
    moment = time.time()
    put(old, 3)
    follower.catch_up()
    follower.kill()
    expect(refusal(new), "stale")

    restore()
    put(new, 4)
    follower = Follower(new, "line")
    put(new, 5)
    follower.stop()
    expect(refusal(old), "belongs to another database")
    assert restored("line") == 5 and restored("line", *at(moment)) == 2

    restore(*at(moment))
    follower = Follower(new, "line")
    put(new, 3, 200)
    follower.stop()
    assert restored("line") == 3 and len(kiln("get", "restored", "c", 3)) >= 200
    kiln("backup", "verify", "line")

    kiln("restore", new.url("copy"), "line")
    kiln("restore", new.url("drill"), "line")
    Follower(new, "line", name="copy").stop()
    expect(refusal(new, "drill"), "a later restore")
    old.stop()
    new.stop()


def lag_is_shown_and_needs_rights():
    port = free_port()
    cluster = cluster_of("lag", 1, "--http-listen", f"127.0.0.1:{port}")
    node = cluster.nodes[0]

    def metrics():
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return opener.open(f"http://127.0.0.1:{port}/metrics").read().decode()

    assert "kiln_backup_lag_seconds{" not in metrics()
    put(cluster, 1)
    follower = Follower(cluster, "lag")
    follower.process.send_signal(signal.SIGSTOP)
    put(cluster, 2, 5000)
    soon(lambda: status(node)["backup_lag_ms"] > 2000)
    soon(lambda: 'kiln_backup_lag_bytes{database="shop"} 5' in metrics())
    expect(metrics(), 'kiln_backup_lag_seconds{database="shop"} ')
    shown = json.loads(kiln("stat", cluster.url("shop"), "--json"))
    assert shown["backup"]["lag_seconds"] > 2 and shown["backup"]["lag_bytes"] > 5000, shown
    follower.kill()
    kiln("backup", "unfollow", cluster.url("shop"))
    assert "backup_lag_ms" not in status(node)

    cluster.manage("user add", "root", "@all=admin", text="secret\n")
    ENVIRONMENT.update(KILN_USER="root", KILN_PASSWORD="secret")
    cluster.manage("user add", "clerk", "shop=write", text="secret\n")
    del ENVIRONMENT["KILN_USER"], ENVIRONMENT["KILN_PASSWORD"]
    clerk = Client(node, "clerk")
    expect(clerk.ask("KILN.BACKUP", "LOG", "shop"), "-NOPERM")
    expect(clerk.ask("KILN.BACKUP", "REPORT", "shop", "OFF"), "-NOPERM")
    cluster.stop()


def holds_marker(prefix):
    paths = [path for path in glob.glob(prefix + "/**", recursive=True) if os.path.isfile(path)]
    assert paths
    return any(MARKER.encode() in open(path, "rb").read() for path in paths)


def an_encrypted_cluster_sends_encrypted_bytes():
    old, new = (("--key-file", name) for name in ("old.key", "new.key"))
    for key in (old, new):
        kiln("key", "create", key[1])
    cluster = cluster_of("secret", 2, *old, "--fallback-key-file", new[1])
    put(cluster, 1)
    follower = Follower(cluster, "secret")
    put(cluster, 2)
    follower.catch_up()
    assert not holds_marker("secret")
    kiln("restore", "bad", "secret", status=7)
    assert restored("secret", key=old) == 2
    kiln("restore", cluster.url("copy"), "secret", *old)
    assert last_of(cluster.url("copy")) == 2

    for node in cluster.nodes:
        node.stop()
        node.start(*new, "--fallback-key-file", old[1])
    put(cluster, 3)
    follower.catch_up()
    follower.stop()
    expect(kiln("restore", "bad", "secret", *old, status=7), "--new-key-file")
    assert restored("secret", "--new-key-file", new[1], key=old) == 3
    cluster.stop()


def partitions_get_sets_on_a_schedule():
    cluster = cluster_of("sets", 1)
    cluster.manage("create", "parts", "--partitions", 2, "--copies", 1)

    def count(name):
        return int(kiln("count", cluster.url(name), "c"))

    kiln("put", cluster.url("parts"), "c", "first", "1", "--create")
    follower = Follower(cluster, "sets", "--every", "1s", name="parts")
    between = time.time()
    for n in range(9):
        kiln("put", cluster.url("parts"), "c", n, "1")
    cluster.manage("split", "parts.0")
    follower.catch_up()
    follower.stop()
    expect(kiln("stat", cluster.url("parts.0"), "--human"), "backup")
    kiln("backup", "verify", "sets")
    refusal = kiln("restore", cluster.url("early"), "sets", *at(between), status=1)
    nearest = refusal.partition("--to-time ")[2].split()[0]
    kiln("restore", cluster.url("early"), "sets", "--to-time", nearest)
    kiln("restore", cluster.url("accepted"), "sets", *at(between), "--accept-loss")
    kiln("restore", cluster.url("late"), "sets")
    assert (count("early"), count("accepted"), count("late")) == (1, 1, 10)
    expect(kiln("restore", "bad", "sets", status=1), "address")
    expect(kiln("restore", cluster.url("late"), "sets", status=1), "exists")
    follower = Follower(cluster, "rare", name="parts", waits=False)
    soon(lambda: "stored base" in follower.log())
    kiln("put", cluster.url("parts"), "c", "after the base", "1")
    follower.stop()
    kiln("restore", cluster.url("last"), "rare")
    assert count("last") == 11
    assert os.listdir("tmp") == []
    cluster.stop()


def cannot_continue(database, prefix):
    def objects():
        return {path: path.read_bytes() for path in pathlib.Path(prefix).rglob("*")
                if path.is_file()}

    before = objects()
    for option in ("--follow", "--keep=1s"):
        done = subprocess.run([BIN + "/kiln", "backup", database, prefix, option], text=True,
                              capture_output=True, env=ENVIRONMENT, timeout=60)
        assert done.returncode == 1 and "one of another kind" in done.stderr, done
    assert objects() == before


def a_directory_is_restored_to_an_address():
    cluster = cluster_of("target", 1)
    for key in ("1", "last"):
        kiln("put", "plain.db", "c", key, "1", "--create")
    kiln("backup", "plain.db", "plain", "--keep", "1d")
    kiln("restore", cluster.url("copy"), "plain")
    assert last_of(cluster.url("copy")) == 1
    cannot_continue(cluster.url("copy"), "plain")
    put(cluster, 1)
    Follower(cluster, "shop").stop()
    kiln("restore", "shop.db", "shop")
    cannot_continue("shop.db", "shop")
    cluster.stop()


def the_golden_set_is_restored():
    cluster = cluster_of("golden", 1)
    prefix = os.getenv("KILN_GOLDEN_RECORD", os.environ["KILN_SRC"] + "/tests/golden/follow_sets1")
    if "KILN_GOLDEN_RECORD" in os.environ:
        cluster.manage("create", "parts", "--partitions", 2, "--copies", 1)
        for key in ("1", "2", "3", "last"):
            kiln("put", cluster.url("parts"), "c", key, "3", "--create")
        kiln("backup", cluster.url("parts"), prefix, "--keep", "1d", "--compress")
    kiln("restore", cluster.url("copy"), prefix)
    assert last_of(cluster.url("copy")) == 3
    cluster.stop()


run([leaders_and_followers_are_killed, the_log_carries_every_kind_of_change,
     every_node_keeps_a_bounded_tail, a_node_had_a_wrong_clock, a_cluster_prefix_is_pruned,
     a_replaced_log_is_not_continued, a_restored_database_continues_its_prefix,
     lag_is_shown_and_needs_rights, an_encrypted_cluster_sends_encrypted_bytes,
     partitions_get_sets_on_a_schedule, a_directory_is_restored_to_an_address,
     the_golden_set_is_restored])
