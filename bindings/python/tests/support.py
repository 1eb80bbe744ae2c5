# SPDX-License-Identifier: Apache-2.0
"""What the tests share."""
import contextlib
import os
import random
import tempfile
import unittest

import kiln

SEED = int(os.environ.get("KILN_TEST_SEED") or random.randrange(1 << 32))
print(f"KILN_TEST_SEED={SEED}")


class Case(unittest.TestCase):
    """Each test has a directory of its own to work in, and a database in memory."""

    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        self.random = random.Random(SEED)
        self.db = self.enterContext(kiln.open())

    def filled(self, db, count):
        pairs = {b"%06d" % i: b"v%d" % i for i in range(count)}
        with db.write() as txn:
            txn.collection("c", create=True).put_many(pairs)
        return pairs
