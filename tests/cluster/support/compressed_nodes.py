# SPDX-License-Identifier: Apache-2.0
"""Compression of partitioned and replicated databases on kilnd processes."""
import glob
import json
import subprocess

from restarting_nodes import Cluster, Node, kiln
from served_nodes import BIN, expect, run, soon

COUNT = 6000
OPTIONS = ("--log-max", "256k", "--repair-after", "1s")
cluster = Cluster(Node("a", *OPTIONS, new=True))


def text(n):
    return f"order {n * 7919 % 100003} was shipped to the customer by the usual carrier." * 4


def fill(name, *options):
    kiln("record", "load", cluster.url(name), "notes", "-", *options,
         text="text\n" + "".join(text(n) + "\n" for n in range(COUNT)))
    keys_put(name)


def keys_put(name):
    if name == "shop":
        expect(cluster.ask("KILN.TXN", name, *pairs("key")), "OK")
        return
    for tag in "abcdefgh":  # which between them reach every partition
        expect(cluster.ask("KILN.TXN", name, *pairs("{%s}" % tag, COUNT // 8)), "OK")


def pairs(prefix, count=COUNT):
    return [word for n in range(count) for word in ("KEYPUT", "k", f"{prefix}{n}", text(n))]


def compressed(name):
    """The names of what SCHEMA reports as compressed."""
    lists = cluster.ask("KILN.TXN", name, "SCHEMA")[0]
    return sorted(row[1].decode() for rows in lists[1::2] for row in rows if b"compressed" in row)


def ratio(place, tree):
    stat = json.loads(kiln("stat", place, tree, "--json"))
    return stat["compression"]["ratio"] if "compression" in stat else 1


def verify(name, parts):
    """Each of the parts ends up compressed, and the database has all its values."""
    assert compressed(name) == ["k", "notes"]
    for part in parts:
        soon(lambda: min(ratio(cluster.url(part), tree) for tree in ("notes", "k")) > 3)
    assert cluster.sql(name, "SELECT count(*), sum(length(text)) FROM notes") == [
        COUNT, sum(len(text(n)) for n in range(COUNT))]
    key = "key7" if name == "shop" else "{c}7"
    assert cluster.ask("KILN.TXN", name, "KEYCOUNT", "k", "-", "+", "KEYGET", "k", key) == [
        COUNT, text(7).encode()]


def partitions(name, count):
    return [f"{name}.{n}" for n in range(count)]


def check_a_replicated_database():
    cluster.manage("create", "shop")
    kiln("container", "define", cluster.url("shop"), "notes")
    fill("shop")
    kiln("compress", cluster.url("shop"), "notes")
    expect(cluster.ask("KILN.TXN", "shop", "KEYCOMPRESS", "k", "on"), "OK")
    verify("shop", ["shop"])


def check_the_setting_of_a_partitioned_database():
    cluster.add(Node("b", *OPTIONS))
    cluster.add(Node("c", *OPTIONS))
    cluster.manage("create", "parts", "--partitions", 2, "--copies", 3)
    url = cluster.url("parts")
    kiln("container", "define", url, "notes")
    expect(cluster.ask("KILN.TXN", "parts", "KEYCOMPRESS", "k", "ON"), "OK")  # before it exists
    fill("parts", "--compress")
    verify("parts", partitions("parts", 2))
    for name in ("shop", "parts"):
        for words, error in [(("COMPRESS", "none", "ON"), "-NOTFOUND"),
                             (("COMPRESS", "notes", "1"), "ON, OFF or RETRAIN"),
                             (("KEYCOMPRESS", "kiln.claims", "ON"), "is reserved")]:
            expect(cluster.ask("KILN.TXN", name, *words), error)
    for tree in ("notes", "k"):
        kiln("compress", url, tree, "--off")
        soon(lambda: ratio(url + ".1", tree) == 1)
    assert compressed("parts") == []
    for tree in ("notes", "k"):
        kiln("compress", url, tree)
        kiln("compress", url, tree, "--retrain")
    kiln("collection", "drop", url, "k")
    keys_put("parts")
    verify("parts", partitions("parts", 2))


def check_splits_moves_and_repair():
    cluster.manage("split", "parts.0")
    cluster.add(Node("d", *OPTIONS))
    cluster.nodes[1].lose()
    soon(lambda: all(len(glob.glob(node + "/databases/parts.*/position")) == 3 for node in "acd"))
    cluster.manage("remove", 2)
    verify("parts", partitions("parts", 3))


def check_backups_and_exports():
    kiln("backup", cluster.url("parts"), "parts.backup")
    kiln("restore", cluster.url("restored"), "parts.backup")
    verify("restored", partitions("restored", 3))
    cluster.manage("create", "imported", "--partitions", 2, "--copies", 1)
    export = subprocess.run([BIN + "/kiln", "export", cluster.url("parts")], check=True,
                            stdout=subprocess.PIPE).stdout
    subprocess.run([BIN + "/kiln", "import", cluster.url("imported")], check=True, input=export,
                   stdout=subprocess.DEVNULL)
    verify("imported", partitions("imported", 2))
    keys = kiln("dump", cluster.url("shop"), "k")
    kiln("load", cluster.url("imported"), "loaded", "--create", "--compress", text=keys)
    kiln("container", "define", cluster.url("imported"), "defined", "--compress")
    kiln("compress", cluster.url("imported"), "created", "--create")
    assert compressed("imported") == ["created", "defined", "k", "loaded", "notes"]


def check_the_files_of_the_last_node():
    """It has received all of these as snapshots."""
    cluster.settle()
    cluster.stop()
    kiln("check", "d")
    for name in ("shop", *partitions("parts", 3)):
        assert min(ratio("d/databases/" + name, tree) for tree in ("notes", "k")) > 3


run([check for name, check in list(globals().items()) if name.startswith("check_")])
