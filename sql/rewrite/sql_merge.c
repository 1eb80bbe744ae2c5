/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/rewrite/sql_merge.c -- see sql/rewrite/sql_merge.h.
 *
 * The *inner* SELECT is the subquery, and the *outer* one has it in its FROM.  An *output* is a
 * column of the inner one.  The merge replaces the subquery with its tables, each use of an output
 * with its value, and adds the inner WHERE to the outer one.
 */
#include "sql/rewrite/sql_merge.h"

#include "sql/resolve/sql_functions.h"

/* The parents of a query whose results are not compared as they are. */
#define NAMING_KINDS                                                                               \
    (TREE_BIT(TREE_SCRIPT) | TREE_BIT(TREE_OTHER) | TREE_BIT(TREE_SOURCE) | TREE_BIT(TREE_COMMON))

struct output {
    char *name, *value; /* from sqlite3_malloc; the value is a template */
    bool is_column;
};

struct merge {
    struct sql_tracer *tracer;
    const struct sql_sources *sources;
    const struct sql_source *source; /* the subquery */
    const struct sql_node *inner, *outer;
    uint32_t round;
    struct output *outputs;
    uint32_t output_count;
    struct sql_edits edits;
    kiln_status status; /* of tracing the uses */
};

/* ---- which subqueries are simple ------------------------------------------------------------- */

/* SQLite computes a table of WITH once if it has several readers, or is MATERIALIZED. */
static bool
is_computed_once(const struct merge *merge)
{
    const struct sql_node *query = merge->source->query, *common = query->parent;

    if (common->kind != TREE_COMMON)
        return false;
    for (uint32_t i = 0; i < merge->sources->count; i++)
        if (merge->sources->items[i].query == query && &merge->sources->items[i] != merge->source)
            return true;
    return common->op == TREE_MATERIALIZED;
}

static bool
has_only_tables(const struct merge *merge, const struct sql_node *from)
{
    SQL_EACH_CHILD (at, from) {
        if (at->kind == TREE_ON)
            continue;
        if (at->kind != TREE_SOURCE || sql_node_has(at, TREE_INDEXED) || sql_node_has(at, TREE_ROW))
            return false;
        const struct sql_source *source = &merge->sources->items[at->number];

        if (!sql_source_is_own(merge->sources->sql, source) || !source->table->loaded)
            return false;
    }
    return true;
}

static bool
is_simple(const struct merge *merge)
{
    const struct sql_node *inner = merge->inner, *query = merge->source->query;
    const struct sql_source *found;

    if (inner == NULL || query->last != inner)
        return false;
    if (inner->is_distinct || is_computed_once(merge))
        return false;
    if (inner->last->kind > TREE_WHERE || sql_node_has(inner, TREE_QUERY))
        return false;
    if (inner->first->next == NULL || inner->first->next->kind != TREE_FROM)
        return false;
    if (sql_node_has(inner, TREE_WINDOW) || !has_only_tables(merge, inner->first->next))
        return false;
    SQL_EACH_NODE (at, inner, TREE_BIT(TREE_IN))
        if (at->last->kind == TREE_SOURCE) /* x IN name is a subquery too */
            return false;
    SQL_EACH_NODE (call, inner, TREE_BIT(TREE_CALL))
        if (!sql_call_is_plain(merge->sources->sql, call))
            return false;
    SQL_EACH_NODE (at, inner, TREE_BIT(TREE_COLUMN))
        if (sql_sources_resolve(merge->sources, at, &found) == NULL || found->scope != inner)
            return false;
    return true;
}

static bool
fits_outer(const struct merge *merge)
{
    const struct sql_node *node = merge->source->node, *outer = merge->outer,
                          *query = outer->parent;

    if (outer->kind != TREE_SELECT || node->parent->parent != outer)
        return false;
    if (sql_node_child(node->parent, TREE_USING) != NULL)
        return false;
    if (sql_query_select(query) == NULL && sql_node_child(query, TREE_ORDER) != NULL)
        return false; /* its keys must repeat the text of results */
    if (node->op == TREE_LEFT && (node->next == NULL || node->next->kind != TREE_ON))
        return false;
    return node == node->parent->first || merge->inner->first->next->count == 1;
}

/* ---- the inner names, for the outer SELECT --------------------------------------------------- */

/* A table keeps its name, which a plan shows, unless another source has it too. */
static void
alias_write(const struct merge *merge, const struct sql_source *table, sqlite3_str *text)
{
    const struct sql_token name = sql_source_name(table->node);

    for (const struct sql_source *at = merge->sources->items; at != SQL_ITEMS_END(merge->sources);
         at++) {
        if (at == table || at == merge->source)
            continue;
        if (sql_tokens_name_alike(sql_source_name(at->node), name)) {
            sqlite3_str_appendf(text, "kiln$%u_%u", merge->round, table->node->number);
            return;
        }
    }
    sqlite3_str_append(text, name.text, (int)name.size);
}

static void
column_write(const struct merge *merge, const struct sql_source *table,
             const struct sql_column *column, sqlite3_str *text)
{
    alias_write(merge, table, text);
    sqlite3_str_appendf(text, ".\"%w\"", column->name);
}

/* Makes each column of the inner SELECT name its table, before any part of it is copied. */
static void
inner_qualify(struct merge *merge)
{
    const struct sql_source *table;

    SQL_EACH_NODE (at, merge->inner, TREE_BIT(TREE_COLUMN) | TREE_BIT(TREE_SOURCE)) {
        sqlite3_str *text = sqlite3_str_new(NULL);

        if (at->kind == TREE_COLUMN) {
            const struct sql_column *column = sql_sources_resolve(merge->sources, at, &table);

            column_write(merge, table, column, text);
        } else {
            table = &merge->sources->items[at->number];
            sqlite3_str_appendf(text, "%s\"%w\" AS ",
                                sql_tree_has_common(merge->sources->tree, at->name) ? "main." : "",
                                table->table->name);
            alias_write(merge, table, text);
        }
        sql_edit_replace(&merge->edits, at, sqlite3_str_finish(text));
    }
}

/* `format` has one %u. */
static char *
hole_write(struct merge *merge, const char *format, const struct sql_node *node)
{
    return sqlite3_mprintf(format, sql_hole(&merge->edits, node));
}

/* ---- outputs --------------------------------------------------------------------------------- */

static const struct output *
output_find(const struct merge *merge, const char *name)
{
    for (uint32_t i = 0; i < merge->output_count; i++)
        if (sqlite3_stricmp(merge->outputs[i].name, name) == 0)
            return &merge->outputs[i];
    return NULL;
}

/* It takes over the value.  False: SQLite would change the name, or memory is short. */
static bool
output_add(struct merge *merge, const char *name, char *value, bool is_column)
{
    const struct sql_node *given =
        merge->source->columns != NULL ? merge->source->columns->first : NULL;
    const size_t size = (merge->output_count + 1) * sizeof(*merge->outputs);
    struct output *outputs = sqlite3_realloc64(merge->outputs, size);
    char renamed[SQL_NAME_BYTES];

    merge->outputs = outputs != NULL ? outputs : merge->outputs;
    for (uint32_t i = 0; given != NULL && i < merge->output_count; i++)
        given = given->next;
    if (given != NULL)
        name = sql_token_name(given->name, renamed) ? renamed : "";
    const bool is_word = sqlite3_stricmp(name, "true") == 0 || sqlite3_stricmp(name, "false") == 0;
    const bool is_named = name[0] != '\0' && !is_word && output_find(merge, name) == NULL;
    char *copy = is_named ? sqlite3_mprintf("%s", name) : NULL;

    if (outputs == NULL || copy == NULL || value == NULL) {
        sqlite3_free(copy);
        sqlite3_free(value);
        return false;
    }
    outputs[merge->output_count++] = (struct output){copy, value, is_column};
    return true;
}

static bool
star_outputs_add(struct merge *merge, const struct sql_node *star)
{
    for (const struct sql_source *at = merge->sources->items; at != SQL_ITEMS_END(merge->sources);
         at++) {
        if (at->scope != merge->inner || !sql_source_is_named(at, star->qualifier))
            continue;
        for (uint32_t i = 0; i < at->table->column_count; i++) {
            const struct sql_column *column = &at->table->columns[i];

            if (column->hidden)
                continue;
            sqlite3_str *value = sqlite3_str_new(NULL);

            column_write(merge, at, column, value);
            if (!output_add(merge, column->name, sqlite3_str_finish(value), true))
                return false;
        }
    }
    return true;
}

static bool
result_output_add(struct merge *merge, const struct sql_node *result)
{
    const struct sql_node *value = result->first;
    const bool is_column = value->kind == TREE_COLUMN;
    char name[SQL_NAME_BYTES] = "";

    if (value->kind == TREE_STAR)
        return star_outputs_add(merge, value);
    if (result->name.size > 0 || is_column)
        (void)sql_token_name(result->name.size > 0 ? result->name : value->name, name);
    if (is_column)
        return output_add(merge, name, hole_write(merge, "@%u", value), true);
    /* A LEFT JOIN must make it null, and in an ORDER BY a constant would mean a result. */
    if (merge->source->node->op == TREE_LEFT || !sql_node_has(value, TREE_COLUMN))
        return false;
    return !sql_node_has(value, TREE_COLLATE) &&
           output_add(merge, name, hole_write(merge, "(@%u)", value), false);
}

/* ---- their uses ------------------------------------------------------------------------------ */

static bool
others_are_constants(const struct sql_node *value)
{
    SQL_EACH_CHILD (other, value->parent)
        if (other != value && other->kind > TREE_PARAMETER)
            return false;
    return true;
}

/* Unlike its expression, a computed output has a collation, and is no JSON.  Does neither count? */
static bool
takes_expression(const struct sql_node *use)
{
    while (use->parent->kind == TREE_PARENS)
        use = use->parent;
    const struct sql_node *user = use->parent;

    switch (user->kind) {
    case TREE_KEY:
    case TREE_GROUP:
    case TREE_ISNULL: return true;
    case TREE_COMPARE:
    case TREE_BETWEEN: return others_are_constants(use);
    case TREE_INFIX: return strncmp(user->name.text, "->", 2) != 0;
    case TREE_CALL:
        return user->count == 1 && sqlite3_strnicmp(user->name.text, "json", 4) != 0 &&
               user->name.kind == SQL_WORD;
    case TREE_RESULT: {
        const struct sql_node *query = user->parent->parent->parent;

        if (query->kind != TREE_QUERY || sql_query_select(query) == NULL)
            return false;
        return (TREE_BIT(query->parent->kind) & NAMING_KINDS) != 0;
    }
    default: return false;
    }
}

/* The uses of a result's alias get its expression too. */
static bool
alias_takes_expression(const struct sql_node *result)
{
    if (result->kind != TREE_RESULT || result->name.size == 0)
        return true;
    SQL_EACH_NODE (at, result->parent->parent->parent, TREE_BIT(TREE_COLUMN))
        if (at->qualifier.size == 0 && sql_tokens_name_alike(at->name, result->name) &&
            !takes_expression(at))
            return false;
    return true;
}

/* Is it a bare name as a key of a query's ORDER BY?  That prefers aliases to columns. */
static bool
is_name_key(const struct sql_node *use)
{
    const struct sql_node *key = use->parent;

    while (key->kind == TREE_COLLATE || key->kind == TREE_PARENS)
        key = key->parent;
    return use->qualifier.size == 0 && key->kind == TREE_KEY &&
           key->parent->parent->kind == TREE_QUERY;
}

static bool
is_alias_key(const struct sql_node *use)
{
    const struct sql_node *select = is_name_key(use) ? sql_scope_of(use) : NULL;

    return select != NULL && sql_result_named(select, use->name) != NULL;
}

/* Might a name that means something else mean a column of the inner tables after the merge? */
static bool
is_captured(const struct merge *merge, const struct sql_node *use, const struct sql_source *meant,
            const char *name)
{
    const struct sql_node *scope = use;

    if (meant == NULL && output_find(merge, name) != NULL)
        return true; /* a table of WITH sees the names around its reader */
    if (is_name_key(use) && output_find(merge, name) != NULL)
        return true;             /* a result may get that name as its alias */
    if (use->qualifier.size > 0) /* such as the rowid of the subquery */
        return meant == NULL && sql_source_is_named(merge->source, use->qualifier);
    while (meant != NULL && (scope = sql_scope_of(scope)) != merge->outer)
        if (scope == NULL || scope == meant->scope)
            return false;
    for (const struct sql_source *at = merge->sources->items; at != SQL_ITEMS_END(merge->sources);
         at++)
        if (at->scope == merge->inner && sql_column_find(at->table, name) >= 0)
            return true;
    return sql_token_names_rowid(use->name) || strchr(name, '.') != NULL;
}

/* An ORDER BY takes the columns of a star for aliases, so its key may mean another source's. */
static bool
may_mean_star(const struct merge *merge, const struct sql_node *use)
{
    if (use->qualifier.size > 0 || sql_node_is_within(use, merge->outer))
        return false;
    SQL_EACH_CHILD (result, merge->outer->first)
        if (result->first->kind == TREE_STAR)
            return !sql_source_is_named(merge->source, result->first->qualifier);
    return false;
}

/* The tracer passes over names that it does not know, such as the rowid or the hidden columns of a
 * function.  So a use in a nested query may pass only tables. */
static bool
means_output_for_certain(const struct merge *merge, const struct sql_node *use)
{
    const struct sql_sources *sources = merge->sources;

    if (use->qualifier.size > 0 && use->qualifier.text != use->span.text) /* it has a schema */
        return false;
    for (const struct sql_node *up = use; up != NULL && up != merge->outer->parent; up = up->parent)
        if (up->kind == TREE_COMMON) /* its names mean what they do at each of its readers */
            return false;
    for (const struct sql_node *scope = use; (scope = sql_scope_of(scope)) != merge->outer;) {
        if (scope == NULL)
            return false;
        for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++) {
            if (at->scope != scope || !sql_source_is_named(at, use->qualifier))
                continue;
            if (!sql_source_is_own(sources->sql, at) || sql_token_names_rowid(use->name))
                return false;
        }
    }
    return true;
}

/* Does a result have this alias, and a later clause of the query that bare name? */
static bool
alias_is_used(const struct sql_node *select, struct sql_token name)
{
    if (sql_result_named(select, name) == NULL)
        return false;
    SQL_EACH_NODE (at, select->parent, TREE_BIT(TREE_COLUMN))
        if (sql_tokens_name_alike(at->name, name) && sql_scope_alias(select, at) != NULL)
            return true;
    return false;
}

static bool
use_replace(struct merge *merge, const struct sql_node *use)
{
    struct sql_origin origin;
    char name[SQL_NAME_BYTES];

    if (is_alias_key(use))
        return true;
    merge->status = sql_origin_find(merge->tracer, use, &origin);
    if (merge->status != KILN_OK || !sql_token_name(use->name, name))
        return false;
    if (origin.source != merge->source)
        return !is_captured(merge, use, origin.source, name);
    const struct output *output = output_find(merge, name);
    const struct sql_node *result = use->parent;

    if (output == NULL || may_mean_star(merge, use) || !means_output_for_certain(merge, use))
        return false;
    if (!output->is_column && !takes_expression(use))
        return false;
    sql_edit_replace(&merge->edits, use, sqlite3_mprintf("%s", output->value));
    while (result->kind == TREE_PARENS || result->kind == TREE_COLLATE)
        result = result->parent;
    if (result->kind != TREE_RESULT || result->name.size > 0)
        return output->is_column || alias_takes_expression(result);
    sql_edit_alias(&merge->edits, result, sqlite3_mprintf("\"%w\"", name));
    return !alias_is_used(result->parent->parent, use->name); /* the new one could hide it */
}

static bool
star_replace(struct merge *merge, const struct sql_node *star)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    const char *comma = " ";
    bool fits = true;

    for (const struct sql_source *at = merge->sources->items; at != SQL_ITEMS_END(merge->sources);
         at++) {
        if (at->scope != merge->outer || !sql_source_is_named(at, star->qualifier))
            continue;
        const struct sql_token name = sql_source_name(at->node);

        if (at != merge->source) {
            fits &= name.size > 0 && at->node->parent == merge->source->node->parent;
            sqlite3_str_appendf(text, "%s%.*s.* ", comma, (int)name.size, name.text);
            comma = ", ";
        }
        for (uint32_t i = 0; at == merge->source && i < merge->output_count; i++) {
            const struct output *output = &merge->outputs[i];

            fits &= output->is_column || takes_expression(star);
            sqlite3_str_appendf(text, "%s%s AS \"%w\" ", comma, output->value, output->name);
            comma = ", ";
        }
    }
    sql_edit_replace(&merge->edits, star->parent, sqlite3_str_finish(text));
    return fits;
}

static bool
uses_replace(struct merge *merge)
{
    SQL_EACH_NODE (use, merge->sources->tree->root, TREE_BIT(TREE_COLUMN))
        if (!sql_node_is_within(use, merge->source->query) && !use_replace(merge, use))
            return false;
    SQL_EACH_CHILD (result, merge->outer->first) {
        const struct sql_node *star = result->first;

        if (star->kind != TREE_STAR || !sql_source_is_named(merge->source, star->qualifier))
            continue;
        if (!star_replace(merge, star))
            return false;
    }
    return true;
}

/* ---- the merge ------------------------------------------------------------------------------- */

static void
clauses_move(struct merge *merge)
{
    const struct sql_node *node = merge->source->node;
    const struct sql_node *where = sql_node_child(merge->inner, TREE_WHERE);
    sqlite3_str *tables = sqlite3_str_new(NULL);

    if (where != NULL)
        sql_edit_require(&merge->edits, node->op == TREE_LEFT ? node->next : merge->outer,
                         hole_write(merge, "@%u", where->first));
    sql_from_write(&merge->edits, merge->inner->first->next, tables);
    sql_edit_replace(&merge->edits, node, sqlite3_str_finish(tables));
}

static bool
outputs_add(struct merge *merge)
{
    SQL_EACH_CHILD (result, merge->inner->first)
        if (!result_output_add(merge, result))
            return false;
    return true;
}

/* *edits_out stays empty if the subquery cannot be merged. */
static kiln_status
source_merge(struct sql_tracer *tracer, const struct sql_source *source, uint32_t round,
             struct sql_edits *edits_out)
{
    struct merge merge = {.tracer = tracer,
                          .sources = &tracer->sources,
                          .source = source,
                          .inner = sql_query_select(source->query),
                          .outer = source->scope,
                          .round = round,
                          .edits.names_columns = true};

    if (!is_simple(&merge) || !fits_outer(&merge))
        return KILN_OK;
    inner_qualify(&merge);
    if (outputs_add(&merge) && uses_replace(&merge)) {
        clauses_move(&merge);
        *edits_out = merge.edits;
    } else {
        sql_edits_free(&merge.edits);
    }
    for (uint32_t i = 0; i < merge.output_count; i++) {
        sqlite3_free(merge.outputs[i].name);
        sqlite3_free(merge.outputs[i].value);
    }
    sqlite3_free(merge.outputs);
    return merge.status;
}

kiln_status
sql_subquery_merge(struct sql_tracer *tracer, uint32_t round, struct sql_edits *edits)
{
    const struct sql_sources *sources = &tracer->sources;
    kiln_status rc = KILN_OK;

    if ((sources->tree->joins & (TREE_RIGHT | TREE_NATURAL)) != 0)
        return rc;
    for (uint32_t i = 0; i < sources->count && edits->count == 0; i++)
        if (sources->items[i].query != NULL && sources->items[i].scope != NULL)
            SQL_TRY(source_merge(tracer, &sources->items[i], round, edits));
out:
    return rc;
}
