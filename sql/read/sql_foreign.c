/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_foreign.c -- see sql/read/sql_foreign.h. */
#include "sql/read/sql_foreign.h"

#include "sql/sql_schema_internal.h"

enum { SMALL_TABLE_ROWS = 10000 };

static bool
needs_search(const struct sql_table *table, int column)
{
    const kiln_type type = sql_type_of(table, column);

    if (type < SQL_NUMERIC || type == SQL_INFERRED)
        return false;
    if (table->columns[column].expression != NULL || table->columns[column].path_count != 1)
        return false;
    const struct sql_object *mark = sql_object_find(table->sql, SQL_TABLE, table->name);

    return mark == NULL || !mark->is_strict;
}

static bool
plan_scans(const struct sql_table *table, const sqlite3_index_info *info)
{
    for (int i = 0; i < info->nConstraint; i++) {
        const int column = info->aConstraint[i].iColumn, op = info->aConstraint[i].op;

        if (op == SQLITE_INDEX_CONSTRAINT_LIMIT || op == SQLITE_INDEX_CONSTRAINT_OFFSET)
            continue;
        if (column < 0 || column == table->key_column)
            return false;
        if (column < (int)table->column_count && table->columns[column].in_index)
            return false;
    }
    return true;
}

/* False is the least foreign value.  KILN_NOTFOUND: the column has none. */
static kiln_status
foreign_find(const struct sql_table *table, int column, kiln_txn *txn)
{
    const kiln_term term = {.op = KILN_OP_GE, .path = sql_path_of(table, column)};
    const kiln_datum least = {.type = KILN_BOOL};
    const kiln_query_args args = {
        .size = sizeof(args), .values = &least, .value_count = 1, .limit = 1};
    kiln_query_options options = sql_query_options(table->sql, table->container);
    kiln_query *query = NULL;
    kiln_rows rows;
    kiln_status rc;

    options.where = &term;
    options.where_count = 1;
    SQL_TRY(kiln_query_new(txn, &options, &query));
    SQL_TRY(kiln_query_start(query, txn, &args));
    rc = kiln_query_next(query, txn, 1, &rows);
out:
    kiln_query_free(query);
    return rc;
}

bool
sql_foreign_may_exist(struct sql_table *table, int column, const sqlite3_index_info *info)
{
    kiln_sql *reader = table->sql->remote != NULL ? sql_base_of(table->sql) : table->sql;
    uint64_t count;

    if (reader == NULL || reader->db == NULL) /* a client has no records */
        return false;
    if (!needs_search(table, column))
        return false;
    struct sql_column *own = &table->columns[column];

    if (own->knows_foreign)
        return own->has_foreign;
    if (sql_read(reader) != KILN_OK ||
        kiln_container_count(reader->txn, table->container, &count) != KILN_OK)
        return true;
    const bool is_cheap = own->leads_index || count <= SMALL_TABLE_ROWS;

    if (!is_cheap && (info == NULL || !plan_scans(table, info)))
        return true;
    const kiln_status rc = foreign_find(table, column, reader->txn);

    own->knows_foreign = rc == KILN_OK || rc == KILN_NOTFOUND;
    own->has_foreign = rc != KILN_NOTFOUND;
    return own->has_foreign;
}

kiln_status
sql_foreign_survey(const struct sql_table *table, bool *may_mark_out)
{
    *may_mark_out = false;
    for (int column = 0; column < (int)table->column_count; column++) {
        if (!needs_search(table, column))
            continue;
        const kiln_status rc = foreign_find(table, column, table->sql->txn);

        *may_mark_out = rc == KILN_NOTFOUND;
        if (rc != KILN_NOTFOUND)
            return sql_kiln(table->sql, rc);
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
