# SPDX-License-Identifier: Apache-2.0
"""A shop with customers, stock and orders.  README.md shows how to run it.

    shop.py TARGET open           define the schema, and fill the stock
    shop.py TARGET sell SECONDS   register customers and take their orders, on four threads
    shop.py TARGET audit          check the totals
"""
import random
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import kiln
from kiln import Batch

ITEMS = range(1, 21)
STOCK = 1000  # of each item, at first


def open_shop(shop: kiln.Client) -> None:
    shop.create(exist_ok=True)
    shop.transact(Batch().define_container("customers").define_container("stock")
                  .define_container("orders").define_field("customer", int)
                  .partition_key("orders", "customer"))
    batch = Batch().across()
    for item in ITEMS:
        batch.add("stock", {"remaining": STOCK}, id=item)
    shop.transact(batch)


def register(shop: kiln.Client, email: str) -> int:
    """The new customer's id.  A key claims the address, so ConflictError means that it is taken."""
    batch = Batch().add("customers", {"email": email}).across()
    batch.operation("KEYEXPECT", "emails", email, "ABSENT").key_put("emails", email.encode(), b"")
    return int(shop.transact(batch)[0])


def order(shop: kiln.Client, customer: int, item: int, quantity: int) -> None:
    """ConflictError means that too few are in stock."""
    shop.transact(Batch().increment("stock", item, "remaining", -quantity, minimum=0)
                  .add("orders", {"customer": customer, "item": item, "quantity": quantity})
                  .across())


def sell(shop: kiln.Client, seconds: float) -> Counter[str]:
    outcomes: Counter[str] = Counter()
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        try:
            customer = register(shop, f"c{random.randrange(5000)}@shop.example")
            for item in random.sample(ITEMS, 3):
                order(shop, customer, item, random.randint(1, 5))
                outcomes["orders"] += 1
        except kiln.ConflictError:
            outcomes["refused"] += 1
        except kiln.InDoubtError:
            outcomes["in doubt"] += 1
    return outcomes


def audit(shop: kiln.Client) -> None:
    """Nobody may write meanwhile, because these queries are not one snapshot."""
    checks = {
        "items whose stock and orders disagree": f"""
            SELECT count(*) FROM stock LEFT JOIN
                (SELECT item, sum(quantity) AS sold FROM orders GROUP BY item) ON item = stock.rowid
            WHERE remaining < 0 OR remaining + coalesce(sold, 0) <> {STOCK}""",
        "orders without a customer":
            "SELECT count(*) FROM orders WHERE customer NOT IN (SELECT rowid FROM customers)",
        "repeated e-mail addresses": "SELECT count(*) - count(DISTINCT email) FROM customers",
    }
    print(shop.count("customers"), "customers,", shop.count("orders"), "orders")
    faults = 0
    for what, query in checks.items():
        (count,), = shop.sql(query)
        print(count, what)
        faults += count != 0
    sys.exit(faults)


def main(arguments: list[str]) -> None:
    match arguments:
        case [target, "open"]:
            with kiln.connect(target) as shop:
                open_shop(shop)
        case [target, "sell", seconds]:
            with kiln.connect(target) as shop, ThreadPoolExecutor(4) as pool:
                total = sum(pool.map(sell, [shop] * 4, [float(seconds)] * 4), Counter[str]())
            print(", ".join(f"{total[what]} {what}" for what in ("orders", "refused", "in doubt")))
        case [target, "audit"]:
            with kiln.connect(target) as shop:
                audit(shop)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
