# SPDX-License-Identifier: Apache-2.0
"""The command $KILN_COMMAND, with files that pyarrow, DuckDB and Polars write and read."""
import datetime
import decimal
import gzip
import io
import json
import os
import random
import resource
import shutil
import struct
import subprocess
import tempfile
import unittest
from pathlib import Path

import duckdb
import polars
import pyarrow as pa
import pyarrow.parquet as pq

KILN = os.environ["KILN_COMMAND"]
UTC = datetime.timezone.utc


def run(*words, status=0, **options):
    done = subprocess.run([KILN, *map(str, words)], stderr=subprocess.PIPE, check=False,
                          **{"stdout": subprocess.PIPE, **options})
    assert status is None or done.returncode == status, (words, done.returncode, done.stderr)
    return done


def load(*words, **options):
    return int(run("record", "load", "db", "t", *words, **options).stdout)


def refused(*words, **options):
    return run("record", "load", "db", "t", *words, status=1, **options).stderr.decode()


def stored():
    lines = run("record", "dump", "db", "t", "--json", status=None).stdout.splitlines()
    return [{key: value for key, value in json.loads(line).items() if key != "$id"}
            for line in lines]


def dumped():
    file = io.BytesIO(run("record", "dump", "db", "t", "--parquet").stdout)
    return pq.read_table(file, page_checksum_verification=True).drop_columns("$id")


def ipc(table, kind=pa.ipc.new_file, rows=None, **options):
    sink = io.BytesIO()
    with kind(sink, table.schema, options=pa.ipc.IpcWriteOptions(**options)) as writer:
        writer.write_table(table, rows)
    return sink.getvalue()


def numbered(count, first=0):
    numbers = range(first, first + count)
    return pa.table({"n": numbers, "word": [f"word {n}" for n in numbers]})


def mixed(count=300):
    def column(kind, value):
        return pa.array([None if n % 7 == 3 else value(n) for n in range(count)], kind)
    start = datetime.datetime(2025, 1, 1, tzinfo=UTC)
    return pa.table({
        "small": column(pa.int32(), lambda n: n - 5),
        "large": column(pa.int64(), lambda n: n * 3**33),
        "real": column(pa.float64(), lambda n: n / 8),
        "flag": column(pa.bool_(), lambda n: n % 3 == 0),
        "text": column(pa.string(), lambda n: "é" * (n % 20)),
        "blob": column(pa.binary(), lambda n: bytes([n % 256, 0])),
        "day": column(pa.date32(), lambda n: start.date() + datetime.timedelta(n)),
        "at": column(pa.timestamp("us", "UTC"), lambda n: start + datetime.timedelta(0, n, n)),
        "price": column(pa.decimal128(12, 2), lambda n: decimal.Decimal(n * 7) / 100),
        "tags": column(pa.list_(pa.string()), lambda n: ["a", None, "c"][:n % 4]),
        "point": column(pa.struct([("x", pa.int64()), ("y", pa.string())]),
                        lambda n: {"x": n, "y": None if n % 2 else "y"})})


class Case(unittest.TestCase):
    def setUp(self):
        folder = tempfile.mkdtemp(dir=os.getcwd())
        self.addCleanup(shutil.rmtree, folder)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(folder)

    def same(self, actual, expected):
        self.assertEqual(len(actual), len(expected))
        for number, (left, right) in enumerate(zip(actual, expected)):
            self.assertEqual(left, right, f"row {number + 1}")


class Rights(Case):
    def test_output_is_no_more_readable_than_the_database(self):
        load("--create", input=b'{"n":1}')
        os.chmod("db", 0o755)
        for mode in (0o644, 0o600):
            os.chmod("db/data.kdb", mode)
            for form in ("--parquet", "--arrow"):
                for words in (("record", "dump", "db", "t"), ("sql", "db", "SELECT n FROM t")):
                    with open("output", "wb") as file:
                        os.chmod("output", 0o644)
                        run(*words, form, stdout=file)
                    self.assertEqual(os.stat("output").st_mode & 0o777, mode, (words, form))


class Reading(Case):
    def test_every_writer_and_format_gives_the_same_values(self):
        table = mixed()
        os.mkdir("in")
        for codec in ("none", "snappy", "zstd", "gzip"):
            pq.write_table(table, f"in/{codec}.parquet", compression=codec, row_group_size=100,
                           data_page_version="2.0" if codec == "zstd" else "1.0")
        duckdb.from_arrow(table).write_parquet("in/duckdb.parquet")
        polars.from_arrow(table).write_parquet("in/polars.parquet")
        polars.from_arrow(table).write_ipc("in/polars.arrow")
        polars.from_arrow(table).write_ipc_stream("in/polars.arrows")
        Path("in/lz4.feather").write_bytes(ipc(table, rows=77, compression="lz4"))
        Path("in/no-extension").write_bytes(ipc(table, pa.ipc.new_stream, rows=77))
        files = sorted(Path("in").iterdir())
        self.assertEqual(load(*files), len(files) * len(table))
        self.same(dumped().cast(table.schema).to_pylist(), table.to_pylist() * len(files))

    def test_a_large_batch_is_cut_at_any_row(self):
        count = 6000
        long = [None if n % 5 == 0 else f"{n:04}" * (n % 400) for n in range(count)]
        table = pa.table({
            "text": long,
            "view": pa.array(long, pa.string_view()),
            "flag": [None if n % 3 == 0 else n % 2 == 0 for n in range(count)],
            "nested": [[{"k": k, "on": k % 2 == 0} for k in range(2 + n % 3)]
                       for n in range(count)],
            "pair": pa.array([[n, -n] for n in range(count)], pa.list_(pa.int16(), 2)),
            "window": pa.array([[n, n + 1] for n in range(count)], pa.list_view(pa.int32())),
            "kind": pa.array([f"k{n % 9}" for n in range(count)]).dictionary_encode(),
            "run": pa.RunEndEncodedArray.from_arrays([1001, 4999, count], ["a", "b", "c"])})
        Path("one.arrow").write_bytes(ipc(table))
        load("one.arrow")
        self.same(stored(), [{key: value for key, value in row.items() if value is not None}
                             for row in table.to_pylist()])

    def test_pipes(self):
        table = numbered(50)
        stream = ipc(table, pa.ipc.new_stream, rows=20)
        self.assertEqual(load("-", input=stream), 50)
        self.assertEqual(load(input=ipc(table, rows=20)), 50)
        self.assertIn("truncated", refused("-", input=stream[:-8]))
        self.assertIn("name each of them", refused("-", input=stream * 2))
        self.assertIn("name each of them", refused("-", input=ipc(table) * 2))
        pq.write_table(table, "a.parquet")
        self.assertEqual(load("-", input=Path("a.parquet").read_bytes()), 50)
        with open("a.parquet", "rb") as file:
            self.assertEqual(load("-", stdin=file), 50)
        self.same(stored(), table.to_pylist() * 4)

    def test_instants_keep_their_zone_after_a_file_without_one(self):
        Path("a.csv").write_text("at\n2024-02-29T13:05:00+01:00\n")
        pq.write_table(pa.table({"at": pa.array([0], pa.timestamp("us"))}), "b.parquet")
        self.assertEqual(load("a.csv") + load("b.parquet"), 2)
        self.assertEqual(dumped().schema.field("at").type, pa.timestamp("us", "UTC"))

    def test_declared_dates_leave_as_dates(self):
        Path("a.csv").write_text("day,at,utc,odd\n"
                                 "03/25/2024,2024-03-25 13:05,2024-03-25 13:05+01,2024-03-25\n"
                                 ",,,soon\n")
        run("sql", "db", "CREATE TABLE t(day DATE, at TIMESTAMP, utc TIMESTAMPTZ, odd DATE)",
            "--create")
        load("a.csv")
        selected = pq.read_table(pa.BufferReader(
            run("sql", "db", "SELECT * FROM t", "--parquet").stdout))
        for table in selected, dumped():
            self.assertEqual([str(table[name][0]) for name in ("day", "at", "utc")],
                             ["2024-03-25", "2024-03-25 13:05:00", "2024-03-25 12:05:00+00:00"])
            self.assertEqual(table.schema.field("day").type, pa.date32())
            self.assertEqual(table["odd"].to_pylist(), ["2024-03-25", "soon"])

    def test_any_json_that_loads_is_written(self):
        rows = [{"map": {f"k{i}": [i, {"v": i}][i % 2]}, "zero": {"a\0b": i}} for i in range(1500)]
        for levels in 20, 45, 55, 250:
            rows[0][f"deep{levels}"] = json.loads("[" * levels + "1" + "]" * levels)
        Path("a.json").write_text(json.dumps(rows))
        load("a.json")
        for row, got in zip(rows, dumped().to_pylist()):
            self.assertEqual(row, {key: json.loads(got[key]) if isinstance(got[key], str)
                                   else got[key] for key in row})

    def test_files_of_several_formats_share_types_by_name(self):
        pq.write_table(pa.table({"amount": [1, 2], "city": ["Oslo", None]}), "a.parquet")
        Path("b.csv").write_text("city,amount,extra\nRome,2.5,x\n")
        Path("c.arrow").write_bytes(ipc(pa.table({"city": pa.nulls(1), "amount": [4]})))
        pq.write_table(pa.table({"amount": pa.array([], pa.int8())}), "d.parquet")
        self.assertEqual(load("a.parquet", "b.csv", "c.arrow", "d.parquet"), 4)
        self.assertEqual(repr(stored()), repr([
            {"amount": 1.0, "city": "Oslo"}, {"amount": 2.0},
            {"city": "Rome", "amount": 2.5, "extra": "x"}, {"amount": 4.0}]))

    def test_declared_types(self):
        pq.write_table(pa.table({"code": [7, 8], "size": [1.0, 2.5]}), "a.parquet")
        self.assertRegex(refused("a.parquet", "--type", "size:int"), r"a\.parquet.*row 2.*size")
        self.assertIn("other", refused("a.parquet", "--type", "other:int"))
        load("a.parquet", "--type", "code:text")
        self.assertEqual(stored(), [{"code": "7", "size": 1.0}, {"code": "8", "size": 2.5}])

    def test_lists_and_structs_as_json(self):
        inner = {"a": 2**60, "b": ['"', None], "c": decimal.Decimal("1.50"), "d": 0.5, "e": True}
        pq.write_table(pa.table({"s": [inner], "l": [[]], "o": [{"m": [1, 2]}], "n": [1]}), "a")
        load("a", "--type", "s:json,L:json,m:json,n:json")
        rows = [{"s": r'{"a":1152921504606846976,"b":["\"",null],"c":1.50,"d":0.5,"e":true}',
                 "l": "[]", "o": {"m": "[1,2]"}, "n": "1"}]
        self.assertEqual(stored(), rows)
        self.assertEqual(dumped().to_pylist(), rows)

    def test_a_declared_type_reads_strings_and_rounds_durations(self):
        pq.write_table(pa.table({"k": ["1"], "span": pa.array([1500], pa.duration("ns"))}), "a")
        self.assertIn("--type NAME:int", refused("a"))
        load("a", "--type", "k:int,span:int")
        self.assertEqual(stored(), [{"k": 1, "span": 2}])

    def test_nulls_and_members_change_no_type(self):
        nulls = pa.table({"$id": [9], "n": pa.nulls(1, "double")})
        pq.write_table(nulls, "a")
        Path("b").write_bytes(ipc(nulls))
        pq.write_table(pa.table({"n": [1], "k": [2], "v": [{"k": 0.5}]}), "c")
        load("a", "b", "c", "--replace")
        self.assertEqual(json.dumps(stored()), '[{}, {"n": 1, "k": 2, "v": {"k": 0.5}}]')

    def test_integers_before_one_that_no_double_holds_stay_integers(self):
        table = pa.table({"n": [7, None, 2**53 + 1, 2**60], "k": [7, None, 8, 2**60]})
        pq.write_table(pa.table({"n": [0.5], "k": [0.5]}), "a")
        pq.write_table(table, "b", row_group_size=2)
        pq.write_table(table, "c", write_statistics=False)
        Path("d").write_bytes(ipc(table, rows=2))
        Path("e").write_bytes(ipc(table, pa.ipc.new_stream, rows=2))
        for name in "bcde":
            run("record", "load", "db", name, "a", name)
            found = run("sql", "db", f"SELECT typeof(n), typeof(k) FROM {name} WHERE n = 7",
                        "--csv")
            self.assertEqual(found.stdout.split()[-1], b"integer,real")

    def test_a_list_keeps_the_integers_before_one_that_no_double_holds(self):
        pq.write_table(pa.table({"n": [[0.5, 1.0]]}), "a")
        pq.write_table(pa.table({"n": [[7, 8], [9, 2**53 + 1]]}), "b")
        load("a", "b")
        self.assertEqual(json.dumps([row["n"] for row in stored()]),
                         '[[0.5, 1.0], [7, 8], [9, {"$int": "9007199254740993"}]]')

    def test_a_stream_cannot_widen_doubles_that_were_integers_in_csv(self):
        Path("a.csv").write_text("n\n0.5\n")
        Path("b.csv").write_text("n\n7\n")
        Path("c").write_bytes(ipc(pa.table({"n": [8, 2**53 + 1]}), pa.ipc.new_stream, rows=1))
        load("a.csv", "b.csv")
        self.assertIn("--type 'n:text' or :any", refused("c"))
        self.assertEqual(json.dumps(stored()), '[{"n": 0.5}, {"n": 7.0}]')
        self.assertEqual(load("c", "--type", "n:any"), 2)

    def test_a_date_among_texts_is_written_as_in_csv(self):
        pq.write_table(pa.table({"day": [datetime.date(2025, 1, 30)]}), "a")
        pq.write_table(pa.table({"day": ["unknown"]}), "b")
        for name in "aba":
            load(name, "--restart")
        self.assertEqual(dumped()["day"].to_pylist(), ["2025-01-30", "unknown", "2025-01-30"])

    def test_dates_of_text_leave_as_dates(self):
        Path("a.csv").write_text("n,day,local,zoned\n"
                                 "1,25.03.2024,2024-03-25 10:00,2024-03-25T10:00Z\n")
        Path("b.json").write_text('{"n":2,"day":"2024-03-26","local":"2024-03-26"}')
        Path("c.csv").write_text("n,day,local\n3,2024-03-27 01:00,2024-03-27 01:00+01\n")
        day, local, zoned = pa.date32(), pa.timestamp("us"), pa.timestamp("us", "UTC")
        for name, types in (("b.json", [day, day]), ("a.csv", [day, local, zoned]),
                            ("c.csv", [local, zoned, zoned])):
            load(name)
            self.assertEqual(dumped().schema.types, [pa.int64(), *types])
            selected = run("sql", "db", "SELECT * FROM t", "--parquet").stdout
            self.assertEqual(pq.read_table(io.BytesIO(selected)), dumped())

    def test_a_later_column_of_dates_ignores_another_table(self):
        Path("a.csv").write_text("n\n1\n")
        Path("b.csv").write_text("n,day\n2,2024-03-26\n")
        run("record", "load", "db", "other", "b.csv")
        load("a.csv")
        load("b.csv")
        self.assertEqual(dumped().schema.types, [pa.int64(), pa.date32()])

    def test_json_without_an_arrow_type_leaves_as_text(self):
        rows = [{"labels": {}, "shape": {"points": [[0.5, 1.5]]}, "n": 1},
                {"labels": {}, "shape": {"points": [[[0.5, 1.5]]]}, "n": {"a": "x"}}]
        Path("a.json").write_text(json.dumps(rows))
        load("a.json")
        selected = run("sql", "db", "SELECT * FROM t", "--parquet").stdout
        for table in dumped(), pq.read_table(io.BytesIO(selected)):
            self.assertEqual([{"labels": json.loads(row["labels"]), "n": json.loads(row["n"]),
                               "shape": {"points": json.loads(row["shape"]["points"])}}
                              for row in table.to_pylist()], rows)

    def test_long_numbers_need_a_declared_type(self):
        table = pa.table({"u": pa.array([(1 << 62) + 1, 10**19, (1 << 63) + 5], pa.uint64()),
                          "d": [decimal.Decimal(text) for text in
                                ("1.5", "-12345678901234567.891", "100000000000000000.123")]})
        pq.write_table(table, "a.parquet")
        self.assertRegex(refused("a.parquet"), r"row 2: column 'u'.*--type NAME:text")
        self.assertRegex(refused("a.parquet", "--type", "u:text,d:any"), "row 2: column 'd'")
        load("a.parquet", "--type", "u:text,d:text")
        self.assertEqual(dumped(), table)
        shutil.rmtree("db")
        load("a.parquet", "--type", "u:double,d:double")
        self.assertEqual(stored(), [{key: float(value) for key, value in row.items()}
                                    for row in table.to_pylist()])

    def test_booleans_of_postgresql_meet_those_of_parquet(self):
        pq.write_table(pa.table({"paid": [True]}), "a.parquet")
        Path("b.sql").write_text("COPY t (paid) FROM stdin;\nf\nt\n\\.\n")
        load("a.parquet", "b.sql")
        self.assertEqual(dumped(), pa.table({"paid": [True, False, True]}))

    def test_a_column_of_several_types_gets_a_note(self):
        pq.write_table(pa.table({"code": [7], "n": [1]}), "a.parquet")
        pq.write_table(pa.table({"code": ["8"], "n": [2.5]}), "b.parquet")
        notes = run("record", "load", "db", "t", "a.parquet", "b.parquet").stderr.decode()
        self.assertRegex(notes, "note: a.parquet: 'code' has int values.*any.*--type")
        self.assertNotIn("'n' has", notes)

    def test_folders_are_columns(self):
        table = pa.table({"n": [1, 2, 3], "year": [2024, 2025, None], "month": ["01", "10", "10"],
                          "city": ["São/Paulo", "a=b c", "x"],
                          "day": [datetime.date(2025, 1, n) for n in (1, 2, 3)]})
        keys = table.column_names[1:]
        pq.write_to_dataset(table, "by-pyarrow", keys)
        duckdb.from_arrow(table).write_parquet("by-duckdb", partition_by=keys)
        polars.from_arrow(table).write_parquet("by-polars", partition_by=keys)
        Path("by-pyarrow/_SUCCESS").touch()
        self.assertEqual(load("by-pyarrow", "by-duckdb", "by-polars"), 9)
        self.same(dumped().select(table.column_names).cast(table.schema).sort_by("n").to_pylist(),
                  [row for row in table.to_pylist() for _ in range(3)])

    def test_packed_and_renamed_files_are_known(self):
        os.mkdir("in")
        pq.write_table(numbered(5), "in/a.parquet")
        Path("in/b.arrows").write_bytes(ipc(numbered(5), pa.ipc.new_stream))
        for name in "a.parquet", "b.arrows":
            Path("f.gz").write_bytes(gzip.compress(Path("in", name).read_bytes()))
            self.assertEqual(load("f.gz", "--restart"), 5)
            archive = shutil.make_archive("f", "zip", "in", name)
            self.assertEqual(load(archive, "--restart"), 5)
            self.assertEqual(load(f"in/{name}"), 5)
            os.rename(f"in/{name}", f"in/other-{name}")
        self.assertEqual(load("in"), 0)

    def test_spark_timestamps_do_not_overflow(self):
        table = pa.table({"at": [datetime.datetime(9999, 12, 31), datetime.datetime(1, 1, 2)]})
        pq.write_table(table, "a.parquet", use_deprecated_int96_timestamps=True, store_schema=False)
        load("a.parquet")
        self.assertEqual(dumped().cast(table.schema), table)

    def test_an_interval_is_refused(self):
        duckdb.sql("SELECT INTERVAL 1 DAY AS pause").write_parquet("a.parquet")
        self.assertRegex(refused("a.parquet"), '"pause".*INTERVAL')

    def test_a_load_continues_inside_a_row_group(self):
        table = numbered(3000)
        for name in ("a.parquet", "a.arrow"):
            shutil.rmtree("db", ignore_errors=True)
            if name == "a.parquet":
                pq.write_table(table, name, row_group_size=700)
            else:
                Path(name).write_bytes(ipc(table, rows=700))
            run("sql", "db", "CREATE TABLE t(n INTEGER, word TEXT); CREATE TRIGGER stop BEFORE "
                "INSERT ON t WHEN new.n = 1600 BEGIN SELECT RAISE(ABORT, 'no'); END", "--create")
            for _ in range(2):
                self.assertIn("row 1601", refused(name, "--batch", 501))
                self.assertEqual(len(stored()), 1503)
            run("sql", "db", "DROP TRIGGER stop")
            load(name, "--batch", 501)
            self.same(stored(), table.to_pylist())


class Damage(Case):
    def test_a_truncated_file_stores_nothing(self):
        table = numbered(100)
        pq.write_table(table, "whole")
        for name, whole in (("a.parquet", Path("whole").read_bytes()), ("a.arrow", ipc(table)),
                            ("a.arrows", ipc(table, pa.ipc.new_stream))):
            for size in (0, 3, len(whole) // 2, len(whole) - 1):
                Path(name).write_bytes(whole[:size])
                self.assertIn(name, refused(name))
        self.assertEqual(stored(), [])

    def test_a_checksum_error_names_the_column(self):
        pq.write_table(numbered(1000), "a.parquet", compression="none", write_page_checksum=True,
                       row_group_size=400, write_statistics=False)
        data = Path("a.parquet").read_bytes()
        Path("a.parquet").write_bytes(data.replace(b"word 555", b"ward 555"))
        self.assertRegex(refused("a.parquet"), r'a\.parquet.*row \d+.*"word".*checksum')
        self.assertEqual(stored(), [])

    def test_a_lost_page_does_not_shift_a_column(self):
        table = numbered(30000)
        pq.write_table(table, "a.parquet", use_dictionary=False, data_page_size=1000,
                       write_page_checksum=True)
        data = bytearray(Path("a.parquet").read_bytes())
        at = pq.read_metadata("a.parquet").row_group(0).column(1).data_page_offset
        self.assertEqual(data[at:at + 2], b"\x15\0")
        data[at + 1] = 2  # an index page, which readers skip
        Path("a.parquet").write_bytes(data)
        self.assertIn('"word"', refused("a.parquet", "--batch", 100))
        self.assertEqual(stored(), [])

    def test_offsets_outside_the_data(self):
        data = ipc(pa.table({"word": ["ab", "cd", "ef"]}))
        Path("a.arrow").write_bytes(data.replace(struct.pack("<4i", 0, 2, 4, 6),
                                                 struct.pack("<4i", 0, 2, 1 << 30, 6)))
        self.assertIn('column "word"', refused("a.arrow"))

    def test_a_huge_size_is_refused(self):
        size = 8 * 12345
        data = ipc(pa.table({"n": [0] * 12345}), compression="zstd")
        prefix = struct.pack("<q", size) + b"\x28\xb5\x2f\xfd"
        self.assertIn(prefix, data)
        Path("a.arrow").write_bytes(data.replace(prefix, struct.pack("<q", 3 << 29) + prefix[8:]))
        self.assertIn("at most 1024 MiB", refused("a.arrow"))

    def test_long_values_are_read_in_smaller_batches(self):
        column = pa.DictionaryArray.from_arrays([0] * 2500, [b"x" * 100000])
        pq.write_table(pa.table({"blob": column}), "a.parquet", store_schema=False)

        def limit():
            resource.setrlimit(resource.RLIMIT_DATA, (250 << 20, 250 << 20))
        if not os.environ.get("KILN_SANITIZE"):
            done = run("record", "load", "db", "t", "a.parquet", "--dry-run", "--json",
                       "--cache", "8M", preexec_fn=limit)
            self.assertEqual(json.loads(done.stdout)["count"], 2500)

    def test_random_damage_stores_no_wrong_row(self):
        table = numbered(400)
        pq.write_table(table, "whole", row_group_size=100, write_page_checksum=True)
        whole = Path("whole").read_bytes()
        pages_size = len(whole) - 8 - struct.unpack("<I", whole[-8:-4])[0]
        chance = random.Random(int(os.environ.get("KILN_SEED", "1")))
        for _ in range(8):
            data = bytearray(whole)
            data[chance.randrange(8, pages_size)] ^= 1 << chance.randrange(8)
            Path("a.parquet").write_bytes(data)
            shutil.rmtree("db", ignore_errors=True)
            done = run("record", "load", "db", "t", "a.parquet", "--batch", 50, status=None)
            self.assertIn(done.returncode, (0, 1))
            rows = stored()
            self.same(rows, table.to_pylist()[:len(rows) if done.returncode else 400])


class Writing(Case):
    def written(self, name, *words):
        with open(name, "wb") as file:
            run(*words, "--" + name.split(".")[1], stdout=file)
        return name

    def test_other_programs_read_the_same_table(self):
        table = mixed()
        pq.write_table(table, "in.parquet")
        load("in.parquet")
        dump = ("record", "dump", "db", "t")
        parquet, arrow = self.written("a.parquet", *dump), self.written("a.arrow", *dump)
        results = [pq.read_table(parquet), pa.ipc.open_file(arrow).read_all(),
                   pa.table(duckdb.read_parquet(parquet)),
                   polars.read_parquet(parquet).to_arrow(), polars.read_ipc(arrow).to_arrow()]
        for result in results:
            result.validate(full=True)
            self.assertEqual(result["$id"].to_pylist(), list(range(1, len(table) + 1)))
            self.same(result.drop_columns("$id").to_pylist(), table.to_pylist())
        self.assertEqual(results[0].drop_columns("$id").schema, table.schema)

        records = stored()
        shutil.rmtree("db")
        self.assertIn("--replace", refused(parquet, arrow))  # they have the same ids
        load(parquet, arrow, "--replace")
        self.same(stored(), records)

    def test_fields_limit_and_sql(self):
        pq.write_table(mixed(), "in.parquet")
        load("in.parquet")
        self.written("a.parquet", "record", "dump", "db", "t", "--fields", "real,$id", "--limit", 2)
        self.assertEqual(repr(pq.read_table("a.parquet").to_pydict()),
                         repr({"real": [0.0, 0.125], "$id": [1, 2]}))
        self.written("b.parquet", "sql", "db", "SELECT small, small, real * 2 AS r FROM t LIMIT 1")
        self.assertEqual(pq.read_table("b.parquet").to_pylist(),
                         [{"small": -5, "small:2": -5, "r": 0.0}])
        self.written("c.arrow", "sql", "db", "SELECT large FROM t WHERE 0")
        self.assertEqual(pa.ipc.open_file("c.arrow").schema, pa.schema({"large": pa.int64()}))

    def test_a_failure_leaves_no_readable_file(self):
        pq.write_table(numbered(20000), "in.parquet")
        load("in.parquet")

        def limit():
            resource.setrlimit(resource.RLIMIT_FSIZE, (50000, 50000))
        for option, read in (("--parquet", pq.read_table), ("--arrow", pa.ipc.open_file)):
            for text, problem in (("SELECT 1; SELECT 2", "only one statement"),
                                  ("DELETE FROM t", "no statement returns rows"),
                                  ("SELECT * FROM t; SELECT absent", "absent")):
                done = run("sql", "db", text, option, status=1)
                self.assertRegex(done.stderr.decode(), rf"\A.*{problem}.*\n\Z")
                self.assertRaises(pa.ArrowInvalid, read, io.BytesIO(done.stdout))
            with open("out", "wb") as file:
                done = run("record", "dump", "db", "t", option, status=1, stdout=file,
                           preexec_fn=limit)
            self.assertRegex(done.stderr.decode(), r"\A.*the file is incomplete\n\Z")
            self.assertRaises(pa.ArrowInvalid, read, "out")
        self.assertEqual(len(stored()), 20000)

    def test_a_killed_command_leaves_no_shorter_table(self):
        text = ("WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 3000) "
                "SELECT zeroblob(10000) FROM c")
        run("container", "define", "db", "t", "--create")
        words = [KILN, "sql", "db", text, "--arrow"]
        with subprocess.Popen(words, stdout=subprocess.PIPE) as child:
            data = child.stdout.read(1 << 20)
            child.kill()
            data += child.stdout.read()
        rows = len(pa.ipc.open_file(data).read_all()) if data.endswith(b"ARROW1") else None
        self.assertIn(rows, (None, 3000))

    def test_the_shell_redirects(self):
        pq.write_table(numbered(3), "in.parquet")
        load("in.parquet")
        done = run("shell", "db", input=b"record dump t --parquet > a.parquet\n"
                   b"record load u a.parquet\nrecord load v a.parquet\n")
        self.assertEqual(done.stdout, b"3\n3\n")


if __name__ == "__main__":
    unittest.main()
