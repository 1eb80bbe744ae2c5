# SPDX-License-Identifier: Apache-2.0
"""No batch and no call leaves a SQL definition untrue."""
import kiln
from nodes import OneNode
from support import Case
from test_dbapi import TIMEOUT

SCHEMA = """
    CREATE TABLE users(id INTEGER PRIMARY KEY, email TEXT NOT NULL UNIQUE, nick TEXT, at INSTANT);
    CREATE TABLE orders(id INTEGER PRIMARY KEY, who INTEGER REFERENCES users);
    CREATE INDEX by_at ON users(at); CREATE VIEW nicks AS SELECT nick FROM users"""


def operation(*words):
    return kiln.Batch().operation(*words)


class Batches:
    shape = {}

    def test_a_batch_is_refused(self):
        db = self.enterContext(kiln.connect(self.target, timeout=TIMEOUT))
        db.create(exist_ok=True, **self.shape)
        db.sql(SCHEMA)
        for message, batch in [('use DROP TABLE "users"', operation("DROPCONTAINER", "users")),
                               ("PRIMARY KEY or UNIQUE", operation("DROPINDEX", "users_pkey")),
                               ("PRIMARY KEY or UNIQUE", operation("DROPINDEX", "users_email_key")),
                               ("a view is already named", kiln.Batch().define_container("NICKS")),
                               ("cannot have both expiry", kiln.Batch().expire("users", "at"))]:
            self.assertRaisesRegex(kiln.Error, message, db.transact, batch)
        db.transact(operation("DROPCONTAINER", "orders").operation("DROPCONTAINER", "users"))
        self.assertEqual([tuple(row) for row in db.sql("SELECT name FROM sqlite_master")],
                         [("nicks",)])


class Directory(Batches, Case):
    target = "db"

    def test_a_call_is_refused(self):
        db = self.enterContext(kiln.open(self.target))
        db.sql(SCHEMA)
        with db.write() as txn:
            users, unique = txn.container("users"), txn.index("users_email_key")
            for message, call in [
                    ("RENAME TO", lambda: users.rename("people")),
                    ("DROP TABLE", users.drop),
                    ("PRIMARY KEY or UNIQUE", unique.drop),
                    ("PRIMARY KEY or UNIQUE", lambda: unique.rename("other")),
                    ("RENAME COLUMN", lambda: txn.rename_field("nick", "name", container="users")),
                    ("DROP COLUMN", lambda: txn.drop_field("nick", container="users"))]:
                self.assertRaisesRegex(kiln.StateError, message, call)
            users.add({"email": "a"})  # a refusal does not end the transaction
        self.assertRaises(kiln.Error, db.sql, "INSERT INTO users(email) VALUES ('a')")


class Replicas(Batches, OneNode):
    def setUp(self):
        super().setUp()
        self.target = f"kiln://{self.address}/{type(self).__name__.lower()}"


class Partitions(Replicas):
    shape = {"partitions": 2, "copies": 1}
