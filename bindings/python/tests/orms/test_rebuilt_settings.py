# SPDX-License-Identifier: Apache-2.0
"""A table keeps its settings and its children when Django or Alembic rebuilds it."""
import contextlib
import re
import subprocess
import sys
import tempfile
import unittest

import sqlalchemy as sa
from alembic.migration import MigrationContext
from alembic.operations import Operations

import kiln.dbapi
import kiln.sqlalchemy

# Django's settings are global, so it has a process of its own.
DJANGO = """
import re, sys, django, django.conf
django.conf.settings.configure(
    DATABASES={"default": {"ENGINE": "kiln.django", "NAME": sys.argv[1]}}, USE_TZ=True)
django.setup()
from django.db import Error, connection, migrations as m, models
from django.db.migrations.state import ProjectState

state = ProjectState()
def migrate(*operations):
    global state
    migration = m.Migration("step", "shop")
    migration.operations = operations
    with connection.schema_editor() as editor:
        state = migration.apply(state.clone(), editor)
    text, = connection.cursor().execute(
        "SELECT sql FROM sqlite_master WHERE name = 'shop_t'").fetchone()
    return re.findall("CONSTRAINT (.*) CHECK", text)

wanted = ["compressed", "change_feed_old", '"EXPIRE `at` AFTER 60 SECONDS"']
assert wanted == migrate(
    m.CreateModel("t", [("id", models.AutoField(primary_key=True)),
                        ("at", models.DateTimeField(db_index=True))]),
    *(m.RunSQL([f"ALTER TABLE shop_t ADD CONSTRAINT {name}"]) for name in wanted))
assert wanted == migrate(m.AddField("t", "n", models.IntegerField(default=0)))
assert wanted == migrate(m.AlterField("t", "at", models.DateTimeField(null=True)))
wanted[2] = wanted[2].replace("at", "seen")
assert wanted == migrate(m.AlterField("t", "at", models.DateTimeField(db_column="seen")))
try:
    migrate(m.RemoveField("t", "at"))
except Error as error:
    assert "expir" in str(error), error
else:
    sys.exit("the column of the expiry was removed")
assert wanted == migrate(m.RemoveField("t", "n"))

migrate(m.SeparateDatabaseAndState(
    [m.RunSQL(["CREATE TABLE shop_k(id INTEGER PRIMARY KEY, who INT CONSTRAINT partition_key)"])],
    [m.CreateModel("k", [("id", models.AutoField(primary_key=True)),
                         ("who", models.IntegerField(null=True))])]))
for column in "who", "owner", "owner":
    migrate(m.AlterField("k", "who", models.IntegerField(db_column=column, null=column == "owner")),
            m.AlterField("k", "id", models.BigAutoField(primary_key=True)))
    text, = connection.cursor().execute(
        "SELECT sql FROM sqlite_master WHERE name = 'shop_k'").fetchone()
    assert re.findall(r'"(\\w+)"[^",]* CONSTRAINT partition_key', text) == [column], text
"""


class Rebuilds(unittest.TestCase):
    def setUp(self) -> None:
        self.target = self.enterContext(tempfile.TemporaryDirectory()) + "/db"

    def test_django(self) -> None:
        subprocess.run([sys.executable, "-c", DJANGO, self.target], check=True, timeout=120)

    def test_alembic(self) -> None:
        engine = sa.create_engine(f"kiln:///{self.target}")
        self.addCleanup(engine.dispose)
        names = ["compressed", "change_feed", "EXPIRE at AFTER 1 MINUTE"]
        with engine.begin() as connection:
            op = Operations(MigrationContext.configure(connection))
            op.create_table("t", sa.Column("n", sa.Integer), sa.Column("at", sa.Float, index=True),
                            *(sa.CheckConstraint("1", name=name) for name in names))
            for column in "ab":
                with op.batch_alter_table("t", recreate="always") as batch:
                    batch.add_column(sa.Column(column, sa.Integer))
            text = connection.exec_driver_sql(
                "SELECT sql FROM sqlite_master WHERE name = 't'").scalar()
            self.assertEqual(re.findall("CONSTRAINT (.*) CHECK", text),
                             [*names[:2], '"EXPIRE `at` AFTER 60 SECONDS"'])
            self.assertEqual([each["name"] for each in sa.inspect(connection).get_indexes("t")],
                             ["ix_t_at"])

    def test_alembic_keeps_the_partition_key(self) -> None:
        engine = sa.create_engine(f"kiln:///{self.target}")
        self.addCleanup(engine.dispose)
        connection = self.enterContext(engine.begin())
        op = Operations(MigrationContext.configure(connection))

        def key_after_rebuild(*columns: sa.Column, **renames: str) -> str:
            with op.batch_alter_table("t", recreate="always", reflect_args=columns) as batch:
                for old, new in renames.items():
                    batch.alter_column(old, new_column_name=new)
            text = connection.exec_driver_sql(
                "SELECT sql FROM sqlite_master WHERE name = 't'").scalar()
            self.assertEqual(len(re.findall(r"CONSTRAINT partition_key\b", text)), 1, text)
            return re.findall(r"\t(\w+) .* CONSTRAINT partition_key\b", text)[0]

        for key in ("CONSTRAINT partition_key", "constraint [Partition_Key] NOT NULL",
                    "CONSTRAINT partition_key CHECK (1)", "CONSTRAINT partition_key PRIMARY KEY",
                    "CONSTRAINT partition_key CHECK (who > 0)"):
            with self.subTest(key):
                connection.exec_driver_sql("DROP TABLE IF EXISTS t")
                connection.exec_driver_sql(
                    "CREATE TABLE t(price DECIMAL(8, 2), /* , */ n INT,\n"
                    f"note TEXT DEFAULT ', constraint partition_key',\nwho INTEGER {key}\n)")
                self.assertEqual(key_after_rebuild(), "who")
                if "who" in key:
                    self.assertRaises(sa.exc.IntegrityError, connection.exec_driver_sql,
                                      "INSERT INTO t(who) VALUES (0)")
                    continue
                self.assertEqual(key_after_rebuild(who="owner"), "owner")
                other = sa.Column("n", sa.Integer, sa.CheckConstraint("1", name="partition_key"))
                self.assertEqual(key_after_rebuild(other), "n")
                self.assertEqual(key_after_rebuild(), "n")

    def test_the_children_survive_a_rebuild_and_a_dump(self) -> None:
        engine = sa.create_engine(f"kiln:///{self.target}")
        self.addCleanup(engine.dispose)
        with engine.begin() as connection:
            run = connection.exec_driver_sql
            run("CREATE TABLE users(id INTEGER PRIMARY KEY)")
            run("CREATE TABLE orders(who INTEGER REFERENCES users(id) ON DELETE CASCADE)")
            run("INSERT INTO users VALUES (1)")
            run("INSERT INTO orders VALUES (1)")
        with engine.begin() as connection:
            op = Operations(MigrationContext.configure(connection))
            with op.batch_alter_table("users", recreate="always") as batch:
                batch.add_column(sa.Column("n", sa.Integer))
        with contextlib.closing(kiln.dbapi.connect(self.target)) as source, \
                contextlib.closing(kiln.dbapi.connect(":memory:")) as copy:
            copy.executescript("\n".join(source.iterdump()))
            self.assertEqual(copy.execute("SELECT * FROM orders").fetchall(), [(1,)])
            self.assertRaises(kiln.dbapi.IntegrityError, copy.execute,
                              "INSERT INTO orders VALUES (2)")

    def test_tables_that_refer_to_each_other_are_dropped_together(self) -> None:
        engine, tables = sa.create_engine(f"kiln:///{self.target}"), sa.MetaData()
        self.addCleanup(engine.dispose)
        for name, other in ("a", "b"), ("b", "a"):
            sa.Table(name, tables, sa.Column("id", sa.Integer, primary_key=True),
                     sa.Column("other", sa.ForeignKey(f"{other}.id", use_alter=name == "a")))
        tables.create_all(engine)
        with engine.begin() as connection:
            connection.exec_driver_sql("INSERT INTO a VALUES (1, NULL)")
            connection.exec_driver_sql("INSERT INTO b VALUES (1, 1)")
            connection.exec_driver_sql("UPDATE a SET other = 1")
        self.assertRaises(sa.exc.IntegrityError, tables.tables["a"].drop, engine)
        self.assertEqual(sa.inspect(engine).get_table_names(), ["a", "b"])
        tables.drop_all(engine)
        self.assertEqual(sa.inspect(engine).get_table_names(), [])
