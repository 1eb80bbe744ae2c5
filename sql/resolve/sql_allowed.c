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
names_other_schema(kiln_sql *sql, const struct sql_node *arguments)
{
    char schema[SQL_NAME_BYTES];

    if (arguments == NULL)
        return false;
    SQL_EACH_CHILD (at, arguments) {
        const struct sql_node *argument = sql_node_bare(at);

        if (argument->count > 0 || !sql_token_name(argument->name, schema) ||
            sqlite3_stricmp(schema, "main") == 0)
            continue;
        if (sqlite3_stricmp(schema, "temp") == 0 || sqlite3_db_readonly(sql->sqlite, schema) >= 0)
            return true;
    }
    return false;
}

static kiln_status
table_check(kiln_sql *sql, struct sql_token table, const struct sql_node *arguments)
{
    static const char *const files[] = {"dbstat", "sqlite_dbpage", NULL};
    char name[SQL_NAME_BYTES];

    if (!sql_token_name(table, name))
        return KILN_OK;
    bool is_pragma = sqlite3_strnicmp(name, PRAGMA_PREFIX, strlen(PRAGMA_PREFIX)) == 0;
    if ((!is_pragma && !sql_is_among(name, files)) ||
        sql_object_find(sql, SQL_VIEW, name) != NULL || sql_name_is_native(sql, name) ||
        names_other_schema(sql, arguments))
        return KILN_OK;
    if (is_pragma)
        return sql_allowed_pragma(sql, name + strlen(PRAGMA_PREFIX));
    return sql_fail(sql, KILN_INVALID, "%s does not apply to kiln's tables%s", name,
                    remedy_of(name));
}

kiln_status
sql_allowed_source(kiln_sql *sql, const struct sql_source *source)
{
    if (source->table != NULL || source->query != NULL)
        return KILN_OK;
    return table_check(sql, source->name, sql_node_child(source->node, TREE_ROW));
}

/* The modules that table_check knows have the arguments of a call. */
kiln_status
sql_allowed_module(kiln_sql *sql, struct sql_token using)
{
    const struct sql_token module = sql_token_after(using);
    struct sql_tree *call = sql_value_try(sql_span_of(module.text));
    const kiln_status rc = table_check(sql, module, call != NULL ? call->root->first : NULL);

    sql_tree_release(call);
    return rc;
}
