#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Real data sets go through kiln and come back identical; kiln dump beside mdb_dump.

usage: usable_transfer.py [--small | --samples]

--samples takes the beginning of each set and measures nothing: make test runs that.
The kiln command is $KILN_BUILD/bin/kiln, or that of build/.
"""
import ctypes
import glob
import itertools
import json
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time

ROOT = os.path.normpath(os.path.join(os.path.abspath(__file__), "../../../.."))
KILN = os.path.abspath(os.path.join(os.environ.get("KILN_BUILD", ROOT + "/build"), "bin/kiln"))
UNICODE_FIELDS = ("code,name,category,combining:int,bidi,decomposition,decimal:int,digit:int,value,"
                  "mirrored,old_name,comment,upper,lower,title")
LISTS = ("Depends", "Recommends", "Suggests", "Provides")


def kiln(*words, given=b""):
    return subprocess.run([KILN, *words], input=given, stdout=subprocess.PIPE, check=True).stdout


def lines_of(path, limit):
    with open(path, "rb") as file:
        return list(itertools.islice((line for line in file if line[:1] != b"#"), limit))


class Table:
    """Lines with a separator between their cells."""

    def __init__(self, name, lines, separator, fields):
        self.name, self.count, self.text = name, len(lines), b"".join(lines)
        self.options = ["--csv", "--separator", separator, "--fields", fields]

    def load(self, db):
        kiln("record", "load", db, self.name, "--create", *self.options, given=self.text)

    def is_in(self, db):
        text = kiln("record", "dump", db, self.name, *self.options)
        return text.split(b"\r\n", 1)[1].replace(b"\r\n", b"\n") == self.text


class Objects:
    """JSON objects; the order of their members counts."""

    def __init__(self, name, objects):
        self.name, self.count, self.objects = name, len(objects), objects

    def load(self, db):
        text = "".join(json.dumps(one) + "\n" for one in self.objects)
        kiln("record", "load", db, self.name, "--create", given=text.encode())

    def is_in(self, db):
        lines = kiln("record", "dump", db, self.name).splitlines()
        return len(lines) == self.count and all(
            list(json.loads(line).items()) == [("$id", number), *one.items()]
            for number, (line, one) in enumerate(zip(lines, self.objects), 1))


def repeated(values):
    """A field that occurs once is no array."""
    return values if len(values) > 1 else values[0]


def package_of(paragraph):
    package = {}
    for line in paragraph.replace("\n ", "\0").splitlines():
        name, _, value = line.replace("\0", "\n ").partition(":")
        value = value.removeprefix(" ")
        package[name] = (int(value) if name in ("Size", "Installed-Size") else
                         {"$bytes": value} if name in ("SHA256", "MD5sum") else
                         repeated(value.split(", ")) if name in LISTS else value)
    return package


def packages(limit):
    """All that apt knows; as a sample, and where apt has no lists, those that are installed."""
    text = b"" if limit else subprocess.check_output(["apt-cache", "dumpavail"])
    if not text:
        with open("/var/lib/dpkg/status", "rb") as file:
            text = file.read()
    return [package_of(one) for one in text.decode().split("\n\n")[:limit] if one.strip()]


def zones(limit):
    rows = [line.decode().rstrip("\n").split("\t")
            for line in lines_of("/usr/share/zoneinfo/zone1970.tab", limit)]
    return [dict(zip(("country", "place", "zone", "comment"), [repeated(row[0].split(","))] + row[1:]))
            for row in rows]


def iso_codes(limit):
    for path in sorted(glob.glob("/usr/share/iso-codes/json/iso_*.json"))[:3 if limit else None]:
        with open(path, "rb") as file:
            (name, objects), = json.load(file).items()
        yield Objects("iso " + name, objects[:limit])


def round_trips(limit):
    sets = [Table("words", lines_of("/usr/share/dict/words", limit), ",", "word"),
            Table("unicode", lines_of("/usr/share/unicode/UnicodeData.txt", limit), ";", UNICODE_FIELDS),
            *iso_codes(limit),
            Objects("packages", packages(limit)),
            Objects("zones", zones(limit)),
            Table("countries", lines_of("/usr/share/zoneinfo/iso3166.tab", limit), "tab", "country,name")]
    kiln("field", "define", "sets", "Size:int", "--create")
    for one in sets:
        one.load("sets")
    kiln("index", "define", "sets", "by_word", "words", "word", "--unique")
    kiln("index", "define", "sets", "by_package", "packages", "Package:required", "Version")
    kiln("index", "define", "sets", "by_size", "packages", "Section", "Size:desc")
    kiln("index", "define", "sets", "by_need", "packages", "Depends")
    stream = kiln("export", "sets")
    kiln("import", "copy", "--create", given=stream)
    good = (kiln("export", "copy") == stream and kiln("list", "copy") == kiln("list", "sets") and
            kiln("check", "copy") == b"ok\n")
    print(f"export of {len(stream):,} bytes, import, export: {'identical' if good else 'DIFFERENT'}")
    for one in sets:
        same = one.count > 0 and one.is_in("copy")
        print(f"{one.name:12} {one.count:9,} records, loaded, exported, imported, dumped: "
              f"{'identical' if same else 'DIFFERENT'}")
        good = good and same
    return good


def lmdb_fill(path, pairs):
    """In one transaction: mdb_load would sync after every hundred pairs."""

    class Value(ctypes.Structure):
        _fields_ = [("size", ctypes.c_size_t), ("data", ctypes.c_char_p)]

    def call(name, *arguments):
        if getattr(lmdb, name)(*arguments) != 0:
            sys.exit(name + " failed")

    lmdb, ref = ctypes.CDLL("liblmdb.so.0"), ctypes.byref
    env, txn, dbi = ctypes.c_void_p(), ctypes.c_void_p(), ctypes.c_uint()
    os.mkdir(path)
    call("mdb_env_create", ref(env))
    call("mdb_env_set_mapsize", env, ctypes.c_size_t(1 << 30))
    call("mdb_env_open", env, path.encode(), 0, 0o644)
    call("mdb_txn_begin", env, None, 0, ref(txn))
    call("mdb_dbi_open", txn, None, 0, ref(dbi))
    for key, value in pairs:
        call("mdb_put", txn, dbi, ref(Value(len(key), key)), ref(Value(len(value), value)), 0)
    call("mdb_txn_commit", txn)
    lmdb.mdb_env_close(env)


def seconds_of(command):
    start = time.perf_counter()
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    return time.perf_counter() - start


def dumps(count):
    draw = random.Random(1)
    pairs = [(draw.randbytes(16), draw.randbytes(100)) for _ in range(count)]
    lmdb_fill("lmdb", pairs)
    kiln("load", "pairs", "c", "--create", "--hex", "--batch", "1m",
         given="".join(f"{key.hex()}\t{value.hex()}\n" for key, value in pairs).encode())
    print(f"{count:,} random keys of 16 bytes with values of 100; medians of five turns")
    for name, ours, theirs in (
            ("dump --hex", ["dump", "pairs", "c", "--hex"], ["mdb_dump"]),
            ("dump", ["dump", "pairs", "c"], ["mdb_dump", "-p"]),
            ("export", ["export", "pairs"], ["mdb_dump"])):
        turns = [(seconds_of([KILN, *ours]), seconds_of([*theirs, "lmdb"])) for _ in range(5)]
        own, other = map(statistics.median, zip(*turns))
        print(f"kiln {name:10} {own:6.3f} s, {' '.join(theirs):11} {other:6.3f} s: "
              f"{own / other:.2f} x (asked: at most 2 x)")


def main():
    if sys.argv[1:] not in ([], ["--small"], ["--samples"]):
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        good = round_trips(2000 if sys.argv[1:] else None)
        if sys.argv[1:] != ["--samples"]:
            dumps(50_000 if sys.argv[1:] else 1_000_000)
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
