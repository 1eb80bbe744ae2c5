# SPDX-License-Identifier: Apache-2.0
"""An application and its follower, as processes."""
import datetime
import json
import os
import signal
import subprocess
import tempfile
import time

KILN = os.path.join(os.environ["KILN_BUILD"], "bin/kiln")
WRITER = os.path.join(os.environ["KILN_BUILD"], "tests/unit/follow/follow_writer")


def now():
    return datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def kiln(*words, status=0, env=None):
    """Standard output, or with another status standard error."""
    done = subprocess.run([KILN, *map(str, words)], capture_output=True, text=True, env=env,
                          timeout=120)
    assert done.returncode == status, (words, done.returncode, done.stdout[-2000:], done.stderr)
    return done.stderr if status else done.stdout


def until(condition):
    deadline = time.monotonic() + 120
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.1)
    return result


def count_of(path, *options):
    """The number of commits in a database of follow_writer, whose state must be that number's."""
    rows = dict(line.split("\t") for line in kiln("scan", path, "c", *options).splitlines())
    count = int(rows.pop("count", "0").split()[0])
    assert {key: int(value[:12]) for key, value in rows.items()} == \
        {f"{n % 1000:03}": n for n in range(max(1, count - 999), count + 1)}
    return count


class Writer:
    def __init__(self, path, *options):
        self.process = subprocess.Popen([WRITER, path, *options], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE,
                                        text=True)
        self.count = self.reply()

    def send(self, *words):
        print(*words, 0, file=self.process.stdin, flush=True)

    def reply(self):
        self.count = int(self.process.stdout.readline())
        return self.count

    def __call__(self, *words):
        self.send(*words)
        return self.reply()

    def close(self):
        self.process.communicate()
        assert self.process.returncode == 0

    def kill(self):
        if self.process.returncode is None:
            self.process.kill()
            self.process.communicate()


class Follower:
    def __init__(self, path, target, *options, env=None):
        self.path = path
        self.secret = options[:2] if "--key-file" in options else ()
        self.output = tempfile.NamedTemporaryFile("a+")
        self.process = subprocess.Popen([KILN, "backup", path, target, "--follow", *options],
                                        env=env,
                                        stdout=self.output, stderr=self.output)

    def text(self):
        with open(self.output.name) as file:
            return file.read()

    def lag(self):
        return json.loads(kiln("stat", self.path, "--json", *self.secret)).get("backup", {})

    def says(self, words, times=1):
        def has_said():
            ended = self.process.poll() is not None
            said = self.text().count(words) >= times
            assert said or not ended, self.text()
            return said
        until(has_said)
        return self

    def catch_up(self):
        """Wait until the backup has everything that was written before the call."""
        begun = time.time()

        def is_current():
            assert self.process.poll() is None, self.text()
            asked, lag = time.time(), self.lag()
            return (lag.get("running") and asked - lag["lag_seconds"] > begun
                    and lag["lag_bytes"] == 0)
        until(is_current)

    def stop(self, status=0):
        self.process.send_signal(signal.SIGTERM)
        return self.ends(status)

    def ends(self, status):
        assert self.process.wait(120) == status, self.text()
        return self.text()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def close(self):
        self.kill()
        self.output.close()
