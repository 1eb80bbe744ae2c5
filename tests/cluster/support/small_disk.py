# SPDX-License-Identifier: Apache-2.0
"""Plans on kilnd processes, of which one has a small disk.  Run it in a private mount namespace."""
import random
import subprocess

from hosted_databases import NODES, expect
from moving_partitions import (copies, new_node, ok, on_partition, placement, refused, soon,
                               stop_all)

PARTITIONS, VALUES, MIB = 8, 96, 1 << 20


def main() -> None:
    new_node("--new")
    ok("create", "shop", "--partitions", PARTITIONS, "--copies", 1)
    for key in range(VALUES):
        on_partition(str(key), "KEYPUT", "k", key, random.Random(key).randbytes(MIB))
    soon(lambda: placement()["databases"][0]["bytes"] >= VALUES * MIB)

    # Its share would be all partitions but one.
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=80m", "none", "disk"], check=True)
    ok("add", new_node("--dir", "disk/node"), "--weight", 700)
    held = copies()
    assert 0 < held[2] <= PARTITIONS // 2 and held[1] + held[2] == PARTITIONS, held
    refused("node 2 would get", "drain", 1)
    expect(placement()["moves"], [])
    for key in range(VALUES):
        assert on_partition(str(key), "KEYGET", "k", key) == [random.Random(key).randbytes(MIB)]

    subprocess.run(["mount", "-o", "remount,size=1g", "disk"], check=True)
    soon(lambda: "dry run: %d moves" % (PARTITIONS - 1 - held[2]) in ok("rebalance", "--dry-run"))
    stop_all()


if __name__ == "__main__":
    try:
        main()
    finally:
        for running in NODES.values():
            running.kill()
