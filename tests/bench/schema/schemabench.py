# SPDX-License-Identifier: Apache-2.0
"""The CPU time of DDL and introspection among many tables, on kiln and on sqlite3."""
import argparse
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "python"))
import engines  # noqa: E402


def create(db: Any, number: int) -> None:
    db.execute(f"CREATE TABLE t{number}(id INTEGER PRIMARY KEY, name TEXT UNIQUE, "
               f"parent INTEGER REFERENCES t{number // 2})")
    db.execute(f"CREATE INDEX i{number} ON t{number}(parent)")


def measure(engine: str, table_count: int, count: int, rows: list[str]) -> dict[str, Any]:
    """Return each row's microseconds for one repetition, and its last result."""
    with tempfile.TemporaryDirectory() as directory:
        def connect() -> Any:
            return engines.connect(engine, directory, isolation_level=None)

        def run(*texts: str) -> Callable[[int], Any]:
            """In the texts, {n} is the number of the repetition."""
            return lambda n: [db.execute(text.format(n=n)).fetchall()
                              for text in texts][-1]

        def elsewhere(n: int) -> Any:
            other.execute(f"CREATE TABLE u{n}(a)")
            return db.execute("PRAGMA foreign_key_check").fetchall()

        def cold(_: int) -> Any:
            new = connect()
            found = new.execute("SELECT count(*) FROM sqlite_master").fetchall()
            new.close()
            return found

        db, other = connect(), connect()
        db.execute("PRAGMA foreign_keys = OFF")  # as in SQLite; the tables are dropped in any order
        db.execute("BEGIN")
        for number in range(table_count):
            create(db, number)
            db.execute(f"INSERT INTO t{number} VALUES (1, 'first', 1)")
        db.execute("COMMIT")
        for each in db, other:
            each.execute("PRAGMA foreign_key_check").fetchall()
            each.execute("SELECT * FROM sqlite_master").fetchall()
        work: dict[str, Callable[[int], Any]] = {
            "create": lambda n: create(db, table_count + n),
            "tables": run("SELECT name FROM sqlite_master WHERE type = 'table' ORDER BY name"),
            "table-text": run("SELECT sql FROM sqlite_master WHERE name = 't{n}'"),
            "table_info": run("PRAGMA table_info(t{n})"),
            "index_list": run("PRAGMA index_list(t{n})"),
            "index_info": run("PRAGMA index_info(i{n})"),
            "foreign_key_list": run("PRAGMA foreign_key_list(t{n})"),
            "foreign_key_check": run("PRAGMA foreign_key_check"),
            "add-and-check": run("ALTER TABLE t{n} ADD COLUMN c", "PRAGMA foreign_key_check"),
            "rename-column": run("ALTER TABLE t{n} RENAME name TO title"),
            "rename": run("ALTER TABLE t{n} RENAME TO r{n}", "ALTER TABLE r{n} RENAME TO t{n}"),
            "roll-back": run("BEGIN", "CREATE TABLE undone(a)", "ROLLBACK", "SELECT id FROM t{n}"),
            "other-session": elsewhere,
            "new-session": cold,
            "drop-index": run("DROP INDEX i{n}"),
            "drop": run("DROP TABLE t{n}")}
        figures = {}
        for name, step in work.items():
            if rows and name not in rows:
                continue
            begin = time.process_time()
            found = [step(n) for n in range(count)]
            figures[name] = ((time.process_time() - begin) / count * 1e6, found[-1])
        db.close()
        other.close()
        return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", help="the rows to run; all by default")
    parser.add_argument("--tables", default="300,5000", help="the sizes of the schema")
    parser.add_argument("--count", type=int, default=10, help="repetitions of each row")
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--only", choices=engines.ENGINES, help="one engine in this process")
    arguments = parser.parse_args()
    print(engines.versions())
    for table_count in map(int, arguments.tables.split(",")):
        work = (table_count, min(arguments.count, table_count), arguments.rows)
        if arguments.only:
            print({name: round(pair[0]) for name, pair in measure(arguments.only, *work).items()})
            continue
        rounds = [{engine: engines.in_child(measure, engine, *work)
                   for engine in engines.in_turns(index)} for index in range(arguments.rounds)]
        print(f"\n{f'{table_count} tables':20}{'kiln':>10}{'sqlite3':>10}{'worst':>8}")
        for name in rounds[0]["kiln"]:
            if any(each["kiln"][name][1] != each["sqlite3"][name][1] for each in rounds):
                sys.exit(f"{name}: the engines give different results")
            ours, theirs = max(((each["kiln"][name][0], each["sqlite3"][name][0])
                                for each in rounds), key=lambda pair: pair[0] / pair[1])
            print(f"{name:20}{ours:10.0f}{theirs:10.0f}{ours / theirs:8.2f}", flush=True)


if __name__ == "__main__":
    main()
