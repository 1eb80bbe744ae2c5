/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/query/query_bind.c -- the parameters of a run become the tests of its comparisons.
 *
 * A parameter is converted to the type of its field once, here.  Every comparison of numbers then
 * is a range of ranks.
 */
#include <stdlib.h>

#include "engine/query/query_record.h"

/* A parameter among the values of a type: at `rank` (side 0), or strictly between that and the next
 * lower (-1) or higher (+1) value. */
struct nearest {
    uint64_t rank;
    int side;
};

/* Holds every int64_t and uint64_t. */
__extension__ typedef __int128 wide;

static wide
integer_of(const kiln_datum *value)
{
    return value->type == KILN_DATUM_ID ? (wide)(uint64_t)value->integer : (wide)value->integer;
}

/* Among integers, date-times or ids. */
static struct nearest
nearest_integer(uint32_t type, const kiln_datum *value)
{
    const wide least = type == KILN_DATUM_ID ? 0 : INT64_MIN;
    wide whole = integer_of(value);
    int side = 0;

    if (value->type == KILN_DOUBLE) {
        if (!(value->real < 0x1p65)) /* also NaN */
            return (struct nearest){UINT64_MAX, 1};
        if (value->real < -0x1p65)
            return (struct nearest){0, -1};
        whole = (wide)value->real;
        side = (value->real > (double)whole) - (value->real < (double)whole);
    }
    if (whole < least)
        return (struct nearest){0, -1};
    if (whole - least > (wide)UINT64_MAX)
        return (struct nearest){UINT64_MAX, 1};
    return (struct nearest){(uint64_t)(whole - least), side};
}

static struct nearest
nearest_of(uint32_t type, const kiln_datum *value)
{
    kiln_datum converted = *value;
    int side = 0;

    if (type == KILN_BOOL)
        return (struct nearest){query_rank(type, value->integer != 0), 0};
    if (type != KILN_DOUBLE)
        return nearest_integer(type, value);
    if (value->type != KILN_DOUBLE) {
        wide whole = integer_of(value);
        converted.real = (double)whole;
        side = (whole > (wide)converted.real) - (whole < (wide)converted.real);
    }
    return (struct nearest){query_rank(type, (uint64_t)converted.integer), side};
}

static void
number_bind(struct query_cond *cond, const kiln_datum *value)
{
    struct nearest near = nearest_of(cond->type, value);
    bool open = cond->op == KILN_OP_LT || cond->op == KILN_OP_GT;
    bool never = false;

    cond->test = TEST_INSIDE;
    cond->low = 0;
    cond->high = UINT64_MAX;
    if (cond->op == KILN_OP_LT || cond->op == KILN_OP_LE) {
        bool excluded = near.side < 0 || (near.side == 0 && open);
        never = excluded && near.rank == 0;
        cond->high = near.rank - excluded;
    } else if (cond->op == KILN_OP_GT || cond->op == KILN_OP_GE) {
        bool excluded = near.side > 0 || (near.side == 0 && open);
        never = excluded && near.rank == UINT64_MAX;
        cond->low = near.rank + excluded;
    } else if (near.side == 0) {
        cond->low = cond->high = near.rank;
        cond->test = cond->op == KILN_OP_NE ? TEST_OUTSIDE : TEST_INSIDE;
    } else {
        never = cond->op != KILN_OP_NE;
    }
    if (never)
        cond->test = TEST_NEVER;
}

static bool
is_numeric(uint32_t type)
{
    return type == KILN_INT || type == KILN_DOUBLE || type == KILN_DATUM_ID;
}

static ftk_status
value_check(const struct kiln_query *query, const struct query_cond *cond, const kiln_datum *value)
{
    const uint32_t type = cond->type != KILN_ANY ? cond->type : query->slots[cond->slot].column;
    bool fits = type == KILN_ANY
                    ? value->type < KILN_GROUP
                    : value->type == type || (is_numeric(value->type) && is_numeric(type));

    if (!fits)
        return FTK_FAIL(FTK_INVALID, "query: '%.80s' is of type %s, but parameter %u is of type %s",
                        query_slot_name(query, cond->slot), query_type_name(type), cond->parameter,
                        query_type_name(value->type));
    if (query_type_is_text(value->type) && value->size > 0 && value->data == NULL)
        return FTK_FAIL(FTK_INVALID, "query: parameter %u has %u bytes at NULL", cond->parameter,
                        value->size);
    return FTK_OK;
}

struct binding {
    struct kiln_query *query;
    size_t list_values, text_bytes; /* so far, for the limits */
};

/* Copy a text into the run, as the key of `transform` unless that is NULL. */
static ftk_status
text_copy(struct binding *binding, const struct text_transform *transform, const kiln_datum *value,
          struct ftk_span *text_out)
{
    struct ftk_buffer *folded = &binding->query->folded;
    struct ftk_span text = {value->data, value->size};
    const void *bytes;
    ftk_status rc;

    binding->text_bytes += value->size;
    if (binding->text_bytes > KILN_QUERY_TEXT_BYTES_MAX)
        return FTK_FAIL(FTK_TOOBIG, "query: the text parameters exceed the limit of %d bytes",
                        KILN_QUERY_TEXT_BYTES_MAX);
    if (transform != NULL) {
        ftk_buffer_clear(folded);
        text_key_append(transform, text, folded);
        FTK_TRY(ftk_buffer_status(folded));
        text = ftk_buffer_span(folded);
    }
    bytes = text.bytes;
    rc = query_arena_copy(&binding->query->run, text.size, &bytes);
    *text_out = (struct ftk_span){bytes, text.size};
out:
    return rc;
}

static ftk_status
pattern_bind(struct kiln_query *query, struct query_cond *cond)
{
    struct text_word words[KILN_QUERY_WORDS_MAX];
    struct text_word *words_copy;
    const void *folded_copy;
    struct text_pattern *pattern;
    ftk_status rc;

    FTK_TRY(QUERY_NEW(&query->run, &pattern, 1));
    FTK_TRY(text_pattern_parse(cond->texts[0], cond->op == KILN_OP_WORDS, &query->folded, words,
                               pattern));
    folded_copy = pattern->folded;
    FTK_TRY(query_arena_copy(&query->run, query->folded.size, &folded_copy));
    FTK_TRY(QUERY_NEW(&query->run, &words_copy, pattern->count + 1));
    pattern->folded = folded_copy;
    pattern->words = memcpy(words_copy, words, pattern->count * sizeof(*words));
    cond->pattern = pattern;
    cond->test = pattern->count > 0 || pattern->plain ? TEST_WORDS : TEST_NEVER;
out:
    return rc;
}

static ftk_status
text_bind(struct binding *binding, struct query_cond *cond, const kiln_datum *value)
{
    bool has_pattern = cond->op == KILN_OP_WORDS || cond->op == KILN_OP_MATCH;
    struct ftk_span *text;
    ftk_status rc;

    FTK_TRY(QUERY_NEW(&binding->query->run, &text, 1));
    FTK_TRY(text_copy(binding, has_pattern || value->type != KILN_TEXT ? NULL : cond->transform,
                      value, text));
    cond->texts = text;
    cond->test = TEST_TEXT;
    if (has_pattern)
        rc = pattern_bind(binding->query, cond);
out:
    return rc;
}

static int
text_order(const void *a, const void *b)
{
    const struct ftk_span *x = a, *y = b;

    return ftk_bytes_compare(x->bytes, x->size, y->bytes, y->size);
}

/* Sort, and drop duplicates.  Returns the number that remain. */
static uint32_t
distinct_sort(void *array, uint32_t count, size_t size, int (*order)(const void *, const void *))
{
    uint8_t *bytes = array;
    uint32_t kept = 0;

    qsort(array, count, size, order);
    for (uint32_t i = 0; i < count; i++)
        if (kept == 0 || order(bytes + (kept - 1) * size, bytes + i * size) != 0)
            memmove(bytes + kept++ * size, bytes + i * size, size);
    return kept;
}

static int
value_order(const void *a, const void *b)
{
    return keycode_any_compare(a, b);
}

/* A parameter for a KILN_ANY field, copied into the run.  A text becomes its key. */
static ftk_status
any_copy(struct binding *binding, const struct query_cond *cond, const kiln_datum *value,
         kiln_datum *copy_out)
{
    struct ftk_span text = {0};
    ftk_status rc = FTK_OK;

    *copy_out = *value;
    copy_out->size = 0;
    if (value->type == KILN_BOOL)
        copy_out->integer = value->integer != 0;
    if (query_type_is_text(value->type)) {
        rc = text_copy(binding, value->type == KILN_TEXT ? cond->transform : NULL, value, &text);
        copy_out->data = text.bytes;
        copy_out->size = (uint32_t)text.size;
    }
    return rc;
}

static ftk_status
any_bind(struct binding *binding, struct query_cond *cond, const kiln_datum *value)
{
    kiln_datum *copy;
    ftk_status rc;

    FTK_TRY(QUERY_NEW(&binding->query->run, &copy, 1));
    cond->values = copy;
    cond->test = TEST_VALUES;
    cond->text_type = (uint8_t)value->type;
    if (cond->op < KILN_OP_PREFIX)
        rc = any_copy(binding, cond, value, copy);
    else if (value->type == KILN_TEXT || (value->type == KILN_BYTES && cond->op < KILN_OP_WORDS))
        rc = text_bind(binding, cond, value);
    else
        cond->test = TEST_NEVER;
out:
    return rc;
}

static ftk_status
list_bind(struct binding *binding, struct query_cond *cond, const kiln_datum *list, uint32_t size)
{
    bool is_text = query_type_is_text(cond->type), is_any = cond->type == KILN_ANY;
    kiln_datum *values;
    struct ftk_span *texts;
    uint64_t *ranks;
    uint32_t count = 0;
    ftk_status rc;

    binding->list_values += size;
    if (binding->list_values > KILN_QUERY_LIST_MAX)
        return FTK_FAIL(FTK_TOOBIG, "query: the IN lists exceed the limit of %d values",
                        KILN_QUERY_LIST_MAX);
    if (size > 0 && list == NULL)
        return FTK_FAIL(FTK_INVALID, "query: the list of parameter %u is NULL", cond->parameter);
    FTK_TRY(QUERY_NEW(&binding->query->run, &texts, is_text ? size : 0));
    FTK_TRY(QUERY_NEW(&binding->query->run, &ranks, is_text || is_any ? 0 : size));
    FTK_TRY(QUERY_NEW(&binding->query->run, &values, is_any ? size : 0));
    for (const kiln_datum *value = list; size > 0 && value < list + size; value++) {
        cond->list_has_null |= value->type == KILN_DATUM_NULL;
        if (value->type == KILN_DATUM_NULL)
            continue;
        FTK_TRY(value_check(binding->query, cond, value));
        if (is_any) {
            FTK_TRY(any_copy(binding, cond, value, &values[count++]));
        } else if (is_text) {
            FTK_TRY(text_copy(binding, cond->transform, value, &texts[count++]));
        } else {
            struct nearest near = nearest_of(cond->type, value);
            ranks[count] = near.rank;
            count += near.side == 0;
        }
    }
    cond->texts = texts;
    cond->ranks = ranks;
    cond->values = values;
    cond->count = is_any    ? distinct_sort(values, count, sizeof(*values), value_order)
                  : is_text ? distinct_sort(texts, count, sizeof(*texts), text_order)
                            : distinct_sort(ranks, count, sizeof(*ranks), ftk_u64_order);
    if (count == 0)
        cond->test = size == 0 ? TEST_FALSE : TEST_NEVER;
    else
        cond->test = is_any ? TEST_VALUES : is_text ? TEST_TEXTS : TEST_RANKS;
out:
    return rc;
}

static ftk_status
cond_bind(struct binding *binding, struct query_cond *cond, const kiln_datum *value)
{
    ftk_status rc = FTK_OK;

    if (value->type == KILN_DATUM_NULL) {
        cond->test = TEST_UNKNOWN;
    } else if (cond->op == KILN_OP_IN) {
        bool many = value->type == KILN_DATUM_LIST;
        rc = list_bind(binding, cond, many ? value->list : value, many ? value->size : 1);
    } else {
        FTK_TRY(value_check(binding->query, cond, value));
        if (cond->type == KILN_ANY)
            rc = any_bind(binding, cond, value);
        else if (query_type_is_text(cond->type))
            rc = text_bind(binding, cond, value);
        else
            number_bind(cond, value);
    }
out:
    return rc;
}

ftk_status
query_bind(struct kiln_query *query, const kiln_query_args *args, bool estimates)
{
    const bool typical = estimates && args->values == NULL;
    struct binding binding = {.query = query};
    ftk_status rc = FTK_OK;

    if (!typical && query->parameter_count > (args->values == NULL ? 0 : args->value_count))
        return FTK_FAIL(FTK_INVALID, "query: the filter has %u parameters, but %u were given",
                        query->parameter_count, args->values == NULL ? 0 : args->value_count);
    for (uint32_t i = 0; i < query->cond_count && rc == FTK_OK; i++) {
        struct query_cond *cond = &query->conds[i];
        if (!query_op_compares(cond->op))
            continue;
        cond->test = TEST_TYPICAL;
        cond->count = 1;
        cond->list_has_null = false;
        if (args->values != NULL && !(estimates && args->values[cond->parameter].type == KILN_ANY))
            rc = cond_bind(&binding, cond, &args->values[cond->parameter]);
    }
    return rc;
}
