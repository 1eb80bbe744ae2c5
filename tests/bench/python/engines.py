# SPDX-License-Identifier: Apache-2.0
"""What the Python benchmarks share: kiln and sqlite3 with equal settings, and child processes."""
import multiprocessing
import os
import sqlite3
import sys
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
BUILD = Path(os.environ.get("KILN_BUILD", ROOT / "build")).resolve()
ENGINES = ("kiln", "sqlite3")
CACHE_BYTES = 256 << 20
FORK = multiprocessing.get_context("fork")

os.environ["KILN_LIBRARY"] = str(BUILD / "lib" / "libkiln.so")
sys.path.insert(0, str(ROOT / "bindings" / "python"))
sys.dont_write_bytecode = True


def connect(engine: str, directory: str, sqlite_defaults: bool = False, **options: Any) -> Any:
    """Connect through the DB-API.  Both engines sync each commit, and have the same cache size."""
    path = os.path.join(directory, engine)
    if engine == "kiln":
        import kiln.dbapi
        import kiln.sqlite3
        kiln.cache_limit(CACHE_BYTES)
        return (kiln.sqlite3 if sqlite_defaults else kiln.dbapi).connect(path, **options)
    connection = sqlite3.connect(path, **options)
    connection.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"
                             f"PRAGMA cache_size = -{CACHE_BYTES // 1024}")
    return connection


def in_turns(round_index: int) -> tuple[str, ...]:
    """The engines, in an order that alternates from round to round."""
    return ENGINES[::-1] if round_index % 2 else ENGINES


def in_child(function: Callable[..., Any], *arguments: object) -> Any:
    """Call a function in a new process, so that no other measurement pays for its threads."""
    with ProcessPoolExecutor(1, FORK) as pool:
        return pool.submit(function, *arguments).result()


def versions() -> str:
    return f"Python {sys.version.split()[0]}, SQLite {sqlite3.sqlite_version}"
