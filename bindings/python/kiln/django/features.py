# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="import, misc"
"""Django's features for the SQLite that runs the statements: kiln's, or that of a node.

Django computes them from the version of Python's own SQLite, when it imports its module.  So that
module is run again for another version, and no list of features has to follow Django's releases.
"""
import builtins
import functools
import sqlite3
from types import SimpleNamespace
from typing import Any

from django.db.backends.sqlite3 import base, features  # noqa: F401  (base must be first)
from django.utils.functional import cached_property


@functools.cache
def _features_class(version: tuple[int, ...]) -> Any:
    database = SimpleNamespace(**{**vars(sqlite3.dbapi2), "sqlite_version_info": version})

    def import_module(name: str, *arguments: Any, **keywords: Any) -> Any:
        if name == "base":
            return SimpleNamespace(Database=database)
        return builtins.__import__(name, *arguments, **keywords)

    namespace = {"__name__": features.__name__, "__package__": features.__package__,
                 "__builtins__": {**vars(builtins), "__import__": import_module}}
    exec(features.__spec__.loader.get_code(features.__name__), namespace)
    return namespace["DatabaseFeatures"]


def _depends_on_version(name: str) -> bool:
    oldest, newest = (vars(_features_class(version)).get(name) for version in ((3,), (4,)))
    if isinstance(oldest, (bool, int, str, tuple, dict, set, type(None))):
        return bool(oldest != newest)
    function = getattr(oldest, "fget", None) or getattr(oldest, "real_func", None)
    return "sqlite_version_info" in getattr(getattr(function, "__code__", None), "co_names", ())


def _versioned(name: str) -> Any:
    """Only these features ask a node for its version."""
    def get(self: Any) -> Any:
        return getattr(_features_class(self.connection.sqlite_version_info)(self.connection), name)

    return cached_property(get)


_VersionedFeatures: Any = type("_VersionedFeatures", (features.DatabaseFeatures,), {
    name: _versioned(name) for name in vars(features.DatabaseFeatures)
    if not name.startswith("_") and _depends_on_version(name)})


class DatabaseFeatures(_VersionedFeatures):
    max_query_params = 999  # a node cannot be asked for its limit

    @property
    def can_rollback_ddl(self) -> bool:
        """On partitions, a transaction cannot change both the schema and rows."""
        return not self.connection.is_partitioned

    @property
    def test_db_allows_multiple_connections(self) -> bool:
        """Django never closes its connection to a database in memory, which such tests do."""
        return not self.connection.is_in_memory_db()
