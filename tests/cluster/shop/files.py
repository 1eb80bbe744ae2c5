# SPDX-License-Identifier: Apache-2.0
"""The shop's files.  With pyarrow, `files.py DAY` writes those of one day into data/."""
import csv
import datetime
import decimal
import json
import pathlib
import random
import sys

CUSTOMERS, PRODUCTS, ORDERS = 150, 20, 300  # in each day's files
NAMES = "Ada", "Bjørn", 'Chen "CJ" Jie', "O'Neil, Dara", "Эмма", "Two\nLines", "007"


def rows(day):
    """The rows of a day's files, by table.  Each day has a range of keys to itself."""
    draw, first = random.Random(day), day * 100_000 + 1
    customers = [{"id": n, "email": f"c{n}@shop.test", "name": draw.choice(NAMES),
                  "zip": draw.choice(["0150", "5003", None]),
                  "joined": datetime.date(2020, 1, 1) + datetime.timedelta(draw.randrange(1500)),
                  "newsletter": draw.choice([True, False] + [None] * (day == 0))}
                 for n in range(first, first + CUSTOMERS)]
    products = [{"id": n, "sku": f"P{n}", "name": f"tea № {n}", "cents": draw.randrange(1, 2000),
                 "stock": 100_000,
                 "details": {"tags": draw.sample(["green", "black", "loose"], n % 3),
                             "origin": {"country": draw.choice(["CN", "IN"])}, "rating": n % 9 / 2}}
                for n in range(first, first + PRODUCTS)]
    orders = [{"id": n, "reference": f"F{n}", "customer_id": draw.choice(customers)["id"],
               "placed": datetime.datetime(2024, 12, 1) + datetime.timedelta(
                   hours=draw.randrange(1500), microseconds=draw.choice([0, 250_000, 123_456])),
               "total": decimal.Decimal(draw.randrange(1, 400) * 25) / 100}
              for n in range(first, first + ORDERS)]
    lines = [{"order_id": order["id"], "product_id": product["id"], "amount": draw.randrange(1, 5)}
             for order in orders for product in draw.sample(products, 2)]
    return {"customers": customers, "products": products, "orders": orders, "lines": lines}


def write(day):
    import pyarrow
    import pyarrow.parquet
    for table, records in rows(day).items():
        path = pathlib.Path("data", table, str(day))
        path.parent.mkdir(parents=True, exist_ok=True)
        if table == "products":
            path.with_suffix(".json").write_text(json.dumps(records, indent=1))
        elif table == "orders":
            pyarrow.parquet.write_table(pyarrow.Table.from_pylist(records),
                                        path.with_suffix(".parquet"))
        else:
            with path.with_suffix(".csv").open("w", encoding="utf-8", newline="") as file:
                writer = csv.DictWriter(file, records[0])
                writer.writeheader()
                writer.writerows(records)


if __name__ == "__main__":
    write(int(sys.argv[1]))
