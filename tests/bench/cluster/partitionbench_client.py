# SPDX-License-Identifier: Apache-2.0
"""partitionbench_client.py URL JOB -- a client of the rows `readers`, `single` and `groups`.

It prints a line when it is ready.  For each line of input it repeats its job for that many seconds,
at least once, and prints how often per second.
"""

import random
import sys
import time
from typing import Callable

import kiln

ACCOUNTS = 1000
BATCH_RECORDS = 1000


def main() -> None:
    client = kiln.connect(sys.argv[1], timeout=300)

    def account() -> int:
        return random.randint(1, ACCOUNTS)

    batch = kiln.Batch()
    for number in range(BATCH_RECORDS):
        batch.add("plain", {"n": number, "s": "some text"})
    jobs: dict[str, Callable[[], object]] = {
        "sum": lambda: list(client.sql("SELECT sum(n) FROM accounts")),
        "loaded": lambda: list(client.sql("SELECT sum(n) FROM loaded")),
        "transfers": lambda: client.sql(
            "UPDATE accounts SET n = n + 7 * (id = ?1) - 7 * (id = ?2) WHERE id IN (?1, ?2)",
            [account(), account()]),
        "puts": lambda: client.key_put("keys", b"%d" % account(), b"value"),
        "key": lambda: client.get("accounts", account()),
        "row": lambda: list(client.sql("SELECT n FROM accounts WHERE id = ?", [account()])),
        "add": lambda: client.transact(batch),
        "query": lambda: list(client.query("accounts", select=["n", "count(*)"], group=["n"])),
        "select": lambda: list(client.sql("SELECT n, count(*) FROM accounts GROUP BY n")),
    }
    job = jobs[sys.argv[2]]
    job()
    print(flush=True)
    for line in sys.stdin:
        count, begin = 0, time.monotonic()
        while count == 0 or time.monotonic() < begin + float(line):
            job()
            count += 1
        print(count / (time.monotonic() - begin), flush=True)


if __name__ == "__main__":
    main()
