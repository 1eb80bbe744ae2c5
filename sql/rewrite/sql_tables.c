/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_tables.c -- corrects how a statement names its tables.
 *
 * - SQLite looks for a kiln table last, and finds it in any schema.  So a name that an attached
 *   table hides gets "main." in front, and a name in another schema is refused.
 * - sqlite_master and SQLite's other built-in tables describe its own, empty database.  So the first
 *   is redirected, and the others are refused.
 * - SQLite refuses INDEXED BY.  If the index exists, it becomes SQL_INDEXED_BY.
 */
#include "sql/resolve/sql_allowed.h"
#include "sql/resolve/sql_functions.h"
#include "sql/rewrite/sql_rewrite.h"

#define NAMING_KINDS (TREE_BIT(TREE_SOURCE) | TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_STAR))

/* ---- kiln's tables --------------------------------------------------------------------------- */

static bool
is_in_other_schema(const struct sql_source *source)
{
    return source->schema.size > 0 && !sql_token_names(source->schema, "main");
}

/* Is it a write in the body of a CREATE TRIGGER?  Of the other statements, only that has a name. */
static bool
is_step(const struct sql_node *node)
{
    return sql_node_writes(node) && node->parent->kind == TREE_OTHER && node->parent->name.size > 0;
}

/* SQLite refuses a schema before the target of a write in a trigger.  It needs none unless an
 * attached table has the same name. */
static bool
must_stay_bare(kiln_sql *sql, const struct sql_source *source)
{
    return is_step(source->node->parent) &&
           sqlite3_table_column_metadata(sql->sqlite, NULL, source->table->name, NULL, NULL, NULL,
                                         NULL, NULL, NULL) != SQLITE_OK;
}

/* SQLite would ignore the LIMIT, and change every row that has a match. */
static bool
is_limited_join(const struct sql_node *update)
{
    if (update->kind != TREE_UPDATE || sql_node_child(update, TREE_FROM) == NULL)
        return false;
    return update->last->kind == TREE_LIMIT || update->last->kind == TREE_ORDER;
}

/* Is this part of a SET inside the arguments of an aggregate? */
static bool
is_in_aggregate(kiln_sql *sql, const struct sql_node *value)
{
    while (value->kind != TREE_SET && !sql_call_aggregates(sql, value))
        value = value->parent;
    return value->kind != TREE_SET && sql_node_child(value, TREE_WINDOW) == NULL;
}

/* Does it have an aggregate, and a column outside of those? */
static bool
has_bare_column(kiln_sql *sql, const struct sql_node *set)
{
    if (!sql_node_aggregates(sql, set))
        return false;
    SQL_EACH_NODE (column, set, TREE_BIT(TREE_COLUMN))
        if (!is_in_aggregate(sql, column))
            return true;
    return false;
}

/* Does a trigger of SQLite's own run this UPDATE?  sql_write_may_aggregate could not tell. */
static bool
is_aggregating_step(kiln_sql *sql, const struct sql_node *update)
{
    return update->kind == TREE_UPDATE && is_step(update) &&
           sql_node_child(update, TREE_FROM) != NULL &&
           has_bare_column(sql, sql_node_child(update, TREE_SET));
}

static kiln_status
source_correct(kiln_sql *sql, const struct sql_source *source, struct sql_edits *edits)
{
    const struct sql_node *indexed = sql_node_child(source->node, TREE_INDEXED);
    const char *name = source->table->name;
    char other[SQL_NAME_BYTES];
    kiln_index_info index;

    if (!sql_token_names(source->name, name)) /* the table of one row */
        return KILN_OK;
    if (is_in_other_schema(source))
        return KILN_OK;
    if (source->schema.size == 0 && sql_name_is_native(sql, name))
        return KILN_OK;
    if (is_limited_join(source->node->parent))
        return sql_fail(sql, KILN_INVALID,
                        "an UPDATE with FROM cannot have a LIMIT or an ORDER BY; "
                        "select the keys in a subquery");
    if (is_aggregating_step(sql, source->node->parent))
        return sql_fail(sql, KILN_UNSUPPORTED,
                        "a temporary trigger cannot have a column beside an aggregate in the SET "
                        "of an UPDATE with FROM; write the aggregate in a subquery");
    if (source->schema.size == 0 && sql_has_seen(sql, SQL_SEEN_ATTACHED) &&
        !must_stay_bare(sql, source))
        sql_edit_rename(edits, source->node,
                        sqlite3_mprintf("main.%.*s", (int)source->name.size, source->name.text));
    if (indexed != NULL)
        sql->seen |= SQL_SEEN_INDEX_HINT;
    if (indexed == NULL || indexed->negated)
        return KILN_OK;
    (void)sql_token_name(indexed->name, other);
    kiln_status rc = sql_read(sql);
    rc = rc == KILN_OK ? sql_index_resolve(sql, other, &index) : rc;
    if (rc != KILN_OK || index.index == 0 || index.container != source->table->container)
        return rc;
    if (strstr(other, "*/") != NULL) /* it would end the comment */
        sql_edit_remove(edits, indexed);
    else
        sql_edit_replace(edits, indexed, sqlite3_mprintf(SQL_INDEXED_BY "\"%w\"*/ INDEXED", other));
    return KILN_OK;
}

/* ---- sqlite_master --------------------------------------------------------------------------- */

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

/* Finds the name that a SOURCE, COLUMN or STAR must change.  Its size is 0 if there is none. */
static kiln_status
master_find(const struct sql_sources *sources, const struct sql_node *node,
            struct sql_token *name_out)
{
    *name_out = sql_token_at("");
    if (node->kind != TREE_SOURCE) {
        const bool is_complete = node->kind == TREE_STAR || node->name.size > 0;

        if (is_complete && names_master(node->qualifier) && qualifies_master(sources, node))
            *name_out = node->qualifier;
    } else if (is_redirected(&sources->items[node->number])) {
        if (node->parent->kind != TREE_FROM && node->parent->kind != TREE_IN)
            return sql_fail(sources->sql, KILN_INVALID, "table sqlite_master may not be modified");
        *name_out = node->name;
    }
    return KILN_OK;
}

/* `copy` has the text that begins at `start`. */
static void
name_redirect(const char *start, struct sql_token name, char *copy)
{
    if (copy != NULL && name.size > 0)
        copy[(size_t)(name.text - start) + (name.kind == SQL_QUOTED) + strlen("sqlite")] = '$';
}

static kiln_status
master_redirect(const struct sql_sources *sources, const struct sql_node *node,
                struct sql_edits *edits)
{
    struct sql_token name;
    const kiln_status rc = master_find(sources, node, &name);

    if (name.size == 0)
        return rc;
    const char *end = node->kind == TREE_SOURCE ? name.text + name.size : node->span.end;
    char *copy = sqlite3_mprintf("%.*s", (int)(end - node->span.text), node->span.text);

    name_redirect(node->span.text, name, copy);
    if (node->kind == TREE_SOURCE)
        sql_edit_rename(edits, node, copy);
    else
        sql_edit_replace(edits, node, copy);
    return rc;
}

kiln_status
sql_master_redirect_in_place(kiln_sql *sql, char *text)
{
    struct sql_sources sources = {0};
    struct sql_token name;
    kiln_status rc = KILN_OK;

    if (!sql_contains(text, "sqlite_"))
        return rc;
    SQL_TRY(sql_sources_find(sql, text, &sources));
    SQL_EACH_NODE (at, sources.tree->root, NAMING_KINDS) {
        SQL_TRY(master_find(&sources, at, &name));
        name_redirect(sources.tree->text, name, text);
    }
out:
    sql_sources_free(&sources);
    return rc;
}

/* ---- a statement ----------------------------------------------------------------------------- */

kiln_status
sql_tables_correct(struct sql_tracer *tracer)
{
    const struct sql_sources *sources = &tracer->sources;
    kiln_sql *sql = sources->sql;
    struct sql_edits edits = {0};
    bool has_master = false;
    kiln_status rc = KILN_OK;

    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++) {
        SQL_TRY(sql_source_schema_check(sql, at));
        SQL_TRY(at->table != NULL ? source_correct(sql, at, &edits) : sql_allowed_source(sql, at));
        has_master |= at->table == NULL && is_redirected(at);
    }
    SQL_EACH_NODE (at, sources->tree->root, has_master ? NAMING_KINDS : 0)
        SQL_TRY(master_redirect(sources, at, &edits));
out:
    return sql_tracer_edit(tracer, &edits, rc);
}
