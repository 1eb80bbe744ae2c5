#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# A small TPC-C gives the outputs of sqlite3 and stays consistent, with one process and with four.
# Each consistency condition detects a fault.  No figure is checked.
set -eu
here=$KILN_SRC/tests/bench/python
[ -z "${KILN_SANITIZE:-}" ] ||
    { echo "a plain interpreter cannot load a sanitized library"; exit 77; }
python3 -B "$here/tpcc.py" --scale 0.01 --transactions 400 --rounds 1

PYTHONPATH=$here python3 -B - <<'END'
import sqlite3
from tpcc_conditions import violated
from tpcc_data import Size, load

db, size = sqlite3.connect(":memory:"), Size(1, 100, 30)
load([db], size)
assert violated(db, size) == []
for number, fault in enumerate([
        "UPDATE district SET d_ytd = d_ytd + 1 WHERE d_id = 1",
        "UPDATE district SET d_next_o_id = d_next_o_id + 1",
        "DELETE FROM new_order WHERE no_o_id = 25",
        "DELETE FROM order_line WHERE rowid = 1",
        "UPDATE orders SET o_carrier_id = 1 WHERE o_id = 30",
        "UPDATE orders SET o_ol_cnt = o_ol_cnt + 3 - 2 * o_id WHERE o_id <= 2",
        "UPDATE order_line SET ol_delivery_d = NULL WHERE rowid = 1",
        "DELETE FROM history WHERE rowid = 1",
        "UPDATE history SET h_d_id = 2 WHERE rowid = 1",
        "UPDATE history SET h_c_id = 2 WHERE rowid = 1",
        "UPDATE customer SET c_delivery_cnt = 1 WHERE rowid = 1",
        "UPDATE customer SET c_ytd_payment = 0 WHERE rowid = 1"], 1):
    db.execute(fault)
    assert number in violated(db, size), fault
    db.rollback()
END
