/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_flatten.c -- see sql/rewrite/sql_flatten.h. */
#include "sql/rewrite/sql_flatten.h"

#include "sql/read/sql_index_use.h"
#include "sql/resolve/sql_sources.h"
#include "sql/rewrite/sql_merge.h"
#include "sql/rewrite/sql_quotes.h"
#include "sql/sql_schema_internal.h"
#include "sql/syntax/sql_edits.h"

enum { ROUNDS_MAX = 12 }; /* each parses the text again */

kiln_status
sql_view_text(kiln_sql *sql, const struct sql_object *view, char **text_out)
{
    char *requoted = NULL;
    kiln_status rc;

    *text_out = NULL;
    SQL_TRY(sql_quotes_correct(sql, view, &requoted));
    const char *text = requoted != NULL ? requoted : view->text;

    SQL_TRY(sql_index_view_correct(sql, text, text_out));
    if (*text_out == NULL)
        rc = sql_copy(sql, text, text_out);
out:
    sqlite3_free(requoted);
    return rc;
}

/* The stored view that a source in a FROM names; NULL: it is anything else. */
static const struct sql_object *
view_of(kiln_sql *sql, const struct sql_source *source)
{
    char name[SQL_NAME_BYTES];

    if (source->table != NULL || source->query != NULL || source->scope == NULL)
        return NULL;
    if (source->schema.size > 0 && !sql_token_names(source->schema, "main"))
        return NULL;
    return sql_token_name(source->name, name) ? sql_object_find(sql, SQL_VIEW, name) : NULL;
}

/* Might a table of WITH take the place of one that the view names? */
static bool
hides_table(const struct sql_tree *tree, const char *view)
{
    char name[SQL_NAME_BYTES];

    SQL_EACH_NODE (common, tree->root, TREE_BIT(TREE_COMMON))
        if (!sql_token_name(common->name, name) || sql_mentions(view, name))
            return true;
    return false;
}

static kiln_status
view_expand(kiln_sql *sql, const struct sql_source *source, const struct sql_object *view,
            struct sql_edits *edits)
{
    const struct sql_token alias = sql_source_name(source->node);
    char *copy = NULL, *query;
    const kiln_status rc = sql_view_text(sql, view, &copy);
    struct sql_tree *tree = rc == KILN_OK ? sql_tree_try(NULL, copy) : NULL;

    if (tree != NULL && tree->root->first->last->kind == TREE_QUERY) {
        const struct sql_span body = tree->root->first->last->span;
        const struct sql_node *names = sql_node_child(tree->root->first, TREE_NAMES);

        if (names == NULL)
            query = sqlite3_mprintf("%.*s", SQL_SPAN(body));
        else
            query = sqlite3_mprintf("WITH \"kiln$%w\"%.*s AS (%.*s) SELECT * FROM \"kiln$%w\"",
                                    view->name, SQL_SPAN(names->span), SQL_SPAN(body), view->name);
        sql_edit_replace(edits, source->node->span,
                         query != NULL
                             ? sqlite3_mprintf(" (%z) AS %.*s ", query, (int)alias.size, alias.text)
                             : NULL);
    }
    sql_tree_release(tree);
    sqlite3_free(copy);
    return rc;
}

static kiln_status
views_expand(kiln_sql *sql, const char *text, char **text_out)
{
    struct sql_sources sources;
    struct sql_edits edits = {0};
    kiln_status rc;

    SQL_TRY(sql_sources_find(sql, text, &sources));
    for (const struct sql_source *at = sources.items; at != SQL_ITEMS_END(&sources); at++) {
        const struct sql_object *view = view_of(sql, at);

        if (view != NULL && !hides_table(sources.tree, view->text))
            SQL_TRY(view_expand(sql, at, view, &edits));
    }
out:
    rc = sql_edits_finish(sql, &edits, sources.tree, rc, text_out);
    sql_sources_free(&sources);
    return rc;
}

/* A merge moves the parameters.  *text_out is NULL if there are none. */
static kiln_status
parameters_number(kiln_sql *sql, const struct sql_tree *tree, char **text_out)
{
    struct sql_edits edits = {0};

    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_PARAMETER))
        sql_edit_replace(&edits, at->span, sqlite3_mprintf("?%u ", at->number));
    return sql_edits_finish(sql, &edits, tree, KILN_OK, text_out);
}

/* The subquery of a statement that is only SELECT * FROM (...); NULL: it is more. */
static const struct sql_node *
wrapped_find(const struct sql_tree *tree)
{
    const struct sql_node *query = tree->root->first;
    const struct sql_node *select = query->kind == TREE_QUERY ? sql_query_select(query) : NULL;
    const struct sql_node *from = sql_node_child(select, TREE_FROM);

    if (select == NULL || from == NULL)
        return NULL;
    if (query->count != 1 || select->count != 2 || select->is_distinct)
        return NULL;
    if (from->count != 1 || select->first->count != 1)
        return NULL;
    const struct sql_node *wrapped = sql_node_child(from->first, TREE_QUERY);

    if (wrapped == NULL || select->first->first->first->kind != TREE_STAR)
        return NULL;
    return sql_query_select(wrapped) != NULL ? wrapped : NULL; /* a compound one has affinities */
}

static kiln_status
wrapper_remove(kiln_sql *sql, const char *text, char **text_out)
{
    struct sql_tree *tree = sql_tree_try(sql, text);
    const struct sql_node *query = tree != NULL ? wrapped_find(tree) : NULL;

    *text_out = NULL;
    if (query != NULL)
        *text_out = sqlite3_mprintf("%.*s", (int)(query->last->span.end - query->first->span.text),
                                    query->first->span.text);
    sql_tree_release(tree);
    return KILN_OK;
}

static bool
has_reader(const struct sql_sources *sources, const struct sql_node *with)
{
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
        if (at->query != NULL && at->query->parent->parent == with)
            return true;
    return false;
}

/* Removes the first WITH whose tables have all been merged. */
static kiln_status
with_remove(kiln_sql *sql, const char *text, char **text_out)
{
    struct sql_sources sources;
    struct sql_edits edits = {0};
    kiln_status rc;

    SQL_TRY(sql_sources_find(sql, text, &sources));
    SQL_EACH_NODE (with, sources.tree->root, TREE_BIT(TREE_WITH))
        if (edits.count == 0 && !has_reader(&sources, with))
            sql_edit_replace(&edits, with->span, sqlite3_mprintf(" "));
out:
    rc = sql_edits_finish(sql, &edits, sources.tree, rc, text_out);
    sql_sources_free(&sources);
    return rc;
}

static bool
may_apply(kiln_sql *sql, const struct sql_tree *tree)
{
    /* A temporary or attached table may hide one that a view names. */
    if (sql_has_native_names(sql) || sql->has_partial_tables || !sql_tree_only_reads(tree))
        return false;
    SQL_EACH_NODE (source, tree->root, TREE_BIT(TREE_SOURCE))
        if (source->name.size == 0 || sql_table_of_token(sql, source->name) == NULL)
            return true;
    return false;
}

/* *text_out is NULL if the text is flat. */
static kiln_status
round_run(kiln_sql *sql, const char *text, uint32_t round, char **text_out)
{
    kiln_status rc = wrapper_remove(sql, text, text_out);

    if (rc == KILN_OK && *text_out == NULL)
        rc = views_expand(sql, text, text_out);
    if (rc == KILN_OK && *text_out == NULL)
        rc = sql_subquery_merge(sql, text, round, text_out);
    if (rc == KILN_OK && *text_out == NULL && round > 0)
        rc = with_remove(sql, text, text_out);
    return rc;
}

char *
sql_flatten(kiln_sql *sql, const char *text)
{
    const bool is_local = sql->owns_sqlite && sql->db != NULL && sql->remote == NULL;
    struct sql_tree *tree = is_local ? sql_tree_try(sql, text) : NULL;
    char *numbered = NULL, *flat = NULL, *next = NULL;
    kiln_status rc = KILN_OK;

    if (tree == NULL || !may_apply(sql, tree))
        goto out;
    SQL_TRY(parameters_number(sql, tree, &numbered));
    text = numbered != NULL ? numbered : text;
    for (uint32_t round = 0; round < ROUNDS_MAX && strlen(text) < SQL_TUNED_BYTES_MAX; round++) {
        SQL_TRY(round_run(sql, text, round, &next));
        if (next == NULL)
            break;
        sqlite3_free(flat);
        text = flat = next;
    }
out:
    sql_tree_release(tree);
    sqlite3_free(numbered);
    if (rc == KILN_OK)
        return flat;
    sqlite3_free(flat);
    sql->status = KILN_OK;
    sql->reported = false;
    return NULL;
}
