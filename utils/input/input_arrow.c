/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/input/input_arrow.c -- Parquet and Arrow files as a source of rows.
 *
 *     descriptor -> the plug-in's process -> batches -> folder columns -> kiln_arrow.h -> records
 *
 * The *converter* of kiln_arrow.h takes its schema and its first row when it is opened.  The types
 * of the folder columns are known only at `bind`, and the first row at `skip`.  So each of these
 * opens a new converter, before any row is read.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/json.h"
#include "ftk/mem.h"
#include "utils/formats/kiln_plugin.h"
#include "utils/formats/kiln_value.h"
#include "utils/input/input_folders.h"
#include "utils/input/input_internal.h"
#include "utils/input/input_source.h"

enum { MEMORY_RECORDS = 16 }; /* the plug-in may allocate so many times --max-record */

static const size_t PREFETCH_ROWS = 8;

struct reader {
    struct utils_input_options options;
    int fd;
    enum parquet_format format;
    uint64_t file_bytes; /* 0 for a pipe */
    uint64_t file_rows;  /* or PARQUET_ABSENT */
    struct parquet_message *schema;
    struct input_folders folders;

    /* These belong to the thread that the converter has chosen to call the stream. */
    struct utils_plugin plugin;
    atomic_bool is_sending; /* the plug-in has a request that it has not answered fully */
    bool has_requested;
    struct ftk_error failure;

    kiln_arrow_reader *converter;
    kiln_arrow_field *fields;
    size_t field_count;
    kiln_container container;
    bool is_bound;
    uint64_t first_row;
    kiln_arrow_rows rows;
    size_t taken; /* of those rows */
};

/* ---- formats --------------------------------------------------------------------------------- */

static bool
starts_with(struct ftk_span head, const char *magic)
{
    return head.size >= strlen(magic) && memcmp(head.bytes, magic, strlen(magic)) == 0;
}

static bool
has_extension(const char *name, const char *extension)
{
    const char *dot = name != NULL ? strrchr(name, '.') : NULL;

    return dot != NULL && strcasecmp(dot, extension) == 0;
}

/* Text may begin with PAR1 or PARENT too, but no control character follows. */
static bool
has_magic(struct ftk_span head, const char *magic)
{
    if (!starts_with(head, magic))
        return false;
    for (size_t i = strlen(magic); i < head.size; i++)
        if (head.bytes[i] < ' ' && (head.bytes[i] == 0 || strchr("\t\n\r", head.bytes[i]) == NULL))
            return true;
    return head.size == strlen(magic);
}

/* 0: none.  The name counts only for a file that is truncated before the end of its magic. */
static enum parquet_format
format_of(const char *name, struct ftk_span head)
{
    const bool is_short = head.size < 8 && memchr(head.bytes, '\n', head.size) == NULL;

    if (starts_with(head, "\xff\xff\xff\xff") || (is_short && has_extension(name, ".arrows")))
        return PARQUET_FORMAT_STREAM;
    if (has_magic(head, "PAR1") || (is_short && has_extension(name, ".parquet")) ||
        (has_magic(head, "PARE") && has_extension(name, ".parquet"))) /* encrypted */
        return PARQUET_FORMAT_PARQUET;
    if (has_magic(head, "ARROW1") || (has_magic(head, "FEA1") && has_extension(name, ".feather")) ||
        (is_short && (has_extension(name, ".arrow") || has_extension(name, ".feather"))))
        return PARQUET_FORMAT_FILE;
    return 0;
}

static bool
arrow_recognizes(const char *name, struct ftk_span head)
{
    return format_of(name, head) != 0;
}

static const char *
format_name(const struct reader *reader)
{
    return reader->format == PARQUET_FORMAT_PARQUET ? "Parquet" : "Arrow";
}

/* ---- the stream ------------------------------------------------------------------------------ */

static int
stream_result(struct reader *reader, ftk_status status)
{
    if (status == FTK_OK)
        return 0;
    ftk_error_copy(&reader->failure, status);
    return EIO;
}

static int
stream_schema(struct ArrowArrayStream *stream, struct ArrowSchema *schema_out)
{
    struct reader *reader = stream->private_data;
    ftk_status rc = parquet_schema_take(reader->schema, schema_out, &reader->file_rows);

    if (rc == FTK_OK)
        rc = input_folders_schema(&reader->folders, schema_out);
    if (rc != FTK_OK && schema_out->release != NULL)
        schema_out->release(schema_out);
    return stream_result(reader, rc);
}

static int
stream_next(struct ArrowArrayStream *stream, struct ArrowArray *batch_out)
{
    struct reader *reader = stream->private_data;
    struct parquet_message *message = NULL;
    ftk_status rc = FTK_OK;

    *batch_out = (struct ArrowArray){0};
    if (!reader->has_requested) {
        reader->has_requested = true;
        reader->is_sending = true;
        FTK_TRY(utils_plugin_request(&reader->plugin, PARQUET_ROWS,
                                     (struct parquet_request){.skip = reader->first_row}, -1));
    }
    FTK_ASSERT(reader->is_sending);
    FTK_TRY(utils_plugin_receive(&reader->plugin, &message));
    if (message->header.kind == PARQUET_END) {
        reader->is_sending = false;
        goto out;
    }
    FTK_TRY(parquet_batch_take(message, batch_out));
    rc = input_folders_batch(&reader->folders, batch_out);
out:
    if (rc != FTK_OK && batch_out->release != NULL)
        batch_out->release(batch_out);
    parquet_message_release(message);
    return stream_result(reader, rc);
}

static const char *
stream_error(struct ArrowArrayStream *stream)
{
    return ((const struct reader *)stream->private_data)->failure.text;
}

static void
stream_release(struct ArrowArrayStream *stream)
{
    stream->release = NULL;
}

/* The new converter has the fields of the one before it, if that was bound. */
static ftk_status
converter_open(struct reader *reader)
{
    struct ArrowArrayStream stream = {stream_schema, stream_next, stream_error, stream_release,
                                      reader};
    const kiln_arrow_input input = {
        .stream = &stream,
        .first_row = reader->first_row,
        .threads = reader->options.threads > 0 ? (uint32_t)reader->options.threads : 1,
        .flags = KILN_ARROW_PREFETCH | (reader->options.create ? 0 : KILN_ARROW_EXISTING)};
    kiln_arrow_reader *converter;
    kiln_arrow_field *fields;
    const ftk_status rc = kiln_arrow_open(&input, &converter);

    FTK_ASSERT(!reader->has_requested);
    if (rc != FTK_OK)
        return rc;
    fields = kiln_arrow_fields(converter, &reader->field_count);
    for (size_t i = 0; reader->is_bound && i < reader->field_count; i++) {
        fields[i].field = reader->fields[i].field;
        fields[i].type = reader->fields[i].type;
        fields[i].is_declared = reader->fields[i].is_declared;
        fields[i].may_round = reader->fields[i].may_round;
    }
    kiln_arrow_close(reader->converter);
    reader->converter = converter;
    reader->fields = fields;
    reader->is_bound = false;
    return FTK_OK;
}

/* ---- types ----------------------------------------------------------------------------------- */

struct declaration {
    const struct reader *reader;
    const char *name;
    kiln_type type, default_type;
};

static bool
name_is(struct ftk_text text, const char *name)
{
    return strlen(name) == text.size && memcmp(text.bytes, name, text.size) == 0;
}

static ftk_status
declaration_match(void *context, struct ftk_text name, struct ftk_text type_name)
{
    struct declaration *declaration = context;
    const struct reader *reader = declaration->reader;
    const kiln_type type = utils_type_find(type_name.bytes, type_name.size);
    bool exists = name_is(name, "*");
    char shown[INPUT_SHOWN_MAX];

    if (exists)
        declaration->default_type = type;
    if (name_is(name, declaration->name))
        declaration->type = type;
    for (size_t i = 0; i < reader->field_count && !exists; i++)
        exists = name_is(name, reader->fields[i].name);
    if (exists && type == 0)
        return FTK_FAIL(FTK_INVALID,
                        "\"%s\" is not text, int, double, bool, bytes, datetime, group or any",
                        input__show(shown, type_name));
    if (!exists && !reader->options.several)
        return FTK_FAIL(FTK_INVALID, "there is no column \"%s\"", input__show(shown, name));
    return FTK_OK;
}

static struct input_folder *
folder_of(const struct reader *reader, const kiln_arrow_field *field)
{
    for (size_t i = 0; i < reader->folders.count && field->is_column; i++)
        if (strcmp(reader->folders.of[i].name, field->name) == 0)
            return &reader->folders.of[i];
    return NULL;
}

/* An integer that no double holds widens the field when it is converted. */
static ftk_status
column_describe(const struct reader *reader, const kiln_arrow_field *field,
                struct input_column *column_out)
{
    struct declaration declaration = {reader, field->name, 0, 0};
    const ftk_status rc = input__types_each(reader->options.types, declaration_match, &declaration);

    if (declaration.type == 0 && field->natural != KILN_GROUP)
        declaration.type = declaration.default_type;
    *column_out = (struct input_column){.name = field->name, .declared = declaration.type != 0};
    if (column_out->declared)
        column_out->holds = INPUT_HOLDS(declaration.type);
    else if (field->natural == 0)
        column_out->holds = INPUT_HOLDS_ALL;
    else
        column_out->holds = INPUT_HOLDS(field->natural) |
                            (field->natural == KILN_INT ? INPUT_HOLDS(KILN_DOUBLE) : 0) |
                            (folder_of(reader, field) != NULL ? INPUT_HOLDS(KILN_TEXT) : 0);
    return rc;
}

static ftk_status
arrow_describe(void *context, struct input_columns *columns, struct ftk_buffer *memo)
{
    const struct reader *reader = context;
    ftk_status rc = FTK_OK;

    (void)memo;
    for (size_t i = 0; i < reader->field_count && rc == FTK_OK; i++) {
        struct input_column column;

        rc = column_describe(reader, &reader->fields[i], &column);
        if (rc == FTK_OK)
            rc = input_columns_add(columns, &column);
    }
    return rc;
}

/* Give a field the type that the user or the other files have chosen.  The converter binds the
 * remaining fields. */
static ftk_status
field_bind(const struct reader *reader, kiln_txn *txn, const struct input_columns *columns,
           kiln_arrow_field *field)
{
    kiln_field_info info = {.size = sizeof(info)};
    struct input_column merged;
    const kiln_type wanted = input_columns_type(columns, field->name, &merged);
    kiln_field found = 0, defined;
    kiln_type type = 0;
    ftk_status rc;

    if (wanted == 0 || (!merged.declared && (wanted == field->natural || field->natural == 0)))
        return FTK_OK;
    rc = kiln_container_field_find(txn, reader->container, field->name, &found, &type);
    if (rc == FTK_NOTFOUND && !reader->options.create)
        return FTK_OK;
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    if (type != wanted && reader->options.create && (type != KILN_ANY || merged.declared)) {
        const uint32_t flags = !merged.declared     ? KILN_FIELD_INFERRED
                               : wanted == KILN_ANY ? KILN_FIELD_WIDEN
                                                    : 0;

        rc = kiln_container_field_define(txn, reader->container, field->name, wanted, flags,
                                         &defined);
        found = rc == FTK_OK ? defined : found;
        FTK_TRY(rc == FTK_EXISTS && found != 0 ? FTK_OK : rc);
    }
    FTK_TRY(kiln_field_describe(txn, found, &info));
    if (merged.declared && info.type != wanted)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "field '%s' is of type %s, not %s", field->name,
                         utils_type_name(info.type), utils_type_name(wanted)));
    field->field = found;
    field->type = info.type;
    field->may_round = merged.declared;
    field->is_declared =
        merged.declared || !reader->options.create || (info.flags & KILN_FIELD_INFERRED) == 0;
out:
    return rc;
}

static ftk_status
fields_bind(struct reader *reader, kiln_txn *txn, const struct input_columns *columns)
{
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < reader->field_count && rc == FTK_OK; i++)
        rc = field_bind(reader, txn, columns, &reader->fields[i]);
    if (rc == FTK_OK)
        rc = kiln_arrow_bind(reader->converter, txn, reader->container);
    reader->is_bound = rc == FTK_OK;
    return rc;
}

/* The folders month=01 and month=10 are both text. */
static ftk_status
arrow_bind(void *context, kiln_txn *txn, kiln_container container,
           const struct input_columns *columns)
{
    struct reader *reader = context;
    struct input_columns *own = NULL;
    ftk_status rc;

    reader->container = container;
    if (columns == NULL) {
        FTK_TRY(input_columns_new(&own));
        FTK_TRY(arrow_describe(reader, own, NULL));
        columns = own;
    }
    for (size_t i = 0; i < reader->folders.count; i++) {
        struct input_folder *folder = &reader->folders.of[i];
        struct input_column merged;
        kiln_type type = input_columns_type(columns, folder->name, &merged);

        if (merged.declared && type == KILN_INT)
            input_folder_read_as_int(folder);
        folder->as_text = type == KILN_TEXT;
    }
    if (reader->folders.count > 0)
        FTK_TRY(converter_open(reader));
    rc = fields_bind(reader, txn, columns);
out:
    input_columns_free(own);
    return rc;
}

/* ---- the source ------------------------------------------------------------------------------ */

static ftk_status
schema_read(struct reader *reader)
{
    const uint64_t record_bytes = reader->options.record_bytes_max;
    struct parquet_request request = {.format = reader->format};
    struct ArrowSchema schema = {0};
    ftk_status rc;

    request.memory_bytes = UTILS_INPUT_RECORD_BYTES_DEFAULT;
    if (record_bytes > request.memory_bytes)
        request.memory_bytes = record_bytes < UINT64_C(1) << 40 ? record_bytes : UINT64_C(1) << 40;
    request.memory_bytes *= MEMORY_RECORDS;
    reader->is_sending = true;
    FTK_TRY(utils_plugin_start(request.memory_bytes, &reader->plugin));
    FTK_TRY(utils_plugin_request(&reader->plugin, PARQUET_OPEN, request, reader->fd));
    FTK_TRY(utils_plugin_receive(&reader->plugin, &reader->schema));
    reader->is_sending = false;
    FTK_TRY(parquet_schema_take(reader->schema, &schema, &reader->file_rows));
    rc = input_folders_find(reader->options.name, &schema, &reader->folders);
out:
    if (schema.release != NULL)
        schema.release(&schema);
    return rc;
}

static ftk_status
arrow_open(int fd, const struct utils_input_options *options, struct ftk_span memo,
           void **reader_out)
{
    uint8_t head[INPUT_MAGIC_BYTES];
    struct reader *reader;
    struct stat info;
    ftk_status rc;

    (void)memo;
    *reader_out = NULL;
    FTK_TRY(FTK_NEW(&reader));
    *reader_out = reader;
    reader->options = *options;
    reader->fd = fd;
    if (fstat(fd, &info) == 0 && S_ISREG(info.st_mode) && lseek(fd, 0, SEEK_CUR) == 0) {
        const ssize_t size = pread(fd, head, sizeof(head), 0);

        reader->format = format_of(options->name, (struct ftk_span){head, size > 0 ? size : 0});
        reader->file_bytes = (uint64_t)info.st_size;
    }
    if (reader->format == 0)
        reader->format = PARQUET_FORMAT_STREAM;
    FTK_TRY(schema_read(reader));
    rc = converter_open(reader);
out:
    return rc;
}

static void
arrow_close(void *context)
{
    struct reader *reader = context;
    bool is_idle;

    if (reader == NULL)
        return;
    is_idle = !reader->is_sending && reader->file_bytes > 0;
    if (!is_idle && reader->plugin.pid != 0) /* a thread of the converter may be waiting for it */
        (void)shutdown(reader->plugin.socket, SHUT_RDWR);
    kiln_arrow_close(reader->converter);
    utils_plugin_stop(&reader->plugin, is_idle);
    input_folders_release(&reader->folders);
    parquet_message_release(reader->schema);
    ftk_free(reader);
}

static ftk_status
arrow_skip(void *context, struct input_position position, uint64_t *rows_out)
{
    struct reader *reader = context;

    /* The loader reads the last stored row itself, and so notices a shorter input. */
    *rows_out = reader->first_row = position.rows - (position.rows > 0);
    return reader->first_row > 0 ? converter_open(reader) : FTK_OK;
}

static ftk_status
progress_report(const struct reader *reader)
{
    const struct utils_input_options *options = &reader->options;
    const uint64_t rows = reader->rows.first + reader->rows.count;
    double done = 0;

    if (options->progress == NULL)
        return FTK_OK;
    if (reader->file_rows != PARQUET_ABSENT && reader->file_rows > 0)
        done = (double)reader->file_bytes * (double)rows / (double)reader->file_rows;
    else if (reader->file_bytes > 0) /* the plug-in reads a stream through this descriptor */
        done = (double)lseek(reader->fd, 0, SEEK_CUR);
    return options->progress(options->context,
                             done >= 0 && done < (double)reader->file_bytes ? (uint64_t)done
                                                                            : reader->file_bytes,
                             reader->file_bytes);
}

/* The converter returns the stream's error as FTK_IO, after all rows that precede it. */
static ftk_status
rows_fetch(struct reader *reader, kiln_txn *txn)
{
    const uint64_t done =
        reader->has_requested ? reader->rows.first + reader->rows.count : reader->first_row;
    ftk_status rc;

    reader->taken = 0;
    if (!reader->is_bound)
        FTK_TRY(fields_bind(reader, txn, NULL));
    rc = kiln_arrow_next(reader->converter, txn, &reader->rows);
    if (rc == FTK_IO && reader->failure.status != FTK_OK)
        FTK_TRY(FTK_FAIL(reader->failure.status, "row %" PRIu64 " or later: %s", done + 1,
                         reader->failure.text));
    if (rc == FTK_OK)
        rc = progress_report(reader);
out:
    return rc;
}

static ftk_status
arrow_next(void *context, kiln_txn *txn, const kiln_record **record_out, uint64_t *id_out)
{
    struct reader *reader = context;
    const ftk_status rc = reader->taken == reader->rows.count ? rows_fetch(reader, txn) : FTK_OK;

    *record_out = NULL;
    *id_out = 0;
    if (rc != FTK_OK || reader->rows.count == 0)
        return rc;
    if (reader->rows.count - reader->taken > 2 * PREFETCH_ROWS) { /* another processor wrote them */
        FTK_PREFETCH(reader->rows.records[reader->taken + 2 * PREFETCH_ROWS]);
        kiln_walk_begin(NULL, reader->rows.records[reader->taken + PREFETCH_ROWS]);
    }
    *record_out = reader->rows.records[reader->taken];
    *id_out = reader->rows.ids[reader->taken++];
    return FTK_OK;
}

static uint64_t
arrow_place(void *context, const char **unit_out)
{
    const struct reader *reader = context;

    *unit_out = "row";
    return reader->rows.first + reader->taken;
}

static void
arrow_report(const void *context, FILE *out)
{
    const struct reader *reader = context;

    fprintf(out, "format     %s\n", format_name(reader));
    for (size_t i = 0; i < reader->field_count; i++) {
        const kiln_arrow_field *field = &reader->fields[i];

        if (field->field != 0)
            fprintf(out, "field      %s: %s (%s)\n", field->name, utils_type_name(field->type),
                    folder_of(reader, field) != NULL ? "from the path" : field->arrow_type);
    }
}

static void
arrow_notes(const void *context, FILE *out)
{
    const struct reader *reader = context;

    for (size_t i = 0; i < reader->field_count; i++) {
        const kiln_arrow_field *field = &reader->fields[i];
        struct input_column own;

        if (field->type == KILN_ANY && field->is_column && field->natural != 0 &&
            column_describe(reader, field, &own) == FTK_OK && !own.declared)
            fprintf(out,
                    "note: '%s' has %s values here, but its field is of type any, in which only "
                    "numbers compare across types; --type in the first load gives it one type\n",
                    field->name, utils_type_name(field->natural));
    }
}

static json_t *
arrow_report_json(const void *context)
{
    const struct reader *reader = context;
    json_t *types = json_object(), *report = json_pack("{ss}", "format", format_name(reader));

    for (size_t i = 0; i < reader->field_count; i++)
        if (reader->fields[i].field != 0)
            ftk_json_set(&types, reader->fields[i].name,
                         json_string(utils_type_name(reader->fields[i].type)));
    ftk_json_set(&report, "fields", types);
    return report;
}

const struct input_source_ops input_arrow_source = {.recognizes = arrow_recognizes,
                                                    .open = arrow_open,
                                                    .close = arrow_close,
                                                    .describe = arrow_describe,
                                                    .bind = arrow_bind,
                                                    .next = arrow_next,
                                                    .place = arrow_place,
                                                    .skip = arrow_skip,
                                                    .report = arrow_report,
                                                    .notes = arrow_notes,
                                                    .report_json = arrow_report_json};
