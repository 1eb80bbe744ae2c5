# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="import, misc"
"""Django's test databases.  That of NAME is test_NAME, in the same folder or cluster."""
import contextlib
import os
import sys
from typing import Any

from django.db import NotSupportedError
from django.db.backends.sqlite3 import creation

from .. import _client, _database, dbapi
from .._library import NotFoundError

# Django connects for each request.  These references keep each alias's database, and its cache,
# open in between.
kept_open: dict[str, object] = {}


def is_address(name: object) -> bool:
    return isinstance(name, str) and name.startswith("kiln://")


class DatabaseCreation(creation.DatabaseCreation):
    def _get_test_db_name(self) -> str:
        settings = self.connection.settings_dict
        given = os.fspath(settings["TEST"]["NAME"] or settings["NAME"] or ":memory:")
        given = given if is_address(given) else given.removesuffix(dbapi._CONCURRENT)
        if given == ":memory:":
            return f"file:memorydb_{self.connection.alias}?mode=memory&cache=shared"
        if settings["TEST"]["NAME"] or self.is_in_memory_db(given):
            return str(given)
        folder, name = os.path.split(given.rstrip("/"))
        return str(os.path.join(folder, f"test_{name}"))

    def _client(self, name: str) -> _client.Client:
        params = self.connection.get_connection_params()
        return _client.connect(name.partition("?")[0], **{
            key: value for key, value in params.items() if key in dbapi._CREDENTIALS})

    def _exists(self, name: str) -> bool:
        if not is_address(name):
            return not self.is_in_memory_db(name) and os.path.exists(name)
        try:
            with self._client(name) as client:
                client.partitions()
        except NotFoundError:
            return False
        return True

    def _create_test_db(self, verbosity: int, autoclobber: bool, keepdb: bool = False) -> str:
        """The first connection creates it."""
        name = self._get_test_db_name()
        if not keepdb and self._exists(name):
            if not autoclobber and input(f"Type 'yes' to delete the test database '{name}', or "
                                         "'no' to cancel: ") != "yes":
                self.log("Tests cancelled.")
                sys.exit(1)
            self._destroy_test_db(name, verbosity)
        return name

    def _destroy_test_db(self, test_database_name: str, verbosity: int) -> None:
        kept_open.clear()
        if not self._exists(test_database_name):
            return
        if is_address(test_database_name):
            with self._client(test_database_name) as client:
                client.drop()
        else:
            with contextlib.suppress(NotFoundError):
                _database.remove(test_database_name)
            with contextlib.suppress(FileNotFoundError):
                os.rmdir(os.path.join(test_database_name, "rfl"))
            os.rmdir(test_database_name)

    def test_db_signature(self) -> tuple[object, ...]:
        return (self._get_test_db_name(),)

    def get_test_db_clone_settings(self, suffix: object) -> dict[str, Any]:
        settings = self.connection.settings_dict
        return {**settings, "NAME": f"{settings['NAME']}_{suffix}"}

    def _clone_test_db(self, suffix: object, verbosity: int, keepdb: bool = False) -> None:
        source = self.connection.settings_dict["NAME"]
        target = self.get_test_db_clone_settings(suffix)["NAME"]
        if is_address(source) or self.is_in_memory_db(source):
            raise NotSupportedError("parallel tests need a directory as kiln's test database")
        if keepdb and self._exists(target):
            return
        self._destroy_test_db(target, verbosity)
        secret = self.connection.settings_dict["OPTIONS"].get("secret")
        with _database.open(source, shared=True, create=False, secret=secret) as database:
            database.copy(target)

    def setup_worker_connection(self, _worker_id: object) -> None:
        self.connection.settings_dict.update(self.get_test_db_clone_settings(_worker_id))
        self.connection.close()
