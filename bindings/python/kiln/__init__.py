# SPDX-License-Identifier: Apache-2.0
"""kiln, a transactional embedded database: ordered collections, records and indexes.

>>> import kiln
>>> with kiln.open() as db, db.write() as txn:
...     colours = txn.collection("colours", create=True)
...     colours[b"sky"] = b"blue"
...     dict(colours)
{b'sky': b'blue'}

kiln.connect() returns a client, which also works with a cluster; kiln.aio has it for asyncio.
kiln.dbapi has the interface of the module sqlite3.
README.md is a tutorial; kiln(3) has the contracts of the library below.
"""
import importlib
from typing import TYPE_CHECKING

from . import _accelerate, _library  # noqa: F401 (a missing C module fails the import)
from ._library import (BadSecretError, CanceledError, ConflictError, ConstraintError, CorruptError,
                       DiskError, Error, ExistsError, FailedError, ForeignError, GapError,
                       InDoubtError, InternalError, InUseError, InvalidError, NoMemoryError,
                       NoSpaceError, NotFoundError, NotLeaderError, ReadOnlyError, StateError,
                       TimedOutError, TooBigError, UnsupportedError, VersionError)

if TYPE_CHECKING:
    from . import aio as aio
    from . import dbapi as dbapi
    from ._backup import (BackupInfo, RestoreReport, backup_info, prune_archive, restore,
                          verify_backup)
    from ._batch import Batch
    from ._client import Client, Loader, Place, connect
    from ._cluster import (GroupInfo, Member, Node, ReplicatedDatabase, ReplicatedTransaction,
                           Token, open_node)
    from ._collections import Collection, Cursor
    from ._compression import Compression
    from ._database import Database, Durability, Transaction, cache_limit, open, remove
    from ._dictionary import Group, Record, Type
    from ._events import Event, EventKind
    from ._expiry import Expiry, ExpiryCount
    from ._indexes import Entry, Index, IndexInfo, IndexState, Page, Part, Range
    from ._keys import Descending, KeyFormat, Unsigned
    from ._load_files import Loaded, LoadProgress
    from ._receipts import Receipt
    from ._records import Container, Patch
    from ._rescue import Loss, LossKind, rescue
    from ._secret import Secret
    from ._sql import Row, Rows
    from ._watch import Change, Watcher

__all__ = [
    "BackupInfo", "BadSecretError", "Batch", "CanceledError", "Change", "Client", "Collection",
    "Compression", "ConflictError", "ConstraintError", "Container", "CorruptError", "Cursor",
    "Database", "Descending", "DiskError", "Durability", "Entry", "Error", "Event", "EventKind",
    "ExistsError", "Expiry", "ExpiryCount", "FailedError", "ForeignError", "GapError", "Group",
    "GroupInfo", "InternalError",
    "InDoubtError", "InUseError", "Index", "IndexInfo", "IndexState", "InvalidError", "KeyFormat",
    "Loaded", "LoadProgress",
    "Loader", "Loss", "LossKind", "Member", "NoMemoryError", "NoSpaceError", "Node",
    "NotFoundError", "NotLeaderError", "Page", "Part", "Patch", "Place", "Range", "ReadOnlyError",
    "Receipt",
    "Record", "ReplicatedDatabase", "ReplicatedTransaction", "RestoreReport", "Row", "Rows",
    "Secret", "StateError", "TimedOutError", "Token", "TooBigError", "Transaction", "Type",
    "Unsigned", "UnsupportedError", "VersionError", "Watcher", "backup_info", "cache_limit",
    "connect", "open", "open_node", "prune_archive", "remove", "rescue", "restore", "verify_backup",
]
__version__ = _library.decode(_library.lib.kiln_version())

# A module is imported at the first use of one of its names, so a program pays for what it uses.
_NAMES = {
    "_backup": "BackupInfo RestoreReport backup_info prune_archive restore verify_backup",
    "_batch": "Batch",
    "_client": "Client Loader Place connect",
    "_cluster": "GroupInfo Member Node ReplicatedDatabase ReplicatedTransaction Token open_node",
    "_collections": "Collection Cursor",
    "_compression": "Compression",
    "_database": "Database Durability Transaction cache_limit open remove",
    "_dictionary": "Group Record Type",
    "_events": "Event EventKind",
    "_expiry": "Expiry ExpiryCount",
    "_indexes": "Entry Index IndexInfo IndexState Page Part Range",
    "_keys": "Descending KeyFormat Unsigned",
    "_load_files": "Loaded LoadProgress",
    "_receipts": "Receipt",
    "_records": "Container Patch",
    "_rescue": "Loss LossKind rescue",
    "_secret": "Secret",
    "_sql": "Row Rows",
    "_watch": "Change Watcher",
}
_MODULE_OF = {name: module for module, names in _NAMES.items() for name in names.split()}

if not TYPE_CHECKING:
    def __getattr__(name: str) -> object:
        if name in ("aio", "dbapi"):
            return importlib.import_module(f".{name}", __name__)
        if name not in _MODULE_OF:
            raise AttributeError(f"module 'kiln' has no attribute {name!r}")
        value = getattr(importlib.import_module(f".{_MODULE_OF[name]}", __name__), name)
        return globals().setdefault(name, value)

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
