# SPDX-License-Identifier: Apache-2.0
"""Each interface of kiln, with its default options, behind the same few methods.

`reads` maps a name to a function that yields balances, whose sum must be that of all accounts.
`sql` runs a statement.  `record`, unless it is None, writes one record.
A failure is one of ERRORS.
"""
import functools
import itertools
import json
import os
import re
import subprocess

import kiln
import kiln.dbapi
import kiln.sqlalchemy
import redis
import sqlalchemy
from nodes import PROGRAMS

ACCOUNTS = 2200  # more than the rows of two pages
ROWS = "SELECT n, note FROM accounts"
SUM = "SELECT sum(n) AS n FROM accounts"
JOIN = "SELECT sum(b.n) AS n FROM accounts a JOIN accounts b USING (id) WHERE a.n > -1000000"
HALVES = [f"{SUM} WHERE id % 2 = {rest}" for rest in (0, 1)]


class Failure(Exception):
    """Of a call in another process."""


ERRORS = Failure, kiln.Error, kiln.dbapi.Error, redis.RedisError, sqlalchemy.exc.DBAPIError


class PythonClient:
    name = "Python's client"

    def __init__(self, target):
        self.client = client = kiln.connect(target)
        self.sql, self.close = client.sql, client.close
        gets = kiln.Batch()
        for id in range(1, ACCOUNTS + 1):
            gets.key_get("balances", b"%05d" % id)
        self.reads = {
            "a batch": lambda: map(int, client.transact(gets)),
            "a sum": lambda: (row.n for row in client.sql(SUM)),
            "a join": lambda: (row.n for row in client.sql(JOIN)),
            "rows": lambda: (row.n for row in client.sql(ROWS)),
            "a query": lambda: (row["n"] for row in client.query("accounts")),
            "groups": lambda: (row[1] for row in client.query(
                "accounts", select=["id", "sum(n)"], group=["id"])),
            "a search": lambda: (row["n"] for row in client.search("by_n")),
            "keys": lambda: (int(value) for _, value in client.key_scan("balances")),
        }

    def record(self, verb, table, id, fields):
        arguments = {"add": [fields], "delete": [id]}.get(verb, [id, fields])
        getattr(self.client, verb)(table, *arguments)


class PythonDatabase:
    name = "Python's Database"

    def __init__(self, target):
        self.db = kiln.open(target, shared=True)
        self.sql, self.close = self.db.sql, self.db.close
        self.reads = {"rows": lambda: (row.n for row in self.db.sql(ROWS))}

    def record(self, verb, table, id, fields):
        with self.db.write() as txn:
            records = txn.container(table)
            if verb == "add":
                records.add(fields)
            elif verb == "put":
                records[id] = fields
            elif verb == "patch":
                records.patch(id, fields)
            else:
                del records[id]


class DbApi:
    name, record = "DB-API", None

    def __init__(self, target):
        self.connection = kiln.dbapi.connect(target)
        self.close = self.connection.close
        self.reads = {"a sum": lambda: (n for n, in self.connection.execute(SUM)),
                      "rows": lambda: (n for n, _ in self.connection.execute(ROWS)),
                      "a transaction that rolls back": self.halves}

    def halves(self):
        try:
            self.connection.execute("BEGIN")
            for text in HALVES:
                yield self.connection.execute(text).fetchall()[0][0]
        finally:
            self.connection.rollback()

    def sql(self, text):
        with self.connection:
            self.connection.execute(text)


class Alchemy:
    name, record = "SQLAlchemy", None

    def __init__(self, target):
        url = f"kiln:///{target}"
        if "://" in target:
            url = re.sub(r",(.*)(/.*)", r"\2?hosts=\1", target)
        self.engine = sqlalchemy.create_engine(url)
        self.close = self.engine.dispose
        self.reads = {"a sum": self.sum}

    def sum(self):
        with self.engine.connect() as connection:
            yield connection.exec_driver_sql(SUM).scalar()

    def sql(self, text):
        with self.engine.begin() as connection:
            connection.exec_driver_sql(text)


class Redis:
    name, record = "a Redis client", None

    def __init__(self, target):
        hosts, self.database = target.removeprefix("kiln://").split("/")
        self.hosts = itertools.cycle(hosts.split(","))
        self.reads = {"a sum": self.sum}

    def sql(self, text):
        """Each call goes to another node."""
        host, port = next(self.hosts).split(":")
        with redis.Redis(host, int(port), socket_timeout=60) as connection:
            return connection.execute_command("KILN.SQL", self.database, text)

    def sum(self):
        [result] = self.sql(SUM)
        yield result[result.index(b"rows") + 1][0][0]

    def close(self):
        pass


class Command:
    name = "the command"

    def __init__(self, target):
        self.target = target
        self.reads = {
            "a sum": lambda: self.lines("n", "sql", target, SUM),
            "rows": lambda: self.lines("n", "sql", target, ROWS),
            "a dump": lambda: self.lines("n", "record", "dump", target, "accounts"),
            "a search": lambda: self.lines("n", "index", "search", target, "by_n"),
            "keys": lambda: self.lines("value", "scan", target, "balances"),
        }

    def lines(self, member, *words):
        """The command blocks on its full pipe while the caller does not read."""
        with subprocess.Popen([PROGRAMS + "kiln", *words, "--json"], stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE) as process:
            for line in process.stdout:
                if line.endswith(b"\n"):
                    yield int(json.loads(line)[member])
            message = process.stderr.read()
        if process.returncode != 0:
            raise Failure(message)

    def run(self, *words, input=None):
        done = subprocess.run([PROGRAMS + "kiln", *words], input=input, capture_output=True,
                              text=True, timeout=300)
        if done.returncode != 0:
            raise Failure(done.stderr)

    def sql(self, text):
        self.run("sql", self.target, text)

    def record(self, verb, table, id, fields):
        if verb == "add":
            self.run("record", "load", self.target, table, input=json.dumps(fields) + "\n")
        elif verb == "put":
            self.run("record", "put", self.target, table, json.dumps({"$id": id, **fields}))
        else:
            edits = [f"{name}={value}" for name, value in (fields or {}).items()]
            self.run("record", verb, self.target, table, str(id), *edits)

    def close(self):
        pass


class Worker:
    """An interface in another process.  A request is a line of words, which tabs separate:

        sql TEXT               runs a statement
        begin KIND ARGUMENT    begins a read of the kind sql, query or search
        finish                 reads the rest
        ADD, PUT, PATCH or DELETE, with the arguments that they have in a batch

    The reply is a line of the balances that were read.  After a failure it has "!" and the message.
    """

    def __init__(self, name, command, reads, has_records=True):
        self.name = name
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        text=True)
        self.reads = {title: functools.partial(self.read, *words) for title, words in reads.items()}
        if not has_records:
            self.record = None

    def ask(self, *words):
        print(*words, sep="\t", file=self.process.stdin, flush=True)
        reply = self.process.stdout.readline()
        assert reply.endswith("\n"), f"{self.name} has ended"
        if "!" in reply:
            raise Failure(reply[reply.index("!"):])
        return map(int, reply.split())

    def read(self, kind, argument):
        yield from self.ask("begin", kind, argument)
        yield from self.ask("finish")

    def sql(self, text):
        self.ask("sql", text)

    def record(self, verb, table, id, fields):
        text = json.dumps(fields)
        self.ask(verb.upper(), table, *{"add": [text], "delete": [id]}.get(verb, [id, text]))

    def close(self):
        self.process.communicate(timeout=120)
        assert self.process.returncode == 0, self.name


def interfaces(target):
    """Yields each one that can reach the target."""
    node = ["node", os.path.dirname(__file__) + "/invariants_worker.js"]
    in_sql = {"a sum": ("sql", SUM), "rows": ("sql", ROWS)}
    in_records = {"a query": ("query", "accounts"), "a search": ("search", "by_n")}

    for kind in PythonClient, DbApi, Alchemy, Command:
        yield kind(target)
    yield Worker("C's client", [os.environ["KILN_C_WORKER"], target], in_sql)
    yield Worker("Node's client", [*node, "client", target], in_sql | in_records)
    if "://" in target:
        yield Redis(target)
    else:
        yield PythonDatabase(target)
        yield Worker("Node's Database", [*node, "database", target], in_sql)
        yield Worker("better-sqlite3", [*node, "compatible", target], in_sql, has_records=False)
