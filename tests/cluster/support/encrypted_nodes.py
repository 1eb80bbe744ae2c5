# SPDX-License-Identifier: Apache-2.0
"""Encrypted kilnd processes: no plain text in any file, wrong keys, key changes and conversion.

With KILN_GOLDEN_RECORD set to a path, it records tests/golden/node_encrypted1 there instead.
"""
import glob
import hashlib
import os
import random
import re
import shutil
import subprocess

from restarting_nodes import ENVIRONMENT, Cluster, Node, kiln
from served_nodes import expect, run, soon

MARKER = "zq7marker"
KEYS = {name: hashlib.sha256(name.encode()).hexdigest() for name in ("old", "new", "other")}
OLD, NEW, OTHER = (("--key-file", name + ".key") for name in KEYS)
SMALL_LOG = ("--log-max", "64k")
BAD_SECRET, NO_RESTART = 7, 78  # exit statuses of kiln and kilnd
SORT = f"""WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 12000)
           SELECT count(*)
           FROM (SELECT printf('{MARKER}%.2000c', 'x') || i AS t FROM n GROUP BY t)"""


def fallback(key):
    return ("--fallback" + key[0][1:], key[1])


def files(*directories):
    return sorted(path for directory in directories
                  for path in glob.glob(directory + "/**", recursive=True) if os.path.isfile(path))


def contents(directory):
    return {path: hashlib.sha256(open(path, "rb").read()).digest() for path in files(directory)}


def rows(count, seed):
    draw = random.Random(seed)
    return "text\n" + "".join(f"{MARKER} {draw.getrandbits(600):x}\n" for _ in range(count))


def fill(cluster, count, seed):
    for name in ("shop", "parts"):
        kiln("record", "load", cluster.url(name), "notes", "-", text=rows(count, seed))
    for n in range(count // 50):
        expect(cluster.ask("SET", f"{MARKER}{seed}-{n}", rows(50, n)), "OK")


def create(cluster, copies):
    cluster.manage("create", "shop")
    cluster.manage("create", "parts", "--partitions", 2, "--copies", copies)
    for name in ("shop", "parts"):
        kiln("container", "define", cluster.url(name), "notes")


def notes(cluster, name):
    return cluster.sql(name, f"SELECT count(*) FROM notes WHERE text LIKE '{MARKER} %'")[0]


def refuses_to_start(node, options, words):
    before, node.options = contents(node.directory), options
    assert node.attempt() == NO_RESTART, node.log()
    expect(node.log(), words)
    assert contents(node.directory) == before


# ---- a marker text in all that is written ----

def change_key(cluster):
    """Each node misses writes while it restarts, and may need a snapshot with the other key."""
    for options in (OLD + fallback(NEW), NEW + fallback(OLD)):
        for n, node in enumerate(cluster.nodes):
            node.stop()
            expect(cluster.ask("KILN.TXN", "shop", "KEYPUT", "k", n, MARKER * 30000), "OK")
            expect(cluster.ask("SET", "during", f"{MARKER}{n}"), "OK")
            node.start(*options, *SMALL_LOG)
            cluster.settle()


def live(name, key):
    """Returns the files that were written with the marker, and those without it."""
    os.makedirs(name + "/tmp")
    ENVIRONMENT.update(LD_PRELOAD=os.path.abspath("watch.so"), WATCH_TEXT=MARKER,
                       WATCH_LOG=name + ".writes", TMPDIR=os.path.abspath(name + "/tmp"),
                       ASAN_OPTIONS=os.getenv("ASAN_OPTIONS", "") + ":verify_asan_link_order=0")
    cluster = Cluster(Node(name + "/a", *key, *SMALL_LOG, new=True))
    cluster.add(Node(name + "/b", *key, *SMALL_LOG))
    create(cluster, 2)
    fill(cluster, 1000, 1)
    cluster.add(late := Node(name + "/c", *key, *SMALL_LOG))
    assert late.info("raft_snapshots_installed") >= 2
    large = MARKER * (3000000 // len(MARKER))  # the leader keeps both in temporary files
    kiln("put", cluster.url("shop"), "large", "key", "--create", "--file", "-", text=large)
    kiln("shell", cluster.url("shop"), text=f"sql 'SELECT length(?)' {large}\n")
    late.lose()
    for seed in range(2, 6):  # the leader compacts its log past the killed node
        kiln("record", "load", cluster.url("shop"), "notes", "-", text=rows(500, seed))
    late.start()
    cluster.settle()
    cluster.manage("split", "parts.0")
    assert cluster.sql("shop", SORT) == [12000]
    for database, count in (("shop", 3000), ("parts", 1000)):
        kiln("backup", cluster.url(database), f"{name}/{database}.backup")
        kiln("restore", cluster.url(database + "2"), f"{name}/{database}.backup")
        assert notes(cluster, database + "2") == count
    kiln("backup", cluster.url(), name + "/redis.backup", "--redis")
    if key:
        change_key(cluster)
    assert (notes(cluster, "shop"), notes(cluster, "parts")) == (3000, 1000)
    cluster.manage("user add", MARKER, "@all=admin", text="a password\n")
    late.kill()
    cluster.stop()
    kiln("cluster", "recover", name + "/c", name + "/b", name + "/recovered", *(NEW if key else ()))
    ENVIRONMENT.clear()
    ENVIRONMENT.update(os.environ)
    lines = set(open(name + ".writes"))
    lines |= {"found " + path for path in files(name) if MARKER.encode() in open(path, "rb").read()}
    return [[line[6:].strip() for line in lines if line.startswith(word)]
            for word in ("found", "clean")]


def kinds_missing(paths):
    kinds = ["/a/log/", "/c/log/", "/a/db/data", "/c/db/data", r"/c/databases/shop\.\w+/data",
             r"/c/databases/shop\.\w+\.new/data", r"/databases/parts\.2.*/data",
             r"/[abc]/(#\d+|kiln-spill-\w+) \(deleted",  # a statement's large values
             r"/databases/shop2\.\w+/data", r"/databases/parts2\.\w{16}/data",
             r"/tmp/(#\d+|kiln-spill-\w+) \(deleted",  # a sort
             "/shop.backup", "/parts.backup", "/redis.backup", "/recovered"]
    return [kind for kind in kinds if not any(re.search(kind, path) for path in paths)]


def check_a_plain_cluster_writes_the_marker_to_every_kind_of_file():
    found, _ = live("plain", ())
    assert not kinds_missing(found), (kinds_missing(found), found)


def check_an_encrypted_cluster_never_writes_the_marker():
    found, clean = live("secret", OLD)
    assert not found, found
    assert not kinds_missing(clean), (kinds_missing(clean), clean)
    for node in "ab":  # the old key opens nothing of a node any more, but still its backups
        kiln("check", "secret/" + node, *NEW)
        for path in glob.glob(f"secret/{node}/databases/*") + [f"secret/{node}/db"]:
            kiln("list", path, *OLD, status=BAD_SECRET)
    kiln("backup", "verify", "secret/parts.backup", *OLD)
    kiln("backup", "verify", "secret/parts.backup", *NEW, status=BAD_SECRET)
    kiln("cluster", "recover", "secret/c", "nothing", *OLD, status=BAD_SECRET)
    recovered = Node("secret/recovered", *NEW, new=True)
    expect(recovered.ask("GET", "during"), "NOAUTH")
    recovered.stop()
    expect(kiln("count", "secret/recovered/databases/shop", "notes", *NEW), "3000")
    assert sum(int(kiln("count", path, "notes", *NEW, "--stale"))
               for path in glob.glob("secret/recovered/databases/parts.*")) == 1000


# ---- wrong keys ----

def check_a_wrong_key_is_refused_and_changes_nothing():
    node, plain = Node("wrong", *OLD, new=True), Node("unkeyed", new=True)
    create(Cluster(node), 1)
    expect(node.ask("KILN.NODE"), "encrypted:1")
    assert KEYS["old"] not in str([node.log(), node.ask("INFO"), node.ask("CONFIG", "GET", "*")])
    node.kill()
    plain.stop()
    refuses_to_start(node, (), "is encrypted: its key is needed")
    refuses_to_start(node, OTHER + fallback(NEW), "the key is wrong")
    refuses_to_start(node, ("--key-file", "missing"), "cannot read the key file")
    refuses_to_start(node, OLD + ("--fallback-key-file", "missing"), "cannot read the key file")
    refuses_to_start(node, ("--passphrase-file", "phrase"), "but a passphrase was given")
    refuses_to_start(plain, OLD, "is not encrypted")
    for options in (fallback(OLD), OLD + ("--passphrase-file", "phrase")):
        node.options = options
        assert node.attempt() == 2
    ENVIRONMENT["KILN_PASSPHRASE_FILE"] = "the-secret-itself"
    refuses_to_start(node, (), "KILN_PASSPHRASE_FILE must name a file")
    assert "the-secret-itself" not in node.log()
    ENVIRONMENT["KILN_KEY_FILE"] = NEW[1]
    refuses_to_start(node, (), "both KILN_KEY_FILE and KILN_PASSPHRASE_FILE")
    del ENVIRONMENT["KILN_PASSPHRASE_FILE"]
    node.start(*fallback(OLD))
    del ENVIRONMENT["KILN_KEY_FILE"]
    node.stop()
    node.start(*NEW, *fallback(OLD))
    node.stop()


def swap(first, second):
    for source, target in ((first, "swapping"), (second, first), ("swapping", second)):
        os.rename(source, target)


def check_swapped_data_files_are_refused():
    cluster = Cluster(node := Node("swapped", *OLD, new=True))
    for name in ("x", "y"):
        cluster.manage("create", name)
        kiln("put", cluster.url(name), "c", "k", "of " + name, "--create")
    kiln("backup", cluster.url("y"), "y.backup")
    kiln("restore", cluster.url("z"), "y.backup")
    cluster.stop()
    x, y, z = (glob.glob(f"swapped/databases/{name}.*/data.kdb")[0] for name in "xyz")
    for other in (y, z, "swapped/db/data.kdb"):
        swap(x, other)
        assert node.attempt() is not None, node.log()
        expect(node.log(), "has the data file of another database")
        if other == y:
            expect(kiln("cluster", "recover", "swapped", "unswapped", *OLD, status=6),
                   "has the data file of another database")
        swap(x, other)
    node.start()
    for name, value in (("x", "of x"), ("y", "of y"), ("z", "of y")):
        expect(kiln("get", cluster.url(name), "c", "k"), value)
    cluster.stop()


def join_reply(cluster, node):
    own = dict(line.split(":", 1) for line in node.ask("KILN.NODE").decode().split())
    return cluster.nodes[0].ask("KILN.CLUSTER", "JOIN", own["uuid"], own["peer_address"],
                                own["client_address"])


def asks_to_join(cluster, node):
    """The leader asks one new node at a time, but two operators must not starve each other."""
    return isinstance(join_reply(cluster, node), int)


def check_a_plain_leader_refuses_an_encrypted_node():
    """The leader does not rely on the kiln command to compare the two nodes."""
    leader = Node("plainly", new=True)
    ENVIRONMENT["KILN_KEY_FILE"] = OLD[1]
    node = Node("keyed")
    del ENVIRONMENT["KILN_KEY_FILE"]
    Cluster(leader).settle()
    expect(join_reply(Cluster(leader), node), "is encrypted and the leader is not")
    assert leader.ask("KILN.CLUSTER", "STATUS").count(b"member ") == 1
    leader.stop()
    node.stop()


def check_a_node_with_another_key_does_not_join():
    cluster = Cluster(Node("first", *OLD, *fallback(NEW), new=True))
    plain = Cluster(Node("keyless", new=True))
    cases = [(cluster, (), "is not encrypted, but the cluster is"),
             (cluster, OTHER, "the leader has a key that"),
             (cluster, NEW, "the leader has a key that"),
             (cluster, OTHER + fallback(OLD), "has a key that 127.0.0.1"),
             (plain, OLD, "is encrypted, but the cluster is not")]
    for n, (leader, options, words) in enumerate(cases):
        node = Node(f"joiner{n}", *options)
        expect(leader.manage("join", node.address, status=BAD_SECRET), words)
        assert leader.ask("KILN.CLUSTER", "STATUS").count(b"member ") == 1
        expect(node.ask("KILN.NODE"), "id:0")
        node.stop()
    second, third = Node("second", *NEW, *fallback(OLD)), Node("third", *OLD, *fallback(NEW))
    soon(lambda: any([asks_to_join(cluster, second), asks_to_join(cluster, third)]), 20)
    cluster.add(second)
    cluster.add(third)
    second.stop()
    second.start(*NEW)  # too early
    soon(lambda: "has a key that" in second.log() and "has a key that" in cluster.nodes[0].log())
    expect(cluster.ask("SET", "k", "v"), "OK")
    second.stop()
    second.start(*OLD, *fallback(NEW))
    cluster.settle()
    cluster.stop()
    plain.stop()


def check_passphrases():
    """Each node has its own salt, and a snapshot has the source's."""
    phrase = ("--passphrase-file", "phrase")
    cluster = Cluster(first := Node("phrase1", *phrase, *SMALL_LOG, new=True))
    create(cluster, 1)
    fill(cluster, 1000, 1)
    cluster.add(second := Node("phrase2", *phrase, *SMALL_LOG))
    assert second.info("raft_snapshots_installed") >= 2
    kiln("backup", cluster.url("shop"), "phrase.backup")
    cluster.stop()
    kiln("restore", "phrase.db", "phrase.backup", *phrase)
    for node in (first, second):
        salt = open(node.directory + "/log.key", "rb").read()[20:36]
        for path in glob.glob(node.directory + "/**/data.kdb", recursive=True):
            assert salt in open(path, "rb").read(1 << 16), path
    second.start(*NEW, *fallback(phrase))
    second.stop()
    kiln("check", "phrase2", *NEW)


# ---- between plain and encrypted ----

def check_conversion():
    plain = Cluster(Node("before", new=True))
    create(plain, 1)
    fill(plain, 100, 1)
    for name in ("shop", "parts", ""):
        kiln("backup", plain.url(name), f"before-{name}.backup")
    os.mkdir("after")
    kiln("restore", "redis", "before-.backup/redis.backup")
    kiln("copy", "redis", "after/db", "--new-key-file", "old.key")
    cluster = Cluster(Node("after", *OLD, new=True))
    expect(cluster.ask("GET", MARKER + "1-0"), MARKER)
    for name in ("shop", "parts"):
        backup = f"before-{name}.backup"
        refusal = kiln("restore", cluster.url(name), backup, status=BAD_SECRET)
        assert re.search("the cluster is encrypted.*--new-key-file", refusal), refusal
        expect(kiln("restore", plain.url("keyed"), backup, *OLD, status=BAD_SECRET),
               "the backup is not encrypted")
        kiln("restore", cluster.url(name), backup, "--new-key-file", "other.key", status=BAD_SECRET)
        kiln("restore", cluster.url(name), backup, "--new-key-file", "old.key")
        kiln("record", "load", cluster.url(name), "notes", "-", text=rows(1, 2))
        assert notes(cluster, name) == 101
        kiln("backup", cluster.url(name), backup := f"after-{name}.backup")
        keyed = ("restore", cluster.url("keyed" + name), backup)
        expect(kiln(*keyed, *OTHER, status=BAD_SECRET), "the key is wrong")
        expect(kiln(*keyed, "--key-file", "missing", status=BAD_SECRET), "must name a file")
        kiln(*keyed, *OLD)
        assert notes(cluster, "keyed" + name) == 101
        kiln("restore", plain.url("back" + name), backup, status=BAD_SECRET)
        kiln("restore", plain.url("back" + name), backup, *OLD, "--decrypt")
        assert notes(plain, "back" + name) == 101
    kiln("record", "load", cluster.url("parts"), "notes", "-", text=rows(9, 3))
    kiln("backup", cluster.url("parts"), "later.backup", "--since", "after-parts.backup")
    chain = ("restore", cluster.url("chain"), "after-parts.backup", "later.backup")
    kiln(*chain, status=BAD_SECRET)
    kiln(*chain, *OLD)
    assert notes(cluster, "chain") == 110
    kiln("restore", "embedded", "before-shop.backup")
    expect(kiln("copy", "embedded", cluster.url("copied"), status=BAD_SECRET),
           "the cluster is encrypted")
    kiln("copy", "embedded", cluster.url("copied"), "--new-key-file", "old.key")
    assert notes(cluster, "copied") == 100
    expect(kiln("restore", cluster.url("piped"), "-", *OLD, status=2), "only against a file")
    expect(kiln("list", cluster.url("shop"), *OLD, status=2), "the nodes hold the key")
    expect(kiln("key", "change", cluster.url("shop"), *OLD, status=2), "rolling restarts")
    cluster.stop()
    plain.stop()
    for path in ("before", "before/db", "before/databases/shop"):
        expect(kiln("encrypt", path, *OLD, status=1), "belongs to a node")
    kiln("check", "after", *OTHER, status=BAD_SECRET)
    assert not [path for path in files("after") if MARKER.encode() in open(path, "rb").read()]


def check_a_large_input_passes_through_a_socket():
    cluster = Cluster(Node("large", *OLD, new=True))
    cluster.manage("create", "shop")
    kiln("container", "define", cluster.url("shop"), "notes")
    line = f"{MARKER} {'x' * 100000}\n"
    kiln("record", "load", cluster.url("shop"), "notes", "-", text="text\n" + line * 340)
    assert cluster.sql("shop", "SELECT sum(length(text)) FROM notes") == [340 * (len(line) - 1)]
    cluster.stop()
    shutil.rmtree("large")


# ---- a stored node ----

def golden_record(archive):
    """One killed node.  Half of its data is in checkpoints, and the rest only in the log."""
    cluster = Cluster(node := Node("node1", *OLD, new=True))
    create(cluster, 1)
    for name in ("shop", "parts"):
        expect(cluster.ask("KILN.TXN", name, "COMPRESS", "notes", "ON", "KEYCOMPRESS", "k", "ON"),
               "OK")
    fill(cluster, 50, 1)
    node.stop()
    node.start()
    fill(cluster, 50, 2)
    node.kill()
    subprocess.run(["sh", "-ec", "find node1 -type f -exec fallocate --dig-holes {} \\; ; "
                    "tar -c --sparse --hole-detection=raw --sort=name --owner=0 --group=0 "
                    '--numeric-owner --mtime=@1 node1 | gzip -9n >"$1"', "sh", archive], check=True)


def check_golden():
    archive = os.environ["KILN_SRC"] + "/tests/golden/node_encrypted1/node.tar.gz"
    subprocess.run(["tar", "-xzf", archive], check=True)
    assert open("node1/db/data.kdb", "rb").read()[8] == 8  # a format that earlier releases refuse
    cluster = Cluster(Node("node1", *OLD))
    for name in ("shop", "parts"):
        assert notes(cluster, name) == 100
        expect(cluster.ask("KILN.TXN", name, "SCHEMA"), "b'compressed', 1")
    assert cluster.ask("GET", MARKER + "2-0").decode() == rows(50, 0)
    cluster.stop()


if __name__ == "__main__":
    for path, text in [*((name + ".key", key) for name, key in KEYS.items()), ("phrase", "a b c")]:
        with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            print(text, file=file)
    if "KILN_GOLDEN_RECORD" in os.environ:
        golden_record(os.environ["KILN_GOLDEN_RECORD"])
    else:
        run([check for name, check in list(globals().items()) if name.startswith("check_")])
