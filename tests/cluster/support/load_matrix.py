# SPDX-License-Identifier: Apache-2.0
"""load_matrix.py NODES -- load generated tables in many ways, and compare their answers.

A table has three *parts*, each of which becomes a file or a frame.  A *way* is a format, an
interface, a target and so on.  Its database also has a *neighbour*: a table with the same names.

The types of a *plain* table are unambiguous.  No way may refuse it, and DuckDB has its answers.
In a *mixed* table, each part gives a column another kind of values.  Its answers are those of one
load into an empty directory.  A later load may refuse a column, if the remedy works.

KILN_TEST_SECTION is a regular expression that selects ways by their printed names.
"""
import collections
import contextlib
import datetime as dt
import gzip
import itertools
import json
import os
import random
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq

import kiln

KILN = os.environ["KILN_BUILD"] + "/bin/kiln"
SEED = os.environ.get("KILN_SEED", "1")
IS_LONG = os.environ.get("KILN_TEST_LONG") == "1"
TYPED = ("parquet", "arrow")
DAY, NOON = dt.date(2025, 1, 30), dt.datetime(2025, 1, 30, 12, 5)
totals = collections.Counter()

# ---- ways ----

CHOICES = {
    "format": ("csv", "jsonl", "parquet", "arrow", "each"),
    "layout": ("files", "gzip", "tar", "hive", "hive-zip"),
    "interface": ("command", "killed", "python"),
    "target": ("directory", "replicas", "partitions"),
    "types": ("inferred", "table", "option"),
    "loads": ("one", "apart", "growing"),  # growing: the folder again, with one more file
    "neighbour": ("alike", "unlike", "later"),
}
Way = collections.namedtuple("Way", CHOICES)


def is_possible(way):
    if way.interface == "python":  # it loads the typed parts, and the command the others
        return (way.format in ("arrow", "each") and way.layout == "files"
                and way.loads == "apart" and way.types != "option")
    return way.format in ("csv", "jsonl") or way.layout in ("files", "hive")


def ways_cover(draw, strength, **fixed):
    """Ways in which all values of any `strength` choices meet."""
    ways = list(filter(is_possible, map(Way._make, itertools.product(*(CHOICES | fixed).values()))))
    draw.shuffle(ways)
    unmet = {way: set(itertools.combinations(way, strength)) for way in ways}
    while unmet:
        best = max(unmet, key=lambda way: len(unmet[way]))
        yield best
        unmet = {way: rest for way, own in unmet.items() if (rest := own - unmet[best])}


# ---- files and loads ----

class Fault(Exception):
    pass


def cell(value):
    if isinstance(value, str):
        return value if re.fullmatch(r"[\w/-]+", value) else '"' + value.replace('"', '""') + '"'
    return "" if value is None else str(value).lower()


def part_write(part, form, path):
    path.parent.mkdir(parents=True, exist_ok=True)
    if form == "parquet":
        return pq.write_table(part, path, row_group_size=len(part) // 2)
    if form == "arrow":
        with pa.ipc.new_file(path, part.schema) as writer:
            return writer.write_table(part, len(part) // 2)
    rows = part.to_pylist()
    if form == "csv":
        lines = [",".join(map(cell, row)) for row in [part.column_names, *map(dict.values, rows)]]
    else:
        lines = [json.dumps({key: value for key, value in row.items()
                             if value is not None or key != "rare" or row is rows[0]}, default=str)
                 for row in rows]
    text = "\n".join(lines).encode() + b"\n"
    path.write_bytes(gzip.compress(text, 1) if path.suffix == ".gz" else text)


def batches_of(part):
    """A frame of two batches, of which the loader sees only the first before it stores rows."""
    return pa.Table.from_batches(part.to_batches(len(part) // 2))


def files_write(way, parts):
    """Add (number, part, format) to the folder `in`.  Returns the last path."""
    archive = {"tar": "tgz", "hive-zip": "zip"}.get(way.layout)
    for number, part, form in parts:
        path = Path("work/members" if archive else "work/in")
        if way.layout.startswith("hive"):
            path, part = path / f"{number}/year={part['year'][0]}", part.drop_columns("year")
        path /= f"{number}.{form}" + ".gz" * (way.layout == "gzip")
        part_write(part, form, path)
    if archive:
        path = Path(f"work/in/{number}.{archive}")
        path.parent.mkdir(exist_ok=True)
        with zipfile.ZipFile(path, "w") if archive == "zip" else tarfile.open(path, "w:gz") as out:
            for member in sorted(Path("work/members").rglob("*.*")):
                (out.write if archive == "zip" else out.add)(member)
        shutil.rmtree("work/members")
    return path


def run(*arguments):
    done = subprocess.run([KILN, *arguments], capture_output=True, text=True, timeout=120)
    if done.returncode != 0:
        raise Fault(f"{arguments[0]} fails: " + done.stderr.strip().rpartition("\n")[2])
    return done.stdout


def load_kill(url, arguments, least):
    with subprocess.Popen([KILN, *arguments], stdout=subprocess.DEVNULL,
                          stderr=subprocess.DEVNULL) as process:
        for _ in range(1000):
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(0.02)
            with contextlib.suppress(Fault):
                if process.poll() is not None or int(run("count", url, "t")) >= least:
                    break
        process.kill()
    totals["kills"] += process.returncode == -9


def parts_load(draw, way, url, parts, forms, types=(), remedies=None):
    """Returns the parts in the order of their loads.

    `remedies` gets the type of each refused column.  Without it, a refusal is a fault.
    """
    order = [(number, parts[i], forms[i]) for number, i in enumerate(draw.sample(range(3), 3))]
    stored = 0
    for group in [order] if way.loads == "one" else [[entry] for entry in order]:
        path, rows = files_write(way, group), sum(len(part) for _, part, _ in group)
        if way.loads != "apart":
            path = "work/in"
        elif way.interface == "killed":  # a file that is named alone would be stored again
            path = f"{path}*"
        chosen, least = list(types), stored + draw.randint(1, rows // 2)
        while True:  # each round declares another column
            arguments = ["record", "load", url, "t", path]
            arguments += ["--type", ",".join(chosen)] if chosen else []
            try:
                if way.interface == "killed":
                    load_kill(url, [*arguments, "--batch", str(rows // 30 + 1)], least)
                if way.interface == "python" and group[0][2] in TYPED and not chosen:
                    with kiln.connect(url) as client:
                        client.load("t", batches_of(group[0][1]))
                else:
                    run(*arguments)
                break
            except (Fault, kiln.Error) as error:
                advice = re.search(r"--type '(\w+):text'", str(error))
                expected = stored or re.search("in some file, no (date|number)", str(error))
                if not advice or remedies is None or not expected or advice[1].lower() in remedies:
                    raise
                remedy = draw.choice(re.findall(r":(text|any)\b", str(error)))
                remedies[advice[1].lower()] = remedy
                chosen.append(f"{advice[1]}:{remedy}")
                totals["remedies"] += 1
        stored += rows
    return [part for _, part, _ in order]


def names_vary(draw, parts, forms):
    """The keys of JSON keep their case, so they have that of the table."""
    return parts if "jsonl" in forms else [part.rename_columns(
        [draw.choice((name, name.upper())) if name != "year" else name
         for name in part.column_names]) for part in parts]


def ask(client, query):
    return [tuple(row) for row in client.sql(query)]


def compare(what, got, wanted):
    for one, other in itertools.zip_longest(got, wanted, fillvalue="nothing"):
        if one != other:
            raise Fault(f"{what}: {one}, not {other}")


@contextlib.contextmanager
def database(way, part):
    """A new database, whose neighbour must keep its answers.  It has the names of the part."""
    def neighbour_answers():
        with kiln.connect(url) as client:
            sums = ", ".join(f"sum({name} = '{DAY}'), sum({name} > '8')" for name in names)
            return [ask(client, f"SELECT {each} FROM other ORDER BY n") for each in ("*", sums)]

    totals["databases"] += 1
    url = "work/db" if way.target == "directory" else f"{sys.argv[1]}/d{totals['databases']}"
    names = [name for name in part.column_names if name != "n"]
    shutil.rmtree("work", ignore_errors=True)
    if way.neighbour != "alike":
        part = pa.table({"n": [1, 2]} | dict(zip(names, itertools.cycle(
            ([DAY, None], [7, 10], ["unknown", "9"], [0.5, 9.0], [True, False])))))
    part_write(part[:20], "csv", Path("work/other.csv"))
    with kiln.connect(url) as client:
        client.create(*(3, 1) if way.target == "partitions" else ())
    try:
        if way.neighbour != "later":
            run("record", "load", url, "other", "work/other.csv")
            before = neighbour_answers()
        yield url
        if way.neighbour != "later":
            compare("the neighbour", neighbour_answers(), before)
    finally:
        with kiln.connect(url) as client:
            client.drop()


def reader(way, url):
    if way.neighbour == "later":
        run("record", "load", url, "other", "work/other.csv")
    return kiln.connect(url)


def attempt(title, check, way, *arguments):
    title += " " + " ".join(way)
    if re.search(os.environ.get("KILN_TEST_SECTION", ""), title):
        totals["ways"] += 1
        try:
            check(random.Random(f"{SEED} {title}"), way, *arguments)
        except (Fault, kiln.Error) as error:
            totals["faults"] += 1
            print(f"FAULT: {title}: {error}")


# ---- plain tables ----

DECLARATION = """CREATE TABLE t(n INTEGER PRIMARY KEY, units INTEGER DEFAULT 7, price REAL,
    word TEXT DEFAULT 'none', rare INTEGER, paid BOOLEAN, never TEXT, day DATE, extra REAL,
    seen INSTANT, zip TEXT, due TEXT, tip INTEGER, year INTEGER)"""
OPTION = ("price:double", "zip:text", "due:text", "tip:int", "seen:datetime", "year:int")
QUERIES = [
    "SELECT * FROM t WHERE n < 999 OR rare > 0 ORDER BY n",
    *(f"SELECT count(*), sum(n) FROM t WHERE {condition}" for condition in (
        "true", f"day = '{DAY}'", f"day > '{DAY}'", f"seen <= '{NOON}'", f"due = '{DAY}'",
        "zip = '99501'", "zip < '2'", "tip > 9", "price / 2 = 1.5", "paid", "word = ''",
        "units IS NULL", "never IS NULL", "year = 2024")),
    "SELECT year, sum(units), sum(price), max(tip), sum(rare), sum(extra), min(day), max(seen),"
    " min(zip), count(DISTINCT due), count(word) FROM t GROUP BY year ORDER BY year"]


def plain_parts(draw, rows):
    fractions, codes, words, tips, rare = (draw.randrange(3) for _ in range(5))
    days = [DAY + dt.timedelta(n) for n in range(-2, 40, 2)]
    for i in range(3):
        def some(values):
            share = draw.choice((0, 0.1, 0.6))
            return [draw.choice(values) if draw.random() >= share else None for _ in range(rows)]

        # In any part of 20,000, this row lies between the 64 runs of 256 that a sample would read.
        place = 275 % rows
        part = pa.table({
            "n": range(i + 1, 3 * rows + 1, 3),
            "units": pa.array(some(range(-5, 99)), draw.choice(("int16", "int64"))),
            "price": some([0.5, 3.0, 107.25] if i == fractions else [3, 10, 200]),
            "word": some(["tea", "", 'a "b", c', "two\nlines", "Zürich", "12"]),
            "rare": pa.array([5 if (i, n) == (rare, place) else None for n in range(rows)], "i8"),
            "paid": some([True, False]),
            "never": pa.nulls(rows),
            "day": some(days),
            "extra": some([0.25, -8.5]),
            "seen": some([NOON + dt.timedelta(hours=n) for n in range(-30, 30)]),
            "zip": some(["99501", "01234" if i == codes else "10115"]),
            "due": some([str(DAY), "unknown" if i == words else "2024-12-01"]),
            "tip": some([9, 100]) if i == tips else pa.nulls(rows),
            "year": [2023 + i] * rows})
        yield part.drop_columns("extra") if i == 1 else part


def rows_as(schema, rows):
    """SQL returns a date as text, and a date is a date-time at midnight."""
    def instant(value):
        with contextlib.suppress(ValueError):
            return dt.datetime.fromisoformat(str(value)).replace(tzinfo=None)
        return value

    return [tuple(instant(value) if pa.types.is_temporal(field.type) else value
                  for field, value in zip(schema, row)) for row in rows]


def rows_of(table):
    return zip(*(column.to_pylist() for column in table.columns))


def duckdb_answers(parts):
    duckdb.sql("SET threads = 1")
    for name, part in zip("abc", parts):
        duckdb.register(name, part.rename_columns([*map(str.lower, part.column_names)]))
    duckdb.sql("CREATE OR REPLACE TABLE t AS "
               "FROM a UNION ALL BY NAME FROM b UNION ALL BY NAME FROM c")
    return [pa.table(duckdb.sql(query)) for query in QUERIES]


def plain_check(draw, way, parts):
    forms = draw.sample(CHOICES["format"][:4], 3) if way.format == "each" else [way.format] * 3
    with database(way, parts[0]) as url:
        if way.types == "table":
            run("sql", url, DECLARATION)
        loaded = parts_load(draw, way, url, names_vary(draw, parts, forms), forms,
                            OPTION if way.types == "option" else ())
        answers = duckdb_answers(parts if way.types == "table" else loaded)
        with reader(way, url) as client:
            header = run("sql", url, "SELECT * FROM t LIMIT 1", "--csv").split()[0]
            compare("the columns", header.lower().split(","), answers[0].column_names)
            for query, answer in zip(QUERIES, answers):
                compare(query, rows_as(answer.schema, ask(client, query)),
                        rows_as(answer.schema, rows_of(answer)))
            table, schema = client.sql(QUERIES[0]).to_arrow_table(), answers[0].schema
        compare("Arrow", rows_as(schema, rows_of(table)), rows_as(schema, rows_of(answers[0])))
        untyped = ("never", "day") if way.types == "table" else ("never",)  # DATE is SQLite's text
        for got, wanted in zip(table.schema, schema):
            for test in (pa.types.is_integer, pa.types.is_boolean, pa.types.is_temporal):
                if wanted.name not in untyped and test(got.type) != test(wanted.type):
                    raise Fault(f"the Arrow type: {got}, not {wanted}")


def plain_try(title, rows, strength, **fixed):
    draw = random.Random(f"{SEED} {title}")
    parts = list(plain_parts(draw, rows))
    for way in ways_cover(draw, strength, **fixed):
        attempt(title, plain_check, way, parts)


# ---- mixed tables ----

NUMBERS = {"int": [7, 10], "short": pa.array([7, -3], "int16"), "long": [7, 2 ** 53 + 1],
           "double": [7.0, 2.5], "whole": [7.0, 10.0], "code": ["007", "10"],
           "grouped": ["1,234", "7"], "money": ["1,234.5", "7"]}
DATES = {"date": [DAY, DAY], "instant": [NOON, NOON], "both": [str(DAY), "2025-01-30T12:05:00Z"],
         "doubtful": ["01/02/2025"] * 2, "dmy": ["30/01/2025", "01/02/2025"],
         "compact": [20250130] * 2, "gaps": [str(DAY), ""]}
OTHERS = {"text": ["unknown", "7"], "bool": [True, False], "empty": ["", None], "absent": None,
          "null": pa.nulls(2), "no_text": pa.nulls(2, "string"), "no_double": pa.nulls(2, "double")}
KINDS = NUMBERS | DATES | OTHERS
MEANINGS = {"": None, "none": None, "true": 1, "false": 0, "30/01/2025": dt.datetime(2025, 1, 30),
            "01/02/2025": dt.datetime(2025, 2, 1)}


def meaning(value):
    """What a value stands for, in any type or spelling."""
    for read in (lambda text: MEANINGS[text.lower()],
                 lambda text: dt.datetime.fromisoformat(text.rstrip("Z")), int, float):
        with contextlib.suppress(KeyError, ValueError):
            return read(str(value).replace(",", "").removesuffix(".0"))
    return value


def mixed_answers(client, name):
    rows = ask(client, f"SELECT {name}, {name} = '{DAY}', {name} = '7', {name} > 8 "
               "FROM t ORDER BY n")
    column = client.sql(f"SELECT {name} FROM t ORDER BY n").to_arrow_table()[0]
    kind = str(column.type).removeprefix("large_")  # the width of offsets changes no value
    return rows, column.null_count == len(column) or (kind, column.to_pylist())


def mixed_check(draw, way, parts, forms, answers):
    """The first way fills `answers`."""
    names = sorted({name for part in parts for name in part.column_names})
    remedies, faults = {}, []
    with database(way, draw.choice(parts)) as url:
        parts_load(draw, way, url, names_vary(draw, parts, forms) if answers else parts, forms,
                   remedies=remedies)
        with reader(way, url) as client:
            header = run("sql", url, "SELECT * FROM t LIMIT 1", "--csv").split()[0]
            compare("the columns", sorted(header.lower().split(",")), names)
            for name in names:
                got = mixed_answers(client, name)
                values = [row[0] for row in got[0]]
                written = [row.get(name) for part in parts for row in part.to_pylist()]
                if list(map(meaning, values)) != list(map(meaning, written)) or (
                        remedies.get(name) == "text" and {int, float} & set(map(type, values))):
                    faults.append(f"{name}: {values} for {written}")
                elif way.interface == "python" and re.search("no_text|no_double", name):
                    pass  # in a frame of several batches, the type of a column of nulls counts
                elif name not in remedies and repr(got) != answers.setdefault(name, repr(got)):
                    faults.append(f"{name}: {got}, not {answers[name]}")
    if faults:
        raise Fault("\n    ".join(["other answers", *faults]))


def mixed_try(forms, width):
    title = "mixed " + "+".join(forms)
    draw = random.Random(f"{SEED} {title}")
    columns = [draw.choices(list(draw.choice((NUMBERS, DATES, KINDS))) * 2 + list(OTHERS), k=3)
               for _ in range(width)] + [["double", "short", "long"], ["long", "absent", "whole"]]
    parts = [pa.table({"n": [2 * i, 2 * i + 1]} | {
        "_".join(kinds): KINDS[kinds[i]] for kinds in columns if kinds[i] != "absent"})
        for i in range(3)]
    first, answers = Way("each", "files", "command", "directory", "inferred", "one", "later"), {}
    ways = ways_cover(draw, 1, format=["each"], layout=["files"], types=["inferred"])
    for way in [first, *ways]:
        attempt(title, mixed_check, way, parts, forms, answers)


def main():
    plain_try("plain", 60, 3 if IS_LONG else 2)
    plain_try("large", 20000, 1, types=["inferred"], **{} if IS_LONG else {
        "format": ["arrow"], "layout": ["files"], "interface": ["command", "python"]})
    for forms in itertools.combinations_with_replacement(CHOICES["format"][:3 + IS_LONG], 3):
        if IS_LONG or len(set(forms)) != 2:
            mixed_try(forms, 60 if IS_LONG else 24)
    print(dict(totals))
    sys.exit(totals["faults"] > 0 or totals["ways"] == 0)


main()
