# SPDX-License-Identifier: Apache-2.0
"""Load a file into a new DuckDB file.  Print the seconds, CPU seconds and row count.

usage: loadbench_duckdb.py DATABASE FILE none|first|afterwards COLUMN...

The third argument says when the columns get their indexes.  The start of Python is not timed.
"""
import sys
import time

import duckdb


def main() -> None:
    database, path, when, *columns = sys.argv[1:]
    source = f"SELECT * FROM '{path}'"
    indexes = [f"CREATE INDEX by_{column} ON orders({column})" for column in columns]
    statements = {"none": [f"CREATE TABLE orders AS {source}"],
                  "first": [f"CREATE TABLE orders AS {source} LIMIT 0", *indexes,
                            f"INSERT INTO orders {source}"],
                  "afterwards": [f"CREATE TABLE orders AS {source}", *indexes]}[when]
    start, cpu_start = time.perf_counter(), time.process_time()
    with duckdb.connect(database) as connection:
        for statement in ("SET enable_progress_bar = false", *statements, "CHECKPOINT"):
            connection.execute(statement)
    seconds, cpu_seconds = time.perf_counter() - start, time.process_time() - cpu_start
    with duckdb.connect(database) as connection:
        count = connection.execute("SELECT count(*) FROM orders").fetchall()[0][0]
    print(seconds, cpu_seconds, count)


if __name__ == "__main__":
    main()
