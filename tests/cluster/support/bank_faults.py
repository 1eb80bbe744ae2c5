# SPDX-License-Identifier: Apache-2.0
"""See long_bank_faults.sh.  Each round has a database of its own, and checks its whole history."""
import collections
import multiprocessing
import os
import random
import shutil
import signal
import subprocess
import time

from bank import Teller, bank_open, census, history_check
from kiln import connect
from routed_nodes import BUILD, ZONES, cluster_form, isolate, kill, kiln, mute, pause, soon, status

ROUNDS = int(os.environ.get("KILN_FAULT_ROUNDS", "100"))
RANDOM = random.Random(int(os.environ.get("KILN_SEED", "1")))
CLUSTER = cluster_form("abcab")
TALLY = collections.Counter()


def url_of(name):
    return "kiln://%s/%s" % (CLUSTER, name)


def command(*words):
    return subprocess.Popen([BUILD + "/bin/kiln", *map(str, words)], stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT, text=True)


def succeed(process):
    output = process.communicate(timeout=120)[0]
    assert process.returncode == 0, (process.args, output)


def teller_start(bank, name, number=None):
    """With a signal's number, the teller gets it in the middle of a transaction."""
    timeout = RANDOM.choice([0.3, 2, 10])

    def run():
        teller = Teller(url_of(bank), name, bank, timeout)
        teller.suffer(number) if number else teller.work(teller.step)

    process = multiprocessing.get_context("fork").Process(target=run, daemon=True)
    process.start()
    return process


def partitions_of(bank):
    for database in (status(RANDOM.choice(list(ZONES))) or {"databases": []})["databases"]:
        if database["name"] == bank:
            return database["partitions"]
    return []


def move_start(bank, partition):
    """One copy goes to the other node of its zone."""
    nodes = list(partition["planned"])
    index = RANDOM.choice([i for i, node in enumerate(nodes) if ZONES[node] != "c"])
    nodes[index], = [n for n in ZONES if ZONES[n] == ZONES[nodes[index]] and n != nodes[index]]
    done = kiln("place", "%s.%d" % (bank, partition["number"]), *nodes, "--background")
    TALLY["moves"] += done.returncode == 0


def split_start(bank, partition):
    done = kiln("split", "%s.%d" % (bank, partition["number"]), "--background")
    TALLY["splits requested"] += done.returncode == 0


def fault_run(partitions):
    leader, zone = RANDOM.choice(partitions)["leader"] or 1, RANDOM.choice("abc")
    nodes = RANDOM.choice([[leader], [leader], [RANDOM.choice(list(ZONES))], list(ZONES),
                           [node for node in ZONES if ZONES[node] == zone]])
    fault = kill if len(nodes) == len(ZONES) else RANDOM.choice([kill, kill, pause, isolate, mute])
    TALLY[fault.__name__] += 1
    end = fault(nodes)
    time.sleep(RANDOM.uniform(0.2, 1.0))
    end()


def backup_start(bank):
    return time.monotonic(), command("backup", url_of(bank), bank + "/backup")


def backup_finish(bank, begin, process):
    """A backup that a fault has ended is repeated, still under load.  Returns its times."""
    output = process.communicate(timeout=120)[0]
    if process.returncode != 0:
        print("a backup is repeated:", output.strip())
        TALLY["backups repeated"] += 1
        soon("the restarted nodes listen", lambda: all(map(status, ZONES)))
        begin, process = backup_start(bank)
        succeed(process)
    return begin, time.monotonic()


def disturb(bank, victims):
    """Returns the times of the backup."""
    partitions = soon("the status has the database", lambda: partitions_of(bank))
    started = {}

    def victim_start():
        number = RANDOM.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGSTOP])
        victims[number] = teller_start(bank, number.name, number)

    actions = [lambda: started.update(backup=backup_start(bank)),
               lambda: move_start(bank, RANDOM.choice(partitions)),
               lambda: split_start(bank, RANDOM.choice(partitions)),
               victim_start,
               lambda: fault_run(partitions)]
    for action in RANDOM.sample(actions, len(actions)):
        time.sleep(RANDOM.uniform(0, 0.15))
        action()
    time.sleep(RANDOM.uniform(0, 0.5))
    fault_run(partitions)
    return backup_finish(bank, *started["backup"])


def has_ended(process):
    if process.exitcode is None:
        os.kill(process.pid, signal.SIGCONT)
    return process.exitcode is not None


def round_run(bank):
    partition_count = RANDOM.randint(2, 3)
    with connect(url_of(bank)) as client:
        client.create(partition_count)
        bank_open(client, bank)
    tellers, victims = [teller_start(bank, "teller%d" % n) for n in range(3)], {}
    times = disturb(bank, victims)
    time.sleep(0.3)
    TALLY["splits completed under load"] += len(partitions_of(bank)) > partition_count
    open(bank + "/closed", "w").close()
    for number, process in [*victims.items(), *((None, teller) for teller in tellers)]:
        soon("a teller ends", lambda: has_ended(process))
        assert process.exitcode == (-9 if number == signal.SIGKILL else 0), "a teller has failed"
        TALLY.update(["clients with " + number.name] if number else [])
    succeed(command("restore", url_of("copy"), bank + "/backup", "--copies", 1))
    with connect(url_of("copy")) as copy, connect(url_of(bank)) as client:
        TALLY.update(history_check(url_of(bank), bank, [census(copy, bank, "backup", *times)]))
        copy.drop()
        client.drop()
    shutil.rmtree(bank)


for count in range(1, ROUNDS + 1):
    round_run("bank%d" % count)
    print("round", count, flush=True)
print("%d rounds: %s" % (ROUNDS, dict(sorted(TALLY.items()))))
assert TALLY["acknowledged"] >= 20 * ROUNDS and TALLY["moves"] >= ROUNDS // 2
assert TALLY["splits completed under load"] >= ROUNDS // 10
