# SPDX-License-Identifier: Apache-2.0
"""The client for asyncio.  Its methods take the arguments of kiln.Client's.

    async with kiln.aio.connect("shop.db") as shop:
        await shop.add("orders", {"item": "tea"})
        async for row in await shop.sql("SELECT item FROM orders"):
            print(row.item)

Each client runs its calls on up to 16 threads of its own, and further calls wait in order.
Canceling a call that waits removes it.  Canceling one that runs interrupts it in the background, so
a write may still commit; it commits completely or not at all.
"""
import asyncio
import contextlib
import ctypes as ct
import functools
import threading
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from . import _client, _sql, _watch
from ._client_handles import Handle, canceled_by
from ._commit_wait import has_changed, timed_out, watch
from ._database import Database
from ._handles import DbHandle
from ._library import StateError, milliseconds

__all__ = ["Client", "Loader", "Results", "Rows", "Watcher", "connect", "wait_for_commit"]

_P = ParamSpec("_P")
_T = TypeVar("_T")
_WatchKey = tuple[asyncio.AbstractEventLoop, DbHandle, int]
_R = TypeVar("_R", bound="_Resource")

_THREADS_MAX = 16
_AHEAD_ROWS, _AHEAD_SECONDS = 1000, 0.01  # an iterator reads ahead until it reaches either
_REFILL_SECONDS = 10  # a slow loop reads ahead this often, because a cursor expires without reads
_CLOSED = "the client is closed"


class _Workers:
    """The threads of one client."""

    def __init__(self) -> None:
        self._pool = ThreadPoolExecutor(_THREADS_MAX, thread_name_prefix="kiln-aio")
        self._closed: Future[None] | None = None
        self.handle: Handle | None = None

    async def run(self, function: Callable[[], _T],
                  abandon: Callable[[], object] = lambda: None) -> _T:
        """Run a function on a thread.  After a cancellation, `abandon` runs once it has ended."""
        def job() -> _T:
            with canceled_by(canceled):
                return function()

        if self._closed is not None:
            raise StateError(_CLOSED)
        if self.handle is not None:
            self.handle.check()  # a forked child has none of the threads
        canceled = threading.Event()
        future = self._pool.submit(job)
        try:
            return await asyncio.wrap_future(future)
        except asyncio.CancelledError:
            canceled.set()
            future.cancel()
            future.add_done_callback(lambda _: abandon())
            raise
        finally:
            del future  # it refers to the exception, whose traceback refers to this frame

    def close(self) -> Future[None]:
        """Start to close the client, after the calls that have been made."""
        def finish() -> None:
            try:
                self._pool.shutdown()
                if self.handle is not None:
                    with contextlib.ExitStack() as stack:
                        stack.callback(self.handle.end, _CLOSED)
                        self.handle.flush_loaders()
            except BaseException as error:
                closed.set_exception(error)
            else:
                closed.set_result(None)

        if self._closed is None:
            closed = self._closed = Future[None]()
            closed.set_running_or_notify_cancel()  # so that a canceled task cannot cancel it
            threading.Thread(target=finish, name="kiln-aio-close").start()
        return self._closed


class _Resource:
    """Leaving an `async with` block closes it."""

    async def close(self) -> None:
        raise NotImplementedError

    async def aclose(self) -> None:
        """The same as close(), for contextlib.aclosing()."""
        await self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, *rest: object) -> None:
        await self.close()


class _Opening(Coroutine[Any, Any, _R]):
    """A coroutine whose result `async with` can enter without an `await`."""

    def __init__(self, coroutine: Coroutine[Any, Any, _R]) -> None:
        self._coroutine = coroutine

    def __await__(self) -> Generator[Any, None, _R]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *exception: Any) -> Any:
        return self._coroutine.throw(*exception)

    def close(self) -> None:
        self._coroutine.close()

    async def __aenter__(self) -> _R:
        self._resource = await self._coroutine
        return self._resource

    async def __aexit__(self, *exception: object) -> None:
        await self._resource.__aexit__(*exception)


class _Query(_Opening["Rows"]):
    async def __aiter__(self) -> AsyncIterator[_sql.Row]:
        async with self as rows:
            async for row in rows:
                yield row


def _awaitable(method: Callable[Concatenate[Any, _P], _T]
               ) -> Callable[Concatenate[Any, _P], Coroutine[Any, Any, _T]]:
    @functools.wraps(method)
    async def call(self: Any, /, *arguments: _P.args, **keywords: _P.kwargs) -> _T:
        result: _T = await self._run(lambda: method(self._sync, *arguments, **keywords))
        return result
    return call


def _iterable(method: Callable[Concatenate[Any, _P], Iterator[_T]]
              ) -> "Callable[Concatenate[Any, _P], Results[_T]]":
    @functools.wraps(method, assigned=("__name__", "__doc__"))
    def call(self: Any, /, *arguments: _P.args, **keywords: _P.kwargs) -> Results[_T]:
        return Results(self._workers, method(self._sync, *arguments, **keywords))  # it is lazy
    return call


class Results(_Resource, Generic[_T]):
    """An asynchronous iterator.  Canceling a task while it fetches results closes the iterator."""

    def __init__(self, workers: _Workers, source: Iterator[_T] = iter(())) -> None:
        self._workers, self._source, self._lock = workers, source, asyncio.Lock()
        self._ready: deque[_T] = deque()
        self._end: Exception | None = None  # raised after the results that are ready
        self._interrupted = False
        self._read_at = 0.0

    def _read_ahead(self) -> None:
        self._read_at = time.monotonic()
        deadline = self._read_at + _AHEAD_SECONDS
        try:
            for _ in range(_AHEAD_ROWS - len(self._ready)):
                self._ready.append(next(self._source))
                if time.monotonic() > deadline:
                    return
        except StopIteration:
            self._end = StopAsyncIteration()
        except Exception as error:
            self._end = error

    def _release(self) -> None:
        """It does not block.  No thread may be reading ahead."""
        source, self._source = self._source, iter(())
        self._ready.clear()
        self._end = StopAsyncIteration()
        if hasattr(source, "close"):
            source.close()

    async def _fetch(self, function: Callable[[], None]) -> None:
        try:
            await self._workers.run(function, self._release)
        except asyncio.CancelledError:
            self._interrupted = True
            raise

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> _T:
        async with self._lock:
            if self._interrupted:
                raise StateError("the iterator is closed, because a read from it was canceled")
            is_due = not self._ready or time.monotonic() >= self._read_at + _REFILL_SECONDS
            if is_due and self._end is None:
                await self._fetch(self._read_ahead)
            if self._ready:
                return self._ready.popleft()
            try:
                raise self._end or StopAsyncIteration
            finally:
                self._release()

    async def close(self) -> None:
        """Discard the remaining results."""
        async with self._lock:
            if not self._interrupted:
                self._release()


class Rows(Results[_sql.Row]):
    """The result of sql(), with the `columns`, `changes` and `last_id` of kiln.Rows."""
    columns: list[str]
    changes: int
    last_id: int

    async def _start(self, run: Callable[[], _sql.Rows]) -> "Rows":
        def start() -> None:
            rows = self._source = run()
            self.columns, self.changes, self.last_id = rows.columns, rows.changes, rows.last_id
            self._read_ahead()

        await self._fetch(start)
        return self


class Watcher(_Resource):
    """As kiln.Watcher.  Canceling a task that waits for a change loses none."""
    _sync: _watch.Watcher

    def __init__(self) -> None:
        self._lock = asyncio.Lock()

    async def _start(self, workers: _Workers, watch: Callable[[], _watch.Watcher]) -> "Watcher":
        def start() -> None:
            self._sync = watch()

        def abandon() -> None:
            if hasattr(self, "_sync"):
                self._sync.close()

        await workers.run(start, abandon)
        return self

    @property
    def position(self) -> str:
        """As that of kiln.Watcher."""
        return self._sync.position

    async def _fill(self) -> None:
        """A wait has no end, so it must neither occupy the client's threads nor delay the exit."""
        def job(filled: Future[None]) -> None:
            try:
                self._sync._fill(stop)
                filled.set_result(None)
            except Exception as error:
                filled.set_exception(error)
            finally:
                del filled  # it refers to the exception, whose traceback refers to this frame

        stop, future = ct.c_uint32(), Future[None]()
        future.set_running_or_notify_cancel()
        threading.Thread(target=job, args=(future,), name="kiln-aio-watch", daemon=True).start()
        try:
            await asyncio.wrap_future(future)
        finally:
            stop.value = 1
            del future

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> _watch.Change:
        async with self._lock:
            if self._sync._must_fill():
                await self._fill()
            if (change := self._sync._take()) is None:
                raise StopAsyncIteration
            return change

    async def close(self) -> None:
        """End the iteration, also in a task that is waiting."""
        self._sync.close()


class _Watching(_Opening[Watcher]):
    async def __aiter__(self) -> AsyncIterator[_watch.Change]:
        async with self as watcher:
            async for change in watcher:
                yield change


class Loader(_Resource):
    """As kiln.Loader.  Leaving an `async with` block closes it, or aborts it if it raises."""
    _sync: _client.Loader

    def __init__(self, workers: _Workers) -> None:
        self._workers, self._lock = workers, asyncio.Lock()

    async def _start(self, client: _client.Client) -> "Loader":
        def start() -> None:
            self._sync = client.loader()

        def abandon() -> None:
            if hasattr(self, "_sync"):
                self._sync.close()

        await self._workers.run(start, abandon)
        return self

    async def _run(self, function: Callable[[], _T]) -> _T:
        async with self._lock:  # it keeps the order, and uses one thread
            return await self._workers.run(function)

    write = _awaitable(_client.Loader.write)
    add = _awaitable(_client.Loader.add)
    flush = _awaitable(_client.Loader.flush)

    async def close(self) -> None:
        """Flush, and close it even if that fails.  A second call does nothing."""
        try:
            async with self._lock:  # earlier writes come first
                if self._sync._owner.handle.pending_flush:
                    await self._workers.run(self._sync.flush)
        finally:
            self._sync.abort()

    async def abort(self) -> None:
        """Close it, and discard what has not been sent."""
        self._sync.abort()

    async def __aexit__(self, kind: object, *rest: object) -> None:
        await (self.close() if kind is None else self.abort())


class Client(_Resource):
    """The result of connect().  Any number of tasks may share it."""

    def __init__(self, workers: _Workers, client: _client.Client) -> None:
        self._workers, self._sync, self._run = workers, client, workers.run

    create = _awaitable(_client.Client.create)
    drop = _awaitable(_client.Client.drop)
    partitions = _awaitable(_client.Client.partitions)
    where = _awaitable(_client.Client.where)
    transact = _awaitable(_client.Client.transact)
    split = _awaitable(_client.Client.split)
    load = _awaitable(_client.Client.load)
    load_files = _awaitable(_client.Client.load_files)
    add = _awaitable(_client.Client.add)
    put = _awaitable(_client.Client.put)
    patch = _awaitable(_client.Client.patch)
    get = _awaitable(_client.Client.get)
    delete = _awaitable(_client.Client.delete)
    count = _awaitable(_client.Client.count)
    key_put = _awaitable(_client.Client.key_put)
    key_get = _awaitable(_client.Client.key_get)
    key_delete = _awaitable(_client.Client.key_delete)
    key_scan = _iterable(_client.Client.key_scan)
    search = _iterable(_client.Client.search)
    query = _iterable(_client.Client.query)

    def options(self, *, stale: bool = False, timeout: float | None = None,
                partition: int | None = None, node: str | None = None,
                snapshot: bool = False) -> "Client":
        """As kiln.Client.options().  The result shares this client's threads."""
        return Client(self._workers, self._sync.options(
            stale=stale, timeout=timeout, partition=partition, node=node, snapshot=snapshot))

    def sql(self, text: str, parameters: _sql.Parameters = ()) -> _Query:
        """As kiln.Client.sql().  `await`, `async with` or `async for` runs the statement."""
        return _Query(Rows(self._workers)._start(lambda: self._sync.sql(text, parameters)))

    def watch(self, *sources: str, position: str | None = None, snapshot: bool = False,
              old: bool = False, wait: float | None = None) -> _Watching:
        """As kiln.Client.watch().  It begins at the `await`, `async with` or `async for`."""
        return _Watching(Watcher()._start(self._workers, lambda: self._sync.watch(
            *sources, position=position, snapshot=snapshot, old=old, wait=wait)))

    def loader(self) -> _Opening[Loader]:
        """Begin a bulk load, with `await` or `async with`."""
        return _Opening(Loader(self._workers)._start(self._sync))

    async def close(self) -> None:
        """Wait for the calls that have been made, and flush the loaders.  Then close everything."""
        await asyncio.wrap_future(self._workers.close())


def _opener(open_client: Callable[_P, _client.Client]) -> Callable[_P, _Opening[Client]]:
    async def start(function: Callable[[], _client.Client]) -> Client:
        def job() -> Client:
            client = function()
            workers.handle = client._handle
            return Client(workers, client)

        workers = _Workers()
        try:
            return await workers.run(job)
        except BaseException:
            workers.close()
            raise

    @functools.wraps(open_client, assigned=("__name__", "__qualname__"))
    def connect(*arguments: _P.args, **keywords: _P.kwargs) -> _Opening[Client]:
        """As kiln.connect(), with `await` or `async with`."""
        return _Opening(start(lambda: open_client(*arguments, **keywords)))
    return connect


connect = _opener(_client.connect)


class _CommitWatch:
    """The tasks of a loop that have seen the same commit share descriptors, as in long polls."""

    def __init__(self, key: _WatchKey) -> None:
        loop, db, seen = self._key = key
        self._ready, self._waiters = asyncio.Event(), 0
        with contextlib.ExitStack() as stack:
            for descriptor in stack.enter_context(watch(db, seen)):
                loop.add_reader(descriptor, self._end)
                stack.callback(loop.remove_reader, descriptor)
            self._resources = stack.pop_all()
        _watches[key] = self

    def _end(self) -> None:
        if not self._ready.is_set():
            del _watches[self._key]
            self._ready.set()
            self._resources.close()

    async def wait(self) -> None:
        try:
            self._waiters += 1
            await self._ready.wait()
        finally:
            self._waiters -= 1
            if not self._waiters:
                self._end()


_watches: dict[_WatchKey, _CommitWatch] = {}


async def wait_for_commit(database: Database, seen: int, *, timeout: float | None = None) -> None:
    """As Database.wait_for_commit().  The event loop waits, so it needs no thread."""
    milliseconds(timeout)  # validates it
    if has_changed(database._handle, seen):
        return
    key = asyncio.get_running_loop(), database._handle, seen
    try:
        async with asyncio.timeout(timeout):
            await (_watches.get(key) or _CommitWatch(key)).wait()
    except TimeoutError:
        raise timed_out(timeout) from None
    has_changed(database._handle, seen)  # for its errors
