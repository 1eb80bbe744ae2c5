/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_shadow.c -- private SQLite databases that interpret definitions.
 *
 * A *shadow* is an in-memory database with empty native copies of some tables.  DDL runs there
 * first, and pragmas then reveal what it meant.
 */
#include "sql/catalog/sql_catalog.h"
#include "sql/read/sql_rank.h"
#include "sql/syntax/sql_tree.h"

enum { PROGRESS_STEPS = 4096 };

static int
shadow_progress(void *sql)
{
    return sql_poll(sql, 0, 0) != KILN_OK;
}

static int
function_connect(sqlite3 *shadow, void *declaration, int argc, const char *const *argv,
                 sqlite3_vtab **vtab_out, char **error_out)
{
    int code = sqlite3_declare_vtab(shadow, declaration);

    (void)argc, (void)argv, (void)error_out;
    *vtab_out = code == SQLITE_OK ? sql_alloc(sizeof(**vtab_out)) : NULL;
    return code == SQLITE_OK && *vtab_out == NULL ? SQLITE_NOMEM : code;
}

static int
function_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info)
{
    (void)vtab, (void)info;
    return SQLITE_ERROR;
}

static int
function_disconnect(sqlite3_vtab *vtab)
{
    sqlite3_free(vtab);
    return SQLITE_OK;
}

/* A table-valued function of kiln with its columns alone, so that ALTER can resolve a view. */
static const sqlite3_module function_module = {.xConnect = function_connect,
                                               .xBestIndex = function_best_index,
                                               .xDisconnect = function_disconnect};

kiln_status
sql_shadow_open(kiln_sql *sql, sqlite3 **shadow_out)
{
    static char each[] = SQL_EACH_DECLARATION, search[] = SQL_SEARCH_DECLARATION;
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX;

    if (sqlite3_open_v2(":memory:", shadow_out, flags, NULL) != SQLITE_OK) {
        sqlite3_close(*shadow_out);
        *shadow_out = NULL;
        return sql_no_memory(sql);
    }
    sqlite3_limit(*shadow_out, SQLITE_LIMIT_ATTACHED, 0);
    sqlite3_limit(*shadow_out, SQLITE_LIMIT_LENGTH,
                  sqlite3_limit(sql->sqlite, SQLITE_LIMIT_LENGTH, -1));
    sqlite3_limit(*shadow_out, SQLITE_LIMIT_LIKE_PATTERN_LENGTH,
                  sqlite3_limit(sql->sqlite, SQLITE_LIMIT_LIKE_PATTERN_LENGTH, -1));
    sqlite3_db_config(*shadow_out, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    sqlite3_db_config(*shadow_out, SQLITE_DBCONFIG_ENABLE_FKEY, 0, NULL);
    sqlite3_db_config(*shadow_out, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 0, NULL);
    sqlite3_db_config(*shadow_out, SQLITE_DBCONFIG_ENABLE_FTS3_TOKENIZER, 0, NULL);
    sql_collations_offer(*shadow_out, SQL_COLLATIONS_SHADOW);
    sqlite3_create_module(*shadow_out, "kiln_each", &function_module, each);
    sqlite3_create_module(*shadow_out, SQL_SEARCH_NAME, &function_module, search);
    if (sql->owns_sqlite) /* a program's own SQLite may be built without this call */
        sqlite3_progress_handler(*shadow_out, PROGRESS_STEPS, shadow_progress, sql);
    return KILN_OK;
}

/* The text may come from a database file, so only definitions are run. */
static bool
is_definition(const struct sql_head *head)
{
    if (head->verb != HEAD_CREATE || head->is_temporary || head->object == SQL_DDL_VIRTUAL_TABLE)
        return head->verb == HEAD_ALTER;
    if (head->object == SQL_DDL_VIEW || head->object == SQL_DDL_TRIGGER)
        return true;
    return !sql_has_keyword(head->first.text, "SELECT") &&
           !sql_has_keyword(head->first.text, "VALUES");
}

static void
stub_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)argv;
    sqlite3_result_error(context, "a function of the program cannot be called here", -1);
}

/* Declares the program's functions that a text names.  They run on the session's connection. */
static void
stubs_add(kiln_sql *sql, sqlite3 *shadow, const char *text)
{
    sqlite3_stmt *rows = NULL;

    if ((sql->options.flags & KILN_SQL_UNTRUSTED) != 0 && sql->upcalls->django_register != NULL)
        (void)sql->upcalls->django_register(sql, shadow);
    if ((sql->options.flags & KILN_SQL_UNTRUSTED) == 0)
        (void)sqlite3_prepare_v2(sql->sqlite,
                                 "SELECT name, narg, flags FROM pragma_function_list "
                                 "WHERE NOT builtin AND type = 's'",
                                 -1, &rows, NULL);
    while (rows != NULL && sqlite3_step(rows) == SQLITE_ROW) {
        const char *name = (const char *)sqlite3_column_text(rows, 0);
        int flags = sqlite3_column_int(rows, 2);
        if (name != NULL && (flags & SQLITE_DIRECTONLY) == 0 && sql_mentions(text, name))
            sqlite3_create_function(shadow, name, sqlite3_column_int(rows, 1),
                                    SQLITE_UTF8 | (flags & SQLITE_DETERMINISTIC), NULL,
                                    stub_function, NULL, NULL);
    }
    sqlite3_finalize(rows);
}

/* Other sessions and kiln's indexes could not use a collation that only this connection has. */
static kiln_status
collation_check(kiln_sql *sql, sqlite3 *shadow)
{
    const char *colon = strstr(sqlite3_errmsg(shadow), ": "); /* the name follows it */

    if (sqlite3_extended_errcode(shadow) != SQLITE_ERROR_MISSING_COLLSEQ || colon == NULL)
        return KILN_OK;
    const char *name = colon + 2;
    char *query = sqlite3_mprintf("SELECT 'a' < 'b' COLLATE \"%w\"", name);
    const bool is_registered = query != NULL && sql_ask(sql, query) >= 0;

    sqlite3_free(query);
    return is_registered
               ? sql_fail(sql, KILN_INVALID,
                          "a stored definition cannot use the program's collation %.64s; name it "
                          "in queries, or use one of kiln's",
                          name)
               : KILN_OK;
}

kiln_status
sql_shadow_run(kiln_sql *sql, sqlite3 *shadow, const char *text)
{
    const struct sql_head head = sql_head_of(text);
    sqlite3_stmt *statement = NULL;
    int code = sqlite3_prepare_v2(shadow, text, -1, &statement, NULL);
    kiln_status rc;

    if (code == SQLITE_ERROR || (code == SQLITE_OK && head.verb == HEAD_ALTER)) {
        sqlite3_finalize(statement);
        stubs_add(sql, shadow, text);
        code = sqlite3_prepare_v2(shadow, text, -1, &statement, NULL);
    }
    if (code != SQLITE_OK)
        SQL_TRY(collation_check(sql, shadow));
    SQL_TRY(sql_sqlite(sql, shadow, code));
    if (!is_definition(&head))
        SQL_TRY(sql_fail(sql, KILN_INVALID, "a definition cannot contain a query"));
    rc = sql_sqlite(sql, shadow, sqlite3_step(statement));
out:
    sqlite3_finalize(statement);
    return rc;
}

kiln_status
sql_shadow_ask(kiln_sql *sql, sqlite3 *shadow, const char *query, const char *name,
               sqlite3_stmt **rows_out)
{
    int code = sqlite3_prepare_v2(shadow, query, -1, rows_out, NULL);

    if (code == SQLITE_OK && name != NULL)
        code = sqlite3_bind_text(*rows_out, 1, name, -1, SQLITE_STATIC);
    return sql_sqlite(sql, shadow, code);
}

/* ---- copying a part of the schema ------------------------------------------------------------ */

struct copy {
    const struct sql_table *table;
    sqlite3 *shadow;
};

/* SQLite cannot express an index on a nested field or on words, so those are left out. */
static kiln_status
index_copy(void *context, const kiln_index_info *index)
{
    const struct copy *copy = context;
    char *text = NULL;
    kiln_status rc = KILN_OK;

    if (sql_index_constraint(copy->table, index) != 0)
        return KILN_OK;
    SQL_TRY(sql_index_text(copy->table, index, &text));
    sqlite3_db_config(copy->shadow, SQLITE_DBCONFIG_DQS_DDL, 0, NULL);
    rc = sql_shadow_run(copy->table->sql, copy->shadow, text);
    sqlite3_db_config(copy->shadow, SQLITE_DBCONFIG_DQS_DDL, 1, NULL);
    if (rc == KILN_INVALID && sql_index_stored(copy->table, index->name) == NULL)
        rc = KILN_OK;
out:
    sqlite3_free(text);
    return rc;
}

kiln_status
sql_shadow_add_indexes(const struct sql_table *table, sqlite3 *shadow)
{
    return sql_indexes_visit(table->sql, table, index_copy, &(struct copy){table, shadow});
}

/* NOLINTBEGIN(misc-no-recursion): each level adds another view */
kiln_status
sql_shadow_add(kiln_sql *sql, sqlite3 *shadow, const char *name)
{
    struct sql_table *table = sql_table_find(sql, name);
    const struct sql_object *view = sql_object_find(sql, SQL_VIEW, name);
    sqlite3_stmt *rows = NULL;
    kiln_status rc;

    if (table == NULL && view == NULL)
        return KILN_OK;
    SQL_TRY(sql_shadow_ask(sql, shadow,
                           "SELECT 1 FROM sqlite_master WHERE type <> 'trigger' AND "
                           "name = ?1 COLLATE NOCASE",
                           name, &rows));
    bool present = sqlite3_step(rows) == SQLITE_ROW;
    sqlite3_finalize(rows);
    if (present)
        return KILN_OK;
    if (table == NULL) {
        SQL_TRY(sql_shadow_run(sql, shadow, view->text));
        return sql_shadow_add_named(sql, shadow, view->text);
    }
    SQL_TRY(sql_table_load(table));
    if (table->declaration != NULL)
        SQL_TRY(sql_shadow_run(sql, shadow, table->declaration));
    else
        SQL_TRY(sql_run_owned(sql, shadow, sql_table_text(table, SQL_FORM_VISIBLE)));
    rc = sql_shadow_add_indexes(table, shadow);
out:
    return rc;
}

kiln_status
sql_shadow_add_named(kiln_sql *sql, sqlite3 *shadow, const char *text)
{
    char name[SQL_NAME_BYTES];
    kiln_status rc = KILN_OK;

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END && rc == KILN_OK;
         at = sql_token_after(at))
        if (sql_token_name(at, name))
            rc = sql_shadow_add(sql, shadow, name);
    return rc;
}
/* NOLINTEND(misc-no-recursion) */
