# SPDX-License-Identifier: Apache-2.0
"""TPC-C's tables and their first rows.  Clause numbers refer to the specification, revision 5.11.

Money is in cents, so that the consistency conditions hold exactly.
"""
import random
import string
from collections.abc import Iterator
from typing import Any, NamedTuple

Row = tuple[Any, ...]

DISTRICTS = 10
LOAD_DATE = "2024-01-01 00:00:00"
SYLLABLES = "BAR OUGHT ABLE PRI PRES ESE ANTI CALLY ATION EING".split()


def _address(prefix: str) -> str:
    return ", ".join(f"{prefix}_{name} TEXT" for name in "street_1 street_2 city state zip".split())


# Clause 1.3.  The two indexes serve the searches by last name and for a customer's last order.
SCHEMA = f"""
CREATE TABLE warehouse(w_id INTEGER PRIMARY KEY, w_name TEXT, {_address("w")}, w_tax REAL,
    w_ytd INTEGER);
CREATE TABLE district(d_id INTEGER, d_w_id INTEGER, d_name TEXT, {_address("d")}, d_tax REAL,
    d_ytd INTEGER, d_next_o_id INTEGER, PRIMARY KEY(d_w_id, d_id));
CREATE TABLE customer(c_id INTEGER, c_d_id INTEGER, c_w_id INTEGER, c_first TEXT, c_middle TEXT,
    c_last TEXT, {_address("c")}, c_phone TEXT, c_since TEXT, c_credit TEXT, c_credit_lim INTEGER,
    c_discount REAL, c_balance INTEGER, c_ytd_payment INTEGER, c_payment_cnt INTEGER,
    c_delivery_cnt INTEGER, c_data TEXT, PRIMARY KEY(c_w_id, c_d_id, c_id));
CREATE INDEX customer_by_name ON customer(c_w_id, c_d_id, c_last, c_first);
CREATE TABLE history(h_c_id INTEGER, h_c_d_id INTEGER, h_c_w_id INTEGER, h_d_id INTEGER,
    h_w_id INTEGER, h_date TEXT, h_amount INTEGER, h_data TEXT);
CREATE TABLE new_order(no_o_id INTEGER, no_d_id INTEGER, no_w_id INTEGER,
    PRIMARY KEY(no_w_id, no_d_id, no_o_id));
CREATE TABLE orders(o_id INTEGER, o_d_id INTEGER, o_w_id INTEGER, o_c_id INTEGER, o_entry_d TEXT,
    o_carrier_id INTEGER, o_ol_cnt INTEGER, o_all_local INTEGER, PRIMARY KEY(o_w_id, o_d_id, o_id));
CREATE INDEX orders_by_customer ON orders(o_w_id, o_d_id, o_c_id, o_id);
CREATE TABLE order_line(ol_o_id INTEGER, ol_d_id INTEGER, ol_w_id INTEGER, ol_number INTEGER,
    ol_i_id INTEGER, ol_supply_w_id INTEGER, ol_delivery_d TEXT, ol_quantity INTEGER,
    ol_amount INTEGER, ol_dist_info TEXT, PRIMARY KEY(ol_w_id, ol_d_id, ol_o_id, ol_number));
CREATE TABLE item(i_id INTEGER PRIMARY KEY, i_im_id INTEGER, i_name TEXT, i_price INTEGER,
    i_data TEXT);
CREATE TABLE stock(s_i_id INTEGER, s_w_id INTEGER, s_quantity INTEGER,
    {", ".join(f"s_dist_{district:02} TEXT" for district in range(1, DISTRICTS + 1))},
    s_ytd INTEGER, s_order_cnt INTEGER, s_remote_cnt INTEGER, s_data TEXT,
    PRIMARY KEY(s_w_id, s_i_id));
"""


class Size(NamedTuple):
    """The specification has 100,000 items and 3,000 customers in each district."""
    warehouses: int
    items: int
    customers: int

    @property
    def names(self) -> int:
        return self.customers // 3

    @property
    def delivered(self) -> int:
        """How many of a district's first orders are delivered."""
        return self.customers * 7 // 10


class Random(random.Random):
    """The random values of clauses 2.1.6 and 4.3.2."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._letters = "".join(self.choices(string.ascii_letters + string.digits, k=1 << 16))

    def text(self, shortest: int, longest: int) -> str:
        start = self.getrandbits(15)
        return self._letters[start:start + shortest + int(self.random() * (longest - shortest + 1))]

    def digits(self, count: int) -> str:
        return f"{self.randrange(10 ** count):0{count}}"

    def nonuniform(self, mask: int, constant: int, low: int, high: int) -> int:
        """NURand."""
        mixed = self.randint(0, mask) | self.randint(low, high)
        return (mixed + constant) % (high - low + 1) + low

    def address(self) -> Row:
        return (self.text(10, 20), self.text(10, 20), self.text(10, 20), self.text(2, 2),
                self.digits(4) + "11111")

    def brand(self) -> str:
        """A tenth of the items and of the stock are marked as original."""
        data = self.text(26, 50)
        if self.random() >= 0.1:
            return data
        start = self.randint(0, len(data) - 8)
        return data[:start] + "ORIGINAL" + data[start + 8:]


def last_name(number: int) -> str:
    return "".join(SYLLABLES[int(digit)] for digit in f"{number:03}")


def _district(size: Size, r: Random, w: int, d: int) -> Iterator[tuple[str, list[Row]]]:
    ids = range(1, size.customers + 1)
    yield "district", [(d, w, r.text(6, 10), *r.address(), r.randint(0, 2000) / 1e4,
                        size.customers * 1000, size.customers + 1)]
    yield "customer", [
        (c, d, w, r.text(8, 16), "OE",
         last_name(c - 1 if c <= size.names else r.nonuniform(255, 157, 0, size.names - 1)),
         *r.address(), r.digits(16), LOAD_DATE, "BC" if r.random() < 0.1 else "GC", 5_000_000,
         r.randint(0, 5000) / 1e4, -1000, 1000, 1, 0, r.text(300, 500)) for c in ids]
    yield "history", [(c, d, w, d, w, LOAD_DATE, 1000, r.text(12, 24)) for c in ids]
    orders = [(o, d, w, c, LOAD_DATE, r.randint(1, 10) if o <= size.delivered else None,
               r.randint(5, 15), 1) for o, c in zip(ids, r.sample(ids, len(ids)))]
    yield "orders", orders
    yield "order_line", [
        (o, d, w, number, r.randint(1, size.items), w, LOAD_DATE if carrier else None, 5,
         0 if carrier else r.randint(1, 999_999), r.text(24, 24))
        for o, _, _, _, _, carrier, line_count, _ in orders for number in range(1, line_count + 1)]
    yield "new_order", [(o, d, w) for o in ids[size.delivered:]]


def population(size: Size) -> Iterator[tuple[str, list[Row]]]:
    """Clause 4.3.3.1."""
    r, items = Random(1), range(1, size.items + 1)
    yield "item", [(i, r.randint(1, 10_000), r.text(14, 24), r.randint(100, 10_000), r.brand())
                   for i in items]
    for w in range(1, size.warehouses + 1):
        yield "warehouse", [(w, r.text(6, 10), *r.address(), r.randint(0, 2000) / 1e4,
                             DISTRICTS * size.customers * 1000)]
        yield "stock", [(i, w, r.randint(10, 100), *[r.text(24, 24) for _ in range(DISTRICTS)],
                         0, 0, 0, r.brand()) for i in items]
        for d in range(1, DISTRICTS + 1):
            yield from _district(size, r, w, d)


def load(connections: list[Any], size: Size) -> None:
    """Give each database the same rows, and statistics for its planner."""
    for db in connections:
        db.executescript(SCHEMA)
    for table, rows in population(size):
        for db in connections:
            db.executemany(f"INSERT INTO {table} VALUES ({', '.join('?' * len(rows[0]))})", rows)
    for db in connections:
        db.commit()
        db.execute("ANALYZE")
