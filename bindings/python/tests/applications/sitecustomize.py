# SPDX-License-Identifier: Apache-2.0
"""Python imports this at its start, also in the processes that an application's tests start.

With KILN_TEST_SIDE=kiln, `import sqlite3` yields kiln.sqlite3.
KILN_TEST_IMPORT names a further module to import.
"""
import importlib
import os
import socket
import sys


def refuse_network(*arguments: object, **keywords: object) -> None:
    raise OSError("the applications are tested without a network")


for owner, name in (socket, "getaddrinfo"), (socket, "gethostbyname"), (socket.socket, "connect"):
    setattr(owner, name, refuse_network)

if os.environ.get("KILN_TEST_SIDE") == "kiln":
    import kiln.sqlite3

    sys.modules["sqlite3"] = sys.modules["sqlite3.dbapi2"] = kiln.sqlite3

if module := os.environ.get("KILN_TEST_IMPORT"):
    importlib.import_module(module)
