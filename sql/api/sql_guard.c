/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_guard.c -- limits and permissions of a session's own SQLite connection. */
#include "sql/api/sql_connection.h"
#include "sql/django/sql_django.h"
#include "sql/resolve/sql_allowed.h"
#include "sql/sql_pooled.h"

enum {
    PROGRESS_STEPS = 8192, /* of SQLite's virtual machine, between two polls */
    VALUE_SHARE = 16,      /* of the memory limit */
    UNTRUSTED_INSTRUCTIONS_MAX = 250000,
    UNTRUSTED_PATTERN_BYTES_MAX = 256,
    UNTRUSTED_VALUE_BYTES_MAX = 16 << 20
};

/* SQLite also calls this after a statement has committed, where stopping it would be a lie. */
static int
progress(void *session)
{
    kiln_sql *sql = session;

    if (sql->running && sql->stepped != NULL && !sqlite3_stmt_busy(sql->stepped))
        return 0;
    return sql_poll(sql, 0, 0) != KILN_OK;
}

static const char *
refusal(int action, const char *first, const char *second, const char *schema)
{
    static const char *const pragmas[] = {"table_info",         "table_xinfo",
                                          "foreign_keys",       "defer_foreign_keys",
                                          "recursive_triggers", "legacy_alter_table",
                                          "read_uncommitted",   "database_list",
                                          "writable_schema",    NULL};
    static const char *const functions[] = {"load_extension", "fts3_tokenizer", "sqlite_log", NULL};

    switch (action) {
    case SQLITE_SELECT:
    case SQLITE_READ:
    case SQLITE_RECURSIVE:
    case SQLITE_TRANSACTION:
    case SQLITE_SAVEPOINT: return NULL;
    case SQLITE_INSERT:
    case SQLITE_UPDATE:
    case SQLITE_DELETE:
        return schema != NULL && strcmp(schema, "main") == 0 ? NULL : "a temporary object";
    case SQLITE_FUNCTION: return sql_is_among(second, functions) ? second : NULL;
    case SQLITE_PRAGMA: return sql_is_among(first, pragmas) ? NULL : "this PRAGMA";
    case SQLITE_ATTACH:
    case SQLITE_DETACH: return "ATTACH or VACUUM";
    default: return "this statement";
    }
}

static int
authorize(void *session, int action, const char *first, const char *second, const char *schema,
          const char *view)
{
    const char *refused = refusal(action, first, second, schema);

    (void)view;
    if (refused == NULL || ((kiln_sql *)session)->internal)
        return SQLITE_OK;
    (void)sql_fail((kiln_sql *)session, KILN_INVALID, "%s is not allowed in untrusted SQL",
                   refused);
    ((kiln_sql *)session)->reported = true;
    return SQLITE_DENY;
}

static kiln_status
untrusted_set(kiln_sql *sql)
{
    static const char *modules[] = {"kiln_schema", "kiln_each", "json_each", "json_tree", NULL};
    sqlite3 *sqlite = sql->sqlite;

    if (sql->db == NULL) /* sql_connect has done it */
        sqlite3_drop_modules(sqlite, modules);
    sqlite3_limit(sqlite, SQLITE_LIMIT_ATTACHED, 0);
    sqlite3_limit(sqlite, SQLITE_LIMIT_LENGTH, UNTRUSTED_VALUE_BYTES_MAX);
    sqlite3_limit(sqlite, SQLITE_LIMIT_VDBE_OP, UNTRUSTED_INSTRUCTIONS_MAX);
    sqlite3_limit(sqlite, SQLITE_LIMIT_LIKE_PATTERN_LENGTH, UNTRUSTED_PATTERN_BYTES_MAX);
    sqlite3_db_config(sqlite, SQLITE_DBCONFIG_ENABLE_FTS3_TOKENIZER, 0, NULL);
    sqlite3_set_authorizer(sqlite, authorize, sql);
    return sql_django_register(sql, sqlite) && sql_draws_register(sqlite) ? KILN_OK
                                                                          : sql_no_memory(sql);
}

/* SQLite's own counts include rows that an upsert or a trigger has skipped. */
static void
changes_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)argv;
    sqlite3_result_int64(context, *(const int64_t *)sqlite3_user_data(context));
}

/* The query fails when it is compiled, before any row. */
static int
counters_refuse(void *session, int action, const char *first, const char *function,
                const char *schema, const char *view)
{
    kiln_sql *sql = session;

    (void)first, (void)schema, (void)view;
    if (action != SQLITE_FUNCTION || !sql_is_among(function, sql_counters))
        return SQLITE_OK;
    (void)sql_fail(sql, KILN_STATE, "%s() needs the database's main session", function);
    sql->code = SQLITE_AUTH;
    sql->reported = true;
    return SQLITE_DENY;
}

static void
counters_register(kiln_sql *sql)
{
    if ((sql->options.flags & SQL_POOLED) != 0) {
        SQL_ASSERT((sql->options.flags & KILN_SQL_UNTRUSTED) == 0); /* that has an authorizer too */
        sqlite3_set_authorizer(sql->sqlite, counters_refuse, sql);
        return;
    }
    sqlite3_create_function(sql->sqlite, "changes", 0, SQLITE_UTF8 | SQLITE_INNOCUOUS,
                            &sql->changes, changes_function, NULL, NULL);
    sqlite3_create_function(sql->sqlite, "total_changes", 0, SQLITE_UTF8 | SQLITE_INNOCUOUS,
                            &sql->total_changes, changes_function, NULL, NULL);
}

kiln_status
sql_guard(kiln_sql *sql)
{
    sqlite3 *sqlite = sql->sqlite;
    uint64_t value_bytes = sql->options.memory_bytes_max / VALUE_SHARE;
    /* Temporary results must be able to spill. */
    kiln_status rc = sql_run(sql, sqlite, "PRAGMA temp_store = FILE");

    sqlite3_extended_result_codes(sqlite, 1);
    counters_register(sql);
    sqlite3_db_config(sqlite, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    sqlite3_db_config(sqlite, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 0, NULL);
    /* A misspelled name in double quotes must be an error, not a string. */
    sqlite3_db_config(sqlite, SQLITE_DBCONFIG_DQS_DML, 0, NULL);
    /* Only for PRAGMA busy_timeout, which reports the wait for the writer lock. */
    if (sql->options.wait_ms != UINT32_MAX)
        sqlite3_busy_timeout(sqlite, sql->options.wait_ms < INT32_MAX ? (int)sql->options.wait_ms
                                                                      : INT32_MAX);
    sqlite3_progress_handler(sqlite, PROGRESS_STEPS, progress, sql);
    if ((sql->options.flags & KILN_SQL_UNTRUSTED) != 0 && untrusted_set(sql) != KILN_OK)
        rc = KILN_NOMEM;
    if (value_bytes != 0)
        sqlite3_limit(sqlite, SQLITE_LIMIT_LENGTH,
                      value_bytes < INT32_MAX ? (int)value_bytes : INT32_MAX);
    return rc;
}

void
kiln_sql_heap_limit(uint64_t bytes)
{
    sqlite3_hard_heap_limit64(bytes < INT64_MAX ? (int64_t)bytes : INT64_MAX);
}
