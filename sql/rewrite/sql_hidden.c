/* SPDX-License-Identifier: Apache-2.0 */
/* sql/rewrite/sql_hidden.c -- see sql/rewrite/sql_hidden.h. */
#include "sql/rewrite/sql_hidden.h"

#define SOURCE_ALIAS "kiln$source%u"

/* What a source has under a name. */
enum meaning { NOTHING, ROWID, ALIAS, PATH, DECLARED };

struct corrector {
    struct sql_tracer *tracer;
    struct sql_edits edits;
    bool *has_new_alias; /* for each source */
};

/* What the scopes that have been searched so far have under a name. */
struct search {
    const struct sql_node *column;
    uint32_t rowids; /* the aliases count too */
    bool has_alias;
    bool has_path;
    uint32_t declared_count;
    const struct sql_source *declared;
};

/* SQLite makes a subquery of a join in parentheses, and of a join in the FROM of an UPDATE.  That
 * shows only the declared columns. */
static bool
is_nested(const struct sql_node *source)
{
    const struct sql_node *from = source->parent, *up = from->parent;

    if (from->kind != TREE_FROM || from->count == 1)
        return false;
    if (up->kind == TREE_SOURCE)
        return up != up->parent->first || sql_node_child(up, TREE_NAME) != NULL;
    return up->kind == TREE_UPDATE;
}

/* In some builds of SQLite, a view or a subquery has a rowid that competes with a table's. */
static bool
subqueries_have_rowid(kiln_sql *sql)
{
    sqlite3_stmt *probe = NULL;
    const int code = sqlite3_prepare_v2(sql->sqlite, "SELECT rowid FROM sqlite_master, (SELECT 1)",
                                        -1, &probe, NULL);

    sqlite3_finalize(probe);
    return code == SQLITE_ERROR;
}

static bool
native_has_column(kiln_sql *sql, const struct sql_source *source, const char *column)
{
    char schema[SQL_NAME_BYTES], table[SQL_NAME_BYTES];
    const bool has_schema = source->schema.size > 0 && sql_token_name(source->schema, schema);

    return sql_token_name(source->name, table) &&
           sqlite3_table_column_metadata(sql->sqlite, has_schema ? schema : NULL, table, column,
                                         NULL, NULL, NULL, NULL, NULL) == SQLITE_OK;
}

/* For a source that is not a table of kiln.  A table of WITH has no rowid. */
static bool
other_has_rowid(kiln_sql *sql, const struct sql_source *source)
{
    if (source->query != NULL)
        return source->name.size == 0 && subqueries_have_rowid(sql);
    if (sql_node_child(source->node, TREE_ROW) != NULL)
        return !sql_token_names(source->name, "kiln_search") &&
               !sql_token_names(source->name, "kiln_each");
    if (native_has_column(sql, source, NULL)) /* it is a table, and no view */
        return native_has_column(sql, source, "rowid");
    return subqueries_have_rowid(sql);
}

static enum meaning
table_meaning(const struct sql_table *table, const char *name, bool names_rowid)
{
    const int column = sql_column_find(table, name);
    const bool is_shown = column >= 0 && !table->columns[column].hidden;

    if (!is_shown && sql_path_owner(table, name) >= 0)
        return PATH;
    if (column >= 0)
        return table->columns[column].alias ? ALIAS : DECLARED;
    return names_rowid && !table->without_rowid ? ROWID : NOTHING;
}

static kiln_status
meaning_find(struct corrector *corrector, const struct sql_source *source, struct sql_token token,
             enum meaning *meaning_out)
{
    kiln_sql *sql = corrector->tracer->sources.sql;
    const bool names_rowid = sql_token_names_rowid(token);
    struct sql_origins origins;
    char name[SQL_NAME_BYTES];
    kiln_status rc;

    *meaning_out = NOTHING;
    if (!sql_token_name(token, name))
        return KILN_OK;
    if (sql_source_is_own(sql, source)) {
        SQL_TRY(sql_table_load(source->table));
        *meaning_out = table_meaning(source->table, name, names_rowid);
    } else {
        SQL_TRY(sql_origins_of_source(corrector->tracer, source, &origins));
        if (sql_origins_named(origins, name) != NULL)
            *meaning_out = DECLARED;
        else if (names_rowid && other_has_rowid(sql, source))
            *meaning_out = ROWID;
    }
    if (*meaning_out != DECLARED && is_nested(source->node))
        *meaning_out = NOTHING;
out:
    return rc;
}

/* Does a join make the source's column one with that of an earlier source, whose value it has? */
static bool
is_merged_left(const struct sql_node *source, struct sql_token name)
{
    if ((source->op & TREE_RIGHT) != 0)
        return false;
    if (source->next != NULL && source->next->kind == TREE_USING)
        SQL_EACH_CHILD (at, source->next)
            if (sql_tokens_name_alike(at->name, name))
                return true;
    return (source->op & TREE_NATURAL) != 0;
}

static kiln_status
scope_search(struct corrector *corrector, const struct sql_node *scope, struct search *search)
{
    const struct sql_sources *sources = &corrector->tracer->sources;
    enum meaning meaning;
    kiln_status rc = KILN_OK;

    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++) {
        if (at->scope != scope)
            continue;
        SQL_TRY(meaning_find(corrector, at, search->column->name, &meaning));
        search->rowids += meaning == ROWID || meaning == ALIAS;
        search->has_alias |= meaning == ALIAS;
        search->has_path |= meaning == PATH;
        if (meaning != DECLARED)
            continue;
        if (search->declared == NULL || !is_merged_left(at->node, search->column->name)) {
            search->declared = at;
            search->declared_count++;
        }
    }
out:
    return rc;
}

static kiln_status
ambiguity_fail(const struct corrector *corrector, struct sql_token name)
{
    return sql_fail(corrector->tracer->sources.sql, KILN_INVALID,
                    "ambiguous column name: %.*s; write the name of its table before it",
                    (int)name.size, name.text);
}

/* Would this qualifier, at the column's place, also name another source? */
static bool
is_shadowed(const struct sql_sources *sources, const struct search *search, struct sql_token name)
{
    const struct sql_node *scope = search->column;

    while (scope != search->declared->scope) {
        scope = sql_scope_of(scope);
        SQL_ASSERT(scope != NULL);
        for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++)
            if (at->scope == scope && at != search->declared && sql_source_is_named(at, name))
                return true;
    }
    return false;
}

/* Parentheses around one source replace its name with their own alias. */
static const struct sql_node *
outermost_of(const struct sql_node *source)
{
    while (source->parent->count == 1 && source->parent->parent->kind == TREE_SOURCE &&
           sql_node_child(source->parent->parent, TREE_NAME) != NULL)
        source = source->parent->parent;
    return source;
}

static kiln_status
column_qualify(struct corrector *corrector, const struct search *search)
{
    const struct sql_node *source = outermost_of(search->declared->node);
    const struct sql_token name = sql_source_name(source);
    const struct sql_node *column = search->column;

    if (search->declared_count > 1)
        return ambiguity_fail(corrector, search->column->name);
    if (name.size > 0 && is_shadowed(&corrector->tracer->sources, search, name))
        return ambiguity_fail(corrector, search->column->name);
    if (name.size > 0) { /* an alias such as `cast` needs quotes here */
        const char *format = name.kind == SQL_WORD ? "`%.*s`.%.*s" : "%.*s.%.*s";

        sql_edit_replace(
            &corrector->edits, column,
            sqlite3_mprintf(format, (int)name.size, name.text, SQL_SPAN(column->span)));
        return KILN_OK;
    }
    if (!corrector->has_new_alias[source->number])
        sql_edit_alias(&corrector->edits, source, sqlite3_mprintf(SOURCE_ALIAS, source->number));
    corrector->has_new_alias[source->number] = true;
    sql_edit_replace(&corrector->edits, column,
                     sqlite3_mprintf(SOURCE_ALIAS ".%.*s", source->number, SQL_SPAN(column->span)));
    return KILN_OK;
}

static bool
is_bare_rowid(const struct sql_node *column)
{
    return column->qualifier.size == 0 && sql_token_names_rowid(column->name);
}

/* The name means a result, whose value takes its place. */
static kiln_status
result_substitute(struct corrector *corrector, const struct sql_node *column,
                  const struct sql_node *result)
{
    if (sql_scope_of(column) != sql_scope_of(result))
        return ambiguity_fail(corrector, column->name);
    SQL_EACH_NODE (at, result, TREE_BIT(TREE_COLUMN))
        if (is_bare_rowid(at))
            return ambiguity_fail(corrector, at->name);
    sql_edit_replace(&corrector->edits, column,
                     sqlite3_mprintf("(@%u)", sql_hole(&corrector->edits, result->first)));
    return KILN_OK;
}

/* A whole term of an ORDER BY is first sought among the names of the results. */
static bool
orders_by_result(const struct sql_node *column)
{
    const struct sql_node *key = column->parent;

    while (key->kind == TREE_COLLATE || key->kind == TREE_PARENS)
        key = key->parent;
    if (key->kind != TREE_KEY || key->parent->parent->kind != TREE_QUERY)
        return false;
    const struct sql_node *select = sql_query_select(key->parent->parent);

    return select == NULL || sql_result_named(select, column->name) != NULL;
}

static kiln_status
rowid_correct(struct corrector *corrector, const struct sql_node *column)
{
    struct search search = {.column = column};
    kiln_status rc = KILN_OK;

    for (const struct sql_node *scope = column; (scope = sql_scope_of(scope)) != NULL;) {
        const struct sql_node *result = sql_scope_alias(scope, column);

        SQL_TRY(scope_search(corrector, scope, &search));
        if (search.declared != NULL)
            return search.has_alias ? column_qualify(corrector, &search) : KILN_OK;
        if (search.rowids == 1)
            return KILN_OK;
        if (result != NULL)
            return search.has_alias ? result_substitute(corrector, column, result) : KILN_OK;
    }
    if (search.has_alias)
        rc = ambiguity_fail(corrector, column->name);
out:
    return rc;
}

static bool
may_be_path(const struct sql_node *column)
{
    if (column->kind != TREE_COLUMN || column->qualifier.size > 0)
        return false;
    return column->name.kind == SQL_QUOTED &&
           memchr(column->name.text, '.', column->name.size) != NULL;
}

static kiln_status
path_correct(struct corrector *corrector, const struct sql_node *column)
{
    struct search search = {.column = column};
    kiln_status rc = KILN_OK;

    for (const struct sql_node *scope = column; (scope = sql_scope_of(scope)) != NULL;) {
        const struct sql_node *result = sql_scope_alias(scope, column);
        const bool has_result = result != NULL && !sql_result_repeats_name(result);
        const bool has_inner_path = search.has_path;

        SQL_TRY(scope_search(corrector, scope, &search));
        if (search.declared == NULL && !has_result)
            continue;
        if (!search.has_path)
            return KILN_OK;
        if (has_inner_path)
            return ambiguity_fail(corrector, column->name);
        if (search.declared != NULL)
            return column_qualify(corrector, &search);
        return result_substitute(corrector, column, result);
    }
out:
    return rc;
}

/* USING takes the first table on its left that has the name, and the table on its right. */
static kiln_status
using_check(struct corrector *corrector, const struct sql_node *name)
{
    const struct sql_sources *sources = &corrector->tracer->sources;
    const struct sql_node *using = name->parent;
    bool is_declared = false;
    enum meaning meaning;
    kiln_status rc = KILN_OK;

    for (const struct sql_node *at = using->parent->first; at != using; at = at->next) {
        if (at->kind != TREE_SOURCE || sources->items[at->number].scope == NULL)
            continue;
        SQL_TRY(meaning_find(corrector, &sources->items[at->number], name->name, &meaning));
        is_declared |= meaning == DECLARED;
        if (meaning == ALIAS && (!is_declared || at->next == using))
            return sql_fail(sources->sql, KILN_INVALID,
                            "cannot join using column %.*s, which is also the rowid of a table in "
                            "this join; use ON",
                            (int)name->name.size, name->name.text);
    }
out:
    return rc;
}

kiln_status
sql_hidden_correct(struct sql_tracer *tracer)
{
    struct corrector corrector = {.tracer = tracer};
    const struct sql_sources *sources = &tracer->sources;
    kiln_status rc = KILN_OK;

    if (sources->count == 0 || !sources->tree->is_whole)
        return rc;
    if (sources->count == 1 && !sql_text_may_name_path(sources->tree->text))
        return rc;
    corrector.has_new_alias = sql_alloc(sources->count * sizeof(bool));
    if (corrector.has_new_alias == NULL)
        return sql_no_memory(sources->sql);
    SQL_EACH_NODE (at, sources->tree->root, TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_NAME)) {
        if (may_be_path(at) && !orders_by_result(at))
            SQL_TRY(path_correct(&corrector, at));
        if (sources->count == 1 || !is_bare_rowid(at))
            continue;
        if (at->parent->kind == TREE_USING)
            SQL_TRY(using_check(&corrector, at));
        else if (at->kind == TREE_COLUMN && !orders_by_result(at))
            SQL_TRY(rowid_correct(&corrector, at));
    }
out:
    sqlite3_free(corrector.has_new_alias);
    return sql_tracer_edit(tracer, &corrector.edits, rc);
}
