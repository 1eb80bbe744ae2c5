/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/input_columns.c -- the columns of several files, merged by name. */
#include <stdlib.h>
#include <string.h>

#include "utils/formats/kiln_value.h"
#include "utils/input/input_internal.h"
#include "utils/input/input_source.h"

struct input_columns {
    struct input_fields names;
    struct ftk_buffer merged; /* of struct input_column, by the index in `names`; no `name` */
};

/* From the narrowest to the widest. */
static const kiln_type types[] = {KILN_INT,   KILN_DOUBLE, KILN_BOOL, KILN_DATETIME,
                                  KILN_BYTES, KILN_GROUP,  KILN_TEXT};

static struct input_column *
column_at(const struct input_columns *columns, uint32_t index)
{
    return (struct input_column *)(void *)columns->merged.bytes + index;
}

ftk_status
input_columns_new(struct input_columns **columns_out)
{
    *columns_out = calloc(1, sizeof(**columns_out));
    return *columns_out != NULL ? FTK_OK : FTK_FAIL(FTK_NOMEM, "out of memory for the columns");
}

void
input_columns_free(struct input_columns *columns)
{
    if (columns == NULL)
        return;
    input__fields_release(&columns->names);
    ftk_buffer_release(&columns->merged);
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

static kiln_type
type_choose(const struct input_column *column)
{
    if (column->holds == INPUT_HOLDS_ALL)
        return KILN_TEXT;
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++)
        if ((column->holds & INPUT_HOLDS(types[i])) != 0 &&
            ((column->doubtful & INPUT_HOLDS(types[i])) == 0 || doubt_is_settled(column, types[i])))
            return types[i];
    return KILN_ANY;
}

ftk_status
input_columns_add(struct input_columns *columns, const struct input_column *column)
{
    const struct input_column blank = {.holds = INPUT_HOLDS_ALL};
    const struct ftk_text name = {column->name, strlen(column->name)};
    struct input_column *merged;
    uint32_t index;
    ftk_status rc;

    if (ftk_buffer_reserve(&columns->merged, sizeof(blank)) == NULL)
        return ftk_buffer_status(&columns->merged);
    FTK_TRY(input__field_add(&columns->names, name, &index));
    if (index == columns->merged.size / sizeof(blank))
        ftk_buffer_add(&columns->merged, &blank, sizeof(blank));
    merged = column_at(columns, index);
    if (merged->declared && column->declared && type_choose(merged) != type_choose(column))
        FTK_TRY(FTK_FAIL(FTK_INVALID,
                         "column '%.60s' is declared as %s, and as %s in an earlier file; choose "
                         "one with --type",
                         column->name, utils_type_name(type_choose(column)),
                         utils_type_name(type_choose(merged))));
    merged->excluded |= column->excluded;
    if (!merged->declared) {
        merged->holds = column->declared ? column->holds : merged->holds & column->holds;
        merged->doubtful = column->declared ? 0 : merged->doubtful | column->doubtful;
        merged->declared = column->declared;
    }
out:
    return rc;
}

kiln_type
input_columns_type(const struct input_columns *columns, const char *name,
                   struct input_column *merged_out)
{
    uint32_t index;

    if (merged_out != NULL)
        *merged_out = (struct input_column){.name = name};
    if (columns == NULL ||
        !input__field_find(&columns->names, (struct ftk_text){name, strlen(name)}, &index))
        return 0;
    if (merged_out != NULL) {
        *merged_out = *column_at(columns, index);
        merged_out->name = name;
    }
    return type_choose(column_at(columns, index));
}

void
input_columns_write(const struct input_columns *columns, struct ftk_buffer *out)
{
    for (uint32_t i = 0; i < input__field_count(&columns->names); i++) {
        const struct ftk_text name =
            input__field_key(&columns->names, input__field(&columns->names, i));
        const struct input_column *column = column_at(columns, i);

        ftk_buffer_varint(out, name.size);
        ftk_buffer_add(out, name.bytes, name.size);
        ftk_buffer_varint(out, column->holds);
        ftk_buffer_u8(out, column->declared);
        ftk_buffer_varint(out, column->excluded);
        ftk_buffer_varint(out, column->doubtful);
    }
}

ftk_status
input_columns_read(struct input_columns *columns, struct ftk_span written)
{
    struct ftk_reader reader = {.left = written};
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && reader.left.size > 0) {
        const struct ftk_span bytes = ftk_reader_span(&reader, ftk_reader_varint(&reader));
        char name[KILN_NAME_MAX + 2] = {0};
        struct input_column column = {.name = name};

        column.holds = (uint32_t)ftk_reader_varint(&reader);
        column.declared = ftk_reader_u8(&reader) != 0;
        column.excluded = (uint32_t)ftk_reader_varint(&reader);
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
    const struct input_columns *columns = context;
    char shown[INPUT_SHOWN_MAX], fitted[KILN_NAME_MAX + 1];
    uint32_t index;

    (void)type_name;
    if ((name.size == 1 && name.bytes[0] == '*') || (name.size > 0 && name.bytes[0] == '$') ||
        input__field_find(&columns->names, ftk_json_key_fit(name, fitted), &index))
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID, "no file has a column \"%s\"", input__show(shown, name));
}

ftk_status
input_columns_check(struct input_columns *columns, const char *declarations)
{
    return columns->merged.size > 0 ? input__types_each(declarations, name_check, columns) : FTK_OK;
}
