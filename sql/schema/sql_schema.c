/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_schema.c -- the rows of sqlite_master and of kiln_schema.
 *
 * SQLite resolves the name sqlite_master before it looks for a module, so statements are made to
 * name sqlite$master instead.  kiln_schema shows the indexes of constraints under their own names.
 */
#include <stdlib.h>

#include "sql/resolve/sql_sources.h"
#include "sql/schema/sql_ddl.h"
#include "sql/schema/sql_statistics.h"

enum { MASTER_WIDTH = 5 };

/* A row.  The text of a table is looked up when it is wanted. */
struct entry {
    const char *type, *name, *table_name, *text;
    int64_t page;
    uint64_t order; /* of creation; 0: none is stored */
    struct sql_table *table;
};

/* The rows of a table and its automatic indexes, and then those of its other indexes. */
struct sql_entries {
    struct sql_arena arena;
    struct sql_table *table;
    struct entry *items;
    uint32_t count, capacity, own_count;
};

/* A table without a declaration is sampled only if its text is wanted. */
static kiln_status
table_text(struct sql_table *table, char **text_out)
{
    kiln_status rc;

    SQL_TRY(sql_table_load(table));
    if (table->declaration != NULL || (table->refusal != NULL && !table->misfits))
        SQL_TRY(sql_declaration_get(table, text_out));
    else
        *text_out = sql_table_text(table, SQL_FORM_VISIBLE);
    rc = *text_out != NULL ? KILN_OK : sql_no_memory(table->sql);
out:
    return rc;
}

/* After the type and the name, the texts that the statement does not use stay null. */
static kiln_status
row_add(struct sql_scan *scan, const struct entry *entry)
{
    uint32_t last = scan->listing->width - 1;
    const char *texts[MASTER_WIDTH] = {entry->type, entry->name, entry->table_name};
    kiln_datum row[MASTER_WIDTH];
    char *text = NULL;
    kiln_status rc;

    if (entry->table != NULL && (scan->used >> last & 1) != 0)
        SQL_TRY(table_text(entry->table, &text));
    if (text != NULL && last != MASTER_WIDTH - 1)
        SQL_TRY(sql_settings_show(entry->table, &text));
    texts[last] = text != NULL ? text : entry->text;
    for (uint32_t i = 0; i <= last; i++)
        row[i] = sql_text_datum(i < 2 || (scan->used >> i & 1) != 0 ? texts[i] : NULL);
    if (last == MASTER_WIDTH - 1)
        row[last - 1] = sql_integer_datum(entry->page);
    rc = sql_rows_add(scan->sql, scan->rows, row, last + 1);
out:
    sqlite3_free(text);
    return rc;
}

static struct entry
table_entry(struct sql_table *table)
{
    const struct sql_object *mark = sql_object_find(table->sql, SQL_TABLE, table->name);

    return (struct entry){"table", table->name,      table->name,
                          NULL,    table->container, mark != NULL ? mark->order : 0,
                          table};
}

/* False if the table or view that it belongs to is gone. */
static bool
object_entry(const kiln_sql *sql, const struct sql_object *object, struct entry *entry_out)
{
    *entry_out = (struct entry){.type = object->type == SQL_VIEW ? "view" : "trigger",
                                .name = object->name,
                                .table_name = object->table,
                                .text = object->text,
                                .order = object->order};
    return sql_object_find(sql, SQL_VIEW, object->table) != NULL ||
           (object->type == SQL_TRIGGER && sql_table_find(sql, object->table) != NULL);
}

/* ---- kiln_schema ----------------------------------------------------------------------------- */

/* An index over all containers has no table and no SQL. */
static kiln_status
index_add(void *context, const kiln_index_info *index)
{
    struct sql_scan *scan = context;
    const struct sql_table *table = sql_table_of_container(scan->sql, index->container);
    char *text = NULL;
    kiln_status rc = table != NULL ? sql_index_text(table, index, &text) : KILN_OK;

    if (rc == KILN_OK)
        rc = row_add(scan, &(struct entry){.type = "index",
                                           .name = index->name,
                                           .table_name = table != NULL ? table->name : NULL,
                                           .text = text});
    sqlite3_free(text);
    return rc;
}

static kiln_status
schema_fill(struct sql_scan *scan)
{
    kiln_sql *sql = scan->sql;
    struct entry entry;
    kiln_status rc;

    for (size_t i = 0; i < sql->table_count; i++) {
        entry = table_entry(sql->tables[i]);
        SQL_TRY(row_add(scan, &entry));
    }
    SQL_TRY(sql_indexes_visit(sql, NULL, index_add, scan));
    for (uint32_t i = 0; i < sql->object_count; i++)
        if (object_entry(sql, sql->objects[i], &entry))
            SQL_TRY(row_add(scan, &entry));
out:
    return rc;
}

/* ---- sqlite_master --------------------------------------------------------------------------- */

void
sql_entries_free(struct sql_table *table)
{
    if (table->entries == NULL)
        return;
    sql_arena_free(&table->entries->arena);
    sqlite3_free(table->entries->items);
    sqlite3_free(table->entries);
    table->entries = NULL;
}

static kiln_status
entry_add(struct sql_entries *entries, struct entry entry)
{
    kiln_status rc = sql_grow(entries->table->sql, (void *)&entries->items, sizeof(entry),
                              entries->count, &entries->capacity);

    if (rc == KILN_OK)
        entries->items[entries->count++] = entry;
    return rc;
}

static kiln_status
index_entry_add(void *context, const kiln_index_info *index)
{
    struct sql_entries *entries = context;
    const struct sql_table *table = entries->table;
    char *text = NULL;
    kiln_status rc;

    if (sql_index_constraint(table, index) != 0)
        return KILN_OK;
    SQL_TRY(sql_index_text(table, index, &text));
    const struct sql_object *object = sql_object_find(table->sql, SQL_INDEX, index->name);
    struct entry entry = {.type = "index",
                          .name = sql_arena_text(&entries->arena, index->name, strlen(index->name)),
                          .table_name = table->name,
                          .text = sql_arena_text(&entries->arena, text, strlen(text)),
                          .page = index->index,
                          .order = object != NULL ? object->order : 0};
    rc = entry.name != NULL && entry.text != NULL ? entry_add(entries, entry)
                                                  : sql_no_memory(table->sql);
out:
    sqlite3_free(text);
    return rc;
}

static kiln_status
automatic_entries_add(struct sql_entries *entries)
{
    const struct sql_table *table = entries->table;
    char name[2 * SQL_NAME_BYTES];
    kiln_status rc = KILN_OK;

    for (int n = 1; n < 64 && table->autoindexes >> n != 0 && rc == KILN_OK; n++) {
        if ((table->autoindexes >> n & 1) == 0)
            continue;
        sqlite3_snprintf(sizeof(name), name, "sqlite_autoindex_%s_%d", table->name, n);
        struct entry entry = {.type = "index",
                              .name = sql_arena_text(&entries->arena, name, strlen(name)),
                              .table_name = table->name,
                              .page = table->container};
        rc = entry.name != NULL ? entry_add(entries, entry) : sql_no_memory(table->sql);
    }
    return rc;
}

static kiln_status
entries_load(struct sql_table *table)
{
    const char *declaration;
    kiln_status rc;

    SQL_TRY(sql_declaration_peek(table, &declaration));
    if (declaration != NULL)
        SQL_TRY(sql_table_load(table));
    struct sql_entries *entries = table->entries = sql_alloc(sizeof(*entries));
    if (entries == NULL)
        return sql_no_memory(table->sql);
    entries->table = table;
    SQL_TRY(entry_add(entries, table_entry(table)));
    SQL_TRY(automatic_entries_add(entries));
    entries->own_count = entries->count;
    rc = sql_indexes_visit(table->sql, table, index_entry_add, entries);
out:
    if (rc != KILN_OK)
        sql_entries_free(table);
    return rc;
}

struct ranking {
    kiln_sql *sql;
    struct ranked {
        uint64_t rank;
        uint32_t at;
        struct entry entry;
    } * items;
    uint32_t count, capacity;
};

static kiln_status
ranked_add(struct ranking *ranking, const struct entry *entry, uint64_t rank)
{
    kiln_status rc = sql_grow(ranking->sql, (void *)&ranking->items, sizeof(*ranking->items),
                              ranking->count, &ranking->capacity);

    if (rc == KILN_OK)
        ranking->items[ranking->count++] = (struct ranked){rank, 0, *entry};
    return rc;
}

static int
rank_order(const void *left, const void *right)
{
    const struct ranked *a = *(struct ranked *const *)left, *b = *(struct ranked *const *)right;

    return a->rank != b->rank ? (a->rank > b->rank) - (a->rank < b->rank)
                              : (a->at > b->at) - (a->at < b->at);
}

/* Lists the tables by container, then the other indexes, then the views and triggers. */
static kiln_status
entries_collect(struct ranking *ranking)
{
    kiln_sql *sql = ranking->sql;
    struct entry entry = {"table",
                          "sqlite_sequence",
                          "sqlite_sequence",
                          "CREATE TABLE sqlite_sequence(name,seq)",
                          0,
                          0,
                          NULL};
    kiln_status rc = KILN_OK;

    for (size_t t = 0; t < sql->table_count; t++) {
        struct sql_table *table = sql->tables_by_container[t];
        if (table->entries == NULL)
            SQL_TRY(entries_load(table));
        for (uint32_t i = 0; i < table->entries->own_count; i++)
            SQL_TRY(ranked_add(ranking, &table->entries->items[i], 0));
        if (table->autoincrement && entry.page == 0) {
            entry.page = table->container;
            SQL_TRY(ranked_add(ranking, &entry, 0));
        }
    }
    for (size_t t = 0; t < sql->table_count; t++) {
        const struct sql_entries *entries = sql->tables_by_container[t]->entries;
        for (uint32_t i = entries->own_count; i < entries->count; i++)
            SQL_TRY(ranked_add(ranking, &entries->items[i], (uint64_t)entries->items[i].page));
    }
    for (uint32_t i = 0; i < sql->object_count; i++)
        if (object_entry(sql, sql->objects[i], &entry))
            SQL_TRY(ranked_add(ranking, &entry, UINT64_MAX));
out:
    return rc;
}

static void
ranked_sort(struct ranked **sorted, uint32_t count)
{
    bool is_sorted = true;

    for (uint32_t i = 0; i < count; i++) {
        sorted[i]->at = i;
        is_sorted &= i == 0 || sorted[i - 1]->rank <= sorted[i]->rank;
    }
    if (!is_sorted)
        qsort((void *)sorted, count, sizeof(void *), rank_order);
}

/* The rows are in the order of creation.  One without a stored order stays after its predecessor,
 * which for an index is the one with the next lower number. */
kiln_status
sql_master_fill(struct sql_scan *scan)
{
    struct ranking ranking = {.sql = scan->sql};
    struct ranked **sorted = NULL;
    kiln_status rc;

    SQL_TRY(entries_collect(&ranking));
    sorted = (struct ranked **)sql_alloc(ranking.count * sizeof(void *));
    if (sorted == NULL)
        SQL_TRY(sql_no_memory(scan->sql));
    for (uint32_t i = 0; i < ranking.count; i++)
        sorted[i] = &ranking.items[i];
    ranked_sort(sorted, ranking.count);
    for (uint32_t i = 0; i < ranking.count; i++)
        sorted[i]->rank =
            sorted[i]->entry.order != 0 || i == 0 ? sorted[i]->entry.order : sorted[i - 1]->rank;
    ranked_sort(sorted, ranking.count);
    for (uint32_t i = 0; i < ranking.count; i++)
        SQL_TRY(row_add(scan, &sorted[i]->entry));
    if (scan->has_statistics)
        rc = row_add(scan, &(struct entry){.type = "table",
                                           .name = SQL_STAT1,
                                           .table_name = SQL_STAT1,
                                           .text = "CREATE TABLE " SQL_STAT1 "(tbl,idx,stat)"});
out:
    sqlite3_free((void *)sorted);
    sqlite3_free(ranking.items);
    return rc;
}

/* The table may have been dropped during the scan.  sqlite_sequence has the page of another. */
kiln_status
sql_master_text(kiln_sql *sql, const kiln_datum *row, sqlite3_context *context)
{
    const kiln_datum *stored = &row[MASTER_WIDTH - 1];
    bool is_table = row[0].size == strlen("table") && memcmp(row[0].data, "table", 5) == 0;
    const struct sql_table *table =
        is_table ? sql_table_of_container(sql, (kiln_container)row[3].integer) : NULL;

    if (table == NULL || stored->type != KILN_TEXT || strlen(table->name) != row[1].size ||
        memcmp(table->name, row[1].data, row[1].size) != 0) {
        sql_result(context, stored);
        return KILN_OK;
    }
    char *text = sqlite3_mprintf("%.*s", (int)stored->size, (const char *)stored->data);
    kiln_status rc = text != NULL ? sql_read(sql) : sql_no_memory(sql);
    if (rc == KILN_OK)
        rc = sql_settings_show(table, &text);
    sqlite3_result_text(context, text, -1, sqlite3_free);
    return rc == KILN_NOTFOUND ? sql->status = KILN_OK : rc;
}

/* ---- the listings ---------------------------------------------------------------------------- */

/* A dump of a SQLite database may have samples, which kiln does not need. */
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
    {"sqlite$master", MASTER_COLUMNS, MASTER_WIDTH, false, sql_master_fill, NULL},
    {"sqlite$schema", MASTER_COLUMNS, MASTER_WIDTH, false, sql_master_fill, NULL},
    {SQL_STAT1, SQL_STAT1_COLUMNS, SQL_STAT1_KEY + 1, false, sql_statistics_fill,
     sql_statistics_change},
    {"sqlite_stat4", "tbl, idx, neq, nlt, ndlt, sample", 6, false, nothing_fill, nothing_change},
    {0},
};
