/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_flatten.c -- see sql/rewrite/sql_flatten.h. */
#include "sql/rewrite/sql_flatten.h"

#include "sql/read/sql_index_use.h"
#include "sql/rewrite/sql_merge.h"
#include "sql/rewrite/sql_quotes.h"
#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_schema_internal.h"

enum { ROUNDS_MAX = 12 };  /* each may add a level of parentheses, which SQLite limits */
enum { NODES_MAX = 8192 }; /* a larger tree keeps its views */

/* ---- views ----------------------------------------------------------------------------------- */

kiln_status
sql_view_begin(kiln_sql *sql, const struct sql_object *view, struct sql_tracer *tracer)
{
    kiln_status rc;

    SQL_TRY(sql_tracer_begin(sql, view->text, tracer));
    SQL_TRY(sql_quotes_correct(tracer, view));
    rc = sql_index_view_correct(tracer);
out:
    return rc;
}

kiln_status
sql_view_text(kiln_sql *sql, const struct sql_object *view, char **text_out)
{
    struct sql_tracer tracer = {0};
    const kiln_status rc = sql_tracer_finish(&tracer, sql_view_begin(sql, view, &tracer), text_out);

    return rc == KILN_OK && *text_out == NULL ? sql_copy(sql, view->text, text_out) : rc;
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
            struct sql_edits *edits, size_t *node_count_inout)
{
    const struct sql_token alias = sql_source_name(source->node);
    struct sql_tracer tracer = {0};
    kiln_status rc;

    SQL_TRY(sql_view_begin(sql, view, &tracer));
    SQL_TRY(sql_names_correct(&tracer));
    struct sql_tree *tree = tracer.sources.tree;
    const struct sql_node *query = sql_node_child(tree->root->first, TREE_QUERY);
    const struct sql_node *names = sql_node_child(tree->root->first, TREE_NAMES);

    *node_count_inout += tree->node_count;
    if (!tree->is_whole || query == NULL || *node_count_inout > NODES_MAX)
        goto out;
    const uint32_t body = sql_hole_from(edits, tree, query);
    sqlite3_str *text = sqlite3_str_new(NULL);

    if (names == NULL)
        sqlite3_str_appendf(text, "@%u", body);
    else
        sqlite3_str_appendf(text, "(WITH \"kiln$%w\"%.*s AS @%u SELECT * FROM \"kiln$%w\")",
                            view->name, SQL_SPAN(names->span), body, view->name);
    sqlite3_str_appendf(text, " AS %.*s", (int)alias.size, alias.text);
    sql_edit_replace(edits, source->node, sqlite3_str_finish(text));
out:
    sql_tracer_end(&tracer);
    return rc;
}

static kiln_status
views_expand(const struct sql_sources *sources, struct sql_edits *edits)
{
    size_t node_count = sources->tree->node_count;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < sources->count && node_count <= NODES_MAX; i++) {
        const struct sql_object *view = view_of(sources->sql, &sources->items[i]);

        if (view != NULL && !hides_table(sources->tree, view->text))
            SQL_TRY(view_expand(sources->sql, &sources->items[i], view, edits, &node_count));
    }
out:
    return rc;
}

/* ---- rounds ---------------------------------------------------------------------------------- */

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

static bool
has_reader(const struct sql_sources *sources, const struct sql_node *with)
{
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
        if (at->query != NULL && at->query->parent->parent == with)
            return true;
    return false;
}

/* Removes the first WITH whose tables have all been merged. */
static void
with_remove(const struct sql_sources *sources, struct sql_edits *edits)
{
    SQL_EACH_NODE (with, sources->tree->root, TREE_BIT(TREE_WITH))
        if (edits->count == 0 && !has_reader(sources, with))
            sql_edit_remove(edits, with);
}

static bool
may_apply(const struct sql_sources *sources)
{
    kiln_sql *sql = sources->sql;

    if (sql->db == NULL || sql->remote != NULL || sql->has_partial_tables)
        return false;
    if (!sources->tree->is_whole || !sql_tree_only_reads(sources->tree))
        return false;
    if (sql_has_native_names(
            sql)) /* a temporary or attached table may hide one that a view names */
        return false;
    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
        if (at->table == NULL)
            return true;
    return false;
}

/* It records no edits if the query is flat. */
static kiln_status
round_run(struct sql_tracer *tracer, uint32_t round, struct sql_edits *edits)
{
    const struct sql_tree *tree = tracer->sources.tree;
    const struct sql_node *wrapped = wrapped_find(tree);
    kiln_status rc = KILN_OK;

    if (wrapped != NULL)
        sql_edit_replace(edits, tree->root->first,
                         sqlite3_mprintf("@%u", sql_hole(edits, wrapped)));
    if (edits->count == 0)
        SQL_TRY(views_expand(&tracer->sources, edits));
    if (edits->count == 0)
        SQL_TRY(sql_subquery_merge(tracer, round, edits));
    if (edits->count == 0 && round > 0)
        with_remove(&tracer->sources, edits);
out:
    return rc;
}

kiln_status
sql_flatten(struct sql_tracer *tracer)
{
    bool changes = may_apply(&tracer->sources);
    kiln_status rc = KILN_OK;

    for (uint32_t round = 0; round < ROUNDS_MAX && changes && rc == KILN_OK; round++) {
        struct sql_edits edits = {0};

        rc = round_run(tracer, round, &edits);
        changes = edits.count > 0;
        rc = sql_tracer_edit(tracer, &edits, rc);
    }
    return rc;
}
