/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/load_columns.c -- see load_columns.h. */
#include "load/base/load_columns.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/json_shape.h"
#include "load/base/kiln_value.h"
#include "load/base/load_names.h"
#include "load/base/load_readings.h"

/* The stored `excluded` also has the origin and the flags, which 0.3.0 ignores. */
enum { ORIGIN_SHIFT = 16, ORIGIN_MASK = 15, FLAGS_SHIFT = 20 };

struct entry {
    struct input_column column; /* without its name */
    uint32_t file;              /* the last that has had it */
    uint32_t key; /* the index of a later key of JSON that differs only in case, or 0 */
};

struct input_columns {
    struct load_names names, folded;
    struct ftk_buffer entries; /* by the index in `names` */
    struct ftk_buffer indexes; /* uint32_t: that index, by the one in `folded` */
    uint32_t file;
};

/* From the narrowest to the widest. */
static const kiln_type types[] = {KILN_INT,   KILN_DOUBLE, KILN_BOOL, KILN_DATETIME,
                                  KILN_BYTES, KILN_GROUP,  KILN_TEXT};

static struct entry *
entry_at(const struct input_columns *columns, uint32_t index)
{
    return (struct entry *)(void *)columns->entries.bytes + index;
}

/* A key of JSON cannot change its case, so a tabular column takes the key's name. */
static struct entry *
entry_follow(const struct input_columns *columns, uint32_t index)
{
    struct entry *entry = entry_at(columns, index);

    return entry->key != 0 && (entry->column.flags & INPUT_COLUMN_KEY) == 0
               ? entry_at(columns, entry->key)
               : entry;
}

static struct entry *
entry_find(const struct input_columns *columns, const char *name, bool any_case)
{
    uint32_t index;

    if (columns != NULL && load_names_find(&columns->names, name, &index))
        return any_case ? entry_follow(columns, index) : entry_at(columns, index);
    if (columns == NULL || !any_case || !load_names_find(&columns->folded, name, &index))
        return NULL;
    return entry_follow(columns, ((const uint32_t *)(void *)columns->indexes.bytes)[index]);
}

ftk_status
input_columns_new(struct input_columns **columns_out)
{
    if ((*columns_out = calloc(1, sizeof(**columns_out))) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the columns");
    (*columns_out)->folded.folds = true;
    return FTK_OK;
}

void
input_columns_free(struct input_columns *columns)
{
    if (columns == NULL)
        return;
    load_names_release(&columns->names);
    load_names_release(&columns->folded);
    ftk_buffer_release(&columns->entries);
    ftk_buffer_release(&columns->indexes);
    free(columns);
}

/* Whether the values of all files together leave one way to read the doubtful ones as this type. */
static bool
doubt_is_settled(const struct input_column *column, kiln_type type)
{
    const uint32_t orders = ~column->excluded & (INPUT_AS_DAY_FIRST | INPUT_AS_MONTH_FIRST);
    const uint32_t numbers = ~column->excluded & INPUT_AS_ANY_NUMBER;

    if (type == KILN_DATETIME)
        return orders == INPUT_AS_DAY_FIRST || orders == INPUT_AS_MONTH_FIRST;
    return numbers == INPUT_AS_DOUBLE(FTK_DECIMAL_POINT) ||
           numbers == INPUT_AS_DOUBLE(FTK_DECIMAL_COMMA);
}

kiln_type
input_column_type(const struct input_column *column)
{
    if (column->holds == INPUT_HOLDS_ALL)
        return KILN_TEXT;
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++)
        if ((column->holds & INPUT_HOLDS(types[i])) != 0 &&
            ((column->doubtful & INPUT_HOLDS(types[i])) == 0 || doubt_is_settled(column, types[i])))
            return types[i];
    return KILN_ANY;
}

static uint8_t
origin_merge(uint8_t a, uint8_t b)
{
    if (a == b || a == KILN_ORIGIN_NONE || b == KILN_ORIGIN_NONE)
        return a == KILN_ORIGIN_NONE ? b : a;
    if (a == KILN_ORIGIN_TYPED || b == KILN_ORIGIN_TYPED)
        return KILN_ORIGIN_TYPED;
    if (a == KILN_ORIGIN_EMPTY || b == KILN_ORIGIN_EMPTY)
        return KILN_ORIGIN_VARIOUS;
    return a == KILN_ORIGIN_LITERAL ? b : b == KILN_ORIGIN_LITERAL ? a : KILN_ORIGIN_VARIOUS;
}

void
input_column_merge(struct input_column *merged, struct input_column column)
{
    merged->excluded |= column.excluded;
    merged->flags |= column.flags & INPUT_COLUMN_STORED;
    merged->origin = origin_merge(merged->origin, column.origin);
    if (!merged->declared) {
        merged->holds = column.declared ? column.holds : merged->holds & column.holds;
        merged->doubtful = column.declared ? 0 : merged->doubtful | column.doubtful;
        merged->declared = column.declared;
    }
}

static ftk_status
entry_add(struct input_columns *columns, const char *name, struct entry **entry_out)
{
    const struct entry blank = {.column = {.holds = INPUT_HOLDS_ALL, .origin = KILN_ORIGIN_NONE}};
    uint32_t index, folded;
    ftk_status rc;

    (void)ftk_buffer_reserve(&columns->entries, sizeof(blank));
    (void)ftk_buffer_reserve(&columns->indexes, sizeof(index));
    FTK_TRY(ftk_buffer_status(columns->entries.failed ? &columns->entries : &columns->indexes));
    FTK_TRY(load_names_add(&columns->names, name, &index));
    ftk_buffer_add(&columns->entries, &blank, sizeof(blank));
    *entry_out = entry_at(columns, index);
    FTK_TRY(load_names_add(&columns->folded, name, &folded));
    if (folded == columns->indexes.size / sizeof(index))
        ftk_buffer_add(&columns->indexes, &index, sizeof(index));
out:
    return rc;
}

void
input_columns_file_begin(struct input_columns *columns)
{
    columns->file++;
}

/* Let a new key stand for the tabular column of an earlier file, if there is one. */
static void
key_link(struct input_columns *columns, const char *name, struct entry *key)
{
    uint32_t folded = 0;

    (void)load_names_find(&columns->folded, name, &folded); /* the key itself is there */
    struct entry *first =
        entry_at(columns, ((const uint32_t *)(void *)columns->indexes.bytes)[folded]);

    if (first->key != 0 || first->file == columns->file ||
        (first->column.flags & (INPUT_COLUMN_TABULAR | INPUT_COLUMN_KEY)) != INPUT_COLUMN_TABULAR)
        return;
    FTK_ASSERT(first < key);
    first->key = (uint32_t)(key - entry_at(columns, 0));
    key->column = first->column;
}

/* Within one file, names in another case are other columns. */
ftk_status
input_columns_add(struct input_columns *columns, const struct input_column *column)
{
    struct entry *entry = entry_find(columns, column->name, false);
    struct input_column *merged;
    ftk_status rc = FTK_OK;

    if (entry == NULL && (column->flags & INPUT_COLUMN_TABULAR) != 0 &&
        (entry = entry_find(columns, column->name, true)) != NULL && entry->file == columns->file)
        entry = NULL;
    if (entry == NULL) {
        FTK_TRY(entry_add(columns, column->name, &entry));
        if ((column->flags & INPUT_COLUMN_KEY) != 0)
            key_link(columns, column->name, entry);
    }
    entry->file = columns->file;
    merged = &entry->column;
    if (merged->declared && column->declared &&
        input_column_type(merged) != input_column_type(column))
        FTK_TRY(FTK_FAIL(FTK_INVALID,
                         "column '%.60s' is declared as %s, and as %s in an earlier file; choose "
                         "one with --type",
                         column->name, load_type_name(input_column_type(column)),
                         load_type_name(input_column_type(merged))));
    if (!column->declared && !input_column_is_top(column) && input_column_is_top(merged))
        goto out;
    if (!merged->declared && !input_column_is_top(merged) && input_column_is_top(column))
        *merged = (struct input_column){.holds = INPUT_HOLDS_ALL, .origin = KILN_ORIGIN_NONE};
    input_column_merge(merged, *column);
    if (entry->key != 0 && (merged->flags & INPUT_COLUMN_KEY) == 0)
        input_column_merge(&entry_at(columns, entry->key)->column, *column);
out:
    return rc;
}

const struct input_column *
input_columns_find(const struct input_columns *columns, const char *name, bool any_case)
{
    const struct entry *entry = entry_find(columns, name, any_case);

    return entry != NULL ? &entry->column : NULL;
}

const char *
input_columns_key(const struct input_columns *columns, const char *name)
{
    const struct entry *entry = entry_find(columns, name, true);

    if (entry == NULL || (entry->column.flags & INPUT_COLUMN_KEY) == 0)
        return name;
    return load_names_at(&columns->names, (uint32_t)(entry - entry_at(columns, 0)));
}

bool
input_columns_have(const struct input_columns *columns, const char *name)
{
    const struct input_column *column = input_columns_find(columns, name, true);

    return column != NULL && (column->flags & (INPUT_COLUMN_TABULAR | INPUT_COLUMN_KEY)) != 0;
}

void
input_columns_write(const struct input_columns *columns, struct ftk_buffer *out)
{
    for (uint32_t i = 0; i < load_names_count(&columns->names); i++) {
        const char *name = load_names_at(&columns->names, i);
        const struct input_column *column = &entry_at(columns, i)->column;

        ftk_buffer_varint(out, strlen(name));
        ftk_buffer_add(out, name, strlen(name));
        ftk_buffer_varint(out, column->holds);
        ftk_buffer_u8(out, column->declared);
        ftk_buffer_varint(out, column->excluded | (uint32_t)column->origin << ORIGIN_SHIFT |
                                   (uint32_t)column->flags << FLAGS_SHIFT);
        ftk_buffer_varint(out, column->doubtful);
    }
}

ftk_status
input_columns_read(struct input_columns *columns, struct ftk_span written)
{
    struct ftk_reader reader = {.left = written};
    ftk_status rc = FTK_OK;

    input_columns_file_begin(columns);
    while (rc == FTK_OK && reader.left.size > 0) {
        const struct ftk_span bytes = ftk_reader_span(&reader, ftk_reader_varint(&reader));
        char name[KILN_NAME_MAX + 2] = {0};
        struct input_column column = {.name = name};

        column.holds = (uint32_t)ftk_reader_varint(&reader);
        column.declared = ftk_reader_u8(&reader) != 0;
        column.excluded = (uint32_t)ftk_reader_varint(&reader);
        column.origin =
            (uint8_t)((column.excluded >> ORIGIN_SHIFT & ORIGIN_MASK) % KILN_ORIGIN_COUNT);
        column.flags = column.excluded >> FLAGS_SHIFT & INPUT_COLUMN_STORED;
        column.excluded &= INPUT_AS_ANYTHING;
        column.doubtful = (uint32_t)ftk_reader_varint(&reader);
        if (reader.failed || bytes.size >= sizeof(name))
            return FTK_FAIL(FTK_CORRUPT, "the stored list of columns is malformed");
        memcpy(name, bytes.bytes, bytes.size);
        rc = input_columns_add(columns, &column);
    }
    return rc;
}

static ftk_status
name_check(void *context, struct ftk_text name, struct ftk_text type_name)
{
    char fitted[KILN_NAME_MAX + 1], own[KILN_NAME_MAX + 1];

    (void)type_name;
    name = ftk_json_key_fit(name, fitted);
    snprintf(own, sizeof(own), "%.*s", (int)name.size, name.bytes);
    if (strcmp(own, "*") == 0 || own[0] == '$' || entry_find(context, own, true) != NULL)
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "no file has a column \"%.64s\"", own);
}

ftk_status
input_columns_check(struct input_columns *columns, const char *declarations)
{
    return columns->entries.size > 0 ? input__types_each(declarations, name_check, columns)
                                     : FTK_OK;
}

ftk_status
input_columns_doubts_check(const struct input_columns *columns)
{
    for (uint32_t i = 0; i < load_names_count(&columns->names); i++) {
        const struct input_column *column = &entry_follow(columns, i)->column;
        const char *name = load_names_at(&columns->names, i);
        const kiln_type type = input_column_type(column);

        if (column->declared || (column->doubtful & INPUT_HOLDS(type)) == 0)
            continue;
        if (type == KILN_DATETIME)
            return FTK_FAIL(FTK_INVALID,
                            "in some file, no date of '%.50s' shows whether the day or the month "
                            "comes first; use --date-format dmy or mdy, or --type '%.50s:text'; "
                            "that applies to every file of the load",
                            name, name);
        return FTK_FAIL(FTK_INVALID,
                        "in some file, no number of '%.50s' shows whether its marks group digits; "
                        "use --decimal point or --decimal comma, or --type '%.50s:text'; "
                        "that applies to every file of the load",
                        name, name);
    }
    return FTK_OK;
}
