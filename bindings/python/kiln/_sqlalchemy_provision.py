# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="import, misc"
"""The hooks with which SQLAlchemy's test suite prepares a database for a kiln:// URL."""
import atexit
import os
import shutil
import tempfile
from typing import Any

from sqlalchemy import event, pool
from sqlalchemy.dialects.sqlite import provision as _registers_sqlite_hooks  # noqa: F401
from sqlalchemy.testing import provision

from . import _sqlalchemy_aio, dbapi

for _name in ("temp_table_keyword_args", "upsert", "post_configure_testing_engine"):
    if _hook := getattr(provision, _name, None):  # SQLAlchemy 1.4 has only the first
        _hook.for_db("kiln")(_hook.fns.get("sqlite", _hook.fns["*"]))


@provision.generate_driver_url.for_db("kiln")
def _driver_url(url: Any, driver: str, query: str) -> Any:
    return url if driver in ("kiln", "aio") else None


@provision.post_configure_engine.for_db("kiln")
def _attach_schema(url: Any, engine: Any, follower: object) -> None:
    """The tests expect a second schema.  It is an attached SQLite file, which a node refuses."""
    if engine.url.host:
        engine.dialect.supports_schemas = False
        return
    if isinstance(engine.pool, pool.QueuePool):  # tests expect their temporary tables to reappear
        engine.pool._pool.use_lifo = True
    folder = tempfile.mkdtemp()
    atexit.register(shutil.rmtree, folder, ignore_errors=True)

    @event.listens_for(pool.Pool, "connect")  # some tests create another engine
    def attach(connection: Any, record: object) -> None:
        if isinstance(connection, dbapi.Connection | _sqlalchemy_aio._Connection):
            connection.execute("ATTACH ? AS test_schema", [os.path.join(folder, "schema.sqlite")])


@provision.stop_test_class_outside_fixtures.for_db("kiln")
def _drop_temporaries(config: object, engine: Any, test_class: type) -> None:
    engine.dispose()
