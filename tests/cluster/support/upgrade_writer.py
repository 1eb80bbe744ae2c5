# SPDX-License-Identifier: Apache-2.0
"""upgrade_writer.py URL NAME sql|batch -- a program for rolling_upgrade.py, for either release.

It writes until its input ends, and prints the tag and the outcome of each transaction.
"""
import itertools
import random
import select
import sys

import kiln
import kiln.dbapi

ACCOUNTS = 24


def sql_transfer(db, tag):
    """A unique value, a generated key and two rows that other writers lock and change too."""
    payer, payee = sorted(random.sample(range(ACCOUNTS), 2))
    try:
        if payer % 2:
            db.execute("BEGIN IMMEDIATE")
            db.execute("SELECT cents FROM accounts WHERE id = ? /* kiln: FOR UPDATE */", [payer])
        db.execute("UPDATE accounts SET cents = cents - 1 WHERE id = ?", [payer])
        db.execute("UPDATE accounts SET cents = cents + 1 WHERE id = ?", [payee])
        db.execute("INSERT INTO transfers(tag, payer, payee) VALUES (?, ?, ?) "
                   "ON CONFLICT(tag) DO UPDATE SET payer = NULL", [tag, payer, payee])
        db.commit()
        return "committed"
    except kiln.dbapi.RetryError as error:
        db.rollback()
        return f"failed {error}"


def batch_count(client, tag):
    """The counter shows a batch that ran twice."""
    batch = kiln.Batch().across().increment("counters", 1, "n")
    client.transact(batch.key_put("receipts", tag.encode(), b""))
    return "committed"


def main(url, name, kind):
    """Any other error ends the program, also one that leaves a write in doubt."""
    if kind == "sql":
        target, write = kiln.dbapi.connect(url, timeout=60), sql_transfer
    else:
        target, write = kiln.connect(url, timeout=60), batch_count
    for number in itertools.count():
        if select.select([sys.stdin], [], [], 0.05)[0]:
            return
        print(f"{name}.{number}", write(target, f"{name}.{number}"), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
