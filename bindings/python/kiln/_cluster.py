# SPDX-License-Identifier: Apache-2.0
"""Replicated databases: a node of a cluster inside the program (kiln_cluster(3))."""
import contextlib
import ctypes as ct
import logging
import math
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, NamedTuple, Self

from . import _native as c
from ._backup import Source, read_backups, restore_options
from ._database import Database, Transaction, tune
from ._events import Event, Inbox
from ._exit import watch_forked_child
from ._finalizer import finalized
from ._handles import DbHandle, TxnHandle, databases
from ._library import (InDoubtError, InvalidError, Path, Progress, as_name, as_path, check,
                       decode, found, lib, milliseconds, number, sized, unsigned)
from ._secret import Secret, native_secret

_SLICE_MS = 200  # a wait checks this often for signals and for the close


class Token(NamedTuple):
    """Identifies a commit of one database, on every node."""
    term: int
    sequence: int


@dataclass(frozen=True)
class Member:
    """A node of the cluster.  `connected` says whether this node has a connection to it."""
    id: int
    voter: bool
    connected: bool
    address: str
    client_address: str
    read_replica: bool


@dataclass(frozen=True)
class GroupInfo:
    """The leader and members of a database or of the cluster, as this node knows them.

    id: of this node, or 0 until it is added.  lag: the most seconds that the replica can lag.
    """
    id: int
    is_leader: bool
    leader: Member | None
    members: tuple[Member, ...]
    term: int
    lag: float | None


def _native_token(token: tuple[int, int]) -> c.kiln_token:
    term, sequence = token
    return c.kiln_token(unsigned(term), unsigned(sequence))


def _wait(attempt: Callable[[int], Any], timeout: float | None) -> int:
    """Repeat attempt(timeout_ms) in slices, between which signal handlers run."""
    deadline = math.inf if timeout is None else time.monotonic() + milliseconds(timeout) / 1000
    while True:
        left_ms = milliseconds(max(deadline - time.monotonic(), 0))
        status = int(attempt(min(left_ms, _SLICE_MS)))
        if status != c.KILN_TIMEOUT or left_ms <= _SLICE_MS:
            return status


class _ReplicaTxnHandle(TxnHandle):
    token: Token | None = None

    def commit_pointer(self) -> None:
        token = c.kiln_token()
        token_out = ct.byref(token)
        pointer, self.pointer.value = self.pointer.value, None
        status = lib.kiln_txn_commit_token(pointer, token_out)
        self.token = Token(token.term, token.sequence) if token.sequence else None
        try:
            check(status)
        except InDoubtError as error:
            error.token = self.token
            raise

    def commit_pointer_async(self, receipt_out: ct.c_void_p) -> None:
        super().commit_pointer_async(receipt_out)
        receipt = c.kiln_receipt.from_address(receipt_out.value or 0)
        self.token = Token(receipt.term, receipt.sequence) if receipt.sequence else None


class _NodeHandle(DbHandle):
    """A node is owned like a database.  It closes the handles of its replicas first."""

    def __init__(self) -> None:
        super().__init__()
        self.ended = "the node is closed"
        self.replicas: set[DbHandle] = set()
        self.close_pointer = lib.kiln_node_close

    def _quiet(self) -> bool:
        idle = not self.calls  # a call in progress may still open a replica
        for replica in list(self.replicas):
            if replica.pointer:
                replica.close()
        return idle and not any(replica.pointer for replica in list(self.replicas))


class ReplicatedTransaction(Transaction):
    """A transaction of a ReplicatedDatabase."""
    _handle: _ReplicaTxnHandle

    @property
    def token(self) -> Token | None:
        """Identifies a writer's commit once that has returned, or has raised InDoubtError."""
        return self._handle.token


class ReplicatedDatabase(Database):
    """This node's replica of a database, from Node.database().

    A writer raises NotLeaderError when an election interrupts it, and on a follower whose node was
    opened without `shared`; nothing was committed then.  A commit returns when a quorum has synced
    it, or raises InDoubtError.
    """
    _transaction_class, _handle_class = ReplicatedTransaction, _ReplicaTxnHandle

    def __init__(self, handle: DbHandle, node: "Node", name: str) -> None:
        self.node, self.name = node, name
        super().__init__(handle, None, None)

    def __repr__(self) -> str:
        return f"<kiln.ReplicatedDatabase {self.name!r}{', closed' if self.closed else ''}>"

    def write(self, **options: Any) -> ReplicatedTransaction:
        """As Database.write()."""
        transaction = super().write(**options)
        assert isinstance(transaction, ReplicatedTransaction)
        return transaction

    def read(self, *, label: str | None = None, stale: bool = False, linearizable: bool = False,
             after: tuple[int, int] | None = None, timeout: float | None = 30) -> Transaction:
        """Begin a reader that sees every commit that has returned on any node.

        It raises NotLeaderError if no quorum confirms that within ten seconds.

        stale: it asks no other node, and sees the local replica, which may be of any age.
        linearizable: it insists on the default.
        after: it is stale, but sees the commit of this token.  It waits at most `timeout` seconds.
        """
        if linearizable and (stale or after is not None):
            raise InvalidError("a linearizable read takes neither stale nor after")
        if after is None:
            kind = c.KILN_READ_STALE if stale else c.KILN_READ
            return self._begin(False, label, TxnHandle.begin, kind, 0, 0)
        token = _native_token(after)

        def attempt(txn: TxnHandle, timeout_ms: int) -> int:
            return txn.begin_with(
                lambda db, txn_out: int(lib.kiln_txn_begin_after(db, token, timeout_ms, txn_out)))

        return self._begin(False, label, lambda txn: check(
            _wait(lambda timeout_ms: attempt(txn, timeout_ms), timeout)))

    def took_effect(self, token: tuple[int, int], *, timeout: float | None = 30) -> bool:
        """Find the outcome of a commit, on any member.  False means that it never will.

        It raises TimedOutError if this replica does not know within `timeout` seconds.
        """
        return found(_wait(lambda timeout_ms: self._handle.call(
            lib.kiln_token_wait, _native_token(token), timeout_ms), timeout))


@finalized
class Node:
    """A running node, from open_node().  Any number of threads may use it.

    Calls that wait for the cluster raise TimedOutError after the `timeout` of open_node().
    """

    def __init__(self, handle: _NodeHandle, path: Path, inbox: Inbox) -> None:
        self._handle, self.path, self._inbox = handle, path, inbox
        handle.after_close = inbox.end
        databases.add(handle)

    def __repr__(self) -> str:
        return f"<kiln.Node {self.path!r}{', closed' if self.closed else ''}>"

    @property
    def closed(self) -> bool:
        """Whether it is closed, as it is in the child of a fork."""
        return not self._handle.pointer

    def close(self) -> None:
        """Close its databases, hand over leadership and stop.  A second call does nothing.

        The loaders of attached clients are flushed first.
        """
        with contextlib.ExitStack() as stack:
            stack.callback(self._handle.close)
            for replica in list(self._handle.replicas):
                stack.callback(replica.flush_loaders, replica)
        self._inbox.drain()

    def __del__(self) -> None:
        if self._handle in databases:
            self._handle.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __reduce__(self) -> Any:
        raise TypeError("a node cannot be copied or pickled")

    def _replica(self, name: str, acquire: Callable[[ct.c_void_p, bytes, Any], object]
                 ) -> ReplicatedDatabase:
        handle, replicas = DbHandle(), self._handle.replicas
        database = ReplicatedDatabase(handle, self, name)
        handle.shared = self._handle.shared
        handle.after_close = lambda: replicas.discard(handle)
        replicas.add(handle)
        try:
            self._handle.call(acquire, as_name(name), ct.byref(handle.pointer))
        except BaseException:
            database.close()
            raise
        return database

    def database(self, name: str, *, create: bool = False,
                 exclusive: bool = False) -> ReplicatedDatabase:
        """Return this node's replica of a database.  It works on any member.

        create: create the database if it is missing.  exclusive: raise ExistsError if it is not.
        """
        flags = (c.KILN_CREATE if create else 0) | (c.KILN_EXCLUSIVE if exclusive else 0)
        return self._replica(
            name, lambda node, text, out: check(lib.kiln_node_db(node, text, flags, out)))

    def import_database(self, name: str, source: Database) -> ReplicatedDatabase:
        """Create a database with the contents of an open one."""
        return self._replica(name, lambda node, text, out: source._handle.call(
            lambda db: check(lib.kiln_node_db_import(node, text, db, out))))

    def restore_database(self, name: str, backups: Source | Sequence[Source], *,
                         archive_dir: Path | None = None, until: datetime | int | None = None,
                         secret: Secret | None = None,
                         progress: Progress | None = None) -> ReplicatedDatabase:
        """Create a database from backups.  The arguments are those of kiln.restore()."""
        options = restore_options(archive_dir, until)
        return self._replica(name, lambda node, text, out: read_backups(
            backups, options, secret, progress,
            lambda: lib.kiln_node_db_restore(node, text, ct.byref(options), out)))

    def drop_database(self, name: str) -> None:
        """Drop a database on all members.  Its open handles can still read."""
        check(self._handle.call(lib.kiln_node_db_drop, as_name(name)))

    def databases(self) -> list[str]:
        """The names of the cluster's databases, in order."""
        names, name = [], ct.create_string_buffer(c.KILN_DB_NAME_MAX + 1)
        while found(self._handle.call(lib.kiln_node_db_next, name, name, len(name))):
            names.append(decode(name.value))
        return names

    def add(self, address: str, *, replaces: int = 0) -> int:
        """Add the new node that listens at `address`, and return its id once it votes.

        Call it on the cluster's leader.  The member with the id `replaces` then leaves.
        """
        return self._handle.call(lambda node: number(
            lib.kiln_node_add, node, as_name(address), unsigned(replaces, 32), kind=ct.c_uint32))

    def add_read_replica(self, address: str) -> int:
        """As add(), for a member that holds every database but never votes or leads."""
        return self._handle.call(lambda node: number(
            lib.kiln_node_add_read_replica, node, as_name(address), kind=ct.c_uint32))

    def promote(self, member: int) -> None:
        """Make a read replica a voter.  Call it on the cluster's leader."""
        check(self._handle.call(lib.kiln_node_promote, unsigned(member, 32)))

    def demote(self, member: int) -> None:
        """Make a voter a read replica.  Call it on the cluster's leader."""
        check(self._handle.call(lib.kiln_node_demote, unsigned(member, 32)))

    def remove(self, member: int) -> None:
        """Remove the member with this id.  Call it on the cluster's leader."""
        check(self._handle.call(lib.kiln_node_remove, unsigned(member, 32)))

    def info(self, database: str | None = None) -> GroupInfo:
        """The leader and members of a database, or without a name of the cluster."""
        info = sized(c.kiln_group_info)
        check(self._handle.call(lib.kiln_node_info, _optional(database), ct.byref(info)))
        listed, count = (c.kiln_member * c.KILN_NODES_MAX)(), ct.c_uint32()
        check(self._handle.call(lib.kiln_node_members, _optional(database), listed, len(listed),
                                ct.byref(count)))
        members = tuple(Member(each.id, each.voter, each.connected, decode(each.address),
                               decode(each.client_address), each.read_replica)
                        for each in listed[:count.value])
        leader = next((member for member in members if member.id == info.leader), None)
        return GroupInfo(info.id, info.role == c.KILN_LEADER, leader, members, info.term,
                         None if info.lag_ms == (1 << 64) - 1 else info.lag_ms / 1000)

    def reload(self) -> None:
        """Read the TLS files again.  After an error the old certificates stay in use."""
        check(self._handle.call(lib.kiln_node_reload))

    def lead(self, database: str | None = None, *, ask: bool = True,
             timeout: float | None = 30) -> None:
        """Wait until this node leads a database, or without a name the cluster.

        ask: ask the leader to hand over.
        """
        name, flags = _optional(database), c.KILN_LEAD_ASK if ask else 0
        check(_wait(lambda timeout_ms: self._handle.call(lib.kiln_node_lead, name, flags,
                                                         timeout_ms), timeout))


def _optional(text: str | None) -> bytes | None:
    return None if text is None else as_name(text)


def open_node(path: Path, listen: str, *, found: bool = False, shared: bool = False,
              announce: str | None = None, client_address: str | None = None,
              timeout: float = 30, heartbeat_ms: int = 0,
              election_ms: int = 0, log_bytes_max: int = 0, snapshot_bytes_per_second: int = 0,
              tls_ca: Path | None = None, tls_cert: Path | None = None, tls_key: Path | None = None,
              insecure: bool = False, secret: Secret | None = None,
              logger: logging.Logger | None = None,
              on_event: Callable[[Event], object] | None = None, **tuning: int) -> Node:
    """Start the node in a directory, which is created if it is missing.

    listen: "host:port" for the other nodes.  announce: the address at which they reach it.
    found: found a new cluster.  Otherwise a new node waits until a cluster adds it.
    shared: this node also writes while it is a follower or a read replica.
    client_address: of the program's own service; other nodes report it when this one leads.
    tls_ca, tls_cert, tls_key: PEM files, for TLS between the nodes.  Only loopback needs none.
    insecure: allow any address without TLS.  All who reach it have every right.
    secret: encrypts all files of a new node, and an encrypted node needs it.
    on_event: gets the events of all databases, including EventKind.LEADER.
    tuning: for all databases, as in open().  The other arguments are in kiln_cluster(3).
    """
    if not isinstance(insecure, bool):  # "false", as from the environment, would be true
        raise TypeError("insecure must be True or False")
    database = tune(sized(c.kiln_options), tuning, "open_node")
    database.flags = c.KILN_SHARED if shared else 0
    flags = (c.KILN_NODE_FOUND if found else 0) | (c.KILN_NODE_INSECURE if insecure else 0)
    options = sized(
        c.kiln_node_options, flags=flags, listen=as_name(listen),
        announce=_optional(announce), client_address=_optional(client_address),
        timeout_ms=max(milliseconds(timeout), 1), heartbeat_ms=unsigned(heartbeat_ms, 32),
        election_ms=unsigned(election_ms, 32), log_bytes_max=unsigned(log_bytes_max),
        snapshot_bytes_per_second=unsigned(snapshot_bytes_per_second),
        tls_ca=tls_ca and as_path(tls_ca), tls_cert=tls_cert and as_path(tls_cert),
        tls_key=tls_key and as_path(tls_key),
        database=ct.addressof(database))
    watch_forked_child()
    handle = _NodeHandle()
    handle.shared = shared
    node = Node(handle, path, Inbox(database, logger or logging.getLogger("kiln"), on_event))
    options.log = ct.cast(database.log, c.kiln_node_options_log)
    options.context, options.log_level = database.log_context, database.log_level
    try:
        with native_secret(secret) as database.secret:
            check(lib.kiln_node_open(as_path(path), ct.byref(options), ct.byref(handle.pointer)))
    except BaseException:
        node.close()
        raise
    return node
