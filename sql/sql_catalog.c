/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_catalog.c -- keeps one table for each container.
 *
 * Each table is registered as a module of its own name, which makes it an eponymous virtual table.
 * That writes nothing to SQLite's schema, and SQLite asks for the columns only at the first use.
 */
#include <stdlib.h>

#include "sql/sql_internal.h"

struct listing {
    kiln_sql *sql;
    struct sql_table **tables;
    uint32_t count, capacity;
    kiln_status status;
};

bool
sql_name_is_reserved(const char *name)
{
    return sqlite3_stricmp(name, "kiln_schema") == 0 || sqlite3_stricmp(name, "kiln_each") == 0 ||
           sql_name_is_listing(name) || sqlite3_strnicmp(name, "kiln$", 5) == 0;
}

bool
sql_schema_has(kiln_sql *sql, const char *schema, const char *name)
{
    char *text = sqlite3_mprintf("SELECT 1 FROM \"%w\".sqlite_master WHERE type IN ('table', "
                                 "'view') AND name = %Q COLLATE NOCASE",
                                 schema, name);
    bool found = sql_ask(sql, text) > 0;

    sqlite3_free(text);
    return found;
}

/* In a session's own connection, sql_prepare puts kiln's tables before the attached ones. */
bool
sql_name_is_native(kiln_sql *sql, const char *name)
{
    if (sql->owns_sqlite && !sql->has_native_names)
        return false;
    if ((!sql->owns_sqlite || sql_table_find(sql, name) == NULL) &&
        sqlite3_table_column_metadata(sql->sqlite, NULL, name, NULL, NULL, NULL, NULL, NULL,
                                      NULL) == SQLITE_OK)
        return true;
    if (!sql->owns_sqlite && sql_object_find(sql, SQL_VIEW, name) != NULL)
        return false;
    return sql_schema_has(sql, "temp", name);
}

static int
container_list(void *context, const kiln_container_info *info)
{
    struct listing *listing = context;
    kiln_sql *sql = listing->sql;
    bool reserved = sql_name_is_reserved(info->name);
    struct sql_table *table;
    kiln_status rc;

    SQL_TRY(sql_grow(sql, (void *)&listing->tables, sizeof(void *), listing->count,
                     &listing->capacity));
    table = sql_alloc(sizeof(*table));
    if (table == NULL)
        SQL_TRY(sql_no_memory(sql));
    *table = (struct sql_table){.sql = sql, .references = 1, .container = info->container};
    sql->references++;
    listing->tables[listing->count++] = table;
    table->name = sqlite3_mprintf(reserved ? "%s:%u" : "%s", info->name, info->container);
    if (table->name == NULL)
        rc = sql_no_memory(sql);
out:
    listing->status = rc;
    return rc != KILN_OK;
}

static int
table_order(const void *left, const void *right)
{
    const struct sql_table *a = *(struct sql_table *const *)left;
    const struct sql_table *b = *(struct sql_table *const *)right;
    int order = sqlite3_stricmp(a->name, b->name);

    return order != 0 ? order : (a->container > b->container) - (a->container < b->container);
}

/* SQL ignores case and kiln does not, so the later of two such names gets its number appended. */
static kiln_status
listing_sort(struct listing *listing)
{
    for (bool renamed = listing->count > 1; renamed;) {
        renamed = false;
        qsort((void *)listing->tables, listing->count, sizeof(void *), table_order);
        for (uint32_t i = listing->count - 1; i > 0; i--) {
            struct sql_table *table = listing->tables[i];
            if (sqlite3_stricmp(table->name, listing->tables[i - 1]->name) != 0)
                continue;
            table->name = sqlite3_mprintf("%z:%u", table->name, table->container);
            if (table->name == NULL)
                return sql_no_memory(listing->sql);
            renamed = true;
        }
    }
    return KILN_OK;
}

static struct sql_table **
slot_find(struct sql_table **tables, size_t count, const char *name)
{
    for (size_t low = 0, high = count; low < high;) {
        size_t middle = low + (high - low) / 2;
        int order = sqlite3_stricmp(name, tables[middle]->name);
        if (order == 0)
            return &tables[middle];
        if (order < 0)
            high = middle;
        else
            low = middle + 1;
    }
    return NULL;
}

struct sql_table *
sql_table_find(const kiln_sql *sql, const char *name)
{
    struct sql_table **slot = slot_find(sql->tables, sql->table_count, name);

    return slot != NULL ? *slot : NULL;
}

struct sql_table *
sql_table_of_container(const kiln_sql *sql, kiln_container container)
{
    for (size_t i = 0; i < sql->table_count; i++)
        if (sql->tables[i]->container == container)
            return sql->tables[i];
    return NULL;
}

struct sql_table *
sql_table_of_token(const kiln_sql *sql, struct sql_token token)
{
    char name[SQL_NAME_BYTES];

    return sql_token_name(token, name) ? sql_table_find(sql, name) : NULL;
}

/* Changing a setting of the planner makes SQLite compile every statement again. */
static void
statements_expire(sqlite3 *sqlite)
{
    int enabled = 0;

    sqlite3_db_config(sqlite, SQLITE_DBCONFIG_ENABLE_QPSG, -1, &enabled);
    sqlite3_db_config(sqlite, SQLITE_DBCONFIG_ENABLE_QPSG, !enabled, NULL);
    sqlite3_db_config(sqlite, SQLITE_DBCONFIG_ENABLE_QPSG, enabled, NULL);
}

/* A table that was never used is kept.  A running statement keeps its old table alive. */
static void
tables_retire(kiln_sql *sql, struct listing *listing)
{
    for (size_t i = 0; i < sql->table_count; i++) {
        struct sql_table *old = sql->tables[i];
        struct sql_table **slot = slot_find(listing->tables, listing->count, old->name);
        bool same = slot != NULL && (*slot)->container == old->container;
        if (same && !old->loaded && strcmp((*slot)->name, old->name) == 0) {
            sql_table_release(*slot);
            *slot = old;
            continue;
        }
        if (same) {
            (*slot)->thorough = old->thorough;
            (*slot)->paths = old->paths;
            old->paths = NULL;
        }
        if (old->has_row_module) {
            char name[SQL_ROW_NAME_BYTES];
            sqlite3_create_module(sql->sqlite, sql_row_name(old, name), NULL, NULL);
        }
        sqlite3_create_module(sql->sqlite, old->name, NULL, NULL);
    }
    sqlite3_free((void *)sql->tables);
    sql->tables = listing->tables;
    sql->table_count = 0;
}

/* The modules own the tables; sql->tables only points to them. */
static kiln_status
tables_replace(kiln_sql *sql)
{
    struct listing listing = {.sql = sql};
    SQL_ASSERT(sql->depth == 0 && sql->txn != NULL);
    kiln_status rc = kiln_container_each(sql->txn, container_list, &listing);

    rc = rc == KILN_CANCELED ? listing.status : sql_kiln(sql, rc);
    if (rc == KILN_OK)
        rc = listing_sort(&listing);
    if (rc != KILN_OK) {
        while (listing.count > 0)
            sql_table_release(listing.tables[--listing.count]);
        sqlite3_free((void *)listing.tables);
        return rc;
    }
    tables_retire(sql, &listing);
    for (uint32_t i = 0; i < listing.count; i++) {
        struct sql_table *table = listing.tables[i];
        if (table->registered ||
            sqlite3_create_module_v2(sql->sqlite, table->name, &sql_table_module, table,
                                     sql_table_release) == SQLITE_OK) {
            table->registered = true;
            sql->tables[sql->table_count++] = table;
        } else {
            rc = sql_no_memory(sql);
        }
    }
    statements_expire(sql->sqlite);
    return rc;
}

kiln_status
sql_sync(kiln_sql *sql, bool *changed_out)
{
    uint64_t stamp;
    kiln_status rc;

    if (sql->depth > 0) /* a write keeps its tables, although a document may define fields */
        return KILN_OK;
    SQL_KILN(sql, kiln_dictionary_stamp(sql->txn, &stamp));
    if (sql->stamp_known && stamp == sql->stamp)
        goto out;
    sql->stamp_known = sql->views_known = false;
    SQL_TRY(sql_sequence_save(sql));
    sql_rules_drop(sql);
    SQL_TRY(sql_objects_load(sql));
    SQL_TRY(tables_replace(sql));
    sql->stamp = stamp;
    sql->stamp_known = true;
    if (changed_out != NULL)
        *changed_out = true;
out:
    return rc;
}

kiln_status
sql_refresh(kiln_sql *sql)
{
    kiln_status rc = sql_read(sql);

    for (size_t i = 0; i < sql->table_count && rc == KILN_OK && sql->stamp_known; i++) {
        const struct sql_table *table = sql->tables[i];
        uint64_t count;
        if (table->loaded && table->inferred &&
            kiln_container_count(sql->txn, table->container, &count) == KILN_OK &&
            count > 2 * table->record_count)
            sql->stamp_known = false;
    }
    if (rc == KILN_OK)
        rc = sql_sync(sql, NULL);
    return rc == KILN_OK ? sql_views_install(sql) : rc;
}

/* ---- instances ------------------------------------------------------------------------------- */

int
sql_vtab_new(kiln_sql *sql, struct sql_table *table, const char *declaration,
             sqlite3_vtab **vtab_out)
{
    int code = declaration != NULL ? sqlite3_declare_vtab(sql->sqlite, declaration) : SQLITE_NOMEM;

    if (code != SQLITE_OK)
        return code;
    struct sql_vtab *vtab = sql_alloc(sizeof(*vtab));
    if (vtab == NULL)
        return SQLITE_NOMEM;
    sqlite3_vtab_config(sql->sqlite, SQLITE_VTAB_CONSTRAINT_SUPPORT, 1);
    /* Here the stored views are in main.  In a program's own connection they are temporary, so
     * PRAGMA trusted_schema can still keep the views and triggers of its files from kiln. */
    if (sql->owns_sqlite)
        sqlite3_vtab_config(sql->sqlite, SQLITE_VTAB_INNOCUOUS);
    vtab->sql = sql;
    vtab->table = table;
    sql->references++;
    if (table != NULL)
        table->references++;
    *vtab_out = &vtab->base;
    return SQLITE_OK;
}

int
sql_vtab_free(sqlite3_vtab *vtab)
{
    struct sql_vtab *own = (struct sql_vtab *)vtab;

    if (own->table != NULL)
        sql_table_release(own->table);
    sql_release(own->sql);
    sqlite3_free(vtab->zErrMsg);
    sqlite3_free(own);
    return SQLITE_OK;
}
