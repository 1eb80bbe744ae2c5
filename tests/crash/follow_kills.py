# SPDX-License-Identifier: Apache-2.0
"""An application and `kiln backup --follow` are killed, while the store fails.

    follow_kills.py s3|folder KILLS [plain|pruned|encrypted]

The application journals every state that it commits.  These must hold:
- a restore is a state from the journal, and lacks no commit before the time that it claims;
- a time can be restored if `kiln backup info` says so, and is refused if it lies in a gap;
- the copy has a gap only if the follower has reported one;
- the application never fails, and the last restore equals the database.
"""
import calendar
import collections
import contextlib
import json
import os
import random
import shutil
import subprocess
import sys
import time

import s3_server

KILN = os.path.join(os.environ["KILN_BUILD"], "bin/kiln")
WRITER = os.path.join(os.environ["KILN_BUILD"], "tests/crash/follow_victim")
FAULTS = ("drop", "lose", "lose", "late", "late", "cut", s3_server.error(503, "SlowDown"),
          s3_server.error(200, "InternalError"), (200, {}, b"<html>Welcome</html>"))
LAZY_NS = 10**9  # a lazy commit reaches the log in the background
SLACK_NS = 1000  # times are printed in microseconds


def time_parse(text):
    seconds, _, fraction = text.rstrip("Z").partition(".")
    whole = calendar.timegm(time.strptime(seconds, "%Y-%m-%dT%H:%M:%S"))
    return whole * 10**9 + int(fraction.ljust(9, "0"))


def time_text(ns):
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(ns // 10**9)) + f".{ns % 10**9:09}Z"


def wait_until(condition, what):
    deadline = time.monotonic() + 200
    while not condition():
        assert time.monotonic() < deadline, what
        time.sleep(0.2)


class Journal:
    def __init__(self):
        self.begun, self.parent, self.done = {"0": 0}, {}, {}
        with open("journal") as file:
            for words in map(str.split, file):
                if len(words) != 4 or len(words[3]) < 19:
                    continue
                if words[0] == "begin":
                    self.parent[words[1]], self.begun[words[1]] = words[2], int(words[3])
                else:
                    self.done[words[1]] = int(words[3]), words[2] == "1"

    def check(self, state, final, complete_ns):
        """The state existed, and has each ancestor of `final` that was committed by that time."""
        assert state in self.begun, f"the state {state} never existed"
        while self.begun[final] > self.begun[state]:
            done_ns, lazy = self.done.get(final, (complete_ns, False))
            assert done_ns + SLACK_NS + lazy * LAZY_NS >= complete_ns, \
                f"the state of {time_text(complete_ns)} lacks the commit of {time_text(done_ns)}"
            final = self.parent[final]


class Campaign:
    def __init__(self, target, variant, env, proxy):
        self.random = random.Random(f"{os.environ['KILN_SEED']} {target} {variant}")
        self.target, self.env, self.proxy = target, env, proxy
        self.options = ["--every", "12s"]
        if variant == "pruned":
            self.options = ["--every", "3s", "--keep", "10s"]
        self.writer = self.follower = None
        self.counts = collections.Counter()
        self.restores = []  # each state, and the time that it claims
        self.outage, self.outage_end, self.share = None, 0, 0
        if proxy:
            proxy.fault = self.fault

    def fault(self, request):
        if time.monotonic() < self.outage_end:
            return self.outage
        return random.choice(FAULTS) if random.random() < self.share else None

    def kiln(self, *arguments):
        return subprocess.run([KILN, *arguments, "--json"], env=self.env, capture_output=True,
                              text=True, check=False)

    def writer_start(self):
        self.writer = subprocess.Popen([WRITER, "db", "journal", str(self.random.getrandbits(60)),
                                        str(self.random.randrange(2))], env=self.env)

    def follower_start(self):
        with open("follower.log", "a") as log:
            print("start", time_text(time.time_ns()), file=log, flush=True)
            self.follower = subprocess.Popen(
                [KILN, "backup", "db", self.target, "--follow", *self.options], env=self.env,
                stdout=log, stderr=log)

    def kill(self, process):
        assert process.poll() is None, f"{process.args} has ended with {process.returncode}"
        process.kill()
        process.wait()
        self.counts["kills"] += 1

    def state(self, folder):
        return subprocess.check_output([WRITER, folder], env=self.env, text=True).strip()

    def restore(self, at_ns=None, *options):
        """Returns the state and None, or None and the error."""
        done = self.kiln("restore", "copy", self.target, *options,
                         *(["--to-time", time_text(at_ns)] if at_ns else []))
        if done.returncode != 0:
            assert done.returncode == 1 and not os.path.exists("copy"), done
            falls_short = "no timestamps" if at_ns else "no base after the gap"
            if falls_short in done.stderr and not options:
                return self.restore(at_ns, "--accept-loss")
            return None, done.stderr
        state = self.state("copy")
        shutil.rmtree("copy")
        self.counts["restores"] += 1
        print(end=".", flush=True)  # the runner ends a test that is silent for long
        complete = json.loads(done.stdout)["complete_time"]
        complete_ns = time_parse(complete) if complete else 0
        if at_ns:
            assert Journal().begun.get(state, 0) <= at_ns, f"{state} is after {time_text(at_ns)}"
        is_exact = at_ns and not options
        self.counts["exact" if is_exact else "inexact"] += bool(at_ns)
        self.restores.append((state, at_ns if is_exact else complete_ns))
        return state, None

    def info(self, verb="info"):
        done = self.kiln("backup", verb, self.target)
        assert done.returncode == 0, done
        return json.loads(done.stdout)

    def times_check(self, count):
        """Call it while no follower runs, so that nothing is pruned meanwhile."""
        ranges = [(time_parse(one["from"]), time_parse(one["to"])) for one in self.info()["ranges"]]
        for _ in range(count if ranges else 0):
            first, last = self.random.choice(ranges)
            at_ns = self.random.randint(first, last)
            state, error = self.restore(at_ns)
            assert state, f"{time_text(at_ns)} is listed, but: {error}"
        for (_, last), (first, _) in zip(ranges, ranges[1:]):
            if first - last > 2 * SLACK_NS:
                state, error = self.restore((first + last) // 2)
                assert state is None and "gap" in error, (time_text(last), time_text(first), error)
                self.counts["refusals in gaps"] += 1

    def gap_force(self):
        """The log that the follower needs is recycled while it is dead."""
        self.kill(self.follower)
        subprocess.run([KILN, "backup", "unfollow", "db"], env=self.env, stdout=subprocess.DEVNULL,
                       check=True)
        for _ in range(2):
            self.writer_run_on()
            self.writer.terminate()
            assert self.writer.wait() == 0
            assert self.kiln("compact", "db", "--erase").returncode == 0
            self.writer_start()
        self.writer_run_on()
        self.follower_start()
        self.counts["forced gaps"] += 1

    def writer_run_on(self):
        """Wait until the application has opened the database and committed."""
        size = os.path.getsize("journal") if os.path.exists("journal") else 0
        wait_until(lambda: os.path.exists("journal") and os.path.getsize("journal") > size + 500 or
                   self.writer.poll() is not None, "the application does not commit")

    def step(self):
        self.share = self.random.choice((0, 0.1, 0.3))
        if self.proxy and self.random.random() < 0.1:
            self.outage = self.random.choice(("stall", "drop", "lose", "late"))
            self.outage_end = time.monotonic() + self.random.uniform(0.5, 7)
            self.counts["outages"] += 1
        time.sleep(self.random.choice((0.05, 0.5, 1.2, 2.5)) * self.random.uniform(0.1, 1.3))
        victims = self.random.choice(2 * ["writer", "follower"] + ["writer follower"])
        if "writer" in victims:
            self.kill(self.writer)
        if "follower" in victims:
            self.kill(self.follower)
        if "writer" in victims:
            time.sleep(self.random.choice((0, 0, 0.5)))
            self.writer_start()
        if "follower" in victims and self.random.random() < 0.4:
            self.outage_end, self.share = 0, 0.1
            state, error = self.restore()
            assert state, error
            self.times_check(1)
        if "follower" in victims:
            self.follower_start()

    def reaches(self, ns):
        assert self.follower.poll() is None, "the follower has ended"
        done = self.kiln("backup", "info", self.target)
        ranges = json.loads(done.stdout)["ranges"] if done.returncode == 0 else []
        return bool(ranges) and time_parse(ranges[-1]["to"]) > ns

    def catch_up(self):
        self.outage_end = self.share = 0
        now_ns = time.time_ns()
        wait_until(lambda: self.reaches(now_ns), "the follower does not catch up")

    def run(self, kills):
        self.writer_start()
        self.writer_run_on()
        self.follower_start()
        self.catch_up()
        while self.counts["kills"] < kills:
            if self.counts["kills"] >= min(kills // 2, 15) + 30 * self.counts["forced gaps"]:
                self.gap_force()
            self.step()
        self.writer_run_on()
        self.writer.terminate()
        assert self.writer.wait() == 0
        self.catch_up()
        self.follower.terminate()
        assert self.follower.wait() == 0
        final = self.state("db")
        assert self.restore() == (final, None), "the last restore differs from the database"
        self.times_check(kills // 2)
        journal = Journal()
        for state, complete_ns in self.restores:
            journal.check(state, final, complete_ns)
        with open("follower.log") as log:
            text = log.read()
        assert s3_server.SECRET not in text and s3_server.KEY_ID not in text
        gaps = self.info("verify")["gaps"]
        reported = len({line for line in text.splitlines() if "gap in the backup" in line})
        # Commits around a forced gap have no times.  In a short campaign that may be most of them.
        assert self.counts["exact"] > 0, "no commit has its time"
        assert kills < 60 or self.counts["inexact"] <= self.counts["restores"] // 3, \
            "commits lack their times"
        assert gaps <= reported and reported > 0, (gaps, reported)
        faults = sum(fault is not None for *_, fault in self.proxy.requests) if self.proxy else 0
        print(dict(self.counts, gaps=gaps, commits=len(journal.done), faults=faults))


def main(kind, kills, variant="plain"):
    with contextlib.ExitStack() as stack:
        target, env, proxy = "backup", dict(os.environ), None
        if kind == "s3":
            s3_server.require_weed()
            proxy = stack.enter_context(
                s3_server.Proxy(stack.enter_context(s3_server.Seaweed(".")).port))
            target, env = f"s3://{s3_server.BUCKET}/shop", s3_server.environment(proxy.url, ".")
        if variant == "encrypted":
            with open(os.open("key", os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
                file.write(os.urandom(32))
            env["KILN_KEY_FILE"] = "key"
        campaign = Campaign(target, variant, env, proxy)
        try:
            campaign.run(int(kills))
        except BaseException:
            subprocess.run(["tail", "-n", "40", "follower.log"], check=False)
            raise
        finally:
            for process in filter(None, (campaign.writer, campaign.follower)):
                process.kill()
                process.wait()


if __name__ == "__main__":
    main(*sys.argv[1:])
