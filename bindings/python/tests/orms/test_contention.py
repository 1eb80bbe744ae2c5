# SPDX-License-Identifier: Apache-2.0
"""Programs that never repeat a transaction have no failed request, and run each job once."""
import subprocess
import sys
from pathlib import Path

from nodes import OneNode


class Contention(OneNode):
    def contend(self, partitions):
        for orm in "django", "sqlalchemy":
            url = f"kiln://{self.address}/{orm}?transactions=concurrent"
            self.database(url, partitions)
            done = subprocess.run([sys.executable, Path(__file__).with_name("contention.py"), orm,
                                   url], capture_output=True, text=True, timeout=280)
            with self.subTest(orm):
                self.assertEqual((done.stdout, done.returncode), ("{}\n", 0), done.stderr)

    def test_in_the_concurrent_mode(self):
        self.contend(0)

    def test_on_partitions(self):
        self.contend(2)
