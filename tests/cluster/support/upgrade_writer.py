# SPDX-License-Identifier: Apache-2.0
"""upgrade_writer.py URL NAME -- a DB-API program for sql_upgrade.py, which runs with any release.

It transfers money until its input ends, and prints the number and the outcome of each transaction.
"""
import itertools
import random
import select
import sqlite3
import sys

import kiln.dbapi

ACCOUNTS = 24
RETRY = getattr(kiln.dbapi, "RetryError", sqlite3.OperationalError)  # any other error ends it


def transfer(db, name, number):
    """A unique value, a generated key and two rows that other writers change too."""
    payer, payee = sorted(random.sample(range(ACCOUNTS), 2))
    db.execute("UPDATE accounts SET cents = cents - 1 WHERE id = ?", [payer])
    db.execute("UPDATE accounts SET cents = cents + 1 WHERE id = ?", [payee])
    db.execute("INSERT INTO transfers(tag, payer, payee) VALUES (?, ?, ?) "
               "ON CONFLICT(tag) DO UPDATE SET payer = NULL", [f"{name}.{number}", payer, payee])
    db.commit()


def main(url, name):
    db = kiln.dbapi.connect(url, timeout=60)
    for number in itertools.count():
        if select.select([sys.stdin], [], [], 0.02)[0]:
            return
        try:
            transfer(db, name, number)
            outcome = "committed"
        except kiln.dbapi.InDoubtError as error:
            outcome = f"unknown {error}"
        except RETRY as error:
            outcome = f"failed {error}"
        db.rollback()
        print(f"{name}.{number}", outcome, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
