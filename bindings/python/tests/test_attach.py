# SPDX-License-Identifier: Apache-2.0
"""ATTACH of a file that another copy of SQLite in the same process uses.

tests/packages/test_bundle.sh runs this with the bundled libraries, whose SQLite is such a copy.
"""
import contextlib
import os
import sqlite3
import subprocess
import sys
from typing import Any

import kiln.dbapi
from support import Case

WRITER = """import sqlite3, sys
try:
    sqlite3.connect("app.db", timeout=0, isolation_level=None).executescript(sys.argv[1])
except sqlite3.OperationalError as error:
    sys.exit(3 if "locked" in str(error) else 1)"""
DYING = """import os, sys, kiln.dbapi
db = kiln.dbapi.connect(":memory:", isolation_level=None)
db.executescript("ATTACH 'app.db' AS app; PRAGMA app.cache_size = 2; " + sys.argv[1])
os._exit(0)"""
FILL = ("WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 5000) "
        "INSERT INTO app.t SELECT zeroblob(4000) FROM c")


def is_locked_for(script: str) -> bool:
    """Is another process kept from running it?"""
    status = subprocess.run([sys.executable, "-S", "-c", WRITER, script], timeout=60).returncode
    assert status in (0, 3)
    return status == 3


def descriptors() -> int:
    return sum("/app.db" in os.path.realpath(f"/proc/self/fd/{fd}")
               for fd in os.listdir("/proc/self/fd"))


class Journal(Case):
    mode = "delete"

    def own(self) -> sqlite3.Connection:
        db = sqlite3.connect("app.db", timeout=0, isolation_level=None)
        self.addCleanup(db.close)
        db.executescript(f"PRAGMA journal_mode = {self.mode}; CREATE TABLE IF NOT EXISTS t(n)")
        return db

    def attached(self) -> Any:
        db = self.enterContext(contextlib.closing(
            kiln.dbapi.connect(":memory:", timeout=0, isolation_level=None)))
        db.execute("ATTACH 'app.db' AS app")
        db.execute("SELECT * FROM app.t").fetchall()
        return db

    def count(self, db: Any) -> int:
        return int(db.execute("SELECT count(*) FROM t").fetchall()[0][0])

    def test_a_close_keeps_the_programs_locks(self) -> None:
        own = self.own()
        own.executescript("BEGIN IMMEDIATE; INSERT INTO t VALUES (1)")
        for _ in range(5):
            self.attached().close()
        self.assertTrue(is_locked_for("INSERT INTO t VALUES (2)"))
        own.execute("COMMIT")
        self.assertFalse(is_locked_for("INSERT INTO t VALUES (2)"))
        own.execute("INSERT INTO t VALUES (3)")
        self.assertEqual(self.count(self.attached()), 3)

    def test_the_program_opens_after_the_attach(self) -> None:
        self.own().close()
        db, own = self.attached(), self.own()
        own.execute("INSERT INTO t VALUES (1)")
        db.execute("DETACH app")
        own.execute("INSERT INTO t VALUES (2)")
        self.assertEqual(self.count(self.attached()), 2)

    def test_each_writer_excludes_the_other(self) -> None:
        own, db = self.own(), self.attached()
        for first, second in (own, db), (db, own), (db, self.attached()):
            first.execute("BEGIN")
            first.execute("INSERT INTO t VALUES (1)")
            self.assertRaisesRegex(sqlite3.Error, "locked", second.execute, "DELETE FROM t")
            first.execute("COMMIT")
        self.assertEqual((self.count(own), self.count(db)), (3, 3))

    def test_the_programs_close_keeps_kilns_locks(self) -> None:
        own, db = self.own(), self.attached()
        db.executescript("BEGIN; INSERT INTO t VALUES (1)")
        own.close()
        self.assertTrue(is_locked_for("INSERT INTO t VALUES (2)"))
        db.execute("COMMIT")
        self.assertEqual(self.count(self.own()), 1)

    def test_a_reader_keeps_its_state(self) -> None:
        self.own()
        db = self.attached()
        db.execute("BEGIN")
        self.assertEqual(self.count(db), 0)
        self.assertEqual(is_locked_for("INSERT INTO t VALUES (1)"), self.mode != "wal")
        self.assertEqual(self.count(db), 0)

    def test_descriptors_are_reused_and_then_closed(self) -> None:
        own = self.own()
        own.execute("BEGIN IMMEDIATE")
        self.attached().close()
        parked = descriptors()
        for _ in range(5):
            self.attached().close()
        self.assertEqual(descriptors(), parked)
        own.close()
        self.attached().close()
        self.assertEqual(descriptors(), 0)

    def test_a_forked_child_keeps_no_lock(self) -> None:
        self.own().close()
        db = self.attached()
        other = os.open("app.db-shm" if self.mode == "wal" else "app.db", os.O_RDWR)
        self.addCleanup(os.close, other)
        (started, starts), (ended, ends) = os.pipe(), os.pipe()
        if (child := os.fork()) == 0:
            os.write(starts, b".")
            os._exit(len(os.read(ended, 1)))
        try:
            os.read(started, 1)
            db.close()
            os.lockf(other, os.F_TLOCK, 0)
        finally:
            os.write(ends, b".")
            os.waitpid(child, 0)
            for fd in started, starts, ended, ends:
                os.close(fd)

    def test_a_killed_writer_is_recovered(self) -> None:
        self.own().close()
        script = f"{FILL}; BEGIN; UPDATE t SET n = 1 WHERE rowid < 100; DELETE FROM t WHERE n <> 1"
        subprocess.run([sys.executable, "-c", DYING, script], check=True, timeout=120)
        db = self.attached()
        self.assertEqual(self.count(db), 5000)
        db.executescript("DELETE FROM t WHERE rowid > 10; VACUUM app; VACUUM app INTO 'copy.db'")
        db.close()
        self.assertLess(os.path.getsize("app.db"), 100000)
        self.assertEqual(self.own().execute("PRAGMA integrity_check").fetchall(), [("ok",)])
        with contextlib.closing(sqlite3.connect("copy.db")) as copy:
            self.assertEqual(self.count(copy), 10)

    def test_a_mistaken_connect_keeps_the_programs_locks(self) -> None:
        self.own().execute("BEGIN IMMEDIATE")
        self.assertRaises(sqlite3.Error, kiln.dbapi.connect, "app.db")
        self.assertRaises(kiln.Error, kiln.open, "app.db")
        self.assertTrue(is_locked_for("INSERT INTO t VALUES (2)"))


class WriteAheadLog(Journal):
    mode = "wal"
