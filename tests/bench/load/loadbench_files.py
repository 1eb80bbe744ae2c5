#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Write generated rows into numbered files, and print their count and checksum.

Parquet needs pyarrow, and .csv.zst the zstd command.  The generator is in $KILN_BUILD or build/.
"""
import argparse
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO

BUILD = Path(os.environ.get("KILN_BUILD") or Path(__file__).resolve().parents[3] / "build")
DATA = str(BUILD.resolve() / "tests/bench/load/loadbench_data")
FORMATS = ("csv", "csv.zst", "parquet")
BLOCK_BYTES = 16 << 20  # of CSV for each row group


def parquet_write(csv: IO[bytes], path: Path) -> None:
    import pyarrow
    import pyarrow.csv
    import pyarrow.parquet

    reader = pyarrow.csv.open_csv(
        csv, read_options=pyarrow.csv.ReadOptions(block_size=BLOCK_BYTES, use_threads=False),
        convert_options=pyarrow.csv.ConvertOptions(
            column_types={"created": pyarrow.timestamp("us")}, null_values=[""],
            strings_can_be_null=True))
    with pyarrow.parquet.ParquetWriter(path, reader.schema, compression="snappy",
                                       use_dictionary=["city", "quantity", "note"]) as writer:
        for batch in reader:
            writer.write_batch(batch)


def file_write(path: Path, seed: int, first: int, count: int) -> None:
    """The name's ending selects the format."""
    command = [DATA, "csv", str(seed), str(first), str(count)]
    if path.suffix == ".csv":
        with path.open("wb") as out:
            subprocess.run(command, stdout=out, check=True)
        return
    with subprocess.Popen(command, stdout=subprocess.PIPE) as generator:
        assert generator.stdout is not None
        if path.suffix == ".zst":
            subprocess.run(["zstd", "-1", "-q", "-f", "-o", path], stdin=generator.stdout,
                           check=True)
        else:
            parquet_write(generator.stdout, path)
    if generator.returncode != 0:
        raise subprocess.CalledProcessError(generator.returncode, command)


def expected(seed: int, count: int) -> str:
    command = [DATA, "expected", str(seed), "0", str(count)]
    return subprocess.check_output(command, text=True).strip()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("formats", nargs="+", choices=FORMATS, help="the files take these in turn")
    parser.add_argument("--rows", type=int, default=1_000_000, help="in all files together")
    parser.add_argument("--files", type=int, default=1)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    starts = [options.rows * i // options.files for i in range(options.files + 1)]
    options.folder.mkdir(parents=True, exist_ok=True)
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        summary = pool.submit(expected, options.seed, options.rows)
        for job in [pool.submit(
                file_write,
                options.folder / f"part-{i:04}.{options.formats[i % len(options.formats)]}",
                options.seed, starts[i], starts[i + 1] - starts[i]) for i in range(options.files)]:
            job.result()
        print(summary.result())


if __name__ == "__main__":
    main()
