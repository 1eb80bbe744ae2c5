# SPDX-License-Identifier: Apache-2.0
"""Clients whose input ends during a slow request: local, with TLS, and in another namespace."""
import ctypes
import os
import select
import socket
import ssl
import struct
import subprocess

from served_nodes import CLOSED, ENDLESS, Client, Node, expect, kiln, run, soon

SLEEP = ("KILN.TXN", "shop", "AFTER", 10**15)  # takes a second, and then fails with TRYAGAIN
CLONE_NEWNET = 0x40000000


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True, timeout=60)


def start(*options, **keywords):
    node = Node(*options, "--new", "--forward", "no", **keywords)  # or it would retry SLEEP
    Client(node).change("KILN.DB", "CREATE", "shop")
    soon(lambda: Client(node).ask("KILN.TXN", "shop", "KEYPUT", "c", "k", "v") == ["OK"])
    return node


def half_closed(node, *commands):
    """It receives urgent data inline, as any client does behind a firewall that clears the flag."""
    client = Client(node)
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_OOBINLINE, 1)
    for command in commands:
        client.send(*command)
    socket.socket.shutdown(client.socket, socket.SHUT_WR)  # that of SSLSocket would end TLS
    return client


def replies_are_exact(node, count):
    for client in [half_closed(node, SLEEP, SLEEP, ["PING"]) for _ in range(count)]:
        assert [client.read()[:9] for _ in range(4)] == ["-TRYAGAIN", "-TRYAGAIN", "PONG", CLOSED]


def a_closed_client_is_noticed(node):
    """Its write waits for the lock, so no reply can reveal that it has gone."""
    holder, client = Client(node), Client(node)
    assert holder.begins("WRITE", "shop")
    listed = b"id=%d " % client.ask("CLIENT", "ID")
    client.send("KILN.TXN", "shop", "KEYPUT", "c", "left", "v").close()
    soon(lambda: listed not in holder.ask("CLIENT", "LIST"))
    holder.close()
    soon(lambda: Client(node).ask("KILN.TXN", "shop", "KEYGET", "c", "left") == [b"v"])


def local_clients():
    node = start("local")
    replies_are_exact(node, 8)
    a_closed_client_is_noticed(node)
    node.stop()


def tls_clients():
    assert kiln("cluster", "certs", "tls", "127.0.0.1")[0] == 0
    node = start("secure", "--tls-ca", "tls/ca.pem", "--tls-cert", "tls/node-127.0.0.1.pem",
                 "--tls-key", "tls/node-127.0.0.1.key",
                 tls=ssl.create_default_context(cafile="tls/ca.pem"))
    replies_are_exact(node, 8)
    a_closed_client_is_noticed(node)
    node.stop()


def remote_clients():
    """This process moves to a network namespace of its own, so it must be the last check."""
    shell("""ip link add name near type veth peer name far
             ip address add 10.0.0.1/24 dev near; ip link set near up""")
    node = start("remote", "--insecure", host="10.0.0.1")
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0
    shell(f"""nsenter --net=/proc/{node.process.pid}/ns/net ip link set far netns {os.getpid()}
              ip address add 10.0.0.2/24 dev far; ip link set far up""")
    soon(node.listens)
    replies_are_exact(node, 4)
    spin = ("KILN.SQL", "shop", ENDLESS + "SELECT count(*) FROM n")
    clients = {client.socket: client for client in (half_closed(node, spin) for _ in range(6))}
    for _ in range(2):
        expect(clients.pop(select.select(clients, [], [], 50)[0][0]).read(), "-CANCELED")
    for ready in select.select(clients, [], [], 0.3)[0]:
        expect(clients[ready].read(), "-TIMEOUT")
    for client in clients.values():
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()
    node.stop()


checks = [local_clients, tls_clients]
if "OWN_NETWORK" in os.environ:
    shell("ip link set lo up")
    checks.append(remote_clients)
run(checks)
