/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_conditions.c -- translates SQLite's comparisons into kiln's.
 *
 * A value reaches xFilter unconverted, and may have any type.  SQLite's rules are applied here:
 * - A numeric column makes a text that looks like a number into that number.
 * - Otherwise numbers are less than texts, and texts are less than blobs.
 * - For a text column and a number, the result depends on the affinity of the other operand, which
 *   xFilter cannot see.  Such a condition is left to SQLite, unless it is an equality with an integer
 *   that is a literal or a parameter.
 * - An operand with numeric affinity also converts the texts of a text or untyped column that look
 *   like numbers.  They all sort below SQL_DIGITS_END, so such a condition is widened to those texts,
 *   and SQLite checks it again.  A parameter usually has no affinity (sql_affinities.c).
 */
#include <math.h>

#include "sql/read/sql_shown_times.h"
#include "sql/resolve/sql_sources.h"

enum { INTEGER_BYTES = 24 };
enum { SEARCH_COST_MAX = 1000 }; /* in the unit of kiln_plan.cost; more means a scan */

enum side {
    SAME,        /* the operand is comparable with the column's values */
    BELOW,       /* it is less than all of them */
    ABOVE,       /* it is greater */
    BETWEEN,     /* it lies just below the converted operand, and equals no value */
    UNKNOWN,     /* only SQLite can compare */
    UNCONVERTED, /* 'true' or 'false', in a comparison that sql_compare.c could not correct */
    IS_NULL,
    NO_MEMORY
};

/* May it be what SQL shows for a boolean, a date-time or a group? */
static bool
is_ambiguous(const kiln_datum *value)
{
    return sql_may_be_json(value) || sql_shown_twin(value, &(kiln_datum){0});
}

static enum side
operand_convert(kiln_type type, sqlite3_value *value, kiln_datum *datum)
{
    bool numeric = type == KILN_INT || type == KILN_DOUBLE || type == KILN_BOOL;
    char text[32];

    if (!sql_datum_of_value(value, datum) ||
        (datum->type == KILN_TEXT && (numeric || type == SQL_NUMERIC) && sql_may_be_number(datum) &&
         !sql_number_of_value(value, datum)))
        return NO_MEMORY;
    bool number = datum->type == KILN_INT || datum->type == KILN_DOUBLE;
    if (datum->type == KILN_DATUM_NULL)
        return IS_NULL;
    if (type == SQL_INFERRED ? is_ambiguous(datum) : type == SQL_TEXTUAL && number)
        return UNKNOWN;
    if (type >= SQL_NUMERIC)
        return SAME;
    if (type == KILN_BOOL && datum->type == KILN_TEXT &&
        sql_boolean_parse(datum->data, datum->size, &(int64_t){0}))
        return UNCONVERTED;
    if (numeric)
        return number ? SAME : ABOVE;
    if (type == KILN_BYTES)
        return datum->type == KILN_BYTES ? SAME : BELOW;
    if (datum->type == KILN_BYTES)
        return ABOVE;
    if (type == KILN_TEXT)
        return number ? UNKNOWN : SAME;
    if (number) { /* such as a year */
        if (datum->type == KILN_INT)
            sqlite3_snprintf(sizeof(text), text, "%lld", datum->integer);
        else
            sqlite3_snprintf(sizeof(text), text, "%!.15g", datum->real);
        *datum = (kiln_datum){.size = (uint32_t)strlen(text), .data = text};
    }
    int64_t time = 0;
    bool valid = sql_time_parse(datum->data, datum->size, &time);
    if (!valid)
        time = sql_time_after(datum->data, datum->size);
    *datum = (kiln_datum){.type = KILN_DATETIME, .integer = time};
    return valid ? SAME : BETWEEN;
}

static bool
order_satisfies(uint8_t op, int order)
{
    switch (op) {
    case KILN_OP_EQ: return order == 0;
    case KILN_OP_NE: return order != 0;
    case KILN_OP_LT: return order < 0;
    case KILN_OP_LE: return order <= 0;
    case KILN_OP_GT: return order > 0;
    default: return order >= 0;
    }
}

bool
sql_condition_holds(uint8_t op, const kiln_datum *value, const kiln_datum *operand)
{
    if (op == SQL_ALWAYS || op == SQL_NEVER)
        return op == SQL_ALWAYS;
    if (value->type == KILN_DOUBLE && isnan(value->real))
        return op == SQL_MISSING;
    if (op == SQL_MISSING || value->type == KILN_DATUM_NULL)
        return op == SQL_MISSING && value->type == KILN_DATUM_NULL;
    return op == KILN_OP_EXISTS || order_satisfies(op, sql_value_order(value, operand));
}

/* A boolean has two values, so any comparison with a number selects both, one or none. */
static uint8_t
bool_convert(uint8_t op, kiln_datum *datum)
{
    bool no = sql_condition_holds(op, &(kiln_datum){.type = KILN_INT, .integer = 0}, datum);
    bool yes = sql_condition_holds(op, &(kiln_datum){.type = KILN_INT, .integer = 1}, datum);

    *datum = (kiln_datum){.type = KILN_BOOL, .integer = yes};
    if (no != yes)
        return KILN_OP_EQ;
    return yes ? KILN_OP_EXISTS : SQL_NEVER;
}

uint8_t
sql_op_of(int relation)
{
    switch (relation) {
    case SQL_IN: return KILN_OP_IN;
    case SQLITE_INDEX_CONSTRAINT_MATCH: return KILN_OP_MATCH;
    case SQLITE_INDEX_CONSTRAINT_LIKE:
    case SQLITE_INDEX_CONSTRAINT_GLOB: return KILN_OP_CONTAINS;
    case SQLITE_INDEX_CONSTRAINT_NE: return KILN_OP_NE;
    case SQLITE_INDEX_CONSTRAINT_LT: return KILN_OP_LT;
    case SQLITE_INDEX_CONSTRAINT_LE: return KILN_OP_LE;
    case SQLITE_INDEX_CONSTRAINT_GT: return KILN_OP_GT;
    case SQLITE_INDEX_CONSTRAINT_GE: return KILN_OP_GE;
    default: return KILN_OP_EQ;
    }
}

/* Numeric affinity makes an integer of a far instant's text, which may then equal a double. */
static bool
far_time_of_real(sqlite3_value *value, kiln_datum *datum_out)
{
    int64_t time;

    if (sqlite3_value_type(value) != SQLITE_FLOAT ||
        !sql_double_is_integer(sqlite3_value_double(value), &time) ||
        (time >= SQL_TIME_FIRST && time < SQL_TIME_END))
        return false;
    *datum_out = (kiln_datum){.type = KILN_DATETIME, .integer = time};
    return true;
}

static kiln_status
comparison_bind(kiln_sql *sql, kiln_type type, int relation, sqlite3_value *value, uint8_t *op_out,
                kiln_datum *datum_out)
{
    uint8_t op = sql_op_of(relation);
    enum side side = operand_convert(type, value, datum_out);

    if (side == UNCONVERTED && !sql->owns_sqlite) /* there it is a text like any other */
        side = ABOVE;
    if (type == KILN_DATETIME && !sql->owns_sqlite && far_time_of_real(value, datum_out))
        side = SAME;
    switch (side) {
    case SAME: *op_out = type == KILN_BOOL ? bool_convert(op, datum_out) : op; break;
    case BETWEEN:
        if (op == KILN_OP_EQ || op == KILN_OP_NE)
            *op_out = op == KILN_OP_NE ? KILN_OP_EXISTS : SQL_NEVER;
        else
            *op_out = order_satisfies(op, -1) ? KILN_OP_LT : KILN_OP_GE;
        break;
    case UNKNOWN: *op_out = SQL_ALWAYS; break;
    case UNCONVERTED:
        return sql_fail(sql, KILN_UNSUPPORTED,
                        "cannot compare a BOOLEAN column with '%s' here; compare it with 0 or 1",
                        (const char *)datum_out->data);
    case IS_NULL: *op_out = relation == SQLITE_INDEX_CONSTRAINT_IS ? SQL_MISSING : SQL_NEVER; break;
    case NO_MEMORY: return sql_no_memory(sql);
    default: *op_out = order_satisfies(op, side == BELOW ? 1 : -1) ? KILN_OP_EXISTS : SQL_NEVER;
    }
    return KILN_OK;
}

static kiln_status
list_bind(const struct sql_binding *binding, kiln_type type, sqlite3_value *list, uint8_t *op_out,
          kiln_datum *datum_out)
{
    kiln_sql *sql = binding->sql;
    kiln_datum *values = NULL;
    uint32_t count = 0, capacity = 0;
    sqlite3_value *value;
    int code = sqlite3_vtab_in_first(list, &value);

    *op_out = SQL_ALWAYS;
    for (; code == SQLITE_OK; code = sqlite3_vtab_in_next(list, &value)) {
        kiln_datum datum, twin;
        uint8_t op = SQL_ALWAYS;
        kiln_status rc = comparison_bind(sql, type, SQLITE_INDEX_CONSTRAINT_EQ, value, &op, &datum);
        if (rc != KILN_OK)
            return rc;
        if (op == SQL_NEVER)
            continue;
        const bool has_twin = type == SQL_INFERRED && sql_shown_twin(&datum, &twin);

        if ((op == SQL_ALWAYS && !has_twin) || count + has_twin >= binding->list_max)
            return rc;
        if (count + has_twin >= capacity) {
            capacity = 2 * capacity + 8;
            kiln_datum *more = sql_arena_take(binding->arena, capacity * sizeof(*more));
            if (more == NULL)
                return sql_no_memory(sql);
            values = count > 0 ? memcpy(more, values, count * sizeof(*more)) : more;
        }
        if (!sql_arena_keep(binding->arena, &datum))
            return sql_no_memory(sql);
        values[count++] = datum;
        if (has_twin)
            values[count++] = twin;
    }
    *op_out = count > 0 ? KILN_OP_IN : SQL_NEVER;
    *datum_out = (kiln_datum){.type = KILN_DATUM_LIST, .size = count, .list = values};
    return code == SQLITE_DONE ? KILN_OK : sql_no_memory(sql);
}

kiln_status
sql_condition_bind(const struct sql_binding *binding, kiln_type type, int relation,
                   sqlite3_value *value, uint8_t *op_out, kiln_datum *datum_out)
{
    *datum_out = (kiln_datum){0};
    if (relation >= SQLITE_INDEX_CONSTRAINT_MATCH && relation <= SQLITE_INDEX_CONSTRAINT_GLOB)
        return sql_search_bind(binding->sql, relation, value, op_out, datum_out);
    if (relation == SQL_IN)
        return list_bind(binding, type, value, op_out, datum_out);
    if (relation != SQLITE_INDEX_CONSTRAINT_ISNULL && relation != SQLITE_INDEX_CONSTRAINT_ISNOTNULL)
        return comparison_bind(binding->sql, type, relation, value, op_out, datum_out);
    *op_out = relation == SQLITE_INDEX_CONSTRAINT_ISNULL ? SQL_MISSING : KILN_OP_EXISTS;
    return KILN_OK;
}

/* ---- operands whose affinity is unknown ------------------------------------------------------ */

static bool
is_number(const kiln_datum *datum)
{
    return datum->type == KILN_INT || datum->type == KILN_DOUBLE;
}

/* A WITH clause, a subquery in FROM or an alias can give a column another name. */
static bool
row_may_have(const struct sql_node *row, const struct sql_node *root, const char *column)
{
    SQL_EACH_NODE (at, root, TREE_BIT(TREE_COMMON) | TREE_BIT(TREE_QUERY))
        if (at->kind == TREE_COMMON || at->parent->kind == TREE_SOURCE)
            return true;
    const struct sql_node *scope = sql_scope_of(row);

    SQL_EACH_NODE (at, row, TREE_BIT(TREE_COLUMN))
        if (sql_token_names(at->name, column) || (scope != NULL && sql_scope_alias(scope, at)))
            return true;
    return false;
}

/* `hazard` is one of the two for row values. */
bool
sql_text_has_in_row(kiln_sql *sql, const char *text, const char *column, uint32_t hazard)
{
    struct sql_tree *tree = sql_tree_try(sql, text);
    bool may = false, has_row = false;

    if (tree == NULL)
        return hazard == SQL_HAZARD_ROW_IN || sql_mentions(text, "collate");
    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_IN)) {
        if ((sql_node_row_hazards(at) & hazard) == 0)
            continue;
        has_row = true;
        may = may || column == NULL || row_may_have(at->first, tree->root, column);
    }
    sql_tree_release(tree);
    return may || (has_row && sql_names_view(sql, text));
}

bool
sql_may_be_in_row(kiln_sql *sql, const char *text, const char *column, uint32_t hazard)
{
    return sql_text_has_in_row(sql, text, column, hazard) ||
           ((sql->view_hazards & hazard) != 0 && sql_names_view(sql, text));
}

void
sql_bounds_bind(kiln_datum *values)
{
    values[SQL_CONDITIONS_MAX] = (kiln_datum){.type = KILN_TEXT, .data = ""};
    values[SQL_CONDITIONS_MAX + 1] =
        (kiln_datum){.type = KILN_TEXT, .size = 1, .data = SQL_DIGITS_END};
    values[SQL_CONDITIONS_MAX + 2] = (kiln_datum){.type = KILN_DATETIME, .integer = SQL_TIME_END};
}

/* SQLite checks the rows again.  The text is a copy, so that the value stays a number. */
static kiln_status
integer_text_bind(const struct sql_binding *binding, sqlite3_value *value, uint8_t *op_out,
                  kiln_datum *datum_out)
{
    char *text = sql_arena_take(binding->arena, INTEGER_BYTES);

    if (text == NULL)
        return sql_no_memory(binding->sql);
    sqlite3_snprintf(INTEGER_BYTES, text, "%lld", sqlite3_value_int64(value));
    *op_out = KILN_OP_EQ;
    *datum_out = (kiln_datum){.type = KILN_TEXT, .size = (uint32_t)strlen(text), .data = text};
    return KILN_OK;
}

/* Is it a text with a NUL character, or a list that has one? */
static bool
has_nul(const kiln_datum *operand)
{
    const bool is_list = operand->type == KILN_DATUM_LIST;
    const kiln_datum *values = is_list ? operand->list : operand;

    for (uint32_t i = 0; i < (is_list ? operand->size : 1); i++)
        if (values[i].type == KILN_TEXT && memchr(values[i].data, '\0', values[i].size) != NULL)
            return true;
    return false;
}

static bool
is_digits(const kiln_datum *value)
{
    const char *text = value->data;
    uint32_t count = 0;

    if (value->type != KILN_TEXT)
        return false;
    while (count < value->size && text[count] >= '0' && text[count] <= '9')
        count++;
    return count > 0 && count == value->size;
}

/* Has the list a number, and perhaps numeric affinity?  That would have left no text of digits. */
static bool
may_convert_digits(const kiln_datum *list)
{
    bool has_number = false;

    for (const kiln_datum *at = list->list; at < list->list + list->size; at++) {
        if (is_digits(at))
            return false;
        has_number |= is_number(at);
    }
    return has_number;
}

static bool
has_number_text(const kiln_datum *list)
{
    for (const kiln_datum *at = list->list; at < list->list + list->size; at++)
        if (at->type == KILN_TEXT && sql_text_is_number(at, &(double){0}))
            return true;
    return false;
}

static bool
may_be_array(sqlite3_value *value)
{
    const unsigned char *text =
        sqlite3_value_type(value) == SQLITE_TEXT ? sqlite3_value_text(value) : NULL;

    return text != NULL && text[0] == '[';
}

/* Could an array satisfy the equality, or the IN? */
static bool
may_find_array(const struct sql_condition *condition, sqlite3_value *operand)
{
    sqlite3_value *value;

    if (condition->relation != SQL_IN)
        return may_be_array(operand);
    int code = sqlite3_vtab_in_first(operand, &value);
    while (code == SQLITE_OK && !may_be_array(value))
        code = sqlite3_vtab_in_next(operand, &value);
    return code != SQLITE_DONE;
}

bool
sql_range_is_empty(const struct sql_table *table, int column, kiln_op op, kiln_datum bound)
{
    kiln_sql *sql = table->sql;
    const kiln_term term = {.op = op, .path = sql_path_of(table, column)};
    const kiln_query_args args = {
        .size = sizeof(args), .values = &bound, .value_count = 1, .limit = 1};
    kiln_query_options options = sql_query_options(sql, table->container);
    kiln_plan plan = {.size = sizeof(plan)};
    kiln_query *query = NULL;
    kiln_rows rows;
    bool is_empty = false;
    kiln_status rc;

    options.flags = SQL_QUERY_FLAGS;
    options.where = &term;
    options.where_count = 1;
    SQL_TRY(kiln_query_new(sql->txn, &options, &query));
    SQL_TRY(kiln_query_plan(query, sql->txn, &args, &plan));
    if ((plan.flags & KILN_PLAN_FULL_SCAN) != 0 || plan.cost > SEARCH_COST_MAX)
        goto out;
    SQL_TRY(kiln_query_start(query, sql->txn, &args));
    is_empty = kiln_query_next(query, sql->txn, 1, &rows) == KILN_NOTFOUND;
out:
    kiln_query_free(query);
    return is_empty;
}

/* Blobs sort after all texts.  A session over partitions holds only the rows that it has fetched. */
static bool
may_have_blobs(const struct sql_table *table, int column)
{
    const kiln_datum least = {.type = KILN_BYTES, .data = ""};

    return table->sql->remote != NULL || !sql_range_is_empty(table, column, KILN_OP_GE, least);
}

kiln_status
sql_operand_bind(const struct sql_binding *binding, const struct sql_table *table,
                 const struct sql_condition *condition, sqlite3_value *value, uint8_t *op_out,
                 kiln_datum *datum_out)
{
    kiln_type type = sql_type_of(table, condition->column);
    kiln_sql *sql = binding->sql;

    if (condition->hint != 0)
        return sql_forms_bind(binding, &table->columns[condition->column], condition, value, op_out,
                              datum_out);
    if ((condition->misses_arrays && value != NULL && may_find_array(condition, value)) ||
        (condition->passes_blobs && may_have_blobs(table, condition->column))) {
        *op_out = SQL_ALWAYS;
        *datum_out = (kiln_datum){0};
        return KILN_OK;
    }
    if (type == KILN_DATETIME && !sql->owns_sqlite) {
        const uint8_t op = sql_op_of(condition->relation);

        /* An equal text is the same instant, so an equality needs no widening. */
        if (op == KILN_OP_EQ || op == KILN_OP_IN)
            return sql_condition_bind(binding, type, condition->relation, value, op_out, datum_out);
        return sql_shown_range_bind(table, condition, value, op_out, datum_out);
    }
    kiln_status rc =
        sql_condition_bind(binding, type, condition->relation, value, op_out, datum_out);
    bool below = *op_out == KILN_OP_LT || *op_out == KILN_OP_LE;

    /* Only an operand without an affinity makes this exact, so the number becomes a text. */
    if (rc == KILN_OK && condition->exact && *op_out == SQL_ALWAYS) {
        SQL_REQUIRE(sql, sql_column_is_textual(&table->columns[condition->column]));
        *op_out = sql_op_of(condition->relation);
        *datum_out = (kiln_datum){KILN_TEXT, .data = sqlite3_value_text(value)};
        datum_out->size = (uint32_t)sqlite3_value_bytes(value);
        rc = datum_out->data != NULL ? rc : sql_no_memory(sql);
    }
    if (rc != KILN_OK || (condition->exact && type != KILN_DATETIME))
        return rc;
    if (condition->collation != 0 && !sql->owns_sqlite && has_nul(datum_out)) {
        *op_out = SQL_ALWAYS; /* SQLite's NOCASE ends at a NUL, and that of an index does not */
        return rc;
    }
    if (*op_out == SQL_ALWAYS && condition->relation == SQLITE_INDEX_CONSTRAINT_EQ &&
        (type == KILN_TEXT || type == SQL_TEXTUAL) && !condition->casts &&
        sqlite3_value_type(value) == SQLITE_INTEGER &&
        (condition->literal || sqlite3_value_frombind(value)))
        return integer_text_bind(binding, value, op_out, datum_out);
    if (condition->relation == SQL_IN) {
        if (!sql->owns_sqlite && *op_out == KILN_OP_IN && has_number_text(datum_out) &&
            sql_column_is_widened(&table->columns[condition->column]))
            *op_out = SQL_ALWAYS; /* see sql/read/sql_unconverted.h */
        if (type >= SQL_UNTYPED && *op_out == KILN_OP_IN && may_convert_digits(datum_out))
            *op_out |= SQL_OR_DIGITS;
        return rc;
    }
    if (type == KILN_DATETIME && condition->casts && value != NULL &&
        sqlite3_value_type(value) <= SQLITE_FLOAT) { /* in a CAST, a number is no year */
        *op_out = SQL_ALWAYS;
        return rc;
    }
    if (value == NULL ||
        (sqlite3_value_frombind(value) && (!condition->casts || type == KILN_DATETIME)))
        return rc;
    if (type == KILN_DATETIME && !condition->literal && sqlite3_value_type(value) <= SQLITE_FLOAT &&
        (sql->cursor_count > 1 || sql_has_native_names(sql)))
        return sql_fail(sql, KILN_UNSUPPORTED,
                        "cannot compare date-time column %s.%s with a number that may come from "
                        "a column; use CAST(... AS TEXT)",
                        table->name, table->columns[condition->column].name);
    if (type >= SQL_UNTYPED && is_number(datum_out) && (below || *op_out == KILN_OP_EQ))
        *op_out |= SQL_OR_DIGITS;
    if (below && condition->guarded && datum_out->type == KILN_TEXT) {
        const kiln_datum end = {.type = KILN_TEXT, .size = 1, .data = SQL_DIGITS_END};
        if (condition->collation != 0)
            *op_out = SQL_ALWAYS;
        else if (sql_value_order(datum_out, &end) < 0)
            *datum_out = end;
    }
    return rc;
}

uint32_t
sql_condition_terms(uint8_t op, kiln_path path, uint32_t parameter, kiln_term *terms)
{
    if (op == SQL_ALWAYS || op == SQL_NEVER)
        return 0;
    if (op >= SQL_OR_LATE) {
        terms[0] = (kiln_term){.op = op - SQL_OR_LATE, .parameter = parameter, .path = path};
        terms[1] = (kiln_term){.op = KILN_OP_GE, .parameter = SQL_CONDITIONS_MAX + 2, .path = path};
        terms[2] = (kiln_term){.op = KILN_OP_OR, .operands = 2};
        return 3;
    }
    if (op >= SQL_OR_DIGITS) {
        terms[0] = (kiln_term){.op = op - SQL_OR_DIGITS, .parameter = parameter, .path = path};
        terms[1] = (kiln_term){.op = KILN_OP_GE, .parameter = SQL_CONDITIONS_MAX, .path = path};
        terms[2] = (kiln_term){.op = KILN_OP_LT, .parameter = SQL_CONDITIONS_MAX + 1, .path = path};
        terms[3] = (kiln_term){.op = KILN_OP_AND, .operands = 2};
        terms[4] = (kiln_term){.op = KILN_OP_OR, .operands = 2};
        return 5;
    }
    if (op != SQL_MISSING && op != KILN_OP_EXISTS) {
        terms[0] = (kiln_term){.op = op, .parameter = parameter, .path = path};
        return 1;
    }
    terms[0] = (kiln_term){.op = KILN_OP_EXISTS, .path = path};
    terms[1] = (kiln_term){.op = KILN_OP_NOT};
    return op == SQL_MISSING ? 2 : 1;
}
