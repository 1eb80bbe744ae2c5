# SPDX-License-Identifier: Apache-2.0
"""Concurrent transactions on keys, awaited commits and cloned readers."""
import asyncio
import os
from concurrent.futures import ThreadPoolExecutor

import kiln
from support import Case


def increment(txn):
    counters = txn.collection("c")
    count = int(counters.get(b"n", b"0")) + 1
    counters[b"n"] = b"%d" % count
    return count


def count_of(db):
    with db.read() as txn:
        return int(txn.collection("c").get(b"n", b"0"))


class Concurrent(Case):
    def setUp(self):
        super().setUp()
        self.filled(self.db, 1)

    def test_threads_that_contend_lose_no_update(self):
        with ThreadPoolExecutor(8) as pool:
            counts = list(pool.map(lambda _: self.db.write_concurrent(increment), range(400)))
        self.assertEqual(sorted(counts), list(range(1, 401)))

    def test_the_fourth_call_has_the_writer_lock(self):
        calls = []

        def always_loses(txn):
            calls.append(increment(txn))
            try:
                with self.db.write(timeout=0) as other:
                    increment(other)
            except kiln.TimedOutError:
                return "locked"
            return "free"

        self.assertEqual(self.db.write_concurrent(always_loses), "locked")
        self.assertEqual((calls, count_of(self.db)), ([1, 2, 3, 4], 4))

    def test_an_exception_aborts_and_is_not_repeated(self):
        calls = []

        def fails(txn):
            calls.append(increment(txn))
            raise kiln.ConflictError("the program's own")

        self.assertRaisesRegex(kiln.ConflictError, "own", self.db.write_concurrent, fails)
        self.assertEqual((calls, count_of(self.db)), ([1], 0))

    def test_the_function_may_end_the_transaction(self):
        self.db.write_concurrent(lambda txn: (increment(txn), txn.abort()))
        receipt = self.db.write_concurrent(lambda txn: (increment(txn), txn.commit_async())[1])
        self.assertTrue(receipt.wait())
        self.assertEqual(count_of(self.db), 1)

    def test_records_and_sql_are_refused_by_name(self):
        self.db.sql("CREATE TABLE t(n)")
        for work in (lambda txn: txn.container("t").add({"n": 1}),
                     lambda txn: txn.sql("INSERT INTO t VALUES (1)"),
                     lambda txn: txn.collection("new", create=True)):
            with self.assertRaisesRegex(kiln.UnsupportedError, "KILN_CONCURRENT"):
                self.db.write_concurrent(work)

    def test_a_commit_inside_the_own_writer_is_no_deadlock(self):
        with self.db.write(), self.assertRaisesRegex(kiln.StateError, "deadlock"):
            self.db.write_concurrent(increment)
        for commit in kiln.Transaction.commit, kiln.Transaction.commit_async:
            with self.db.write(), self.assertRaisesRegex(kiln.StateError, "deadlock"):
                self.db.write_concurrent(lambda txn, end=commit: (increment(txn), end(txn)))

    def test_a_function_that_only_reads_runs_inside_the_own_writer(self):
        self.db.write_concurrent(increment)
        with self.db.write() as writer:
            increment(writer)
            self.assertEqual(self.db.write_concurrent(lambda txn: txn.collection("c")[b"n"]), b"1")

    def test_a_conflict_of_the_functions_own_commit_is_repeated(self):
        calls = []

        def loses_once(txn):
            calls.append(increment(txn))
            if len(calls) == 1:
                self.db.write_concurrent(increment)
            return txn.commit_async()

        self.assertTrue(self.db.write_concurrent(loses_once).wait())
        self.assertEqual((calls, count_of(self.db)), ([1, 2], 2))

    def test_a_function_that_has_committed_is_not_repeated(self):
        def fails_afterwards(txn):
            increment(txn)
            txn.commit()
            raise kiln.ConflictError("the program's own")

        self.assertRaisesRegex(kiln.ConflictError, "own", self.db.write_concurrent,
                               fails_afterwards)
        self.assertEqual(count_of(self.db), 1)

    def test_a_close_cancels_a_commit_that_waits_for_another_process(self):
        other = self.enterContext(kiln.open("shared", shared=True))
        self.filled(other, 1)
        db = kiln.open("shared", shared=True)
        with ThreadPoolExecutor(2) as pool, other.write():
            commits = pool.submit(db.write_concurrent, increment, timeout=60)
            self.assertRaises(TimeoutError, commits.result, 0.3)
            pool.submit(db.close).result(20)
            self.assertRaises((kiln.CanceledError, kiln.StateError), commits.result)


class Awaited(Case):
    def setUp(self):
        super().setUp()
        self.db = self.enterContext(kiln.open("db"))
        self.filled(self.db, 100)

    def commit(self):
        with self.db.write() as txn:
            increment(txn)
            return txn.commit_async()

    def test_receipts_outlive_the_database(self):
        receipts = [self.commit() for _ in range(50)]
        self.assertTrue(receipts[20].wait())
        self.assertGreater(count_of(self.db), 20)
        self.db.close()
        self.assertTrue(all(receipt.wait(0) for receipt in receipts))
        with kiln.open("db") as db:
            self.assertEqual(count_of(db), 50)

    def test_tasks_await_their_commits_and_leave_no_descriptor(self):
        async def task(number):
            await self.commit()
            self.assertGreaterEqual(count_of(self.db), number)

        async def main():
            tasks = [asyncio.create_task(task(number)) for number in range(1, 501)]
            await asyncio.sleep(0)
            tasks.pop().cancel()
            await asyncio.gather(*tasks)
            await self.commit()

        def sockets():
            links = (os.path.realpath(entry) for entry in os.scandir("/proc/self/fd"))
            return sum("socket:" in link for link in links)

        before = sockets()
        asyncio.run(main())
        self.assertEqual(count_of(self.db), 501)
        self.assertLessEqual(sockets(), before + 1)  # the library closes its end later

    def test_threads_read_clones_of_a_reader_that_has_ended(self):
        def scan(clone):
            with clone:
                return clone.id, len(list(clone.collection("c").items()))

        with self.db.read() as txn:
            seen, clones = txn.id, [txn.clone() for _ in range(4)]
        self.commit().wait()
        with ThreadPoolExecutor(4) as pool:
            self.assertEqual(list(pool.map(scan, clones)), [(seen, 100)] * 4)
        self.assertRaises(kiln.StateError, txn.clone)
        with self.db.write() as writer:
            self.assertRaisesRegex(kiln.StateError, "only a read", writer.clone)
        self.assertRaises(kiln.StateError, self.db.write_concurrent, kiln.Transaction.clone)
