/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_views.c -- copies the stored views into a connection's own schema.
 *
 * They go into main, or in a program's own connection into temp.  A rollback may remove them or
 * bring old ones back.  So a further view, the *marker*, says which are there and how to drop them.
 * While the marker is the one that the session has made last, only changed views are replaced.
 */
#include "sql/read/sql_index_use.h"
#include "sql/rewrite/sql_quotes.h"
#include "sql/rewrite/sql_rewrite.h"
#include "sql/schema/sql_temp_objects.h"
#include "sql/sql_schema_internal.h"
#include "sql/sql_write_internal.h"

enum { RESERVED_NAMES_MAX = 1000 };

/* Takes over a text from sqlite3_mprintf, and ignores errors. */
static void
attempt(kiln_sql *sql, char *text)
{
    sqlite3_stmt *statement = NULL;

    if (text != NULL && sqlite3_prepare_v2(sql->sqlite, text, -1, &statement, NULL) == SQLITE_OK)
        (void)sqlite3_step(statement);
    sqlite3_finalize(statement);
    sqlite3_free(text);
}

/* ---- views ----------------------------------------------------------------------------------- */

static bool
is_installed(const kiln_sql *sql, const struct sql_object *object)
{
    return object->type >= SQL_TRIGGER && sql_object_find(sql, SQL_VIEW, object->table) != NULL;
}

static int64_t
signature_of(const kiln_sql *sql)
{
    uint64_t hash = sql->views != NULL ? sql->views->corrections : 0;

    for (uint32_t i = 0; i < sql->object_count; i++)
        if (sql->objects[i]->type == SQL_VIEW || is_installed(sql, sql->objects[i]))
            hash = sql_hash_add(hash + (sql_table_find(sql, sql->objects[i]->table) != NULL),
                                sql->objects[i]->text);
    return (int64_t)(hash >> 1 | 1);
}

/* The signature of the views that the connection has; -1 if it has none. */
static int64_t
marker_ask(kiln_sql *sql)
{
    sqlite3_stmt *marker = NULL;
    bool internal = sql->internal;
    int64_t signature = -1;
    char text[64];

    sql->internal = true;
    sqlite3_snprintf(sizeof(text), text, "SELECT signature FROM %s.kiln$views",
                     sql_views_schema(sql));
    if (sqlite3_prepare_v2(sql->sqlite, text, -1, &marker, NULL) == SQLITE_OK)
        signature = sqlite3_step(marker) == SQLITE_ROW ? sqlite3_column_int64(marker, 0) : 0;
    sqlite3_finalize(marker);
    sql->internal = internal;
    return signature;
}

bool
sql_views_differ(kiln_sql *sql)
{
    if (!sql_has_seen(sql, SQL_SEEN_VIEW) || sql->views_state == SQL_VIEWS_CURRENT)
        return false;
    int64_t found = marker_ask(sql), wanted = signature_of(sql);
    if (found == wanted && sqlite3_get_autocommit(sql->sqlite))
        sql->views_state = SQL_VIEWS_CURRENT;
    return found >= 0 && found != wanted;
}

static kiln_status
views_drop(kiln_sql *sql)
{
    sqlite3_stmt *marker = NULL;
    char *script = NULL;
    kiln_status rc;

    SQL_TRY(sql_prepare_owned(
        sql, sqlite3_mprintf("SELECT script FROM %s.kiln$views", sql_views_schema(sql)), &marker));
    SQL_TRY(sql_sqlite(sql, sql->sqlite, sqlite3_step(marker)));
    SQL_TRY(sql_copy(sql, (const char *)sqlite3_column_text(marker, 0), &script));
    sqlite3_reset(marker);
    rc = sql_run(sql, sql->sqlite, script);
out:
    sqlite3_finalize(marker);
    sqlite3_free(script);
    return rc;
}

/* A view that this connection cannot have is left out, so a statement that needs it fails. */
static kiln_status
view_create(kiln_sql *sql, const struct sql_object *view)
{
    static const char start[] = "CREATE VIEW ";

    if (strncmp(view->text, start, strlen(start)) != 0 ||
        (!sql->owns_sqlite && sql_stored_text_check(sql, view->text) != KILN_OK))
        return KILN_INVALID;
    sqlite3_stmt *statement = NULL;
    char *text = NULL;
    kiln_status rc = sql_view_text(sql, view, &text);
    if (rc == KILN_OK)
        rc = sql_prepare_owned(sql,
                               sqlite3_mprintf("CREATE %sVIEW %s", sql->owns_sqlite ? "" : "TEMP ",
                                               text + strlen(start)),
                               &statement);
    sqlite3_free(text);
    if (rc == KILN_OK)
        rc = sql_sqlite(sql, sql->sqlite, sqlite3_step(statement));
    sqlite3_finalize(statement);
    return rc;
}

/* A program's own connection runs no stored trigger.  It gets three that refuse the write. */
static kiln_status
refusals_create(kiln_sql *sql, const char *view)
{
    static const char *const verbs[] = {"INSERT", "UPDATE", "DELETE"};
    kiln_status rc = KILN_OK;

    for (size_t i = 0; i < sizeof(verbs) / sizeof(*verbs) && rc == KILN_OK; i++)
        rc = sql_run_owned(sql, sql->sqlite,
                           sqlite3_mprintf("CREATE TEMP TRIGGER \"kiln$%s %w\" INSTEAD OF %s ON "
                                           "\"%w\" BEGIN SELECT RAISE(ABORT, %Q); END",
                                           verbs[i], view, verbs[i], view, SQL_ONLY_READS));
    return rc;
}

static kiln_status
triggers_create(kiln_sql *sql, const char *view)
{
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < sql->object_count && rc == KILN_OK; i++) {
        char *text = NULL;
        if (sql->objects[i]->type != SQL_TRIGGER ||
            sqlite3_stricmp(sql->objects[i]->table, view) != 0)
            continue;
        if (!sql->owns_sqlite)
            return refusals_create(sql, view);
        rc = sql_trigger_stub(sql, sql->objects[i], &text);
        if (rc == KILN_OK)
            rc = sql_run(sql, sql->sqlite, text);
        sqlite3_free(text);
    }
    return rc;
}

/* A view that has been left out is tried again. */
static kiln_status
copy_renew(kiln_sql *sql, struct sql_view *view)
{
    kiln_status rc = KILN_OK;

    if (view->made != 0)
        SQL_TRY(sql_run_owned(
            sql, sql->sqlite,
            sqlite3_mprintf("DROP VIEW IF EXISTS %s.\"%w\"", sql_views_schema(sql), view->name)));
    view->made = 0;
    if (view->object == NULL)
        goto out;
    rc = view_create(sql, view->object);
    view->made = rc == KILN_OK ? view->wanted : 0;
    if (rc == KILN_OK)
        rc = triggers_create(sql, view->name);
    else if (sql_view_is_left_out(rc))
        rc = sql->status = KILN_OK;
out:
    return rc;
}

/* `found` is the marker's signature.  A failure leaves it 0, so the next attempt starts again. */
static kiln_status
copies_renew(kiln_sql *sql, int64_t found, int64_t wanted)
{
    struct sql_views *views = sql->views;
    const char *schema = sql_views_schema(sql);
    bool is_listed = found > 0 && found == views->made;
    kiln_status rc = KILN_OK;

    views->made = 0;
    SQL_ASSERT(sql->views_state != SQL_VIEWS_CURRENT);
    sql->views_state = SQL_VIEWS_UNCOMMITTED;
    if (found >= 0)
        rc = is_listed ? sql_run_owned(sql, sql->sqlite,
                                       sqlite3_mprintf("DROP VIEW %s.kiln$views", schema))
                       : views_drop(sql);
    if (rc != KILN_OK)
        return rc;
    sqlite3_str *drops = sqlite3_str_new(NULL);
    for (struct sql_view *view = views->items; view != SQL_ITEMS_END(views); view++) {
        view->made = is_listed ? view->made : 0;
        if (view->made != view->wanted && rc == KILN_OK)
            rc = copy_renew(sql, view);
        if (view->made != 0)
            sqlite3_str_appendf(drops, "DROP VIEW IF EXISTS %s.\"%w\";", schema, view->name);
    }
    sqlite3_str_appendf(drops, "DROP VIEW %s.kiln$views", schema);
    char *script = sqlite3_str_finish(drops);
    views->made = rc == KILN_OK ? wanted : 0;
    attempt(sql, sqlite3_mprintf("CREATE VIEW %s.kiln$views(signature, script) AS SELECT %lld, %Q",
                                 schema, (long long)views->made, script));
    sqlite3_free(script);
    return rc;
}

/* SQLite drops the temporary triggers of a copy with it.  Those of a view that is gone fail here. */
static kiln_status
copies_renew_with_triggers(kiln_sql *sql, int64_t found, int64_t wanted)
{
    static const char query[] =
        "SELECT 'CREATE TEMP TRIGGER IF NOT EXISTS' || substr(sql, length('CREATE TRIGGER ')) "
        "FROM sqlite_temp_master WHERE type = 'trigger' ORDER BY rowid";
    struct sql_rows triggers = {0};
    sqlite3_stmt *list = NULL;
    kiln_status rc;

    if (sql->owns_sqlite && sql_has_seen(sql, SQL_SEEN_TEMP)) {
        SQL_TRY(
            sql_sqlite(sql, sql->sqlite, sqlite3_prepare_v2(sql->sqlite, query, -1, &list, NULL)));
        SQL_TRY(sql_rows_collect(sql, &triggers, list));
    }
    rc = copies_renew(sql, found, wanted);
    for (size_t i = 0; i < triggers.count; i++)
        attempt(sql, sqlite3_mprintf("%s", (const char *)triggers.values[i].data));
out:
    sqlite3_finalize(list);
    sql_rows_free(&triggers);
    return rc;
}

/* These writes change only the connection, so PRAGMA query_only must not prevent them. */
static kiln_status
objects_renew(kiln_sql *sql, int64_t found, int64_t wanted)
{
    const bool has_temporaries =
        sql_has_seen(sql, SQL_SEEN_VIEW) && sql_has_seen(sql, SQL_SEEN_TEMP) && sql->owns_sqlite;
    kiln_status rc = KILN_OK;

    if (found == wanted && !has_temporaries)
        return rc;
    const bool is_query_only = sql_ask(sql, "PRAGMA query_only") > 0;

    if (is_query_only)
        SQL_TRY(sql_run(sql, sql->sqlite, "PRAGMA query_only = OFF"));
    if (found != wanted)
        SQL_TRY(copies_renew_with_triggers(sql, found, wanted));
    if (has_temporaries)
        rc = sql_temp_objects_renew(sql);
out:
    if (is_query_only && sql_run(sql, sql->sqlite, "PRAGMA query_only = ON") != KILN_OK)
        rc = sql->status;
    return rc;
}

/* In a database in memory, a plain CREATE TABLE would hide kiln's table and lose the rows.  An
 * index of the same name makes it fail. */
static void
names_reserve(kiln_sql *sql)
{
    const char *file = sqlite3_db_filename(sql->sqlite, "main");
    struct sql_rows names = {0};
    sqlite3_stmt *query = NULL;

    if ((file != NULL && file[0] != '\0') || sql->table_count == 0)
        return;
    attempt(sql, sqlite3_mprintf("CREATE TABLE IF NOT EXISTS main.kiln$names(x)"));
    if (sql_prepare(sql,
                    "SELECT name FROM main.sqlite_master WHERE tbl_name = 'kiln$names' AND "
                    "type = 'index' ORDER BY name COLLATE NOCASE",
                    &query) == KILN_OK)
        (void)sql_rows_collect(sql, &names, query);
    sqlite3_finalize(query);
    size_t count = sql->table_count < RESERVED_NAMES_MAX ? sql->table_count : RESERVED_NAMES_MAX;
    for (size_t i = 0, t = 0; i < names.count || t < count;) { /* both lists are sorted */
        char name[SQL_NAME_BYTES];
        if (i < names.count)
            sqlite3_snprintf(sizeof(name), name, "%.*s", (int)names.values[i].size,
                             (const char *)names.values[i].data);
        int order = i == names.count ? 1
                    : t == count     ? -1
                                     : sqlite3_stricmp(name, sql->tables[t]->name);
        if (order < 0 && sql_table_find(sql, name) == NULL)
            attempt(sql, sqlite3_mprintf("DROP INDEX main.\"%w\"", name));
        if (order > 0)
            attempt(sql, sqlite3_mprintf("CREATE INDEX IF NOT EXISTS main.\"%w\" ON kiln$names(x)",
                                         sql->tables[t]->name));
        i += order <= 0;
        t += order >= 0;
    }
    sql_rows_free(&names);
}

/* SQLite keeps the columns of the views of a schema until it compiles a DROP for one of them. */
static void
columns_forget(kiln_sql *sql)
{
    sqlite3_stmt *names = NULL;

    (void)sqlite3_prepare_v2(
        sql->sqlite,
        "SELECT 'DROP VIEW main.kiln$views' UNION ALL SELECT printf('DROP VIEW "
        "temp.\"%w\"', min(name)) FROM sqlite_temp_master WHERE type = 'view'",
        -1, &names, NULL);
    while (names != NULL && sqlite3_step(names) == SQLITE_ROW) {
        const char *text = (const char *)sqlite3_column_text(names, 0);
        sqlite3_stmt *drop = NULL;
        if (text != NULL)
            (void)sqlite3_prepare_v2(sql->sqlite, text, -1, &drop, NULL);
        sqlite3_finalize(drop);
    }
    sqlite3_finalize(names);
}

/* A program's own connection does not report its commits. */
static bool
copies_are_committed(const kiln_sql *sql)
{
    if (!sql_has_seen(sql, SQL_SEEN_VIEW) || sqlite3_get_autocommit(sql->sqlite))
        return true;
    return sql->owns_sqlite && sql->views_state != SQL_VIEWS_UNCOMMITTED;
}

kiln_status
sql_views_install(kiln_sql *sql)
{
    sqlite3_stmt *stepped = sql->stepped, *innermost = sql->innermost;
    kiln_status rc = KILN_OK;

    if (sql->views_state == SQL_VIEWS_CURRENT || sql->depth > 0)
        return KILN_OK;
    if (!sql->owns_sqlite)
        names_reserve(sql);
    const bool has_changed =
        sql_has_seen(sql, SQL_SEEN_VIEW) && (sql->views == NULL || !sql->views->is_current);

    if (has_changed) {
        if ((rc = sql_views_list(sql)) != KILN_OK)
            return rc;
        sql->views->signature = signature_of(sql);
    }
    const int64_t wanted = sql_has_seen(sql, SQL_SEEN_VIEW) ? sql->views->signature : 0;
    const int64_t found = sql_has_seen(sql, SQL_SEEN_VIEW) ? marker_ask(sql) : wanted;

    sql->internal = true;
    sql->stepped = sql->innermost = NULL;
    if (has_changed || (sql_has_native_names(sql) && sql->views_generation != sql->generation))
        columns_forget(sql);
    sql->views_generation = sql->generation;
    rc = objects_renew(sql, found, wanted);
    sql->internal = false;
    sql->stepped = stepped;
    sql->innermost = innermost;
    if (rc == KILN_OK && copies_are_committed(sql))
        sql->views_state = SQL_VIEWS_CURRENT;
    return rc;
}
