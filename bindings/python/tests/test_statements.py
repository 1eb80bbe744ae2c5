# SPDX-License-Identifier: Apache-2.0
"""Each statement of statements.txt gives a directory's result on a cluster, or a listed refusal."""
import contextlib
import itertools
import os
import pathlib
import re
import sqlite3
import subprocess
import tempfile

import kiln
import kiln.dbapi
from support import Case
from test_across import PROGRAMS
from test_cluster import free_addresses

VARIABLE = re.compile(r"\$[a-z]+\b")
LONG = bool(os.environ.get("KILN_TEST_LONG"))
NAN = float("nan")
UNTRUSTED = "not allowed in untrusted SQL"  # only a session on a directory is trusted


def sections_read():
    """Maps each title to a list of (the expansions of a line, its refusals)."""
    sections, variables, lines, common = {}, {}, [], []
    text = pathlib.Path(__file__).with_name("statements.txt").read_text(encoding="utf-8")
    for line in re.sub(r"\n {4,}", " ", text).splitlines():
        if line.startswith("== "):
            lines, common = sections.setdefault(line[3:], []), []
        elif line.startswith("$"):
            name, values = line.split(" = ", 1)
            variables[name] = values.split(" | ")
        elif line.startswith("  ! "):
            (lines[-1][1] if lines else common).append(line[4:].split(": ", 1))
        elif line and not line.startswith("#"):
            names = list(dict.fromkeys(VARIABLE.findall(line)))
            lines.append(([expand(line, dict(zip(names, values))) for values in
                           itertools.product(*(variables[name] for name in names))], [*common]))
    return sections


def expand(line, values):
    return VARIABLE.sub(lambda name: values[name[0]], line)


def rows_of(text, rows):
    shown = [repr(tuple(row)) for row in rows]
    return shown if "ORDER BY" in text else sorted(shown)


class Calls:
    """A line is one call of a client."""
    sample = int(os.environ.get("KILN_TEST_SAMPLE", 12))  # of the expansions of one line

    def __init__(self, client, _):
        self.client = client

    def close(self):
        pass

    def steps(self, line):
        return [line]

    def run(self, text):
        rows = self.client.sql(text)
        return rows_of(text, rows), rows.columns, rows.changes


class Session:
    """A DB-API connection runs the statements of a line one by one."""
    sample = Calls.sample // 4

    def __init__(self, _, target):
        self.connection = kiln.dbapi.connect(target, isolation_level=None, timeout=120)
        self.close = self.connection.close

    def steps(self, line):
        steps = [""]
        for piece in line.split(";"):
            steps[-1] += piece + ";"
            if sqlite3.complete_statement(steps[-1]):
                steps.append("")
        return steps[:-1]

    def run(self, text):
        cursor = self.connection.execute(text)
        return (rows_of(text, cursor), [column[0] for column in cursor.description or ()],
                cursor.rowcount, self.connection.in_transaction)


class Transactions(Session):
    """The same between BEGIN and COMMIT, where a query over partitions takes another path."""

    def steps(self, line):
        if re.match("PRAGMA|BEGIN|SAVEPOINT", line):
            return super().steps(line)
        return ["BEGIN", *super().steps(line), "COMMIT"]


def outcome(way, text):
    try:
        return way.run(text)
    except (kiln.Error, sqlite3.Error) as error:
        return f"{type(error).__name__}: {error}".encode("ascii", "replace").decode()


class Statements(Case):
    @classmethod
    def setUpClass(cls):
        cls.sections = sections_read()
        cls.address, peer = free_addresses(2)
        node = cls.enterClassContext(subprocess.Popen(
            [os.environ.get("KILN_TEST_KILND", PROGRAMS + "kilnd"),
             "--dir", cls.enterClassContext(tempfile.TemporaryDirectory()),
             "--listen", cls.address, "--peer-listen", peer, "--cache", "64m", "--new"],
            stderr=subprocess.DEVNULL))
        cls.addClassCleanup(node.kill)

    @contextlib.contextmanager
    def database(self, target, way, **options):
        with kiln.connect(target, timeout=120) as client:
            client.create(**options)
            try:
                client.transact(kiln.Batch().define_container("loose").define_container("keyed")
                                .define_field("owner", int).partition_key("keyed", "owner")
                                .define_container("readings"))
                for number, level in enumerate([2.0, NAN, None, -1.0, NAN, NAN, 7.5] * 3, 1):
                    client.put("readings", number, {"n": number} | (
                        {} if level is None else {"level": level}))
                client.put("loose", 1, {"a": 1, "tags": ["x", "y"], "g": {"h": "deep"}, "ok": True})
                client.put("loose", 2, {"a": 2, "tags": ["y"], "ok": False})
                for owner in 7, 7, 8:
                    client.add("keyed", {"owner": owner, "note": "new"})
                with contextlib.closing(way(client, target)) as opened:
                    yield opened
            finally:
                client.drop()

    def differences(self, lines, ours, directory, labels):
        for texts, refusals in lines:
            expected = [pattern for where, pattern in refusals if set(where.split()) <= labels]
            expected += [UNTRUSTED] if "sessions" in labels else []
            chosen = texts if LONG else self.random.sample(texts, min(ours.sample, len(texts)))
            for text in (step for line in chosen for step in ours.steps(line)):
                got = outcome(ours, text)
                if isinstance(got, str) and any(re.search(each, got) for each in expected):
                    continue  # the directory skips it too, so both keep the same contents
                if got != (wanted := outcome(directory, text)):
                    yield f"{text}\n    gives {got!s:.400}\n    not   {wanted!s:.400}"
                elif isinstance(got, str) != text.endswith("/* fails */") and (
                        len(texts) == 1 and isinstance(ours, Calls)):
                    yield f"{text}\n    gives {got!s:.400} in a directory too"

    def compare(self, label, ways=(Calls, Session, Transactions), name="shop", **options):
        for title, way in itertools.product(self.sections, ways):
            if os.environ.get("KILN_TEST_SECTION", "") not in title:
                continue
            labels = {label, "cluster", "calls" if way is Calls else "sessions"}
            with (self.subTest(title, way=way.__name__),
                  self.database(f"kiln://{self.address}/{name}", way, **options) as ours,
                  self.database("directory", way) as directory):
                if found := list(self.differences(self.sections[title], ours, directory, labels)):
                    self.fail(f"{len(found)} differences:\n" + "\n".join(found[:30]))

    def test_a_replicated_database(self):
        self.compare("replicated")

    def test_concurrent_transactions(self):
        self.compare("replicated", [Transactions], "shop?transactions=concurrent")

    def test_a_partitioned_database(self):
        self.compare("partitions", partitions=3, copies=1)

    def test_partitions_evaluate_only_what_means_the_same_there(self):
        with self.database(f"kiln://{self.address}/shop", Calls, partitions=2, copies=1) as way:
            way.run("CREATE TABLE t(k TEXT PRIMARY KEY, n INTEGER, day DATE, zone TEXT)")
            for condition, values, moves in [
                ("day > date('now', '-1 day') AND day < CURRENT_DATE", [], True),
                ("date(day, n || ' days', ?) > CAST(k AS VARCHAR(9))", ["start of year"], True),
                ("date(day, ?) > k", ["LocalTime"], False), ("date(day, zone) > k", [], False),
                ("date(day, 'local' || 'time') > k", [], False),
                ("k || zone > sqlite_source_id()", [], False),
                ("strftime('%H', day, CASE n WHEN 1 THEN zone || '' END) > k", [], False),
            ]:
                plan = way.client.sql(
                    f"EXPLAIN QUERY PLAN SELECT count(*) FROM t WHERE {condition}", values)
                self.assertEqual("count(*)" in list(plan)[0][3], moves, condition)
            plan = way.client.sql("EXPLAIN QUERY PLAN SELECT n FROM t WHERE k IN (SELECT 'a') "
                                  "ORDER BY zone COLLATE NOCASE")
            self.assertIn('"k" IN (?)', list(plan)[0][3])

    def test_a_call_with_a_snapshot_sorts_nan(self):
        text = "SELECT n FROM readings ORDER BY level DESC, n LIMIT 2"
        with self.database(f"kiln://{self.address}/shop", Calls, partitions=2, copies=1) as way:
            self.assertEqual(list(way.client.options(snapshot=True).sql(text)), [(7,), (14,)])
