/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_schema.c -- the rows of sqlite_master and of kiln_schema.
 *
 * SQLite resolves the name sqlite_master before it looks for a module, so statements are made to
 * name sqlite$master instead.  kiln_schema shows the indexes of constraints under their own names.
 */
#include <stdlib.h>

#include "sql/sql_rows.h"
#include "sql/sql_sources.h"

enum { MASTER_WIDTH = 5 };

static bool
is_master(const struct sql_scan *scan)
{
    return scan->listing->width == MASTER_WIDTH;
}

static kiln_status
row_add(struct sql_scan *scan, const char *type, const char *name, const char *table, int64_t page,
        const char *text)
{
    kiln_datum row[] = {sql_text_datum(type), sql_text_datum(name), sql_text_datum(table),
                        sql_integer_datum(page), sql_text_datum(text)};

    row[scan->listing->width - 1] = row[MASTER_WIDTH - 1];
    return sql_rows_add(scan->sql, scan->rows, row, scan->listing->width);
}

/* A table without a declaration is sampled only if its text is wanted. */
static kiln_status
table_add(struct sql_scan *scan, struct sql_table *table)
{
    bool wants_text = (scan->used >> (scan->listing->width - 1) & 1) != 0;
    char name[2 * SQL_NAME_BYTES], *text = NULL;
    kiln_status rc;

    SQL_TRY(sql_declaration_get(table, &text));
    if (wants_text || (text != NULL && is_master(scan)))
        SQL_TRY(sql_table_load(table));
    if (wants_text && table->declaration == NULL && table->refusal == NULL) {
        sqlite3_free(text);
        text = sql_table_text(table, SQL_FORM_VISIBLE);
    }
    if (wants_text && text != NULL)
        SQL_TRY(sql_compression_show(table, &text));
    SQL_TRY(row_add(scan, "table", table->name, table->name, table->container, text));
    for (int n = 1; n < 64 && is_master(scan); n++) {
        if ((table->autoindexes >> n & 1) == 0)
            continue;
        sqlite3_snprintf(sizeof(name), name, "sqlite_autoindex_%s_%d", table->name, n);
        SQL_TRY(row_add(scan, "index", name, table->name, table->container, NULL));
    }
out:
    sqlite3_free(text);
    return rc;
}

/* An index over all containers has no table and no SQL. */
static kiln_status
index_add(void *context, const kiln_index_info *index)
{
    struct sql_scan *scan = context;
    const struct sql_table *table = sql_table_of_container(scan->sql, index->container);
    char *text = NULL;
    kiln_status rc = KILN_OK;

    if (is_master(scan) && (table == NULL || sql_index_constraint(table, index) != 0))
        return KILN_OK;
    if (table != NULL)
        SQL_TRY(sql_index_text(table, index, &text));
    rc =
        row_add(scan, "index", index->name, table != NULL ? table->name : NULL, index->index, text);
out:
    sqlite3_free(text);
    return rc;
}

static int
creation_order(const void *left, const void *right)
{
    kiln_container a = (*(struct sql_table *const *)left)->container;
    kiln_container b = (*(struct sql_table *const *)right)->container;

    return (a > b) - (a < b);
}

static kiln_status
tables_add(struct sql_scan *scan)
{
    kiln_sql *sql = scan->sql;
    struct sql_table **tables = sql_alloc(sql->table_count * sizeof(void *));
    bool has_sequence = !is_master(scan);
    kiln_status rc = KILN_OK;

    if (tables == NULL)
        return sql_no_memory(sql);
    for (size_t i = 0; i < sql->table_count; i++)
        tables[i] = sql->tables[i];
    if (is_master(scan))
        qsort((void *)tables, sql->table_count, sizeof(void *), creation_order);
    for (size_t i = 0; i < sql->table_count; i++) {
        SQL_TRY(table_add(scan, tables[i]));
        if (tables[i]->autoincrement && !has_sequence)
            SQL_TRY(row_add(scan, "table", "sqlite_sequence", "sqlite_sequence",
                            tables[i]->container, "CREATE TABLE sqlite_sequence(name,seq)"));
        has_sequence |= tables[i]->autoincrement;
    }
out:
    sqlite3_free((void *)tables);
    return rc;
}

struct ranked {
    uint64_t order;
    uint32_t at;
    kiln_datum values[MASTER_WIDTH];
};

static int
rank_order(const void *left, const void *right)
{
    const struct ranked *a = left, *b = right;

    return a->order != b->order ? (a->order > b->order) - (a->order < b->order)
                                : (a->at > b->at) - (a->at < b->at);
}

/* Puts the rows in the order of creation.  One without a stored order stays after its
 * predecessor. */
static kiln_status
master_sort(struct sql_scan *scan)
{
    uint32_t count = scan->rows->count / MASTER_WIDTH;
    struct ranked *rows = sql_alloc(count * sizeof(*rows));
    char name[2 * SQL_NAME_BYTES];

    if (rows == NULL)
        return sql_no_memory(scan->sql);
    for (uint32_t i = 0; i < count; i++) {
        const kiln_datum *row = scan->rows->values + (size_t)i * MASTER_WIDTH;
        const char *type = row[0].data;
        sqlite3_snprintf(sizeof(name), name, "%.*s", (int)row[1].size, (const char *)row[1].data);
        const struct sql_object *object = sql_object_find(scan->sql,
                                                          type[0] == 'i'   ? SQL_INDEX
                                                          : type[0] == 'v' ? SQL_VIEW
                                                          : type[1] == 'a' ? SQL_TABLE
                                                                           : SQL_TRIGGER,
                                                          name);
        rows[i].order = object != NULL ? object->order : i > 0 ? rows[i - 1].order : 0;
        rows[i].at = i;
        memcpy(rows[i].values, row, sizeof(rows[i].values));
    }
    qsort(rows, count, sizeof(*rows), rank_order);
    for (uint32_t i = 0; i < count; i++)
        memcpy(scan->rows->values + (size_t)i * MASTER_WIDTH, rows[i].values,
               sizeof(rows[i].values));
    sqlite3_free(rows);
    return KILN_OK;
}

static kiln_status
schema_fill(struct sql_scan *scan)
{
    kiln_sql *sql = scan->sql;
    kiln_status rc;

    SQL_TRY(tables_add(scan));
    SQL_TRY(sql_indexes_visit(sql, NULL, index_add, scan));
    for (uint32_t i = 0; i < sql->object_count; i++) {
        const struct sql_object *object = sql->objects[i];
        bool is_view = sql_object_find(sql, SQL_VIEW, object->table) != NULL;
        if (object->type == SQL_VIEW ? is_view
                                     : object->type == SQL_TRIGGER &&
                                           (is_view || sql_table_find(sql, object->table) != NULL))
            SQL_TRY(row_add(scan, object->type == SQL_VIEW ? "view" : "trigger", object->name,
                            object->table, 0, object->text));
    }
    if (is_master(scan))
        rc = master_sort(scan);
out:
    return rc;
}

/* A dump of a SQLite database has its statistics, which kiln does not need. */
static kiln_status
nothing_fill(struct sql_scan *scan)
{
    (void)scan;
    return KILN_OK;
}

static kiln_status
nothing_change(kiln_sql *sql, const kiln_datum *old, sqlite3_value **values)
{
    (void)sql;
    (void)old;
    (void)values;
    return KILN_OK;
}

#define MASTER_COLUMNS "type TEXT, name TEXT, tbl_name TEXT, rootpage INT, sql TEXT"
#define SCHEMA_COLUMNS "type TEXT, name TEXT, tbl_name TEXT, sql TEXT"

const struct sql_listing sql_schema_listings[] = {
    {"kiln_schema", SCHEMA_COLUMNS, 4, false, schema_fill, NULL},
    {"kiln$anchor", SCHEMA_COLUMNS, 4, false, schema_fill, NULL},
    {"sqlite$master", MASTER_COLUMNS, MASTER_WIDTH, false, schema_fill, NULL},
    {"sqlite$schema", MASTER_COLUMNS, MASTER_WIDTH, false, schema_fill, NULL},
    {"sqlite_stat1", "tbl, idx, stat", 3, false, nothing_fill, nothing_change},
    {"sqlite_stat4", "tbl, idx, neq, nlt, ndlt, sample", 6, false, nothing_fill, nothing_change},
    {0},
};

static bool
names_master(struct sql_token token)
{
    return sql_token_names(token, "sqlite_master") || sql_token_names(token, "sqlite_schema");
}

static bool
is_redirected(const struct sql_source *source)
{
    return source->query.text == NULL && names_master(source->name) &&
           (source->schema.size == 0 || sql_token_names(source->schema, "main"));
}

/* Does the innermost table that a qualifier names have it as its own, redirected name? */
static bool
qualifies_master(const struct sql_sources *sources, struct sql_token qualifier)
{
    const struct sql_source *found = NULL;

    for (const struct sql_source *at = sources->items; at < sources->items + sources->count; at++)
        if (sql_source_is_visible(at, qualifier.text) && sql_source_is_named(at, qualifier) &&
            (found == NULL || at->scope.text > found->scope.text))
            found = at;
    return found != NULL && found->alias.size == 0 && is_redirected(found);
}

static void
name_redirect(const char *text, struct sql_token name, char *copy)
{
    copy[(size_t)(name.text - text) + (name.kind == SQL_QUOTED) + strlen("sqlite")] = '$';
}

kiln_status
sql_master_redirect(kiln_sql *sql, const char *text, char **text_out)
{
    struct sql_sources sources = {0};
    kiln_status rc = KILN_OK;

    *text_out = NULL;
    if (!sql_contains(text, "sqlite_"))
        return KILN_OK;
    SQL_TRY(sql_sources_find(sql, text, &sources));
    for (const struct sql_source *at = sources.items; at < sources.items + sources.count; at++) {
        if (!is_redirected(at))
            continue;
        SQL_TRY(*text_out == NULL ? sql_copy(sql, text, text_out) : KILN_OK);
        name_redirect(text, at->name, *text_out);
    }
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END && *text_out != NULL;
         at = sql_token_after(at))
        if (names_master(at) && sql_token_is(sql_token_after(at), ".") &&
            qualifies_master(&sources, at))
            name_redirect(text, at, *text_out);
out:
    sqlite3_free(sources.items);
    return rc;
}
