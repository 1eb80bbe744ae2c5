/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_catalog.c -- keeps one table for each container.
 *
 * Each table is registered as a module of its own name, which makes it an eponymous virtual table.
 * That writes nothing to SQLite's schema, and SQLite asks for the columns only at the first use.
 *
 * sql_sync finds what has changed in three places, and replaces only the tables that it concerns:
 *
 * - the dictionary, which the engine compares with the version of the last sync
 * - the objects (sql_objects.c)
 * - the declarations that tables have read
 *
 * The session's own DDL notes the objects and declarations that it writes.  After any other change,
 * such as a commit of another session or a rollback, they are all compared with the stored ones.
 */
#include <stdlib.h>

#include "sql/sql_schema_internal.h"

/* The differences in the dictionary. */
struct changes {
    kiln_sql *sql;
    kiln_container *containers; /* defined, dropped or changed; some of them twice */
    uint32_t count, capacity;
    kiln_status status;
};

/* Tables that are not registered yet. */
struct listing {
    kiln_sql *sql;
    struct sql_table **tables;
    uint32_t count, capacity;
};

/* ---- names ----------------------------------------------------------------------------------- */

bool
sql_name_is_reserved(const kiln_sql *sql, const char *name)
{
    return sqlite3_stricmp(name, "kiln_schema") == 0 || sqlite3_stricmp(name, "kiln_each") == 0 ||
           sql->upcalls->listing_find(name) != NULL || sqlite3_strnicmp(name, "kiln$", 5) == 0;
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
    if (sql->owns_sqlite && !sql_has_native_names(sql))
        return false;
    if ((!sql->owns_sqlite || sql_table_find(sql, name) == NULL) &&
        sqlite3_table_column_metadata(sql->sqlite, NULL, name, NULL, NULL, NULL, NULL, NULL,
                                      NULL) == SQLITE_OK)
        return true;
    if (!sql->owns_sqlite && sql_object_find(sql, SQL_VIEW, name) != NULL)
        return false;
    return sql_schema_has(sql, "temp", name);
}

/* ---- finding tables -------------------------------------------------------------------------- */

/* The place of the first table that does not sort before the name. */
static size_t
name_place(const kiln_sql *sql, const char *name)
{
    size_t low = 0, high = sql->table_count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = sqlite3_stricmp(name, sql->tables[middle]->name);
        if (order == 0)
            return middle;
        if (order < 0)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

static size_t
container_place(const kiln_sql *sql, kiln_container container)
{
    size_t low = 0, high = sql->table_count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (sql->tables_by_container[middle]->container < container)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct sql_table *
sql_table_find(const kiln_sql *sql, const char *name)
{
    size_t at = name_place(sql, name);

    return at < sql->table_count && sqlite3_stricmp(name, sql->tables[at]->name) == 0
               ? sql->tables[at]
               : NULL;
}

struct sql_table *
sql_table_of_container(const kiln_sql *sql, kiln_container container)
{
    if (sql->tables_by_container == NULL) /* a session without a database */
        return container < sql->table_count ? sql->tables[container] : NULL;
    size_t at = container_place(sql, container);
    return at < sql->table_count && sql->tables_by_container[at]->container == container
               ? sql->tables_by_container[at]
               : NULL;
}

struct sql_table *
sql_table_of_token(const kiln_sql *sql, struct sql_token token)
{
    char name[SQL_NAME_BYTES];

    return sql_token_name(token, name) ? sql_table_find(sql, name) : NULL;
}

/* ---- adding and removing tables -------------------------------------------------------------- */

/* Takes over a name from sqlite3_mprintf. */
static kiln_status
table_new(kiln_sql *sql, kiln_container container, char *name, struct sql_table **table_out)
{
    struct sql_table *table = *table_out = name != NULL ? sql_alloc(sizeof(*table)) : NULL;

    if (table == NULL) {
        sqlite3_free(name);
        return sql_no_memory(sql);
    }
    *table = (struct sql_table){.sql = sql, .references = 1, .container = container, .name = name};
    sql->references++;
    return KILN_OK;
}

static kiln_status
tables_grow(kiln_sql *sql)
{
    struct sql_table ***arrays[] = {&sql->tables, &sql->tables_by_container};
    size_t capacity = 2 * sql->table_count + 16;

    if (sql->table_count < sql->table_capacity)
        return KILN_OK;
    for (size_t i = 0; i < 2; i++) {
        void *grown = sqlite3_realloc64((void *)*arrays[i], capacity * sizeof(void *));
        if (grown == NULL)
            return sql_no_memory(sql);
        *arrays[i] = (struct sql_table **)grown;
    }
    sql->table_capacity = capacity;
    return KILN_OK;
}

static void
array_insert(struct sql_table **tables, size_t count, size_t at, struct sql_table *table)
{
    memmove((void *)(tables + at + 1), (void *)(tables + at), (count - at) * sizeof(void *));
    tables[at] = table;
}

static void
array_remove(struct sql_table **tables, size_t count, size_t at, const struct sql_table *table)
{
    SQL_ASSERT(at < count && tables[at] == table);
    memmove((void *)(tables + at), (void *)(tables + at + 1), (count - at - 1) * sizeof(void *));
}

/* The module takes over the table, also after an error.  The session only points to it. */
static kiln_status
table_add(struct sql_table *table)
{
    kiln_sql *sql = table->sql;

    sql->upcalls->rules_drop(sql);
    sql->upcalls->views_note(sql, table->name);
    if (tables_grow(sql) != KILN_OK) {
        sql_table_release(table);
        return sql->status;
    }
    if (sqlite3_create_module_v2(sql->sqlite, table->name, sql->upcalls->table_module, table,
                                 sql_table_release) != SQLITE_OK)
        return sql_no_memory(sql);
    table->registered = true;
    array_insert(sql->tables, sql->table_count, name_place(sql, table->name), table);
    array_insert(sql->tables_by_container, sql->table_count, container_place(sql, table->container),
                 table);
    sql->table_count++;
    return KILN_OK;
}

/* A running statement keeps its old table alive. */
static void
table_remove(struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    char name[SQL_ROW_NAME_BYTES];

    sql->upcalls->rules_drop(sql);
    sql->upcalls->views_note(sql, table->name);
    sql_table_outdate(table);
    array_remove(sql->tables, sql->table_count, name_place(sql, table->name), table);
    array_remove(sql->tables_by_container, sql->table_count, container_place(sql, table->container),
                 table);
    sql->table_count--;
    table->references++; /* SQLite reads the name after it has released the module */
    if (table->has_row_module)
        sqlite3_create_module(sql->sqlite, sql_row_name(table, name), NULL, NULL);
    sqlite3_create_module(sql->sqlite, table->name, NULL, NULL);
    sql_table_release(table);
}

void
sql_table_outdate(struct sql_table *table)
{
    table->outdated = true;
}

/* Replaces a table by its next version, which is loaded at its first use. */
static kiln_status
table_renew(struct sql_table *old)
{
    struct sql_table *table;
    kiln_status rc = table_new(old->sql, old->container, sqlite3_mprintf("%s", old->name), &table);

    if (rc != KILN_OK)
        return rc;
    table->null_tests = old->null_tests | old->null_tests_next;
    table->needs_scan = old->needs_scan;
    table->paths = old->paths;
    old->paths = NULL;
    table_remove(old);
    return table_add(table);
}

/* ---- following the dictionary ---------------------------------------------------------------- */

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
            renamed = listing->sql->has_numbered_names = true;
        }
    }
    return KILN_OK;
}

/* Removes the container's table if that has lost its name, and lists its successor. */
static kiln_status
container_follow(struct listing *listing, kiln_container container)
{
    kiln_sql *sql = listing->sql;
    struct sql_table *old = sql_table_of_container(sql, container);
    char name[KILN_NAME_MAX + 1];
    kiln_status rc = kiln_container_name(sql->txn, container, name, sizeof(name));

    if (rc != KILN_OK && rc != KILN_NOTFOUND)
        return sql_kiln(sql, rc);
    if (old != NULL && rc == KILN_OK && strcmp(old->name, name) == 0) {
        sql_table_outdate(old);
        return KILN_OK;
    }
    if (old != NULL)
        table_remove(old);
    if (rc == KILN_NOTFOUND)
        return KILN_OK;
    SQL_TRY(sql_grow(sql, (void *)&listing->tables, sizeof(void *), listing->count,
                     &listing->capacity));
    SQL_TRY(table_new(
        sql, container,
        sqlite3_mprintf(sql_name_is_reserved(sql, name) ? "%s:%u" : "%s", name, container),
        &listing->tables[listing->count]));
    listing->count++;
out:
    return rc;
}

static int
number_order(const void *left, const void *right)
{
    uint32_t a = *(const uint32_t *)left, b = *(const uint32_t *)right;

    return (a > b) - (a < b);
}

/* Returns KILN_EXISTS, without a message, if a table that stays may need another name. */
static kiln_status
containers_follow(struct changes *changes)
{
    kiln_sql *sql = changes->sql;
    struct listing listing = {.sql = sql};
    uint64_t generation = sql->generation;
    uint32_t added = 0;
    kiln_status rc = KILN_OK;

    if (changes->count > 1)
        qsort(changes->containers, changes->count, sizeof(kiln_container), number_order);
    for (uint32_t i = 0; i < changes->count; i++)
        if (i == 0 || changes->containers[i] != changes->containers[i - 1])
            SQL_TRY(container_follow(&listing, changes->containers[i]));
    if (sql->has_numbered_names && sql->generation != generation)
        SQL_TRY(KILN_EXISTS);
    SQL_TRY(listing_sort(&listing));
    while (added < listing.count) {
        SQL_TRY(sql_table_find(sql, listing.tables[added]->name) != NULL ? KILN_EXISTS : KILN_OK);
        SQL_TRY(table_add(listing.tables[added++]));
    }
out:
    while (added < listing.count)
        sql_table_release(listing.tables[added++]);
    sqlite3_free((void *)listing.tables);
    return rc;
}

static bool
table_has_field(const struct sql_table *table, kiln_field field)
{
    for (uint32_t i = 0; i < table->column_count; i++)
        for (uint32_t depth = 0; depth < table->columns[i].path_count; depth++)
            if (table->columns[i].path[depth] == field)
                return true;
    return false;
}

/* A shared field, or with field 0 an index over all containers, has changed. */
static void
users_outdate(kiln_sql *sql, kiln_field field)
{
    sql->upcalls->rules_drop(sql);
    for (size_t i = 0; i < sql->table_count; i++) {
        sql->upcalls->entries_free(sql->tables[i]);
        if (field == 0 || table_has_field(sql->tables[i], field))
            sql_table_outdate(sql->tables[i]);
    }
}

static void
change_note(void *context, kiln_container container, kiln_field field, bool is_new)
{
    struct changes *changes = context;
    kiln_sql *sql = changes->sql;
    struct sql_table *table = sql_table_of_container(sql, container);

    if (changes->status != KILN_OK)
        return;
    if (container == 0 && !is_new) {
        users_outdate(sql, field);
    } else if (field == 0 && !is_new) {
        changes->status = sql_grow(sql, (void *)&changes->containers, sizeof(container),
                                   changes->count, &changes->capacity);
        if (changes->status == KILN_OK)
            changes->containers[changes->count++] = container;
    } else if (table != NULL && (field != 0 || table->inferred)) {
        sql_table_outdate(table); /* a declaration decides the columns, whatever their list says */
    }
}

/* Without sql->dictionary, all tables are listed again.  An error leaves the session without it. */
static kiln_status
dictionary_follow(struct changes *changes)
{
    kiln_sql *sql = changes->sql;
    kiln_dictionary *earlier = sql->dictionary;
    kiln_status rc;

    sql->dictionary = NULL;
    while (earlier == NULL && sql->table_count > 0)
        table_remove(sql->tables[sql->table_count - 1]);
    sql->has_numbered_names &= earlier != NULL;
    changes->count = 0;
    SQL_KILN(sql,
             kiln_dictionary_compare(sql->txn, earlier, change_note, changes, &sql->dictionary));
    SQL_TRY(changes->status);
    rc = containers_follow(changes);
out:
    kiln_dictionary_release(earlier);
    if (rc != KILN_OK) {
        kiln_dictionary_release(sql->dictionary);
        sql->dictionary = NULL;
    }
    return rc;
}

/* ---- synchronizing --------------------------------------------------------------------------- */

/* Changing a setting of the planner makes SQLite compile every statement again. */
void
sql_statements_expire(kiln_sql *sql)
{
    sqlite3 *sqlite = sql->sqlite;
    int enabled = 0;

    sql->has_outgrown_plans = false;
    sqlite3_db_config(sqlite, SQLITE_DBCONFIG_ENABLE_QPSG, -1, &enabled);
    sqlite3_db_config(sqlite, SQLITE_DBCONFIG_ENABLE_QPSG, !enabled, NULL);
    sqlite3_db_config(sqlite, SQLITE_DBCONFIG_ENABLE_QPSG, enabled, NULL);
}

/* Its columns depend on more than the schema: on a survey or a scan, or on the collations and
 * functions of the connection.  Any change may also have repaired a misfit. */
static bool
is_unstable(const struct sql_table *table)
{
    const bool is_unlisted = table->imposed || (table->inferred && !table->is_listed);

    return table->loaded && (is_unlisted || table->refusal != NULL);
}

static kiln_status
declarations_compare(kiln_sql *sql)
{
    kiln_status rc = KILN_OK;

    for (size_t i = 0; i < sql->table_count; i++) {
        struct sql_table *table = sql->tables[i];
        if (is_unstable(table))
            sql_table_outdate(table);
        if (!sql->defines && table->stored.is_known)
            SQL_TRY(sql_declaration_compare(table));
    }
out:
    return rc;
}

static kiln_status
schema_follow(kiln_sql *sql)
{
    struct changes changes = {.sql = sql};
    kiln_status rc = dictionary_follow(&changes);

    if (rc == KILN_EXISTS)
        rc = dictionary_follow(&changes);
    SQL_REQUIRE(sql, rc != KILN_EXISTS);
    SQL_TRY(rc);
    SQL_TRY(sql_objects_sync(sql));
    SQL_TRY(declarations_compare(sql));
    for (size_t i = 0; i < sql->table_count; i++)
        if (sql->tables[i]->outdated)
            SQL_TRY(table_renew(sql->tables[i]));
out:
    if (rc != KILN_OK) { /* some differences may be lost */
        kiln_dictionary_release(sql->dictionary);
        sql->dictionary = NULL;
    }
    sqlite3_free(changes.containers);
    return rc;
}

/* After a change of the tables or objects. */
static void
generation_follow(kiln_sql *sql)
{
    if (sql->views_state == SQL_VIEWS_CURRENT)
        sql->views_state = SQL_VIEWS_UNCHECKED;
    sql_statements_expire(sql);
}

kiln_status
sql_sync(kiln_sql *sql, bool *changed_out)
{
    uint64_t stamp, generation = sql->generation;
    kiln_status rc;

    if (sql->depth > 0) /* a write keeps its tables, although a document may define fields */
        return KILN_OK;
    SQL_KILN(sql, kiln_dictionary_stamp(sql->txn, &stamp));
    if (sql->stamp_known && stamp == sql->stamp)
        goto out;
    SQL_TRY(sql_sequence_save(sql));
    if (!sql->stamp_known)
        sql->upcalls->rules_drop(sql);
    if (!sql->stamp_known && !sql->defines) /* a temporary table may now hide one of kiln's */
        sql->upcalls->views_note(sql, NULL);
    rc = schema_follow(sql);
    sql->stamp = stamp;
    sql->stamp_known = rc == KILN_OK;
    if (sql->generation == generation)
        goto out;
    generation_follow(sql);
    if (changed_out != NULL)
        *changed_out = true;
out:
    return rc;
}

kiln_status
sql_tables_renew(kiln_sql *sql)
{
    const uint64_t generation = sql->generation;
    kiln_status rc = KILN_OK;

    for (size_t i = 0; i < sql->table_count && sql->depth == 0 && rc == KILN_OK; i++)
        if (sql->tables[i]->outdated)
            rc = table_renew(sql->tables[i]);
    if (sql->generation != generation)
        generation_follow(sql);
    return rc;
}

kiln_status
sql_refresh(kiln_sql *sql)
{
    kiln_status rc = sql_read(sql);

    if (rc == KILN_OK)
        rc = sql_sync(sql, NULL);
    return rc == KILN_OK ? sql->upcalls->views_install(sql) : rc;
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

const char *
sql_row_name(const struct sql_table *table, char name_out[SQL_ROW_NAME_BYTES])
{
    return sqlite3_snprintf(SQL_ROW_NAME_BYTES, name_out, "kiln$%u", table->container);
}
