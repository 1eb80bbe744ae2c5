# SPDX-License-Identifier: Apache-2.0
"""Database.sql() and Transaction.sql()."""
import os
import pickle
import signal
import subprocess
import sys
import threading
from datetime import datetime, timezone

import kiln
from support import Case

COUNTING = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "


class Sql(Case):
    def setUp(self) -> None:
        super().setUp()
        self.db.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT);"
                    f"{COUNTING} INSERT INTO t SELECT i, 'v' || i FROM n LIMIT 3000")

    def count(self) -> int:
        return int(next(self.db.sql("SELECT count(*) FROM t"))[0])

    def test_values_and_names(self) -> None:
        values = (None, -2**63, 1.5, "é\0'; --", b"\0\xff", "", b"")
        self.assertEqual(list(self.db.sql("SELECT ?, ?, ?, ?, ?, ?, ?", values)), [values])
        row = next(self.db.sql("SELECT :a + :a AS count, @b AS 'a b', :t AS t",
                               {"a": 2, "b": True, "t": datetime(2024, 3, 1, tzinfo=timezone.utc)}))
        self.assertEqual((row.count, row["a b"], row.t), (4, 1, "2024-03-01 00:00:00"))
        self.assertEqual(pickle.loads(pickle.dumps(row))._fields, ("count", "a b", "t"))
        self.assertEqual(self.db.sql("SELECT * FROM t WHERE 0").columns, ["id", "v"])

    def test_bad_input_changes_nothing(self) -> None:
        for text, parameters, error in (
                ("SELECT ?", (), kiln.InvalidError), ("SELECT :a", {"b": 1}, kiln.InvalidError),
                ("SELECT ?", "a", TypeError), ("SELECT ?", [[1]], TypeError),
                ("SELECT ?", [2**63], OverflowError), ("", (), kiln.InvalidError),
                ("DELETE FROM t\0 WHERE 0", (), kiln.InvalidError), ("BEGIN", (), kiln.StateError),
                ("DELETE FROM t; SELECT ?", [1], kiln.InvalidError),
                ("DELETE FROM t WHERE id > 1; INSERT INTO t(id) VALUES (1)", (), kiln.ExistsError)):
            with self.subTest(text), self.assertRaises(error):
                self.db.sql(text, parameters)
        self.assertEqual(self.count(), 3000)

    def test_a_condition_with_nothing_to_do_needs_no_writer(self) -> None:
        start = "CREATE TABLE IF NOT EXISTS t(a); CREATE INDEX IF NOT EXISTS by_v ON t(v)"
        self.db.sql(start)
        with self.db.write():
            self.db.sql(f"-- start\n{start}; DROP VIEW IF EXISTS missing")
        self.db.sql(f"{start}; DROP INDEX IF EXISTS by_v; DELETE FROM t WHERE id > 1")
        self.assertEqual(self.count(), 1)
        self.db.sql("CREATE TABLE IF NOT EXISTS u AS SELECT :n AS n", {"n": 7})
        self.assertEqual(list(self.db.sql("SELECT n FROM u")), [(7,)])

    def test_it_shares_a_transaction(self) -> None:
        with self.db.write() as txn:
            txn.container("t").add({"id": 5000, "v": "added"})
            result = txn.sql("INSERT INTO t(v) VALUES (?)", ["inserted"])
            self.assertEqual((result.changes, result.last_id), (1, 5001))
            with self.assertRaises(kiln.ExistsError):
                txn.sql("DELETE FROM t WHERE id > 1; INSERT INTO t(id) VALUES (1)")
            with self.assertRaises(ZeroDivisionError), txn.savepoint():
                txn.sql("DROP TABLE t")
                raise ZeroDivisionError
            self.assertEqual(len(txn.container("t")), 3002)
            self.assertEqual(self.count(), 3000)
        self.assertEqual(self.count(), 3002)
        with self.db.read() as txn, self.assertRaises(kiln.ReadOnlyError):
            txn.sql("DELETE FROM t")

    def test_batches_come_from_one_snapshot(self) -> None:
        rows, endless = self.db.sql("SELECT id FROM t"), self.db.sql(COUNTING + "SELECT i FROM n")
        self.db.sql("DELETE FROM t")
        self.assertEqual([row.id for row in rows], list(range(1, 3001)))
        self.assertEqual(next(endless), (1,))
        del endless
        self.assertEqual(self.db.stat()["readers"], 0)

    def test_rows_end_with_their_transaction(self) -> None:
        for end in (kiln.Transaction.abort, kiln.Transaction.renew, lambda _: self.db.close()):
            txn = self.db.read()
            rows = txn.sql("SELECT * FROM t")
            end(txn)
            with self.assertRaises(kiln.StateError):
                list(rows)

    def test_a_signal_or_a_close_cancels(self) -> None:
        before = signal.signal(signal.SIGALRM, signal.default_int_handler)
        self.addCleanup(signal.signal, signal.SIGALRM, before)
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            self.db.sql(f"DELETE FROM t; {COUNTING} SELECT count(*) FROM n")
        self.assertEqual(self.count(), 3000)
        closer = threading.Timer(0.05, self.db.close)
        closer.start()
        with self.assertRaises((kiln.CanceledError, kiln.StateError)):
            self.db.sql(COUNTING + "SELECT count(*) FROM n")
        closer.join()

    def test_without_replication_it_uses_the_same_engine(self) -> None:
        library = os.environ["KILN_LIBRARY"].replace("libkiln-cluster", "libkiln")
        subprocess.run([sys.executable, "-c", """if True:
            import kiln
            assert list(kiln.open().sql('CREATE TABLE t(a INT); SELECT count(*) FROM t')) == [(0,)]
            assert 'libkiln-cluster' not in open('/proc/self/maps').read()"""],
                       check=True, env=os.environ | {"KILN_LIBRARY": library})


class Conversions(Case):
    def test_parameter_names_and_result_names_survive(self):
        self.db.sql("CREATE TABLE p(tags TEXT ARRAY); INSERT INTO p VALUES ('[\"a\"]')")
        rows = self.db.sql("SELECT tags = $a::b FROM p", ['[ "a" ]'])
        self.assertEqual((rows.columns, list(rows)), (["tags = $a::b"], [(1,)]))
        rows = self.db.sql("DELETE FROM p RETURNING tags <> 'b'")
        self.assertEqual((rows.columns, list(rows)), (["tags <> 'b'"], [(1,)]))
