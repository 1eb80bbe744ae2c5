# SPDX-License-Identifier: Apache-2.0
"""A writer during `kiln backup --follow`, and the commits that a lost host costs.

One thread commits two small puts at a time. Its rate with a follower is compared with its rate
without one, in alternating runs. Then both processes are killed at a random moment, and the loss is
the time from the last restored commit to the kill. The worst round is printed. The S3 server runs
on this machine, and shares its processors and disk with the writer.
"""
import argparse
import contextlib
import os
import random
import shutil
import sys
import tempfile
import time

TESTS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../..")
sys.path[:0] = [os.path.join(TESTS, "unit/follow"), os.path.join(TESTS, "support")]
import s3_server  # noqa: E402
from follow_testing import Follower, Writer, count_of, kiln  # noqa: E402


def rate_of(writer, options):
    before, begun = writer.count, time.monotonic()
    after = writer("run", int(options.seconds * 1000), options.bytes)
    return (after - before) / (time.monotonic() - begun)


def one_round(level, home, target, env, options):
    """The rates with and without a follower, and the loss in seconds."""
    db, alone_db, copy = (os.path.join(home, name) for name in ("db", "alone", "copy"))
    with contextlib.ExitStack() as stack:
        writer, alone = Writer(db, level), Writer(alone_db, level)
        stack.callback(writer.kill)
        stack.callback(alone.kill)
        for each in (writer, alone):
            each("run", 200, options.bytes)
        follower = Follower(db, target, env=env)
        stack.callback(follower.close)
        follower.says("stored base").catch_up()
        without = rate_of(alone, options)
        writer("run", 500, options.bytes)  # so that the follower has work from the start
        followed = rate_of(writer, options)
        writer.send("run", 60000, options.bytes)
        time.sleep(random.random())
        follower.process.kill()
        writer.process.kill()
        lost_ns = time.time_ns()
        assert "gap" not in follower.text(), follower.text()
    kiln("restore", copy, target, env=env)
    assert count_of(copy) > 0
    loss = (lost_ns - int(kiln("get", copy, "c", "count").split()[1])) / 1e9
    for path in (db, alone_db, copy):
        shutil.rmtree(path)
    return followed, without, loss


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2, help="of each run")
    parser.add_argument("--bytes", type=int, default=100, help="of a value")
    parser.add_argument("--levels", default="full,os,lazy")
    parser.add_argument("--folder", action="store_true", help="back up to a folder instead of S3")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        home, env = stack.enter_context(tempfile.TemporaryDirectory()), None
        prefix = home
        if not options.folder:
            s3_server.require_weed()
            env = s3_server.environment(stack.enter_context(s3_server.Seaweed(home)).url, home)
            prefix = f"s3://{s3_server.BUCKET}"
        print("commits   followed      alone  ratio (asked: 0.9)  loss (asked: 2 s)")
        for level in options.levels.split(","):
            rounds = [one_round(level, home, f"{prefix}/{level}{n}", env, options)
                      for n in range(options.rounds)]
            followed, without, _ = min(rounds, key=lambda each: each[0] / each[1])
            ratios = " ".join(f"{each[0] / each[1]:.2f}" for each in rounds)
            print(f"{level:5} {followed:10,.0f}/s  alone {without:10,.0f}/s  "
                  f"{followed / without:.2f}  loss {max(each[2] for each in rounds):.2f} s  "
                  f"(all rounds: {ratios})", flush=True)


if __name__ == "__main__":
    main()
