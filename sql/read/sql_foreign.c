/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_foreign.c -- see sql/read/sql_foreign.h. */
#include "sql/read/sql_foreign.h"

#include <stdlib.h>

#include "sql/sql_schema_internal.h"

enum { INTEGER_BYTES = 24 };

static bool
takes_any_value(const struct sql_table *table, int column)
{
    const kiln_type type = sql_type_of(table, column);

    if (type < SQL_NUMERIC || type == SQL_INFERRED)
        return false;
    return table->columns[column].expression == NULL && table->columns[column].path_count == 1;
}

static bool
is_partitioned(const kiln_sql *sql)
{
    return sql->partition != NULL || (sql->remote != NULL && sql_base_of(sql) == NULL);
}

static bool
is_marked(const struct sql_table *table)
{
    const struct sql_object *mark = sql_object_find(table->sql, SQL_TABLE, table->name);

    return mark != NULL && mark->is_strict && !is_partitioned(table->sql);
}

void
sql_foreign_show(const struct sql_table *table, int column, kiln_query *query)
{
    if (takes_any_value(table, column))
        kiln_query_show(query, table->columns[column].path[0]);
}

bool
sql_foreign_may_equal(const struct sql_table *table, int column, const kiln_datum *value)
{
    if (!takes_any_value(table, column))
        return false;
    return (value == NULL || kiln_datum_may_be_twin(value)) && !is_marked(table);
}

bool
sql_foreign_may_spell(const struct sql_table *table, int column, const kiln_datum *text,
                      kiln_datum *number_out)
{
    char given[INTEGER_BYTES] = "", spelled[INTEGER_BYTES];

    if (sql_type_of(table, column) != SQL_TEXTUAL || text->type != KILN_TEXT)
        return false;
    if (text->size >= INTEGER_BYTES || !sql_may_be_number(text))
        return false;
    const int64_t number = strtoll(memcpy(given, text->data, text->size), NULL, 10);

    if (number_out != NULL)
        *number_out = (kiln_datum){.type = KILN_INT, .integer = number};
    sqlite3_snprintf(sizeof(spelled), spelled, "%lld", (long long)number);
    return strcmp(given, spelled) == 0 && sql_foreign_may_equal(table, column, NULL);
}

kiln_status
sql_foreign_numbers_add(const struct sql_binding *binding, const struct sql_table *table,
                        int column, uint8_t *op_inout, kiln_datum *operand_inout)
{
    const bool is_list = *op_inout == KILN_OP_IN;
    const uint32_t count = is_list ? operand_inout->size : 1;
    const kiln_datum *given = is_list ? operand_inout->list : operand_inout;
    uint32_t size = count;

    for (uint32_t i = 0; i < count; i++)
        size += sql_foreign_may_spell(table, column, &given[i], NULL);
    if (size == count)
        return KILN_OK;
    kiln_datum *list = sql_arena_take(binding->arena, (size + 1) * sizeof(*list));

    if (list == NULL)
        return sql_no_memory(binding->sql);
    memcpy(list, given, count * sizeof(*list));
    for (uint32_t i = 0, added = count; i < count; i++)
        added += sql_foreign_may_spell(table, column, &list[i], &list[added]);
    *op_inout = size <= binding->list_max ? KILN_OP_IN : SQL_ALWAYS;
    *operand_inout = (kiln_datum){.type = KILN_DATUM_LIST, .size = size, .list = list};
    return KILN_OK;
}

bool
sql_foreign_may_mark(const kiln_sql *sql)
{
    return !is_partitioned(sql) && !kiln_txn_has_older_replica(sql->txn);
}

/* Finds a foreign value, or with TEXT affinity also a number.  KILN_NOTFOUND: there is none. */
static kiln_status
foreign_find(const struct sql_table *table, int column)
{
    const kiln_term terms[] = {
        {.op = KILN_OP_GE, .path = sql_path_of(table, column)},
        {.op = KILN_OP_LT, .path = sql_path_of(table, column), .parameter = 1},
        {.op = KILN_OP_OR, .operands = 2}};
    const kiln_datum least[] = {{.type = KILN_BOOL}, {.type = KILN_TEXT, .data = ""}};
    const kiln_query_args args = {
        .size = sizeof(args), .values = least, .value_count = 2, .limit = 1};
    kiln_query_options options = sql_query_options(table->sql, table->container);
    kiln_txn *txn = table->sql->txn;
    kiln_query *query = NULL;
    kiln_rows rows;
    kiln_status rc;

    options.where = terms;
    options.where_count = sql_type_of(table, column) == SQL_TEXTUAL ? 3 : 1;
    SQL_TRY(kiln_query_new(txn, &options, &query));
    SQL_TRY(kiln_query_start(query, txn, &args));
    rc = kiln_query_next(query, txn, 1, &rows);
out:
    kiln_query_free(query);
    return rc;
}

kiln_status
sql_foreign_survey(const struct sql_table *table, bool *may_mark_out)
{
    *may_mark_out = false;
    /* A table without an entry never reuses an id, and a mark would end that. */
    if (!table->exact_rowid || !sql_foreign_may_mark(table->sql))
        return KILN_OK;
    for (int column = 0; column < (int)table->column_count; column++) {
        if (!sql_foreign_may_equal(table, column, NULL))
            continue;
        const kiln_status rc = foreign_find(table, column);

        *may_mark_out = rc == KILN_NOTFOUND;
        if (rc != KILN_NOTFOUND)
            return sql_query_status(table->sql, rc);
    }
    return KILN_OK;
}

kiln_status
sql_foreign_mark(const struct sql_table *table)
{
    const struct sql_object *mark = sql_object_find(table->sql, SQL_TABLE, table->name);

    return sql_object_put(table->sql, (struct sql_object){.type = SQL_TABLE,
                                                          .order = mark != NULL ? mark->order : 0,
                                                          .name = table->name,
                                                          .table = table->name,
                                                          .text = "",
                                                          .is_strict = true});
}
