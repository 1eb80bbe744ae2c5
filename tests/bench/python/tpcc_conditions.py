# SPDX-License-Identifier: Apache-2.0
"""TPC-C's twelve consistency conditions (clause 3.3.2).

They are evaluated in Python on plain scans, so that they do not rely on the engine's planner.
"""
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from typing import Any

from tpcc_data import Row, Size


def _sums(rows: Iterable[Row]) -> Counter[Row]:
    """Add up the last column of the rows, by their other columns."""
    sums: Counter[Row] = Counter()
    for row in rows:
        sums[row[:-1]] += row[-1]
    return sums


def _conditions(db: Any, size: Size) -> Iterator[bool]:
    def scan(columns: str, table: str) -> Any:
        return db.execute(f"SELECT {columns} FROM {table}")

    warehouse_ytd = _sums(scan("w_id, w_ytd", "warehouse"))
    next_order = _sums(scan("d_w_id, d_id, d_next_o_id", "district"))
    orders = {row[:3]: row[3:] for row in scan(
        "o_w_id, o_d_id, o_id, o_c_id, o_carrier_id IS NULL, o_ol_cnt", "orders")}
    new_orders = scan("no_w_id, no_d_id, no_o_id", "new_order").fetchall()
    lines = scan("ol_w_id, ol_d_id, ol_o_id, ol_delivery_d IS NULL, ol_amount",
                 "order_line").fetchall()
    ids, new_ids = defaultdict(list), defaultdict(list)
    for key in orders:
        ids[key[:2]].append(key[2])
    for key in new_orders:
        new_ids[key[:2]].append(key[2])
    delivered = _sums((*line[:2], orders[line[:3]][0], line[4])
                      for line in lines if not line[3] and line[:3] in orders)
    paid = _sums(scan("h_c_w_id, h_c_d_id, h_c_id, h_amount", "history"))
    customers = {row[:3]: row[3:] for row in scan(
        "c_w_id, c_d_id, c_id, c_balance, c_ytd_payment", "customer")}
    deliveries = _sums(scan("c_w_id, c_d_id, c_delivery_cnt", "customer"))

    yield warehouse_ytd == _sums(scan("d_w_id, d_ytd", "district"))
    yield all(o - 1 == max(ids[d]) == max(new_ids[d], default=o - 1) for d, o in next_order.items())
    yield all(max(each) - min(each) + 1 == len(each) for each in new_ids.values() if each)
    yield (_sums((*key[:2], order[2]) for key, order in orders.items())
           == Counter(line[:2] for line in lines))
    yield sorted(new_orders) == sorted(key for key, order in orders.items() if order[1])
    yield Counter(line[:3] for line in lines) == {key: order[2] for key, order in orders.items()}
    yield all(line[:3] in orders and line[3] == orders[line[:3]][1] for line in lines)
    yield warehouse_ytd == _sums(scan("h_w_id, h_amount", "history"))
    yield (_sums(scan("d_w_id, d_id, d_ytd", "district"))
           == _sums(scan("h_w_id, h_d_id, h_amount", "history")))
    yield all(balance == delivered[c] - paid[c] for c, (balance, _) in customers.items())
    # The specification states this one for the first state.  Each delivery adds one to it.
    yield all(len(ids[d]) - len(new_ids[d]) == size.delivered + deliveries[d] for d in next_order)
    yield all(balance + ytd == delivered[c] for c, (balance, ytd) in customers.items())


def violated(db: Any, size: Size) -> list[int]:
    """The numbers of the conditions that do not hold."""
    return [number for number, holds in enumerate(_conditions(db, size), 1) if not holds]
