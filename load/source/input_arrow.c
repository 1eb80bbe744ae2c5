/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/source/input_arrow.c -- Parquet and Arrow files as a source of rows.
 *
 *     descriptor -> the plug-in's process -> batches -> kiln_arrow.h -> records
 *
 * The *converter* of kiln_arrow.h takes its first row when it is opened, so `skip` opens a new one.
 * A *frame* is Arrow data in memory, for which the caller has opened the converter.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/arrow/arrow_out.h"
#include "engine/arrow/arrow_reader_json.h"
#include "engine/records/store/records_block.h"
#include "ftk/json.h"
#include "ftk/mem.h"
#include "internal/kiln_arrow.h"
#include "load/base/kiln_text.h"
#include "load/base/kiln_value.h"
#include "load/base/load_dates.h"
#include "load/base/load_names.h"
#include "load/base/load_readings.h"
#include "load/source/input_members.h"
#include "load/source/input_source.h"
#include "load/source/kiln_plugin.h"

enum { MEMORY_RECORDS = 16 }; /* the plug-in may allocate so many times --max-record */

static const size_t PREFETCH_ROWS = 8;

struct reader {
    struct load_input_options options;
    int fd;
    bool owns_fd; /* it is a copy in memory */
    enum parquet_format format;
    uint64_t file_bytes; /* 0 for a pipe */
    uint64_t file_rows;  /* or PARQUET_ABSENT */
    struct parquet_message *schema;
    struct ftk_buffer chosen; /* a byte for each column of the file: --fields has it */
    uint8_t *fillings;        /* enum arrow_filling of each column in `fields` */

    /* These belong to the thread that the converter has chosen to call the stream. */
    struct load_plugin plugin;
    atomic_bool is_sending; /* the plug-in has a request that it has not answered fully */
    bool has_requested;
    struct ftk_error failure;

    kiln_arrow_reader *converter;
    kiln_arrow_field *fields;
    size_t field_count;
    struct load_target *target;
    bool is_bound;
    uint64_t first_row;
    kiln_arrow_rows rows;
    size_t taken;                /* of those rows */
    struct records_block *block; /* if not NULL, it has them and counts the taken ones */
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
        (has_magic(head, "PARE") && head.size > 4)) /* encrypted */
        return PARQUET_FORMAT_PARQUET;
    if (has_magic(head, "ARROW1") || (has_magic(head, "FEA1") && head.size > 4) ||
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

/* Move the children that --fields has chosen to the front.  Their parent still releases them all. */
#define CHILDREN_CHOOSE(reader, parent)                                                            \
    do {                                                                                           \
        int64_t kept = 0;                                                                          \
                                                                                                   \
        for (int64_t i = 0; i < (parent)->n_children; i++)                                         \
            if ((size_t)i >= (reader)->chosen.size || (reader)->chosen.bytes[i] != 0)              \
                (parent)->children[kept++] = (parent)->children[i];                                \
        (parent)->n_children = kept;                                                               \
    } while (0)

static int
stream_schema(struct ArrowArrayStream *stream, struct ArrowSchema *schema_out)
{
    struct reader *reader = stream->private_data;
    ftk_status rc = parquet_schema_take(reader->schema, schema_out, &reader->file_rows);

    if (rc == FTK_OK)
        CHILDREN_CHOOSE(reader, schema_out);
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
        FTK_TRY(load_plugin_request(&reader->plugin, PARQUET_ROWS,
                                    (struct parquet_request){.skip = reader->first_row}, -1));
    }
    FTK_ASSERT(reader->is_sending);
    FTK_TRY(load_plugin_receive(&reader->plugin, &message));
    if (message->header.kind == PARQUET_END) {
        reader->is_sending = false;
        goto out;
    }
    FTK_TRY(parquet_batch_take(message, batch_out));
    CHILDREN_CHOOSE(reader, batch_out);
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

static bool
name_is(struct ftk_text text, const char *name)
{
    return strlen(name) == text.size && strncasecmp(text.bytes, name, text.size) == 0;
}

static ftk_status
json_declare(void *converter, struct ftk_text name, struct ftk_text type_name)
{
    return name_is(type_name, "json") ? (ftk_status)arrow_reader_json(converter, name) : FTK_OK;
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
        .flags = KILN_ARROW_PREFETCH};
    kiln_arrow_reader *converter;
    kiln_arrow_field *fields;
    ftk_status rc = kiln_arrow_open(&input, &converter);

    FTK_ASSERT(!reader->has_requested);
    if (rc != FTK_OK)
        return rc;
    rc = input__types_each(reader->options.types, json_declare, converter);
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
    return rc;
}

/* ---- types ----------------------------------------------------------------------------------- */

struct declaration {
    const struct reader *reader;
    const char *name;
    kiln_type type, default_type;
};

static ftk_status
declaration_match(void *context, struct ftk_text name, struct ftk_text type_name)
{
    struct declaration *declaration = context;
    const struct reader *reader = declaration->reader;
    const kiln_type type =
        name_is(type_name, "json") ? KILN_TEXT : load_type_find(type_name.bytes, type_name.size);
    bool exists = name_is(name, "*");
    char shown[INPUT_SHOWN_MAX];

    if (exists)
        declaration->default_type = type;
    if (name_is(name, declaration->name))
        declaration->type = type;
    for (size_t i = 0; i < reader->field_count && !exists; i++)
        exists = name_is(name, reader->fields[i].name);
    if (exists && type == 0)
        return FTK_FAIL(
            FTK_INVALID,
            "\"%s\" is not text, int, double, bool, bytes, datetime, group, any or json",
            input__show(shown, type_name));
    if (!exists && !reader->options.several && !reader->options.has_folders)
        return FTK_FAIL(FTK_INVALID, "there is no column \"%s\"", input__show(shown, name));
    return FTK_OK;
}

/* Among texts, such a date is written as in CSV, so that SQL still finds it. */
static bool
is_day(const kiln_arrow_field *field)
{
    return field->is_column && field->natural == KILN_DATETIME &&
           strncmp(field->arrow_type, "date32", 6) == 0;
}

/* A writer gives a column of nulls an arbitrary type, which must not widen the other files'. */
static enum arrow_filling
filling_of(const struct reader *reader, const kiln_arrow_field *field)
{
    if (field->natural == 0)
        return ARROW_FILLING_NULLS;
    if (!field->is_column || field->is_repeated || field->natural == KILN_GROUP)
        return ARROW_FILLING_UNKNOWN;
    return (enum arrow_filling)reader->fillings[field - reader->fields];
}

/* Only the columns of a file are scanned for an integer that no double holds.  Elsewhere it widens
 * the field when it is converted, so the integers before it need their literals. */
static bool
keeps_integers(const struct reader *reader, const kiln_arrow_field *field)
{
    return field->natural == KILN_INT && reader->target != NULL &&
           !reader->target->has_old_digest &&
           (reader->options.frame != NULL || filling_of(reader, field) == ARROW_FILLING_UNKNOWN);
}

static ftk_status
column_describe(const struct reader *reader, const kiln_arrow_field *field,
                struct input_column *column_out)
{
    struct declaration declaration = {reader, field->name, 0, 0};
    const enum arrow_filling filling = filling_of(reader, field);
    ftk_status rc;

    if (field->is_column)
        (void)load_fields_have(reader->options.fields, field->name, &declaration.type);
    rc = input__types_each(reader->options.types, declaration_match, &declaration);
    if (declaration.type == 0 && field->natural != KILN_GROUP)
        declaration.type = declaration.default_type;
    *column_out = (struct input_column){
        .name = field->name,
        .declared = declaration.type != 0,
        .holds = INPUT_HOLDS(field->natural),
        .has_literals = keeps_integers(reader, field),
        .flags = (uint8_t)((filling == ARROW_FILLING_UNKNOWN ? INPUT_COLUMN_WIDENS : 0) |
                           (field->is_column ? INPUT_COLUMN_TOP | INPUT_COLUMN_TABULAR : 0))};
    if (column_out->declared) {
        column_out->holds = INPUT_HOLDS(declaration.type);
    } else if (filling == ARROW_FILLING_NULLS) {
        column_out->holds = INPUT_HOLDS_ALL;
        column_out->origin = KILN_ORIGIN_NONE;
        column_out->preferred = field->natural;
    } else if (field->natural == KILN_INT) {
        column_out->adopts = INPUT_HOLDS(KILN_DOUBLE);
        if (filling != ARROW_FILLING_INEXACT)
            column_out->holds |= column_out->adopts;
    } else if (is_day(field)) {
        column_out->holds |= INPUT_HOLDS(KILN_TEXT);
        column_out->origin = KILN_ORIGIN_DATE;
        column_out->flags |= INPUT_COLUMN_CELLS;
    }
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

/* KILN_INT, KILN_DOUBLE, KILN_TEXT, KILN_ANY without a declared type, or else 0. */
static kiln_type
affinity_of(const char *declared)
{
    static const struct {
        const char *word;
        kiln_type type;
    } words[] = {{"INT", KILN_INT},     {"DATETIME", 0},      {"CHAR", KILN_TEXT},
                 {"CLOB", KILN_TEXT},   {"TEXT", KILN_TEXT},  {"REAL", KILN_DOUBLE},
                 {"FLOA", KILN_DOUBLE}, {"DOUB", KILN_DOUBLE}};

    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
        if (strcasestr(declared, words[i].word) != NULL)
            return words[i].type;
    return declared[0] == 0 ? KILN_ANY : 0;
}

/* SQL would round a number that it converts, so the converter does that, or refuses.  A date is
 * stored as SQL writes one. */
static kiln_type
cell_type(const struct load_target *target, const kiln_arrow_field *field)
{
    const kiln_type affinity = affinity_of(target->declared(target->context, field->field));

    if (field->is_repeated || field->natural == 0 || field->natural == KILN_GROUP ||
        field->natural == KILN_TEXT || field->natural == KILN_BYTES)
        return KILN_ANY;
    if (affinity == KILN_INT && target->is_strict)
        return KILN_INT;
    if (affinity == KILN_TEXT || strncmp(field->arrow_type, "date", 4) == 0)
        return KILN_TEXT;
    if (affinity == KILN_DOUBLE && (target->is_strict || field->natural != KILN_DATETIME))
        return KILN_DOUBLE;
    return affinity == 0 ? field->natural : KILN_ANY;
}

/* A column and a member may have the same name, and then have the same field. */
static ftk_status
fields_fit(struct reader *reader, kiln_txn *txn, struct load_target *target,
           struct input_column *columns, struct input_binding *bindings)
{
    const struct input_columns *const merged = target->merged;
    struct input_columns *own = NULL;
    ftk_status rc;

    FTK_TRY(input_columns_new(&own));
    for (size_t i = 0; i < reader->field_count; i++) {
        FTK_TRY(column_describe(reader, &reader->fields[i], &columns[i]));
        FTK_TRY(input_columns_add(own, &columns[i]));
    }
    target->merged = merged != NULL ? merged : own;
    rc = load_fit(target, txn, columns, reader->field_count, bindings, &(size_t){0});
    target->merged = merged;
out:
    input_columns_free(own);
    return rc;
}

static ftk_status
converter_bind(struct reader *reader, kiln_txn *txn, bool appends)
{
    bool *keeps;
    ftk_status rc;

    if (appends)
        arrow_reader_append(reader->converter);
    FTK_TRY(arrow_reader_keep_integers(reader->converter, &keeps));
    for (size_t i = 0; i < reader->field_count; i++)
        keeps[i] = keeps_integers(reader, &reader->fields[i]);
    rc = kiln_arrow_bind(reader->converter, txn, reader->target->container);
    reader->is_bound = rc == FTK_OK;
out:
    return rc;
}

static ftk_status
arrow_bind(void *context, kiln_txn *txn, struct load_target *target)
{
    struct reader *reader = context;
    struct input_binding *bindings = NULL;
    struct input_column *columns = NULL;
    ftk_status rc;

    reader->target = target;
    target->has_arrow_types = true;
    FTK_TRY(FTK_NEW_ARRAY(&columns, reader->field_count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&bindings, reader->field_count + 1));
    FTK_TRY(fields_fit(reader, txn, target, columns, bindings));
    for (size_t i = 0; i < reader->field_count; i++) {
        kiln_arrow_field *field = &reader->fields[i];

        field->field = bindings[i].field;
        field->type = bindings[i].type;
        field->is_declared = bindings[i].is_fixed || (field->type == KILN_TEXT && is_day(field));
        field->may_round = bindings[i].is_declared;
        if (field->is_column)
            FTK_TRY(load_instants_keep(target, txn, &bindings[i]));
        if (target->is_table && field->is_column && bindings[i].is_local && !field->may_round)
            field->type = cell_type(target, field);
    }
    rc = converter_bind(reader, txn, !target->is_empty);
out:
    ftk_free(columns);
    ftk_free(bindings);
    return rc;
}

/* ---- the source ------------------------------------------------------------------------------ */

static ftk_status
columns_choose(struct reader *reader, const struct ArrowSchema *schema)
{
    const struct load_input_options *options = &reader->options;
    char name[KILN_NAME_MAX + 1];
    kiln_type type;

    for (int64_t i = 0, kept = 0; i < schema->n_children; i++) {
        const struct ArrowSchema *column = schema->children[i];
        const char *own = column->name != NULL ? column->name : "";
        const bool is_chosen =
            options->fields == NULL || load_fields_have(options->fields, own, &type);

        ftk_buffer_u8(&reader->chosen, is_chosen);
        if (is_chosen && strcmp(own, ARROW_OUT_ID) != 0 && reader->format != PARQUET_FORMAT_STREAM)
            reader->fillings[kept++] =
                (column->flags & PARQUET_FLAG_NULLS) != 0     ? ARROW_FILLING_NULLS
                : (column->flags & PARQUET_FLAG_INEXACT) != 0 ? ARROW_FILLING_INEXACT
                                                              : ARROW_FILLING_VALUES;
    }
    for (const char *list = options->several || options->has_folders ? NULL : options->fields;
         load_fields_next(&list, name, &type);) {
        int64_t i = 0;

        while (i < schema->n_children && (schema->children[i]->name == NULL ||
                                          strcasecmp(schema->children[i]->name, name) != 0))
            i++;
        if (i == schema->n_children)
            return FTK_FAIL(FTK_INVALID, "--fields: there is no column \"%.64s\"", name);
    }
    return ftk_buffer_status(&reader->chosen);
}

static ftk_status
schema_read(struct reader *reader)
{
    const uint64_t record_bytes = reader->options.record_bytes_max;
    struct parquet_request request = {.format = reader->format};
    struct ArrowSchema schema = {0};
    ftk_status rc;

    request.memory_bytes = LOAD_INPUT_RECORD_BYTES_DEFAULT;
    if (record_bytes > request.memory_bytes)
        request.memory_bytes = record_bytes < UINT64_C(1) << 40 ? record_bytes : UINT64_C(1) << 40;
    request.memory_bytes *= MEMORY_RECORDS;
    reader->is_sending = true;
    FTK_TRY(load_plugin_start(request.memory_bytes, &reader->plugin));
    FTK_TRY(load_plugin_request(&reader->plugin, PARQUET_OPEN, request, reader->fd));
    FTK_TRY(load_plugin_receive(&reader->plugin, &reader->schema));
    reader->is_sending = false;
    FTK_TRY(parquet_schema_take(reader->schema, &schema, &reader->file_rows));
    FTK_TRY(FTK_NEW_ARRAY(&reader->fillings, (size_t)schema.n_children + 1));
    rc = columns_choose(reader, &schema);
out:
    if (schema.release != NULL)
        schema.release(&schema);
    return rc;
}

/* The plug-in needs a descriptor, and the end of a file first.  So a pipe or a member is copied.
 * The copy is in memory, because the plug-in could not read an encrypted temporary file. */
static ftk_status
member_copy(struct reader *reader, struct input_members *members, uint64_t index)
{
    enum { COPY_BYTES_MAX = 1 << 30, PIECE_BYTES = 1 << 20 };
    struct ftk_unpacker *unpacker;
    struct ftk_buffer piece = {0};
    ftk_status rc;

    FTK_TRY(input_members_seek(members, index, &unpacker));
    reader->format = format_of(unpacker->member.name, ftk_unpack_peek(unpacker));
    reader->fd = memfd_create("kiln-input", MFD_CLOEXEC);
    reader->owns_fd = reader->fd >= 0;
    if (!reader->owns_fd)
        FTK_TRY(FTK_FAIL_OS(FTK_IO, errno, "the input cannot be copied: %s", strerror(errno)));
    do {
        ftk_buffer_clear(&piece);
        FTK_TRY(ftk_unpack_read(unpacker, &piece, PIECE_BYTES));
        if (reader->file_bytes + piece.size > COPY_BYTES_MAX)
            FTK_TRY(FTK_FAIL(FTK_TOOBIG,
                             "a piped or packed %s file exceeds the limit of 1 GiB; save it as a "
                             "plain file, and load that",
                             format_name(reader)));
        if (pwrite(reader->fd, piece.bytes, piece.size, (off_t)reader->file_bytes) !=
            (ssize_t)piece.size)
            FTK_TRY(
                FTK_FAIL(FTK_NOMEM, "out of memory for a copy of the input; load a plain file"));
        reader->file_bytes += piece.size;
    } while (piece.size > 0);
out:
    ftk_buffer_release(&piece);
    return rc;
}

/* A plain pipe of Arrow is read as it arrives, as a stream. */
static ftk_status
descriptor_choose(struct reader *reader, int fd)
{
    const struct load_input_options *options = &reader->options;
    uint8_t head[INPUT_MAGIC_BYTES];
    struct input_members members;
    struct stat info;
    ftk_status rc;

    if (options->members != NULL)
        return member_copy(reader, options->members, options->member_index);
    reader->fd = fd;
    reader->format = format_of(options->name, input_source_peek(fd, head, sizeof(head)));
    if (fstat(fd, &info) == 0 && S_ISREG(info.st_mode) && lseek(fd, 0, SEEK_CUR) == 0) {
        reader->file_bytes = (uint64_t)info.st_size;
        return FTK_OK;
    }
    if (reader->format != PARQUET_FORMAT_PARQUET) {
        reader->format = PARQUET_FORMAT_STREAM;
        return FTK_OK;
    }
    input_members_init(&members, fd, false, true, NULL);
    rc = member_copy(reader, &members, 0);
    input_members_release(&members);
    return rc;
}

static ftk_status
arrow_open(int fd, const struct load_input_options *options, struct ftk_span memo,
           void **reader_out)
{
    struct reader *reader;
    ftk_status rc;

    (void)memo;
    *reader_out = NULL;
    FTK_TRY(FTK_NEW(&reader));
    *reader_out = reader;
    reader->options = *options;
    FTK_TRY(descriptor_choose(reader, fd));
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
    if (reader->options.frame == NULL)
        kiln_arrow_close(reader->converter);
    load_plugin_stop(&reader->plugin, is_idle);
    if (reader->owns_fd)
        close(reader->fd);
    ftk_buffer_release(&reader->chosen);
    parquet_message_release(reader->schema);
    ftk_free(reader->fillings);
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
    const struct load_input_options *options = &reader->options;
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
    if (!reader->is_bound) /* after `skip` */
        FTK_TRY(converter_bind(reader, txn, true));
    arrow_reader_prepare(reader->converter, reader->target->takes_blocks);
    rc = kiln_arrow_next(reader->converter, txn, &reader->rows);
    reader->block = reader->rows.count > 0 && reader->rows.records == NULL
                        ? arrow_reader_block(reader->converter)
                        : NULL;
    if (rc == FTK_IO && reader->failure.status != FTK_OK)
        FTK_TRY(FTK_FAIL(reader->failure.status, "row %" PRIu64 " or later: %s", done + 1,
                         reader->failure.text));
    if (rc == FTK_OK && reader->target->is_table && reader->target->is_strict &&
        reader->rows.count > 0)
        rc = kiln_arrow_values(reader->converter, txn, &reader->rows, &(const kiln_item *){NULL});
    if (rc == FTK_OK)
        rc = progress_report(reader);
out:
    return rc;
}

static size_t
rows_taken(const struct reader *reader)
{
    return reader->block != NULL ? reader->block->taken : reader->taken;
}

static ftk_status
arrow_next(void *context, kiln_txn *txn, const kiln_record **record_out, uint64_t *id_out)
{
    struct reader *reader = context;
    const ftk_status rc =
        rows_taken(reader) == reader->rows.count ? rows_fetch(reader, txn) : FTK_OK;

    *record_out = NULL;
    *id_out = 0;
    if (rc != FTK_OK || reader->rows.count == 0)
        return rc;
    if ((reader->target->block = reader->block) != NULL)
        return records_block_next(reader->block, record_out);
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
    return reader->rows.first + rows_taken(reader);
}

static void
arrow_report(const void *context, FILE *out)
{
    const struct reader *reader = context;

    fprintf(out, "format     %s\n", format_name(reader));
    for (size_t i = 0; i < reader->field_count; i++) {
        const kiln_arrow_field *field = &reader->fields[i];

        if (field->field != 0)
            fprintf(out, "field      %s: %s (%s)\n", field->name, load_type_name(field->type),
                    field->arrow_type);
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
            !reader->target->is_table && column_describe(reader, field, &own) == FTK_OK &&
            !own.declared)
            fprintf(out,
                    "note: '%s' has %s values here, but its field is of type any, in which only "
                    "numbers compare across types; --type in the first load gives it one type\n",
                    field->name, load_type_name(field->natural));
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
                         json_string(load_type_name(reader->fields[i].type)));
    ftk_json_set(&report, "fields", types);
    return report;
}

static const char *
arrow_chosen(const void *context)
{
    return ((const struct reader *)context)->options.fields;
}

static ftk_status
frame_open(int fd, const struct load_input_options *options, struct ftk_span memo,
           void **reader_out)
{
    struct reader *reader = NULL;
    ftk_status rc = FTK_NEW(&reader);

    (void)fd, (void)memo;
    *reader_out = reader;
    if (rc != FTK_OK)
        return rc;
    reader->options = *options;
    reader->converter = options->frame;
    reader->fields = kiln_arrow_fields(reader->converter, &reader->field_count);
    if ((rc = FTK_NEW_ARRAY(&reader->fillings, reader->field_count + 1)) == FTK_OK)
        arrow_reader_peek(reader->converter, reader->fillings);
    return rc;
}

const struct input_source_ops input_frame_source = {.open = frame_open,
                                                    .close = arrow_close,
                                                    .bind = arrow_bind,
                                                    .next = arrow_next,
                                                    .place = arrow_place,
                                                    .notes = arrow_notes};

const struct input_source_ops input_arrow_source = {.chosen = arrow_chosen,
                                                    .recognizes = arrow_recognizes,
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
