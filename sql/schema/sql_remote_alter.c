/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_remote_alter.c -- ALTER TABLE in a session whose records are in partitions.
 *
 * The session has few of the records, so it changes only its dictionary, from which the client
 * derives the schema change.  The rest of the transaction can still fetch records:
 *   - the value that a new column has in the existing rows becomes a default of the container;
 *   - a dropped column's field is only renamed (SQL_DROPPED_FIELD).
 */
#include "sql/schema/sql_remote_alter.h"

#include "sql/sql_write_internal.h"

/* ---- renaming and dropping ------------------------------------------------------------------- */

static bool
is_local(const struct sql_table *table, kiln_field field)
{
    kiln_field_info info = {.size = sizeof(info)};

    return kiln_field_describe(table->sql->txn, field, &info) == KILN_OK && info.container != 0;
}

/* The members of a document may use the field of any column. */
static bool
has_documents(const struct sql_table *table, const struct sql_column *except)
{
    for (const struct sql_column *at = table->columns; at < table->columns + table->column_count;
         at++)
        if (at != except && !at->hidden && at->type == KILN_GROUP)
            return true;
    return false;
}

kiln_status
sql_remote_column_change(const struct sql_table *table, const struct sql_column *column,
                         const char *name)
{
    static const char remedy[] = "create a new table, and copy the rows";
    const kiln_field field = column->path[0];
    char dropped[sizeof(SQL_DROPPED_FIELD) + 12];
    struct sql_placement placement;
    kiln_sql *sql = table->sql;
    kiln_status rc;

    if (table->declaration == NULL || !is_local(table, field))
        return sql_remote_refuse(sql, "renaming or dropping a column that SQL has not defined",
                                 remedy);
    if (has_documents(table, name == NULL ? column : NULL))
        return sql_remote_refuse(sql, "renaming or dropping a column next to a DOCUMENT column",
                                 remedy);
    if (name != NULL && strncmp(name, SQL_DROPPED_FIELD, strlen(SQL_DROPPED_FIELD)) == 0)
        return sql_fail(sql, KILN_INVALID, "the column name %s is reserved", name);
    SQL_TRY(sql_table_placement(sql, table->container, &placement));
    if (name == NULL && placement.key == field)
        return sql_remote_refuse(sql, "dropping the partition key", remedy);
    sqlite3_snprintf(sizeof(dropped), dropped, SQL_DROPPED_FIELD "%u", field);
    rc = sql_kiln(sql, kiln_field_rename(sql->txn, field, name != NULL ? name : dropped));
out:
    return rc;
}

/* ---- adding ---------------------------------------------------------------------------------- */

static bool
names_another_column(const struct sql_table *table, const struct sql_check *check, int added)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if ((int)i != added && sql_value_may_name(check->expression, table->columns[i].name))
            return true;
    return sql_value_may_name(check->expression, "rowid") ||
           sql_value_may_name(check->expression, "oid") ||
           sql_value_may_name(check->expression, "_rowid_");
}

static bool
may_be_random(const char *expression)
{
    struct sql_tree *tree;

    (void)sql_tree_parse_value(sql_span_of(expression), &tree);
    const bool may = sql_tree_hazards(tree, SQL_HAZARD_RANDOM) != 0;

    sql_tree_release(tree);
    return may;
}

/* Why one value and one check cannot stand for all rows; NULL if they can. */
static const char *
obstacle_find(const struct sql_table *before, const struct sql_table *table, int added)
{
    const struct sql_column *column = &table->columns[added];
    uint32_t checks = sql_check_count(before);

    if (column->default_text != NULL && !is_local(table, column->path[0]))
        return "adding a default to a table that SQL has not defined";
    if (column->default_text != NULL && may_be_random(column->default_text))
        return "adding a column with a random default";
    for (const struct sql_check *check = sql_first_check(table); check != NULL;
         check = check->next) {
        if (!sql_value_may_name(check->expression, column->name))
            continue;
        if (names_another_column(table, check, added))
            return "adding a column with a CHECK on other columns";
        checks++;
    }
    return checks != sql_check_count(table) ? "adding a column with a CHECK that does not name it"
                                            : NULL;
}

static uint32_t
references_count(const struct sql_table *table)
{
    return table->definition != NULL ? table->definition->foreign_key_count : 0;
}

/* Give row->record the new column alone, and check it as ALTER TABLE checks each row. */
static kiln_status
value_compute(struct sql_row *row, const struct sql_column *column)
{
    kiln_item item;
    kiln_status rc;

    kiln_record_clear(row->record);
    if (column->default_text != NULL)
        SQL_TRY(sql_default_set(row, column));
    if (column->not_null && kiln_record_find(row->record, column->path[0], 0, &item) != KILN_OK)
        return sql_violation(row->sql, SQLITE_CONSTRAINT_NOTNULL, 0,
                             "NOT NULL constraint failed: %s.%s", row->table->name, column->name);
    rc = sql_row_column_check(row, column);
out:
    return rc;
}

/* The records that the transaction has fetched get the value now, and the others when it does. */
static kiln_status
value_store(const struct sql_row *row, const char **obstacle_out)
{
    const kiln_edit append = {.kind = KILN_EDIT_APPEND, .record = row->record};
    const kiln_container container = row->table->container;
    kiln_record_cursor *cursor = NULL;
    kiln_sql *sql = row->sql;
    kiln_record *record;
    uint64_t id;
    kiln_status rc;

    SQL_TRY(sql_record_take(sql, &record));
    SQL_KILN(sql, kiln_container_defaults(sql->txn, container, record));
    SQL_KILN(sql, kiln_record_edit(record, &append, 1));
    if ((rc = kiln_container_set_defaults(sql->txn, container, record)) == KILN_TOOBIG) {
        *obstacle_out = "adding defaults of more than 2,048 bytes in one transaction";
        return KILN_OK;
    }
    SQL_KILN(sql, rc);
    SQL_KILN(sql, kiln_record_cursor_open(sql->txn, container, 0, &cursor));
    while ((rc = kiln_record_cursor_next(cursor, &id, record)) == KILN_OK) {
        SQL_KILN(sql, kiln_record_edit(record, &append, 1));
        const bool was_exempt = kiln_txn_exempt(sql->txn, true);
        rc = kiln_record_update(sql->txn, container, id, record);
        (void)kiln_txn_exempt(sql->txn, was_exempt);
        SQL_KILN(sql, rc);
    }
    rc = rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
out:
    kiln_record_cursor_close(cursor);
    return rc;
}

static kiln_status
column_fill(const struct sql_table *before, struct sql_table *table, int added,
            const char **obstacle_out)
{
    struct sql_row row = {.sql = table->sql, .table = table, .verb = SQL_UPDATE, .id = 1};
    struct sql_items *list = &table->sql->found;
    kiln_status rc = sql_rules_load(table);

    if (rc != KILN_OK || (*obstacle_out = obstacle_find(before, table, added)) != NULL)
        return rc;
    row.rules = table->rules;
    SQL_TRY(sql_row_enter(&row));
    SQL_TRY(sql_record_take(row.sql, &row.record));
    SQL_TRY(value_compute(&row, &table->columns[added]));
    SQL_TRY(sql_items_get(row.sql, row.record, list));
    for (size_t i = 0; i < list->count; i++)
        if (list->items[i].depth > 0)
            *obstacle_out = "adding a column whose default is a document with members";
    if (list->count > 0 && row.references && references_count(table) > references_count(before))
        *obstacle_out = "adding a column with both a default and a foreign key";
    if (list->count > 0 && *obstacle_out == NULL)
        rc = value_store(&row, obstacle_out);
out:
    return sql_row_leave(&row, rc);
}

/* What fails for every row, or cannot be done for them, is still right for a table without any. */
kiln_status
sql_remote_rows_conform(const struct sql_table *table, const struct sql_table *after, int added)
{
    const char *obstacle = added < 0 ? "adding a constraint" : NULL;
    kiln_sql *sql = table->sql;
    kiln_status rc = KILN_OK;

    SQL_REQUIRE(sql, added < (int)after->column_count);
    if (added >= 0) {
        sql->stamp_known = false;
        SQL_TRY(sql_sync(sql, NULL));
        rc = column_fill(table, sql_table_of_container(sql, table->container), added, &obstacle);
    }
    if (rc == KILN_OK ? obstacle == NULL : rc != KILN_CONSTRAINT && rc != KILN_INVALID)
        return rc;
    kiln_status emptiness = sql->remote->rewrite(sql->remote->context, table->container);

    if (emptiness != KILN_EXISTS) {
        sql->status = KILN_OK;
        rc = sql_kiln(sql, emptiness);
    } else if (rc == KILN_OK) {
        rc = sql_remote_refuse(sql, obstacle,
                               "the table has rows, so add the column without it, and UPDATE them");
    }
out:
    return rc;
}
