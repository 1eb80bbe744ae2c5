/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_master.c -- makes a text name kiln's sqlite_master. */
#include "sql/resolve/sql_sources.h"
#include "sql/rewrite/sql_rewrite.h"

static bool
names_master(struct sql_token token)
{
    return sql_token_names(token, "sqlite_master") || sql_token_names(token, "sqlite_schema");
}

static bool
is_redirected(const struct sql_source *source)
{
    return source->query == NULL && names_master(source->name) &&
           (source->schema.size == 0 || sql_token_names(source->schema, "main"));
}

/* Does the innermost table that a column's qualifier names have it as its own, redirected name? */
static bool
qualifies_master(const struct sql_sources *sources, const struct sql_node *column)
{
    for (const struct sql_node *scope = column; (scope = sql_scope_of(scope)) != NULL;)
        for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
            if (at->scope == scope && sql_source_is_named(at, column->qualifier))
                return sql_node_child(at->node, TREE_NAME) == NULL && is_redirected(at);
    return false;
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
    for (const struct sql_source *at = sources.items; at != SQL_ITEMS_END(&sources); at++) {
        if (!is_redirected(at))
            continue;
        if (at->node->parent->kind != TREE_FROM && at->node->parent->kind != TREE_IN)
            SQL_TRY(sql_fail(sql, KILN_INVALID, "table sqlite_master may not be modified"));
        SQL_TRY(*text_out == NULL ? sql_copy(sql, text, text_out) : KILN_OK);
        name_redirect(sources.tree->text, at->name, *text_out);
    }
    SQL_EACH_NODE (at, sources.tree->root, TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_STAR))
        if (*text_out != NULL && names_master(at->qualifier) && qualifies_master(&sources, at))
            name_redirect(sources.tree->text, at->qualifier, *text_out);
out:
    sql_sources_free(&sources);
    return rc;
}
