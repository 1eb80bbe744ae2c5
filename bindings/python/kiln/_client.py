# SPDX-License-Identifier: Apache-2.0
"""The client of a database in a directory, in this process or in a cluster (kiln_client(3))."""
import ctypes as ct
import os
import threading
from collections.abc import Callable, Generator, Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple

from . import _native as c
from ._arrow_load import ArrowData, opened
from ._arrow_send import send
from ._batch import Batch, Word, as_word
from ._client_calls import ask, check, native_batch, transact
from ._client_export import QueryRows
from ._client_handles import Handle, Owner
from ._client_rows import PAGE_ROWS, read
from ._client_sql import run_sql
from ._collections import Pair, _bounds
from ._database import Database
from ._dictionary import Record, Values
from ._exit import watch_forked_child
from ._json import from_json, to_json
from ._library import (Bytes, Error, ExistsError, InvalidError, NotFoundError, Path,
                       as_name, as_path, lib, milliseconds, sized, unsigned)
from ._load_files import Loaded, LoadOption, LoadProgress, Paths, load_files
from ._secret import Secret, native_secret
from ._sql import Parameters, Rows
from ._watch import Watcher


class Place(NamedTuple):
    """A partition, and the addresses of its copies with the presumed leader first."""
    partition: int
    nodes: list[str]


class Loader:
    """Buffers writes by partition, and keeps large requests in flight.  It is not atomic.

    close() flushes it, and so do the close of its client or database and the exit.  Leaving a
    `with` block closes it, or aborts it if the block raises.
    """

    def __init__(self, client: Owner, call: c.kiln_client_call) -> None:
        def start(native: ct.c_void_p) -> Owner:
            owner = Owner(Handle("loader", lib.kiln_client_loader_abort, client.handle), client)
            try:
                owner.handle.call(lambda loader: check(
                    lib.kiln_client_loader_open(native, ct.byref(call), ct.byref(loader))))
            except BaseException:
                owner.handle.close()
                raise
            return owner

        self._owner, self._lock = client.handle.call(start), threading.Lock()

    def _call(self, function: Callable[[ct.c_void_p], None]) -> None:
        def locked(loader: ct.c_void_p) -> None:
            with self._lock:
                function(loader)

        handle = self._owner.handle
        if handle.database is not None:
            handle.database.prepare_to_write()
        handle.call(locked)

    def write(self, batch: Batch) -> None:
        """Blocks while the buffers are full."""
        def add(loader: ct.c_void_p) -> None:
            self._owner.handle.pending_flush = self.flush
            check(lib.kiln_client_loader_add(loader, native))

        with native_batch(batch) as native:
            self._call(add)

    def add(self, container: str, record: Values) -> None:
        """Write one new record."""
        self.write(Batch().add(container, record))

    def flush(self) -> None:
        """Wait until everything has committed."""
        def flush(loader: ct.c_void_p) -> None:
            check(lib.kiln_client_loader_flush(loader))
            self._owner.handle.pending_flush = None

        self._call(flush)

    def close(self) -> None:
        """Flush, and close it even if that fails.  A second call does nothing."""
        try:
            if self._owner.handle.pending_flush:
                self.flush()
        finally:
            self.abort()

    def abort(self) -> None:
        """Close it, and discard what has not been sent."""
        self._owner.handle.pending_flush = None
        self._owner.handle.close()

    def __enter__(self) -> "Loader":
        return self

    def __exit__(self, kind: object, *rest: object) -> None:
        if kind is None:
            self.close()
        else:
            self.abort()


class Client:
    """The result of connect().  Threads may share it, and its calls release the GIL.

    After any error except InDoubtError, a transaction has had no effect.
    """

    def __init__(self, owner: Owner, call: c.kiln_client_call) -> None:
        self._owner, self._handle, self._call = owner, owner.handle, call

    def options(self, *, stale: bool = False, timeout: float | None = None,
                partition: int | None = None, node: str | None = None,
                snapshot: bool = False) -> "Client":
        """The same connections, with these options in place of any earlier ones.

        With `stale`, any copy may serve reads.  With `partition`, calls see only that partition.
        With both, `node` selects the copy at that address.

        With `snapshot`, each call reads one current state, even with `stale`.
        """
        flags = (c.KILN_CLIENT_STALE if stale else 0) | (c.KILN_CLIENT_SNAPSHOT if snapshot else 0)
        return Client(self._owner, sized(
            c.kiln_client_call, flags=flags | c.KILN_CLIENT_PARTITION * (partition is not None),
            timeout_ms=0 if timeout is None else max(1, milliseconds(timeout)),
            partition=unsigned(partition or 0, 32), node=None if node is None else as_name(node)))

    def close(self) -> None:
        """Calls in progress, loaders and SQL iterators finish first.  A Database stays open.

        Its loaders are flushed, and its watchers end with a StateError.
        """
        self._handle.close()
        self._handle.end_watchers()
        self._handle.flush_loaders()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *rest: object) -> None:
        self.close()

    def create(self, partitions: int = 0, copies: int = 0, *, exist_ok: bool = False) -> None:
        """Create the database.  Without partitions, every node has a copy.

        With `exist_ok`, a database that exists is left as it is, whatever its partitions.
        """
        numbers = unsigned(partitions, 32), unsigned(copies, 32)
        try:
            self._handle.call(lambda client: check(lib.kiln_client_create(client, *numbers)))
        except ExistsError:
            if not exist_ok:
                raise

    def drop(self) -> None:
        """Drop the database and its data: on all nodes, or in its directory."""
        self._handle.call(lambda client: check(lib.kiln_client_drop(client)))

    def partitions(self) -> int:
        """Their number; 0 if the database is not partitioned."""
        count = ct.c_uint32()
        self._handle.call(lambda client: check(lib.kiln_client_partitions(client, ct.byref(count))))
        return count.value

    def where(self, key: Word | None = None, *, id: int = 0) -> Place:
        """Locate a key, a value of a partition key, or a record id."""
        if (key is None) == (id == 0):
            raise InvalidError("where() takes either a key or an id")
        data = None if key is None else as_word(str(key) if isinstance(key, int) else key)
        partition, nodes = self._handle.call(partial(ask, lib.kiln_client_where, texts=True),
                                             data, len(data or b""), unsigned(id))
        return Place(partition, nodes)

    def _run(self, function: Any, batch: Batch, return_errors: bool) -> list[Any]:
        if not batch:
            return []
        if self._handle.database is not None and batch._writes():
            self._handle.database.prepare_to_write()
        replies = self._handle.call(transact, function, batch, self._call, return_errors)
        return [reply if isinstance(reply, Error) else read(reply)
                for read, reply in zip(batch._readers, replies)]

    def transact(self, batch: Batch) -> list[Any]:
        """Run a batch as one transaction.  It may span partitions."""
        return self._run(lib.kiln_client_transact, batch, False)

    def split(self, batch: Batch, *, return_errors: bool = False) -> list[Any]:
        """Run any operations in parallel, as one transaction in each partition.

        If a part fails, the others still take effect.  With `return_errors`, the operations of such
        a part have its Error as their result, and nothing is raised.
        """
        return self._run(lib.kiln_client_split, batch, return_errors)

    def loader(self) -> Loader:
        """Begin a bulk load."""
        return Loader(self._owner, self._call)

    def load(self, container: str, data: ArrowData) -> int:
        """As Container.load().  A missing container is created.

        It is one transaction.  Only partitions commit more than 64 MiB in parts, and an error says
        how many rows are committed.
        """
        with opened(data) as reader:
            return self._handle.call(send, self, container, reader)

    def load_files(self, /, container: str, paths: Paths, *,
                   progress: Callable[[LoadProgress], object] | None = None,
                   **options: LoadOption) -> Loaded:
        """Load files, folders or patterns as `kiln record load` does, with its options.

        Write `date_format="dmy"` for --date-format dmy, and `short_rows=True` for --short-rows.
        An exception of `progress` or a signal handler stops the load.  The same call continues it.
        """
        if self._handle.database is not None:
            self._handle.database.prepare_to_write()
        return self._handle.call(load_files, self._call, as_name(container), paths, progress,
                                 options)

    def add(self, container: str, record: Values, id: int | None = None) -> int:
        """Add a record, and return its id."""
        return int(self.transact(Batch().add(container, record, id))[0])

    def put(self, container: str, id: int, record: Values) -> bool:
        """Add a record (True), or replace it (False)."""
        return bool(self.transact(Batch().put(container, id, record))[0])

    def patch(self, container: str, id: int, fields: Values) -> int:
        """Replace some top-level fields, and remove those whose value is None or [].

        It returns the record's new version, or 0 if the container keeps none.
        """
        def run(removed: list[str]) -> int:
            batch = Batch().patch(container, id, fields)
            for name in removed:
                batch.unset(container, id, name)
            return int(self.transact(batch)[-1])

        names = [name for name, value in fields.items()
                 if value is None or (isinstance(value, (list, tuple)) and not value)]
        try:
            return run(names)
        except NotFoundError:
            if not names:
                raise
        # UNSET refuses a field that is not defined, and no record has such a field.
        defined = {field["name"] for field in self.split(Batch().operation("SCHEMA"))[0]["fields"]
                   if field["container"] in (None, container.encode())}
        return run([name for name in names if name.encode() in defined])

    def get(self, container: str, id: int) -> Record | None:
        """The record with this id, or None."""
        record: Record | None = self.transact(Batch().get(container, id))[0]
        return record

    def delete(self, container: str, id: int) -> bool:
        """Delete a record, and return whether it existed."""
        return bool(self.transact(Batch().delete(container, id))[0])

    def count(self, container: str) -> int:
        """The number of records in all partitions."""
        return int(self.split(Batch().count(container))[0])

    def key_put(self, collection: str, key: Bytes, value: Bytes) -> None:
        """Store a value.  A missing collection is created."""
        self.transact(Batch().key_put(collection, key, value))

    def key_get(self, collection: str, key: Bytes) -> bytes | None:
        """The value of a key, or None."""
        value: bytes | None = self.transact(Batch().key_get(collection, key))[0]
        return value

    def key_delete(self, collection: str, key: Bytes) -> bool:
        """Delete a key, and return whether it existed."""
        return bool(self.transact(Batch().key_delete(collection, key))[0])

    def key_scan(self, collection: str, start: Bytes | None = None, stop: Bytes | None = None, *,
                 prefix: Bytes | None = None, reverse: bool = False) -> Iterator[Pair]:
        """The (key, value) pairs from `start` up to but without `stop` that begin with `prefix`."""
        low, high = _bounds(start, stop, prefix)
        batch = Batch().operation("KEYREVRANGE" if reverse else "KEYRANGE", collection,
                                  b"-" if low is None else b"[" + low,
                                  b"+" if high is None else b"(" + high, PAGE_ROWS)
        return ((key, value) for pairs in self._rows(batch) for key, value in pairs)

    def _rows(self, batch: Batch) -> Generator[list[Any], None, None]:
        return read(self._owner, self._call, batch)

    def search(self, index: str, equal: Values | None = None, low: Values | None = None,
               high: Values | None = None) -> Iterator[Record]:
        """Records in index order.  `low` and `high` bound the fields after those of `equal`.

        In a word index a value is one key.  To search for a pattern, use query() with "match".
        """
        bounds = (to_json(part or {}) for part in (equal, low, high))
        batch = Batch().operation("SEARCH", index, *bounds, PAGE_ROWS, b"")
        return (from_json(row) for rows in self._rows(batch) for row in rows)

    def query(self, container: str, *, where: Sequence[Any] | None = None,
              select: Sequence[str] = (), order: Sequence[str] = (),
              group: Sequence[str] = ()) -> QueryRows:
        """Records, or with `select` lists of values.  See QUERY in docs/reference/commands.md."""
        members = {"where": where, "select": select, "order": order, "group": group}
        text = to_json({name: value for name, value in members.items() if value})
        return QueryRows(self._owner, self._call, container, text, select)

    def sql(self, text: str, parameters: Parameters = ()) -> Rows:
        """Run SQL in a transaction of its own, as Database.sql() does.

        `parameters` is a sequence for `?`, or a mapping for `:name`.  A write has committed when
        this returns.  A PRAGMA that is sent alone lasts until the close, and one that precedes
        another statement lasts for the call.
        """
        return run_sql(self._owner, self._call, text, parameters)

    def watch(self, *sources: str, position: str | None = None, snapshot: bool = False,
              old: bool = False, wait: float | None = None) -> Watcher:
        """Iterate over the committed changes of containers and collections whose feed is on.

        position: continue after it.  GapError if the feed no longer has the changes from there.
        snapshot: without a position, begin with the present contents instead of the next commit.
        old: also return the values that were replaced, which the feeds must keep.
        wait: end the iteration after so many seconds without a change.  0 ends it at the present.
        """
        return Watcher(self._owner, self._call, sources, position, snapshot, old, wait)


def connect(url: Path | Database, *, timeout: float = 30, user: str | None = None,
            password: str | None = None, tls_ca: Path | None = None, tls_cert: Path | None = None,
            tls_key: Path | None = None, secret: Secret | None = None) -> Client:
    """A client for a directory, an open Database, or "kiln://host:port,host:port/database".

    The database need not exist before Client.create().  `timeout` applies to each call.
    Credentials that are None come from KILN_USER, KILN_PASSWORD, KILN_TLS_CA and so on.
    `secret` is that of an encrypted directory, or of one that the client creates.
    """
    options = sized(c.kiln_client_options, timeout_ms=max(1, milliseconds(timeout)),
                    user=None if user is None else as_name(user),
                    password=None if password is None else as_name(password),
                    tls_ca=as_path(tls_ca), tls_cert=as_path(tls_cert), tls_key=as_path(tls_key))
    target: object
    if isinstance(url, Database):
        function, target = lib.kiln_client_attach, url._handle.pointer
        handle = Handle("client", lib.kiln_client_close, database=url._handle, in_process=True)
    else:
        function, target = lib.kiln_client_open, as_path(os.fspath(url))
        handle = Handle("client", lib.kiln_client_close,
                        in_process=not os.fsencode(url).startswith(b"kiln://"))
    owner = Owner(handle, url)
    watch_forked_child()
    try:
        with native_secret(secret) as options.secret:
            handle.call(lambda client: check(function(target, ct.byref(options), ct.byref(client))))
    except BaseException:
        handle.close()
        raise
    return Client(owner, sized(c.kiln_client_call))
