/* SPDX-License-Identifier: Apache-2.0 */
/* sql/resolve/sql_sources.c -- see sql/resolve/sql_sources.h. */
#include "sql/resolve/sql_sources.h"

#include "sql/sql_read_internal.h"

#include <stdlib.h>

/* SQLite shows a table of one row under the name kiln$ and the number of its container. */
static struct sql_table *
table_of(const kiln_sql *sql, struct sql_token name)
{
    static const char prefix[] = "kiln$";
    const size_t size = sizeof(prefix) - 1;

    if (name.size > size && strncmp(name.text, prefix, size) == 0 &&
        strspn(name.text + size, "0123456789") == name.size - size)
        return sql_table_of_container(sql, (kiln_container)strtoul(name.text + size, NULL, 10));
    return sql_table_of_token(sql, name);
}

const struct sql_node *
sql_source_common(const struct sql_node *source)
{
    if (source->qualifier.size > 0 ||
        (source->parent->kind != TREE_FROM && source->parent->kind != TREE_IN))
        return NULL;
    for (const struct sql_node *up = source->parent; up != NULL; up = up->parent) {
        if (up->first->kind != TREE_WITH)
            continue;
        SQL_EACH_CHILD (common, up->first)
            if (sql_tokens_name_alike(common->name, source->name))
                return common;
    }
    return NULL;
}

static bool
is_scope(const struct sql_node *node)
{
    return node->kind == TREE_SELECT || node->kind == TREE_UPDATE || node->kind == TREE_DELETE;
}

static struct sql_source
source_resolve(const struct sql_sources *sources, const struct sql_node *node)
{
    const struct sql_node *up = node->parent;
    const struct sql_node *common =
        sql_node_has(sources->tree->root, TREE_WITH) ? sql_source_common(node) : NULL;
    struct sql_source source = {.node = node,
                                .schema = node->qualifier,
                                .name = node->name,
                                .query = sql_node_child(common != NULL ? common : node, TREE_QUERY),
                                .columns = sql_node_child(common, TREE_NAMES)};

    while (up->kind == TREE_FROM || up->kind == TREE_SOURCE)
        up = up->parent;
    if (is_scope(up) && sql_node_child(node, TREE_FROM) == NULL)
        source.scope = up;
    if (common == NULL && node->name.size > 0)
        source.table = table_of(sources->sql, node->name);
    return source;
}

kiln_status
sql_sources_find(kiln_sql *sql, const char *text, struct sql_sources *sources)
{
    *sources = (struct sql_sources){.sql = sql};
    const kiln_status rc = sql_tree_take(sql, text, &sources->tree);

    return rc == KILN_OK ? sql_sources_of(sql, sources->tree, sources) : rc;
}

kiln_status
sql_sources_of(kiln_sql *sql, struct sql_tree *tree, struct sql_sources *sources)
{
    *sources = (struct sql_sources){.sql = sql, .tree = tree};
    if (tree->source_count == 0)
        return KILN_OK;
    sources->items = sqlite3_malloc64(sources->tree->source_count * sizeof(*sources->items));
    if (sources->items == NULL)
        return sql_no_memory(sql);
    SQL_EACH_NODE (node, sources->tree->root, TREE_BIT(TREE_SOURCE)) {
        SQL_REQUIRE(sql, node->number == sources->count);
        sources->items[sources->count++] = source_resolve(sources, node);
    }
    return KILN_OK;
}

void
sql_sources_free(struct sql_sources *sources)
{
    sqlite3_free(sources->items);
    sql_tree_release(sources->tree);
}

/* A subquery in FROM, or a table of WITH, does not see the other sources of its statement. */
const struct sql_node *
sql_scope_of(const struct sql_node *node)
{
    bool is_hidden = false;

    for (const struct sql_node *up = node->parent; up != NULL; node = up, up = up->parent) {
        if (node->kind == TREE_ORDER && up->kind == TREE_QUERY) {
            const struct sql_node *last = up->first;

            while (last->next != node)
                last = last->next;
            if (last->kind == TREE_SELECT)
                return last;
        }
        is_hidden |= node->kind == TREE_WITH ? is_scope(up)
                                             : node->kind == TREE_QUERY && up->kind == TREE_SOURCE;
        if (is_scope(up) && !is_hidden)
            return up;
        is_hidden &= !is_scope(up);
    }
    return NULL;
}

const struct sql_node *
sql_scope_alias(const struct sql_node *scope, const struct sql_node *column)
{
    const struct sql_node *result =
        column->qualifier.size == 0 ? sql_result_named(scope, column->name) : NULL;

    return result != NULL && !sql_node_is_within(column, scope->first) ? result : NULL;
}

bool
sql_source_is_own(kiln_sql *sql, const struct sql_source *source)
{
    if (source->table == NULL || source->schema.size > 0)
        return source->table != NULL && sql_token_names(source->schema, "main");
    return sql->db == NULL || !sql_token_names(source->name, source->table->name) ||
           !sql_name_is_native(sql, source->table->name);
}

kiln_status
sql_source_schema_check(kiln_sql *sql, const struct sql_source *source)
{
    static const char *const listings[] = {"sqlite_sequence", "sqlite_stat1", "kiln_schema", NULL};
    char schema[SQL_NAME_BYTES], name[SQL_NAME_BYTES];

    if (source->schema.size == 0 || sql_token_names(source->schema, "main"))
        return KILN_OK;
    (void)sql_token_name(source->schema, schema);
    if (!sql_token_name(source->name, name) ||
        (source->table == NULL && !sql_is_among(name, listings)))
        return KILN_OK;
    /* A program's authorizer may hide sqlite_master, which only a view needs. */
    const int code = sqlite3_table_column_metadata(sql->sqlite, schema, name, NULL, NULL, NULL,
                                                   NULL, NULL, NULL);

    if (code == SQLITE_OK || sql_schema_has(sql, schema, name))
        return KILN_OK;
    return sql_fail(sql, KILN_INVALID, "no such table: %s.%s", schema, name);
}

/* The alias of a join in parentheses names all of its sources. */
bool
sql_source_is_named(const struct sql_source *source, struct sql_token qualifier)
{
    for (const struct sql_node *at = source->node;
         qualifier.size > 0 && at != NULL && at->kind == TREE_SOURCE; at = at->parent->parent)
        if (sql_tokens_name_alike(sql_source_name(at), qualifier))
            return true;
    return qualifier.size == 0;
}

/* The column of a USING may take its value from either table, so both must have one type. */
const struct sql_column *
sql_sources_resolve(const struct sql_sources *sources, const struct sql_node *value,
                    const struct sql_source **source_out)
{
    const struct sql_column *found = NULL;
    char name[SQL_NAME_BYTES];

    if (value->kind != TREE_COLUMN || !sql_token_name(value->name, name))
        return NULL;
    for (const struct sql_node *scope = value; (scope = sql_scope_of(scope)) != NULL;) {
        for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++) {
            if (at->scope != scope || !sql_source_is_named(at, value->qualifier))
                continue;
            if (!sql_source_is_own(sources->sql, at) || !at->table->loaded)
                return NULL;
            const int number = sql_column_find(at->table, name);
            const struct sql_column *column = number >= 0 ? &at->table->columns[number] : found;

            if (found != NULL &&
                (column->type != found->type || column->repeated != found->repeated))
                return NULL;
            if (found == NULL && column != NULL) {
                found = column;
                *source_out = at;
            }
        }
        if (found != NULL || sql_scope_alias(scope, value) != NULL)
            break;
    }
    return found;
}

bool
sql_source_is_numeric(const struct sql_source *source, const struct sql_column *column)
{
    const kiln_type type = sql_type_of(source->table, (int)(column - source->table->columns));

    if (column->collation != NULL || sql_column_is_json(column))
        return false;
    return type == KILN_INT || type == SQL_NUMERIC;
}

bool
sql_sources_compare_alike(const struct sql_source *a, const struct sql_column *of_a,
                          const struct sql_source *b, const struct sql_column *of_b)
{
    if (of_a->collation != NULL || of_b->collation != NULL)
        return false;
    if (sql_source_is_numeric(a, of_a) && sql_source_is_numeric(b, of_b))
        return true;
    return of_a->type == of_b->type && of_a->affinity == of_b->affinity;
}
