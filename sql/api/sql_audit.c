/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_audit.c -- see sql/sql_audit.h.
 *
 * It reads records and not rows, because a query shows only the declared part of a record.  The
 * rules are those that an INSERT applies.
 */
#include "sql/sql_audit.h"

#include <math.h>

#include "sql/resolve/sql_functions.h"
#include "sql/sql_read_internal.h"
#include "sql/sql_schema_internal.h"
#include "sql/sql_write_internal.h"

enum { POLL_RECORDS = 1024, INNER_VIEWS_MAX = 100 };

struct audit {
    kiln_sql *sql;
    const struct sql_audit_reports *reports;
    struct sql_row row;
    struct sql_items items;
};

static void
report(const struct audit *audit, void (*receive)(void *, const char *), const char *format, ...)
{
    char text[2 * SQL_MESSAGE_BYTES];
    va_list arguments;

    va_start(arguments, format);
    sqlite3_vsnprintf(sizeof(text), text, format, arguments);
    va_end(arguments);
    receive(audit->reports->context, text);
}

/* ---- a record -------------------------------------------------------------------------------- */

/* Reports the session's error as a finding, if the record has caused it. */
static kiln_status
row_judge(const struct audit *audit, kiln_status status)
{
    const struct sql_row *row = &audit->row;
    const struct sql_table *table = row->table;
    char key[SQL_NAME_BYTES + 32] = "";
    kiln_item item;

    if (status != KILN_CONSTRAINT && status != KILN_INVALID)
        return status;
    if (table->key_column >= 0) {
        const struct sql_column *column = &table->columns[table->key_column];

        if (kiln_record_find(row->record, column->path[0], 0, &item) == KILN_OK)
            sqlite3_snprintf(sizeof(key), key, " (%s = %lld)", column->name,
                             (long long)item.integer);
    }
    report(audit, audit->reports->finding, "table %s, record %llu%s: %s", table->name,
           (unsigned long long)row->id, key, audit->sql->message);
    return audit->sql->status = KILN_OK;
}

static const struct sql_column *
column_of_field(const struct sql_table *table, kiln_field field)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        if (table->columns[i].path_count == 1 && table->columns[i].path[0] == field)
            return &table->columns[i];
    return NULL;
}

static kiln_status
stray_field_fail(kiln_sql *sql, kiln_field field)
{
    kiln_field_info info = {.size = sizeof(info)};
    const kiln_status rc = sql_kiln(sql, kiln_field_describe(sql->txn, field, &info));

    if (rc != KILN_OK || (info.flags & KILN_FIELD_COMPUTED) != 0)
        return rc;
    return sql_fail(sql, KILN_CONSTRAINT, "the table has no column for the field %s", info.name);
}

/* Is it a text that numeric affinity converts?  strtod also reads hexadecimals, inf and nan. */
static bool
is_number_text(const kiln_item *item)
{
    const kiln_datum text = sql_datum_of_item(item);

    if (item->type != KILN_TEXT || !sql_text_is_number(&text, &(double){0}))
        return false;
    for (const char *letter = "xXnN"; *letter != '\0'; letter++)
        if (memchr(text.data, *letter, text.size) != NULL)
            return false;
    return true;
}

/* A write of a record by an earlier release has not applied the column's affinity. */
static kiln_status
affinity_check(kiln_sql *sql, const struct sql_column *column, const kiln_item *item)
{
    const bool is_real = item->type == KILN_DOUBLE && !isnan(item->real);
    const bool is_number = is_real || item->type == KILN_INT || item->type == KILN_BOOL;

    if (column->affinity == SQL_AFFINITY_TEXT && is_number)
        return sql_fail(sql, KILN_CONSTRAINT, "column %s has a number that is not stored as a text",
                        column->name);
    if (sql_column_is_numeric(column) && is_number_text(item))
        return sql_fail(sql, KILN_CONSTRAINT, "column %s has a number that is stored as a text",
                        column->name);
    return KILN_OK;
}

/* The engine checks the type of each value, but not the shape that the declaration gives it. */
static kiln_status
shape_check(const struct audit *audit, const kiln_item *item)
{
    const struct sql_column *column = column_of_field(audit->row.table, item->field);
    kiln_item second;

    if (column == NULL)
        return stray_field_fail(audit->sql, item->field);
    if (column->repeated || column->may_repeat || column->type == KILN_GROUP)
        return KILN_OK;
    if (item->type == KILN_GROUP)
        return sql_fail(audit->sql, KILN_CONSTRAINT, "column %s has an object, but is no DOCUMENT",
                        column->name);
    if (kiln_record_find(audit->row.record, item->field, 1, &second) == KILN_OK)
        return sql_fail(audit->sql, KILN_CONSTRAINT, "column %s has a list, but is no ARRAY",
                        column->name);
    return affinity_check(audit->sql, column, item);
}

static kiln_status
key_check(const struct sql_row *row)
{
    const struct sql_table *table = row->table;
    kiln_item item;

    if (table->key_column < 0)
        return KILN_OK;
    const struct sql_column *column = &table->columns[table->key_column];

    if (column->not_null || kiln_record_find(row->record, column->path[0], 0, &item) == KILN_OK)
        return KILN_OK;
    return sql_fail(row->sql, KILN_CONSTRAINT, "the INTEGER PRIMARY KEY %s is NULL", column->name);
}

static kiln_status
record_audit(struct audit *audit)
{
    struct sql_row *row = &audit->row;
    kiln_field previous = 0;
    kiln_status rc;

    SQL_TRY(sql_items_get(audit->sql, row->record, &audit->items));
    for (size_t i = 0; i < audit->items.count; i++) {
        const kiln_item *item = &audit->items.items[i];

        if (item->depth > 0 || item->type == KILN_MARK || item->field == previous)
            continue;
        previous = item->field;
        SQL_TRY(row_judge(audit, shape_check(audit, item)));
    }
    SQL_TRY(row_judge(audit, key_check(row)));
    SQL_TRY(row_judge(audit, sql_row_nulls_check(row)));
    SQL_TRY(row_judge(audit, sql_row_checks_apply(row)));
    for (uint32_t i = 0; i < row->rules->parent_count; i++)
        SQL_TRY(row_judge(audit, sql_row_parent_check(row, &row->rules->parents[i])));
out:
    return rc;
}

/* ---- a table --------------------------------------------------------------------------------- */

static kiln_status
records_audit(struct audit *audit, struct sql_table *table)
{
    kiln_sql *sql = audit->sql;
    struct sql_row *row = &audit->row;
    kiln_record_cursor *cursor = NULL;
    kiln_status rc;

    *row = (struct sql_row){.sql = sql,
                            .table = table,
                            .rules = table->rules,
                            .verb = SQL_INSERT,
                            .mode = SQLITE_ABORT,
                            .has_null = true};
    SQL_KILN(sql, kiln_record_new(&row->record));
    SQL_KILN(sql, kiln_record_cursor_open(sql->txn, table->container, 0, &cursor));
    for (uint64_t n = 1; (rc = kiln_record_cursor_next(cursor, &row->id, row->record)) == KILN_OK;
         n++) {
        if (n % POLL_RECORDS == 0)
            SQL_TRY(sql_poll(sql, 0, 0));
        SQL_TRY(record_audit(audit));
    }
    rc = rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
out:
    kiln_record_cursor_close(cursor);
    kiln_record_free(row->record);
    return rc;
}

static kiln_status
table_audit(struct audit *audit, struct sql_table *table)
{
    const struct sql_audit_reports *reports = audit->reports;
    kiln_sql *sql = audit->sql;
    char former[KILN_NAME_MAX + 1] = "";
    const char *text;
    kiln_status rc;

    SQL_TRY(sql_declaration_peek(table, &text));
    if (text == NULL)
        SQL_KILN(sql, kiln_table_former_name(sql->txn, table->container, former));
    if (text == NULL && former[0] == '\0' && !sql_view_is_hidden(sql, table->name))
        goto out;
    SQL_TRY(sql_table_load(table));
    if (table->refusal != NULL)
        report(audit, table->misfits ? reports->finding : reports->note, "table %s: %s",
               table->name, table->refusal);
    if (table->declaration == NULL)
        goto out;
    rc = sql_parents_load(table);
    if (rc == KILN_INVALID) {
        report(audit, reports->note, "table %s: its rows are not checked: %s", table->name,
               sql->message);
        return sql->status = KILN_OK;
    }
    SQL_TRY(rc);
    for (uint32_t i = 0; i < table->rules->parent_count; i++)
        if (sql_reference_check(&table->rules->parents[i]) != KILN_OK)
            report(audit, reports->finding, "table %s: a foreign key does not fit: %s", table->name,
                   sql->message);
    sql->status = KILN_OK;
    rc = records_audit(audit, table);
out:
    return rc;
}

/* ---- definitions without their table or index ------------------------------------------------ */

/* A key that ends with a zero is no declaration (docs/internals/format.md, 2.8). */
static kiln_status
declarations_audit(const struct audit *audit)
{
    kiln_sql *sql = audit->sql;
    kiln_cursor *cursor = NULL;
    char name[SQL_NAME_BYTES];
    kiln_container container;
    kiln_slice key;
    kiln_coll coll;
    kiln_status rc = kiln_coll_open(sql->txn, SQL_DECLARATIONS, 0, &coll);

    if (rc == KILN_OK)
        rc = kiln_cursor_open(sql->txn, coll, 0, &cursor);
    while (rc == KILN_OK && (rc = kiln_cursor_next(cursor)) == KILN_OK) {
        SQL_KILN(sql, kiln_cursor_item(cursor, &key, &(kiln_slice){0}));
        sqlite3_snprintf(sizeof(name), name, "%.*s", (int)key.size, (const char *)key.data);
        if (strlen(name) < key.size || kiln_container_find(sql->txn, name, &container) == KILN_OK)
            continue;
        report(audit, audit->reports->finding,
               "table %s: its definition has no container; give a renamed container this name "
               "again, or run ALTER TABLE \"%w\" FORGET DEFINITION",
               name, name);
    }
    rc = rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
out:
    kiln_cursor_close(cursor);
    return rc;
}

static kiln_status
object_audit(void *context, const struct sql_object *object)
{
    const struct audit *audit = context;
    kiln_sql *sql = audit->sql;
    const bool has_table = sql_table_find(sql, object->table) != NULL;
    kiln_index_info index;
    kiln_status rc = KILN_OK;

    if (object->type == SQL_TRIGGER && !has_table &&
        sql_object_find(sql, SQL_VIEW, object->table) == NULL)
        report(audit, audit->reports->finding,
               "trigger %s: its table %s does not exist; use DROP TRIGGER", object->name,
               object->table);
    if (object->type != SQL_INDEX || !has_table)
        goto out;
    SQL_TRY(sql_index_find(sql, object->name, &index));
    if (index.index == 0)
        report(audit, audit->reports->finding,
               "index %s: only its statement exists; use DROP INDEX", object->name);
out:
    return rc;
}

/* ---- views ----------------------------------------------------------------------------------- */

static kiln_status
view_list(void *context, const struct sql_object *object)
{
    if (object->type == SQL_VIEW)
        sqlite3_str_append(context, object->name, (int)strlen(object->name) + 1);
    return KILN_OK;
}

/* It includes the views that this one reads, up to *views_inout of them. */
static bool
calls_unknown_function(kiln_sql *sql, const struct sql_object *view, uint32_t *views_inout)
{
    struct sql_tree *tree = sql_tree_try(NULL, view->text);
    char name[SQL_NAME_BYTES];
    bool calls = false;

    if (tree == NULL)
        return false;
    SQL_EACH_NODE (at, tree->root,
                   TREE_BIT(TREE_CALL) | TREE_BIT(TREE_PATTERN) | TREE_BIT(TREE_SOURCE)) {
        if (calls || !sql_token_name(at->name, name))
            continue;
        const struct sql_object *inner = sql_object_find(sql, SQL_VIEW, name);

        if (at->kind != TREE_SOURCE || sql_node_child(at, TREE_ROW) != NULL) {
            calls = sql_function_name_traits(sql, name) == SQL_FUNCTION_UNKNOWN;
        } else if (inner != NULL && inner != view && *views_inout > 0) {
            --*views_inout;
            calls = calls_unknown_function(sql, inner, views_inout);
        }
    }
    sql_tree_release(tree);
    return calls;
}

/* A program may have a function or a collation that this session lacks. */
static void
view_report(const struct audit *audit, const char *name)
{
    const struct sql_audit_reports *reports = audit->reports;
    kiln_sql *sql = audit->sql;
    const struct sql_object *view = sql_object_find(sql, SQL_VIEW, name);

    if (view == NULL) /* a table hides it, which has been reported */
        return;
    if (sql->code == SQLITE_ERROR_MISSING_COLLSEQ ||
        calls_unknown_function(sql, view, &(uint32_t){INNER_VIEWS_MAX}))
        report(audit, reports->note, "view %s: it is not checked: %s", name, sql->message);
    else
        report(audit, reports->finding, "view %s: %s; use DROP VIEW, and create it again", name,
               sql->message);
}

static kiln_status
view_audit(const struct audit *audit, const char *name)
{
    kiln_sql *sql = audit->sql;
    char *query = sqlite3_mprintf("SELECT * FROM \"%w\"", name);
    kiln_sql_statement *statement = NULL;
    const kiln_status rc = query != NULL
                               ? kiln_sql_prepare(sql, query, strlen(query), NULL, &statement)
                               : sql_no_memory(sql);

    if (rc == KILN_INVALID)
        view_report(audit, name);
    kiln_sql_finalize(statement);
    sqlite3_free(query);
    return rc == KILN_INVALID ? (sql->status = KILN_OK) : rc;
}

/* The names are copied first, because compiling a query may read the objects again. */
static kiln_status
views_audit(const struct audit *audit)
{
    sqlite3_str *names = sqlite3_str_new(NULL);
    kiln_status rc = sql_objects_visit(audit->sql, view_list, names);

    if (rc == KILN_OK && sqlite3_str_errcode(names) != SQLITE_OK)
        rc = sql_no_memory(audit->sql);
    for (size_t at = 0; rc == KILN_OK && at < (size_t)sqlite3_str_length(names);) {
        const char *name = sqlite3_str_value(names) + at;

        rc = view_audit(audit, name);
        at += strlen(name) + 1;
    }
    sqlite3_free(sqlite3_str_finish(names));
    return rc;
}

kiln_status
sql_audit(kiln_sql *sql, const struct sql_audit_reports *reports)
{
    struct audit audit = {.sql = sql, .reports = reports};
    kiln_status rc;

    SQL_REQUIRE(sql, sql_is_external(sql) && sql->remote == NULL);
    SQL_TRY(declarations_audit(&audit));
    SQL_TRY(sql_objects_visit(sql, object_audit, &audit));
    sql->depth++; /* the nested queries must keep the tables and their rules */
    for (size_t i = 0; i < sql->table_count && rc == KILN_OK; i++)
        rc = table_audit(&audit, sql->tables[i]);
    sql->depth--;
    if (rc == KILN_OK)
        rc = views_audit(&audit);
out:
    sqlite3_free(audit.items.items);
    return rc;
}
