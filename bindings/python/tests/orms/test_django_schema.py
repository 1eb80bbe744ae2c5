# SPDX-License-Identifier: Apache-2.0
"""Django's migrations, introspection and query log are the same on kiln as on SQLite."""
import contextlib
import difflib
import os
import sqlite3
import subprocess
import sys
import tempfile
import textwrap
import unittest
from concurrent.futures import ThreadPoolExecutor

import kiln.dbapi
from test_cluster import free_addresses
from test_dbapi import TIMEOUT, start_kilnd

MIGRATIONS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "django_migrations.py")


class Schema(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))

    def start_node(self):
        address, peer = free_addresses(2)
        self.node = self.enterContext(start_kilnd("node", address, peer, "--new"))
        self.addCleanup(self.node.kill)
        return f"kiln://{address}/site"

    def python(self, *arguments):
        """A process of its own, because Django is configured only once."""
        result = subprocess.run([sys.executable, *arguments], capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stdout[-2000:] + result.stderr)
        return result.stdout

    def test_migrations(self):
        targets = [("django.db.backends.sqlite3", "peer"), ("kiln.django", "site.db"),
                   ("kiln.django", self.start_node())]
        with ThreadPoolExecutor() as pool:
            wanted, *others = pool.map(lambda target: self.python(MIGRATIONS, *target), targets)
        self.assertIn("class ShopSeat(", wanted)
        self.assertEqual(wanted.count("refused"), 5)
        self.assertTrue(wanted.endswith("tables: []\n"))
        for (_, name), got in zip(targets[1:], others):
            lines = difflib.unified_diff(wanted.split("\n"), got.split("\n"), "SQLite", name, n=1)
            self.assertTrue(got == wanted, "\n".join(lines)[:4000])

    def test_query_log_needs_no_node(self):
        """Otherwise a node that fails after a commit would make that commit look failed."""
        program = textwrap.dedent(f"""
            import os, django.conf, django.db
            django.conf.settings.configure(DEBUG=True, DATABASES={{"default": {{
                "ENGINE": "kiln.django", "NAME": {self.start_node()!r},
                "OPTIONS": {{"timeout": {TIMEOUT}}}}}}})

            def then_kill(execute, *arguments):
                execute(*arguments)
                os.kill({self.node.pid}, 9)

            cursor = django.db.connection.cursor()
            cursor.execute("CREATE TABLE t(a TEXT)")
            with django.db.connection.execute_wrapper(then_kill):
                cursor.execute("INSERT INTO t VALUES (%s)", ["it's"])
            print(django.db.connection.queries[-1]["sql"])""")
        self.assertEqual(self.python("-c", program), "INSERT INTO t VALUES ('it''s')\n")

    def test_limits(self):
        """Django 6 asks for them, to divide its statements."""
        for name in "site.db", self.start_node():
            with contextlib.closing(kiln.dbapi.connect(name, timeout=TIMEOUT)) as db:
                columns = db.getlimit(sqlite3.SQLITE_LIMIT_COLUMN)
                self.assertEqual(len(db.execute("SELECT 1" + ", 1" * (columns - 1)).fetchone()),
                                 columns)
                last = db.getlimit(sqlite3.SQLITE_LIMIT_VARIABLE_NUMBER)
                self.assertEqual(db.execute(f"SELECT ?{last}", [7] * last).fetchall(), [(7,)])

    def test_flexible_types(self):
        program = textwrap.dedent("""
            import sys, django.conf, django.db
            django.conf.settings.configure(DATABASES={"default": {
                "ENGINE": "kiln.django", "NAME": sys.argv[1],
                "OPTIONS": {"flexible_types": True, "timeout": 120}}})
            cursor = django.db.connection.cursor()
            cursor.execute("CREATE TABLE t(a INTEGER)")
            cursor.execute("INSERT INTO t VALUES ('seven')")
            print(cursor.execute("SELECT a FROM t").fetchall())""")
        for name in "site.db", self.start_node():
            self.assertEqual(self.python("-c", program, name), "[('seven',)]\n")

    def test_unsupported_versions(self):
        said = self.python("-c", textwrap.dedent("""
            import sys, django, django.core.exceptions, django.db.utils
            for version in (2, 2), (3, 1), (7, 0):
                django.VERSION, django.__version__ = version, "%d.%d" % version
                try:
                    django.db.utils.load_backend("kiln.django")
                except django.core.exceptions.ImproperlyConfigured as error:
                    print(error)"""))
        self.assertRegex(said, "".join(f".*Django {version}: it supports Django 3.2 to 6.x.*\n"
                                       for version in ("2.2", "3.1", "7.0")))
