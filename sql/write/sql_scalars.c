/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_scalars.c -- evaluates the simplest expressions of a write without SQLite.
 *
 * A *scalar* is a parameter, NULL, an integer, a short text or a column, or it combines scalars
 * with +, - and *.  A *term* is a column with a scalar: its new value, or one that it must equal.
 *
 * SQLite has compiled the statement, so the readers here only recognize and never report an error.
 * An evaluation gives up wherever SQLite would convert a value: at a text in a sum, for example, or
 * at an integer overflow.  It has no effects, so the caller can then ask SQLite.
 */
#include <math.h>
#include <stdlib.h>

#include "sql/sql_write_internal.h"

enum { DIGITS_MAX = 18, OPERANDS_MAX = 32 }; /* of one scalar; this bounds the recursion */
enum kind { LITERAL, PARAMETER, COLUMN, EXCLUDED, ADD = '+', SUBTRACT = '-', MULTIPLY = '*' };

struct sql_scalar {
    enum kind kind;
    uint32_t number; /* of the parameter, from 0; or the field of the column */
    kiln_datum literal;
    const struct sql_scalar *left, *right;
};

/* ---- reading --------------------------------------------------------------------------------- */

bool
sql_reader_take(struct sql_reader *reader, const char *word)
{
    bool found = sql_token_is(reader->at, word);

    if (found)
        reader->at = sql_token_after(reader->at);
    return found;
}

static bool
is_identifier(struct sql_token token)
{
    return token.text[0] != '\'' && sql_token_is_name(token) &&
           sqlite3_strnicmp(token.text, "CURRENT_", 8) != 0;
}

bool
sql_column_is_plain(const struct sql_column *column)
{
    return !column->hidden && column->path_count == 1 && !sql_column_is_json(column);
}

int
sql_reader_column(struct sql_reader *reader)
{
    const struct sql_table *table = reader->write->table;
    struct sql_token next = sql_token_after(reader->at);
    char name[SQL_NAME_BYTES];

    if (next.text[0] == '.' && is_identifier(reader->at)) {
        reader->at = sql_token_after(next);
        next = sql_token_after(reader->at);
    }
    int column = is_identifier(reader->at) && sql_token_name(reader->at, name)
                     ? sql_column_find(table, name)
                     : -1;
    reader->at = next;
    return column >= 0 && sql_column_is_plain(&table->columns[column]) ? column : -1;
}

static bool
integer_read(struct sql_reader *reader, int64_t *integer_out)
{
    struct sql_token token = reader->at;

    reader->at = sql_token_after(token);
    *integer_out = strtoll(token.text, NULL, 10);
    return token.kind == SQL_WORD && token.size <= DIGITS_MAX &&
           strspn(token.text, "0123456789") == token.size;
}

/* Only a statement that is not split has parameters without a number. */
static bool
parameter_read(struct sql_reader *reader, struct sql_scalar *scalar)
{
    struct sql_token token = reader->at;
    int64_t number = (int64_t)reader->parameter_count + 1;
    char name[SQL_NAME_BYTES];

    reader->at = sql_token_after(token);
    if (token.text[0] != '?') {
        sqlite3_snprintf(sizeof(name), name, "%.*s", (int)token.size, token.text);
        number =
            token.size < sizeof(name) ? sqlite3_bind_parameter_index(reader->write->main, name) : 0;
    } else if (sql_is_word_byte(token.text[1]) && !integer_read(reader, &number)) {
        return false;
    }
    if (number > reader->parameter_count)
        reader->parameter_count = (uint32_t)number;
    *scalar = (struct sql_scalar){.kind = PARAMETER, .number = (uint32_t)number - 1};
    return number > 0 && number <= reader->write->parameter_count;
}

static bool
leaf_read(struct sql_reader *reader, struct sql_scalar *scalar)
{
    const struct sql_table *table = reader->write->table;
    struct sql_token first = reader->at;
    char text[SQL_NAME_BYTES];

    *scalar = (struct sql_scalar){.kind = LITERAL};
    if (sql_reader_take(reader, "NULL"))
        return true;
    if (first.kind != SQL_END && strchr("?:@$", first.text[0]) != NULL)
        return parameter_read(reader, scalar);
    if (first.text[0] == '\'') {
        reader->at = sql_token_after(first);
        if (!sql_token_name(first, text))
            return false;
        scalar->literal = sql_text_datum(text);
        return sql_arena_keep(&reader->write->arena, &scalar->literal);
    }
    if (sql_reader_take(reader, "-") || (first.text[0] >= '0' && first.text[0] <= '9')) {
        int64_t integer;
        bool valid = integer_read(reader, &integer);
        scalar->literal = sql_integer_datum(valid && first.text[0] == '-' ? -integer : integer);
        return valid;
    }
    bool is_excluded = reader->write->verb == SQL_INSERT && sql_token_names(first, "excluded") &&
                       sql_token_after(first).text[0] == '.';
    int column = reader->has_columns ? sql_reader_column(reader) : -1;
    scalar->kind = is_excluded ? EXCLUDED : COLUMN;
    scalar->number = column >= 0 ? table->columns[column].path[0] : 0;
    return column >= 0;
}

/* NOLINTBEGIN(misc-no-recursion): OPERANDS_MAX bounds the depth */
static const struct sql_scalar *chain_read(struct sql_reader *reader, bool is_sum);

static const struct sql_scalar *
operand_read(struct sql_reader *reader)
{
    if (++reader->operand_count > OPERANDS_MAX)
        return NULL;
    if (sql_reader_take(reader, "(")) {
        const struct sql_scalar *inner = chain_read(reader, true);
        return sql_reader_take(reader, ")") ? inner : NULL;
    }
    struct sql_scalar *leaf = sql_arena_take(&reader->write->arena, sizeof(*leaf));
    return leaf != NULL && leaf_read(reader, leaf) ? leaf : NULL;
}

/* A sum of products, or a product of operands. */
static const struct sql_scalar *
chain_read(struct sql_reader *reader, bool is_sum)
{
    const struct sql_scalar *left = is_sum ? chain_read(reader, false) : operand_read(reader);

    for (char sign; left != NULL && (sign = reader->at.text[0]) != '\0' &&
                    strchr(is_sum ? "+-" : "*", sign) != NULL;) {
        struct sql_scalar *both = sql_arena_take(&reader->write->arena, sizeof(*both));
        reader->at = sql_token_after(reader->at);
        const struct sql_scalar *right = is_sum ? chain_read(reader, false) : operand_read(reader);
        if (both == NULL || right == NULL)
            return NULL;
        *both = (struct sql_scalar){.kind = (enum kind)sign, .left = left, .right = right};
        left = both;
    }
    return left;
}
/* NOLINTEND(misc-no-recursion) */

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
sql_term_read(struct sql_reader *reader, int column, struct sql_terms *terms)
{
    const struct sql_table *table = reader->write->table;

    if (column < 0 || table->columns[column].expression != NULL || sql_terms_have(terms, column))
        return false;
    SQL_ASSERT(terms->count < table->column_count);
    reader->operand_count = 0;
    terms->list[terms->count] = (struct sql_term){column, chain_read(reader, true)};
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
        return !(kind == ADD        ? __builtin_add_overflow(a->integer, b->integer, result)
                 : kind == SUBTRACT ? __builtin_sub_overflow(a->integer, b->integer, result)
                                    : __builtin_mul_overflow(a->integer, b->integer, result));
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
