# SPDX-License-Identifier: Apache-2.0
"""TPC-C's five transactions (clauses 2.4 to 2.8), and the mix of their inputs.

Each takes a cursor in autocommit mode, and returns what the terminal would display.
"""
from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any

from tpcc_data import DISTRICTS, LOAD_DATE, Random, Row, Size, last_name

Customer = int | str  # an id or a last name
Line = tuple[int, int, int]  # item, supplying warehouse, quantity
Request = tuple[Callable[..., object], Row]  # a transaction and its arguments

STOCK_OF_DISTRICT = {
    d: f"SELECT s_quantity, s_dist_{d:02}, s_data FROM stock WHERE s_w_id = ? AND s_i_id = ?"
    for d in range(1, DISTRICTS + 1)}


def new_order(db: Any, w: int, d: int, c: int, lines: list[Line], now: str) -> object:
    db.execute("BEGIN IMMEDIATE")
    w_tax, = db.execute("SELECT w_tax FROM warehouse WHERE w_id = ?", (w,)).fetchone()
    d_tax, o = db.execute("SELECT d_tax, d_next_o_id FROM district WHERE d_w_id = ? AND d_id = ?",
                          (w, d)).fetchone()
    db.execute("UPDATE district SET d_next_o_id = ? WHERE d_w_id = ? AND d_id = ?", (o + 1, w, d))
    discount, last, credit = db.execute(
        "SELECT c_discount, c_last, c_credit FROM customer "
        "WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?", (w, d, c)).fetchone()
    db.execute("INSERT INTO orders VALUES (?, ?, ?, ?, ?, NULL, ?, ?)",
               (o, d, w, c, now, len(lines), int(all(line[1] == w for line in lines))))
    db.execute("INSERT INTO new_order VALUES (?, ?, ?)", (o, d, w))
    shown, total = [], 0
    for number, (i, supplier, quantity) in enumerate(lines, 1):
        item = db.execute("SELECT i_price, i_name, i_data FROM item WHERE i_id = ?",
                          (i,)).fetchone()
        if item is None:
            db.execute("ROLLBACK")
            return None
        price, name, item_data = item
        left, info, stock_data = db.execute(STOCK_OF_DISTRICT[d], (supplier, i)).fetchone()
        left += -quantity if left >= quantity + 10 else 91 - quantity
        db.execute("UPDATE stock SET s_quantity = ?, s_ytd = s_ytd + ?, "
                   "s_order_cnt = s_order_cnt + 1, s_remote_cnt = s_remote_cnt + ? "
                   "WHERE s_w_id = ? AND s_i_id = ?",
                   (left, quantity, int(supplier != w), supplier, i))
        db.execute("INSERT INTO order_line VALUES (?, ?, ?, ?, ?, ?, NULL, ?, ?, ?)",
                   (o, d, w, number, i, supplier, quantity, quantity * price, info))
        total += quantity * price
        shown.append((name, left, "ORIGINAL" in item_data and "ORIGINAL" in stock_data, price))
    db.execute("COMMIT")
    return o, last, credit, total * (1 - discount) * (1 + w_tax + d_tax), shown


def _customer_id(db: Any, w: int, d: int, customer: Customer) -> Any:
    """Of the customers with a last name, take the middle one by first name."""
    if isinstance(customer, int):
        return customer
    found = db.execute("SELECT c_id FROM customer WHERE c_w_id = ? AND c_d_id = ? AND c_last = ? "
                       "ORDER BY c_first", (w, d, customer)).fetchall()
    return found[(len(found) - 1) // 2][0]


def payment(db: Any, w: int, d: int, payer: tuple[int, int, Customer], amount: int,
            now: str) -> object:
    db.execute("BEGIN IMMEDIATE")
    warehouse = db.execute("SELECT w_name, w_street_1, w_street_2, w_city, w_state, w_zip "
                           "FROM warehouse WHERE w_id = ?", (w,)).fetchone()
    db.execute("UPDATE warehouse SET w_ytd = w_ytd + ? WHERE w_id = ?", (amount, w))
    district = db.execute("SELECT d_name, d_street_1, d_street_2, d_city, d_state, d_zip "
                          "FROM district WHERE d_w_id = ? AND d_id = ?", (w, d)).fetchone()
    db.execute("UPDATE district SET d_ytd = d_ytd + ? WHERE d_w_id = ? AND d_id = ?",
               (amount, w, d))
    key = c_w, c_d, c = (*payer[:2], _customer_id(db, *payer))
    customer = db.execute(
        "SELECT c_credit, c_first, c_middle, c_last, c_street_1, c_street_2, c_city, c_state, "
        "c_zip, c_phone, c_since, c_credit_lim, c_discount, c_balance FROM customer "
        "WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?", key).fetchone()
    db.execute("UPDATE customer SET c_balance = c_balance - ?, c_ytd_payment = c_ytd_payment + ?, "
               "c_payment_cnt = c_payment_cnt + 1 WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?",
               (amount, amount, *key))
    if customer[0] == "BC":
        data, = db.execute("SELECT c_data FROM customer "
                           "WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?", key).fetchone()
        db.execute("UPDATE customer SET c_data = ? WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?",
                   (f"{c} {c_d} {c_w} {d} {w} {amount}|{data}"[:500], *key))
    db.execute("INSERT INTO history VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
               (c, c_d, c_w, d, w, now, amount, f"{warehouse[0]}    {district[0]}"))
    db.execute("COMMIT")
    return warehouse, district, customer


def order_status(db: Any, w: int, d: int, customer: Customer) -> object:
    db.execute("BEGIN")
    key = w, d, _customer_id(db, w, d, customer)
    found = db.execute("SELECT c_balance, c_first, c_middle, c_last FROM customer "
                       "WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?", key).fetchone()
    order = db.execute("SELECT o_id, o_entry_d, o_carrier_id FROM orders WHERE o_w_id = ? "
                       "AND o_d_id = ? AND o_c_id = ? ORDER BY o_id DESC LIMIT 1", key).fetchone()
    lines = db.execute("SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d "
                       "FROM order_line WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id = ? "
                       "ORDER BY ol_number", (w, d, order[0])).fetchall()
    db.execute("COMMIT")
    return found, order, lines


def delivery(db: Any, w: int, carrier: int, now: str) -> object:
    db.execute("BEGIN IMMEDIATE")
    delivered = []
    for d in range(1, DISTRICTS + 1):
        oldest = db.execute("SELECT no_o_id FROM new_order WHERE no_w_id = ? AND no_d_id = ? "
                            "ORDER BY no_o_id LIMIT 1", (w, d)).fetchone()
        if oldest is None:
            continue
        key = w, d, oldest[0]
        db.execute("DELETE FROM new_order WHERE no_w_id = ? AND no_d_id = ? AND no_o_id = ?", key)
        c, = db.execute("SELECT o_c_id FROM orders WHERE o_w_id = ? AND o_d_id = ? AND o_id = ?",
                        key).fetchone()
        db.execute("UPDATE orders SET o_carrier_id = ? "
                   "WHERE o_w_id = ? AND o_d_id = ? AND o_id = ?", (carrier, *key))
        db.execute("UPDATE order_line SET ol_delivery_d = ? "
                   "WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id = ?", (now, *key))
        total, = db.execute("SELECT sum(ol_amount) FROM order_line "
                            "WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id = ?", key).fetchone()
        db.execute("UPDATE customer SET c_balance = c_balance + ?, "
                   "c_delivery_cnt = c_delivery_cnt + 1 "
                   "WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?", (total, w, d, c))
        delivered.append(key)
    db.execute("COMMIT")
    return delivered


def stock_level(db: Any, w: int, d: int, threshold: int) -> object:
    db.execute("BEGIN")
    o, = db.execute("SELECT d_next_o_id FROM district WHERE d_w_id = ? AND d_id = ?",
                    (w, d)).fetchone()
    low, = db.execute("SELECT count(DISTINCT s_i_id) FROM order_line, stock "
                      "WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id < ? AND ol_o_id >= ? "
                      "AND s_w_id = ? AND s_i_id = ol_i_id AND s_quantity < ?",
                      (w, d, o, o - 20, w, threshold)).fetchone()
    db.execute("COMMIT")
    return low


class Terminal:
    """Generates the inputs of clauses 2.4.1 to 2.8.1."""

    def __init__(self, size: Size, seed: int) -> None:
        self.size, self.r = size, Random(seed)

    def _remote(self, home: int, percent: int) -> int:
        """Another warehouse in so many cases of a hundred, if there is one."""
        others = [w for w in range(1, self.size.warehouses + 1) if w != home]
        return self.r.choice(others) if others and self.r.randint(1, 100) <= percent else home

    def _customer_id(self) -> int:
        return self.r.nonuniform(1023, 259, 1, self.size.customers)

    def _customer(self) -> Customer:
        if self.r.randint(1, 100) > 60:
            return self._customer_id()
        # The constant differs from that of the load by 66, as clause 2.1.6.1 allows.
        return last_name(self.r.nonuniform(255, 223, 0, self.size.names - 1))

    def _lines(self, w: int) -> list[Line]:
        r = self.r
        items = [r.nonuniform(8191, 7911, 1, self.size.items) for _ in range(r.randint(5, 15))]
        if r.randint(1, 100) == 1:
            items[-1] = self.size.items + 1  # an unused number, which rolls the order back
        return [(item, self._remote(w, 1), r.randint(1, 10)) for item in items]

    def _arguments(self, transaction: object, now: str) -> Row:
        r = self.r
        w, d = r.randint(1, self.size.warehouses), r.randint(1, DISTRICTS)
        if transaction is new_order:
            return w, d, self._customer_id(), self._lines(w), now
        if transaction is payment:
            c_w = self._remote(w, 15)
            payer = c_w, d if c_w == w else r.randint(1, DISTRICTS), self._customer()
            return w, d, payer, r.randint(100, 500_000), now
        if transaction is order_status:
            return w, d, self._customer()
        return (w, r.randint(1, 10), now) if transaction is delivery else (w, d, r.randint(10, 20))

    def requests(self, count: int) -> list[Request]:
        """Draw from shuffled decks with the minimum mix of clause 5.2.3."""
        deck = [transaction for transaction, share in MIX.items() for _ in range(share)]
        drawn = [each for _ in range(0, count, len(deck))
                 for each in self.r.sample(deck, len(deck))]
        start = datetime.fromisoformat(LOAD_DATE)
        return [(each, self._arguments(each, str(start + timedelta(seconds=second))))
                for second, each in enumerate(drawn[:count], 1)]


MIX: dict[Callable[..., object], int] = {
    new_order: 45, payment: 43, order_status: 4, delivery: 4, stock_level: 4}
