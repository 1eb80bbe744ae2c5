# SPDX-License-Identifier: Apache-2.0
"""load_files runs the loader of the command, on every kind of database."""
import asyncio
import os
import pathlib
import signal

import kiln
import kiln.aio
from nodes import OneNode

ROWS = 30000  # several chunks, so the progress is reported before the end


class LoadFiles(OneNode):
    def targets(self):
        directory = self.enterContext(kiln.connect("shop.db"))
        directory.create()
        yield "database", self.db
        yield "directory", directory
        replicas = self.enterContext(kiln.connect(f"kiln://{self.address}/whole", timeout=120))
        replicas.create()
        self.addCleanup(replicas.drop)
        yield "replicas", replicas
        yield "partitions", self.database(f"kiln://{self.address}/parts", 2)

    def test_options_and_rejects(self):
        pathlib.Path("a.csv").write_text("n;day\n1;01/02/2025\n2;x;y\n3;02/02/2025\n")
        for name, target in self.targets():
            seen = []
            loaded = target.load_files("t", pathlib.Path("a.csv"), rejects=f"{name}.csv",
                                       date_format="dmy", source_columns=True, replace=False,
                                       max_rejects=1, skip=None, progress=seen.append)
            self.assertEqual(loaded[:2], (2, 1), name)
            self.assertIn(f"correct them in {name}.csv", loaded.notes[-1])
            self.assertEqual(seen[-1], (True, 38, 38, 2))
            rows = target.sql("SELECT n, source_line FROM t ORDER BY n")
            self.assertEqual([tuple(row) for row in rows], [(1, 2), (3, 4)])
            with self.assertRaisesRegex(kiln.InvalidError, "a.csv: 0 records .* line 3"):
                target.load_files("u", ["a.csv"])

    def test_bad_options(self):
        for options, message in [({"colour": 1}, "no option colour"), ({"skip": True}, "needs"),
                                 ({"restart": "no"}, "no value"), ({"quote": "x"}, "--quote")]:
            with self.assertRaisesRegex(kiln.InvalidError, message):
                self.db.load_files("t", "a.csv", **options)
        with self.assertRaisesRegex(kiln.InvalidError, "needs a path"):
            self.db.load_files("t", [])

    def test_interrupted_load_continues(self):
        def interrupt(progress):
            if progress.records > 5000:
                os.kill(os.getpid(), signal.SIGINT)

        pathlib.Path("big.csv").write_text("n,a\n" + "".join(f"{n},x\n" for n in range(ROWS)))
        self.addCleanup(signal.signal, signal.SIGINT,
                        signal.signal(signal.SIGINT, signal.default_int_handler))
        for name, target in self.targets():
            with self.assertRaises(KeyboardInterrupt):
                target.load_files("t", "big.csv", batch=2000, progress=interrupt)
            self.assertTrue(0 < target.load_files("t", "big.csv", batch=2000).records < ROWS, name)
            rows = target.sql("SELECT count(*), count(DISTINCT n) FROM t")
            self.assertEqual([tuple(row) for row in rows], [(ROWS, ROWS)])

    def test_asyncio(self):
        async def load():
            async with kiln.aio.connect(self.db) as client:
                return await client.load_files("t", "a.jsonl")

        pathlib.Path("a.jsonl").write_text('{"n": 1}\n')
        self.assertEqual(asyncio.run(load()).records, 1)
