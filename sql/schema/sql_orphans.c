/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_orphans.c -- PRAGMA foreign_key_check.
 *
 * A query for each foreign key lists the rows without a parent.  Compiling it costs more than
 * reading a small table, and a migration checks all tables.  So a *probe* first tries to show,
 * without SQLite, that a table has no such row.
 */
#include <stdlib.h>

#include "sql/sql_schema_internal.h"
#include "sql/sql_write_internal.h"

enum { PROBE_ROWS_MAX = 256 };

static int
datum_order(const void *left, const void *right)
{
    return sql_datum_compare(left, right);
}

/* An INTEGER PRIMARY KEY is usually its record's id. */
static bool
is_found_by_id(const struct sql_table *parent, const struct sql_column *column,
               const kiln_datum *value)
{
    kiln_sql *sql = parent->sql;
    kiln_item item;

    return column - parent->columns == parent->key_column && value->type == KILN_INT &&
           value->integer > 0 &&
           kiln_record_get_fields(sql->txn, parent->container, (uint64_t)value->integer,
                                  column->path, 1, sql->record) == KILN_OK &&
           kiln_record_find(sql->record, column->path[0], 0, &item) == KILN_OK &&
           item.type == KILN_INT && item.integer == value->integer;
}

/* Does the parent's unique column have each of these values, of which none is null? */
static bool
values_exist(const struct sql_table *parent, const struct sql_column *column, kiln_datum *values,
             uint32_t count)
{
    const kiln_term term = {.op = KILN_OP_IN, .path = {.fields = column->path, .count = 1}};
    const kiln_column counted = {.select = KILN_SELECT_COUNT};
    kiln_query_options options = sql_query_options(parent->sql, parent->container);
    kiln_datum list = {.type = KILN_DATUM_LIST, .list = values};
    const kiln_query_args args = {.size = sizeof(args), .values = &list, .value_count = 1};
    kiln_txn *txn = parent->sql->txn;
    kiln_query *query = NULL;
    kiln_rows rows;

    qsort(values, count, sizeof(*values), datum_order);
    for (uint32_t i = 0; i < count; i++)
        if (list.size == 0 || sql_datum_compare(&values[list.size - 1], &values[i]) != 0)
            values[list.size++] = values[i];
    options.where = &term;
    options.columns = &counted;
    options.where_count = options.column_count = 1;
    bool exist = kiln_query_new(txn, &options, &query) == KILN_OK &&
                 kiln_query_start(query, txn, &args) == KILN_OK &&
                 kiln_query_next(query, txn, 1, &rows) == KILN_OK &&
                 rows.values[0].integer == list.size;
    kiln_query_free(query);
    return exist;
}

/* Does each of the child's `count` rows have a null, or exactly the value of some parent? */
static bool
rows_probe(const struct sql_table *child, const struct sql_column *from, uint32_t count,
           const struct sql_table *parent, const struct sql_column *to)
{
    kiln_sql *sql = child->sql;
    kiln_record_cursor *cursor = NULL;
    struct sql_rows sought = {0};
    int64_t found = 0; /* the last key that was found by id */
    bool holds = kiln_record_cursor_open(sql->txn, child->container, 0, &cursor) == KILN_OK;

    for (uint32_t i = 0; holds && i < count; i++) {
        kiln_item item;
        uint64_t id;
        holds = kiln_record_cursor_next(cursor, &id, NULL) == KILN_OK &&
                kiln_record_get_fields(sql->txn, child->container, id, from->path, 1, sql->part) ==
                    KILN_OK;
        if (!holds || kiln_record_find(sql->part, from->path[0], 0, &item) != KILN_OK)
            continue;
        kiln_datum value = sql_datum_of_item(&item);
        if (value.type == KILN_INT &&
            ((found != 0 && value.integer == found) || is_found_by_id(parent, to, &value)))
            found = value.integer;
        else
            holds =
                (value.type == KILN_INT || value.type == KILN_TEXT || value.type == KILN_BYTES) &&
                (sought.count == 0 || sought.values[0].type == value.type) &&
                sql_rows_add(sql, &sought, &value, 1) == KILN_OK;
    }
    kiln_record_cursor_close(cursor);
    holds = holds && (sought.count == 0 || values_exist(parent, to, sought.values, sought.count));
    sql_rows_free(&sought);
    return holds;
}

/* False if the key may be mismatched, or may have a row without a parent. */
static bool
key_probe(const struct sql_table *child, const struct sql_foreign_key *key, uint64_t count)
{
    struct sql_table *parent = sql_table_find(child->sql, key->parent);

    if (parent == NULL || key->count != 1 || sql_table_load(parent) != KILN_OK)
        return parent == NULL && count == 0;
    int number = sql_parent_column(parent, key->parts[0].to, 0);
    if (number < 0 || parent->declaration == NULL)
        return false;
    const struct sql_column *from = &child->columns[key->parts[0].from];
    const struct sql_column *to = &parent->columns[number];
    if (!to->unique || to->transform != 0 || to->indexed[0] != 0 || sql_column_is_json(to))
        return false;
    return count == 0 || (from->type == to->type && !sql_column_is_json(from) &&
                          rows_probe(child, from, (uint32_t)count, parent, to));
}

static kiln_status
orphans_ask(struct sql_table *table, uint64_t count, struct sql_rows *rows)
{
    kiln_status rc = sql_parents_load(table);

    for (uint32_t i = rc == KILN_OK ? table->rules->parent_count : 0; i-- > 0 && rc == KILN_OK;) {
        const struct sql_reference *reference = &table->rules->parents[i];
        sqlite3_stmt *query = NULL;
        if (reference->parent != NULL)
            SQL_TRY(sql_reference_check(reference));
        if (count == 0)
            continue;
        SQL_TRY(sql_orphans_query(reference, &query));
        rc = sql_rows_collect(table->sql, rows, query);
        sqlite3_finalize(query);
    }
out:
    return rc;
}

kiln_status
sql_orphans_list(struct sql_table *table, struct sql_rows *rows)
{
    kiln_sql *sql = table->sql;
    const char *text;
    uint64_t count;
    kiln_status rc = sql_declaration_peek(table, &text);

    if (rc != KILN_OK || table->stored.parents == 0)
        return rc;
    SQL_TRY(sql_table_load(table));
    if (table->declaration == NULL)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "table %s: %s", table->name, table->refusal));
    SQL_TRY(sql_remote_fetch_all(table));
    SQL_TRY(sql_read_note(sql, table->container)); /* a parent cannot have expiry */
    SQL_KILN(sql, kiln_container_count(sql->txn, table->container, &count));
    bool holds = table->definition != NULL && sql->remote == NULL && count <= PROBE_ROWS_MAX;
    for (const struct sql_foreign_key *key = holds ? table->definition->foreign_keys : NULL;
         key != NULL && holds; key = key->next)
        holds = key_probe(table, key, count);
    if (!holds)
        rc = orphans_ask(table, count, rows);
out:
    return rc;
}
