# SPDX-License-Identifier: Apache-2.0
"""Continuous backup of a directory into a folder.  The cases mostly wait, so they overlap."""
import concurrent.futures
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback

from follow_testing import KILN, Follower, Writer, count_of, kiln, now, until

CASES = []


def case(function):
    CASES.append(function)


def log_size(piece):
    """The size of a piece's log before compression."""
    return int.from_bytes(piece.read_bytes()[104:112], "little")


class Place(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        self.home = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.db, self.vault, self.copy = (self.home / name for name in ("db", "vault", "copy"))
        self.env = None

    def writer(self, *options, path=None):
        writer = Writer(path or self.db, *options)
        self.callback(writer.kill)
        return writer

    def shift(self, hours):
        """Shift the clock of the followers that start after the first call."""
        if self.env is None:
            library = self.home / "shifted.so"
            subprocess.run(["cc", "-D_GNU_SOURCE", "-shared", "-fPIC", "-o", library,
                            pathlib.Path(__file__).with_name("shifted_clock.c")], check=True)
            sanitizer = os.getenv("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
            self.env = dict(os.environ, LD_PRELOAD=str(library), ASAN_OPTIONS=sanitizer,
                            CLOCK_SHIFT=str(self.home / "shift"))
        (self.home / "shift.new").write_bytes(bytes(1000 + hours))
        (self.home / "shift.new").rename(self.home / "shift")

    def follower(self, *options, path=None):
        follower = Follower(path or self.db, self.vault, *options, env=self.env)
        self.callback(follower.close)
        return follower

    def begin(self, *options, writer=("os",)):
        writer = self.writer(*writer)
        writer("write", 10, 100)
        follower = self.follower(*options).says("stored base")
        follower.catch_up()
        return writer, follower

    def restored(self, *options, secret=()):
        text = kiln("restore", self.copy, self.vault, "--json", *options, *secret)
        self.report = json.loads(text)
        kiln("check", self.copy, *secret)
        count = count_of(self.copy, *secret)
        shutil.rmtree(self.copy)
        assert not list(self.home.glob("kiln-log-*"))
        return count

    def refused(self, *options, status=1):
        text = kiln("restore", self.copy, self.vault, *options, status=status)
        assert not self.copy.exists() and not list(self.home.glob("kiln-log-*"))
        return text

    def info(self):
        return json.loads(kiln("backup", "verify", self.vault, "--json"))

    def objects(self, folder):
        return sorted(path for path in (self.vault / folder).iterdir()
                      if not path.name.startswith("."))

    def log_bytes(self):
        return sum(path.stat().st_size for path in (self.db / "rfl").glob("*.rfl"))


@case
def every_time_and_transaction_is_restored(place):
    writer, follower = place.begin()
    marks = [(now(), writer.count)]
    for step in range(6):
        writer("write", 300, 8000 if step % 2 else 20)
        marks.append((now(), writer.count))
        writer("checkpoint")
    follower.catch_up()
    assert "gap" not in follower.stop()
    for moment, count in marks:
        assert place.restored("--to-time", moment) == count
    assert place.restored("--to-time", marks[3][0]) == \
        place.restored("--to-txn", place.report["txn_id"])
    assert place.restored() == writer.count and not place.report["gap"]
    (only,) = place.info()["ranges"]
    assert place.restored("--to-time", only["from"]) == 10
    assert place.restored("--to-time", only["to"]) == writer.count
    assert "before the oldest base" in place.refused("--to-time", "2001-03-01T12:00Z")
    assert "the backup ends at " + only["to"] in place.refused("--to-time", now())
    assert place.restored("--to-time", now(), "--accept-loss") == writer.count
    kiln("restore", place.copy, place.vault, "--dry-run")
    assert not place.copy.exists()


@case
def both_processes_restart_without_a_gap(place):
    writer, follower = place.begin()
    for step, options in enumerate((["lazy"], ["os", "shared"], ["full", "quiet"], ["os"])):
        follower.kill()
        writer("write", 500, 8000)
        writer("checkpoint")
        writer.close() if step % 2 else writer.kill()
        writer = place.writer(*options)
        follower = place.follower()
        writer("write", 5, 100)
        follower.catch_up()
    writer.close()
    follower.stop()
    assert place.restored() == writer.count
    assert (place.info()["bases"], place.info()["gaps"]) == (1, 0)


@case
def sharing_processes_and_a_crashed_database(place):
    writer = place.writer("os", "shared", f"log={place.home / 'elsewhere'}")
    writer("write", 50, 100)
    writer.kill()
    follower = place.follower().says("stored base")
    follower.catch_up()
    crashed = now()
    writers = [place.writer("os", "shared") for _ in range(2)]
    for step in range(6):
        writers[step % 2]("write", 200, 2000)
    writers[0].kill()
    writers[1]("write", 10, 100)
    follower.catch_up()
    assert place.restored() == 1260 and place.restored("--to-time", crashed) == 50


@case
def an_owner_that_cannot_be_asked_is_restored_by_pieces(place):
    writer, follower = place.begin(writer=("os", "quiet"))
    writer("write", 5, 100)
    follower.catch_up()
    time.sleep(2.5)
    moment = now()
    writer("write", 5, 100)
    follower.stop()
    assert "no timestamps" in place.refused("--to-time", moment)
    assert place.restored("--to-time", moment, "--accept-loss") == 15


@case
def lazy_commits_are_sent_soon(place):
    writer, follower = place.begin(writer=("lazy", "lazy_ms=3600000"))
    writer("write", 5, 100)
    until(lambda: place.restored() == 15)


@case
def a_dead_follower_costs_no_more_than_its_limit(place):
    writer, follower = place.begin("--hold", "4m")
    follower.kill()
    for _ in range(12):
        writer("write", 500, 8000)
        writer("checkpoint")
    first = place.objects("bases")[0].name
    until(lambda: not (place.db / "rfl/0000000000000001.rfl").exists())
    lag = follower.lag()
    assert lag["running"] == 0 and lag["lag_bytes"] > 48e6 and lag["lag_seconds"] > 0
    assert "not running" in kiln("stat", place.db, "--human")
    in_gap = now()
    follower = place.follower("--rate", "1k").says("gap in the backup")
    until(lambda: json.loads(kiln("backup", "info", place.vault, "--json"))["gaps"] == 1)
    assert "before a base" in follower.stop(1)
    assert "--accept-loss" in place.refused() and "gap" in place.refused("--dry-run")
    assert place.restored("--accept-loss") == 10 and place.report["gap"]
    assert "ends in a gap" in kiln("backup", "verify", place.vault, status=1)
    place.follower().says("stored base").stop()
    assert place.restored() == writer.count and first not in place.report["base"]
    assert "lies in a gap" in place.refused("--to-time", in_gap)
    assert place.restored("--to-time", in_gap, "--accept-loss") == 10
    assert len(place.info()["ranges"]) == 2


@case
def the_hold_is_removed_on_request_and_with_the_database(place):
    writer, follower = place.begin()
    assert "already running" in kiln("backup", "unfollow", place.db, status=1)
    assert "already running" in place.follower().ends(1)
    follower.stop()
    writer("write", 1000, 8000)
    writer("checkpoint")
    first = place.db / "rfl/0000000000000001.rfl"
    assert first.exists()
    kiln("backup", "unfollow", place.db)
    writer("write", 1, 100)
    writer("checkpoint")
    until(lambda: not first.exists())
    assert follower.lag() == {}


@case
def pruning_keeps_every_time_within_keep(place):
    writer, follower = place.begin("--keep", "4s", "--every", "1s")
    marks = []
    while not marks or place.objects("bases")[0].name < "0000000004":
        writer("write", 20, 100)
        marks.append((time.time(), now(), writer.count))
        time.sleep(0.3)
    follower.stop()
    stopped = time.time()
    for seconds, moment, count in marks:
        assert seconds < stopped - 4 or place.restored("--to-time", moment) == count
    assert place.objects("log")[0].name > "000000000001" and place.info()["gaps"] == 0


@case
def a_base_with_a_wrong_time_misleads_neither_pruning_nor_a_restore(place):
    writer, marks = place.writer("os"), []
    for hours, keep in ((-50, "9d"), (0, "9d"), (-900, "1d"), (900, "90d"), (0, "1d")):
        place.shift(hours)
        writer("write", 10, 100)
        kiln("backup", place.db, place.vault, "--keep", keep, env=place.env)
        marks.append(now())
    assert [place.restored("--to-time", marks[n], "--accept-loss") for n in (1, 4)] == [20, 50]
    place.shift(30)
    kiln("backup", place.db, place.vault, "--keep", "1d", env=place.env)
    assert [int(path.name[:10]) for path in place.objects("bases")] == [5, 6]


@case
def a_clock_that_was_ahead_does_not_end_the_log(place):
    place.shift(0)
    writer, follower = place.begin()
    for hours in (1, 0):
        place.shift(hours)
        pieces = len(place.objects("log"))
        until(lambda: writer("write", 1, 100) and len(place.objects("log")) > pieces + 2)
    until(lambda: writer("write", 1, 100) and
          (len(place.objects("bases")) > 1 or len(place.objects("log")) > pieces + 20))
    writer("write", 5, 100)
    moment = now()
    follower.stop()
    assert place.restored("--to-time", moment) == writer.count


@case
def a_follower_that_was_overtaken_stores_no_base(place):
    """The numbers of its next pieces are free again, because its rival has pruned them."""
    writer, follower = place.begin("--every", "3s")
    writer.close()
    follower.stop()
    twin = place.home / "twin"
    shutil.copytree(place.db, twin)
    stopped = place.objects("log")[-1]
    follower = place.follower("--every", "3s")
    follower.catch_up()
    follower.process.send_signal(signal.SIGSTOP)
    for path in place.objects("log") + place.objects("bases")[1:]:
        if path.parent.name == "bases" or path > stopped:
            path.unlink()
    writer = place.writer("os", path=twin)
    rival = place.follower("--keep", "1s", "--every", "1s", path=twin)
    until(lambda: writer("write", 1, 100) and
          int(place.objects("log")[0].name) > int(stopped.name) + 8)
    rival.stop()
    bases = place.objects("bases")
    place.writer("os")("write", 1, 100)
    follower.process.send_signal(signal.SIGCONT)
    until(lambda: follower.process.poll() is not None or place.objects("bases") != bases)
    assert place.restored() == writer.count
    assert "another copy" in follower.ends(1)


@case
def a_base_during_a_long_transaction_finds_its_log(place):
    writer, follower = place.begin("--every", "2s")
    writer("begin", 3000)
    follower.says("stored base", follower.text().count("stored base") + 2)
    writer("abort")
    writer("write", 5, 100)
    follower.stop()
    assert place.restored() == 15 and place.info()["gaps"] == 0


@case
def a_missing_or_damaged_object_is_reported(place):
    writer, follower = place.begin()
    before = now()
    for _ in range(3):
        follower.catch_up()
        writer("write", 20, 100)
    follower.stop()
    piece = [path for path in place.objects("log") if log_size(path) > 1000][1]
    (base,) = place.objects("bases")
    for path in (piece, base):
        whole = path.read_bytes()
        at = min(900, len(whole) - 1)
        flipped = whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1:]
        for fault in [whole[:-1], flipped, b""] + [None] * (path == piece):
            path.unlink() if fault is None else path.write_bytes(fault)
            assert path.name in place.refused()
            assert path.name in kiln("backup", "verify", place.vault, status=1)
            assert path == base or place.restored("--to-time", before) == 10
        path.write_bytes(whole)
    piece.unlink()
    place.follower().says("stored base").stop()
    assert place.restored() == 70


@case
def a_prefix_belongs_to_one_database(place):
    writer, follower = place.begin()
    follower.stop()
    place.writer(path=place.copy).close()
    stored = place.objects("log")
    assert "another database" in place.follower(path=place.copy).ends(1)
    assert "another database" in kiln("backup", place.copy, place.vault, status=1)
    assert "add --follow" in kiln("backup", place.db, place.vault, status=1)
    (place.vault / "kiln-backup").unlink()
    assert "another database" in place.follower(path=place.copy).ends(1)
    assert place.objects("log") == stored
    assert "backup" not in json.loads(kiln("stat", place.copy, "--json"))


@case
def a_copy_is_refused_and_one_that_is_put_back_starts_again(place):
    writer, follower = place.begin()
    writer.close()
    follower.catch_up()
    twin = place.home / "twin"
    shutil.copytree(place.db, twin)
    assert "another copy" in place.follower(path=twin).ends(1)
    for path, commits in ((place.db, 7), (twin, 30)):
        writer = place.writer("os", path=path)
        writer("write", commits, 100)
        writer.close()
    follower.catch_up()
    moment = now()
    follower.stop()
    assert "another copy" in place.follower(path=twin).ends(1)
    follower = place.follower()
    follower.catch_up()
    follower.process.send_signal(signal.SIGSTOP)
    shutil.rmtree(place.db)
    twin.rename(place.db)
    follower.process.send_signal(signal.SIGCONT)
    follower.says("another history").says("stored base").stop()
    assert (place.restored(), place.restored("--to-time", moment)) == (40, 17)


@case
def a_second_writer_of_the_prefix_ends_the_follower(place):
    writer, follower = place.begin()
    writer.close()
    follower.stop()
    twin = place.home / "twin"
    shutil.copytree(place.db, twin)
    follower = place.follower()
    follower.catch_up()
    follower.process.send_signal(signal.SIGSTOP)
    for path in place.objects("log")[::-1]:  # to the twin, the prefix looks stopped
        if path.read_bytes()[20] & 2:
            break
        path.unlink()
    writer, rival = place.writer("os", path=twin), place.follower(path=twin)
    for _ in range(5):
        writer("write", 1, 100)
        rival.catch_up()
    rival.stop()
    follower.process.send_signal(signal.SIGCONT)
    assert "another copy" in follower.ends(1)
    assert place.restored() == 15


@case
def a_failing_store_is_shown_and_outlasted(place):
    writer, follower = place.begin()
    follower.process.send_signal(signal.SIGSTOP)
    (place.vault / "log").rename(place.home / "away")
    (place.vault / "log").write_text("")
    follower.process.send_signal(signal.SIGCONT)
    writer("write", 1000, 8000)
    writer("checkpoint")
    until(lambda: follower.lag()["error"] and follower.lag()["lag_bytes"] > 8e6)
    follower.process.send_signal(signal.SIGSTOP)
    (place.vault / "log").unlink()
    (place.home / "away").rename(place.vault / "log")
    follower.process.send_signal(signal.SIGCONT)
    follower.says("working again").catch_up()
    assert place.restored() == writer.count and place.info()["gaps"] == 0


@case
def an_encrypted_database_sends_no_plain_bytes(place):
    secret = ("--key-file", str(place.home / "key"))
    (place.home / "key").write_bytes(os.urandom(32))
    writer, follower = place.begin(*secret, writer=("os", f"key={secret[1]}"))
    writer("write", 50, 100)
    moment = now()
    writer("write", 50, 100)
    follower.stop()
    assert not any(b"." * 20 in path.read_bytes()
                   for path in place.objects("log") + place.objects("bases"))
    assert place.restored("--to-time", moment, secret=secret) == 60
    place.refused(status=7)
    place.follower().ends(7)
    kiln("backup", "info", place.vault)
    writer.close()
    follower = place.follower(*secret)
    follower.catch_up()
    (place.home / "new").write_bytes(os.urandom(32))
    kiln("key", "change", place.db, *secret, "--new-key-file", place.home / "new")
    follower.says("retrying")
    place.writer("os", f"key={place.home / 'new'}")("write", 5, 100)
    follower.stop(1)
    assert place.restored(secret=secret) == 115
    secret = ("--key-file", str(place.home / "new"))
    follower = place.follower(*secret).says("stored base")
    follower.catch_up()
    follower.catch_up()
    assert follower.stop().count("stored base") == 1 and len(place.objects("bases")) == 2
    assert place.restored(secret=secret) == 115


@case
def erasing_and_archiving_do_not_depend_on_the_follower(place):
    (place.home / "archive").mkdir()
    writer, follower = place.begin(writer=("os", f"archive={place.home / 'archive'}"))
    for verb in ("archive", "erase"):
        writer("write", 5, 100)
        writer(verb)
    follower.catch_up()
    assert place.restored() == 20
    follower.kill()
    writer("write", 5, 100)
    old = set((place.db / "rfl").glob("*.rfl"))
    writer("erase")
    assert not any(path.exists() for path in old)
    place.follower().says("gap in the backup").says("stored base").stop()
    assert place.restored() == 25


@case
def single_bases_use_the_same_layout(place):
    writer = place.writer("os")
    moments = []
    for _ in range(2):
        writer("write", 10, 100)
        kiln("backup", place.db, place.vault, "--keep", "1d", "--compress")
        moments.append(now())
    writer("write", 10, 100)
    for moment, base, count in zip(moments, place.info()["ranges"], (10, 20)):
        assert "--to-time " + base["to"] in place.refused("--to-time", moment)
        assert place.restored("--to-time", base["to"]) == count
        assert place.restored("--to-time", moment, "--accept-loss") == count
    assert place.info()["gaps"] == 0 and not (place.db / "rfl/rfl.hold").exists()
    writer.kill()
    kiln("backup", place.db, place.vault)
    assert place.restored() == 30


@case
def log_after_a_single_base_is_a_gap(place):
    writer = place.writer("os")
    writer("write", 10, 100)
    kiln("backup", place.db, place.vault, "--keep", "1d")
    writer("write", 500, 8000)
    follower = place.follower("--rate", "1k")
    until(lambda: (place.vault / "log").exists() and place.objects("log"))
    follower.stop(1)
    assert "--accept-loss" in place.refused()
    assert place.restored("--accept-loss") == 10 and place.report["gap"]


@case
def stat_does_not_wait_for_an_owner_that_does_not_share(place):
    place.writer()  # such a wait takes 30 s
    subprocess.run([KILN, "stat", place.db], check=True, stdout=subprocess.DEVNULL, timeout=25)


@case
def wrong_command_lines_change_nothing(place):
    place.writer().close()
    for options in (["--every", "1h"], ["--follow", "--keep", "0"], ["--follow", "--keep", "7w"],
                    ["--follow", "--hold", "x"], ["--follow", "--since", "x"],
                    ["--interval", "2s"], ["--follow", "--interval", "0s"]):
        kiln("backup", place.db, place.vault, *options, status=2)
    kiln("backup", place.db, "-", "--follow", status=2)
    kiln("backup", place.home / "none", place.vault, "--keep", "1d", status=1)
    assert "inside" in kiln("backup", place.db, place.db / "rfl", "--follow", status=1)
    assert not place.vault.exists() and "backup" not in json.loads(kiln("stat", place.db, "--json"))


@case
def a_base_ahead_of_the_log_proves_no_time(place):
    """A follower with a backlog has stored a base, and died before its log reached that base."""
    writer, follower = place.begin()
    follower.stop()
    backlog = len(place.objects("log")) + 1
    writer("write", 1500, 8000)
    between = now()
    writer("write", 10, 100)
    follower = place.follower("--every", "1s").says("stored base")
    follower.catch_up()
    follower.stop()
    _, second, *later = place.objects("bases")
    for path in later + place.objects("log")[backlog:]:
        path.unlink()
    words = second.name.split("-")
    second.rename(second.with_name("-".join([*words[:2], str(backlog), *words[3:]])))
    (only,) = place.info()["ranges"]
    assert only["to"] < between and "gap" in place.refused("--to-time", between)
    assert place.restored("--to-time", only["to"]) == 10
    begun = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(int(words[1][:-9])))
    assert "ends at " + only["to"] in place.refused("--to-time", f"{begun}.{words[1][-9:]}Z")
    assert place.restored() == writer.count and place.report["complete_time"] == only["to"]


@case
def the_golden_prefix_is_restored(place):
    place.vault = pathlib.Path(os.environ["KILN_SRC"], "tests/golden/follow1")
    ranges = place.info()["ranges"]
    assert place.restored() == 20 and place.restored("--to-time", ranges[0]["from"]) == 10


def run(function):
    try:
        with Place() as place:
            function(place)
    except Exception:
        print(f"FAIL {function.__name__}\n{traceback.format_exc()}", flush=True)
        return False
    return True


if __name__ == "__main__":
    names = sys.argv[1:]
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        chosen = [each for each in CASES if not names or each.__name__ in names]
        sys.exit(not all(list(pool.map(run, chosen))))
