#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""kiln record load of CSV and JSON lines with one index, against .import of sqlite3.

usage: usable_load.py [--small] [MEGABYTES]

The CSV file has MEGABYTES (1000; --small: 20).  The JSON lines hold the same rows.  Both programs
get the same cache, have the index before the load, and commit once, durably.  kiln also infers
the types, which sqlite3 is given.  The index is on a column of random integers.  A tenth of the
rows shows how time and memory grow.  The kiln command is $KILN_BUILD/bin/kiln, or that of build/.
"""
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from typing import NamedTuple

ROOT = os.path.normpath(os.path.join(os.path.abspath(__file__), "../../../.."))
KILN = os.path.abspath(os.path.join(os.environ.get("KILN_BUILD", ROOT + "/build"), "bin/kiln"))
CACHE_MIB = 256
ROW_BYTES = 100
TABLE = ("create table orders(id integer, customer integer, placed text, amount real, "
         "paid text, city text, note text); create index by_customer on orders(customer);")


class Run(NamedTuple):
    seconds: float
    cpu_seconds: float
    peak_mib: float


def measure(command: list[str]) -> Run:
    os.sync()
    start = time.perf_counter()
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as child:
        assert child.stderr is not None
        messages = child.stderr.read().decode()
        _, status, usage = os.wait4(child.pid, 0)
        child.returncode = os.waitstatus_to_exitcode(status)
    if child.returncode != 0:
        sys.exit(f"{command[0]} failed: {messages}")
    return Run(time.perf_counter() - start, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)


def output(*command: str) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def write_files(rows: int) -> None:
    """Each row has its own id and customer; the other cells come from 50,000 random rows."""
    bits = random.Random(1).getrandbits
    tails = []
    for i in range(50_000):
        placed = f"20{10 + bits(4)}-{1 + bits(3):02}-{1 + bits(4):02} {bits(4):02}:{bits(5):02}:00"
        amount, paid, city = f"{bits(17) / 100:.2f}", ("false", "true")[bits(1)], f"City {bits(10)}"
        note = f"order {bits(48):012x}{',' if i % 10 == 0 else ''} sent to depot {bits(16):05}"
        cell = f'"{note}"' if "," in note else note
        tails.append((f"{placed},{amount},{paid},{city},{cell}\n",
                      f'"placed":"{placed}","amount":{amount},"paid":{paid},"city":"{city}",'
                      f'"note":"{note}"}}\n'))
    with open("orders.csv", "w") as csv, open("orders.jsonl", "w") as lines:
        csv.write("id,customer,placed,amount,paid,city,note\n")
        for i in range(rows):
            customer, (csv_tail, json_tail) = bits(30), tails[i % len(tails)]
            csv.write(f"{i},{customer},{csv_tail}")
            lines.write(f'{{"id":{i},"customer":{customer},{json_tail}')


def load_kiln(path: str, rows: int) -> Run:
    output(KILN, "container", "define", "db", "orders", "--create")
    output(KILN, "field", "define", "db", "customer:int")
    output(KILN, "index", "define", "db", "by_customer", "orders", "customer")
    run = measure([KILN, "record", "load", "db", "orders", path, "--cache", f"{CACHE_MIB}M"])
    assert output(KILN, "index", "count", "db", "by_customer") == str(rows)
    shutil.rmtree("db")
    return run


def load_sqlite(path: str, rows: int) -> Run:
    output("sqlite3", "db.sqlite", TABLE)
    run = measure(["sqlite3", "db.sqlite", f"pragma cache_size=-{CACHE_MIB * 1024}",
                   f".import --csv --skip 1 {path} orders"])
    assert output("sqlite3", "db.sqlite", "select count(*) from orders") == str(rows)
    os.remove("db.sqlite")
    return run


def show(name: str, path: str, rows: int, run: Run) -> Run:
    megabytes = os.path.getsize(path) / 1e6
    print(f"{name:18} {rows:11,} {megabytes:7.0f} {run.seconds:8.2f} {run.cpu_seconds:8.2f} "
          f"{rows / run.seconds:11,.0f} {run.peak_mib:9.0f}", flush=True)
    return run


def main() -> None:
    rest = [word for word in sys.argv[1:] if word != "--small"]
    if len(rest) > 1 or not all(word.isdigit() and int(word) > 0 for word in rest):
        sys.exit(__doc__)
    rows = (int(rest[0]) if rest else 20 if "--small" in sys.argv else 1000) * 10**6 // ROW_BYTES
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        print(f"sqlite3 {output('sqlite3', '--version').split()[0]}; cache {CACHE_MIB} MiB")
        print(f"{'':18} {'rows':>11} {'MB':>7} {'seconds':>8} {'CPU':>8} {'rows/s':>11} "
              f"{'peak MiB':>9}")
        write_files(rows // 10)
        tenth = show("kiln, CSV", "orders.csv", rows // 10, load_kiln("orders.csv", rows // 10))
        write_files(rows)
        csv = show("kiln, CSV", "orders.csv", rows, load_kiln("orders.csv", rows))
        lines = show("kiln, JSON lines", "orders.jsonl", rows, load_kiln("orders.jsonl", rows))
        peer = show("sqlite3, CSV", "orders.csv", rows, load_sqlite("orders.csv", rows))
    print(f"kiln against sqlite3:    {peer.seconds / csv.seconds:5.2f} times as fast (goal: 2)")
    print(f"JSON lines against CSV:  {csv.seconds / lines.seconds:5.2f} of the rows/s (goal: 0.5)")
    print(f"ten times the rows:      {csv.seconds / tenth.seconds:5.2f} times the time (goal: 10), "
          f"{csv.peak_mib - tenth.peak_mib:+.0f} MiB (goal: at most the cache)")


if __name__ == "__main__":
    main()
