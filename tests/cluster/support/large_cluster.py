# SPDX-License-Identifier: Apache-2.0
"""A cluster of more than 16 kilnd processes, through the kiln command."""
import json
from collections import Counter
from typing import Any

from hosted_databases import NODES, batch, expect, kiln
from moving_partitions import ADDRESSES, kill, new_node, ok, refused, soon

OPTIONS = ("--heartbeat", "200ms", "--election", "2s")


def members() -> list[Any]:
    return list(json.loads(kiln("status", "--json").stdout)["members"])


def voters() -> list[int]:
    return [member["id"] for member in members() if member["voter"]]


def zones_have(counts: list[int]) -> bool:
    return sorted(Counter(node % 3 for node in voters()).values()) == counts


def main() -> None:
    new_node("--new", *OPTIONS)
    for _ in range(15):
        assert "is a voter" in ok("join", new_node(*OPTIONS))
    ok("create", "shop")
    expect(batch("KEYPUT", "keys", "a", "1"), ["OK"])
    assert len(voters()) == 16
    for _ in range(2):
        assert "is a standby" in ok("join", new_node(*OPTIONS))
    soon(lambda: Counter(member["role"] for member in members()) ==
         {"leader": 1, "follower": 4, "standby": 13})
    refused("is a standby", "transfer", 18)

    for node in ADDRESSES:
        ok("set", node, "--zone", "abc"[node % 3])
    soon(lambda: zones_have([1, 2, 2]))
    drained = voters()[-1]
    ok("drain", drained)
    soon(lambda: drained not in voters() and zones_have([1, 2, 2]))
    ok("create", "parts", "--partitions", 6, "--copies", 3)
    print(ok("status"))

    for node in ADDRESSES:
        if node % 3 == 1:
            kill(node)
    expect(batch("KEYGET", "keys", "a", "KEYPUT", "keys", "b", "2"), [b"1", "OK"])
    soon(lambda: [member["role"] for member in members()].count("down") == 6)


if __name__ == "__main__":
    try:
        main()
    finally:
        for running in NODES.values():
            running.kill()
