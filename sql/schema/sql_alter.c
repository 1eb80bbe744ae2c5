/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_alter.c -- ALTER TABLE.
 *
 * The statement runs on a shadow, and the table is compared with the result.  A column that is a
 * local field is renamed or dropped in the dictionary alone.  Other containers may use a shared
 * field, and groups may contain any field, so in those cases the records are rewritten instead.
 */
#include "kiln_expiry.h"
#include "sql/rewrite/sql_quotes.h"
#include "sql/rewrite/sql_rewrite.h"
#include "sql/schema/sql_ddl.h"
#include "sql/schema/sql_indexes.h"
#include "sql/schema/sql_remote_alter.h"
#include "sql/sql_schema_internal.h"
#include "sql/sql_write_internal.h"

enum { POLL_RECORDS = 1024 };

/* Moves the top-level occurrences of one field to another; `to` 0 removes them. */
struct move {
    struct sql_table *table;
    kiln_field from, to;
    kiln_status status;       /* of a callback */
    kiln_index_info *indexes; /* that use `from` */
    uint32_t index_count, index_capacity;
};

/* Rebuilds sql->record in sql->row.  KILN_NOTFOUND, without a message, if it lacks the field. */
static kiln_status
record_move(const struct move *move)
{
    kiln_sql *sql = move->table->sql;
    struct sql_items *list = &sql->found;
    bool inside = false;
    size_t kept = 0;
    bool found = false, changed;
    kiln_status rc;

    SQL_TRY(sql_items_get(sql, sql->record, list));
    SQL_TRY(sql_items_bind(sql, list, (kiln_path){.fields = &move->from, .count = 1}, &changed));
    for (size_t i = 0; i < list->count; i++) {
        kiln_item item = list->items[i];
        inside = item.depth == 0 ? item.field == move->from : inside;
        found |= inside;
        if (inside && item.depth == 0)
            item.field = move->to;
        if (!inside || move->to != 0)
            list->items[kept++] = item;
    }
    if (!found)
        return KILN_NOTFOUND;
    kiln_record_clear(sql->row);
    rc = sql_kiln(sql, kiln_record_append(sql->row, list->items, kept));
out:
    return rc;
}

static kiln_status
records_move(const struct move *move)
{
    kiln_container container = move->table->container;
    kiln_sql *sql = move->table->sql;
    kiln_record_cursor *cursor = NULL;
    kiln_column_info columns[] = {{move->from, .flags = KILN_COLUMN_TOP},
                                  {move->to, .flags = KILN_COLUMN_TOP},
                                  {move->from, .flags = KILN_COLUMN_REMOVE}};
    kiln_column_info old, next;
    uint64_t id, count;
    kiln_status rc;

    SQL_KILN(sql, kiln_column_describe(sql->txn, container, move->from, &old));
    if (move->to != 0) {
        SQL_KILN(sql, kiln_column_describe(sql->txn, container, move->to, &next));
        if ((next.flags & KILN_COLUMN_USED) ==
            0) /* otherwise nested values have their own traits */
            columns[1] =
                (kiln_column_info){move->to, .type = old.type,
                                   .flags = old.flags | columns[1].flags, .origin = old.origin};
        SQL_KILN(sql, kiln_columns_set(sql->txn, container, columns, 2));
    }
    SQL_KILN(sql, kiln_container_count(sql->txn, container, &count));
    SQL_KILN(sql, kiln_container_defaults(sql->txn, container, sql->record));
    if ((rc = record_move(move)) != KILN_NOTFOUND) {
        SQL_TRY(rc);
        SQL_KILN(sql, kiln_container_set_defaults(sql->txn, container, sql->row));
    }
    SQL_KILN(sql, kiln_record_cursor_open(sql->txn, container, 0, &cursor));
    for (uint64_t n = 1; (rc = kiln_record_cursor_next(cursor, &id, sql->record)) == KILN_OK; n++) {
        if (n % POLL_RECORDS == 0)
            SQL_TRY(sql_poll(sql, n, count));
        if ((rc = record_move(move)) == KILN_NOTFOUND)
            continue;
        SQL_TRY(rc);
        const bool was_exempt = kiln_txn_exempt(sql->txn, true); /* the values stay the same */
        rc = kiln_record_update(sql->txn, container, id, sql->row);
        (void)kiln_txn_exempt(sql->txn, was_exempt);
        SQL_KILN(sql, rc);
    }
    rc = sql_kiln(sql,
                  rc == KILN_NOTFOUND ? kiln_columns_set(sql->txn, container, columns + 2, 1) : rc);
out:
    kiln_record_cursor_close(cursor);
    return rc;
}

static int
index_collect(void *context, const kiln_index_info *index)
{
    struct move *move = context;
    kiln_sql *sql = move->table->sql;
    bool uses = false;

    for (uint32_t p = 0; p < index->part_count; p++)
        uses |= move->from ==
                (index->parts[p].path_count > 0 ? index->parts[p].path[0] : index->parts[p].field);
    if (!uses || (index->container != 0 && index->container != move->table->container))
        return 0;
    if (move->to == 0 || index->container == 0)
        move->status = sql_fail(sql, KILN_INVALID, "index %s uses the column; drop the index first",
                                index->name);
    else
        move->status = sql_grow(sql, (void *)&move->indexes, sizeof(*index), move->index_count,
                                &move->index_capacity);
    if (move->status == KILN_OK)
        move->indexes[move->index_count++] = *index;
    return move->status != KILN_OK;
}

static kiln_status
indexes_collect(struct move *move)
{
    kiln_sql *sql = move->table->sql;
    kiln_status rc = sql_indexes_each(move->table, index_collect, move);

    return rc == KILN_CANCELED ? move->status : sql_kiln(sql, rc);
}

static kiln_status
index_move(const struct move *move, kiln_index_info *index)
{
    kiln_index_options options = {.size = sizeof(options),
                                  .name = index->name,
                                  .container = index->container,
                                  .parts = index->parts,
                                  .part_count = index->part_count,
                                  .flags = index->flags};

    for (uint32_t p = 0; p < index->part_count; p++) {
        kiln_index_part *part = &index->parts[p];
        kiln_field *top = part->path_count > 0 ? &index->paths[p][0] : &part->field;
        part->path = index->paths[p];
        *top = *top == move->from ? move->to : *top;
    }
    return sql_kiln(move->table->sql,
                    kiln_index_define(move->table->sql->txn, &options, &index->index));
}

static kiln_status
field_move(struct move *move)
{
    kiln_sql *sql = move->table->sql;
    const kiln_container container = move->table->container;
    kiln_expiry_info expiry = KILN_EXPIRY_INFO_INIT;
    kiln_status rc;

    SQL_TRY(indexes_collect(move));
    SQL_KILN(sql, kiln_container_expiry(sql->txn, container, &expiry));
    if (expiry.field != 0) /* its index may be among those that move */
        SQL_KILN(sql, kiln_container_expire(sql->txn, container, 0, 0));
    for (uint32_t i = 0; i < move->index_count; i++)
        SQL_KILN(sql, kiln_index_drop(sql->txn, move->indexes[i].index));
    SQL_TRY(records_move(move));
    for (uint32_t i = 0; i < move->index_count; i++)
        SQL_TRY(index_move(move, &move->indexes[i]));
    if (expiry.field != 0)
        SQL_KILN(sql, kiln_container_expire(sql->txn, container,
                                            expiry.field == move->from ? move->to : expiry.field,
                                            expiry.after_seconds));
out:
    sqlite3_free(move->indexes);
    return rc;
}

/* A declared table gets a local field.  For an inferred one, programs expect a shared field. */
static kiln_status
field_define(const struct sql_table *table, const struct sql_column *column, bool infers,
             kiln_field *field_out)
{
    kiln_txn *txn = table->sql->txn;
    kiln_status rc = KILN_EXISTS;

    if (table->declaration != NULL || column->expression != NULL)
        rc = kiln_container_field_define(
            txn, table->container, column->name, column->type,
            KILN_FIELD_LOCAL | (column->expression != NULL ? KILN_FIELD_COMPUTED : 0), field_out);
    if (rc == KILN_EXISTS && infers) /* a declaration would bind the other containers too */
        rc = kiln_container_field_define(txn, table->container, column->name, column->type,
                                         KILN_FIELD_INFERRED, field_out);
    if (rc == KILN_EXISTS && column->expression == NULL)
        rc = kiln_container_field_define(txn, table->container, column->name, column->type, 0,
                                         field_out);
    return sql_kiln(table->sql, rc == KILN_EXISTS ? KILN_INVALID : rc);
}

/* A new field for a widened column begins as a text, and records_move widens it.  One that begins
 * with the type any would count as declared. */
static kiln_status
successor_define(const struct sql_table *table, const struct sql_column *column, char *name,
                 bool infers, kiln_field *field_out)
{
    const bool is_new = kiln_container_field_find(table->sql->txn, table->container, name, NULL,
                                                  NULL) == KILN_NOTFOUND;

    if (is_new && table->declaration == NULL && sql_column_is_widened(column))
        return field_define(table, &(struct sql_column){.name = name, .type = KILN_TEXT}, true,
                            field_out);
    return field_define(table, &(struct sql_column){.name = name, .type = column->type}, infers,
                        field_out);
}

/* `renamed` NULL drops the column. */
static kiln_status
column_change(struct sql_table *table, const struct sql_column *column,
              const struct sql_column *renamed)
{
    kiln_sql *sql = table->sql;
    kiln_field_info field = {.size = sizeof(field)};
    struct move move = {.table = table, .from = column->path[0]};
    kiln_status rc;

    for (uint32_t i = 0; i < table->column_count; i++)
        if (table->columns[i].json_of == column - table->columns + 1 &&
            table->columns[i].expression != NULL)
            return sql_fail(sql, KILN_INVALID, "an index uses \"%s\"; drop the index first",
                            table->columns[i].name);
    SQL_KILN(sql, kiln_field_describe(sql->txn, move.from, &field));
    if (sql->remote != NULL) {
        if (renamed == NULL)
            SQL_TRY(indexes_collect(&move));
        rc = sql_remote_column_change(table, column, renamed != NULL ? renamed->name : NULL);
    } else if (field.container == 0 || (table->inferred && column->expression == NULL)) {
        if (renamed != NULL)
            SQL_TRY(successor_define(table, column, renamed->name,
                                     (field.flags & KILN_FIELD_INFERRED) != 0, &move.to));
        rc = field_move(&move);
    } else if (renamed != NULL) {
        rc = sql_kiln(sql, kiln_field_rename(sql->txn, move.from, renamed->name));
    } else {
        SQL_TRY(indexes_collect(&move));
        rc = sql_kiln(sql, kiln_field_drop(sql->txn, move.from));
    }
out:
    return rc;
}

/* Gives the existing rows the new column's value, and checks them against the new constraints. */
static kiln_status
rows_conform(struct sql_table *table, const struct sql_table *after, int added, bool is_new_field)
{
    kiln_sql *sql = table->sql;
    const struct sql_column *column = &after->columns[added >= 0 ? added : 0];
    const bool checks = added < 0 || after->definition->check_count > sql_check_count(table);
    kiln_status rc;

    if (!checks && column->default_text == NULL && !column->not_null && column->expression == NULL)
        return KILN_OK;
    if (sql->remote != NULL)
        return sql_remote_rows_conform(table, after, added);
    sql->stamp_known = false;
    SQL_TRY(sql_sync(sql, NULL));
    rc = sql_records_rewrite(sql_table_of_container(sql, table->container), added,
                             is_new_field && !checks ? SQL_REWRITE_NEW_FIELD : SQL_REWRITE_CHECKED);
out:
    return rc;
}

static kiln_status
table_rename(const struct sql_table *table, const struct sql_table *after)
{
    kiln_sql *sql = table->sql;
    const struct sql_object *mark = sql_object_find(sql, SQL_TABLE, table->name);
    int64_t sequence;
    bool found;
    kiln_status rc;

    SQL_TRY(sql_name_check(sql, after->name));
    SQL_TRY(sql_constraints_rename(table, after->name));
    SQL_KILN(sql, kiln_container_rename(sql->txn, table->container, after->name));
    SQL_TRY(sql_objects_purge(sql, after->name));
    SQL_TRY(sql_number_get(sql, "sequence", table->name, &sequence, &found));
    SQL_TRY(sql_number_put(sql, "sequence", table->name, NULL));
    SQL_TRY(sql_number_put(sql, "sequence", after->name, found ? &sequence : NULL));
    if (mark != NULL) {
        SQL_TRY(sql_object_delete(sql, SQL_TABLE, table->name));
        SQL_TRY(sql_object_put(sql, (struct sql_object){.type = SQL_TABLE,
                                                        .order = mark->order,
                                                        .name = after->name,
                                                        .table = after->name,
                                                        .text = "",
                                                        .is_strict = mark->is_strict}));
    }
    rc = sql_declaration_put(sql, table->name, NULL, false);
out:
    return rc;
}

/* ---- other objects that name the table ------------------------------------------------------- */

/* Adds the views and triggers that name the table, or name such a view. */
static kiln_status
objects_add(kiln_sql *sql, sqlite3 *shadow, const char *table)
{
    const char **names = (const char **)sql_alloc((sql->object_count + 1) * sizeof(char *));
    bool *added = sql_alloc(sql->object_count * sizeof(bool));
    uint32_t count = 0;
    kiln_status rc = KILN_OK;

    if (names == NULL || added == NULL)
        SQL_TRY(sql_no_memory(sql));
    names[count++] = table;
    for (uint32_t n = 0; n < count; n++) {
        for (uint32_t i = 0; i < sql->object_count; i++) {
            const struct sql_object *object = sql->objects[i];
            bool orphaned = sql_table_find(sql, object->table) == NULL &&
                            sql_object_find(sql, SQL_VIEW, object->table) == NULL;
            if (added[i] || object->type < SQL_TRIGGER || orphaned ||
                !sql_mentions(object->text, names[n]))
                continue;
            added[i] = true;
            SQL_TRY(sql_shadow_add_named(sql, shadow, object->text));
            if (object->type == SQL_TRIGGER)
                SQL_TRY(sql_shadow_run(sql, shadow, object->text));
            else
                names[count++] = object->name;
        }
    }
out:
    sqlite3_free((void *)names);
    sqlite3_free(added);
    return rc;
}

static kiln_status
dependents_add(kiln_sql *sql, sqlite3 *shadow, const char *name)
{
    kiln_status rc = KILN_OK;

    for (size_t i = 0; i < sql->table_count; i++) {
        bool refers;
        SQL_TRY(sql_table_may_refer(sql->tables[i], name, &refers));
        if (refers)
            SQL_TRY(sql_shadow_add(sql, shadow, sql->tables[i]->name));
    }
    rc = objects_add(sql, shadow, name);
out:
    return rc;
}

static kiln_status
object_replace(kiln_sql *sql, const struct sql_object *old, struct sql_object now)
{
    char *restored = NULL;
    kiln_status rc;

    SQL_TRY(sql_quotes_restore(sql, old, now.text, &restored));
    now.order = old->order;
    now.is_strict = old->is_strict;
    now.text = restored != NULL ? restored : now.text;
    rc = sql_object_put(sql, now);
out:
    sqlite3_free(restored);
    return rc;
}

/* SQLite has rewritten their texts in the shadow.  Its first row is the altered table. */
static kiln_status
dependents_store(kiln_sql *sql, sqlite3 *shadow)
{
    sqlite3_stmt *rows = NULL;
    kiln_status rc;
    int code;

    SQL_TRY(
        sql_shadow_ask(sql, shadow,
                       "SELECT CASE type WHEN 'index' THEN 0 WHEN 'table' THEN 1 WHEN 'trigger' "
                       "THEN 2 ELSE 3 END, name, tbl_name, sql "
                       "FROM sqlite_master WHERE rowid > 1 AND sql NOT NULL",
                       NULL, &rows));
    while ((code = sqlite3_step(rows)) == SQLITE_ROW) {
        struct sql_object now = {.type = (enum sql_object_type)sqlite3_column_int(rows, 0),
                                 .name = (const char *)sqlite3_column_text(rows, 1),
                                 .table = (const char *)sqlite3_column_text(rows, 2),
                                 .text = (const char *)sqlite3_column_text(rows, 3)};
        if (now.name == NULL || now.table == NULL || now.text == NULL)
            SQL_TRY(sql_no_memory(sql));
        const struct sql_object *old = sql_object_find(sql, now.type, now.name);
        const struct sql_table *table = sql_table_find(sql, now.name);
        if (now.type == SQL_TABLE) {
            if (table != NULL && table->declaration != NULL &&
                strcmp(table->declaration, now.text) != 0)
                SQL_TRY(sql_declaration_put(sql, table->name, now.text, table->flexible));
        } else if (old != NULL && strcmp(old->text, now.text) != 0) {
            SQL_TRY(object_replace(sql, old, now));
        }
    }
    rc = sql_sqlite(sql, shadow, code);
out:
    sqlite3_finalize(rows);
    return rc;
}

/* A temporary view or trigger is not in the shadow, so it would keep a name that goes away. */
static kiln_status
temporaries_check(kiln_sql *sql, const char *name)
{
    sqlite3_stmt *rows = NULL;
    kiln_status rc;
    int code;

    SQL_TRY(sql_prepare(sql,
                        "SELECT type, name, sql FROM sqlite_temp_master WHERE type IN ('view', "
                        "'trigger') AND name NOT GLOB 'kiln$*'",
                        &rows));
    while ((code = sqlite3_step(rows)) == SQLITE_ROW) {
        const char *type = (const char *)sqlite3_column_text(rows, 0);
        const char *own = (const char *)sqlite3_column_text(rows, 1);
        const char *text = (const char *)sqlite3_column_text(rows, 2);
        if (type == NULL || own == NULL || text == NULL)
            SQL_TRY(sql_no_memory(sql));
        if (sql_mentions(text, name))
            SQL_TRY(sql_fail(sql, KILN_INVALID, "the temporary %s %s names %s; drop it first", type,
                             own, name));
    }
    rc = sql_sqlite(sql, sql->sqlite, code);
out:
    sqlite3_finalize(rows);
    return rc;
}

/* ---- the statement --------------------------------------------------------------------------- */

/* SQLite rolls back the transaction if a question of sql_ask runs out of memory. */
static kiln_status
txn_check(kiln_sql *sql)
{
    return sql->txn != NULL ? KILN_OK : sql_no_memory(sql);
}

/* Adding a column to an inferred table declares the table, because no record has the column yet. */
static kiln_status
difference_apply(struct sql_table *table, struct sql_table *after, sqlite3 *shadow)
{
    kiln_sql *sql = table->sql;
    uint32_t count = 0, same = 0;
    const bool shares = table->declaration == NULL && sql->remote == NULL; /* an added field */
    kiln_field field = 0, namesake = 0;
    kiln_status rc = KILN_OK;

    while (count < table->column_count && !table->columns[count].hidden)
        count++;
    while (same < count && same < after->column_count &&
           strcmp(table->columns[same].name, after->columns[same].name) == 0)
        same++;
    bool adds = after->column_count > count, renames = strcmp(table->name, after->name) != 0;
    if (adds)
        sql_type_settle(after, &after->columns[count]);
    if (renames || (!adds && same < count))
        SQL_TRY(temporaries_check(sql, renames ? table->name : table->columns[same].name));
    SQL_TRY(txn_check(sql));
    if (adds) /* records may have a field that their table lacks */
        (void)kiln_container_field_find(sql->txn, table->container, after->columns[count].name,
                                        &namesake, NULL);
    if (renames)
        SQL_TRY(table_rename(table, after));
    else if (adds)
        SQL_TRY(field_define(table, &after->columns[count], shares, &field));
    else if (same < count)
        SQL_TRY(column_change(table, &table->columns[same],
                              after->column_count == count ? &after->columns[same] : NULL));
    if (adds)
        SQL_TRY(sql_columns_store(
            table, &(struct sql_column){.path = {field}, .type = after->columns[count].type}));
    if (table->declaration != NULL || adds || (!renames && same == count))
        SQL_TRY(sql_declaration_put(sql, after->name, after->declaration, after->flexible));
    SQL_TRY(dependents_store(sql, shadow));
    if (adds || (!renames && same == count)) /* a newer SQLite can add constraints */
        rc = rows_conform(table, after, adds ? (int)count : -1, field != namesake);
out:
    return rc;
}

/* The placeholder column of an empty container must not become part of its declaration. */
static kiln_status
placeholder_drop(struct sql_table *table, sqlite3 *shadow)
{
    sqlite3_free(table->columns[0].name);
    table->column_count = 0;
    return sql_run_owned(table->sql, shadow,
                         sqlite3_mprintf("ALTER TABLE \"%w\" DROP COLUMN \"$id\"", table->name));
}

/* The altered table is the first of the shadow. */
static kiln_status
definition_fetch(kiln_sql *sql, sqlite3 *shadow, struct sql_definition **definition_out)
{
    sqlite3_stmt *row = NULL;
    kiln_status rc;

    SQL_TRY(sql_shadow_ask(sql, shadow, "SELECT sql FROM sqlite_master WHERE type = 'table'", NULL,
                           &row));
    SQL_TRY(sql_sqlite(sql, shadow, sqlite3_step(row)));
    const char *text = (const char *)sqlite3_column_text(row, 0);

    rc = text != NULL ? sql_definition_read(sql, text, SQL_TEXT_VALID, definition_out)
                      : sql_no_memory(sql);
out:
    sqlite3_finalize(row);
    return rc;
}

static bool
adds_partition_key(const struct sql_tree *tree)
{
    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_CONSTRAINT))
        if (at->op == CONSTRAINT_NAME && sql_token_names(at->name, SQL_PARTITION_KEY))
            return true;
    return false;
}

kiln_status
sql_alter(struct sql_table *current, const char *text, const struct sql_tree *tree)
{
    kiln_sql *sql = current->sql;
    /* A private copy, with all columns. */
    struct sql_table table = {.sql = sql, .container = current->container};
    struct sql_table after = {.sql = sql};
    bool adds = sql_token_is(tree->head.rest, "ADD");
    struct sql_definition *definition;
    sqlite3 *shadow = NULL;
    kiln_status rc;

    if (sql->remote != NULL && adds_partition_key(tree))
        return sql_remote_refuse(sql, "adding a partition key", "name it in CREATE TABLE");
    SQL_TRY(sql_table_load(current)); /* for the nearest name */
    SQL_TRY(sql_copy(sql, current->name, &table.name));
    SQL_TRY(sql_table_load(&table));
    if (table.refusal != NULL)
        SQL_TRY(sql_fail(sql, KILN_INVALID, "table %s cannot be altered: %s", table.name,
                         table.refusal));
    SQL_TRY(sql_shadow_open(sql, &shadow));
    if (sql_ask(sql, "PRAGMA legacy_alter_table") > 0) {
        sqlite3_db_config(shadow, SQLITE_DBCONFIG_LEGACY_ALTER_TABLE, 1, NULL);
        sqlite3_db_config(shadow, SQLITE_DBCONFIG_ENABLE_FKEY,
                          sql->settings.foreign_keys == SQL_REFERENCES_ON, NULL);
    }
    SQL_TRY(txn_check(sql));
    for (uint32_t i = 0; i < table.column_count; i++) {
        struct sql_column *column = &table.columns[i];

        column->is_marked = sql_column_is_widened(column);
        column->keeps_types |= table.declaration == NULL && column->type == KILN_ANY;
    }
    if (table.declaration != NULL)
        SQL_TRY(sql_shadow_run(sql, shadow, table.declaration));
    else
        SQL_TRY(sql_run_owned(sql, shadow, sql_table_text(&table, SQL_FORM_VISIBLE)));
    if (table.declaration != NULL)
        SQL_TRY(sql_shadow_add_indexes(&table, shadow));
    if (!adds)
        SQL_TRY(dependents_add(sql, shadow, table.name));
    SQL_TRY(sql_shadow_run(sql, shadow, text));
    if (adds && table.columns[0].path_count == 0)
        SQL_TRY(placeholder_drop(&table, shadow));
    after.flexible = table.declaration != NULL ? table.flexible : sql->settings.sqlite_defaults;
    SQL_TRY(definition_fetch(sql, shadow, &definition));
    SQL_TRY(sql_table_describe(&after, definition));
    SQL_TRY(sql_remote_table_check(&after));
    sql_table_outdate(current);
    rc = difference_apply(&table, &after, shadow);
out:
    sqlite3_close(shadow);
    sql_table_unload(&table);
    sql_table_unload(&after);
    sqlite3_free(table.name);
    sqlite3_free(after.name);
    return rc;
}
