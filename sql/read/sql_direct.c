/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_direct.c -- runs the simplest SELECTs without SQLite's virtual machine.
 *
 * A statement that SQLite has compiled is *direct* if its tree matches this pattern:
 *
 *     SELECT {* | column, ... | aggregate, ...} FROM table
 *     [WHERE column {= | < | <= | > | >=} operand [AND ...]]
 *     [[ORDER BY column [ASC | DESC], ...] LIMIT operand [OFFSET operand]]
 *
 * A column may be qualified, results and the table may have aliases, and conditions may be in
 * parentheses.  An aggregate is count(*), min(column) or max(column).  kiln computes a lone count,
 * and SQLite a lone max().  SQLite offers a virtual table no order for min(), so only a direct run
 * takes a lone one from an index.  Several aggregates are *folded* here from the rows of one scan,
 * because kiln's own would also see a NaN, and the later occurrences of a field.
 *
 * An operand is a parameter, an integer or a short text.  Such a statement is one kiln_query.
 * SQLite still does any run in which an operand needs a conversion, or the table has changed.
 */
#include <math.h>

#include "sql/read/sql_foreign.h"
#include "sql/resolve/sql_sources.h"
#include "sql/sql_for_update.h"

enum { FIRST_BATCH_ROWS_MAX = 1024, SHORT_RUN_ROWS = 64 };
enum { PROBE_ROWS = 2 }; /* a driver that wants one row may read one ahead */

struct operand {
    int parameter; /* -1: a literal */
    int column;    /* that a condition compares it with */
    kiln_type type;
    kiln_datum literal;
};

struct result {
    kiln_select fold;
    int column;      /* of the table; a count has none */
    bool is_instant; /* by its declared type */
};

struct sql_direct {
    struct sql_vtab vtab; /* it holds a reference to the table */
    struct sql_arena arena;
    kiln_query_options options;
    kiln_term terms[SQL_CONDITIONS_MAX + 2];
    kiln_column order[SQL_ORDER_MAX];
    struct operand operands[SQL_CONDITIONS_MAX + 2]; /* of conditions, LIMIT and OFFSET */
    uint32_t operand_count, condition_count, value_bytes_max;
    struct result *results;
    kiln_datum *folded; /* the one row of aggregates; NULL: the rows are the query's */
    bool minimum;       /* the query has the values in order, so only its first row is folded */
    kiln_query *query;  /* compiled by the first run */

    /* The run. */
    kiln_rows rows;         /* from the current one on */
    struct sql_arena times; /* the date-times and objects of the current row, as texts */
    uint32_t row_max;
    uint64_t delivered;
    bool was_short; /* the last run had few rows, and they were all read */
};

/* ---- matching -------------------------------------------------------------------------------- */

static bool
is_scalar(const struct sql_table *table, int column)
{
    return table->columns[column].path_count > 0 && !sql_column_is_json(&table->columns[column]) &&
           sql_type_of(table, column) != SQL_INFERRED;
}

/* Returns the number of a scalar column, or -1. */
static int
column_match(const struct sql_table *table, const struct sql_node *value, bool compared)
{
    char name[SQL_NAME_BYTES];
    const int column = value->kind == TREE_COLUMN && sql_token_name(value->name, name)
                           ? sql_column_find(table, name)
                           : -1;

    if (column < 0 || !is_scalar(table, column) ||
        (compared && table->columns[column].collation != NULL))
        return -1;
    return column;
}

static bool
operand_match(struct sql_direct *direct, const struct sql_node *value, kiln_type type)
{
    struct operand *operand = &direct->operands[direct->operand_count++];
    char text[SQL_NAME_BYTES];

    *operand = (struct operand){.parameter = -1, .type = type, .literal = {.type = KILN_INT}};
    if (value->kind == TREE_PARAMETER) {
        operand->parameter = (int)value->number - 1;
        return value->number > 0;
    }
    if (value->kind != TREE_STRING || !sql_token_name(value->name, text))
        return sql_node_integer(value, &operand->literal.integer);
    operand->literal =
        (kiln_datum){.type = KILN_TEXT, .size = (uint32_t)strlen(text), .data = text};
    return sql_arena_keep(&direct->arena, &operand->literal);
}

static bool
aggregates_match(struct sql_direct *direct, const struct sql_node *results, kiln_column *columns)
{
    const struct sql_table *table = direct->vtab.table;
    const uint32_t width = direct->options.column_count;
    uint32_t i = 0;

    SQL_EACH_CHILD (result, results) {
        const struct sql_node *call = result->first;
        const kiln_select fold = sql_token_is(call->name, "count") ? KILN_SELECT_COUNT
                                 : sql_token_is(call->name, "min") ? KILN_SELECT_MIN
                                 : sql_token_is(call->name, "max") ? KILN_SELECT_MAX
                                                                   : KILN_SELECT_FIRST;
        if (call->kind != TREE_CALL || fold == KILN_SELECT_FIRST || call->count != 1 || i == width)
            return false;
        int column = fold != KILN_SELECT_COUNT ? column_match(table, call->first, true) : SQL_ROWID;
        if (fold == KILN_SELECT_COUNT ? call->first->kind != TREE_STAR : column < 0)
            return false;
        kiln_type type = sql_type_of(table, column);
        if (width > 1 && (sql_type_has_texts(type) || type == KILN_BYTES))
            return false; /* such a value ends with its batch */
        columns[i] = (kiln_column){.path = sql_path_of(table, column)};
        direct->results[i].column = column;
        direct->results[i++].fold = fold;
    }
    if (width == 1 && direct->results[0].fold != KILN_SELECT_MIN)
        return (columns[0].select = direct->results[0].fold) == KILN_SELECT_COUNT;
    if (width == 1) {
        direct->order[0] = columns[0];
        direct->terms[0] = (kiln_term){.op = KILN_OP_EXISTS, .path = columns[0].path};
        direct->options.where_count = direct->options.order_count = 1;
        direct->minimum = true;
    }
    direct->folded = sql_arena_take(&direct->arena, width * sizeof(*direct->folded));
    return direct->folded != NULL;
}

static bool
columns_match(struct sql_direct *direct, const struct sql_node *results, kiln_column *columns)
{
    const struct sql_table *table = direct->vtab.table;
    const uint32_t width = direct->options.column_count;
    uint32_t count = 0;

    if (results->first->first->kind == TREE_CALL)
        return aggregates_match(direct, results, columns);
    SQL_EACH_CHILD (result, results) {
        const bool is_star = result->first->kind == TREE_STAR;
        const int column = is_star ? 0 : column_match(table, result->first, false);

        if (column < 0)
            return false;
        for (int i = column; i < (is_star ? (int)table->column_count : column + 1); i++) {
            if (is_star && table->columns[i].hidden)
                continue;
            if (!is_scalar(table, i) || count == width)
                return false;
            direct->results[count].column = i;
            columns[count++] = (kiln_column){.path = sql_path_of(table, i)};
        }
    }
    return count == width;
}

static bool
conditions_match(struct sql_direct *direct, const struct sql_node *all)
{
    const struct sql_table *table = direct->vtab.table;
    uint32_t count = direct->options.where_count;

    for (const struct sql_node *at = NULL; (at = sql_conjunct_next(all, at)) != NULL;) {
        if (at->kind != TREE_COMPARE ||
            (at->op != SQLITE_INDEX_CONSTRAINT_EQ && !sql_node_orders(at)))
            return false;
        const int column = column_match(table, at->first, true);

        if (column < 0 || direct->operand_count == SQL_CONDITIONS_MAX)
            return false;
        direct->terms[count++] = (kiln_term){.op = sql_op_of(at->op),
                                             .path = sql_path_of(table, column),
                                             .parameter = direct->operand_count};
        if (!operand_match(direct, at->last, sql_type_of(table, column)))
            return false;
        direct->operands[direct->operand_count - 1].column = column;
    }
    direct->condition_count = direct->operand_count;
    direct->terms[count] = (kiln_term){.op = KILN_OP_AND, .operands = count};
    direct->options.where_count = count + (count > 1);
    return true;
}

/* A name in ORDER BY means the alias of a result first. */
static bool
order_match(struct sql_direct *direct, const struct sql_node *select, const struct sql_node *order)
{
    SQL_EACH_CHILD (key, order) {
        const int column = column_match(direct->vtab.table, key->first, true);

        if (column < 0 || direct->options.order_count == SQL_ORDER_MAX ||
            (key->op & ~TREE_DESCENDING) != 0 || sql_scope_alias(select, key->first) != NULL)
            return false;
        direct->order[direct->options.order_count++] =
            (kiln_column){.flags = key->op == TREE_DESCENDING ? KILN_DESCENDING : 0,
                          .path = sql_path_of(direct->vtab.table, column)};
    }
    return true;
}

static bool
select_match(struct sql_direct *direct, const struct sql_node *select, sqlite3_stmt *compiled)
{
    const struct sql_node *where = sql_node_child(select, TREE_WHERE);
    const struct sql_node *order = sql_node_child(select->parent, TREE_ORDER);
    const struct sql_node *limit = sql_node_child(select->parent, TREE_LIMIT);
    const uint32_t width = (uint32_t)sqlite3_column_count(compiled);
    kiln_column *columns = sql_arena_take(&direct->arena, width * sizeof(*columns));

    direct->options.flags = SQL_QUERY_FLAGS;
    direct->options.where = direct->terms;
    direct->options.order = direct->order;
    direct->options.columns = columns;
    direct->options.column_count = width;
    direct->results = sql_arena_take(&direct->arena, width * sizeof(*direct->results));
    if (columns == NULL || direct->results == NULL)
        return false;
    for (uint32_t i = 0; i < width; i++) {
        const char *type = sqlite3_column_decltype(compiled, (int)i);
        direct->results[i] =
            (struct result){.is_instant = sqlite3_stricmp(type, "INSTANT") == 0 ||
                                          sqlite3_stricmp(type, "DATETIME TEXT") == 0};
    }
    if (!columns_match(direct, select->first, columns) ||
        (where != NULL && !conditions_match(direct, where->first)))
        return false;
    if (direct->folded != NULL || limit == NULL)
        return order == NULL && limit == NULL;
    if (order != NULL &&
        (columns[0].select == KILN_SELECT_COUNT || !order_match(direct, select, order)))
        return false;
    return !limit->negated && operand_match(direct, limit->first, KILN_INT) &&
           (limit->count == 1 || operand_match(direct, limit->last, KILN_INT));
}

/* The SELECT of a statement that has only the clauses of the pattern; else NULL. */
static const struct sql_node *
select_find(const struct sql_tree *tree)
{
    const uint64_t others = TREE_BIT(TREE_WITH) | TREE_BIT(TREE_GROUP) | TREE_BIT(TREE_HAVING) |
                            TREE_BIT(TREE_WINDOW) | TREE_BIT(TREE_INDEXED) | TREE_BIT(TREE_ROW);
    const struct sql_node *query = tree != NULL ? sql_node_child(tree->root, TREE_QUERY) : NULL;
    const struct sql_node *select = query != NULL ? sql_query_select(query) : NULL;
    const struct sql_node *from = sql_node_child(select, TREE_FROM);

    return select != NULL && from != NULL && (query->kinds & others) == 0 && !select->is_distinct &&
                   from->count == 1 && from->first->qualifier.size == 0
               ? select
               : NULL;
}

struct sql_direct *
sql_direct_new(kiln_sql *sql, const struct sql_tree *tree, sqlite3_stmt *compiled)
{
    if (!sql->owns_sqlite || sql->remote != NULL)
        return NULL;
    const struct sql_node *select = select_find(tree);
    struct sql_table *table =
        select != NULL ? sql_table_of_token(sql, select->first->next->first->name) : NULL;
    struct sql_direct *direct = table != NULL && table->loaded ? sql_alloc(sizeof(*direct)) : NULL;

    if (direct != NULL) {
        direct->vtab = (struct sql_vtab){.sql = sql, .table = table};
        table->references++;
        direct->options = sql_query_options(sql, table->container);
        direct->value_bytes_max = (uint32_t)sqlite3_limit(sql->sqlite, SQLITE_LIMIT_LENGTH, -1);
    }
    if (direct != NULL && !select_match(direct, select, compiled)) {
        sql_direct_free(direct);
        direct = NULL;
    }
    return direct;
}

void
sql_direct_free(struct sql_direct *direct)
{
    if (direct == NULL)
        return;
    kiln_query_free(direct->query);
    sql_arena_free(&direct->arena);
    sql_arena_free(&direct->times);
    sqlite3_free(direct->vtab.base.zErrMsg);
    sql_table_release(direct->vtab.table);
    sqlite3_free(direct);
}

/* ---- running --------------------------------------------------------------------------------- */

bool
sql_direct_is_stale(const struct sql_direct *direct)
{
    return sql_table_find(direct->vtab.sql, direct->vtab.table->name) != direct->vtab.table;
}

/* No compared column is inferred, so each shows the twins of its foreign values. */
static bool
query_compile(struct sql_direct *direct)
{
    const kiln_query_options *options = &direct->options;

    if (kiln_query_new(direct->vtab.sql->txn, options, &direct->query) != KILN_OK)
        return false;
    for (uint32_t i = 0; i < options->where_count; i++)
        if (direct->terms[i].path.count == 1)
            kiln_query_show(direct->query, direct->terms[i].path.fields[0]);
    for (uint32_t i = 0; i < options->order_count; i++)
        if (direct->order[i].path.count == 1)
            kiln_query_show(direct->query, direct->order[i].path.fields[0]);
    return true;
}

/* Do kiln and SQLite compare the value with those of a column in the same way?  The text of an
 * instant becomes that instant. */
static bool
is_comparable(kiln_type type, kiln_datum *value)
{
    int64_t time;

    if (type == KILN_DATETIME && value->type == KILN_TEXT &&
        sql_time_parse(value->data, value->size, &time))
        *value = (kiln_datum){KILN_DATETIME, .integer = time};
    if (type == KILN_DATETIME)
        return value->type == KILN_DATETIME;
    if (value->type == KILN_TEXT && type == SQL_NUMERIC)
        return !sql_may_be_number(value);
    if (value->type == KILN_TEXT || value->type == KILN_BYTES)
        return value->type == type || type == SQL_NUMERIC || type == SQL_UNTYPED ||
               type == SQL_TEXTUAL;
    if (type == KILN_INT || type == KILN_DOUBLE || type == SQL_NUMERIC || type == SQL_UNTYPED)
        return value->type == KILN_INT || (value->type == KILN_DOUBLE && !isnan(value->real));
    return false;
}

bool
sql_direct_begin(struct sql_direct *direct, const kiln_datum *parameters)
{
    kiln_sql *sql = direct->vtab.sql;
    kiln_datum values[SQL_CONDITIONS_MAX + 1];
    kiln_query_args args = {.size = sizeof(args), .values = values, .limit = direct->minimum};

    for (uint32_t i = 0; i < direct->operand_count; i++) {
        const struct operand *operand = &direct->operands[i];
        const kiln_datum *value =
            operand->parameter < 0 ? &operand->literal : &parameters[operand->parameter];
        if (i < direct->condition_count) {
            values[args.value_count] = *value;
            if (!is_comparable(operand->type, &values[args.value_count++]))
                return false;
            if (operand->type == SQL_TEXTUAL &&
                sql_foreign_may_spell(direct->vtab.table, operand->column, value, NULL))
                return false;
        } else if (value->type == KILN_INT && value->integer >= (i == direct->condition_count)) {
            *(i == direct->condition_count ? &args.limit : &args.offset) = (uint64_t)value->integer;
        } else {
            return false;
        }
    }
    if (sql->txn_state != SQL_TXN_FREE && sql_misses_are_watched()) /* only a cursor reports them */
        return false;
    if (sql_has_seen(sql, SQL_SEEN_TEMP) || sql_cursor_begin(&direct->vtab.base) != SQLITE_OK)
        return false;
    bool ready = !sql_direct_is_stale(direct) && (direct->query != NULL || query_compile(direct));
    if (ready)
        kiln_query_expect(direct->query, args.limit + args.offset);
    if (!ready || kiln_query_start(direct->query, sql->txn, &args) != KILN_OK) {
        sql_cursor_end(sql);
        return false;
    }
    direct->rows = (kiln_rows){0};
    direct->row_max = args.limit <= FIRST_BATCH_ROWS_MAX ? (uint32_t)args.limit : 0;
    if (direct->row_max == 0 && !direct->was_short)
        direct->row_max = PROBE_ROWS;
    direct->delivered = 0;
    return true;
}

/* Reads the whole query, and leaves one row.  As in SQLite, NaN is null. */
static kiln_status
rows_fold(struct sql_direct *direct)
{
    const uint32_t width = direct->options.column_count;
    kiln_datum *folded = direct->folded;
    kiln_rows rows = {0};
    kiln_status rc;

    SQL_REQUIRE(direct->vtab.sql, direct->delivered == 0 && (width > 1 || direct->minimum));
    for (uint32_t i = 0; i < width; i++)
        folded[i] =
            (kiln_datum){.type = direct->results[i].fold == KILN_SELECT_COUNT ? KILN_INT : 0};
    do {
        rc = kiln_query_next(direct->query, direct->vtab.sql->txn, direct->minimum, &rows);
        for (uint32_t row = 0; rc == KILN_OK && row < rows.count; row++) {
            for (uint32_t i = 0; i < width; i++) {
                const kiln_datum *value = rows.values++;
                const kiln_select fold = direct->results[i].fold;
                if (fold == KILN_SELECT_COUNT)
                    folded[i].integer++;
                else if (value->type != 0 && (value->type != KILN_DOUBLE || !isnan(value->real)) &&
                         (folded[i].type == 0 || sql_datum_compare(value, &folded[i]) ==
                                                     (fold == KILN_SELECT_MIN ? -1 : 1)))
                    folded[i] = *value;
            }
        }
    } while (rc == KILN_OK && !direct->minimum);
    direct->rows = (kiln_rows){.values = folded, .ids = rows.ids, .count = 1, .last = 1};
    return rc == KILN_NOTFOUND ? KILN_OK : rc;
}

kiln_status
sql_direct_next(struct sql_direct *direct)
{
    kiln_sql *sql = direct->vtab.sql;

    if (direct->rows.count > 1) {
        direct->rows.count--;
        direct->rows.ids++;
        direct->rows.values += direct->options.column_count;
        return KILN_OK;
    }
    kiln_status rc = direct->rows.last != 0 ? KILN_NOTFOUND : sql_read(sql);
    if (rc != KILN_OK)
        return rc;
    rc = direct->folded != NULL
             ? rows_fold(direct)
             : kiln_query_next(direct->query, sql->txn, direct->row_max, &direct->rows);
    if (direct->row_max == PROBE_ROWS)
        direct->row_max = 0;
    direct->rows.last |= rc == KILN_NOTFOUND;
    direct->delivered += direct->rows.count;
    return rc == KILN_NOTFOUND ? rc : sql_query_status(sql, rc);
}

/* A column without a type may have an object from before its declaration.  A query lacks its text. */
__attribute__((noinline)) static kiln_status
object_read(const struct sql_direct *direct, int number, struct sql_arena *arena,
            kiln_datum *value_out)
{
    const struct sql_table *table = direct->vtab.table;
    kiln_sql *sql = direct->vtab.sql;
    kiln_status rc;

    *value_out = (kiln_datum){0};
    SQL_TRY(sql_read(sql));
    rc = kiln_record_get_fields(sql->txn, table->container, *direct->rows.ids,
                                table->columns[number].path, 1, sql->record);
    if (rc == KILN_NOTFOUND)
        return KILN_OK; /* it was deleted while the statement was open */
    SQL_KILN(sql, rc);
    char *json;

    rc = sql_value_of_column(sql, &table->columns[number], sql->record, value_out, &json);
    if (rc == KILN_OK && json != NULL) {
        char *copy = sql_arena_take(arena, (size_t)value_out->size + 1);

        value_out->data = copy != NULL ? memcpy(copy, json, (size_t)value_out->size + 1) : NULL;
        rc = copy != NULL ? KILN_OK : sql_no_memory(sql);
    } else {
        *value_out = (kiln_datum){0}; /* it was replaced meanwhile */
    }
    sqlite3_free(json);
out:
    return rc;
}

/* The values are those that SQLite would return: a text is followed by a zero, and NaN is null. */
kiln_status
sql_direct_read(struct sql_direct *direct, struct sql_arena *arena, bool keeps_instants,
                kiln_datum *row_out)
{
    const kiln_datum *from = direct->rows.values, *end = from + direct->options.column_count;
    char time[SQL_TIME_BYTES];

    if (direct->times.block != NULL)
        sql_arena_reset(&direct->times);
    for (; from < end; from++) {
        struct sql_arena *home = arena;
        kiln_datum value = *from;
        if (value.type == KILN_DATETIME &&
            !(keeps_instants && direct->results[from - direct->rows.values].is_instant)) {
            value.size = (uint32_t)sql_time_format(value.integer, time);
            value.type = KILN_TEXT;
            value.data = time;
            home = arena != NULL ? arena : &direct->times;
        }
        if (value.type == KILN_TEXT || value.type == KILN_BYTES) {
            if (value.size > direct->value_bytes_max)
                return sql_fail(direct->vtab.sql, KILN_TOOBIG, "%s", sqlite3_errstr(SQLITE_TOOBIG));
            if (home != NULL) {
                char *copy = sql_arena_take(home, (size_t)value.size + 1);
                if (copy == NULL)
                    return sql_no_memory(direct->vtab.sql);
                value.data = memcpy(copy, value.data, value.size);
                copy[value.size] = '\0';
            }
            SQL_REQUIRE(direct->vtab.sql, ((const char *)value.data)[value.size] == '\0');
        } else if (value.type == KILN_BOOL) {
            value.type = KILN_INT;
        } else if (value.type == KILN_DOUBLE && isnan(value.real)) {
            value = (kiln_datum){0};
        } else if (value.type == KILN_GROUP) {
            const kiln_status rc =
                object_read(direct, direct->results[from - direct->rows.values].column,
                            arena != NULL ? arena : &direct->times, row_out++);

            if (rc != KILN_OK)
                return rc;
            continue;
        }
        *row_out++ = value;
    }
    return KILN_OK;
}

void
sql_direct_end(struct sql_direct *direct)
{
    kiln_sql *sql = direct->vtab.sql;

    SQL_ASSERT(sql->cursor_count > 0 && direct->query != NULL);
    /* Inside BEGIN, a short run is likely to be repeated on the same snapshot. */
    direct->was_short = direct->rows.last != 0 && direct->delivered < SHORT_RUN_ROWS;
    if (sql->txn_state != SQL_TXN_PINNED || !direct->was_short)
        kiln_query_stop(direct->query);
    sql_cursor_end(sql);
}
