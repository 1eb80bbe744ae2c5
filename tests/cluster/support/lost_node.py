# SPDX-License-Identifier: Apache-2.0
"""Automatic repair on kilnd processes, under writes."""
import json
import time

from hosted_databases import NODES, Client, expect, kiln
from moving_partitions import (ADDRESSES, PARTITIONS, Writer, check_keys, copies, kill, new_node,
                               ok, placement, soon, stop_all)

OPTIONS = ("--repair-after", "10s")


def repairs() -> list[str]:
    """What each running node says about the nodes that are down."""
    plans = [Client(address).ask("KILN.CLUSTER", "PLAN").decode() for address in NODES]
    return [word for plan in plans for word in plan.split()
            if word.startswith("repair=") and word != "repair="]


def main() -> None:
    new_node("--new", *OPTIONS)
    ok("add", *[new_node(*OPTIONS) for _ in range(3)])
    ok("create", "shop", "--partitions", PARTITIONS)
    writer = Writer()
    writer.start()
    soon(lambda: writer.count > 20)

    lost = json.loads(kiln("status", "--json").stdout)["leader"]
    assert copies()[lost] > 0
    kill(lost)
    killed = time.monotonic()
    soon(lambda: "down; repair begins in" in kiln("status").stdout)
    soon(lambda: "down; it has no copies left" in kiln("status").stdout)
    print("all copies are restored after %.1f s" % (time.monotonic() - killed))
    assert time.monotonic() - killed >= 10
    expect(copies(), {node: 0 if node == lost else PARTITIONS for node in ADDRESSES})
    expect(placement()["moves"], [])
    soon(lambda: repairs() == ["repair=lost"] * 3)

    # Without the repair, a second loss would stop the partitions that both nodes had.
    writer.running = False
    writer.join()
    kill(1 + lost % 4)
    check_keys(writer.count)
    stop_all()


if __name__ == "__main__":
    try:
        main()
    finally:
        for running in NODES.values():
            running.kill()
