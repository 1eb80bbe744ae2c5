# SPDX-License-Identifier: Apache-2.0
"""A new Django project: its commands, and its admin site under gunicorn with four workers."""
import contextlib
import http.cookiejar
import os
import socket
import sqlite3
import subprocess
import sys
import tempfile
import textwrap
import unittest
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from django.core import management

import kiln
from test_cluster import free_addresses
from test_dbapi import TIMEOUT, start_kilnd

MODELS = """
    from django.db import models

    class Shelf(models.Model):
        name = models.CharField(max_length=40, unique=True)
        visits = models.PositiveIntegerField(default=0)

    class Book(models.Model):
        shelf = models.ForeignKey(Shelf, models.CASCADE)
        title = models.CharField(max_length=40)
        price = models.DecimalField(max_digits=8, decimal_places=2)
        day = models.DateField()
        facts = models.JSONField()
"""
FILES = {
    "shop/__init__.py": "", "shop/migrations/__init__.py": "", "shop/models.py": MODELS,
    "shop/admin.py": """
        from django.contrib import admin
        from .models import Book, Shelf
        admin.site.register([Book, Shelf])
    """,
    "web/urls.py": """
        from django.contrib import admin
        from django.db import transaction
        from django.http import HttpResponse
        from django.urls import path
        from shop.models import Shelf

        @transaction.atomic
        def visit(request):
            shelf = Shelf.objects.get()
            shelf.visits += 1
            shelf.save()
            return HttpResponse(str(shelf.visits))

        urlpatterns = [path("admin/", admin.site.urls), path("visit/", visit)]
    """,
    # With --preload, the workers inherit an open connection.
    "web/preloaded.py": """
        from .wsgi import application
        from shop.models import Shelf
        Shelf.objects.count()
    """,
    "shop/tests.py": """
        from django.db import IntegrityError, transaction
        from django.test import TestCase, TransactionTestCase
        from .models import Book, Shelf

        class RolledBack(TestCase):
            def test(self):
                Shelf.objects.create(name="a")
                with self.assertRaises(IntegrityError), transaction.atomic():
                    Shelf.objects.create(name="a")
                self.assertEqual(Shelf.objects.count(), 1)

        class Flushed(TransactionTestCase):
            reset_sequences = True

            def test_keys(self):
                self.assertEqual(Shelf.objects.create(name="a").id, 1)
                with self.assertRaises(IntegrityError), transaction.atomic():
                    Book.objects.create(shelf_id=2, price=1, day="2024-02-29", facts={})

            test_keys_again = test_keys
    """}
SETTINGS = """
import kiln
INSTALLED_APPS += ["shop", "django.contrib.sites", "django.contrib.flatpages",
                   "django.contrib.redirects"]
SITE_ID = 1
DATABASES = {"default": {"ENGINE": "kiln.django", "NAME": %r,
                         "OPTIONS": {"timeout": 120, "secret": %r}}}
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
"""


class Cases:
    secret = None
    visitors = 8

    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        self.target = self.make_target()
        management.call_command("startproject", "web", ".")
        for name, text in FILES.items():
            Path(name).parent.mkdir(exist_ok=True)
            Path(name).write_text(textwrap.dedent(text))
        with open("web/settings.py", "a") as settings:
            settings.write(SETTINGS % (self.target, self.secret))

    def manage(self, *commands):
        """Several commands in one process, which saves Django's start."""
        program = "import django; django.setup(); from django.core.management import call_command\n"
        program += "".join(f"call_command(*{command.split()})\n" for command in commands)
        result = subprocess.run(
            [sys.executable, "-c", program], capture_output=True, text=True,
            env={**os.environ, "DJANGO_SETTINGS_MODULE": "web.settings",
                 "DJANGO_SUPERUSER_PASSWORD": "secret"})
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    @contextlib.contextmanager
    def serving(self):
        with socket.create_server(("127.0.0.1", 0)) as listener, subprocess.Popen(
                [sys.executable, "-m", "gunicorn", "--workers=4", "--preload", "web.preloaded",
                 "--log-level=warning", f"--timeout={TIMEOUT}", f"--bind=fd://{listener.fileno()}"],
                pass_fds=[listener.fileno()]) as server:
            self.site = f"http://127.0.0.1:{listener.getsockname()[1]}"
            self.cookies = http.cookiejar.CookieJar()
            self.browser = urllib.request.build_opener(
                urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(self.cookies))
            listener.close()
            try:
                yield
            finally:
                server.terminate()

    def get(self, path, data=None):
        with self.browser.open(self.site + path, data, TIMEOUT) as reply:
            return reply.read().decode()

    def post(self, path, **fields):
        self.get(path)
        token, = (cookie.value for cookie in self.cookies if cookie.name == "csrftoken")
        fields["csrfmiddlewaretoken"] = token
        return self.get(path, urllib.parse.urlencode(fields).encode())

    def sql(self, text):
        with kiln.connect(self.target, timeout=TIMEOUT, secret=self.secret) as client:
            return [tuple(row) for row in client.sql(text)]

    def test_project(self):
        self.manage("makemigrations shop", "migrate",
                    "createsuperuser --noinput --username=ada --email=ada@example.org")
        book = {"shelf": 1, "title": "Dune", "price": "9.50", "day": "2024-02-29", "facts": '["a"]'}
        with self.serving():
            self.assertIn("Site administration", self.post(
                "/admin/login/?next=/admin/", username="ada", password="secret"))
            for expected in ("added successfully", "already exists"):
                self.assertIn(expected, self.post("/admin/shop/shelf/add/", name="top", visits=0))
            self.assertIn("added successfully", self.post("/admin/shop/book/add/", **book))
            self.assertIn("changed successfully",
                          self.post("/admin/shop/book/1/change/", **{**book, "title": "Emma"}))
            self.assertIn("1 user", self.get("/admin/auth/user/?q=AD"))
            with ThreadPoolExecutor(self.visitors) as pool:
                self.assertEqual(sorted(map(int, pool.map(self.get, ["/visit/"] * 40))),
                                 list(range(1, 41)))

        self.sql("ALTER TABLE shop_book ADD CONSTRAINT compressed")
        Path("shop/models.py").write_text(textwrap.dedent(
            MODELS.replace("40, unique", "80, unique").replace("Field()", "Field(null=True)")
            + "        pages = models.IntegerField(default=7, db_index=True)\n"))
        self.manage("makemigrations shop", "migrate", "test --noinput" + self.test_options)
        self.assertEqual(self.sql("SELECT name, title, price, day, facts, pages FROM shop_book "
                                  "JOIN shop_shelf ON shop_shelf.id = shelf_id"),
                         [("top", "Emma", 9.5, "2024-02-29", '["a"]', 7)])
        with kiln.connect(self.target, timeout=TIMEOUT, secret=self.secret) as client:
            self.assertEqual([client.count(table) for table in (
                "auth_user", "django_session", "django_admin_log", "shop_book")], [1, 1, 3, 1])
        self.assertEqual(self.sql("SELECT name FROM sqlite_master WHERE sql LIKE '%compressed%'"),
                         [("shop_book",)])
        self.manage("inspectdb", "flush --noinput")
        self.assertEqual(self.sql("SELECT count(*) FROM auth_user"), [(0,)])
        self.assertEqual([name for name in os.listdir() if "test_" in name or "sqlite" in name], [])


class EncryptedDirectory(Cases, unittest.TestCase):
    test_options = " --parallel=2"

    def make_target(self):
        Path("key").write_text("81" * 32)
        self.secret = kiln.Secret(key_file="key")
        return os.path.abspath("site.db")


class Address(Cases, unittest.TestCase):
    test_options = ""

    def make_target(self):
        address, peer = free_addresses(2)
        self.addCleanup(self.enterContext(start_kilnd("node", address, peer, "--new")).kill)
        return f"kiln://{address}/site"


class Partitions(Address):
    visitors = 1  # a transaction that reads without FOR UPDATE may have to be repeated

    def make_target(self):
        url = super().make_target()
        with kiln.connect(url, timeout=TIMEOUT) as client:
            client.create(partitions=2, copies=1)
        return url

    def test_an_imported_database_continues(self):
        with open("web/settings.py", "a") as settings:
            settings.write('import os\nif not os.path.exists("moved"):\n    DATABASES["default"] = '
                           '{"ENGINE": "django.db.backends.sqlite3", "NAME": "old.sqlite3"}\n')
        self.manage("makemigrations shop", "migrate")
        with contextlib.closing(sqlite3.connect("old.sqlite3")) as old, old:
            old.executemany("INSERT INTO shop_shelf(name, visits) VALUES (?, ?)",
                            [(n, n // 2) for n in range(2100)])
            old.execute("DELETE FROM shop_shelf WHERE id > 2050")
        subprocess.run([os.environ["KILN_BUILD"] + "/bin/kiln", "import", self.target,
                        "old.sqlite3"], check=True, capture_output=True)
        Path("moved").touch()
        insert = "INSERT INTO shop_shelf(name, visits) VALUES (?, 0) RETURNING id"
        self.assertEqual(self.sql(insert.replace("?", "'a'")), [(2101,)])

        # A rebuild that fails leaves the table as it was.
        schema = self.sql("SELECT name, sql FROM sqlite_master ORDER BY name")
        Path("shop/models.py").write_text(textwrap.dedent(MODELS.replace("=0", "=0, unique=True")))
        with self.assertRaisesRegex(AssertionError, "IntegrityError"):
            self.manage("makemigrations shop", "migrate")
        self.assertEqual(self.sql("SELECT name, sql FROM sqlite_master ORDER BY name"), schema)
        self.sql("UPDATE shop_shelf SET visits = id")
        self.manage("migrate")
        self.assertEqual(self.sql("SELECT count(*), max(id) FROM shop_shelf"), [(2051, 2101)])

        self.sql("PRAGMA foreign_keys = OFF; INSERT INTO shop_book VALUES (1, '', 0, 0, '1', 2060)")
        with self.assertRaisesRegex(AssertionError, "invalid foreign key"):
            self.manage("migrate shop 0001")
