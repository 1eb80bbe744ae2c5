/* SPDX-License-Identifier: Apache-2.0 */
/* engine/arrow/arrow_out.c -- an outgoing result: its SQL rows, its batches and its final types. */
#include <stdio.h>

#include "engine/arrow/arrow_out_internal.h"
#include "engine/records/codec/record_utf8.h"
#include "ftk/datetime.h"
#include "ftk/decimal.h"
#include "ftk/disk.h"
#include "ftk/mem.h"

#define YEAR_0 INT64_C(-62167219200000000)
#define YEAR_10000 INT64_C(253402300800000000)

enum { BATCH_ROWS = 65536, BATCH_BYTES = 16 << 20, VALUE_BYTES = 1 + sizeof(int64_t) };

ftk_status
arrow_out_new(const struct arrow_out_options *options, struct arrow_out **result_out)
{
    struct arrow_out *result = NULL;
    ftk_status rc;

    *result_out = NULL;
    FTK_TRY(FTK_NEW(&result));
    atomic_init(&result->references, 1);
    result->options = *options;
    if (options->batch_rows == 0)
        result->options.batch_rows = BATCH_ROWS;
    FTK_TRY(arrow__node_new(result, NULL, (struct ftk_text){"", 0}, &result->root));
    result->root->kind = KILN_GROUP;
    if (options->has_ids)
        FTK_TRY(arrow__member_add(result, result->root,
                                  (struct ftk_text){ARROW_OUT_ID, strlen(ARROW_OUT_ID)},
                                  &result->id_column));
    *result_out = result;
    result = NULL;
out:
    arrow_out_release(result);
    return rc;
}

void
arrow__batch_release(struct arrow_batch *batch)
{
    if (batch == NULL || atomic_fetch_sub(&batch->references, 1) > 1)
        return;
    for (uint32_t i = 0; batch->parts != NULL && i < batch->part_count; i++)
        arrow__part_release(&batch->parts[i]);
    ftk_free(batch->parts);
    ftk_free(batch);
}

void
arrow_out_release(struct arrow_out *result)
{
    if (result == NULL || atomic_fetch_sub(&result->references, 1) > 1)
        return;
    for (size_t i = 0; i < result->batch_count; i++)
        arrow__batch_release(result->batches[i]);
    for (uint32_t i = 0; i < result->node_count; i++)
        arrow__node_free(result->nodes[i]);
    ftk_free((void *)result->batches);
    ftk_free((void *)result->nodes);
    ftk_buffer_release(&result->json);
    ftk_buffer_release(&result->string);
    ftk_buffer_release(&result->scratch);
    ftk_temp_close(result->file);
    ftk_free(result);
}

/* ---- declared types -------------------------------------------------------------------------- */

/* The first match decides, as in sql/catalog/sql_values.c.  Only an ARRAY and a column that SQL has
 * inferred are typed by DATETIME or JSON; the same words in CREATE TABLE allow any value. */
static const char *
declared_format(const char *declared, bool is_array)
{
    static const struct {
        const char *part;
        bool is_prefix;
        const char *format;
    } types[] = {{"ANY BLOB MAYBE ARRAY", true, NULL},
                 {"DATETIME TEXT", true, "tsu:UTC"},
                 {"INSTANT", true, "tsu:UTC"},
                 {"INT", false, "l"},
                 {"CHAR", false, "U"},
                 {"CLOB", false, "U"},
                 {"TEXT", false, "U"},
                 {"BLOB", false, "Z"},
                 {"BYTEA", true, "Z"},
                 {"REAL", false, "g"},
                 {"FLOA", false, "g"},
                 {"DOUB", false, "g"},
                 {"BOOL", true, "b"},
                 {"DOCUMENT", true, "+s"},
                 {"JSON", true, "+s"}};

    if (is_array && (strncmp(declared, "DATE", 4) == 0 || strncmp(declared, "TIMESTAMP", 9) == 0))
        return "tsu:UTC";
    for (size_t i = 0; i < sizeof(types) / sizeof(*types); i++) {
        const char *found = strstr(declared, types[i].part);
        if (found != NULL && (found == declared || !types[i].is_prefix))
            return types[i].format;
    }
    return NULL;
}

static ftk_status
column_declare(struct arrow_out *result, struct arrow_node *column, const char *given)
{
    char declared[KILN_NAME_MAX + 1] = "";
    struct arrow_node *leaf = column;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; given != NULL && given[i] != 0 && i < KILN_NAME_MAX; i++)
        declared[i] = (char)(given[i] >= 'a' && given[i] <= 'z' ? given[i] - 'a' + 'A' : given[i]);
    column->is_declared = declared[0] != 0;
    const bool has_arrays = strstr(declared, " ARRAY") != NULL || strstr(declared, "[]") != NULL;
    const bool is_array = has_arrays && strstr(declared, " MAYBE ARRAY") == NULL;
    const char *format = declared_format(declared, has_arrays);
    if (is_array) {
        FTK_TRY(arrow__format_set(column, (struct ftk_text){"+l", 2}));
        FTK_TRY(arrow__element_get(result, column, &leaf));
    }
    if (format != NULL)
        FTK_TRY(arrow__format_set(leaf, (struct ftk_text){format, strlen(format)}));
    else if (!has_arrays)
        FTK_TRY(arrow__written_format_set(column, declared));
    if (is_array || column->target.kind == KILN_GROUP)
        column->reading = ARROW_READS_JSON;
    else if (column->target.kind == KILN_DATETIME)
        column->reading = ARROW_READS_DATETIME;
    else if (has_arrays)
        column->reading = ARROW_READS_ARRAYS;
    column->has_only_texts = strncmp(declared, "TEXT ", 5) == 0;
    column->may_be_array = has_arrays && column->reading != ARROW_READS_JSON;
    column->has_shapes = kiln_shapes_apply(given);
    arrow_out_shapes(result, kiln_shapes_of_type(given));
out:
    return rc;
}

ftk_status
arrow_out_declare(struct arrow_out *result, const char *name, const char *declared)
{
    struct arrow_node *column =
        arrow__member_find(result->root, (struct ftk_text){name, strlen(name)});

    FTK_ASSERT(!result->is_sql && result->row_count == 0);
    return column != NULL && declared != NULL ? arrow__written_format_set(column, declared)
                                              : FTK_OK;
}

void
arrow_out_shapes(struct arrow_out *result, kiln_shapes shapes)
{
    result->shapes |= shapes;
}

ftk_status
arrow_out_columns(struct arrow_out *result, const char *const *names, const char *const *declared,
                  size_t count)
{
    ftk_status rc = FTK_OK;

    FTK_ASSERT(!result->is_fixed && result->row_count == 0);
    FTK_ASSERT(declared == NULL || result->id_column == NULL);
    result->is_fixed = true;
    result->is_sql = declared != NULL;
    for (size_t i = 0; i < count; i++) {
        const struct ftk_text name = {names[i], strlen(names[i])};
        struct arrow_node *column;

        result->has_twins |= arrow__member_find(result->root, name) != NULL;
        FTK_TRY(arrow__member_add(result, result->root, name, &column));
        if (declared != NULL)
            FTK_TRY(column_declare(result, column, declared[i]));
        else if (strcmp(names[i], ARROW_OUT_ID) == 0)
            result->id_column = column;
    }
out:
    return rc;
}

/* ---- batches --------------------------------------------------------------------------------- */

/* SQL can cast any bytes to a text, and readers of Arrow do not check. */
static ftk_status
texts_check(const struct arrow_node *node)
{
    const struct arrow_part *part = &node->part;

    if (part->data.size == 0 || record_utf8_is_ascii(part->data.bytes, part->data.size))
        return FTK_OK;
    for (size_t i = 0; i < part->count; i++) {
        size_t size = (size_t)(part->words[i + 1] - part->words[i]);
        if (record_utf8_check(part->data.bytes + part->words[i], size) < size)
            return arrow__column_refuse(node, "a text is not UTF-8; use CAST(... AS BLOB) in SQL");
    }
    return FTK_OK;
}

static bool
has_inexact(const struct arrow_part *part)
{
    const uint64_t safe = UINT64_C(1) << 53;

    for (size_t i = 0; i < part->count; i++)
        if ((uint64_t)part->words[i + 1] + safe > 2 * safe && part->kinds[i] == KILN_INT &&
            !arrow__is_exact_double(part->words[i + 1]))
            return true;
    return false;
}

/* Note what the node's part means for its final type. */
static ftk_status
part_survey(struct arrow_node *node)
{
    const struct arrow_part *part = &node->part;

    node->value_count += part->count - part->null_count;
    node->has_nulls |= part->null_count > 0;
    if ((node->kinds_seen & 1U << KILN_INT) != 0 && !node->has_inexact)
        node->has_inexact = has_inexact(part);
    if (!node->has_misfit && node->kind != 0)
        node->has_misfit = !arrow__part_fits(&node->target, part);
    return node->kind == KILN_TEXT ? texts_check(node) : FTK_OK;
}

/* With `continues`, the next batch is likely to need as much memory as this one. */
static ftk_status
batch_seal(struct arrow_out *result, bool continues)
{
    struct arrow_batch *batch;
    size_t bytes = 0;
    ftk_status rc;

    if (result->batch_count == result->batch_capacity) {
        size_t capacity = 2 * result->batch_capacity + 1;
        FTK_TRY(ftk_realloc((void **)&result->batches, capacity * sizeof(struct arrow_batch *)));
        result->batch_capacity = capacity;
    }
    FTK_TRY(FTK_NEW(&batch));
    atomic_init(&batch->references, 1);
    batch->index = result->batch_count;
    batch->row_count = result->root->part.count;
    result->batches[result->batch_count++] = batch;
    FTK_TRY(FTK_NEW_ARRAY(&batch->parts, result->node_count));
    batch->part_count = result->node_count;
    for (uint32_t i = 0; i < result->node_count; i++) {
        struct arrow_node *node = result->nodes[i];
        const struct arrow_part *sealed = &batch->parts[i];

        FTK_TRY(part_survey(node));
        batch->parts[i] = node->part;
        node->part = (struct arrow_part){0};
        bytes += sealed->capacity * VALUE_BYTES + sealed->data.capacity;
        if (continues && sealed->count > 0)
            FTK_TRY(arrow__part_reserve(&node->part, sealed->count));
        if (continues && sealed->data.size > 0 && sealed->data.size < BATCH_BYTES)
            (void)ftk_buffer_reserve(&node->part.data, sealed->data.size + sealed->data.size / 16);
    }
    result->batch_bytes = 0;
    if (result->options.memory_bytes == 0 ||
        result->kept_bytes + bytes <= result->options.memory_bytes)
        result->kept_bytes += bytes;
    else
        rc = arrow__batch_spill(result, batch);
out:
    return rc;
}

ftk_status
arrow__row_begin(struct arrow_out *result, uint64_t id)
{
    struct arrow_node *column = result->id_column;
    char digits[24];
    ftk_status rc;

    FTK_ASSERT(!result->is_finished);
    FTK_TRY(arrow__push(result, result->root, &(kiln_datum){.type = KILN_GROUP}));
    if (column != NULL && id <= INT64_MAX) {
        rc = arrow__push(result, column, &(kiln_datum){KILN_INT, .integer = (int64_t)id});
    } else if (column != NULL) {
        int size = snprintf(digits, sizeof(digits), "%llu", (unsigned long long)id);
        FTK_TRY(arrow__format_set(column, (struct ftk_text){"L", 1}));
        column->has_misfit = false; /* no id is negative */
        rc = arrow__push_number(result, column, (struct ftk_text){digits, (size_t)size});
    }
out:
    return rc;
}

ftk_status
arrow__row_end(struct arrow_out *result)
{
    size_t count = result->root->part.count;

    result->row_count++;
    if (count < result->options.batch_rows &&
        result->batch_bytes + count * result->node_count * VALUE_BYTES < BATCH_BYTES)
        return FTK_OK;
    return batch_seal(result, true);
}

/* ---- rows of SQL ----------------------------------------------------------------------------- */

/* SQL shows an instant that has no year of four digits as its count of microseconds. */
static bool
instant_parse(const kiln_datum *text, int64_t *time_out)
{
    struct ftk_decimal number;

    return ftk_datetime_parse(text->data, text->size, FTK_DATE_UNAMBIGUOUS, time_out) ||
           (ftk_decimal_scan((struct ftk_text){text->data, text->size}, FTK_DECIMAL_PLAIN,
                             &number) &&
            number.whole && ftk_decimal_to_int(&number, 0, time_out) &&
            (*time_out < YEAR_0 || *time_out >= YEAR_10000));
}

/* The first array makes a list of the column, whose elements keep the declared type. */
static ftk_status
array_add(struct arrow_out *result, struct arrow_node *column, const kiln_datum *text)
{
    ftk_status rc;

    if (column->kind == 0 && column->target.kind != ARROW_KIND_LIST)
        column->kind = column->target.kind;
    FTK_TRY(arrow__push_json(result, column, text));
    if (column->format == NULL)
        rc = arrow__format_set(column, (struct ftk_text){"+l", 2});
out:
    return rc;
}

/* SQL returns a scalar boolean as a number, and one in an array as true or false. */
static bool
has_booleans(const struct arrow_node *column)
{
    return (column->element != NULL ? column->element : column)->target.kind == KILN_BOOL;
}

static ftk_status /* NOLINTNEXTLINE(*recursion): a list has no lists */
value_add(struct arrow_out *result, struct arrow_node *column, const kiln_datum *value)
{
    const kiln_datum truth = {KILN_BOOL, .integer = value->integer != 0};
    kiln_datum time = {.type = KILN_DATETIME};
    struct arrow_node *taker = column;
    ftk_status rc = FTK_OK;

    if (value->type == KILN_GROUP)
        return FTK_FAIL(FTK_INVALID,
                        "a selected value is a group; name its members, or omit \"select\"");
    if (value->type == KILN_TEXT && column->may_be_array) {
        const kiln_shapes shapes = column->has_shapes ? result->shapes : KILN_SHAPES_ARRAY;
        const bool is_array = shapes != KILN_SHAPES_SCALAR &&
                              arrow__json_is_array(result, value, column->has_only_texts);

        if (is_array && shapes == KILN_SHAPES_BOTH)
            return arrow__column_refuse(column, KILN_SHAPES_AMBIGUOUS);
        if (is_array)
            return array_add(result, column, value);
    } else if (value->type == KILN_TEXT && column->reading == ARROW_READS_JSON) {
        return arrow__push_json(result, column, value);
    }
    if (value->type == KILN_INT && column->may_be_array && has_booleans(column))
        value = &truth;
    if (value->type == KILN_TEXT && column->reading == ARROW_READS_DATETIME &&
        instant_parse(value, &time.integer))
        value = &time;
    if (value == &time && arrow__append(result, column, value))
        return FTK_OK;
    if (value->type == KILN_DATUM_LIST) {
        FTK_TRY(arrow__array_begin(result, column, &taker));
        for (uint32_t i = 0; i < value->size; i++)
            FTK_TRY(value_add(result, taker, &value->list[i]));
        goto out;
    }
    if (value->type != 0)
        FTK_TRY(arrow__occurrence(result, column, &taker));
    rc = arrow__push(result, taker, value);
out:
    return rc;
}

size_t
arrow_out_width(const struct arrow_out *result)
{
    return result->is_fixed ? result->root->member_count : 0;
}

ftk_status
arrow_out_rows(struct arrow_out *result, const kiln_datum *values, size_t row_count)
{
    struct arrow_node *const *columns = result->root->members;
    const uint32_t width = result->root->member_count;
    const bool is_dense = result->is_sql; /* JSON rows leave a column short of its nulls */
    ftk_status rc = FTK_OK;

    FTK_ASSERT(result->is_fixed);
    result->id_column = NULL; /* the values have the id */
    for (size_t row = 0; row < row_count; row++) {
        FTK_TRY(arrow__row_begin(result, 0));
        for (uint32_t i = 0; i < width; i++, values++)
            if (!is_dense || !arrow__append(result, columns[i], values))
                FTK_TRY(value_add(result, columns[i], values));
        FTK_TRY(arrow__row_end(result));
    }
out:
    return rc;
}

/* ---- final types ----------------------------------------------------------------------------- */

/* A member that only the remembered types name is a column of nulls.  But if the values have other
 * members, those types may be from before a rename or a drop, and such a member is left out. */
static void
members_prune(struct arrow_node *node, const struct arrow_node *id_column)
{
    bool has_others = false;
    uint32_t kept = 0;

    for (uint32_t i = 0; i < node->member_count; i++) {
        const struct arrow_node *member = node->members[i];
        const struct arrow_node *leaf = member->element != NULL ? member->element : member;
        has_others |= member->format == NULL && leaf->format == NULL && member != id_column;
    }
    for (uint32_t i = 0; i < node->member_count; i++)
        if (!(has_others && node->members[i]->is_remembered))
            node->members[kept++] = node->members[i];
    node->member_count = kept;
}

/* A map has no null among its entries or its keys. */
static bool
is_map(const struct arrow_node *node)
{
    const struct arrow_node *entry = node->element;

    return entry->kind == KILN_GROUP && entry->member_count == 2 && !entry->has_nulls &&
           strcmp(entry->members[0]->name, "key") == 0 &&
           strcmp(entry->members[1]->name, "value") == 0 &&
           entry->members[0]->value_count == entry->value_count;
}

/* Whether Arrow has no type for the node's values.  Parquet has no struct without members. */
static bool
lacks_type(const struct arrow_node *node)
{
    const bool is_too_deep = node->depth >= ARROW_OUT_DEPTH_MAX;

    if (node->other != NULL || node->is_rest)
        return true;
    switch (node->kind) {
    case ARROW_KIND_LITERAL: return true;
    case ARROW_KIND_LIST: return node->element->is_json || is_too_deep;
    case KILN_GROUP:
        return node->depth > 0 && (node->member_count == 0 || node->rest != NULL || is_too_deep);
    default: return false;
    }
}

/* Digits are kept only in the form of their node's target, so they cannot become text. */
static bool
has_digits(const struct arrow_node *node) /* NOLINT(*recursion) */
{
    bool found = (node->kinds_seen & 1U << ARROW_KIND_DIGITS) != 0;

    for (uint32_t i = 0; i < node->member_count; i++)
        found |= has_digits(node->members[i]);
    return found || (node->element != NULL && has_digits(node->element));
}

static ftk_status
type_choose(struct arrow_out *result, struct arrow_node *node) /* NOLINT(*recursion) */
{
    static const char *const natural[] = {
        [0] = "n",           [KILN_TEXT] = "U",        [KILN_INT] = "l",
        [KILN_DOUBLE] = "g", [KILN_BOOL] = "b",        [KILN_BYTES] = "Z",
        [KILN_GROUP] = "+s", [ARROW_KIND_LIST] = "+L", [KILN_DATETIME] = "tsu:UTC"};
    struct arrow_node *element;
    ftk_status rc = FTK_OK;

    if (node->kind == 0)
        node->kind = node->target.kind;
    if (node->kind == KILN_GROUP && !(node == result->root && result->is_fixed))
        members_prune(node, result->id_column);
    for (uint32_t i = 0; node->kind == KILN_GROUP && i < node->member_count; i++)
        FTK_TRY(type_choose(result, node->members[i]));
    if (node->kind == ARROW_KIND_LIST) {
        FTK_TRY(arrow__element_get(result, node, &element));
        FTK_TRY(type_choose(result, element));
    }
    if (node->other != NULL)
        FTK_TRY(type_choose(result, node->other));
    const bool fits = node->target.conversion != ARROW_TO_NOTHING && !node->has_misfit &&
                      (node->target.conversion != ARROW_TO_MAP || is_map(node));

    if (fits && !lacks_type(node))
        goto out;
    node->is_json = lacks_type(node) || (node->kind == KILN_DOUBLE && node->has_inexact);
    if (node->is_json ? has_digits(node) : (node->kinds_seen & 1U << ARROW_KIND_DIGITS) != 0)
        FTK_TRY(arrow__column_refuse(node, "it has numbers that no single type holds; use "
                                           "CAST(... AS TEXT) in SQL"));
    const char *format = natural[node->is_json ? KILN_TEXT : node->kind];

    rc = arrow__format_set(node, (struct ftk_text){format, strlen(format)});
out:
    return rc;
}

ftk_status
arrow_out_finish(struct arrow_out *result)
{
    ftk_status rc;

    FTK_ASSERT(!result->is_finished);
    if (result->root->part.count > 0)
        FTK_TRY(batch_seal(result, false));
    for (uint32_t i = 0; i < result->node_count; i++)
        arrow__part_release(&result->nodes[i]->part);
    if (result->id_column != NULL && result->row_count == 0)
        result->id_column->kind = KILN_INT;
    FTK_TRY(type_choose(result, result->root));
    for (size_t i = 0; i < result->batch_count; i++)
        if (result->batches[i]->size == 0)
            FTK_TRY(arrow__batch_prepare(result, result->batches[i]));
    result->is_finished = true;
out:
    return rc;
}

#define CALL_ENTRY(name) .name = arrow_out_##name,

const void *
kiln_arrow_out_calls(void)
{
    static const struct arrow_out_calls calls = {ARROW_OUT_FUNCTIONS(CALL_ENTRY)};

    return &calls;
}
