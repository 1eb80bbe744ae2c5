/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/parquet/parquet_plugin.cc -- kiln-parquet: the backend that calls libparquet and libarrow.
 */
#include <arrow/array.h>
#include <arrow/buffer.h>
#include <arrow/c/bridge.h>
#include <arrow/io/file.h>
#include <arrow/ipc/reader.h>
#include <arrow/ipc/writer.h>
#include <arrow/record_batch.h>
#include <arrow/table.h>
#include <parquet/arrow/reader.h>
#include <parquet/arrow/schema.h>
#include <parquet/arrow/writer.h>
#include <parquet/column_page.h>
#include <parquet/column_reader.h>
#include <parquet/statistics.h>

#include <algorithm>
#include <cstdlib>

#include "load/parquet/parquet_host.h"

namespace {

using arrow::Result;
using arrow::Status;
using Batch = std::shared_ptr<arrow::RecordBatch>;

constexpr int64_t BATCH_BYTES = 2 << 20, READ_BYTES = 64 << 10;
constexpr int64_t MAPPED_BATCH_BYTES = 64 << 20; /* larger batches are mapped instead of read */

/* The host's input or output. */
template <class Stream> struct HostStream : Stream {
    int64_t position = 0;

    Status Close() override
    {
        return Status::OK();
    }
    bool closed() const override
    {
        return false;
    }
    Result<int64_t> Tell() const override
    {
        return position;
    }
};

struct HostInput : HostStream<arrow::io::InputStream> {
    Result<int64_t> Read(int64_t size, void *bytes) override
    {
        size = parquet_host_read(bytes, size);
        position += size;
        return size;
    }

    Result<std::shared_ptr<arrow::Buffer>> Read(int64_t size) override
    {
        ARROW_ASSIGN_OR_RAISE(auto buffer, arrow::AllocateResizableBuffer(size));
        ARROW_ASSIGN_OR_RAISE(size, Read(size, buffer->mutable_data()));
        ARROW_RETURN_NOT_OK(buffer->Resize(size));
        return std::shared_ptr<arrow::Buffer>(std::move(buffer));
    }
};

struct HostOutput : HostStream<arrow::io::OutputStream> {
    using arrow::io::OutputStream::Write;

    Status Write(const void *bytes, int64_t size) override
    {
        parquet_host_write(bytes, size);
        position += size;
        return Status::OK();
    }
};

struct State {
    std::shared_ptr<arrow::Schema> schema;
    std::unique_ptr<parquet::arrow::FileReader> parquet;
    std::shared_ptr<arrow::ipc::RecordBatchFileReader> file;
    std::shared_ptr<arrow::RecordBatchReader> batches; /* of a stream, or of a row group */
    int part = 0;                                      /* the next row group, or batch of a file */
    int64_t batch_rows = 1, group_rows_left = 0;

    std::unique_ptr<parquet::arrow::FileWriter> parquet_writer;
    std::shared_ptr<arrow::ipc::RecordBatchWriter> file_writer;
    std::vector<Batch> appended;
};
std::unique_ptr<State> state;

template <class Function>
Status
caught(Function function)
{
    try {
        return function();
    } catch (const std::bad_alloc &) {
        return Status::OutOfMemory("out of memory");
    } catch (const std::exception &error) {
        return Status::IOError(error.what());
    }
}

/* libparquet turns some statuses into text, so only the text shows that memory was refused. */
bool
lacks_memory(const Status &status)
{
    return status.IsOutOfMemory() || status.IsCapacityError() ||
           status.message().find("Out of memory") != std::string::npos ||
           status.message().find("bad_alloc") != std::string::npos;
}

template <class Function>
int
reported(Function function)
{
    const Status status = caught(function);

    return status.ok() ? 0 : parquet_host_fail(lacks_memory(status), status.message().c_str());
}

Status
in_column(const std::string &name, const Status &status)
{
    return status.ok() ? status : status.WithMessage("column \"", name, "\": ", status.message());
}

/* ---- Parquet --------------------------------------------------------------------------------- */

Status
parquet_open(const std::shared_ptr<arrow::io::RandomAccessFile> &input, int64_t *rows_out)
{
    parquet::ReaderProperties pages;
    parquet::ArrowReaderProperties columns(false);
    parquet::arrow::FileReaderBuilder builder;

    pages.enable_buffered_stream();
    pages.set_buffer_size(READ_BYTES);
    pages.set_page_checksum_verification(true);
    columns.set_pre_buffer(false);
    columns.set_arrow_extensions_enabled(true);
    /* In nanoseconds, Spark's dates before 1677 and after 2262 would overflow. */
    columns.set_coerce_int96_timestamp_unit(arrow::TimeUnit::MICRO);
    ARROW_RETURN_NOT_OK(builder.Open(input, pages));
    ARROW_RETURN_NOT_OK(builder.properties(columns)->Build(&state->parquet));
    const auto metadata = state->parquet->parquet_reader()->metadata();

    for (int i = 0; i < metadata->num_columns(); i++)
        if (metadata->schema()->Column(i)->logical_type()->is_interval()) /* it would be bytes */
            return in_column(metadata->schema()->GetColumnRoot(i)->name(),
                             Status::Invalid("kiln has no type for INTERVAL; cast it to a number "
                                             "or a text"));
    *rows_out = metadata->num_rows();
    return state->parquet->GetSchema(&state->schema);
}

/* No checksum covers the header of a page.  If one loses values, the later values of the column
 * would appear in the wrong rows, and libparquet would notice only at the end of the row group. */
Status
page_headers_check(parquet::RowGroupReader &group, int column)
{
    const auto *metadata = group.metadata();
    const bool repeats = metadata->schema()->Column(column)->max_repetition_level() > 0;
    const int64_t declared =
        repeats ? metadata->ColumnChunk(column)->num_values() : metadata->num_rows();
    const auto pages = group.GetColumnPageReader(column);
    int64_t values = 0;

    pages->set_data_page_filter([&values](const parquet::DataPageStats &page) {
        values += page.num_values;
        return true;
    });
    while (pages->NextPage() != nullptr) {
    }
    if (values == declared)
        return Status::OK();
    return Status::Invalid("the file is damaged: the pages of a row group have ", values,
                           " values instead of ", declared);
}

std::string
leaf_name(int column)
{
    return state->parquet->parquet_reader()->metadata()->schema()->GetColumnRoot(column)->name();
}

Status
group_begin()
{
    const auto group = state->parquet->parquet_reader()->RowGroup(state->part);
    const int64_t rows = group->metadata()->num_rows();
    const int64_t row_bytes = group->metadata()->total_byte_size() / std::max<int64_t>(rows, 1);

    for (int column = 0; column < group->metadata()->num_columns(); column++)
        ARROW_RETURN_NOT_OK(in_column(leaf_name(column),
                                      caught([&] { return page_headers_check(*group, column); })));
    state->parquet->set_batch_size(
        std::clamp<int64_t>(BATCH_BYTES / std::max<int64_t>(row_bytes, 1), 1, state->batch_rows));
    state->batches = nullptr;
    state->group_rows_left = rows;
    ARROW_ASSIGN_OR_RAISE(state->batches, state->parquet->GetRecordBatchReader({state->part++}));
    return Status::OK();
}

/* libparquet does not name the column of an error, so read the columns one by one. */
Status
column_blame(const Status &failure)
{
    const int columns = state->parquet->parquet_reader()->metadata()->num_columns();

    state->batches = nullptr;
    for (int column = 0; column < columns && !lacks_memory(failure); column++) {
        const Status status = caught([column] {
            ARROW_ASSIGN_OR_RAISE(
                auto batches, state->parquet->GetRecordBatchReader({state->part - 1}, {column}));
            for (const auto &batch : *batches)
                ARROW_RETURN_NOT_OK(batch);
            return Status::OK();
        });

        if (status.message() == failure.message())
            return in_column(leaf_name(column), status);
    }
    return failure;
}

Status
parquet_next(Batch *batch_out)
{
    while (state->group_rows_left <= 0) {
        if (state->part == state->parquet->num_row_groups())
            return Status::OK();
        ARROW_RETURN_NOT_OK(group_begin());
    }
    const Status status = caught([batch_out] { return state->batches->ReadNext(batch_out); });

    if (!status.ok())
        return column_blame(status);
    if (*batch_out == nullptr)
        return Status::Invalid("the file is damaged: a row group lacks rows");
    state->group_rows_left -= (*batch_out)->num_rows();
    return Status::OK();
}

int
backend_seek(int64_t row, int64_t batch_rows, int64_t *first_out)
{
    return reported([=] {
        const auto metadata = state->parquet->parquet_reader()->metadata();

        state->batches = nullptr;
        state->batch_rows = batch_rows;
        state->group_rows_left = *first_out = 0;
        for (state->part = 0; state->part < metadata->num_row_groups(); state->part++) {
            const int64_t rows = metadata->RowGroup(state->part)->num_rows();

            if (rows < 0 || rows > row - *first_out)
                break;
            *first_out += rows;
        }
        return Status::OK();
    });
}

/* ---- reading --------------------------------------------------------------------------------- */

Status
reader_open(int format, const char *path, int64_t *rows_out)
{
    auto options = arrow::ipc::IpcReadOptions::Defaults();
    std::shared_ptr<arrow::io::RandomAccessFile> input;

    options.use_threads = false;
    if (format == PARQUET_FORMAT_STREAM) {
        ARROW_ASSIGN_OR_RAISE(state->batches, arrow::ipc::RecordBatchStreamReader::Open(
                                                  std::make_shared<HostInput>(), options));
        state->schema = state->batches->schema();
        return Status::OK();
    }
    ARROW_ASSIGN_OR_RAISE(input, arrow::io::ReadableFile::Open(path));
    if (format == PARQUET_FORMAT_PARQUET)
        return parquet_open(input, rows_out);
    ARROW_ASSIGN_OR_RAISE(const int64_t size, input->GetSize());
    ARROW_ASSIGN_OR_RAISE(state->file, arrow::ipc::RecordBatchFileReader::Open(input, options));
    if (size / std::max(state->file->num_record_batches(), 1) > MAPPED_BATCH_BYTES) {
        ARROW_ASSIGN_OR_RAISE(input,
                              arrow::io::MemoryMappedFile::Open(path, arrow::io::FileMode::READ));
        ARROW_ASSIGN_OR_RAISE(state->file, arrow::ipc::RecordBatchFileReader::Open(input, options));
    }
    state->schema = state->file->schema();
    return state->file->CountRows().Value(rows_out);
}

/* Parquet's statistics count nulls.  An Arrow file is read until each column has had a value. */
Status
nulls_find(std::vector<bool> &are_null)
{
    if (state->parquet != nullptr) {
        const auto metadata = state->parquet->parquet_reader()->metadata();

        for (size_t i = 0; i < are_null.size(); i++) {
            const int leaf = state->parquet->manifest().schema_fields.at(i).column_index;

            are_null[i] = leaf >= 0;
            for (int part = 0; are_null[i] && part < metadata->num_row_groups(); part++) {
                const auto chunk = metadata->RowGroup(part)->ColumnChunk(leaf);
                const auto counts = chunk->statistics();

                are_null[i] = chunk->num_values() == (counts != nullptr ? counts->null_count() : 0);
            }
        }
        return Status::OK();
    }
    for (int part = 0; part < state->file->num_record_batches() &&
                       std::count(are_null.begin(), are_null.end(), true) > 0;
         part++) {
        ARROW_ASSIGN_OR_RAISE(const Batch batch, state->file->ReadRecordBatch(part));
        for (int i = 0; i < batch->num_columns(); i++)
            are_null[i] = are_null[i] && batch->column_data(i)->null_count == batch->num_rows();
    }
    return Status::OK();
}

bool
is_inexact(int64_t integer)
{
    return double(integer) >= 0x1p63 || int64_t(double(integer)) != integer;
}

/* The statistics rule out most chunks.  Of the others, the first values usually decide. */
bool
chunk_has_inexact(parquet::RowGroupReader &group, int leaf)
{
    const auto is_small = [](int64_t integer) { return std::abs(double(integer)) < 0x1p53; };
    const auto range = std::static_pointer_cast<parquet::Int64Statistics>(
        group.metadata()->ColumnChunk(leaf)->statistics());
    int64_t values[1024], count = 0;
    int16_t levels[std::size(values)];

    if (range != nullptr && range->HasMinMax() && is_small(range->min()) && is_small(range->max()))
        return false;
    const auto column = std::static_pointer_cast<parquet::Int64Reader>(group.Column(leaf));

    while (column->ReadBatch(std::size(values), levels, nullptr, values, &count) > 0)
        if (std::any_of(values, values + count, is_inexact))
            return true;
    return false;
}

Status
inexact_mark(ArrowSchema *schema)
{
    const auto file = state->parquet != nullptr ? state->parquet->parquet_reader() : nullptr;
    const int parts =
        file != nullptr ? file->metadata()->num_row_groups() : state->file->num_record_batches();

    for (int part = 0; part < parts; part++) {
        Batch batch;

        for (int i = 0; i < schema->n_children; i++) {
            const auto type = state->schema->field(i)->type()->id();
            int64_t &flags = schema->children[i]->flags;

            if ((type != arrow::Type::INT64 && type != arrow::Type::UINT64) ||
                (flags & PARQUET_FLAG_INEXACT) != 0)
                continue;
            if (file != nullptr) {
                const int leaf = state->parquet->manifest().schema_fields.at(i).column_index;

                if (chunk_has_inexact(*file->RowGroup(part), leaf))
                    flags |= PARQUET_FLAG_INEXACT;
                continue;
            }
            if (batch == nullptr) {
                ARROW_ASSIGN_OR_RAISE(batch, state->file->ReadRecordBatch(part));
                ARROW_RETURN_NOT_OK(batch->Validate());
            }
            const auto column = batch->column(i);

            for (int64_t row = 0; row < column->length(); row++)
                if (is_inexact(column->data()->GetValues<int64_t>(1)[row]) && column->IsValid(row))
                    flags |= PARQUET_FLAG_INEXACT;
        }
    }
    return Status::OK();
}

int
backend_open(int format, const char *path, ArrowSchema *schema_out, int64_t *rows_out)
{
    return reported([=] {
        state = std::make_unique<State>();
        ARROW_RETURN_NOT_OK(reader_open(format, path, rows_out));
        ARROW_RETURN_NOT_OK(arrow::ExportSchema(*state->schema, schema_out));
        std::vector<bool> are_null(schema_out->n_children, true);

        /* Damage is reported when its row is read. */
        if (format != PARQUET_FORMAT_STREAM && caught([&] { return nulls_find(are_null); }).ok())
            for (size_t i = 0; i < are_null.size(); i++)
                schema_out->children[i]->flags |= are_null[i] ? PARQUET_FLAG_NULLS : 0;
        if (format != PARQUET_FORMAT_STREAM)
            (void)caught([&] { return inexact_mark(schema_out); });
        return Status::OK();
    });
}

/* libparquet builds its offsets itself.  Those of an Arrow file are the file's own bytes. */
int
backend_next(ArrowArray *batch_out)
{
    return reported([=] {
        Batch batch;

        if (state->parquet != nullptr)
            ARROW_RETURN_NOT_OK(parquet_next(&batch));
        else if (state->file == nullptr)
            ARROW_RETURN_NOT_OK(state->batches->ReadNext(&batch));
        else if (state->part < state->file->num_record_batches())
            ARROW_RETURN_NOT_OK(state->file->ReadRecordBatch(state->part++).Value(&batch));
        if (batch == nullptr)
            return Status::OK();
        ARROW_RETURN_NOT_OK(batch->Validate());
        for (int i = 0; state->parquet == nullptr && i < batch->num_columns(); i++)
            ARROW_RETURN_NOT_OK(in_column(batch->column_name(i), batch->column(i)->ValidateFull()));
        return arrow::ExportRecordBatch(*batch, batch_out);
    });
}

/* ---- writing --------------------------------------------------------------------------------- */

int
backend_create(int format, ArrowSchema *schema)
{
    return reported([=] {
        const auto output = std::make_shared<HostOutput>();
        parquet::WriterProperties::Builder pages;

        state = std::make_unique<State>();
        ARROW_ASSIGN_OR_RAISE(state->schema, arrow::ImportSchema(schema));
        if (format != PARQUET_FORMAT_PARQUET)
            return arrow::ipc::MakeFileWriter(output, state->schema).Value(&state->file_writer);
        pages.compression(arrow::Compression::SNAPPY)->enable_page_checksum();
        return parquet::arrow::FileWriter::Open(
                   *state->schema, arrow::default_memory_pool(), output, pages.build(),
                   parquet::ArrowWriterProperties::Builder().store_schema()->build())
            .Value(&state->parquet_writer);
    });
}

int
backend_append(ArrowArray *array)
{
    return reported([=] {
        ARROW_ASSIGN_OR_RAISE(const Batch batch, arrow::ImportRecordBatch(array, state->schema));
        if (state->file_writer != nullptr)
            return state->file_writer->WriteRecordBatch(*batch);
        state->appended.push_back(batch);
        return Status::OK();
    });
}

int
backend_flush(int last)
{
    return reported([=] {
        if (!state->appended.empty()) {
            ARROW_ASSIGN_OR_RAISE(auto table, arrow::Table::FromRecordBatches(state->appended));
            state->appended.clear();
            ARROW_RETURN_NOT_OK(state->parquet_writer->WriteTable(*table));
        }
        if (last == 0)
            return Status::OK();
        return state->file_writer != nullptr ? state->file_writer->Close()
                                             : state->parquet_writer->Close();
    });
}

} // namespace

int
main()
{
    static const parquet_backend backend = {backend_open,   backend_seek,   backend_next,
                                            backend_create, backend_append, backend_flush};

    /* Arrow's other allocators reserve gigabytes, which would count against the host's limit. */
    setenv("ARROW_DEFAULT_MEMORY_POOL", "system", 1);
    parquet_host_run(&backend);
}
