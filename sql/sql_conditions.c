/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_conditions.c -- translates SQLite's comparisons into kiln's.
 *
 * A value reaches xFilter unconverted, and may have any type.  SQLite's rules are applied here:
 * - A numeric column makes a text that looks like a number into that number.
 * - Otherwise numbers are less than texts, and texts are less than blobs.
 * - For a text column and a number, the result depends on the affinity of the other operand, which
 *   xFilter cannot see.  Such a condition is left to SQLite.
 */
#include "sql/sql_read_internal.h"

enum side {
    SAME,    /* the operand is comparable with the column's values */
    BELOW,   /* it is less than all of them */
    ABOVE,   /* it is greater */
    BETWEEN, /* it lies just below the converted operand, and equals no value */
    UNKNOWN, /* only SQLite can compare */
    IS_NULL,
    NO_MEMORY
};

static enum side
operand_convert(kiln_type type, sqlite3_value *value, kiln_datum *datum)
{
    bool numeric = type == KILN_INT || type == KILN_DOUBLE || type == KILN_BOOL;
    char text[32];

    if (!(numeric ? sql_number_of_value(value, datum) : sql_datum_of_value(value, datum)))
        return NO_MEMORY;
    bool number = datum->type == KILN_INT || datum->type == KILN_DOUBLE;
    if (datum->type == KILN_DATUM_NULL)
        return IS_NULL;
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
    if (op == SQL_MISSING || value->type == KILN_DATUM_NULL)
        return op == SQL_MISSING && value->type == KILN_DATUM_NULL;
    return op == KILN_OP_EXISTS || order_satisfies(op, sql_datum_compare(value, operand));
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

static kiln_status
comparison_bind(kiln_sql *sql, kiln_type type, int relation, sqlite3_value *value, uint8_t *op_out,
                kiln_datum *datum_out)
{
    uint8_t op = sql_op_of(relation);
    enum side side = operand_convert(type, value, datum_out);

    switch (side) {
    case SAME: *op_out = type == KILN_BOOL ? bool_convert(op, datum_out) : op; break;
    case BETWEEN:
        if (op == KILN_OP_EQ || op == KILN_OP_NE)
            *op_out = op == KILN_OP_NE ? KILN_OP_EXISTS : SQL_NEVER;
        else
            *op_out = order_satisfies(op, -1) ? KILN_OP_LT : KILN_OP_GE;
        break;
    case UNKNOWN: *op_out = SQL_ALWAYS; break;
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
    for (uint32_t seen = 0; code == SQLITE_OK; code = sqlite3_vtab_in_next(list, &value)) {
        kiln_datum datum;
        uint8_t op = SQL_ALWAYS;
        kiln_status rc = comparison_bind(sql, type, SQLITE_INDEX_CONSTRAINT_EQ, value, &op, &datum);
        if (rc != KILN_OK || op == SQL_ALWAYS || seen++ == binding->list_max)
            return rc;
        if (op == SQL_NEVER)
            continue;
        if (count == capacity) {
            capacity = 2 * capacity + 8;
            kiln_datum *more = sql_arena_take(binding->arena, capacity * sizeof(*more));
            if (more == NULL)
                return sql_no_memory(sql);
            values = count > 0 ? memcpy(more, values, count * sizeof(*more)) : more;
        }
        if (!sql_arena_keep(binding->arena, &datum))
            return sql_no_memory(sql);
        values[count++] = datum;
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

uint32_t
sql_condition_terms(uint8_t op, kiln_path path, uint32_t parameter, kiln_term *terms)
{
    if (op == SQL_ALWAYS || op == SQL_NEVER)
        return 0;
    if (op != SQL_MISSING && op != KILN_OP_EXISTS) {
        terms[0] = (kiln_term){.op = op, .parameter = parameter, .path = path};
        return 1;
    }
    terms[0] = (kiln_term){.op = KILN_OP_EXISTS, .path = path};
    terms[1] = (kiln_term){.op = KILN_OP_NOT};
    return op == SQL_MISSING ? 2 : 1;
}
