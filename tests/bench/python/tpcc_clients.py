# SPDX-License-Identifier: Apache-2.0
"""The processes that run TPC-C's requests on any DB-API database, and the check of the result."""
import contextlib
import statistics
import threading
import time
import zlib
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from typing import Any, NamedTuple

from engines import FORK
from tpcc_conditions import violated
from tpcc_data import DISTRICTS, Size
from tpcc_transactions import Request

WAIT_SECONDS = 300  # for the writer lock, and for the other processes

Connect = Callable[[], Any]  # returns a connection in autocommit mode
# Runs a request on a cursor, and returns its output.  None means that it has not committed.
Perform = Callable[[Any, Request], object]


class Work(NamedTuple):
    """What one process has done, or all of them."""
    start: float
    end: float
    cpu_seconds: float
    count: int               # of requests
    seconds: Counter[str]    # by transaction
    committed: Counter[str]  # by transaction
    checksum: int            # of the transactions' outputs


def perform_once(cursor: Any, request: Request) -> object:
    return request[0](cursor, *request[1])


class Clients:
    """Processes with a connection each.  Each takes the next request until none is left."""
    _running: "Clients"  # the processes inherit it

    def __init__(self, connect: Connect, requests: list[Request], processes: int,
                 perform: Perform = perform_once) -> None:
        self._connect, self._requests, self._perform = connect, requests, perform
        self._processes = processes
        self._taken, self._end = FORK.Value("q", 0), FORK.Value("q", len(requests), lock=False)
        self._warm = FORK.Value("q", 0)  # processes that have finished a request
        self._started = FORK.Barrier(processes + 1, timeout=WAIT_SECONDS)
        self._ended = FORK.Barrier(processes, timeout=WAIT_SECONDS)

    def _take(self) -> Request | None:
        with self._taken.get_lock():
            index = self._taken.value
            if index >= self._end.value:
                return None
            self._taken.value = index + 1
        return self._requests[index]

    def _serve(self, cursor: Any) -> Work:
        outputs = []
        seconds: Any = Counter()
        self._started.wait()
        start, cpu_start = time.monotonic(), time.process_time()
        while request := self._take():
            name, since = request[0].__name__, time.monotonic()
            outputs.append((name, self._perform(cursor, request)))
            seconds[name] += time.monotonic() - since
            if len(outputs) == 1:
                with self._warm.get_lock():
                    self._warm.value += 1
        end = time.monotonic()
        self._ended.wait()  # a process may be doing work for the others
        return Work(start, end, time.process_time() - cpu_start, len(outputs), seconds,
                    Counter(name for name, output in outputs if output is not None),
                    zlib.crc32(repr(outputs).encode()))

    @staticmethod
    def _process() -> Work | None:
        """Returns None if another process has failed."""
        self = Clients._running
        try:
            with contextlib.closing(self._connect()) as db:
                return self._serve(db.cursor())
        except threading.BrokenBarrierError:
            return None
        except BaseException:
            self._end.value = 0
            self._started.abort()
            self._ended.abort()
            raise

    def await_requests(self, count: int) -> None:
        """Wait until the processes have taken so many further requests, or have stopped."""
        wanted = self._taken.value + count
        while self._taken.value < min(wanted, self._end.value):
            time.sleep(0.01)

    def await_warm(self) -> None:
        """Wait until each process has finished a request, or all have stopped."""
        while self._warm.value < self._processes and self._taken.value < self._end.value:
            time.sleep(0.01)

    def rate(self, seconds: float) -> float:
        """Requests a second from now on.  Clients often commit in step, so the count rises in
        stairs.  The slope of a line through many samples does not depend on where those fall."""
        def sample() -> tuple[float, int]:
            return time.monotonic(), self._taken.get_obj().value  # without a wait for its lock

        samples = [sample()]
        while samples[-1][0] < samples[0][0] + seconds:
            time.sleep(seconds / 100)
            samples.append(sample())
        if self._taken.value == len(self._requests):
            raise SystemExit("the clients have run out of requests")
        return abs(statistics.linear_regression(*zip(*samples)).slope)

    def run(self, meanwhile: Callable[[], object] | None = None) -> Work:
        """Run all requests, or as many as there is time for while `meanwhile` runs."""
        Clients._running = self
        with ProcessPoolExecutor(self._processes, FORK) as pool:
            futures = [pool.submit(Clients._process) for _ in range(self._processes)]
            with contextlib.suppress(threading.BrokenBarrierError):
                self._started.wait()
                if meanwhile:
                    try:
                        meanwhile()
                    finally:
                        self._end.value = 0
            parts = [part for future in futures if (part := future.result())]
        if len(parts) < self._processes:
            raise TimeoutError(f"a client has waited {WAIT_SECONDS} s for the others")
        return Work(min(part.start for part in parts), max(part.end for part in parts),
                    sum(part.cpu_seconds for part in parts), sum(part.count for part in parts),
                    sum((part.seconds for part in parts), Counter()),
                    sum((part.committed for part in parts), Counter()), parts[0].checksum)


def check(name: str, connect: Connect, size: Size, committed: Counter[str]) -> None:
    """Exit unless the conditions hold, and each committed order and payment is stored once."""
    with contextlib.closing(connect()) as db:
        if numbers := violated(db, size):
            raise SystemExit(f"{name} violates the consistency conditions {numbers}")
        for table, transaction in ("orders", "new_order"), ("history", "payment"):
            count, = db.execute(f"SELECT count(*) FROM {table}").fetchone()
            expected = size.warehouses * DISTRICTS * size.customers + committed[transaction]
            if count != expected:
                raise SystemExit(f"{name} has {count} rows in {table}, not {expected}")
