/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_scalars.c -- evaluates the simplest expressions of a write without SQLite.
 *
 * A *scalar* is a parameter, NULL, an integer, a short text or a column, or it combines scalars
 * with +, - and *.  A *term* is a column with a scalar: its new value, or one that it must equal.
 *
 * SQLite has compiled the statement, so a match only recognizes, and never reports an error.
 * An evaluation gives up wherever SQLite would convert a value: at a text in a sum, for example, or
 * at an integer overflow.  It has no effects, so the caller can then ask SQLite.
 */
#include <math.h>
#include <stdckdint.h>

#include "sql/sql_write_internal.h"

enum { HEIGHT_MAX = 32 }; /* of one scalar; this bounds the recursion */
enum kind { LITERAL, PARAMETER, COLUMN, EXCLUDED, ADD = '+', SUBTRACT = '-', MULTIPLY = '*' };

struct sql_scalar {
    enum kind kind;
    uint32_t number; /* of the parameter, from 0; or the field of the column */
    kiln_datum literal;
    const struct sql_scalar *left, *right;
};

/* ---- matching -------------------------------------------------------------------------------- */

int
sql_plain_column(const struct sql_table *table, const struct sql_node *node)
{
    char name[SQL_NAME_BYTES];
    const int column =
        (node->kind == TREE_COLUMN || node->kind == TREE_NAME) && sql_token_name(node->name, name)
            ? sql_column_find(table, name)
            : -1;

    return column >= 0 && sql_column_is_plain(&table->columns[column]) ? column : -1;
}

static bool
leaf_match(struct sql_write *write, const struct sql_node *node, struct sql_scalar *scalar)
{
    const bool is_negative = node->kind == TREE_PREFIX && node->name.text[0] == '-';
    char text[SQL_NAME_BYTES];
    int64_t integer;

    *scalar = (struct sql_scalar){.kind = LITERAL};
    if (node->kind == TREE_PARAMETER) {
        *scalar = (struct sql_scalar){.kind = PARAMETER, .number = node->number - 1};
        return node->number > 0 && node->number <= write->parameter_count;
    }
    if (node->kind == TREE_STRING && sql_token_name(node->name, text)) {
        scalar->literal = sql_text_datum(text);
        return sql_arena_keep(&write->arena, &scalar->literal);
    }
    if (sql_node_integer(is_negative ? node->first : node, &integer)) {
        scalar->literal = sql_integer_datum(is_negative ? -integer : integer);
        return true;
    }
    const int column = sql_plain_column(write->table, node);

    if (column < 0)
        return node->kind == TREE_NULL;
    if (sql_column_is_widened(&write->table->columns[column])) /* a copy needs its tag */
        return false;
    scalar->kind = write->verb == SQL_INSERT && sql_token_names(node->qualifier, "excluded")
                       ? EXCLUDED
                       : COLUMN;
    scalar->number = write->table->columns[column].path[0];
    return true;
}

/* NULL: it is no scalar. */
static const struct sql_scalar * /* NOLINTNEXTLINE(misc-no-recursion): HEIGHT_MAX bounds it */
scalar_match(struct sql_write *write, const struct sql_node *node)
{
    struct sql_scalar *scalar = sql_arena_take(&write->arena, sizeof(*scalar));

    node = sql_node_bare(node);
    if (scalar == NULL || node->height > HEIGHT_MAX)
        return NULL;
    if (node->kind != TREE_INFIX || node->name.size > 1 ||
        strchr("+-*", node->name.text[0]) == NULL)
        return leaf_match(write, node, scalar) ? scalar : NULL;
    *scalar = (struct sql_scalar){.kind = (enum kind)node->name.text[0],
                                  .left = scalar_match(write, node->first),
                                  .right = scalar_match(write, node->last)};
    return scalar->left != NULL && scalar->right != NULL ? scalar : NULL;
}

bool
sql_terms_begin(struct sql_write *write, struct sql_terms *terms)
{
    uint32_t count = write->table->column_count;

    terms->count = 0;
    terms->list = sql_arena_take(&write->arena, count * sizeof(*terms->list));
    terms->items = sql_arena_take(&write->arena, count * sizeof(*terms->items));
    if (terms->list == NULL || terms->items == NULL)
        return false;
    memset(terms->items, 0, count * sizeof(*terms->items));
    return true;
}

bool
sql_terms_have(const struct sql_terms *terms, int column)
{
    for (uint32_t i = 0; i < terms->count; i++)
        if (terms->list[i].column == column)
            return true;
    return false;
}

bool
sql_term_add(struct sql_write *write, int column, const struct sql_node *value,
             struct sql_terms *terms)
{
    const struct sql_table *table = write->table;

    if (column < 0 || table->columns[column].expression != NULL || sql_terms_have(terms, column) ||
        (value->parent->kind != TREE_ASSIGNMENT && sql_node_has(value, TREE_COLUMN)))
        return false;
    if (SQL_CHECK(NULL, terms->count < table->column_count) != KILN_OK)
        return false;
    terms->list[terms->count] = (struct sql_term){column, scalar_match(write, value)};
    return terms->list[terms->count++].value != NULL;
}

/* ---- evaluating ------------------------------------------------------------------------------ */

bool
sql_scalar_of_field(const kiln_record *record, kiln_field field, kiln_datum *value_out)
{
    kiln_item item;

    *value_out = (kiln_datum){0};
    if (kiln_record_find(record, field, 0, &item) != KILN_OK)
        return true;
    *value_out = sql_datum_of_item(&item);
    if (item.type == KILN_BOOL)
        value_out->type = KILN_INT;
    return item.type != KILN_GROUP && item.type != KILN_DATETIME &&
           (item.type != KILN_DOUBLE || !isnan(item.real));
}

static bool
is_number(const kiln_datum *value)
{
    return value->type == KILN_INT || value->type == KILN_DOUBLE;
}

static bool
numbers_combine(enum kind kind, const kiln_datum *a, const kiln_datum *b, kiln_datum *result_out)
{
    *result_out = (kiln_datum){.type = a->type == b->type ? a->type : KILN_DOUBLE};
    if (!is_number(a) || !is_number(b))
        return false;
    if (result_out->type == KILN_INT) {
        int64_t *result = &result_out->integer;
        return !(kind == ADD        ? ckd_add(result, a->integer, b->integer)
                 : kind == SUBTRACT ? ckd_sub(result, a->integer, b->integer)
                                    : ckd_mul(result, a->integer, b->integer));
    }
    double left = a->type == KILN_INT ? (double)a->integer : a->real;
    double right = b->type == KILN_INT ? (double)b->integer : b->real;
    result_out->real = kind == ADD ? left + right : kind == SUBTRACT ? left - right : left * right;
    return !isnan(result_out->real);
}

struct inputs {
    const kiln_datum *arguments;
    const kiln_record *record, *excluded;
};

static bool /* NOLINTNEXTLINE(misc-no-recursion) */
scalar_evaluate(const struct sql_scalar *scalar, const struct inputs *inputs, kiln_datum *value_out)
{
    kiln_datum left, right;

    switch (scalar->kind) {
    case LITERAL: *value_out = scalar->literal; return true;
    case PARAMETER:
        *value_out = inputs->arguments[scalar->number];
        if (value_out->type == KILN_BOOL)
            *value_out = sql_integer_datum(value_out->integer != 0);
        return value_out->type != KILN_DATETIME &&
               (value_out->type != KILN_DOUBLE || !isnan(value_out->real));
    case COLUMN: return sql_scalar_of_field(inputs->record, scalar->number, value_out);
    case EXCLUDED: return sql_scalar_of_field(inputs->excluded, scalar->number, value_out);
    default:
        return scalar_evaluate(scalar->left, inputs, &left) &&
               scalar_evaluate(scalar->right, inputs, &right) &&
               numbers_combine(scalar->kind, &left, &right, value_out);
    }
}

/* The usual term is a parameter of the column's own type. */
static bool
parameter_fits(const struct sql_write *write, const struct sql_term *term, kiln_item *item_out)
{
    const struct sql_column *column = &write->table->columns[term->column];

    if (term->value->kind != PARAMETER)
        return false;
    const kiln_datum *value = &write->arguments[term->value->number];
    if (value->type != column->type)
        return false;
    item_out->field = column->path[0];
    item_out->type = column->type;
    if (value->type == KILN_INT) {
        item_out->integer = value->integer;
        return true;
    }
    if (value->type != KILN_TEXT)
        return false;
    item_out->data = (kiln_slice){value->data, value->size};
    return sql_size_is_allowed(write->sql, value->size);
}

bool
sql_terms_evaluate(const struct sql_write *write, const struct sql_terms *terms,
                   const kiln_record *record, const kiln_record *excluded)
{
    const struct inputs inputs = {write->arguments, record, excluded};
    bool compares = terms == &write->conditions;

    for (const struct sql_term *term = terms->list; term < terms->list + terms->count; term++) {
        kiln_item *item = &terms->items[term->column];
        kiln_datum value;

        if (parameter_fits(write, term, item))
            continue;
        if (!scalar_evaluate(term->value, &inputs, &value) ||
            ((value.type == KILN_TEXT || value.type == KILN_BYTES) &&
             !sql_size_is_allowed(write->sql, value.size)))
            return false;
        item->type = 0;
        if (value.type != KILN_DATUM_NULL &&
            !sql_item_of_datum(&write->table->columns[term->column], &value, item))
            return false;
        if (compares && (item->type == 0 || item->type != value.type || item->type == KILN_DOUBLE))
            return false;
    }
    return true;
}
