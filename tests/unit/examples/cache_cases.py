# SPDX-License-Identifier: Apache-2.0
"""The cases of test_examples_cache.sh.  A folder stands for the bucket."""
import contextlib
import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time
import unittest

import kiln

CACHE = [sys.executable, os.environ["KILN_SRC"] + "/examples/cache/cache.py", "shop.db", "cache"]
ROWS = "SELECT id, item, cents FROM prices ORDER BY id"


def cached():
    with contextlib.closing(sqlite3.connect("cache")) as cache:
        with contextlib.suppress(sqlite3.OperationalError):  # it has no tables yet
            return cache.execute(ROWS).fetchall()


def rows(path="shop.db"):
    with kiln.connect(path) as shop:
        return [tuple(row) for row in shop.sql(ROWS)]


class Cache(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        self.shop = self.enterContext(kiln.connect("shop.db"))
        self.shop.create()
        self.shop.sql("""CREATE TABLE prices(id INTEGER PRIMARY KEY, item TEXT, cents INTEGER,
                                             CONSTRAINT change_feed);
                         INSERT INTO prices VALUES (1, 'tea', 250), (2, 'milk', 90)""")

    def start(self, command):
        process = self.enterContext(subprocess.Popen(command))
        self.addCleanup(process.kill)
        return process

    def eventually(self, condition):
        for _ in range(1200):
            if condition():
                return
            time.sleep(0.05)
        self.fail("it never happened")

    def catch_up(self):
        """Returns whether the cache was filled again."""
        errors = subprocess.run([*CACHE, "--once"], check=True, stderr=subprocess.PIPE).stderr
        self.assertEqual(cached(), rows())
        return b"filling the cache again" in errors

    def test_kills(self):
        for round in range(3):
            cache = self.start(CACHE)
            self.eventually(lambda: cached() == rows())
            for n in range(20):
                self.shop.sql("""INSERT INTO prices(item, cents) VALUES ('new', 1);
                                 UPDATE prices SET cents = cents + 1;
                                 DELETE FROM prices WHERE cents % 11 = 0""")
                if n == 5 * round:
                    cache.kill()
            cache.wait()
        self.assertFalse(self.catch_up())

    def test_altered_table(self):
        self.catch_up()
        self.shop.sql("""ALTER TABLE prices RENAME item TO former;
                         ALTER TABLE prices ADD item TEXT""")
        self.assertTrue(self.catch_up())

    def test_lost_host(self):
        def restored():
            shutil.rmtree("new.db", ignore_errors=True)
            restore = subprocess.run(["kiln", "restore", "new.db", "bucket"], capture_output=True)
            return restore.returncode == 0 and rows("new.db")

        backup = self.start(["kiln", "backup", "shop.db", "bucket", "--follow", "--keep", "7d"])
        self.eventually(restored)
        self.shop.sql("UPDATE prices SET cents = 260 WHERE id = 1")
        saved = rows()
        self.eventually(lambda: restored() == saved)
        backup.kill()
        backup.wait()
        self.shop.sql("INSERT INTO prices VALUES (3, 'never saved', 1)")
        self.assertFalse(self.catch_up())
        self.shop.close()
        shutil.rmtree("shop.db")

        subprocess.run(["kiln", "restore", "shop.db", "bucket"], check=True)
        self.assertEqual(rows(), saved)
        self.assertTrue(self.catch_up())


unittest.main()
