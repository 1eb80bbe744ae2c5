# SPDX-License-Identifier: Apache-2.0
"""The backend that calls pyarrow, for the command of a wheel.  See parquet_host.h."""
import contextlib
import ctypes
import importlib
import io
import os
import sys
from collections.abc import Callable, Iterator
from ctypes import CFUNCTYPE, POINTER, c_char_p, c_int, c_int64, c_void_p
from typing import Any

PARQUET, FILE, STREAM = 1, 2, 3
EXIT_NO_LIBRARY = 69
FLAG_NULLS, FLAG_INEXACT = 1 << 30, 1 << 29
PYARROW_MAJOR_MIN = 15  # for page checksums
BATCH_BYTES, READ_BYTES, MAPPED_BATCH_BYTES = 2 << 20, 64 << 10, 64 << 20

# Arrow's other allocators reserve gigabytes, which would count against the host's limit.
os.environ["ARROW_DEFAULT_MEMORY_POOL"] = "system"
os.environ["OPENBLAS_NUM_THREADS"] = "1"  # pyarrow imports NumPy
try:
    pa: Any = importlib.import_module("pyarrow")
    pq: Any = importlib.import_module("pyarrow.parquet")
except ImportError:
    sys.exit(EXIT_NO_LIBRARY)
if int(pa.__version__.split(".")[0]) < PYARROW_MAJOR_MIN:
    sys.exit(EXIT_NO_LIBRARY)

host = ctypes.CDLL(os.path.join(os.path.dirname(__file__), "libkiln-parquet-host.so"))
host.parquet_host_read.restype = c_int64


class HostStream(io.RawIOBase):
    """The host's input or output."""

    position = 0

    def readable(self) -> bool:
        return True

    def writable(self) -> bool:
        return True

    def tell(self) -> int:
        return self.position

    def read(self, size: int = -1) -> Any:
        buffer = pa.allocate_buffer(size)
        size = host.parquet_host_read(c_void_p(buffer.address), c_int64(size))
        self.position += size
        return buffer.slice(0, size)

    def write(self, data: Any) -> int:
        buffer = pa.py_buffer(data)
        host.parquet_host_write(c_void_p(buffer.address), c_int64(buffer.size))
        self.position += buffer.size
        return int(buffer.size)


def validated(batches: Iterator[Any]) -> Iterator[Any]:
    """The offsets in an Arrow file are the file's own bytes."""
    for batch in batches:
        batch.validate()
        for name, column in zip(batch.schema.names, batch.columns):
            try:
                column.validate(full=True)
            except pa.ArrowException as error:
                raise ValueError(f'column "{name}": {error}') from None
        yield batch


class Schema(ctypes.Structure):
    """The start of struct ArrowSchema."""

    _fields_ = [("texts", c_char_p * 3), ("flags", c_int64), ("n_children", c_int64),
                ("children", POINTER(c_void_p))]


def parquet_nulls(metadata: Any) -> set[str]:
    """The columns without values."""
    def is_null(chunk: Any) -> bool:
        return bool(chunk.num_values == (chunk.statistics.null_count if chunk.statistics else 0))

    return {column.name for leaf, column in enumerate(metadata.schema)
            if column.name == column.path and all(is_null(metadata.row_group(part).column(leaf))
                                                  for part in range(metadata.num_row_groups))}


def file_nulls(file: Any) -> set[str]:
    names = set(file.schema.names)
    for batch in map(file.get_batch, range(file.num_record_batches)):
        batch.validate()
        if not (names := {name for name in names if batch[name].null_count == len(batch)}):
            break
    return names


def parquet_large(file: Any, names: set[str]) -> Iterator[Any]:
    """The batches of these columns, except where statistics show that all values are small."""
    for leaf, column in enumerate(file.schema):
        for part in range(file.num_row_groups):
            if column.path not in names:
                break
            known = file.metadata.row_group(part).column(leaf).statistics
            if not (known and known.has_min_max and max(-known.min, known.max) < 2**53):
                yield from file.iter_batches(row_groups=[part], columns=[column.path],
                                             use_threads=False)


def inexact_names(schema: Any, file: Any, form: int) -> Iterator[str]:
    """The columns with an integer that a double would round."""
    names = {field.name for field in schema if field.type in (pa.int64(), pa.uint64())}
    for batch in (parquet_large(file, names) if form == PARQUET else
                  map(file.get_batch, range(file.num_record_batches))):
        if not names:
            break
        batch.validate()
        for name in names & set(batch.schema.names):
            column = batch[name]
            if column.cast(pa.float64(), safe=False).cast(column.type, safe=False) != column:
                names.remove(name)
                yield name


class Backend:
    """The functions of struct parquet_backend."""

    def __init__(self) -> None:
        self.parquet: Any = None
        self.batches: Iterator[Any] = iter(())
        self.schema: Any = None
        self.writer: Any = None
        self.appended: list[Any] = []

    def open(self, form: int, path: bytes, schema_out: int, rows_out: Any) -> None:
        options = pa.ipc.IpcReadOptions(use_threads=False)
        if form == PARQUET:
            # In nanoseconds, Spark's dates before 1677 and after 2262 would overflow.
            self.parquet = pq.ParquetFile(
                pa.OSFile(path.decode()), buffer_size=READ_BYTES, pre_buffer=False,
                page_checksum_verification=True, coerce_int96_timestamp_unit="us")
            for column in self.parquet.schema:
                if column.converted_type == "INTERVAL":  # pyarrow would return its bytes
                    raise ValueError(f'column "{column.path}": kiln has no type for INTERVAL; '
                                     "cast it to a number or a text")
            schema, rows_out[0] = self.parquet.schema_arrow, self.parquet.metadata.num_rows
        elif form == FILE:
            file = pa.ipc.open_file(pa.OSFile(path.decode()), options=options)
            if os.path.getsize(path) > MAPPED_BATCH_BYTES * max(file.num_record_batches, 1):
                file = pa.ipc.open_file(pa.memory_map(path.decode()), options=options)
            schema = file.schema
            self.batches = validated(map(file.get_batch, range(file.num_record_batches)))
        else:
            stream = pa.ipc.open_stream(pa.PythonFile(HostStream(), "r"), options=options)
            schema, self.batches = stream.schema, validated(iter(stream))
        schema._export_to_c(schema_out)
        if form == STREAM:
            return
        with contextlib.suppress(pa.ArrowException, OSError, KeyError):  # it is reported later
            nulls = parquet_nulls(self.parquet.metadata) if form == PARQUET else file_nulls(file)
            for name, child in zip(schema.names, Schema.from_address(schema_out).children):
                Schema.from_address(child).flags |= FLAG_NULLS * (name in nulls)
            for name in inexact_names(schema, self.parquet if form == PARQUET else file, form):
                child = Schema.from_address(schema_out).children[schema.names.index(name)]
                Schema.from_address(child).flags |= FLAG_INEXACT

    def columns_check(self) -> None:
        """No checksum covers the header of a page.  If one loses values, the later values of the
        column would appear in the wrong rows.  pyarrow shows no pages, so count the rows."""
        for column in range(self.parquet.metadata.num_columns):
            name = self.parquet.schema.column(column).path
            try:
                rows = self.parquet.reader.scan_contents([column], batch_size=1024)
            except (pa.ArrowException, OSError) as error:
                raise ValueError(f'column "{name}": {error}') from None
            if rows != self.parquet.metadata.num_rows:
                raise ValueError(f'column "{name}": the file is damaged: the pages have {rows} '
                                 f"values instead of {self.parquet.metadata.num_rows}")

    def groups_read(self, first: int, batch_rows: int) -> Iterator[Any]:
        self.columns_check()
        for number in range(first, self.parquet.num_row_groups):
            group = self.parquet.metadata.row_group(number)
            fitting = BATCH_BYTES * group.num_rows // max(group.total_byte_size, 1)
            for batch in self.parquet.iter_batches(max(1, min(fitting, batch_rows)), [number],
                                                   use_threads=False):
                batch.validate()
                yield batch

    def seek(self, row: int, batch_rows: int, first_out: Any) -> None:
        number = first_out[0] = 0
        while number < self.parquet.num_row_groups:
            rows = self.parquet.metadata.row_group(number).num_rows
            if not 0 <= rows <= row - first_out[0]:
                break
            first_out[0] += rows
            number += 1
        self.batches = self.groups_read(number, batch_rows)

    def next(self, batch_out: int) -> None:
        batch = next(self.batches, None)
        if batch is not None:
            batch._export_to_c(batch_out)

    def create(self, form: int, schema: int) -> None:
        self.schema = pa.Schema._import_from_c(schema)
        output = pa.PythonFile(HostStream(), "w")
        if form == PARQUET:
            self.writer = pq.ParquetWriter(output, self.schema, write_page_checksum=True)
        else:
            self.writer = pa.ipc.new_file(output, self.schema)

    def append(self, batch: int) -> None:
        self.appended.append(pa.RecordBatch._import_from_c(batch, self.schema))

    def flush(self, last: int) -> None:
        if self.appended:
            self.writer.write_table(pa.Table.from_batches(self.appended))
            self.appended.clear()
        if last:
            self.writer.close()


def callback(function: Callable[..., None], *types: Any) -> Any:
    """libparquet turns some statuses into text, so the text too may say that memory was refused."""
    def call(*arguments: Any) -> int:
        try:
            function(*arguments)
        except BaseException as error:  # ctypes would print it, and report success
            lacks_memory = (isinstance(error, (MemoryError, pa.ArrowCapacityError))
                            or "Out of memory" in str(error) or "bad_alloc" in str(error))
            return int(host.parquet_host_fail(lacks_memory, str(error).encode(errors="replace")))
        return 0
    return CFUNCTYPE(c_int, *types)(call)


def main() -> None:
    backend = Backend()
    functions = [callback(backend.open, c_int, c_char_p, c_void_p, POINTER(c_int64)),
                 callback(backend.seek, c_int64, c_int64, POINTER(c_int64)),
                 callback(backend.next, c_void_p),
                 callback(backend.create, c_int, c_void_p),
                 callback(backend.append, c_void_p),
                 callback(backend.flush, c_int)]
    addresses = [ctypes.cast(function, c_void_p) for function in functions]
    host.parquet_host_run((c_void_p * len(addresses))(*addresses))


if __name__ == "__main__":
    main()
