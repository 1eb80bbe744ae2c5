/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/source/input_folders.c -- adds the columns that a path holds, in folders such as year=2025,
 * to the rows of another source.
 *
 * Spark, DuckDB, Polars and pyarrow write a partitioned table in this way, and leave these columns
 * out of its files.  With options.names_source, the path itself and the line are columns too.
 */
#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "ftk/datetime.h"
#include "ftk/json.h"
#include "ftk/mem.h"
#include "ftk/text_decode.h"
#include "load/base/kiln_value.h"
#include "load/base/load_names.h"
#include "load/source/input_source.h"

#define NULL_WORD "__HIVE_DEFAULT_PARTITION__"

struct folder {
    const char *name;
    struct ftk_text text; /* bytes NULL: the value is null */
    kiln_type natural;    /* KILN_INT or KILN_DATETIME if the text is exactly one; else KILN_TEXT */
    kiln_type declared;
    bool is_line; /* its value is that of each row */
};

struct folders {
    const struct input_source_ops *inner;
    void *reader;
    kiln_type default_type;
    char *path; /* a copy, which the folders point into */
    struct folder *of;
    struct input_column *columns;
    struct input_binding *bindings;
    kiln_item *items;
    size_t count, item_count;
    kiln_item *line; /* among `items`, or NULL */
    char digits[24]; /* of the line, for a column of texts */
    kiln_record *record;
    struct ftk_buffer scratch; /* no item points into it */
};

/* ---- the path -------------------------------------------------------------------------------- */

/* Replace each %XX.  Returns the new size; a zero byte follows. */
static size_t
escapes_decode(char *text)
{
    char *to = text;

    for (const char *at = text; *at != 0; at++, to++) {
        *to = *at;
        if (*at == '%' && isxdigit((uint8_t)at[1]) && isxdigit((uint8_t)at[2])) {
            *to = (char)strtol((char[]){at[1], at[2], 0}, NULL, 16);
            at += 2;
        }
    }
    *to = 0;
    return (size_t)(to - text);
}

/* As in CSV, 007 is no integer. */
static struct folder
folder_read(char *name, char *value)
{
    const size_t size = escapes_decode(value);
    struct folder folder = {name, {value, size}, KILN_TEXT, 0, false};
    int64_t number = strtoll(value, NULL, 10);
    char digits[24];

    (void)escapes_decode(name);
    if (strcmp(value, NULL_WORD) == 0 || strcmp(value, "NULL") == 0)
        folder.text = (struct ftk_text){NULL, 0};
    else if ((size_t)snprintf(digits, sizeof(digits), "%" PRId64, number) == size &&
             strcmp(digits, value) == 0)
        folder.natural = KILN_INT;
    else if (size == 10 && value[4] == '-' && value[7] == '-' &&
             ftk_datetime_parse(value, size, FTK_DATE_UNAMBIGUOUS, &number))
        folder.natural = KILN_DATETIME;
    return folder;
}

static ftk_status
folder_add(struct folders *folders, struct folder folder)
{
    for (size_t i = 0; i < folders->count; i++) {
        const struct folder *other = &folders->of[i];

        if (strcasecmp(other->name, folder.name) != 0)
            continue;
        if (ftk_bytes_compare(other->text.bytes, other->text.size, folder.text.bytes,
                              folder.text.size) == 0)
            return FTK_OK;
        return FTK_FAIL(FTK_INVALID, "two folders of the path give different values to \"%s\"",
                        folder.name);
    }
    folders->of[folders->count++] = folder;
    return FTK_OK;
}

static ftk_status
folders_find(struct folders *folders, const char *path)
{
    const size_t capacity = strlen(path) / 3 + 3; /* a folder takes "a=/" or more */
    ftk_status rc;

    FTK_TRY(ftk_strdup(path, &folders->path));
    FTK_TRY(FTK_NEW_ARRAY(&folders->of, capacity));
    FTK_TRY(FTK_NEW_ARRAY(&folders->columns, capacity));
    FTK_TRY(FTK_NEW_ARRAY(&folders->bindings, capacity));
    FTK_TRY(FTK_NEW_ARRAY(&folders->items, capacity));
    for (char *at = folders->path, *end, *sign; (end = strchr(at, '/')) != NULL; at = end + 1) {
        *end = 0;
        if ((sign = strchr(at, '=')) == NULL || sign == at)
            continue;
        *sign = 0;
        FTK_TRY(folder_add(folders, folder_read(at, sign + 1)));
    }
out:
    return rc;
}

static ftk_status
source_add(struct folders *folders, const char *origin)
{
    const struct folder file = {"source_file", {origin, strlen(origin)}, .natural = KILN_TEXT};
    const struct folder line = {"source_line", {"1", 1}, .natural = KILN_INT, .is_line = true};

    if (ftk_utf8_prefix(origin, file.text.size) < file.text.size)
        return FTK_FAIL(FTK_INVALID, "--source-columns needs a path that is UTF-8");
    const ftk_status rc = folder_add(folders, file);

    return rc == FTK_OK ? folder_add(folders, line) : rc;
}

bool
input_path_has_columns(const char *path)
{
    const char *sign = path != NULL ? strchr(path, '=') : NULL;

    return sign != NULL && strchr(sign, '/') != NULL;
}

/* ---- the columns ----------------------------------------------------------------------------- */

static ftk_status
type_declare(void *context, struct ftk_text name, struct ftk_text type_name)
{
    struct folders *folders = context;
    const kiln_type type = load_type_find(type_name.bytes, type_name.size);

    if (name.size == 1 && name.bytes[0] == '*')
        folders->default_type = type;
    for (struct folder *folder = folders->of; folder < folders->of + folders->count; folder++)
        if (strlen(folder->name) == name.size &&
            strncasecmp(folder->name, name.bytes, name.size) == 0)
            folder->declared = type;
    return FTK_OK;
}

static struct input_column
folder_describe(const struct folders *folders, const struct folder *folder)
{
    const kiln_type declared = folder->declared != 0 ? folder->declared : folders->default_type;
    struct input_column column = {
        .name = folder->name,
        .holds = INPUT_HOLDS(folder->natural) | INPUT_HOLDS(KILN_TEXT) |
                 (folder->natural == KILN_INT ? INPUT_HOLDS(KILN_DOUBLE) : 0),
        .declared = declared != 0,
        .flags = INPUT_COLUMN_TOP | INPUT_COLUMN_TABULAR | INPUT_COLUMN_OPTIONAL |
                 (folder->natural != KILN_TEXT ? INPUT_COLUMN_CELLS : 0),
        .origin = folder->natural == KILN_INT        ? KILN_ORIGIN_STANDARD
                  : folder->natural == KILN_DATETIME ? KILN_ORIGIN_DATE
                                                     : KILN_ORIGIN_TYPED};

    if (folder->text.bytes == NULL) {
        column.holds = INPUT_HOLDS_ALL;
        column.origin = KILN_ORIGIN_NONE;
    }
    column.holds = column.declared ? INPUT_HOLDS(declared) : column.holds;
    return column;
}

/* Keep the folders that are wanted, and that the file has no column for. */
static ftk_status
columns_choose(struct folders *folders, const struct load_input_options *options)
{
    const char *chosen = folders->inner->chosen(folders->reader);
    struct input_columns *own = NULL;
    struct ftk_buffer memo = {0};
    size_t kept = 0;
    ftk_status rc;

    FTK_TRY(input_columns_new(&own));
    FTK_TRY(folders->inner->describe(folders->reader, own, &memo));
    const struct folder *const source = folders->of + folders->count; /* --fields keeps these */

    if (options->names_source)
        FTK_TRY(source_add(folders, options->origin));
    for (struct folder *folder = folders->of; folder < folders->of + folders->count; folder++) {
        const bool is_wanted = chosen == NULL || folder >= source ||
                               load_fields_have(chosen, folder->name, &folder->declared);

        if (is_wanted && !input_columns_have(own, folder->name))
            folders->of[kept++] = *folder;
    }
    folders->count = kept;
    FTK_TRY(input__types_each(options->types, type_declare, folders));
    for (size_t i = 0; i < kept; i++) {
        folders->columns[i] = folder_describe(folders, &folders->of[i]);
        FTK_TRY(input_columns_add(own, &folders->columns[i]));
    }
    if (!options->several)
        rc = input_columns_check(own, options->types);
out:
    input_columns_free(own);
    ftk_buffer_release(&memo);
    return rc;
}

/* A table converts the text itself.  A declared int may have leading zeros. */
static ftk_status
item_add(struct folders *folders, const struct folder *folder, const struct input_binding *binding,
         bool is_table)
{
    const kiln_type type = binding->type != KILN_ANY ? binding->type
                           : is_table                ? KILN_TEXT
                                                     : folder->natural;
    kiln_item *item = &folders->items[folders->item_count];
    struct ftk_text text = folder->text;

    if (text.bytes == NULL || binding->field == 0)
        return FTK_OK;
    while (type == KILN_INT && text.size > 1 && text.bytes[0] == '0')
        text = (struct ftk_text){text.bytes + 1, text.size - 1};
    *item = (kiln_item){.type = KILN_TEXT, .data = {text.bytes, text.size}};
    if (type != KILN_TEXT &&
        (type == KILN_BYTES || type == KILN_GROUP ||
         load_value_read(type, text.bytes, text.size, &folders->scratch, item) != FTK_OK))
        return FTK_FAIL(FTK_CONSTRAINT, "field '%.60s' is of type %s, and its folder has \"%.60s\"",
                        folder->name, load_type_name(type), folder->text.bytes);
    item->field = binding->field;
    if (folder->is_line)
        folders->line = item;
    folders->item_count++;
    return FTK_OK;
}

/* ---- the source ------------------------------------------------------------------------------ */

static ftk_status
folders_open(int fd, const struct load_input_options *options, struct ftk_span memo,
             void **reader_out)
{
    struct load_input_options own = *options;
    struct folders *folders;
    ftk_status rc;

    *reader_out = NULL;
    FTK_TRY(FTK_NEW(&folders));
    *reader_out = folders;
    if (options->members != NULL)
        folders->inner = input_source_of_member(options);
    else if (options->first_line != 0) /* a part of a file of refused rows */
        folders->inner = &input_text_source;
    else
        folders->inner = input_source_find(fd, options->name);
    own.has_folders = input_path_has_columns(options->folders);
    FTK_TRY(kiln_record_new(&folders->record));
    FTK_TRY(folders_find(folders, options->folders != NULL ? options->folders : ""));
    FTK_TRY(folders->inner->open(fd, &own, memo, &folders->reader));
    rc = columns_choose(folders, options);
out:
    return rc;
}

static void
folders_close(void *reader)
{
    struct folders *folders = reader;

    if (folders == NULL)
        return;
    folders->inner->close(folders->reader);
    kiln_record_free(folders->record);
    ftk_buffer_release(&folders->scratch);
    ftk_free(folders->path);
    ftk_free(folders->of);
    ftk_free(folders->columns);
    ftk_free(folders->bindings);
    ftk_free(folders->items);
    ftk_free(folders);
}

static ftk_status
folders_describe(void *reader, struct input_columns *columns, struct ftk_buffer *memo)
{
    const struct folders *folders = reader;
    ftk_status rc = folders->inner->describe(folders->reader, columns, memo);

    for (size_t i = 0; i < folders->count && rc == FTK_OK; i++)
        rc = input_columns_add(columns, &folders->columns[i]);
    return rc;
}

static ftk_status
folders_bind(void *reader, kiln_txn *txn, struct load_target *target)
{
    struct folders *folders = reader;
    ftk_status rc;

    FTK_TRY(folders->inner->bind(folders->reader, txn, target));
    FTK_TRY(
        load_fit(target, txn, folders->columns, folders->count, folders->bindings, &(size_t){0}));
    folders->item_count = 0;
    folders->line = NULL;
    for (size_t i = 0; i < folders->count; i++)
        FTK_TRY(item_add(folders, &folders->of[i], &folders->bindings[i], target->is_table));
out:
    return rc;
}

static void
line_set(struct folders *folders)
{
    kiln_item *item = folders->line;
    const char *unit;
    const uint64_t line = folders->inner->place(folders->reader, &unit);

    if (item->type == KILN_TEXT) {
        snprintf(folders->digits, sizeof(folders->digits), "%" PRIu64, line);
        item->data = (kiln_slice){folders->digits, strlen(folders->digits)};
    } else if (item->type == KILN_DOUBLE) {
        item->real = (double)line;
    } else {
        item->integer = (int64_t)line;
    }
}

static ftk_status
folders_next(void *reader, kiln_txn *txn, const kiln_record **record_out, uint64_t *id_out)
{
    struct folders *folders = reader;
    ftk_status rc = folders->inner->next(folders->reader, txn, record_out, id_out);

    if (rc != FTK_OK || *record_out == NULL || folders->item_count == 0)
        return rc;
    if (folders->line != NULL)
        line_set(folders);
    FTK_TRY(kiln_record_copy(folders->record, *record_out));
    *record_out = folders->record;
    rc = kiln_record_append(folders->record, folders->items, folders->item_count);
out:
    return rc;
}

static ftk_status
folders_await(void *reader)
{
    const struct folders *folders = reader;

    return folders->inner->await != NULL ? folders->inner->await(folders->reader) : FTK_OK;
}

static uint64_t
folders_place(void *reader, const char **unit_out)
{
    const struct folders *folders = reader;

    return folders->inner->place(folders->reader, unit_out);
}

static void
folders_row(void *reader, struct load_input_row *row_out)
{
    const struct folders *folders = reader;

    if (folders->inner->row != NULL)
        folders->inner->row(folders->reader, row_out);
}

static ftk_status
folders_skip(void *reader, struct input_position position, uint64_t *rows_out)
{
    const struct folders *folders = reader;

    return folders->inner->skip(folders->reader, position, rows_out);
}

static void
folders_report(const void *reader, FILE *out)
{
    const struct folders *folders = reader;

    folders->inner->report(folders->reader, out);
    for (size_t i = 0; i < folders->count; i++)
        if (folders->bindings[i].field != 0)
            fprintf(out, "field      %s: %s (from the path)\n", folders->of[i].name,
                    load_type_name(folders->bindings[i].type));
}

static json_t *
folders_report_json(const void *reader)
{
    const struct folders *folders = reader;
    json_t *report = folders->inner->report_json(folders->reader);

    for (size_t i = 0; i < folders->count && report != NULL; i++)
        if (folders->bindings[i].field != 0 &&
            json_object_set_new(json_object_get(report, "fields"), folders->of[i].name,
                                json_string(load_type_name(folders->bindings[i].type))) != 0) {
            json_decref(report);
            report = NULL;
        }
    return report;
}

static void
folders_notes(const void *reader, FILE *out)
{
    const struct folders *folders = reader;

    folders->inner->notes(folders->reader, out);
}

const struct input_source_ops input_folders_source = {.open = folders_open,
                                                      .close = folders_close,
                                                      .describe = folders_describe,
                                                      .bind = folders_bind,
                                                      .next = folders_next,
                                                      .await = folders_await,
                                                      .place = folders_place,
                                                      .row = folders_row,
                                                      .skip = folders_skip,
                                                      .report = folders_report,
                                                      .report_json = folders_report_json,
                                                      .notes = folders_notes};
