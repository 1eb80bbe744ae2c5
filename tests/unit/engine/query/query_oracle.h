/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/engine/query/query_oracle.h -- a brute-force evaluator of queries.
 *
 * It follows the words of kiln_query.h on decoded records, and shares no code with the engine.
 */
#ifndef TESTS_QUERY_ORACLE_H
#define TESTS_QUERY_ORACLE_H

#include <ctype.h>
#include <math.h>
#include <stdlib.h>

#include "kiln.h"

enum { ITEMS_MAX = 96, COLUMNS_MAX = 6, KEYS_MAX = 6 };
enum truth { NO, UNKNOWN, YES };

struct stored {
    uint64_t id;
    kiln_record *record;
    uint32_t count;
    kiln_item items[ITEMS_MAX];
};

/* Items [first, end) of a record, which lie below `depth` fields of a path. */
struct within {
    const struct stored *stored;
    uint32_t first, end, depth;
};

static inline struct within
whole(const struct stored *stored)
{
    return (struct within){stored, 0, stored->count, 0};
}

static inline uint32_t
item_end(const struct stored *stored, uint32_t item)
{
    uint32_t end = item + 1;

    while (end < stored->count && stored->items[end].depth > stored->items[item].depth)
        end++;
    return end;
}

/* The items of a path.  Inside a WITHIN, `first` is the occurrence itself. */
static inline uint32_t
occurrences(struct within in, const kiln_path *path, uint32_t *items_out)
{
    uint32_t level = in.depth > 0 ? in.depth - 1 : 0, count = 0;

    for (uint32_t i = in.first; i < in.end; i++) {
        const kiln_item *item = &in.stored->items[i];
        if (item->depth > level)
            continue;
        level = item->depth;
        if (item->field == path->fields[level] && level + 1 == path->count)
            items_out[count++] = i;
        else if (item->field == path->fields[level])
            level++;
    }
    return count;
}

static inline bool
has_bytes(uint32_t type)
{
    return type == KILN_TEXT || type == KILN_BYTES;
}

static inline uint32_t
values_of(struct within in, const kiln_path *path, kiln_datum *values_out)
{
    uint32_t items[ITEMS_MAX], count;

    if (path->count == 0) {
        values_out[0] = (kiln_datum){.type = KILN_DATUM_ID, .integer = (int64_t)in.stored->id};
        return 1;
    }
    count = occurrences(in, path, items);
    for (uint32_t i = 0; i < count; i++) {
        const kiln_item *item = &in.stored->items[items[i]];
        values_out[i] = (kiln_datum){.type = item->type};
        if (has_bytes(item->type)) {
            values_out[i].data = item->data.data;
            values_out[i].size = (uint32_t)item->data.size;
        } else if (item->type == KILN_DOUBLE) {
            values_out[i].real = item->real;
        } else if (item->type != KILN_GROUP) {
            values_out[i].integer = item->integer;
        }
    }
    return count;
}

/* A long double holds every 64-bit integer. */
static inline long double
number_of(const kiln_datum *value)
{
    if (value->type == KILN_DOUBLE)
        return value->real;
    return value->type == KILN_DATUM_ID ? (long double)(uint64_t)value->integer
                                        : (long double)value->integer;
}

static inline int
datum_order(const kiln_datum *a, const kiln_datum *b)
{
    long double x, y;

    if (a->type == KILN_DATUM_NULL || b->type == KILN_DATUM_NULL)
        return (a->type != KILN_DATUM_NULL) - (b->type != KILN_DATUM_NULL);
    if (has_bytes(a->type)) {
        uint32_t size = a->size < b->size ? a->size : b->size;
        int order = size > 0 ? memcmp(a->data, b->data, size) : 0;
        return order != 0 ? order : (a->size > b->size) - (a->size < b->size);
    }
    x = number_of(a);
    y = number_of(b);
    if (isnan(x) || isnan(y))
        return (isnan(x) != 0) - (isnan(y) != 0);
    return (x > y) - (x < y);
}

static inline bool
is_letter(const kiln_datum *text, uint32_t at)
{
    return at < text->size && isalnum(((const unsigned char *)text->data)[at]);
}

static inline bool
has_words(const kiln_datum *text, const kiln_datum *words)
{
    for (uint32_t start = 0, size; start < words->size; start += size + 1) {
        bool found;

        for (size = 0; is_letter(words, start + size);)
            size++;
        found = size == 0;
        for (uint32_t at = 0; at + size <= text->size && !found; at++)
            found = (at == 0 || !is_letter(text, at - 1)) && !is_letter(text, at + size) &&
                    strncasecmp((const char *)text->data + at, (const char *)words->data + start,
                                size) == 0;
        if (!found)
            return false;
    }
    return true;
}

static inline bool
satisfies(uint32_t op, const kiln_datum *value, const kiln_datum *parameter)
{
    int order = datum_order(value, parameter);

    switch (op) {
    case KILN_OP_NE: return order != 0;
    case KILN_OP_LT: return order < 0;
    case KILN_OP_LE: return order <= 0;
    case KILN_OP_GT: return order > 0;
    case KILN_OP_GE: return order >= 0;
    case KILN_OP_WORDS: return has_words(value, parameter);
    case KILN_OP_PREFIX:
    case KILN_OP_CONTAINS:
        for (uint32_t at = 0; at + parameter->size <= value->size; at++)
            if ((at == 0 || op == KILN_OP_CONTAINS) &&
                (parameter->size == 0 ||
                 memcmp((const char *)value->data + at, parameter->data, parameter->size) == 0))
                return true;
        return false;
    default: return order == 0;
    }
}

struct oracle {
    const kiln_query_options *options;
    const kiln_datum *parameters;
};

static inline enum truth
comparison_truth(const struct oracle *oracle, const kiln_term *term, struct within in)
{
    const kiln_datum *list = &oracle->parameters[term->parameter];
    kiln_datum values[ITEMS_MAX];
    uint32_t count = values_of(in, &term->path, values), size = 1;
    enum truth truth = NO;

    if (term->op == KILN_OP_EXISTS)
        return count > 0 ? YES : NO;
    if (count > 1 && (oracle->options->flags & KILN_QUERY_FIRST) != 0)
        count = 1;
    if (list->type == KILN_DATUM_LIST) {
        size = list->size;
        list = list->list;
    }
    for (uint32_t p = 0; p < size; p++) {
        if (count == 0 || list[p].type == KILN_DATUM_NULL)
            truth = UNKNOWN;
        for (uint32_t v = 0; v < count && list[p].type != KILN_DATUM_NULL; v++)
            if (satisfies(term->op, &values[v], &list[p]))
                return YES;
    }
    return truth;
}

/* The first term of the condition that ends with this one. */
static inline uint32_t
condition_start(const kiln_term *terms, uint32_t last)
{
    uint32_t op = terms[last].op;
    uint32_t operands = op < KILN_OP_AND ? 0 : op <= KILN_OP_OR ? terms[last].operands : 1;

    while (operands-- > 0)
        last = condition_start(terms, last - 1);
    return last;
}

static inline enum truth
term_truth(const struct oracle *oracle, uint32_t last, struct within in)
{
    const kiln_term *term = &oracle->options->where[last];
    enum truth result = term->op == KILN_OP_AND ? YES : NO;
    uint32_t items[ITEMS_MAX], count;

    if (term->op < KILN_OP_AND)
        return comparison_truth(oracle, term, in);
    if (term->op == KILN_OP_NOT)
        return YES - term_truth(oracle, last - 1, in);
    count = term->op == KILN_OP_WITHIN ? occurrences(in, &term->path, items) : term->operands;
    for (uint32_t i = 0; i < count; i++) {
        struct within inner = in;
        enum truth truth;

        if (term->op == KILN_OP_WITHIN)
            inner = (struct within){in.stored, items[i], item_end(in.stored, items[i]),
                                    term->path.count};
        truth = term_truth(oracle, last - 1, inner);
        if (term->op != KILN_OP_WITHIN)
            last = condition_start(oracle->options->where, last - 1);
        if (term->op == KILN_OP_AND ? truth < result : truth > result)
            result = truth;
    }
    return count == 0 ? UNKNOWN : result;
}

static inline bool
matches(const struct oracle *oracle, const struct stored *stored)
{
    return oracle->options->where_count == 0 ||
           term_truth(oracle, oracle->options->where_count - 1, whole(stored)) == YES;
}

static inline kiln_datum
first_of(const struct stored *stored, const kiln_path *path)
{
    kiln_datum values[ITEMS_MAX];

    return values_of(whole(stored), path, values) > 0 ? values[0] : (kiln_datum){0};
}

/* A column of some records.  *overflow_out is set if a sum does not fit. */
static inline kiln_datum
column_of(const struct stored *const *members, size_t count, const kiln_column *column,
          bool *overflow_out)
{
    kiln_datum result = {0}, values[ITEMS_MAX];
    __extension__ __int128 sum = 0;
    int64_t total = 0;
    double real = 0;

    if (column->select < KILN_SELECT_COUNT)
        return first_of(members[0], &column->path);
    for (size_t m = 0; m < count; m++) {
        uint32_t found = values_of(whole(members[m]), &column->path, values);
        for (uint32_t v = 0; v < found; v++, total++) {
            int order = datum_order(&values[v], &result);
            if (total == 0 || (column->select == KILN_SELECT_MIN ? order < 0 : order > 0))
                result = values[v];
            sum += values[v].type == KILN_INT ? values[v].integer : 0;
            real += values[v].type == KILN_DOUBLE ? values[v].real : 0;
        }
    }
    if (column->select == KILN_SELECT_COUNT)
        return (kiln_datum){.type = KILN_INT, .integer = total};
    if (column->select == KILN_SELECT_SUM && result.type == KILN_DOUBLE)
        result.real = real;
    if (column->select == KILN_SELECT_SUM && result.type == KILN_INT) {
        result.integer = (int64_t)sum;
        *overflow_out |= result.integer != sum;
    }
    return result;
}

#endif
