/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_source.c -- a row whose values are a program's record, its *source*.
 *
 * The row takes the steps of sql_write.c, as that of a statement does.  An insert names the columns
 * that the source has, also with an explicit null.  An update names those that it changes.
 */
#include <math.h>

#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_write_internal.h"

/* Is it one top-level field, and not another name or a path? */
static bool
has_field(const struct sql_column *column)
{
    return column->path_count == 1 && !column->alias && column->json_of == 0;
}

static kiln_status
column_differs(const struct sql_row *row, int number, const kiln_record *record, bool *differs_out)
{
    struct sql_arena arena = {0};
    kiln_datum old, now;
    kiln_status rc;

    SQL_TRY(sql_record_value(row->table, row->old, number, &arena, &old));
    SQL_TRY(sql_record_value(row->table, record, number, &arena, &now));
    *differs_out = old.type != now.type || sql_datum_compare(&old, &now) != 0;
out:
    sql_arena_free(&arena);
    return rc;
}

kiln_status
sql_source_names(const struct sql_row *row, bool *given_out)
{
    const struct sql_table *table = row->table;
    const struct sql_items *items = &row->sql->found;
    kiln_status rc =
        row->old == NULL ? sql_items_get(row->sql, row->source, &row->sql->found) : KILN_OK;

    for (uint32_t i = 0; i < table->column_count && rc == KILN_OK; i++) {
        const struct sql_column *column = &table->columns[i];
        kiln_item item;

        if (!has_field(column) || column->hidden)
            continue;
        if (row->old != NULL)
            SQL_TRY(column_differs(row, (int)i, row->source, &given_out[i]));
        for (size_t at = 0; row->old == NULL && at < items->count; at++)
            given_out[i] |=
                items->items[at].field == column->path[0] && items->items[at].depth == 0;
        if (column->expression == NULL || !given_out[i])
            continue;
        given_out[i] = false;
        if (kiln_record_find(row->source, column->path[0], 0, &item) == KILN_OK)
            rc = sql_fail(row->sql, KILN_CONSTRAINT,
                          "cannot write the generated column %s.%s; leave it out of the record",
                          table->name, column->name);
    }
out:
    return rc;
}

/* ---- building the record --------------------------------------------------------------------- */

/* Give row->record the values that `from` has in a field.  With NULL, it gets none. */
static kiln_status
field_take(struct sql_row *row, kiln_field field, const kiln_record *from)
{
    kiln_status rc = kiln_record_remove(row->record, &(kiln_step){field, KILN_EVERY}, 1);

    for (uint32_t nth = 0; from != NULL && rc == KILN_OK; nth++)
        rc = kiln_record_copy_field(row->record, from, &(kiln_step){field, nth}, 1);
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(row->sql, rc);
}

/* Store a value as a statement would that has it as a parameter. */
static kiln_status
parameter_store(struct sql_row *row, const struct sql_column *column, kiln_datum value)
{
    kiln_sql *sql = row->sql;
    sqlite3_stmt *query = NULL;
    kiln_status rc;

    SQL_TRY(sql_prepare(sql, "SELECT ?", &query));
    SQL_TRY(sql_sqlite(sql, sql->sqlite, sql_bind(query, 1, &value, SQLITE_TRANSIENT)));
    SQL_TRY(sql_sqlite(sql, sql->sqlite, sqlite3_step(query)));
    rc = sql_column_set(row, column, sqlite3_column_value(query, 0));
out:
    sqlite3_finalize(query);
    return rc;
}

static kiln_status
affinity_apply(struct sql_row *row, const struct sql_column *column, const kiln_item *item)
{
    const kiln_datum value = sql_datum_of_item(item);
    kiln_item stored = {0};

    if (item->type != KILN_TEXT && item->type != KILN_INT && item->type != KILN_DOUBLE)
        return KILN_OK;
    if (sql_item_of_datum(column, &value, &stored) && stored.type == item->type)
        return KILN_OK;
    return parameter_store(row, column, value);
}

/* In a column that takes any value of SQL, a search would miss the types that SQL lacks. */
static kiln_status
foreign_apply(struct sql_row *row, const struct sql_column *column, const kiln_item *item)
{
    char time[SQL_TIME_BYTES];
    kiln_datum shown = {KILN_INT, .integer = item->integer};

    if (item->type == KILN_GROUP)
        return sql_fail(row->sql, KILN_CONSTRAINT,
                        "column %.64s.%.64s cannot hold an object; store it as JSON text, or "
                        "declare the column as a DOCUMENT",
                        row->table->name, column->name);
    if (item->type == KILN_DATETIME)
        shown =
            (kiln_datum){KILN_TEXT, (uint32_t)sql_time_format(item->integer, time), .data = time};
    return parameter_store(row, column, shown);
}

static bool
is_foreign(const struct sql_table *table, int number, const kiln_item *item)
{
    const kiln_type type = sql_type_of(table, number);

    if (type < SQL_NUMERIC || type == SQL_INFERRED || table->columns[number].may_repeat)
        return false;
    return item->type == KILN_BOOL || item->type == KILN_DATETIME || item->type == KILN_GROUP;
}

static kiln_status
given_apply(struct sql_row *row, const struct sql_column *column)
{
    kiln_item item;

    if (kiln_record_find(row->record, column->path[0], 0, &item) != KILN_OK)
        return KILN_OK;
    if (item.type == KILN_DOUBLE && isnan(item.real)) /* SQL reads it as NULL */
        return column->not_null ? field_take(row, column->path[0], NULL) : KILN_OK;
    if (is_foreign(row->table, (int)(column - row->table->columns), &item))
        return foreign_apply(row, column, &item);
    return column->affinity != SQL_AFFINITY_NONE ? affinity_apply(row, column, &item) : KILN_OK;
}

/* A column that an update does not name has the value of the current row. */
static kiln_status
kept_apply(struct sql_row *row, int number, const kiln_record *current)
{
    const struct sql_column *column = &row->table->columns[number];
    bool differs = column->expression != NULL;
    kiln_status rc = KILN_OK;

    if (!differs && row->rules->triggers != NULL)
        SQL_TRY(column_differs(row, number, current, &differs));
    if (differs)
        rc = field_take(row, column->path[0], current);
out:
    return rc;
}

static kiln_status
key_apply(struct sql_row *row)
{
    const kiln_field field = row->table->columns[row->table->key_column].path[0];
    kiln_item key;
    kiln_status rc = KILN_OK;

    if (row->old != NULL && kiln_record_find(row->old, field, 0, &key) == KILN_OK)
        row->old_key = key.integer;
    if (kiln_record_find(row->record, field, 0, &key) == KILN_OK) {
        row->key = key.integer;
    } else if (row->old == NULL) {
        SQL_TRY(field_take(row, field, NULL)); /* it may have a null */
        row->lacks_key = true;
        if (!sql_triggers_exist(row, SQL_BEFORE))
            rc = sql_key_choose(row);
    } else if (row->given[row->table->key_column]) {
        rc = sql_fail(row->sql, KILN_CONSTRAINT, "a row of table %s needs its INTEGER PRIMARY KEY",
                      row->table->name);
    }
out:
    return rc;
}

kiln_status
sql_source_build(struct sql_row *row)
{
    const struct sql_table *table = row->table;
    kiln_record *current = NULL;
    kiln_status rc = KILN_OK;

    if (row->old != NULL) {
        SQL_TRY(sql_record_take(row->sql, &current));
        SQL_KILN(row->sql, kiln_record_copy(current, row->record));
    }
    SQL_KILN(row->sql, kiln_record_copy(row->record, row->source));
    row->has_null = true;
    row->checks_unique = table->inferred || row->old == NULL;
    for (int i = 0; i < (int)table->column_count; i++) {
        const struct sql_column *column = &table->columns[i];

        if (!has_field(column))
            continue;
        row->checks_unique |= row->given[i] && column->in_unique;
        if (row->given[i])
            SQL_TRY(given_apply(row, column));
        else if (current != NULL)
            SQL_TRY(kept_apply(row, i, current));
        else if (column->default_text != NULL && i != table->key_column)
            SQL_TRY(sql_default_set(row, column));
    }
    if (table->key_column >= 0)
        rc = key_apply(row);
out:
    return rc;
}

/* ---- what a record's write cannot do --------------------------------------------------------- */

static kiln_status
partition_refuse(const struct sql_row *row, const char *rule)
{
    static const char *const verbs[] = {
        [SQL_INSERT] = "INSERT", [SQL_UPDATE] = "UPDATE", [SQL_DELETE] = "DELETE"};

    return sql_fail(row->sql, KILN_CONSTRAINT,
                    "table %.64s has %s, which one partition cannot apply; write the row with "
                    "SQL's %s",
                    row->table->name, rule, verbs[row->verb]);
}

static bool
names_any(const struct sql_row *row, const int *columns, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (columns[i] < 0 || row->given[columns[i]])
            return true;
    return false;
}

/* A foreign key with a null needs no parent. */
static bool
may_need_parent(const struct sql_row *row, const struct sql_reference *reference)
{
    for (uint32_t i = 0; i < reference->count; i++) {
        const struct sql_column *column = &row->table->columns[reference->from[i]];
        const bool has_default = column->default_text != NULL && !row->given[reference->from[i]];
        kiln_item item;

        if (!has_default && kiln_record_find(row->source, column->path[0], 0, &item) != KILN_OK)
            return false;
    }
    return row->verb == SQL_INSERT || names_any(row, reference->from, reference->count);
}

/* Their fields may be undefined, and only a client can define them in all partitions. */
static bool
default_has_members(const struct sql_column *column)
{
    return column->type == KILN_GROUP && column->default_text != NULL &&
           strchr(column->default_text, ':') != NULL;
}

kiln_status
sql_source_partition_check(struct sql_row *row)
{
    const struct sql_rules *rules = row->rules;
    kiln_status rc;

    if (sql_triggers_exist(row, SQL_BEFORE) || sql_triggers_exist(row, SQL_AFTER))
        return partition_refuse(row, "a trigger");
    for (uint32_t i = 0; i < row->table->column_count && row->verb == SQL_INSERT; i++)
        if (!row->given[i] && default_has_members(&row->table->columns[i]))
            return partition_refuse(row, "a DEFAULT with members");
    row->mode = SQLITE_ABORT; /* whatever ON CONFLICT says */
    SQL_TRY(sql_parents_load(row->table));
    for (uint32_t i = 0; i < rules->parent_count && row->verb != SQL_DELETE; i++)
        if (may_need_parent(row, &rules->parents[i]))
            return partition_refuse(row, "a foreign key");
    if (row->verb == SQL_INSERT)
        goto out;
    SQL_TRY(sql_children_load(row->table));
    for (uint32_t i = 0; i < rules->child_count; i++)
        if (row->verb == SQL_DELETE ||
            names_any(row, rules->children[i]->to, rules->children[i]->count))
            return partition_refuse(row, "a foreign key that refers to it");
out:
    return rc;
}

kiln_status
sql_source_end(struct sql_row *row, kiln_status rc)
{
    if (rc == KILN_OK && row->skipped)
        rc = sql_fail(row->sql, KILN_CONSTRAINT,
                      "a trigger or an ON CONFLICT IGNORE of table %.64s skips this row, which a "
                      "write of a record cannot report; write the row with SQL",
                      row->table->name);
    row->sql->action = 0; /* FAIL would keep the changes so far */
    return rc;
}
