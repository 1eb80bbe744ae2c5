#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""kiln export, record dump and record load with one thread and with several, in turns.

usage: usable_threads.py [--small] [THREADS]

THREADS is the number of processors if not said, and 2 at least.  The export is of 600,000 records
with two indexes, the others take 100,000; --small takes a tenth.  Every command is a process of its
own, so it begins with an empty cache.  kiln import has one thread, and is shown for comparison.
The kiln command is $KILN_BUILD/bin/kiln, or that of build/.
"""
import os
import random
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

ROOT = os.path.normpath(os.path.join(os.path.abspath(__file__), "../../../.."))
KILN = os.path.abspath(os.path.join(os.environ.get("KILN_BUILD", ROOT + "/build"), "bin/kiln"))
TURNS, COPIES = 3, 6


def kiln(words, given=os.devnull, taken=os.devnull):
    """Seconds of the clock, and of all processors."""
    with open(given, "rb") as source, open(taken, "wb") as sink:
        before, start = resource.getrusage(resource.RUSAGE_CHILDREN), time.perf_counter()
        subprocess.run([KILN, *words.split()], stdin=source, stdout=sink, check=True)
        wall, after = time.perf_counter() - start, resource.getrusage(resource.RUSAGE_CHILDREN)
    return wall, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def fill(count):
    bits = random.Random(1).getrandbits
    with open("lines", "w") as file:
        for i in range(count):
            file.write(f'{{"first":"n{bits(16):x}","last":"family{bits(24):x}",'
                       f'"born":{1900 + bits(7)},"score":{bits(17) / 100:.2f},'
                       f'"mail":"user{bits(40)}@example.org","tags":["t{i % 50}","u{i % 7}"],'
                       f'"home":{{"city":"city{bits(10)}","zip":{bits(16)}}}}}\n')
    kiln("record load few people --create", "lines")
    for _ in range(COPIES):
        kiln("record load many people --create --durability os", "lines")
    kiln("index define many by_name people last first")
    kiln("index define many by_year people born")


def compare(words, count, threads, given=os.devnull):
    def turn(number):
        shutil.rmtree("new", ignore_errors=True)
        return kiln(f"{words} --threads {number}", given)

    turns = [turn(1) + turn(threads) for _ in range(TURNS)]
    one, one_cpu, several, several_cpu = map(statistics.median, zip(*turns))
    print(f"{words:32} {count:8,} {one:7.3f} s ({one_cpu:6.3f}) {several:7.3f} s "
          f"({several_cpu:6.3f}) {one / several:5.2f} x", flush=True)


def main():
    rest = [word for word in sys.argv[1:] if word != "--small"]
    if len(rest) > 1 or not all(word.isdigit() for word in rest):
        sys.exit(__doc__)
    count = 10_000 if "--small" in sys.argv else 100_000
    threads = max(2, int(rest[0]) if rest else os.cpu_count())
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        fill(count)
        print(f"medians of {TURNS} turns; in parentheses the time of all processors")
        print(f"{'kiln':32} {'records':>8} {'1 thread':>18} {f'{threads} threads':>18}")
        compare("export many", COPIES * count, threads)
        compare("record dump few people", count, threads)
        compare("record dump few people --csv", count, threads)
        compare("record load new people --create", count, threads, "lines")
        kiln("export many", taken="stream")
        wall, cpu = kiln("import copy --create", "stream")
        print(f"{'import copy --create':32} {COPIES * count:8,} {wall:7.3f} s ({cpu:6.3f})")


if __name__ == "__main__":
    main()
