# SPDX-License-Identifier: Apache-2.0
"""A shop with customers, stock and orders.  README.md shows how to run it.

    shop.py TARGET open           create the tables, and fill the stock
    shop.py TARGET sell SECONDS   register customers and take their orders, on four threads
    shop.py TARGET audit          check the totals
"""
import random
import sqlite3
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from kiln import dbapi

ITEMS = range(1, 101)
STOCK = 1000  # of each item, at first
PEOPLE = 300  # few enough that addresses are registered twice

# The constraint named partition_key keeps a customer's orders together.  A directory ignores it.
SCHEMA = """
CREATE TABLE customers(id INTEGER PRIMARY KEY, email TEXT NOT NULL UNIQUE COLLATE NOCASE);
CREATE TABLE stock(item INTEGER PRIMARY KEY, remaining INTEGER NOT NULL CHECK (remaining >= 0));
CREATE TABLE orders(customer INTEGER CONSTRAINT partition_key NOT NULL,
                    item INTEGER NOT NULL, quantity INTEGER NOT NULL);
"""
CHECKS = {
    "items whose stock and orders disagree": f"""
        SELECT count(*) FROM stock LEFT JOIN
            (SELECT item, sum(quantity) AS sold FROM orders GROUP BY item) USING (item)
        WHERE remaining < 0 OR remaining + coalesce(sold, 0) <> {STOCK}""",
    "orders without a customer":
        "SELECT count(*) FROM orders WHERE customer NOT IN (SELECT id FROM customers)",
    "repeated e-mail addresses": "SELECT count(*) - count(DISTINCT lower(email)) FROM customers",
}
OUTCOMES = "orders", "addresses taken", "sold out", "conflicts", "in doubt"


def open_shop(shop: dbapi.Connection) -> None:
    shop.executescript(SCHEMA)
    with shop:
        shop.executemany("INSERT INTO stock VALUES (?, ?)", [(item, STOCK) for item in ITEMS])


def register(shop: dbapi.Connection, email: str) -> tuple[int, bool]:
    """The id of the customer with that address, and whether the address was taken already."""
    with shop:
        added = shop.execute("INSERT INTO customers(email) VALUES (?) ON CONFLICT DO NOTHING",
                             [email]).rowcount
        customer, = shop.execute("SELECT id FROM customers WHERE email = ?", [email]).fetchone()
    return customer, added == 0


def order(shop: dbapi.Connection, customer: int, item: int, quantity: int) -> bool:
    """One transaction, usually over two partitions.  False means that too few are in stock."""
    try:
        with shop:
            shop.execute("UPDATE stock SET remaining = remaining - ? WHERE item = ?",
                         [quantity, item])
            shop.execute("INSERT INTO orders VALUES (?, ?, ?)", [customer, item, quantity])
    except sqlite3.IntegrityError:
        return False
    return True


def visit(shop: dbapi.Connection, outcomes: Counter[str]) -> None:
    email = f"{random.choice('cC')}{random.randrange(PEOPLE)}@shop.example"
    customer, was_taken = register(shop, email)
    outcomes["addresses taken"] += was_taken
    for item in random.sample(ITEMS, 3):
        outcomes["orders" if order(shop, customer, item, random.randint(1, 5)) else "sold out"] += 1


def sell(target: str, seconds: float) -> Counter[str]:
    outcomes: Counter[str] = Counter()
    end = time.monotonic() + seconds
    with closing(dbapi.connect(target)) as shop:
        while time.monotonic() < end:
            try:
                visit(shop, outcomes)
            except dbapi.InDoubtError:  # it has taken effect completely, or not at all
                outcomes["in doubt"] += 1
            except sqlite3.OperationalError as error:
                if error.sqlite_errorcode & 0xFF != sqlite3.SQLITE_BUSY:
                    raise
                outcomes["conflicts"] += 1  # it has had no effect, and could be repeated
    return outcomes


def audit(shop: dbapi.Connection) -> int:
    """The number of checks that fail.  Run it while the shop does not sell."""
    def number(query: str) -> int:
        return int(shop.execute(query).fetchone()[0])

    print(number("SELECT count(*) FROM customers"), "customers,",
          number("SELECT count(*) FROM orders"), "orders")
    counts = {what: number(query) for what, query in CHECKS.items()}
    for what, count in counts.items():
        print(count, what)
    return sum(count != 0 for count in counts.values())


def main(arguments: list[str]) -> None:
    match arguments:
        case [target, "open"]:
            with closing(dbapi.connect(target)) as shop:
                open_shop(shop)
        case [target, "sell", seconds]:
            with ThreadPoolExecutor(4) as pool:
                total = sum(pool.map(sell, [target] * 4, [float(seconds)] * 4), Counter[str]())
            print(", ".join(f"{total[what]} {what}" for what in OUTCOMES))
        case [target, "audit"]:
            with closing(dbapi.connect(target)) as shop:
                sys.exit(audit(shop))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
