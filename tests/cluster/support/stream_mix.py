# SPDX-License-Identifier: Apache-2.0
"""Random pipelines of streaming commands, cut off at random moments.

usage: stream_mix.py PORT BACKUP ROUNDS
The node has the database shop, and BACKUP is a full backup.  The caller checks the node afterwards.
"""
import random
import socket
import struct
import sys
import time

Command = list[bytes]


def encode(command: Command) -> bytes:
    return b"*%d\r\n" % len(command) + b"".join(b"$%d\r\n%b\r\n" % (len(w), w) for w in command)


def session(mode: str, database: str, text: str, *words: str) -> Command:
    """With `words`, the request has a batch."""
    values = b"".join(bytes([5, len(word)]) + word.encode() for word in words)
    return [*f"KILN.SESSION {database} {mode} 0 0 1000".encode().split(), text.encode(), values]


def restore(rng: random.Random, backup: bytes) -> list[Command]:
    data = bytearray(backup)
    if rng.random() < 0.3:
        data[rng.randrange(len(data))] ^= 1
    size = rng.choice([4000, 100000, 1000000])
    pieces = [bytes(data[at:at + size]) for at in range(0, len(data), size)]
    return [[b"KILN.RESTORE", b"BEGIN", b"twin"],
            *([b"KILN.RESTORE", b"DATA", piece] for piece in pieces), [b"KILN.RESTORE", b"END"]]


def scene(rng: random.Random, backup: bytes) -> list[Command]:
    """A valid sequence, or a single command that disturbs one."""
    name = rng.choice(["shop", "twin"])
    more = [[b"KILN.SHELL", rng.choice([b"MORE", b"MORE", b"CANCEL"])]] * rng.randrange(4)
    chunks = [[b"KILN.BACKUP", b"NEXT"]] * rng.randrange(8)
    single = ["RESET", "QUIT", "READONLY", "MULTI", "HELLO 3", "CLIENT REPLY SKIP", "AUTH a b",
              "KILN.DB DROP twin", "KILN.DB CREATE twin", "KILN.RESTORE END", "KILN.BACKUP NEXT",
              f"KILN.TXN {name} KEYPUT c a b", f"KILN.TXN {name} KEYPUT c a b KEYEXPECT c a ABSENT"]
    return rng.choice([
        [f"KILN.BACKUP DATABASE {name} LEVEL {rng.randrange(2)}".encode().split(), *chunks],
        [[b"KILN.BACKUP", b"REDIS"], *chunks],
        restore(rng, backup),
        [session("READ", name, "BEGIN"),
         session("READ", name, "/*operations*/", "KEYRANGE", "many", "-", "+", "100000"), *more],
        [[b"KILN.SHELL", b"INPUT", name.encode(), b"\x01\x01k"],
         session("WRITE", name, "SELECT ?"), *more],
        [session("WRITE", name, "BEGIN IMMEDIATE"),
         session("WRITE", name, "/*operations*/", "KEYPUT", "c", "k", "v"),
         session("WRITE", name, "COMMIT")],
        [rng.choice(single).encode().split()],
    ])


def converse(rng: random.Random, connection: socket.socket, backup: bytes) -> None:
    commands = scene(rng, backup)
    if rng.random() < 0.4:
        del commands[rng.randrange(len(commands)) + 1:]
    if rng.random() < 0.3:
        commands.insert(rng.randrange(len(commands) + 1), scene(rng, backup)[0])
    connection.settimeout(0.5)
    connection.sendall(b"".join(map(encode, commands)))
    connection.settimeout(rng.choice([0.001, 0.01, 0.1]))
    try:
        for _ in range(rng.choice([0, 2, 200])):
            connection.recv(1 << 20)
    except TimeoutError:
        pass


def main() -> None:
    port, rounds = int(sys.argv[1]), int(sys.argv[3])
    with open(sys.argv[2], "rb") as file:
        backup = file.read()
    rng = random.Random(1)
    clients: dict[int, socket.socket] = {}
    for _ in range(rounds):
        n = rng.randrange(4)
        if n not in clients:
            clients[n] = socket.create_connection(("127.0.0.1", port))
        leaves = rng.random() < 0.4
        try:
            converse(rng, clients[n], backup)
        except OSError:
            leaves = True
        if leaves:
            linger = struct.pack("ii", rng.randrange(2), 0)  # with 1, close resets the connection
            clients[n].setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
            clients.pop(n).close()
            time.sleep(0.005)


if __name__ == "__main__":
    main()
