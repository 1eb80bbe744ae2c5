/* SPDX-License-Identifier: Apache-2.0 */
/* sql/resolve/sql_allowed.c -- see sql/catalog/sql_allowed.h. */
#include "sql/resolve/sql_allowed.h"

#define PRAGMA_PREFIX "pragma_"

/* clang-format off */
static const char *const passed_pragmas[] = {
    /* They change how statements run, also on kiln's tables. */
    "busy_timeout", "case_sensitive_like", "defer_foreign_keys", "empty_result_callbacks",
    "foreign_keys", "full_column_names", "ignore_check_constraints", "legacy_alter_table",
    "query_only", "recursive_triggers", "short_column_names", "synchronous", "trusted_schema",
    /* They describe the library or the connection. */
    "collation_list", "compile_options", "database_list", "function_list", "module_list",
    "pragma_list",
    /* They tune SQLite, and change no result. */
    "analysis_limit", "automatic_index", "cache_size", "cache_spill", "cell_size_check",
    "checkpoint_fullfsync", "default_cache_size", "fullfsync", "hard_heap_limit",
    "incremental_vacuum", "journal_size_limit", "mmap_size", "optimize", "read_uncommitted",
    "shrink_memory", "soft_heap_limit", "temp_store", "temp_store_directory", "threads",
    "wal_autocheckpoint", "writable_schema", NULL};
/* clang-format on */

/* SQLite ignores a pragma that it does not know, and programs rely on that. */
static bool
sqlite_knows(kiln_sql *sql, const char *pragma)
{
    char *text =
        sqlite3_mprintf("SELECT 1 FROM pragma_pragma_list WHERE name = %Q COLLATE NOCASE", pragma);
    bool internal = sql->internal;

    sql->internal = true;
    bool knows = text == NULL || sql_ask(sql, text) != 0;
    sql->internal = internal;
    sqlite3_free(text);
    return knows;
}

static const char *
remedy_of(const char *pragma)
{
    static const char *const checks[] = {"integrity_check", "quick_check", NULL};
    static const char *const sizes[] = {"page_count", "freelist_count", "dbstat", NULL};

    if (sql_is_among(pragma, checks))
        return "; use kiln check or kiln_check()";
    if (sql_is_among(pragma, sizes))
        return "; use kiln stat";
    return sqlite3_stricmp(pragma, "secure_delete") == 0 ? "; VACUUM erases deleted data" : "";
}

kiln_status
sql_allowed_pragma(kiln_sql *sql, const char *name)
{
    char listing[SQL_NAME_BYTES + sizeof(PRAGMA_PREFIX)];

    sqlite3_snprintf(sizeof(listing), listing, PRAGMA_PREFIX "%s", name);
    if (sql_is_among(name, passed_pragmas) || sql->upcalls->listing_find(listing) != NULL ||
        !sqlite_knows(sql, name))
        return KILN_OK;
    return sql_fail(sql, KILN_INVALID, "PRAGMA %s does not apply to kiln's tables%s", name,
                    remedy_of(name));
}

/* Is an argument of the function the name of a temporary or attached database? */
static bool
names_other_schema(kiln_sql *sql, const struct sql_source *source)
{
    struct sql_token at = sql_token_after(source->name);
    char schema[SQL_NAME_BYTES];
    struct sql_span argument;

    for (bool calls = sql_token_is(at, "("); calls && sql_list_next(&at, &argument);) {
        struct sql_token first = sql_token_at(argument.text);

        if (sql_token_after(first).text >= argument.end && sql_token_name(first, schema) &&
            sqlite3_stricmp(schema, "main") != 0 &&
            (sqlite3_stricmp(schema, "temp") == 0 || sqlite3_db_readonly(sql->sqlite, schema) >= 0))
            return true;
    }
    return false;
}

kiln_status
sql_allowed_source(kiln_sql *sql, const struct sql_source *source)
{
    static const char *const files[] = {"dbstat", "sqlite_dbpage", NULL};
    char name[SQL_NAME_BYTES];

    if (source->table != NULL || source->query != NULL || !sql_token_name(source->name, name))
        return KILN_OK;
    bool is_pragma = sqlite3_strnicmp(name, PRAGMA_PREFIX, strlen(PRAGMA_PREFIX)) == 0;
    if ((!is_pragma && !sql_is_among(name, files)) ||
        sql_object_find(sql, SQL_VIEW, name) != NULL || sql_name_is_native(sql, name) ||
        names_other_schema(sql, source))
        return KILN_OK;
    if (is_pragma)
        return sql_allowed_pragma(sql, name + strlen(PRAGMA_PREFIX));
    return sql_fail(sql, KILN_INVALID, "%s does not apply to kiln's tables%s", name,
                    remedy_of(name));
}

kiln_status
sql_allowed_module(kiln_sql *sql, struct sql_token using)
{
    return sql_allowed_source(sql, &(struct sql_source){.name = sql_token_after(using)});
}
