# SPDX-License-Identifier: Apache-2.0
"""For test_readers.sh: create the database "db" in a state, or read it through each interface."""
import contextlib
import os
import sqlite3
import sys
import traceback

import kiln
import kiln.dbapi

STATE = sys.argv[1]
SECRET = kiln.Secret(key_file="key") if "encrypted" in STATE else None
SELECT, INSERT = "SELECT x FROM t", "INSERT INTO t(x) VALUES (1)"


def create():
    db = kiln.open("db", shared=True, secret=SECRET)
    db.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, x INTEGER); INSERT INTO t(x) VALUES (42)")
    with db.write() as txn:
        txn.collection("pairs", create=True)[b"key"] = b"value"
    if "crashed" in STATE:
        os._exit(0)
    db.close()


@contextlib.contextmanager
def database():
    with kiln.open("db", shared=True, secret=SECRET) as db:
        yield db.sql


@contextlib.contextmanager
def client():
    with kiln.connect("db", secret=SECRET) as db:
        db.create(exist_ok=True)
        yield db.sql


@contextlib.contextmanager
def dbapi():
    with contextlib.closing(kiln.dbapi.connect("db", secret=SECRET)) as db:
        yield db.execute


@contextlib.contextmanager
def extension():
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        db.enable_load_extension(True)
        db.load_extension(os.environ["KILN_BUILD"] + "/lib/kiln_sqlite")
        db.execute("SELECT kiln_attach('db'%s)" % (", 'ro', 'key_file', 'key'" if SECRET else ""))
        yield db.execute


@contextlib.contextmanager
def alchemy():
    import sqlalchemy
    import kiln.sqlalchemy  # noqa: F401
    engine = sqlalchemy.create_engine("kiln:///db", connect_args={"secret": SECRET})
    assert sqlalchemy.inspect(engine).get_table_names() == ["t"]
    with engine.begin() as db:
        yield db.exec_driver_sql
    engine.dispose()


@contextlib.contextmanager
def framework():
    import django.conf
    import django.db
    django.conf.settings.configure(DATABASES={
        "default": {"ENGINE": "kiln.django", "NAME": "db", "OPTIONS": {"secret": SECRET}}})
    django.setup()
    # A block takes the writer lock if it can.
    block = django.db.transaction.atomic if "denied" in STATE else contextlib.nullcontext
    with block(), django.db.connection.cursor() as cursor:
        assert django.db.connection.introspection.table_names() == ["t"]
        yield lambda text: cursor.execute(text).fetchall()
    django.db.connection.close()


def use(interface):
    threads = len(os.listdir("/proc/self/task"))
    with interface() as run:
        assert [tuple(row) for row in run(SELECT)] == [(42,)]
        if STATE == "closed" and interface is not alchemy and interface is not framework:
            assert len(os.listdir("/proc/self/task")) == threads, "it has started a thread"
        if "denied" in STATE:
            try:
                list(run(INSERT))
            except Exception as error:
                reason = "only read" if interface is extension else "no write permission"
                assert reason in str(error), error
            else:
                raise AssertionError("it has written")


def main():
    failed = False
    for interface in database, client, dbapi, extension, alchemy, framework:
        try:
            use(interface)
        except Exception:
            print(f"{interface.__name__}: {traceback.format_exc(-2)}")
            failed = True
    sys.exit(failed)


create() if "create" in sys.argv else main()
