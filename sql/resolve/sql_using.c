/* SPDX-License-Identifier: Apache-2.0 */
/* sql/resolve/sql_using.c -- see sql/resolve/sql_using.h. */
#include "sql/resolve/sql_using.h"

#include "sql/resolve/sql_widened.h"

#define ALIAS_FORMAT "kiln$from%u" /* for a subquery without a name */

#define EACH_SOURCE(at, from)                                                                      \
    SQL_EACH_CHILD (at, from)                                                                      \
        if ((at)->kind == TREE_SOURCE)

/* A column of the left side of a join. */
struct partner {
    const struct sql_node *source; /* NULL: the join does not have the name */
    const struct sql_origin *origin;
};

static const struct sql_node *
using_of(const struct sql_node *source)
{
    return source->next != NULL && source->next->kind == TREE_USING ? source->next : NULL;
}

static bool
joins_by_name(const struct sql_node *source)
{
    return (source->op & TREE_NATURAL) != 0 || using_of(source) != NULL;
}

static kiln_status
columns_of(struct sql_tracer *tracer, const struct sql_node *source, struct sql_origins *columns)
{
    return sql_origins_of_source(tracer, &tracer->sources.items[source->number], columns);
}

static kiln_status
partner_find(struct sql_tracer *tracer, const struct sql_node *right, const char *name,
             struct partner *partner_out)
{
    bool is_joined = (right->op & TREE_NATURAL) != 0;
    struct sql_origins columns;
    kiln_status rc = KILN_OK;

    *partner_out = (struct partner){0};
    if (name == NULL)
        return rc;
    if (using_of(right) != NULL)
        SQL_EACH_CHILD (at, right->next)
            is_joined |= sql_token_names(at->name, name);
    for (const struct sql_node *at = right->parent->first; is_joined && at != right;
         at = at->next) {
        if (at->kind != TREE_SOURCE)
            continue;
        SQL_TRY(columns_of(tracer, at, &columns));
        if ((partner_out->origin = sql_origins_named(columns, name)) != NULL) {
            partner_out->source = at;
            break;
        }
    }
out:
    return rc;
}

/* ---- which joins change ---------------------------------------------------------------------- */

static bool
is_plain(const struct sql_node *from)
{
    EACH_SOURCE(at, from)
    if ((at->op & TREE_RIGHT) != 0 || sql_node_child(at, TREE_FROM) != NULL)
        return false;
    return from->parent->kind == TREE_SELECT;
}

static bool
has_star(const struct sql_node *select)
{
    SQL_EACH_CHILD (result, select->first)
        if (result->first->kind == TREE_STAR && result->first->qualifier.size == 0)
            return true;
    return false;
}

/* Can a list stand for the `*`?  Each column of the list needs a name of its own. */
static kiln_status
star_judge(struct sql_tracer *tracer, const struct sql_node *from, bool *is_listable_out)
{
    struct sql_origins columns;
    kiln_status rc = KILN_OK;

    *is_listable_out = true;
    EACH_SOURCE(at, from)
    {
        if (!joins_by_name(at))
            continue;
        SQL_TRY(columns_of(tracer, at, &columns));
        for (const struct sql_origin *it = columns.items; it != SQL_ITEMS_END(&columns); it++)
            *is_listable_out &= it->name != NULL && sql_origins_named(columns, it->name) == it;
    }
out:
    return rc;
}

static kiln_status
join_judge(struct sql_tracer *tracer, const struct sql_node *right, bool *changes_out)
{
    struct sql_origins columns;
    struct partner left;
    uint32_t pairs = 0;
    kiln_status rc = KILN_OK;

    *changes_out = false;
    if (!joins_by_name(right) || !is_plain(right->parent))
        return rc;
    SQL_TRY(columns_of(tracer, right, &columns));
    for (const struct sql_origin *it = columns.items; it != SQL_ITEMS_END(&columns); it++) {
        SQL_TRY(partner_find(tracer, right, it->name, &left));
        if (left.source == NULL)
            continue;
        pairs++;
        *changes_out |=
            sql_widened_converts(it, left.origin) || sql_widened_converts(left.origin, it);
    }
    if (using_of(right) != NULL && right->next->count != pairs) /* it names a hidden column */
        *changes_out = false;
    if (*changes_out && has_star(right->parent->parent))
        rc = star_judge(tracer, right->parent, changes_out);
out:
    return rc;
}

/* ---- the new join ---------------------------------------------------------------------------- */

/* `name` NULL stands for all columns. */
static void
column_append(sqlite3_str *text, const char *before, const struct sql_node *source,
              const char *name)
{
    const struct sql_token table = sql_source_name(source);

    if (table.size > 0)
        sqlite3_str_appendf(text, "%s%.*s", before, (int)table.size, table.text);
    else
        sqlite3_str_appendf(text, "%s" ALIAS_FORMAT, before, source->number);
    sqlite3_str_appendf(text, name != NULL ? ".\"%w\" " : ".* ", name);
}

static kiln_status
star_replace(struct sql_tracer *tracer, const struct sql_node *from, const struct sql_node *star,
             struct sql_edits *edits)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    struct sql_origins columns;
    struct partner left;
    kiln_status rc = KILN_OK;

    EACH_SOURCE(at, from)
    {
        if (!joins_by_name(at)) {
            column_append(text, at == from->first ? " " : ", ", at, NULL);
            continue;
        }
        SQL_TRY(columns_of(tracer, at, &columns));
        for (const struct sql_origin *it = columns.items; it != SQL_ITEMS_END(&columns); it++) {
            SQL_TRY(partner_find(tracer, at, it->name, &left));
            if (left.source != NULL)
                continue;
            column_append(text, ", ", at, it->name);
            sqlite3_str_appendf(text, "AS \"%w\" ", it->name);
        }
    }
out:
    sql_edit_replace(edits, star->parent, sqlite3_str_finish(text));
    return rc;
}

/* A whole key of the ORDER BY means an alias before it means a column. */
static bool
is_alias(const struct sql_node *select, const struct sql_node *column)
{
    const struct sql_node *up = column->parent;

    while (up->kind == TREE_COLLATE || up->kind == TREE_PARENS)
        up = up->parent;
    return up->kind == TREE_KEY && up->parent->parent == select->parent &&
           sql_result_named(select, column->name) != NULL;
}

static kiln_status
names_qualify(struct sql_tracer *tracer, const struct sql_node *left, const char *name,
              struct sql_edits *edits)
{
    const struct sql_node *select = left->parent->parent;
    struct sql_origin origin;
    kiln_status rc = KILN_OK;

    SQL_EACH_NODE (at, select->parent, TREE_BIT(TREE_COLUMN)) {
        if (at->qualifier.size > 0 || !sql_token_names(at->name, name) || is_alias(select, at))
            continue;
        SQL_TRY(sql_origin_find(tracer, at, &origin));
        if (origin.source == NULL || origin.source->node != left)
            continue;
        sqlite3_str *text = sqlite3_str_new(NULL);

        column_append(text, " ", left, name);
        sql_edit_replace(edits, at, sqlite3_str_finish(text));
    }
out:
    return rc;
}

/* Returns the ON in `on`. */
static kiln_status
pairs_write(struct sql_tracer *tracer, const struct sql_node *right, sqlite3_str *on,
            struct sql_edits *edits)
{
    const char *before = " ON ";
    struct sql_origins columns;
    struct partner left;
    kiln_status rc;

    SQL_TRY(columns_of(tracer, right, &columns));
    for (const struct sql_origin *it = columns.items; it != SQL_ITEMS_END(&columns); it++) {
        SQL_TRY(partner_find(tracer, right, it->name, &left));
        if (left.source == NULL || sql_origins_named(columns, it->name) != it)
            continue;
        column_append(on, before, left.source, it->name);
        column_append(on, "= ", right, it->name);
        before = "AND ";
        SQL_TRY(names_qualify(tracer, left.source, it->name, edits));
    }
out:
    return rc;
}

static kiln_status
join_rewrite(struct sql_tracer *tracer, const struct sql_node *right, struct sql_edits *edits)
{
    const struct sql_node *from = right->parent;
    sqlite3_str *on = sqlite3_str_new(NULL);
    kiln_status rc = pairs_write(tracer, right, on, edits);

    EACH_SOURCE(at, from)
    if (sql_source_name(at).size == 0)
        sql_edit_alias(edits, at, sqlite3_mprintf(ALIAS_FORMAT, at->number));
    if (using_of(right) != NULL)
        sql_edit_remove(edits, right->next);
    else
        sql_edit_join(edits, right, (right->op & TREE_LEFT) != 0 ? "LEFT JOIN" : "JOIN");
    sql_edit_insert(edits, right, TREE_ON, sqlite3_str_finish(on));
    SQL_EACH_CHILD (result, from->parent->first) {
        const struct sql_node *value = result->first;

        if (rc == KILN_OK && value->kind == TREE_STAR && value->qualifier.size == 0)
            rc = star_replace(tracer, from, value, edits);
    }
    return rc;
}

/* One join changes the names that the next one sees, so each is applied at once. */
kiln_status
sql_using_correct(struct sql_tracer *tracer)
{
    struct sql_edits edits = {0};
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < tracer->sources.count; i++) {
        const struct sql_node *source = tracer->sources.items[i].node;
        bool changes = false;

        if (source->parent->kind == TREE_FROM)
            SQL_TRY(join_judge(tracer, source, &changes));
        if (changes)
            SQL_TRY(sql_tracer_edit(tracer, &edits, join_rewrite(tracer, source, &edits)));
    }
out:
    return rc;
}

/* ---- the pairs of a join that stays ---------------------------------------------------------- */

/* `join` is a USING, or the SOURCE after NATURAL. */
static bool
join_has_name(const struct sql_node *join, const char *name)
{
    SQL_EACH_CHILD (at, join)
        if (sql_token_names(at->name, name))
            return true;
    return join->kind == TREE_SOURCE;
}

static kiln_status
namesakes_visit(const struct sql_node *join, struct sql_origins own, struct sql_origins others,
                sql_joined_visitor *visit, void *context)
{
    kiln_status rc = KILN_OK;

    for (const struct sql_origin *it = own.items; it != SQL_ITEMS_END(&own); it++) {
        if (it->name == NULL || !join_has_name(join, it->name))
            continue;
        const struct sql_origin *other = sql_origins_named(others, it->name);

        if (other != NULL)
            SQL_TRY(visit(context, join, it, other));
    }
out:
    return rc;
}

kiln_status
sql_joined_pairs_each(struct sql_tracer *tracer, const struct sql_node *join,
                      sql_joined_visitor *visit, void *context)
{
    const struct sql_sources *sources = &tracer->sources;
    const struct sql_source *end = SQL_ITEMS_END(sources);
    struct sql_origins own, others;
    kiln_status rc = KILN_OK;

    if (join->kind == TREE_SOURCE && (join->op & TREE_NATURAL) == 0)
        return rc;
    const struct sql_node *scope = sql_scope_of(join);

    for (const struct sql_source *a = sources->items; a != end; a++) {
        if (a->scope != scope)
            continue;
        SQL_TRY(sql_origins_of_source(tracer, a, &own));
        for (const struct sql_source *b = sources->items; b != end; b++) {
            if (b == a || b->scope != scope)
                continue;
            SQL_TRY(sql_origins_of_source(tracer, b, &others));
            SQL_TRY(namesakes_visit(join, own, others, visit, context));
        }
    }
out:
    return rc;
}
