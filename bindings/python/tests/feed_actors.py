# SPDX-License-Identifier: Apache-2.0
"""The processes of test_feed_rebuild.py.  The test kills them at any time.

    feed_actors.py write SOURCE SEED     change the source for ever
    feed_actors.py follow SOURCE COPY    apply its feed to the copy; "stale" reads from followers
    feed_actors.py finish SOURCE COPY    likewise, until the feed has no more changes
"""
import contextlib
import os
import random
import sys
import time

import kiln
from kiln import Batch

ACCOUNTS, KEYS, LARGE = 300, 300, 150  # LARGE values of 4,000 bytes exceed a page of the feed


def write(source, seed):
    """Every value is unique, so a lost or repeated change breaks the chain of old values."""
    draw = random.Random(seed)

    def stamp():
        return f"{draw.getrandbits(64):x}"

    def key():
        return b"%03d" % draw.randrange(KEYS)

    def large():
        batch, first = Batch().across(), draw.randrange(12000, 12100)
        for n in range(LARGE):  # the ids are in one partition, or a few
            batch.put("accounts", first + 8 * n, {"n": 0, "text": stamp() + "x" * 4000})
        return source.transact(batch)

    steps = [
        (20, lambda: source.put("accounts", draw.randint(1, ACCOUNTS), {"n": 0, "text": stamp()})),
        (5, lambda: source.delete("accounts", draw.randint(1, ACCOUNTS))),
        (5, lambda: source.add("accounts", {"n": 0, "text": stamp()})),
        (20, lambda: source.transact(
            Batch().across().increment("accounts", draw.randint(1, ACCOUNTS), "n", 1)
            .key_put("keys", key(), stamp().encode()).key_put("unwatched", key(), b""))),
        (20, lambda: source.key_put("keys", key(), stamp().encode())),
        (5, lambda: source.key_delete("keys", key())),
        (2, lambda: source.split(Batch().operation(
            "KEYDELETERANGE", "keys", b"[" + (low := key()[:2]), b"(" + low + b"z"))),
        (5, lambda: list(source.sql("UPDATE accounts SET text=? WHERE rowid BETWEEN ?2 AND ?2 + 5",
                                    (stamp(), draw.randint(1, ACCOUNTS))))),
        (0.5, large),
    ]
    parent = os.getppid()
    while os.getppid() == parent:
        with contextlib.suppress(kiln.InDoubtError, kiln.TimedOutError, kiln.NotFoundError):
            draw.choices([step for _, step in steps], [weight for weight, _ in steps])[0]()
        time.sleep(0.002)


def contents(client):
    """By id or key."""
    return {**{record.id: dict(record) for record in client.query("accounts")},
            **dict(client.key_scan("keys"))}


def apply(change, present, batch):
    """The change must replace exactly what the copy has."""
    name = change.id if change.key is None else change.key
    old = change.old if change.key is not None or change.old is None else dict(change.old)
    assert present.get(name) == old, f"the copy has {present.get(name)!r:.99} at {change!r:.999}"
    if change.op == "delete":
        del present[name]
    else:
        present[name] = dict(change.value) if change.key is None else change.value
    if change.key is None:
        batch.delete("accounts", name) if name not in present else batch.put(
            "accounts", name, present[name])
    else:
        batch.key_delete("keys", name) if name not in present else batch.key_put(
            "keys", name, present[name])


def follow(source, copy, finishes):
    """The copy's transactions store the position with the changes."""
    present, batch, parent = contents(copy), Batch(), os.getppid()
    position = copy.key_get("progress", b"position")
    count, saved = int(copy.key_get("progress", b"count") or 0), time.monotonic()

    def save(position):
        nonlocal batch, saved
        copy.transact(batch.key_put("progress", b"position", position.encode())
                      .key_put("progress", b"count", b"%d" % count))
        batch, saved = Batch(), time.monotonic()

    with source.watch("accounts", "keys", position=position and position.decode(), snapshot=True,
                      old=True, wait=0 if finishes else 0.5) as watcher:
        while os.getppid() == parent:
            for change in watcher:
                if change.op == "ready":
                    assert copy.key_get("progress", b"ready") is None, "it is ready twice"
                    batch.key_put("progress", b"ready", b"")
                else:
                    apply(change, present, batch)
                    count += not change.snapshot
                if change.last and (change.op == "ready" or len(batch) > 100
                                    or time.monotonic() > saved + 0.1):
                    save(change.position)
            if finishes:
                save(watcher.position)
                return


if __name__ == "__main__":
    with kiln.connect(sys.argv[2], timeout=120) as client:
        if sys.argv[1] == "write":
            write(client, int(sys.argv[3]))
        else:
            with kiln.connect(sys.argv[3], timeout=120) as second:
                follow(client.options(stale="stale" in sys.argv[4:]), second,
                       sys.argv[1] == "finish")
