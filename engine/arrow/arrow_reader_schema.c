/* SPDX-License-Identifier: Apache-2.0 */
/* engine/arrow/arrow_reader_schema.c -- from an ArrowSchema to nodes and the table of fields. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/arrow/arrow_reader_internal.h"
#include "engine/records/codec/record_utf8.h"
#include "ftk/mem.h"

#define MICRO INT64_C(1000)
#define MILLI (1000 * MICRO)
#define SECOND (1000 * MILLI)

enum { CHILDREN_MAX = 65535 };

/* A format that ends with a colon is followed by parameters. */
static const struct format {
    const char *format, *name;
    enum arrow_kind kind;
    kiln_type type;
    int32_t width;
    int64_t unit_ns;
} formats[] = {
    {"n", "null", ARROW_IN_NULL, 0, 0, 0},
    {"b", "bool", ARROW_IN_BOOL, KILN_BOOL, 0, 0},
    {"c", "int8", ARROW_IN_SIGNED, KILN_INT, 1, 0},
    {"s", "int16", ARROW_IN_SIGNED, KILN_INT, 2, 0},
    {"i", "int32", ARROW_IN_SIGNED, KILN_INT, 4, 0},
    {"l", "int64", ARROW_IN_SIGNED, KILN_INT, 8, 0},
    {"C", "uint8", ARROW_IN_UNSIGNED, KILN_INT, 1, 0},
    {"S", "uint16", ARROW_IN_UNSIGNED, KILN_INT, 2, 0},
    {"I", "uint32", ARROW_IN_UNSIGNED, KILN_INT, 4, 0},
    {"L", "uint64", ARROW_IN_UNSIGNED, KILN_INT, 8, 0},
    {"e", "float16", ARROW_IN_FLOAT, KILN_DOUBLE, 2, 0},
    {"f", "float32", ARROW_IN_FLOAT, KILN_DOUBLE, 4, 0},
    {"g", "float64", ARROW_IN_FLOAT, KILN_DOUBLE, 8, 0},
    {"u", "string", ARROW_IN_STRING, KILN_TEXT, 4, 0},
    {"U", "large_string", ARROW_IN_STRING, KILN_TEXT, 8, 0},
    {"vu", "string_view", ARROW_IN_VIEW, KILN_TEXT, 16, 0},
    {"z", "binary", ARROW_IN_STRING, KILN_BYTES, 4, 0},
    {"Z", "large_binary", ARROW_IN_STRING, KILN_BYTES, 8, 0},
    {"vz", "binary_view", ARROW_IN_VIEW, KILN_BYTES, 16, 0},
    {"w:", "fixed_size_binary", ARROW_IN_FIXED, KILN_BYTES, 0, 0},
    {"d:", "decimal", ARROW_IN_DECIMAL, KILN_DOUBLE, 16, 0},
    {"tdD", "date32", ARROW_IN_DATE, KILN_DATETIME, 4, 86400 * SECOND},
    {"tdm", "date64", ARROW_IN_DATE, KILN_DATETIME, 8, MILLI},
    {"tss:", "timestamp[s]", ARROW_IN_TIMESTAMP, KILN_DATETIME, 8, SECOND},
    {"tsm:", "timestamp[ms]", ARROW_IN_TIMESTAMP, KILN_DATETIME, 8, MILLI},
    {"tsu:", "timestamp[us]", ARROW_IN_TIMESTAMP, KILN_DATETIME, 8, MICRO},
    {"tsn:", "timestamp[ns]", ARROW_IN_TIMESTAMP, KILN_DATETIME, 8, 1},
    {"tts", "time32[s]", ARROW_IN_TIME, KILN_TEXT, 4, SECOND},
    {"ttm", "time32[ms]", ARROW_IN_TIME, KILN_TEXT, 4, MILLI},
    {"ttu", "time64[us]", ARROW_IN_TIME, KILN_TEXT, 8, MICRO},
    {"ttn", "time64[ns]", ARROW_IN_TIME, KILN_TEXT, 8, 1},
    {"tDs", "duration[s]", ARROW_IN_DURATION, KILN_INT, 8, SECOND},
    {"tDm", "duration[ms]", ARROW_IN_DURATION, KILN_INT, 8, MILLI},
    {"tDu", "duration[us]", ARROW_IN_DURATION, KILN_INT, 8, MICRO},
    {"tDn", "duration[ns]", ARROW_IN_DURATION, KILN_INT, 8, 1},
    {"+s", "struct", ARROW_IN_STRUCT, KILN_GROUP, 0, 0},
    {"+l", "list", ARROW_IN_LIST, 0, 4, 0},
    {"+L", "large_list", ARROW_IN_LIST, 0, 8, 0},
    {"+m", "map", ARROW_IN_LIST, 0, 4, 0},
    {"+vl", "list_view", ARROW_IN_LIST_VIEW, 0, 4, 0},
    {"+vL", "large_list_view", ARROW_IN_LIST_VIEW, 0, 8, 0},
    {"+w:", "fixed_size_list", ARROW_IN_FIXED_LIST, 0, 0, 0},
    {"+r", "run_end_encoded", ARROW_IN_RUNS, 0, 0, 0},
};

/* ---- errors ---------------------------------------------------------------------------------- */

ftk_status
arrow__refuse(const struct arrow_node *node, ftk_status status, const char *format, ...)
{
    char problem[FTK_ERROR_TEXT_MAX];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(problem, sizeof(problem), format, arguments);
    va_end(arguments);
    if (node->column == NULL)
        return FTK_FAIL(status, "the Arrow table: %s", problem);
    if (node->name == node->column)
        return FTK_FAIL(status, "column '%.64s' (%s): %s", node->column, node->type_name, problem);
    return FTK_FAIL(status, "column '%.40s', member '%.40s' (%s): %s", node->column, node->name,
                    node->type_name, problem);
}

ftk_status
arrow__at_row(ftk_status status, uint64_t rows_before)
{
    struct ftk_error error;

    ftk_error_copy(&error, status);
    return FTK_FAIL_OS(status, error.os_errno, "row %" PRIu64 ": %s", rows_before + 1, error.text);
}

/* ---- formats --------------------------------------------------------------------------------- */

/* Read numbers between commas.  Returns their count, or 0 if the text is anything else. */
static size_t
numbers_read(const char *text, long *numbers, size_t capacity)
{
    for (size_t count = 0; count < capacity;) {
        char *end;

        numbers[count] = strtol(text, &end, 10);
        if (end == text || numbers[count] < -INT32_MAX || numbers[count] > INT32_MAX)
            break;
        count++;
        if (*end != ',')
            return *end == 0 ? count : 0;
        text = end + 1;
    }
    return 0;
}

static bool
parameters_take(struct arrow_node *node, const char *text)
{
    long numbers[3] = {0, 0, 128};

    if (node->kind == ARROW_IN_TIMESTAMP) /* the zone does not change the instant */
        return true;
    if (node->kind != ARROW_IN_DECIMAL) {
        const bool is_number = numbers_read(text, numbers, 1) == 1;

        node->width = (int32_t)numbers[0];
        return is_number && node->width >= 0;
    }
    if (numbers_read(text, numbers, 3) < 2 || labs(numbers[1]) > ARROW_SCALE_MAX)
        return false;
    snprintf(node->type_name, sizeof(node->type_name), "decimal(%d, %d)", (int)numbers[0],
             (int)numbers[1]);
    node->scale = (int32_t)numbers[1];
    node->width = (int32_t)(numbers[2] / 8);
    node->type = node->scale > 0 ? KILN_DOUBLE : KILN_INT;
    return numbers[2] == 32 || numbers[2] == 64 || numbers[2] == 128 || numbers[2] == 256;
}

static ftk_status
format_take(struct arrow_node *node, const char *format)
{
    const char *known = strncmp(format, "ti", 2) == 0   ? "interval"
                        : strncmp(format, "+u", 2) == 0 ? "union"
                                                        : NULL;

    for (size_t i = 0; i < sizeof(formats) / sizeof(formats[0]); i++) {
        const struct format *row = &formats[i];
        const size_t size = strlen(row->format);
        const bool has_parameters = row->format[size - 1] == ':';

        if (strncmp(format, row->format, size + !has_parameters) != 0)
            continue;
        node->kind = row->kind;
        node->type = row->type;
        node->width = row->width;
        node->unit_ns = row->unit_ns;
        node->is_unsigned = row->kind == ARROW_IN_UNSIGNED;
        snprintf(node->type_name, sizeof(node->type_name), "%s", row->name);
        if (!has_parameters || parameters_take(node, format + size))
            return FTK_OK;
    }
    snprintf(node->type_name, sizeof(node->type_name), known != NULL ? "%s" : "format '%.24s'",
             known != NULL ? known : format);
    return arrow__refuse(node, FTK_UNSUPPORTED,
                         "kiln cannot store this type; cast the column or leave it out");
}

/* The next key or value of a schema's metadata. */
static struct ftk_span
metadata_next(const char **at)
{
    const int64_t size = arrow__integer(*at, 0, 4, false);
    const struct ftk_span text = {(const uint8_t *)*at + 4, size > 0 ? (size_t)size : 0};

    *at += 4 + text.size;
    return text;
}

static bool
span_is(struct ftk_span span, const char *text)
{
    return span.size == strlen(text) && memcmp(span.bytes, text, span.size) == 0;
}

/* An extension type is accepted only if its storage has the same meaning without it. */
static ftk_status
extension_take(struct arrow_node *node, const char *metadata)
{
    const char *at = metadata + 4;

    for (int64_t left = arrow__integer(metadata, 0, 4, false); left > 0; left--) {
        const struct ftk_span key = metadata_next(&at), name = metadata_next(&at);

        if (!span_is(key, "ARROW:extension:name") || span_is(name, "arrow.uuid") ||
            span_is(name, "arrow.json") || span_is(name, "arrow.fixed_shape_tensor") ||
            (name.size > 9 && memcmp(name.bytes, "geoarrow.", 9) == 0))
            continue;
        snprintf(node->type_name, sizeof(node->type_name), "%.*s", (int)name.size, name.bytes);
        if (!span_is(name, "arrow.bool8") || node->kind != ARROW_IN_SIGNED)
            return arrow__refuse(node, FTK_UNSUPPORTED,
                                 "kiln cannot store this extension type; cast the column or leave "
                                 "it out");
        node->kind = ARROW_IN_BOOL8;
        node->type = KILN_BOOL;
    }
    return FTK_OK;
}

/* ---- nodes ----------------------------------------------------------------------------------- */

static ftk_status
name_check(const struct arrow_node *parent, const char *name, size_t position)
{
    const size_t size = strlen(name);
    bool is_valid = size > 0 && size <= KILN_NAME_MAX && record_utf8_check(name, size) == size;

    for (size_t i = 0; i < size; i++)
        is_valid &= (uint8_t)name[i] >= ' ' && name[i] != 0x7f;
    if (is_valid)
        return FTK_OK;
    return arrow__refuse(parent, FTK_INVALID,
                         "the name of %s %zu must be 1 to %d bytes of UTF-8 without control "
                         "characters; rename it, or list the other columns in --fields",
                         parent->column == NULL ? "column" : "member", position + 1, KILN_NAME_MAX);
}

static bool
is_integer(const struct arrow_node *node)
{
    return node->kind == ARROW_IN_SIGNED || node->kind == ARROW_IN_UNSIGNED;
}

static bool
children_are_expected(const struct arrow_node *node, const struct ArrowSchema *schema)
{
    if (schema->n_children != 0 && schema->children == NULL)
        return false;
    if (schema->dictionary != NULL)
        return is_integer(node) && schema->n_children == 0;
    if (node->kind == ARROW_IN_STRUCT)
        return schema->n_children >= 0 && schema->n_children <= CHILDREN_MAX;
    return schema->n_children == (node->kind == ARROW_IN_RUNS ? 2 : node->kind > ARROW_IN_STRUCT);
}

struct nesting {
    unsigned types, structs;
    bool is_entry; /* of a map */
};

static ftk_status node_build(struct arrow_node *node, const struct ArrowSchema *schema,
                             struct nesting nesting);

static ftk_status
children_build(struct arrow_node *node, const struct ArrowSchema *schema, struct nesting nesting)
{
    const bool is_struct = node->kind == ARROW_IN_STRUCT;
    const struct nesting inner = {nesting.types + 1, nesting.structs + is_struct,
                                  strcmp(schema->format, "+m") == 0};
    const size_t count = schema->dictionary != NULL ? 1 : (size_t)schema->n_children;
    ftk_status rc;

    /* The root is a struct too, but not a group. */
    if (inner.types > ARROW_NESTING_MAX || inner.structs > KILN_RECORD_DEPTH_MAX + 1)
        return arrow__refuse(node, FTK_TOOBIG, "the limits of nesting are %d structs and %d types",
                             KILN_RECORD_DEPTH_MAX, ARROW_NESTING_MAX);
    FTK_TRY(FTK_NEW_ARRAY(&node->children, count + 1));
    node->child_count = count;
    for (size_t i = 0; i < count; i++) {
        const struct ArrowSchema *of =
            schema->dictionary != NULL ? schema->dictionary : schema->children[i];
        struct arrow_node *child = &node->children[i];

        child->name = node->name;
        if (is_struct) {
            child->name = nesting.is_entry                 ? (i == 0 ? "key" : "value")
                          : of != NULL && of->name != NULL ? of->name
                                                           : "";
            FTK_TRY(name_check(node, child->name, i));
        }
        child->column = node->column != NULL ? node->column : child->name;
        FTK_TRY(node_build(child, of, inner));
    }
    if (node->kind == ARROW_IN_RUNS && node->children[0].kind != ARROW_IN_SIGNED)
        FTK_TRY(arrow__refuse(node, FTK_INVALID, "the ends of its runs are not integers"));
    if (!is_struct)
        node->type = node->children[count - 1].type;
out:
    return rc;
}

static ftk_status
node_build(struct arrow_node *node, const struct ArrowSchema *schema, struct nesting nesting)
{
    ftk_status rc;

    if (schema == NULL || schema->format == NULL)
        return arrow__refuse(node, FTK_INVALID, "the schema is incomplete");
    FTK_TRY(format_take(node, schema->format));
    if (nesting.types == 0 && node->kind != ARROW_IN_STRUCT)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the Arrow data is one column of %s, and not a table",
                         node->type_name));
    if (!children_are_expected(node, schema) ||
        (nesting.is_entry && (node->kind != ARROW_IN_STRUCT || schema->n_children != 2)))
        FTK_TRY(arrow__refuse(node, FTK_INVALID, "the schema has the wrong children"));
    if (schema->dictionary != NULL) {
        node->kind = ARROW_IN_DICTIONARY;
        snprintf(node->type_name, sizeof(node->type_name), "dictionary");
    }
    if (schema->metadata != NULL)
        FTK_TRY(extension_take(node, schema->metadata));
    if (node->kind >= ARROW_IN_STRUCT)
        rc = children_build(node, schema, nesting);
out:
    return rc;
}

static void
node_release(struct arrow_node *node)
{
    for (size_t i = 0; i < node->child_count; i++)
        node_release(&node->children[i]);
    ftk_free(node->children);
}

/* ---- fields ---------------------------------------------------------------------------------- */

static size_t
names_count(const struct arrow_node *node)
{
    size_t count = node->kind == ARROW_IN_STRUCT ? node->child_count : 0;

    for (size_t i = 0; i < node->child_count; i++)
        count += names_count(&node->children[i]);
    return count;
}

/* Give a column or member its field.  Members of one name share a field, at any depth. */
static void
field_assign(struct arrow_layout *layout, struct arrow_node *node, bool is_column)
{
    kiln_arrow_field *end = layout->fields + layout->field_count;
    kiln_arrow_field *field = is_column ? end : layout->fields + layout->column_count;

    while (field < end && strcmp(field->name, node->name) != 0)
        field++;
    if (field == end) {
        *field = (kiln_arrow_field){.name = node->name, .is_column = is_column};
        layout->field_count++;
    }
    const kiln_type type = node->is_json ? KILN_TEXT : node->type;

    if (type != 0)
        field->natural = field->natural == 0 || field->natural == type ? type : KILN_ANY;
    for (;; node = &node->children[node->child_count - 1]) {
        const bool is_encoding = node->kind >= ARROW_IN_DICTIONARY;

        node->field = field;
        if (field->arrow_type == NULL && !is_encoding)
            field->arrow_type = node->type_name;
        if (node->kind <= ARROW_IN_STRUCT || (node->is_json && !is_encoding))
            break;
        field->is_repeated |= !is_encoding;
    }
}

static ftk_status
repetition_check(const struct arrow_node *parent, size_t position)
{
    const struct arrow_node *node = &parent->children[position];

    for (size_t i = 0; i < position; i++)
        if (strcmp(parent->children[i].name, node->name) == 0)
            return arrow__refuse(
                node, FTK_INVALID,
                "the name occurs twice; rename one, or list the other columns in --fields");
    return FTK_OK;
}

static ftk_status
members_assign(struct arrow_layout *layout, struct arrow_node *node)
{
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < node->child_count && !node->is_json; i++) {
        if (node->kind == ARROW_IN_STRUCT)
            FTK_TRY(repetition_check(node, i));
        if (node->kind == ARROW_IN_STRUCT && node != &layout->root)
            field_assign(layout, &node->children[i], false);
        FTK_TRY(members_assign(layout, &node->children[i]));
    }
out:
    return rc;
}

static ftk_status
fields_assign(struct arrow_layout *layout)
{
    struct arrow_node *root = &layout->root;
    ftk_status rc;

    layout->field_count = 0;
    for (size_t i = 0; i < root->child_count; i++) {
        struct arrow_node *column = &root->children[i];
        const bool is_id = strcmp(column->name, "$id") == 0;

        if (is_id ? !is_integer(column) : strcmp(column->name, "$version") == 0)
            FTK_TRY(arrow__refuse(
                column, FTK_INVALID,
                "the name is reserved for %s; rename it, or list the other columns in --fields",
                is_id ? "integers that are record ids" : "record versions"));
        if (!is_id)
            field_assign(layout, column, true);
    }
    layout->column_count = layout->field_count;
    rc = members_assign(layout, root);
out:
    return rc;
}

ftk_status
arrow__layout_build(struct arrow_layout *layout)
{
    ftk_status rc;

    FTK_TRY(node_build(&layout->root, &layout->schema, (struct nesting){0}));
    FTK_TRY(FTK_NEW_ARRAY(&layout->fields, names_count(&layout->root) + 1));
    rc = fields_assign(layout);
out:
    return rc;
}

/* A scalar is read as text where that keeps more digits, as of a decimal or of nanoseconds. */
static void
json_mark(struct arrow_layout *layout, struct arrow_node *parent, struct ftk_text name)
{
    for (size_t i = 0; i < parent->child_count; i++) {
        struct arrow_node *node = &parent->children[i];

        node->is_json |=
            parent->is_json || (node->kind >= ARROW_IN_STRUCT && strlen(node->name) == name.size &&
                                strncasecmp(node->name, name.bytes, name.size) == 0);
        if (node->is_json)
            node->field = node->kind == ARROW_IN_FLOAT || node->type == KILN_BYTES
                              ? &layout->as_is
                              : &layout->as_text;
        json_mark(layout, node, name);
    }
}

ftk_status
arrow__layout_json(struct arrow_layout *layout, struct ftk_text name)
{
    layout->as_text = (kiln_arrow_field){.type = KILN_TEXT, .is_declared = true};
    layout->as_is = (kiln_arrow_field){.type = KILN_ANY};
    json_mark(layout, &layout->root, name);
    return fields_assign(layout);
}

void
arrow__layout_release(struct arrow_layout *layout)
{
    node_release(&layout->root);
    ftk_free(layout->fields);
    if (layout->schema.release != NULL)
        layout->schema.release(&layout->schema);
}
