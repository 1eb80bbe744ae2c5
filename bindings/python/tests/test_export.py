# SPDX-License-Identifier: Apache-2.0
"""Results as Arrow streams, read through ctypes.  tests/arrow uses the real libraries."""
import ctypes as ct
import sys
from unittest import mock

import kiln
from kiln import dbapi
from support import Case

CALL = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_void_p)
RELEASE = ct.CFUNCTYPE(None, ct.c_void_p)
NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 70000) "


class Array(ct.Structure):
    _fields_ = [*((name, ct.c_int64) for name in ("length", "nulls", "offset", "buffer_count",
                                                  "child_count")),
                ("buffers", ct.POINTER(ct.POINTER(ct.c_int64))),
                ("children", ct.POINTER(ct.c_void_p)),
                ("dictionary", ct.c_void_p), ("release", RELEASE), ("private", ct.c_void_p)]


def integers(source):
    """The values of the first column."""
    capsule, array, values = source.__arrow_c_stream__(), Array(), []
    stream = ct.PYFUNCTYPE(ct.c_void_p, ct.py_object, ct.c_char_p)(
        ("PyCapsule_GetPointer", ct.pythonapi))(capsule, b"arrow_array_stream")
    get_next = ct.cast(stream, ct.POINTER(CALL))[1]
    while get_next(stream, ct.addressof(array)) == 0 and array.release:
        values += Array.from_address(array.children[0]).buffers[1][:array.length]
        array.release(ct.addressof(array))
    return values


class Streams(Case):
    def test_each_result_can_be_read_twice_and_after_the_close(self):
        db, connection = kiln.open("own"), dbapi.connect(":memory:")
        with db.write() as txn:
            container = txn.container("t", create=True)
            container.add_many([{"i": 2}, {"i": 3}])
            self.assertEqual(integers(container), [2, 3])
        with kiln.connect(db) as client:
            results = [run(NUMBERS + "SELECT i FROM n")
                       for run in (db.sql, connection.execute, client.sql)]
            for result in results:
                next(result)
                self.assertEqual(integers(result), [*range(2, 70001)])
            self.assertEqual(integers(client.query("t")), [2, 3])
        connection.close()
        db.close()
        self.assertEqual([len(integers(result)) for result in results], [69999] * 3)
        self.assertEqual(integers(container), [2, 3])

    def test_a_second_request_after_a_refusal_fails_too(self):
        rows = self.db.sql(NUMBERS + "SELECT iif(i = 5000, CAST(x'ff' AS TEXT), 'x') AS odd FROM n")
        self.assertRaisesRegex(kiln.ConstraintError, '"odd".*not UTF-8', integers, rows)
        self.assertRaisesRegex(kiln.StateError, '"odd".*not UTF-8', integers, rows)

    def test_a_container_is_read_again_after_a_write(self):
        with self.db.write() as txn:
            container = txn.container("t", create=True)
            for count in range(1, 3):
                container.add({"i": count})
                self.assertEqual(integers(container), [*range(1, count + 1)])

    def test_a_missing_library_is_named_and_consumes_no_row(self):
        rows = self.db.sql("SELECT 1")
        with mock.patch.dict(sys.modules, pyarrow=None, polars=None, pandas=None):
            for method, name in ((rows.to_arrow_table, "pyarrow"), (rows.pl, "polars"),
                                 (rows.df, "pandas")):
                self.assertRaisesRegex(ModuleNotFoundError, f"needs the package {name}", method)
        self.assertEqual(list(rows), [(1,)])
