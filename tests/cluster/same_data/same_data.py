# SPDX-License-Identifier: Apache-2.0
"""Makes the same calls on a directory, replicas and partitions, and compares what each reads back
and what it refuses.

An *adder* stores records in the container `things` through one interface.  For each it returns the
id, or 0, and a text: the record as that interface reads it, or the kind of the error.
"""
import itertools
import json
import os
import re
import socket
import subprocess
import unittest
from datetime import datetime, timedelta, timezone
from pathlib import Path

import kiln
from kiln._json import to_json
from test_cluster import free_addresses

KILN = os.environ["KILN_BUILD"] + "/bin/kiln"
MOMENT = datetime(2024, 1, 1, 12, 30, tzinfo=timezone(timedelta(hours=2)))
TYPED = [7, 1.5, True, b"\0\xff", MOMENT, "word", {"inner": "1.10"}]
TEXTS = ["1234", "007", "1.10", "1e3", "NaN", "true", "cafe", "", "2024-05-01",
         "2024-05-01T10:00:00+02:00"]
OTHERS = [0, 2 ** 53 + 1, -2 ** 63, 1e300, float("inf"), b"", None, [], [1, "1", 2.5, None, [True]],
          {"inner": [{"inner": 1}, "x"]}]
VALUES = TYPED + TEXTS + OTHERS
TYPES = {"int": kiln.Type.INT, "double": kiln.Type.DOUBLE, "bool": kiln.Type.BOOL,
         "bytes": kiln.Type.BYTES, "datetime": kiln.Type.DATETIME, "text": kiln.Type.TEXT,
         "group": kiln.Type.GROUP, "any": kiln.Type.ANY}
COLUMNS = ["TEXT", "INTEGER", "REAL", "BLOB", "BOOLEAN", "DATETIME", "INSTANT", "NUMERIC", "JSON",
           "DOCUMENT", ""]


def line_of(record):
    """JavaScript would round a large integer that has no tag."""
    return re.sub(r"(?<=:)-?\d{16,}", r'{"$int":"\g<0>"}', to_json(record).decode())


def command(*words, text=""):
    return subprocess.run([KILN, *words], input=text, capture_output=True, text=True, timeout=120)


def outcome(call, *arguments):
    try:
        return call(*arguments)
    except kiln.Error as error:
        return type(error).__name__


def python_add(target, records):
    with kiln.connect(target) as client:
        for record in records:
            id = outcome(client.add, "things", record)
            yield (0, id) if isinstance(id, str) else (id, repr(dict(client.get("things", id))))


def program_add(words, records):
    text = "".join(line_of(record) + "\n" for record in records)
    output = subprocess.run(words, input=text, stdout=subprocess.PIPE, text=True, check=True,
                            timeout=300).stdout
    return [(int(id), rest) for id, rest in (line.split(" ", 1) for line in output.splitlines())]


def c_add(target, records):
    return program_add([os.environ["KILN_C_ADDER"], target], records)


def node_add(target, records):
    return program_add(["node", Path(__file__).with_name("same_data_adder.js"), target], records)


def command_add(target, records):
    for record in records:
        put = command("record", "put", target, "things", line_of(record), "--create")
        if put.returncode != 0:
            yield 0, f"exit code {put.returncode}"
            continue
        id = re.search(r"\d+", put.stdout)[0]
        yield int(id), command("record", "get", target, "things", id).stdout.partition(",")[2]


ADDERS = [python_add, c_add, node_add, command_add]


def is_same(got, given):
    """Only a number may change its spelling, such as 1 to 1.0."""
    if isinstance(given, dict):
        return list(got) == list(given) and all(is_same(got[key], given[key]) for key in given)
    if isinstance(given, list):
        return isinstance(got, list) and len(got) == len(given) and all(map(is_same, got, given))
    return got == given and isinstance(got, bool) == isinstance(given, bool)


class Targets(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.address, peer = free_addresses(2)
        node = cls.enterClassContext(subprocess.Popen(
            [KILN + "d", "--new", "--dir", "node", "--listen", cls.address, "--peer-listen", peer],
            stderr=subprocess.DEVNULL))
        cls.addClassCleanup(node.kill)
        cls.count = 0

    def compare(self, run, defines=True):
        """`run` gets a client and its new target, and returns the outcomes of its calls by name."""
        type(self).count += 1
        name, results = f"db{self.count}", {}
        for kind, target, partitions in (("directory", os.path.abspath(name), 0),
                                         ("replicas", f"kiln://{self.address}/{name}", 0),
                                         ("partitions", f"kiln://{self.address}/{name}p", 3)):
            with kiln.connect(target) as client:
                client.create(partitions, copies=1 if partitions else 0)
                if defines:
                    client.transact(kiln.Batch().define_container("things"))
                results[kind] = run(client, target)
        wanted = results.pop("directory")
        differences = [f"{kind}, {call}: {got.get(call)!s:.300}, not {wanted[call]!s:.300}"
                       for kind, got in results.items()
                       for call in wanted if got.get(call) != wanted[call]]
        self.assertEqual(len(differences), 0, "\n" + "\n".join(differences[:20]))
        return wanted


class SameData(Targets):
    def test_a_field_that_a_value_has_defined_takes_any_other(self):
        pairs = list(itertools.product(range(len(TYPED)), range(len(VALUES))))
        records = [{f"f{i}_{j}": TYPED[i] for i, j in pairs},
                   {f"f{i}_{j}": VALUES[j] for i, j in pairs},
                   {f"new{j}": value for j, value in enumerate(VALUES)}]
        records.append(records[0])

        def run(client, target):
            added = list(add(target, records))
            self.assertTrue(all(id for id, _ in added), (target, [text[:99] for _, text in added]))
            outcomes = {n: text for n, (_, text) in enumerate(added)}
            for n, ((id, _), given) in enumerate(zip(added, records, strict=True)):
                got = client.get("things", id)
                for key, value in given.items():
                    self.assertTrue(is_same(got[key], value), (target, key, got[key], value))
                rows = client.sql("SELECT * FROM things WHERE rowid = ?", [id])
                outcomes |= {f"SQL {n} {key}": repr(value)
                             for key, value in zip(rows.columns, *rows)}
            return outcomes

        for add in ADDERS:
            with self.subTest(add.__name__):
                self.compare(run)

    def test_a_declared_field_takes_its_values_and_refuses_the_others(self):
        records = [{name: value} for name in TYPES for value in VALUES]

        def run(client, target):
            batch = kiln.Batch()
            for name, kind in TYPES.items():
                batch.define_field(name, kind)
            client.transact(batch)
            outcomes = {}
            chosen = records[::5] if add is command_add else records  # each call is a process
            for record, (id, text) in zip(chosen, add(target, chosen), strict=True):
                outcomes[repr(record)] = text
                if id != 0 and "datetime" not in record:  # JSON has no other form for those
                    self.assertTrue(is_same(client.get("things", id), record), (target, record))
            return outcomes

        for add in ADDERS:
            with self.subTest(add.__name__):
                self.assertGreater(len(set(self.compare(run).values())), 10)

    def test_other_containers_and_later_declarations(self):
        def run(client, target):
            def stored(container, record):
                return dict(client.get(container, client.add(container, record)))

            client.transact(kiln.Batch().define_container("others"))
            outcomes = {"first": stored("things", {"n": 1, "m": 1, "k": 1})}
            client.transact(kiln.Batch().define_index("things", "by_n", "n"))
            outcomes["other"] = stored("others", {"n": "1"})
            outcomes["indexed"] = stored("things", {"n": "2"})
            outcomes["search"] = list(client.sql(
                "SELECT n FROM things WHERE n IN (1, '2') ORDER BY n"))
            id = client.add("things", {"m": 2})
            client.patch("things", id, {"m": "3"})
            client.transact(kiln.Batch().increment("things", id, "visits", 1))
            outcomes["patched"] = dict(client.get("things", id))
            client.put("things", id, {"visits": "4"})
            outcomes["put"] = dict(client.get("things", id))
            batch = kiln.Batch()
            for value in VALUES:
                batch.add("things", {"each": value})
            ids = client.transact(batch)
            outcomes["batch"] = repr([client.get("things", id)["each"] for id in ids])
            client.transact(kiln.Batch().define_field("k", kiln.Type.INT))
            outcomes["declared"] = outcome(stored, "things", {"k": "5"})
            return outcomes

        outcomes = self.compare(run)
        self.assertEqual((outcomes["patched"], outcomes["declared"]),
                         ({"m": "3", "visits": 1}, "InvalidError"))

    def check_foreign_types(self, store, values):
        """`store` puts the same records into `things`, whether or not `others` has their names."""
        foreign = [0.5, 7, MOMENT, True, b"\xff", "word"]
        pairs = list(itertools.product(range(len(foreign)), range(len(values))))
        first = {f"f{i}_{j}": values[j] for i, j in pairs}
        first["box"] = {f"m{i}_{j}": values[j] for i, j in pairs}
        later = {name: 3 for name in first if name != "box"}

        def run(client, target):
            if has_others:
                client.transact(kiln.Batch().define_container("others"))
                client.add("others",
                           {f"{level}{i}_{j}": foreign[i] for i, j in pairs for level in "fm"})
            store(target, [first, *[later] * 3])
            rows = client.sql("SELECT * FROM things")
            columns = zip(rows.columns, zip(*rows))
            return {name: sorted(map(repr, column)) for name, column in columns}

        has_others = False
        with kiln.connect(os.path.abspath(f"alone{self.count}")) as client:
            client.create()
            client.transact(kiln.Batch().define_container("things"))
            alone = run(client, os.path.abspath(f"alone{self.count}"))
        has_others = True
        self.assertEqual(self.compare(run), alone)

    def test_another_container_changes_no_value(self):
        values = [7, 7.0, 2 ** 53 + 1, 2 ** 60, "2024-05-01", True]
        for add in ADDERS:
            with self.subTest(add.__name__):
                self.check_foreign_types(lambda target, records: list(add(target, records)), values)

    def test_another_container_changes_no_loaded_value(self):
        def load(target, records):
            text = "".join(json.dumps(record) + "\n" for record in records)
            loaded = command("record", "load", target, "things", "--create", text=text)
            self.assertEqual(loaded.returncode, 0, loaded.stderr)

        self.check_foreign_types(load, [7, 7.0, 2 ** 53 + 1, 2 ** 60, True])

    def test_other_ways_to_give_an_integer(self):
        def run(client, target):
            names = "put", "dump", "member", "patch", "element", "blank"
            client.transact(kiln.Batch().define_container("others"))
            client.add("others", dict.fromkeys(names, 0.5))
            id = client.add("things", {"box": {"a": 1}})
            client.patch("things", id, {"patch": 7})
            client.sql("UPDATE things SET box = ?", ['{"member":7,"element":[7,8]}'])
            Path("dump.csv").write_text("$id,dump,blank\n1000,7,\n")
            for words in ["put", '{"put":7}'], ["load", "dump.csv", "--create"]:
                done = command("record", words[0], target, "things", *words[1:])
                self.assertEqual(done.returncode, 0, done.stderr)
            client.add("things", {"blank": 7})
            return {"sums": repr(list(client.sql(
                "SELECT sum(put), sum(dump), sum(patch), sum(blank), max(box) FROM things")))}

        self.assertEqual(self.compare(run)["sums"],
                         repr([(7, 7, 7, 7, '{"member":7,"element":[7,8]}')]))

    def test_a_container_converts_to_its_own_type_in_every_partition(self):
        def run(client, target):
            client.transact(kiln.Batch().define_container("others"))
            client.add("others", {"a": 0.5, "b": 0.5, "c": 0.5, "d": 0.5})
            client.add("things", {"a": 0.5, "c": 0.5, "own": 0.5})
            for id in range(101, 104):
                client.put("things", id, {"a": 7, "b": 7, "c": 7, "d": 7, "own": 7})
            return {"rows": repr(list(client.sql(
                "SELECT DISTINCT a, b, c, d, own FROM things WHERE rowid BETWEEN 101 AND 103")))}

        self.assertEqual(self.compare(run)["rows"], "[(7.0, 7, 7.0, 7, 7.0)]")

    def test_sql(self):
        values = [json.dumps(value) if isinstance(value, (list, dict)) else value
                  for value in VALUES]

        def run(client, target):
            def stored(table, column, value):
                key = next(keys)
                client.sql(f"INSERT INTO {table}(k, {column}) VALUES (?, ?)", [key, value])
                return repr(list(client.sql(f"SELECT {column} FROM {table} WHERE k = ?", [key])))

            keys = itertools.count(1)
            client.add("things", {"k": 0} | {f"f{n}": value for n, value in enumerate(TYPED)})
            columns = ", ".join(f"c{n} {kind}" for n, kind in enumerate(COLUMNS))
            client.sql(f"CREATE TABLE t(k INTEGER PRIMARY KEY, {columns})")
            places = [("t", f"c{n}", kind) for n, kind in enumerate(COLUMNS)]
            places += [("things", f"f{n}", type(value).__name__) for n, value in enumerate(TYPED)]
            return {f"{value!r} into {table} {kind}": outcome(stored, table, column, value)
                    for table, column, kind in places for value in values}

        self.assertGreater(len(set(self.compare(run).values())), len(VALUES))

    def test_records_of_a_table(self):
        def run(client, target):
            def rows():
                return command("record", "dump", target, "t").stdout

            client.sql("CREATE TABLE t(k INTEGER PRIMARY KEY, n INTEGER, s TEXT)")
            outcomes = {}
            for words in (["put", '{"k":5,"n":1}'], ["put", '{"$id":6,"n":2}'],
                          ["put", '{"$id":7,"k":8}'],
                          ["put", '{"k":9,"n":"1"}'], ["put", '{"k":9,"s":1}', "--create"],
                          ["patch", "5", "k=10"], ["patch", "5", "s=1.10"]):
                is_done = command("record", words[0], target, "t", *words[1:]).returncode == 0
                outcomes[" ".join(words)] = is_done, rows()
            return outcomes

        self.compare(run)

    def test_load_of_json(self):
        documents = [{"k": 0, "at": "2024-05-01T10:00:00+02:00", "n": 1, "x": [1, "1"]},
                     {"k": 1, "at": "2024-05-01", "n": "1.10",
                      "x": {"at": "2024-05-01T10:00:00.50Z"}},
                     {"k": 2, "at": "2024-05-01 10:00", "n": 2 ** 53 + 1, "x": None},
                     {"k": 3, "at": None, "n": "", "x": []}]
        text = "".join(json.dumps(document) + "\n" for document in documents)

        def run(client, target):
            Path("documents.json").write_text(text)
            for arguments in [], ["documents.json"]:
                loaded = command("record", "load", target, "things", "--create", *arguments,
                                 text=text)
                self.assertEqual(loaded.returncode, 0, loaded.stderr)
            client.add("things", {"k": 4, "at": "2024-05-02T10:00:00-01:00", "n": True})
            rows = list(client.sql("SELECT rowid, * FROM things ORDER BY k"))
            return {"records": [dict(client.get("things", row[0])) for row in rows],
                    "rows": [row[1:] for row in rows]}

        self.assertEqual(self.compare(run)["records"][:-1:2], documents)

    def test_load_of_dates_in_other_spellings(self):
        documents = [{"k": k, "at": at, "x": [None, {"y": []}], "none": None}
                     for k, at in enumerate(["30/01/2025", "", "01/02/2025", None])]

        def run(client, target):
            def load(container, records, *words):
                text = "".join(json.dumps(record) + "\n" for record in records)
                Path(f"{container}.json").write_text(text)
                loaded = command("record", "load", target, container, "--create", *words, text=text)
                self.assertEqual(loaded.returncode, 0, loaded.stderr)

            def read(container):
                rows = list(client.sql(f"SELECT rowid, at FROM {container} ORDER BY k"))
                return ([dict(client.get(container, id)) for id, _ in rows], [at for _, at in rows])

            load("piped", documents)
            load("filed", documents, "filed.json")
            load("replaced", documents)
            ids = [id for id, in client.sql("SELECT rowid FROM replaced ORDER BY k DESC")]
            load("replaced", [{"$id": id} | each for id, each in zip(ids, documents)], "--replace")
            outcomes = {name: read(name) for name in ("piped", "filed", "replaced")}
            client.sql("UPDATE piped SET k = k + 10")
            load("filed", [{"k": 4, "at": True}])
            return outcomes | {"updated": read("piped"), "widened": read("filed")}

        records, instants = self.compare(run, defines=False)["filed"]
        self.assertEqual((records, instants[:2]), (documents, ["2025-01-30 00:00:00", None]))

    def test_a_failed_load_leaves_no_definition(self):
        def run(client, target):
            def load(container, *records):
                text = "".join(json.dumps(record) + "\n" for record in records)
                loaded = command("record", "load", target, container, "--create", text=text)
                return loaded.returncode

            def state():
                schema, = client.split(kiln.Batch().operation("SCHEMA"))
                names = [[each["name"] for each in schema[kind]]
                         for kind in ("containers", "fields")]
                return names, client.sql("SELECT * FROM things").columns

            client.transact(kiln.Batch().define_container("others"))
            client.add("others", {"shared": 0.5})
            client.add("things", {"k": 1}, 1)
            before = state()
            self.assertIn(b"shared", before[0][1])
            bad = {"$id": 1, "k": 2, "new": 1, "shared": 7, "box": {"inner": 1}}
            self.assertNotEqual(load("things", bad), 0)
            self.assertEqual(state(), before, target)
            self.assertNotEqual(load("fresh", bad, bad), 0)
            self.assertEqual(state(), before, target)
            Path("bad.json").write_text(json.dumps(bad) + "\n")
            words = "record", "load", target, "things", "bad.json", "--create"
            self.assertNotEqual(command(*words).returncode, 0)
            self.assertEqual(state(), before, target)
            client.delete("things", 1)
            again = command(*words)
            self.assertEqual(again.returncode, 0, again.stderr)
            self.assertEqual(repr(client.get("things", 1)["shared"]), "7")
            return {"rows": list(client.sql("SELECT * FROM things ORDER BY k"))}

        self.compare(run)

    def test_an_undo_keeps_what_a_record_has(self):
        def alter(*arguments):
            words = b"KILN.DB", b"ALTER", b"undone", b"SQLSCHEMA", b"UNDO", *arguments
            with socket.create_connection(self.address.split(":"), timeout=60) as node:
                node.sendall(b"*%d\r\n" % len(words)
                             + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words))
                return node.recv(1000)

        with kiln.connect(f"kiln://{self.address}/undone") as client:
            client.create(3, copies=1)
            client.transact(kiln.Batch().define_container("things").define_container("others"))
            client.add("things", {"a": 1}, 1)
            client.add("others", {"a": 2}, 2)
            client.delete("things", 1)
            numbers = b"".join(number.to_bytes(4, "little") for number in (9, 0, 1))
            self.assertIn(b"a record has one", alter(b"things", b"", numbers))
            self.assertIn(b"has records",
                          alter(b"others", b"", numbers[:8], b"DROPCONTAINER", b"others"))
            self.assertEqual(client.get("others", 2), {"a": 2})

    def test_a_column_beyond_a_full_list(self):
        def run(client, target):
            client.transact(kiln.Batch().define_container("others"))
            client.add("others", {"other": 1})
            for first in range(0, 2100, 700):
                client.add("things", {f"{number:x}": 1 for number in range(first, first + 700)},
                           3 + first * 3)
            client.add("things", {"late": 5}, 9999)
            inner = ("SELECT count(*) FROM others "
                     "WHERE EXISTS (SELECT 1 FROM things WHERE other = 5)")
            outcomes = {"late": list(client.sql("SELECT LATE FROM things WHERE late > 0")),
                        "other": outcome(client.sql, "SELECT other FROM things"),
                        "outer": list(client.sql(inner))}
            client.add("things", {"other": 5}, 9996)
            client.sql("UPDATE things SET late = 6 WHERE late = 5")
            return outcomes | {"inner": list(client.sql(inner + " -- again")),
                               "updated": dict(client.get("things", 9999))}

        self.assertEqual(self.compare(run), {"late": [(5,)], "other": "InvalidError",
                                             "outer": [(0,)], "inner": [(1,)],
                                             "updated": {"late": 6}})

    def test_the_key_of_a_binary_record_gives_its_id(self):
        def run(client, target):
            client.sql("CREATE TABLE t(k INTEGER PRIMARY KEY, n INTEGER DEFAULT 3)")
            keyed = [bytes([0, 1, 1, kiln.Type.INT, 0]) + key.to_bytes(8, "little")
                     for key in range(100, 106)]  # k is field 1
            client.transact(kiln.Batch().operation("LOAD", "t", keyed[0]))
            client.transact(kiln.Batch().operation("LOAD", "t", b"".join(keyed[1:]) + bytes(4)))
            return {"rows": list(client.sql("SELECT count(*), sum(n) FROM t")),
                    "records": [dict(client.get("t", id)) for id in range(100, 106)]}

        self.assertEqual(self.compare(run), {
            "rows": [(8, 24)], "records": [{"k": key, "n": 3} for key in range(100, 106)]})

    def test_a_default_gives_the_partition_key(self):
        defaults = {"word": "TEXT NOT NULL DEFAULT 'main' CHECK (k <> '')",
                    "number": "INT DEFAULT -7",
                    "computed": "TEXT DEFAULT (lower('A') || 1)",
                    "drawn": "TEXT DEFAULT (hex(randomblob(8)))", "none": "TEXT NOT NULL"}

        def run(client, target):
            outcomes = {}
            for name, column in defaults.items():
                client.sql(f"CREATE TABLE {name}(k {column}, n INT DEFAULT 0, PRIMARY KEY (k, n))")
                batch = kiln.Batch().operation("LOAD", name, bytes(2))
                for n in range(2, 8):
                    batch.add(name, {"n": n}).add("things", {"n": n}, 10 * len(outcomes) + n)
                if outcome(client.add, name, {"n": 1}) != "ConstraintError":
                    client.transact(batch)
                if "(" not in column.partition("CHECK")[0]:
                    Path(f"{name}.csv").write_text("n\n8\n")
                    load = command("record", "load", target, name, f"{name}.csv")
                    self.assertTrue(load.returncode == 0 or name == "none", load.stderr)
                rows = list(client.sql(f"SELECT k, n FROM {name} ORDER BY n"))
                for key, n in rows:  # the key leads to the row's partition
                    found = client.sql(f"SELECT n FROM {name} WHERE k = ?", [key])
                    self.assertIn((n,), list(found))
                outcomes[name] = [(len(key) if name == "drawn" else key, n) for key, n in rows]
            return outcomes

        self.assertEqual([len(rows) for rows in self.compare(run).values()], [9, 9, 8, 8, 0])

    def test_import(self):
        records = [{"at": MOMENT, "n": 1}, {"at": "2024-05-01T10:00:00+02:00", "n": 2}]
        with kiln.open("source", create=True) as source, kiln.connect(source) as client:
            client.transact(kiln.Batch().define_container("imported"))
            for record in records:
                client.add("imported", record)
        with open("export", "wb") as export:
            subprocess.run([KILN, "export", "source"], stdout=export, check=True)

        def run(client, target):
            imported = command("import", target, "export")
            self.assertEqual(imported.returncode, 0, imported.stderr)
            ids = 1, 2, client.add("imported", {"n": "3"})
            return {"records": [dict(client.get("imported", id)) for id in ids]}

        self.assertEqual(self.compare(run, defines=False)["records"], [*records, {"n": "3"}])


if __name__ == "__main__":
    unittest.main()
