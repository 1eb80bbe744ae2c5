# SPDX-License-Identifier: Apache-2.0
"""Generated JSON documents come back equal: json_documents.py COUNT

They pass through the command, the C calls, the operations ADD and GET, and both bindings.
Documents come in rounds, each with a database of its own.  A round's keys begin with one type and
vary later, so that fields are widened while they have records and indexes.
"""
import ctypes as ct
import json
import os
import random
import subprocess
import sys

import kiln

KILN = os.environ["KILN_BUILD"] + "/bin/kiln"
ROUND = 500
PLAIN_KEYS = ["a", "A", "b", "tags", "n", "é", "a.b", "a b", "__proto__", "$", "$ref", "$$id", "id"]
ODD_KEYS = ["", "\0", "a\nb", "\x7f", "k" * 255, "k" * 256, "é" * 400, 'q"\\']
TEXTS = ["", "a", "12", "1.5", "true", "null", "007", "00ff", "[1]", '{"a":1}', "\0\n\"\\", "日本😀",
         "x" * 1100]
DATES = ["2024-02-29", "2024-02-29T13:05:00Z", "2024-02-29 13:05:00.5+01:00", "29 Feb 2024", ""]
NUMBERS = [0, 1, -1, 2**53 - 1, 2**53, 2**53 + 1, -2**53 - 1, 2**63 - 1, -2**63, 2**63, 2**64 + 1,
           -10**23, 10**40 + 7, 0.5, -0.0, 1.0, 1e300, 5e-324, 0.1, 1e22]
ROUNDED = {str(2**64 + 1): 2**64, str(10**40 + 7): 10**40}


class Generator:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.usual = {"n": seed % 6}  # the indexed key does not begin as a group
        self.variety = 0

    def scalar(self, kind):
        choice = self.random.choice
        return [lambda: choice(TEXTS), lambda: choice(DATES), lambda: choice([True, False]),
                lambda: self.random.randrange(-5, 5), lambda: self.random.uniform(-9, 9),
                lambda: choice(NUMBERS)][kind]()

    def value(self, key, depth):
        shape = self.random.random()
        if shape < 0.1:
            return None
        if shape < 0.35 and depth < 5:
            return [self.value(key, depth + 1) for _ in range(self.random.choice([0, 1, 1, 2, 3]))]
        kind = self.usual.setdefault(key, self.random.randrange(7))
        if self.random.random() < self.variety:
            kind = self.random.randrange(7)
        if kind < 6:
            return self.scalar(kind)
        return self.object(depth + 1) if depth < 5 else {}

    def object(self, depth):
        keys = PLAIN_KEYS + ["$id", "$version"] * (depth > 0)
        keys += ODD_KEYS * (self.random.random() < 0.2) + [f"k{self.random.randrange(40)}"]
        if depth > 0 and self.random.random() < 0.5:
            keys.remove("$$id")
        elif depth > 0:
            keys.remove("$id")  # both name one field
        return {key: self.value(key, depth)
                for key in self.random.sample(keys, self.random.randrange(5))}

    def documents(self, count):
        for n in range(count):
            self.variety = 0.2 * (n / count) ** 3
            yield self.object(0)


def is_equal(a, b):
    """Numbers are equal by value, and a boolean is no number."""
    if isinstance(a, dict):
        return isinstance(b, dict) and list(a) == list(b) and all(is_equal(a[k], b[k]) for k in a)
    if isinstance(a, list):
        return isinstance(b, list) and len(a) == len(b) and all(map(is_equal, a, b))
    return a == b and isinstance(a, bool) == isinstance(b, bool)


def compare(way, documents, results):
    assert len(documents) == len(results), f"{way}: {len(results)} documents came back"
    for document, result in zip(documents, results):
        assert is_equal(document, result), f"{way}:\n{document!r}\ncame back as\n{result!r}"


def lines_of(documents):
    return "".join(json.dumps(each) + "\n" for each in documents).encode()


def run(*arguments, given=b""):
    done = subprocess.run([KILN, *arguments], input=given, capture_output=True, check=False)
    assert done.returncode == 0, f"{arguments}: {done.stderr.decode()}"
    return done.stdout


def dumped(db):
    records = [json.loads(line) for line in run("record", "dump", db, "c").splitlines()]
    return [{key: value for key, value in each.items() if key != "$id"} for each in records]


def leaves(value):
    return [leaf for each in value for leaf in leaves(each)] if isinstance(value, list) else [value]


def through_command(documents):
    # The loader refuses an integer beyond 64 bits that a double would round.
    documents = json.loads(json.dumps(documents),
                           parse_int=lambda text: ROUNDED.get(text, int(text)))
    third = len(documents) // 3
    with open("first.jsonl", "wb") as file:
        file.write(lines_of(documents[:third]))
    run("record", "load", "command", "c", "first.jsonl")
    run("index", "define", "command", "by_n", "c", "n")
    run("record", "load", "command", "c", "-", given=lines_of(documents[third:2 * third]))
    run("record", "load", "command", "c", "--create", given=lines_of(documents[2 * third:]))
    compare("load and dump", documents, dumped("command"))
    run("check", "command")
    run("import", "imported", "--create", given=run("export", "command"))
    compare("export and import", documents, dumped("imported"))
    run("record", "load", "again", "c", "-", given=run("record", "dump", "command", "c"))
    compare("load of a dump", documents, dumped("again"))


def through_c(documents):
    class Reading(ct.Structure):
        _fields_ = [("size", ct.c_size_t), ("container", ct.c_uint32), ("flags", ct.c_uint32),
                    ("results", ct.c_uint64 * 5)]

    def call(name, *arguments):
        assert getattr(lib, name)(*arguments) == 0, f"{name}: {text}"

    lib, record, size = ct.CDLL(os.environ["KILN_LIBRARY"]), ct.c_void_p(), ct.c_size_t()
    buffer, results, text = ct.create_string_buffer(1 << 20), [], b""
    with kiln.open() as db, db.write() as txn:
        number, raw = txn.container("c", create=True)._number, txn._handle.pointer
        call("kiln_record_new", ct.byref(record))
        for text in lines_of(documents).splitlines():
            call("kiln_record_from_json", raw, text, ct.c_size_t(len(text)),
                 ct.byref(Reading(ct.sizeof(Reading), number, 1)), record)
            call("kiln_record_add", raw, number, record, None)
        for record_id in range(1, len(documents) + 1):
            call("kiln_record_get", raw, number, ct.c_uint64(record_id), record)
            call("kiln_record_to_json", raw, record, ct.c_uint64(0), buffer,
                 ct.c_size_t(len(buffer)), ct.byref(size))
            results.append(json.loads(buffer.value))
        lib.kiln_record_free(record)
    compare("from_json and to_json", documents, results)


def through_python(documents):
    with kiln.open() as db, db.write() as txn:
        txn.container("other", create=True).add({"a": "shared", "b": 1, "tags": {}})
        container = txn.container("c", create=True)
        half = len(documents) // 2
        ids = container.add_many(documents[:half])
        txn.define_index("by_n", "c", ["n"])
        ids += [container.add(each) for each in documents[half:]]
        compare("add and get", documents, container.get_many(ids))
        index = txn.index("by_n")
        for value in [1, "a", True] * (index.info().parts[0].type == kiln.Type.ANY):
            wanted = [n for n, each in zip(ids, documents)
                      if any(is_equal(value, leaf) for leaf in leaves(each.get("n")))]
            assert [each.id for each in index.range(value)] == wanted, f"the index for {value!r}"


def through_client(documents):
    with kiln.connect("client") as client:
        client.create()
        client.transact(kiln.Batch().define_container("c"))
        adds, gets = kiln.Batch(), kiln.Batch()
        for each in documents:
            adds.add("c", each)
        for record_id in client.transact(adds):
            gets.get("c", record_id)
        compare("ADD and GET", documents, client.transact(gets))


def main():
    count = int(sys.argv[1])
    with open("node.jsonl", "wb") as for_node:
        for seed in range(count // ROUND):
            documents = list(Generator(seed).documents(ROUND))
            for way in through_command, through_c, through_python, through_client:
                way(documents)
            subprocess.run(["rm", "-r", "command", "imported", "again", "client"], check=True)
            for_node.write(lines_of(documents))
    subprocess.run(["node", os.path.dirname(__file__) + "/json_documents.js", "node.jsonl",
                    str(ROUND)], check=True)
    print(count, "documents came back equal")


main()
