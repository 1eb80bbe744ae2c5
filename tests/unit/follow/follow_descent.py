# SPDX-License-Identifier: Apache-2.0
"""A backup that outlives its host: who may continue a prefix, and what a restore depends on."""
import concurrent.futures
import os
import pathlib
import shutil
import subprocess
import sys
import time

from follow_cases import log_size, run
from follow_testing import KILN, WRITER, count_of, kiln, now, until

SOURCE = pathlib.Path(os.environ["KILN_SRC"])
CASES = []


def case(function):
    CASES.append(function)


def commit(place, commits, path=None):
    writer = place.writer("os", path=path)
    writer("write", commits, 100)
    writer.close()


def new_host(place, *options):
    shutil.rmtree(place.db, ignore_errors=True)
    kiln("restore", place.db, place.vault, *options)
    return place.follower().says("stored base")


@case
def a_restored_database_continues_its_prefix(place):
    writer, follower = place.begin()
    early = now()
    writer("write", 5, 100)
    late = now()
    writer.close()
    follower.stop()
    place.db.rename(place.home / "first")
    follower = new_host(place, "--to-time", early)
    commit(place, 1)
    follower.catch_up()
    follower.kill()
    assert "later restore" in place.follower(path=place.home / "first").ends(1)
    follower = new_host(place)
    commit(place, 1)
    follower.stop()
    assert (place.restored(), place.restored("--to-time", late)) == (12, 15)
    assert len(place.info()["ranges"]) == 3


def host_killed_before_its_base(place, commits=0):
    """A new host restores, commits, and begins to follow.  Then it is lost."""
    shutil.rmtree(place.db)
    kiln("restore", place.db, place.vault)
    if commits:
        commit(place, commits)
    bases, log = place.objects("bases"), place.vault / "log"
    pieces = len(place.objects("log")) if log.exists() else 0
    follower = place.follower("--rate", "1k")
    until(lambda: log.exists() and len(place.objects("log")) >= pieces + 2)
    follower.stop(1)
    assert place.objects("bases") == bases


def large_database(place):
    writer = place.writer("os")
    writer("write", 500, 8000)
    writer.close()


@case
def a_successor_without_base_and_commits_loses_nothing(place):
    large_database(place)
    place.follower().says("stored base").stop()
    for _ in range(2):
        host_killed_before_its_base(place)
        assert place.restored() == 500 and not place.report["gap"]
    host_killed_before_its_base(place, commits=1)
    assert "--accept-loss" in place.refused()


@case
def a_single_base_outlives_a_successor_without_commits(place):
    large_database(place)
    kiln("backup", place.db, place.vault, "--keep", "7d")
    host_killed_before_its_base(place)
    follower = new_host(place)
    commit(place, 1)
    follower.stop()
    assert place.restored() == 501


@case
def a_successors_commit_during_its_first_base_is_a_gap(place):
    large_database(place)
    place.follower().says("stored base").stop()
    host_killed_before_its_base(place)
    commit(place, 1)
    pieces = len(place.objects("log"))
    follower = place.follower("--rate", "1k")
    until(lambda: any(map(log_size, place.objects("log")[pieces:])))
    follower.stop(1)
    assert "--accept-loss" in place.refused()


@case
def a_copy_never_ends_a_quiet_follower(place):
    writer, follower = place.begin()
    time.sleep(3)
    kiln("restore", place.copy, place.vault)
    assert "another copy" in place.follower(path=place.copy).ends(1)
    shutil.rmtree(place.copy)
    writer("write", 1, 100)
    follower.stop()
    assert place.restored() == 11 and place.info()["gaps"] == 0


@case
def stale_copies_are_refused_while_no_follower_runs(place):
    commit(place, 10)
    before, during, restored = (place.home / name for name in ("before", "during", "restored"))
    shutil.copytree(place.db, before)
    follower = place.follower().says("stored base")
    follower.catch_up()
    shutil.copytree(place.db, during)
    kiln("restore", restored, place.vault)
    commit(place, 1)
    follower.catch_up()
    follower.kill()
    place.db.rename(place.home / "real")
    for copy in (before, during, restored):
        copy.rename(place.db)
        commit(place, 7)
        assert "stale" in place.follower().ends(1)
        shutil.rmtree(place.db)
    assert place.restored() == 11


@case
def a_restore_of_a_lone_base_is_stale_after_a_later_one(place):
    commit(place, 10)
    kiln("backup", place.db, place.vault, "--keep", "7d")
    kiln("restore", place.home / "restored", place.vault)
    commit(place, 1)
    place.follower().says("stored base").stop()
    shutil.rmtree(place.db)
    (place.home / "restored").rename(place.db)
    assert "stale" in place.follower().ends(1)
    assert place.restored() == 11


@case
def a_copy_from_before_the_newest_base_is_stale_without_the_log(place):
    commit(place, 10)
    shutil.copytree(place.db, place.home / "old")
    commit(place, 5)
    place.follower().says("stored base").stop()
    for piece in (place.vault / "log").iterdir():
        piece.unlink()
    shutil.rmtree(place.db)
    (place.home / "old").rename(place.db)
    assert "stale" in place.follower().ends(1)


@case
def a_power_cut_that_loses_sent_commits_is_a_gap(place):
    commit(place, 10)
    shutil.copytree(place.db, place.home / "synced")
    follower = place.follower().says("stored base")
    commit(place, 5)
    follower.catch_up()
    follower.kill()
    shutil.copy(place.db / "rfl/rfl.sent", place.home / "synced/rfl")
    shutil.rmtree(place.db)
    (place.home / "synced").rename(place.db)
    place.follower().says("gap in the backup").says("stored base").stop()
    assert place.restored() == 10


@case
def a_late_piece_of_a_killed_follower_is_no_rivals(place):
    def pieces():
        return sorted((place.vault / "log").iterdir())

    def withheld():
        """A follower sends the new commits and is killed, but the store lacks them."""
        commit(place, 2)
        follower = place.follower()
        follower.catch_up()
        follower.kill()
        sent = {path: path.read_bytes() for path in pieces()[count:]}
        for path in sent:
            path.unlink()
        return sent

    commit(place, 10)
    place.follower().says("stored base").stop()
    count = len(pieces())
    hold = (place.db / "rfl/rfl.hold").read_bytes()
    late = withheld()
    (place.db / "rfl/rfl.hold").write_bytes(hold)
    withheld()
    for path, piece in late.items():
        path.write_bytes(piece)
    kiln("backup", "unfollow", place.db)
    for _ in range(2):
        commit(place, 1)
        kiln("compact", place.db, "--erase")
    place.follower().says("gap in the backup").says("stored base").stop()
    assert place.restored() == 16


@case
def a_prefix_of_version_1_continues_without_its_marker(place):
    shutil.copytree(SOURCE / "tests/golden/follow1", place.vault)
    (place.vault / "kiln-backup").unlink()
    first = place.info()["ranges"][0]["from"]
    follower = new_host(place)
    commit(place, 3)
    follower.stop()
    assert (place.restored(), place.restored("--to-time", first)) == (23, 10)
    assert (place.vault / "kiln-backup").read_text().startswith("kiln continuous backup 2 ")


@case
def the_golden_prefix_of_version_2_is_restored(place):
    place.vault = SOURCE / "tests/golden/follow2"
    first, _ = place.info()["ranges"]
    assert (place.restored(), place.restored("--to-time", first["to"])) == (30, 20)


@case
def a_quiet_database_needs_no_old_object(place):
    commit(place, 10)
    follower = place.follower("--keep", "2s").says("stored base")
    old = place.objects("log")[-1]
    follower.says("stored base", 6)
    assert not old.exists()
    (place.vault / "kiln-backup").unlink()
    until((place.vault / "kiln-backup").exists)
    assert "gap" not in follower.stop()
    (place.vault / "kiln-backup").unlink()
    assert place.restored() == 10


@case
def a_lost_object_is_noticed_and_replaced(place):
    writer, follower = place.begin("--keep", "4s", "--every", "1d")
    for count, folder in enumerate(("log", "bases"), 2):
        for _ in range(3):  # an audit sees the objects first
            writer("write", 1, 100)
            follower.catch_up()
        for path in place.objects(folder)[:1 if folder == "log" else None]:
            path.unlink()
        until(lambda: writer("write", 1, 100) and follower.text().count("stored base") >= count)
        follower.catch_up()
        assert place.restored() == writer.count


@case
def the_lag_grows_while_the_present_key_restores_nothing(place):
    old, new = place.home / "old", place.home / "new"
    for key in (old, new):
        key.write_bytes(os.urandom(32))
    writer, follower = place.begin("--key-file", str(old), writer=("os", f"key={old}"))
    writer.close()
    kiln("key", "change", place.db, "--key-file", old, "--new-key-file", new)
    follower.secret = ("--key-file", new)
    time.sleep(6)
    assert follower.lag()["lag_seconds"] > 5


@case
def only_an_unused_prefix_is_empty(place):
    place.refused()
    place.vault.mkdir()
    place.refused(status=9)
    commit(place, 500)
    follower = place.follower("--rate", "1k")
    until(lambda: (place.vault / "log/000000000002").exists())
    follower.stop(1)
    place.refused(status=9)
    shutil.rmtree(place.db)
    follower = place.follower().says("waiting")
    commit(place, 3)
    follower.says("stored base").stop()
    assert place.restored() == 3
    place.objects("bases")[0].unlink()
    assert "bases are missing" in place.refused()
    (place.vault / "kiln-backup").unlink()
    assert "bases are missing" in place.refused()
    assert "bases are missing" in kiln("backup", "info", place.vault, status=1)
    for piece in place.objects("log"):
        piece.unlink()
    assert "no base or log" in place.refused()


@case
def a_signal_during_the_open_loses_no_commit(place):
    key, pipe = place.home / "key", place.home / "pipe"
    key.write_bytes(os.urandom(32))
    writer, follower = place.begin("--key-file", str(key), writer=("os", f"key={key}"))
    follower.stop()
    writer("write", 1, 100)
    os.mkfifo(pipe, 0o600)
    follower = place.follower("--key-file", str(pipe))
    with open(pipe, "wb") as file:  # the open returns once the follower reads its key
        follower.process.terminate()
        file.write(key.read_bytes())
    follower.ends(0)
    assert place.restored(secret=("--key-file", key)) == 11


def half_restore(place):
    """A restore that waits for the second half of its backup, and that half."""
    commit(place, 2000)
    kiln("backup", place.db, place.home / "file")
    kiln("backup", place.db, place.vault, "--keep", "1d")
    data = (place.home / "file").read_bytes()
    restore = place.enter_context(subprocess.Popen(
        [KILN, "restore", place.copy, "-"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL))
    place.callback(restore.kill)
    restore.stdin.write(data[:len(data) // 2])
    restore.stdin.flush()
    until((place.copy / "data.kdb.new").exists)
    return restore, data[len(data) // 2:]


def is_unfinished(place):
    return "has not finished" in kiln("put", place.copy, "c", "k", "v", "--create", status=1)


@case
def a_killed_restore_does_not_open(place):
    restore, _ = half_restore(place)
    restore.kill()
    restore.wait()
    assert is_unfinished(place)
    (place.home / "empty").mkdir()
    kiln("restore", place.copy, place.home / "empty", status=9)
    assert is_unfinished(place)
    data = (place.home / "file").read_bytes()
    (place.home / "half").write_bytes(data[:len(data) // 2])
    kiln("restore", place.copy, place.home / "half", status=1)
    assert is_unfinished(place)
    kiln("restore", place.copy, place.home / "file")
    assert count_of(place.copy) == 2000 and not list(place.copy.glob("restore.*"))


@case
def a_second_restore_leaves_the_first_alone(place):
    restore, rest = half_restore(place)
    for backup in (place.home / "file", place.vault):
        assert "another restore" in kiln("restore", place.copy, backup, status=1)
        assert (place.copy / "restore.unfinished").exists()
    restore.communicate(rest)
    assert restore.returncode == 0
    assert "already exists" in kiln("restore", place.copy, place.vault, status=1)
    assert count_of(place.copy) == 2000 and not list(place.copy.glob("restore.*"))


@case
def the_interval_and_compression_save_requests_and_bytes(place):
    writer, follower = place.begin("--interval", "4s")
    before = len(place.objects("log"))
    for _ in range(6):
        writer("write", 20, 1000)
        time.sleep(1)
    follower.stop()
    pieces = place.objects("log")[before:]
    assert len(pieces) <= 4
    assert 4 * sum(path.stat().st_size for path in pieces) < sum(map(log_size, pieces))
    assert place.restored() == writer.count


@case
def the_start_script_serves_every_boot(place):
    def boot(*command):
        writer = "sh", "-c", '(echo write 5 100; sleep 1) | "$0" "$1" os', WRITER, place.db
        return subprocess.run(
            [SOURCE / "examples/service/kiln-start.sh", place.db, place.vault,
             *(command or writer)],
            env=dict(os.environ, PATH=os.path.dirname(KILN) + ":" + os.environ["PATH"]),
            capture_output=True, text=True, timeout=100)

    assert boot().returncode == 1 and not place.db.exists()  # the folder is not mounted
    place.vault.mkdir()
    for number in range(1, 5):
        done = boot()
        assert done.returncode == 0, done
        assert place.restored() == 5 * number
        if number == 2:
            shutil.copytree(place.db, f"{place.db}.old")
        else:
            shutil.rmtree(place.db)
    os.rename(f"{place.db}.old", place.db)
    done = boot("echo", "started")  # a stale clone takes no commit that it could not back up
    assert done.returncode == 1 and "FOREIGN" in done.stderr and done.stdout == "", done


if __name__ == "__main__":
    with concurrent.futures.ThreadPoolExecutor(len(CASES)) as pool:
        chosen = [each for each in CASES if not sys.argv[1:] or each.__name__ in sys.argv[1:]]
        sys.exit(not all(list(pool.map(run, chosen))))
