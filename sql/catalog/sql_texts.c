/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_texts.c -- what the text of a statement or of a stored object may name. */
#include "sql/catalog/sql_catalog.h"
#include "sql/syntax/sql_tree.h"

enum { UNTRUSTED_QUERIES_MAX = 2000 };

const char *
sql_text_compiled(const kiln_sql *sql)
{
    /* A step compiles an expired statement again, before that statement becomes busy. */
    if (sql->compiling == NULL && sql->innermost != NULL && !sqlite3_stmt_busy(sql->innermost))
        return sqlite3_sql(sql->innermost);
    return sql->compiling;
}

static bool
is_view_name(const kiln_sql *sql, struct sql_token token)
{
    char name[SQL_NAME_BYTES];

    return sql_token_name(token, name) && sql_object_find(sql, SQL_VIEW, name) != NULL;
}

bool
sql_tree_names_view(kiln_sql *sql, const struct sql_tree *tree)
{
    if (sql_has_native_names(sql) || sql->object_count == 0)
        return sql_has_native_names(sql);
    if (tree == NULL || !tree->is_whole)
        return true;
    SQL_EACH_NODE (source, tree->root, TREE_BIT(TREE_SOURCE))
        if (is_view_name(sql, source->name))
            return true;
    return is_view_name(sql, tree->head.table);
}

bool
sql_names_view(kiln_sql *sql, const char *text)
{
    struct sql_tree *tree = sql->object_count > 0 ? sql_tree_try(sql, text) : NULL;
    const bool names = sql_tree_names_view(sql, tree);

    sql_tree_release(tree);
    return names;
}

static uint64_t
queries_count(const char *text)
{
    uint64_t count = 0;

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at))
        count += sql_token_is(at, "SELECT");
    return count;
}

/* SQLite recurses for each view or WITH table that another reads, and has no limit for that. */
kiln_status
sql_queries_check(kiln_sql *sql, const char *text, bool is_view)
{
    if ((sql->options.flags & KILN_SQL_UNTRUSTED) == 0 || (!is_view && !sql_contains(text, "WITH")))
        return KILN_OK;
    uint64_t count = queries_count(text);
    for (uint32_t i = 0; is_view && i < sql->object_count; i++)
        count += sql->objects[i]->type == SQL_VIEW ? queries_count(sql->objects[i]->text) : 0;
    if (count <= UNTRUSTED_QUERIES_MAX)
        return KILN_OK;
    return sql_fail(sql, KILN_TOOBIG, "in untrusted SQL, %s can have at most %d SELECTs",
                    is_view ? "all views together" : "a statement with WITH",
                    UNTRUSTED_QUERIES_MAX);
}

bool
sql_trusts_schema(const kiln_sql *sql)
{
    int trusts = 1;

    sqlite3_db_config(sql->sqlite, SQLITE_DBCONFIG_TRUSTED_SCHEMA, -1, &trusts);
    return trusts != 0;
}

static bool
is_call(struct sql_token at)
{
    return at.text[0] != '\'' && at.kind != SQL_OTHER && sql_token_after(at).text[0] == '(' &&
           !(at.kind == SQL_WORD && sqlite3_keyword_check(at.text, (int)at.size));
}

/* Untrusted SQL has no functions of the program, and its authorizer refuses SQLite's unsafe ones. */
kiln_status
sql_stored_calls_check(kiln_sql *sql, const char *text)
{
    char name[SQL_NAME_BYTES];

    if (sql->owns_sqlite && (sql->options.flags & KILN_SQL_UNTRUSTED) != 0)
        return KILN_OK;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        if (!is_call(at) || !sql_token_name(at, name) || sql_table_find(sql, name) != NULL ||
            sql_object_find(sql, SQL_VIEW, name) != NULL)
            continue;
        char *query =
            sqlite3_mprintf("SELECT 1 FROM pragma_function_list WHERE name = %Q COLLATE NOCASE AND "
                            "(flags & %d OR (%d AND NOT builtin AND NOT flags & %d))",
                            name, SQLITE_DIRECTONLY, !sql_trusts_schema(sql), SQLITE_INNOCUOUS);
        int found = sql_ask(sql, query);
        sqlite3_free(query);
        if (found != 0)
            return sql_fail(sql, KILN_INVALID,
                            "unsafe use of %s(): a stored view, trigger or expression names it, "
                            "and in this connection it is not a safe function",
                            name);
    }
    return KILN_OK;
}

static bool
is_foreign(kiln_sql *sql, const char *name, bool is_function)
{
    bool own = sql_table_find(sql, name) != NULL || sql_object_find(sql, SQL_VIEW, name) != NULL;

    if (!is_function && (own || !sql->owns_sqlite) && sql_name_is_native(sql, name))
        return true;
    if (own || sql->owns_sqlite || sql_name_is_reserved(sql, name) ||
        sqlite3_strnicmp(name, "json", 4) == 0)
        return false;
    char *text =
        sqlite3_mprintf("SELECT 1 FROM pragma_module_list WHERE name = %Q COLLATE NOCASE", name);
    bool found = sql_ask(sql, text) != 0;
    sqlite3_free(text);
    return found;
}

/* SQLite keeps a stored text from the program's other tables and from functions such as writefile.
 * It cannot do so here, where that text is a statement or a temporary view. */
kiln_status
sql_stored_text_check(kiln_sql *sql, const char *text)
{
    struct sql_token at = sql_token_at(text), previous = at;
    char name[SQL_NAME_BYTES];

    for (; at.kind != SQL_END; previous = at, at = sql_token_after(at))
        if (sql_token_name(at, name) &&
            is_foreign(sql, name, is_call(at) && !sql_token_is(previous, "INTO")) &&
            !(at.kind == SQL_WORD && sqlite3_keyword_check(at.text, (int)at.size)))
            return sql_fail(sql, KILN_INVALID,
                            "a stored view, trigger or expression names %s, which in this "
                            "connection is not a table of kiln or a safe function",
                            name);
    return sql->owns_sqlite && sql_trusts_schema(sql) ? KILN_OK : sql_stored_calls_check(sql, text);
}
