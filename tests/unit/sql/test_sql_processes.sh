#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Two processes alternate schema changes and writes, and a third reads through the extension.
set -u
export PATH=$KILN_BUILD/bin:$PATH LD_LIBRARY_PATH=$KILN_BUILD/lib
export PYTHONPATH=$KILN_SRC/bindings/python KILN_LIBRARY=$KILN_BUILD/lib/libkiln.so

[ -z "${KILN_SANITIZE:-}" ] || { echo "skipped: Python cannot load a sanitized library"; exit 77; }

# Some builds of Python cannot load extensions.  That of Debian can.
/usr/bin/python3 -B - <<'END'
import multiprocessing
import sqlite3
import subprocess

import kiln.dbapi


def by_library():
    return kiln.dbapi.connect("db", timeout=1, isolation_level=None)


def by_extension():
    connection = sqlite3.connect(":memory:", isolation_level=None)
    connection.enable_load_extension(True)
    connection.load_extension("kiln_sqlite")
    connection.execute("SELECT kiln_attach('db')")
    return connection


def serve(pipe, connect):
    connection = connect()
    for text in iter(pipe.recv, None):
        try:
            pipe.send(connection.execute(text).fetchall())
        except sqlite3.Error as error:
            pipe.send(str(error))
    connection.close()


class Process:
    def __init__(self, connect):
        self.pipe, other = multiprocessing.Pipe()
        self.process = multiprocessing.get_context("fork").Process(
            target=serve, args=(other, connect), daemon=True)
        self.process.start()
        other.close()
        self("SELECT 1")

    def __call__(self, text, rows=None, error=None):
        self.pipe.send(text)
        got = self.pipe.recv()
        assert error in got if error else not isinstance(got, str), (text, got)
        assert rows is None or got == rows, (text, got)

    def close(self):
        self.pipe.send(None)
        self.process.join()
        assert self.process.exitcode == 0


def alternate(one, other, t):
    one(f"CREATE TABLE {t}(id INTEGER PRIMARY KEY, a INT)")
    for process in one, other, one, other:
        process(f"INSERT INTO {t}(a) VALUES (7)")
    one(f"SELECT id FROM {t}", [(1,), (2,), (3,), (4,)])
    other(f"UPDATE {t} SET a = id")
    other(f"CREATE UNIQUE INDEX {t}_a ON {t}(a)")
    one(f"INSERT INTO {t}(a) VALUES (2)", error="already has")

    # The aborted change has the same version of the dictionary as the other process's.
    one("BEGIN")
    one(f"ALTER TABLE {t} ADD lost INT")
    one("ROLLBACK")
    other(f"ALTER TABLE {t} ADD b TEXT DEFAULT 'x'")
    one(f"INSERT INTO {t}(a) VALUES (5)")
    one(f"SELECT * FROM {t} WHERE a = 5", [(5, 5, "x")])

    one("BEGIN")
    one(f"SELECT count(*) FROM {t}", [(5,)])
    other(f"DELETE FROM {t} WHERE a = 1")
    one(f"SELECT count(*) FROM {t}", [(5,)])
    one(f"DELETE FROM {t}", error="another writer has committed")
    one("ROLLBACK")
    one("BEGIN")
    one(f"SELECT count(*) FROM {t}", [(4,)])
    one(f"DELETE FROM {t} WHERE a = 2")
    other(f"SELECT count(*) FROM {t}", [(4,)])
    one("COMMIT")

    other(f"DROP TABLE {t}")
    other(f"CREATE TABLE {t}(z TEXT NOT NULL)")
    one(f"INSERT INTO {t} VALUES (NULL)", error="NOT NULL")
    one(f"INSERT INTO {t} VALUES ('new')")
    other(f"SELECT * FROM {t}", [("new",)])


def declare(one, other, t):
    """These changes need no new field, because the shared fields exist."""
    for arguments in (["container", "define", "db", t],
                      ["record", "put", "db", t, '{"p": 1, "q": 2}']):
        subprocess.run(["kiln", *arguments], check=True, stdout=subprocess.DEVNULL)
    one(f"SELECT * FROM {t}", [(1, 2)])
    other(f"ALTER TABLE {t} DROP q")
    one(f"SELECT * FROM {t}", [(1,)])
    other(f"ALTER TABLE {t} ADD r INT NOT NULL DEFAULT 9")
    one(f"INSERT INTO {t}(p) VALUES (2)")
    other(f"SELECT * FROM {t}", [(1, 9), (2, 9)])


owner, guest, reader = Process(by_library), Process(by_library), Process(by_extension)
subprocess.run("kiln field define db p:int q:int r:int".split(), check=True,
               stdout=subprocess.DEVNULL)
alternate(owner, guest, "t1")
alternate(guest, owner, "t2")
declare(owner, guest, "u1")
declare(guest, owner, "u2")
reader("SELECT kiln_refresh()")
owner.close()
guest("INSERT INTO t1 VALUES ('last')")
reader("SELECT count(*) FROM t1", [(2,)])
reader("DELETE FROM t1", error="only read")
guest.close()
reader.close()
subprocess.run(["kiln", "check", "db"], check=True, stdout=subprocess.DEVNULL)
END
