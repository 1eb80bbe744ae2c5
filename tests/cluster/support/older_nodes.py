# SPDX-License-Identifier: Apache-2.0
"""Compression and change feeds, and the nodes of the older release in KILN_RELEASE_TREE."""
import ctypes
import glob
import os
import subprocess

from restarting_nodes import Cluster, Node, kiln
from served_nodes import BIN, expect, run

OLD = os.environ["KILN_RELEASE_TREE"] + "/build/bin"


class OlderNode(Node):
    program = OLD + "/kilnd"


def refusal(program, *words):
    done = subprocess.run([program, *words], capture_output=True, text=True, timeout=120)
    assert done.returncode != 0, done.stdout
    return done.stderr


def check_an_older_node_does_not_join_after_compression():
    old = OlderNode("late")
    for name, options in (("shop", ()), ("parts", ("--partitions", 2, "--copies", 1))):
        cluster = Cluster(Node(name + "-leader", new=True))
        cluster.manage("create", name, *options)
        for mode in ("ON", "OFF"):
            expect(cluster.ask("KILN.TXN", name, "KEYCOMPRESS", "k", mode), "OK")
        for programs in (BIN, OLD):
            expect(refusal(programs + "/kiln", "cluster", "join", cluster.addresses(), old.address),
                   f"cannot read database {name}")
        assert cluster.ask("KILN.CLUSTER", "STATUS").count(b"member ") == 1
        cluster.add(Node(name + "-second"))
        cluster.stop()
    old.stop()


def check_a_mixed_cluster_restores_only_uncompressed_backups():
    for name, options in (("plain", ()), ("packed", ("--compress",))):
        kiln("load", name + ".db", "k", "--create", *options, text="key\tvalue\n")
        kiln("backup", name + ".db", name + ".backup")
    cluster = Cluster(Node("current", new=True))
    cluster.add(OlderNode("older"))
    expect(refusal(BIN + "/kiln", "restore", cluster.url("packed"), "packed.backup"),
           "node 2 of the cluster cannot read compressed values")
    kiln("restore", cluster.url("plain"), "plain.backup")
    cluster.settle()
    cluster.stop()
    assert os.listdir("current/databases") and not glob.glob("*/databases/packed*")


def check_an_older_leader_adds_a_current_node():
    cluster = Cluster(OlderNode("founder", new=True))
    cluster.add(Node("newer"))
    cluster.stop()


def feed_open_status(url):
    library, size = ctypes.CDLL(BIN + "/../lib/libkiln-client.so"), ctypes.c_uint64
    library.kiln_client_status_name.restype = ctypes.c_char_p
    client, feed, names = ctypes.c_void_p(), ctypes.c_void_p(), (ctypes.c_char_p * 1)(b"k")
    options = (size * 7)(56, 0, 0, 0, ctypes.addressof(names), 1, 0)  # kiln_feed_options
    assert library.kiln_client_open(url.encode(), None, ctypes.byref(client)) == 0
    status = library.kiln_client_feed_open(client, options, None, ctypes.byref(feed))
    library.kiln_client_feed_close(feed)
    library.kiln_client_close(client)
    return library.kiln_client_status_name(status).decode()


def check_a_feed_needs_current_nodes():
    cluster = Cluster(OlderNode("unfed", new=True))
    cluster.manage("create", "shop")
    assert feed_open_status(cluster.url("shop")) == "VERSION"
    cluster.stop()
    cluster = Cluster(Node("feeder", new=True))
    cluster.add(OlderNode("member"))
    for name, options in (("shop", ()), ("parts", ("--partitions", 2, "--copies", 2))):
        cluster.manage("create", name, *options)
        kiln("cluster", "transfer", cluster.addresses(), 1)
        for words in (("KEYFEED", "k", "ON"), ("FEEDKEEP", 60, 0)):
            expect(cluster.ask("KILN.TXN", name, *words), "VERSION")
    cluster.stop()


run([check for name, check in list(globals().items()) if name.startswith("check_")])
