# SPDX-License-Identifier: Apache-2.0
"""Loopback ports that other tests cannot take: rule 3 of tests/cluster/README.md.

The kernel does not hand out a port that a socket is bound to.  A server that names the port, with
SO_REUSEADDR, can still listen on it.
"""
import atexit
import socket


def free_port() -> int:
    """Reserved until this process exits."""
    keeper = socket.socket()
    atexit.register(keeper.close)
    keeper.bind(("127.0.0.1", 0))
    keeper.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    return int(keeper.getsockname()[1])


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


if __name__ == "__main__":
    # For scripts.  The side that closes first stays in TIME_WAIT, which reserves it for a minute.
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()):
            server.accept()[0].close()
        print(server.getsockname()[1])
