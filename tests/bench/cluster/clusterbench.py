#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A cluster of kiln beside etcd and Redis, in one run and one table.  See README.md."""

import argparse
import contextlib
import os
import random
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time

sys.dont_write_bytecode = True
from clusterbench_systems import KEYS, Etcd, Failure, Kiln, Load, Redis, run, spawn, until

ROWS = ("writes", "reads", "pipelined", "gaps", "catch-up", "snapshot", "memory")
DEPTHS = (1, 16, 256)
TURNS = 3  # that each system has in a round
READ_RATIOS = (2, 2.5, 3)
FULL_LOAD = (50, 16)  # connections, pipeline
# A large cluster is fast until its cache is dirty, and then swings with its checkpoints.  So it gets
# this many times --seconds to settle, and as many for each rate that another is compared with.
STEADY_TIMES = 5
ETCD_TIMING = ("--heartbeat-interval", 50, "--election-timeout", 300)  # as kilnd has them
MIB = 1 << 20
# What a node may hold besides its cache: 256 MiB for its clients, and the queues that
# replication/README.md lists, rounded up.
QUEUES_BYTES = 512 * MIB


class Table:
    def __init__(self):
        self.lines = [("what", "kiln", "beside", "", "ratio", "asked", "")]
        self.failed = False

    def add(self, what, own, peer=("", ""), ratio="", asked="", met=None):
        line = (what, own, *peer, ratio, asked, {None: "", True: "met", False: "MISSED"}[met])
        self.lines.append(line)
        note("  ".join(word for word in line if word))

    def add_rates(self, what, own, peer_name, peer, asked):
        """Of the rounds, that with the worst ratio."""
        if not peer:
            return self.add(what, f"{min(own):,.0f}/s")
        note(f"{what}, each round: " + ", ".join(f"{a:,.0f} / {b:,.0f}" for a, b in zip(own, peer)))
        own, peer = min(zip(own, peer), key=lambda pair: pair[0] / pair[1])
        return self.add(what, f"{own:,.0f}/s", (peer_name, f"{peer:,.0f}/s"), f"{own / peer:.2f}",
                        *((f">= {asked}", own / peer >= asked) if asked else ()))

    @contextlib.contextmanager
    def attempt(self, what):
        """A row that cannot be measured says so, and the others are measured all the same."""
        try:
            yield
        except (Failure, OSError) as failure:
            note(f"{what}: {failure}")
            self.add(what, "FAILED")
            self.failed = True

    def print(self):
        widths = [max(len(line[i]) for line in self.lines) for i in range(7)]
        for line in self.lines:
            cells = (f"{cell:{side}{width}}" for cell, side, width in zip(line, "<><>><<", widths))
            print("  ".join(cells).rstrip())


def note(words):
    print(words, file=sys.stderr, flush=True)


def in_turns(options, systems, rate):
    """The mean rate of each system.  They take short turns, so that all meet the same machine."""
    turns = [[rate(system, options.seconds / TURNS) for system in systems] for _ in range(TURNS)]
    return [statistics.mean(figures) for figures in zip(*turns)]


@contextlib.contextmanager
def fresh(options, peers):
    """kiln, and its peers if they are wanted; each is idle while another is measured."""
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(make(options)) for make in [Kiln] + peers * options.peers]


def row_rates(options, table, reads):
    peers = {"etcd": Etcd}
    if not reads:
        peers["Redis, WAIT 2"] = lambda options: Redis(options, durable=True)
    rounds = {depth: [] for depth in DEPTHS}
    for _ in range(options.rounds):
        with fresh(options, list(peers.values())) as systems:
            if reads:
                systems[0].fill(KEYS)
            for depth in DEPTHS:
                rounds[depth].append(in_turns(
                    options, systems, lambda system, seconds: system.rate(reads, depth, seconds)))
    for depth, read_ratio in zip(DEPTHS, READ_RATIOS):
        what = f"{'linearizable reads' if reads else 'durable writes'}, depth {depth}"
        own, *others = zip(*rounds[depth])
        for name, peer, asked in zip(peers, others or [()], (read_ratio if reads else 2.5, 1)):
            table.add_rates(what, own, name, peer, asked)


def row_pipelined(options, table):
    rounds = []
    for _ in range(options.rounds):
        with fresh(options, [lambda options: Redis(options, durable=False)]) as systems:
            rounds.append(in_turns(options, systems,
                                   lambda system, seconds: system.pipelined_rate(seconds)))
    own, *others = zip(*rounds)
    table.add_rates("SET, redis-benchmark -P 16 -c 50", own, "Redis, no sync",
                    others[0] if others else (), 0.5)


def gaps(system, how, count):
    with system:
        found = []
        for _ in range(count):
            time.sleep(0.3 + 0.1 * random.random())  # at any moment between two heartbeats
            found.append(1000 * system.gap(how))
        return found


def row_gaps(options, table):
    for how, name in ((signal.SIGKILL, "kill -9"), (signal.SIGSTOP, "SIGSTOP")):
        own = gaps(Kiln(options), how, options.kills)
        etcd = options.peers and gaps(Etcd(options, *ETCD_TIMING), how, options.kills)
        for word, pick in (("median", statistics.median), ("worst", max)):
            asked = how == signal.SIGKILL and word == "median"
            table.add(f"write gap after {name}, {word} of {options.kills}", f"{pick(own):.0f} ms",
                      ("etcd, 50/300 ms", f"{pick(etcd):.0f} ms") if etcd else ("", ""),
                      f"{pick(own) / pick(etcd):.2f}" if etcd else "",
                      "< 350 ms" if asked else "", pick(own) < 350 if asked else None)


def files_forget(directory):
    """Whatever the system's page cache has of these files is dropped."""
    for parent, _, names in os.walk(directory):
        for path in filter(os.path.isfile, (os.path.join(parent, name) for name in names)):
            with open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def follower_catches_up(system, leader, follower):
    """Until it has applied what was committed a quarter of a second before."""
    deadline = time.monotonic() + system.options.patience
    while time.monotonic() < deadline:
        commit = system.status(leader)["commit"]
        time.sleep(0.25)
        if system.status(follower)["applied"] >= commit:
            return True
    return False


def usual_rate(system, load):
    return load.steady_rate(STEADY_TIMES * system.options.seconds)


def add_shares(table, what, rates, asked):
    before, during, after = rates
    usual = (before + after) / 2
    note(f"{what.strip()}: before {before:,.0f}/s, after {after:,.0f}/s")
    table.add(what, f"{during:,.0f}/s", ("kiln, before and after", f"{usual:,.0f}/s"),
              f"{during / usual:.2f}", f">= {asked}" if asked else "",
              during / usual >= asked if asked else None)


def row_catch_up(system, table, load):
    options = system.options
    leader = system.leader()
    follower = next(node for node in system.nodes if node is not leader)
    before = usual_rate(system, load)
    follower.kill()
    files_forget(follower.dir)
    time.sleep(options.seconds)
    begin = time.monotonic()
    system.start(follower)
    level = follower_catches_up(system, leader, follower)
    end = time.monotonic()
    table.add(f"cold follower, {options.keys:,} keys, {options.seconds:g} s behind",
              f"{'' if level else 'over '}{end - begin:.1f} s", asked="catches up", met=level)
    add_shares(table, "  the leader's writes meanwhile",
               (before, load.rate(begin, end), usual_rate(system, load)), 0.7)


def row_snapshot(system, table, load):
    options = system.options
    leader = system.leader()
    follower = next(node for node in system.nodes if node is not leader)
    before = usual_rate(system, load)
    old = system.status(follower)["id"]
    follower.kill()
    shutil.rmtree(follower.dir)
    system.start(follower)
    begin = time.monotonic()
    replace = spawn(system.command("replace", old, follower.address, "--timeout",
                                   f"{options.patience}s"),
                    stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    until("the snapshot", lambda: system.status(follower)["applied"], options.patience)
    end = time.monotonic()
    votes = replace.wait() == 0
    table.add(f"snapshot of {options.keys:,} keys to a new node", f"{end - begin:.1f} s")
    table.add("  until that node votes",
              f"{'' if votes else 'over '}{time.monotonic() - begin:.1f} s",
              asked="catches up", met=votes)
    add_shares(table, "  the leader's writes during the snapshot",
               (before, load.rate(begin, end), usual_rate(system, load)), None)


def rows_large(options, table):
    """These rows share one cluster, as it takes long to fill."""
    with Kiln(options) as system:
        time.sleep(1)
        idle = max(node.memory("VmRSS") for node in system.nodes)
        note(f"filling {options.keys:,} keys")
        system.fill(options.keys)
        until("all nodes have the keys", system.is_level, options.patience)
        peak = 0
        for name, row in (("catch-up", row_catch_up), ("snapshot", row_snapshot), ("memory", None)):
            if name not in options.rows:
                continue
            with table.attempt(name), Load(system, "set", FULL_LOAD, options.keys) as load:
                usual_rate(system, load)
                if row:
                    row(system, table, load)
                peak = max(peak, *(node.memory("VmHWM") for node in system.nodes))
    if "memory" in options.rows:
        limit = options.cache + QUEUES_BYTES
        table.add("memory of a node, idle", f"{idle / MIB:.0f} MiB", asked="< 64 MB",
                  met=idle < 64e6)
        table.add("memory of a node, peak under load", f"{peak / MIB:.0f} MiB",
                  ("its cache", f"{options.cache / MIB:.0f} MiB"), asked=f"< {limit // MIB} MiB",
                  met=0 < peak < limit)


def number_of(base):
    def number(text):
        power = "kmg".find(text[-1:].lower()) + 1
        result = int(float(text[:-1] if power else text) * base**power)
        if result < 1:
            raise ValueError(text)
        return result
    return number


def options_parse():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--build", default="build", help="where kiln was built")
    add("--dir", help="where the nodes have their files, if not in the build directory")
    add("--rows", default=",".join(ROWS), help="which rows are measured")
    add("--seconds", type=float, default=3, help="for which each rate is measured")
    add("--rounds", type=number_of(1000), default=1, help="of the rates; the worst is shown")
    add("--kills", type=number_of(1000), default=9, help="for each gap")
    add("--keys", type=number_of(1000), default="20m", help="of catch-up, snapshot and memory")
    add("--cache", type=number_of(1024), default="1g", help="of each kilnd")
    add("--patience", type=number_of(1000), default=120, help="seconds that a node has to catch up")
    add("--no-peers", action="store_true", help="measure kiln alone")
    options = parser.parse_args()
    options.peers = not options.no_peers
    options.rows = options.rows.split(",")
    if not set(options.rows) <= set(ROWS):
        parser.error("the rows are " + ", ".join(ROWS))
    return options


def measure(options, table):
    for name, row in (("writes", lambda: row_rates(options, table, reads=False)),
                      ("reads", lambda: row_rates(options, table, reads=True)),
                      ("pipelined", lambda: row_pipelined(options, table)),
                      ("gaps", lambda: row_gaps(options, table))):
        if name in options.rows:
            with table.attempt(name):
                row()
    if {"catch-up", "snapshot", "memory"} & set(options.rows):
        with table.attempt("a large cluster"):
            rows_large(options, table)


def main():
    options = options_parse()
    table = Table()
    versions = [run([options.build + "/bin/kiln", "version"]).strip()]
    if options.peers:
        versions += ["etcd " + run(["etcd", "--version"]).split()[2],
                     "Redis " + run(["redis-server", "--version"]).split()[2][2:]]
    busy = os.getloadavg()[0]
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    parent = options.dir or options.build
    with tempfile.TemporaryDirectory(prefix="clusterbench-", dir=parent) as top:
        options.dir = os.path.abspath(top)
        measure(options, table)
    print(f"\n{', '.join(versions)}: three nodes and the client on {os.cpu_count()} processors "
          f"(load before: {busy:.1f});\nvalues of 128 bytes; each rate over {options.seconds:g} s, "
          f"the worst of {options.rounds} round(s).\n")
    table.print()
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main())
